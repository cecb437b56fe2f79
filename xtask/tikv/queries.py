"""Compares generated statements on TiKV with a standalone server.

Both have the same SQL layer, so this checks only what TiKV decodes and evaluates.
"""

from collections import Counter

import pymysql

from .cluster import Cluster
from .generator import Generator
from .slt import connect, result_of

STEPS = 150
# Whether a condition overflows depends on the order of evaluation, which differs between the plans.
OVERFLOW = "error 1690"
# Steps of a plan that TiKV must have evaluated, so that a run does not only compare the SQL layer with itself.
PUSHED_STEPS = ("Selection", "TopN", "Agg", "IndexRangeScan", "IndexFullScan")


def outcome(connection: pymysql.Connection, sql: str) -> object:
    try:
        with connection.cursor() as cursor:
            cursor.execute(sql)
            count, rows = result_of(cursor)
    except pymysql.MySQLError as error:
        return f"error {error.args[0]}"
    # The index stores no sign for a zero, and plans can differ.
    rows = [["0" if value == "-0" else value for value in row] for row in rows]
    return count, rows if "ORDER BY" in sql else sorted(rows)


def pushed_steps(connection: pymysql.Connection, sql: str) -> list[str]:
    with connection.cursor() as cursor:
        cursor.execute(f"EXPLAIN {sql}")
        names = " ".join(row[0] for row in result_of(cursor)[1] if row[2].startswith("cop"))
    return [step for step in PUSHED_STEPS if step in names]


def compare(cluster: Cluster, seeds: range) -> None:
    nodes = cluster.add_sql(), cluster.add_server()
    cluster.start(*nodes)
    counts: Counter[str] = Counter()
    for seed in seeds:
        generator = Generator(seed)
        with connect(nodes[0]) as subject, connect(nodes[1]) as baseline:
            loading = ["DROP TABLE IF EXISTS t", *generator.load()]
            for sql in (*loading, *generator.steps(STEPS)):
                found, expected = outcome(subject, sql), outcome(baseline, sql)
                counts["statements"] += 1
                assert sql not in loading or not isinstance(expected, str), f"seed {seed}: {expected} in {sql:.400}"
                if found != expected:
                    errors = [each for each in (found, expected) if isinstance(each, str)]
                    kind = "inconclusive" if errors == [OVERFLOW] and " WHERE " in sql else "differences"
                    counts[kind] += 1
                    print(f"seed {seed}, {kind}: {sql}\n  on TiKV:    {found!s:.400}\n  standalone: {expected!s:.400}")
                    print("", *(each for each in loading if each.startswith(("CREATE", "ALTER"))), "", sep="\n  ")
                    # The tables may now differ.
                    break
                if isinstance(found, str):
                    counts["errors"] += 1
                elif sql.startswith("SELECT"):
                    counts.update(pushed_steps(subject, sql))
    print(f"  {dict(counts)}")
    assert not counts["differences"], "TiKV has returned other results than the standalone server"
    assert counts["errors"] < counts["statements"] / 5, "too many statements have failed"
    assert counts["inconclusive"] <= 1 + len(seeds) / 20, "too many statements have overflowed on only one side"
    assert all(counts[step] for step in PUSHED_STEPS), "TiKV has not evaluated every kind of step"
