"""The 99 queries of TPC-DS beside DuckDB, whose `tpcds` extension makes the data and has the texts.

Arguments: the port of an empty server on 127.0.0.1, the scale factor, and numbers of queries if not all are wanted.
`TPCDS_EXTENSION` names the extension's file where DuckDB cannot download it.

Afterwards the queries are planned by the statistics in `tpcds.stats` beside this file, and must have the plans of
`tpcds.plans`. `UPDATE_GOLDEN=1` records the plans; missing statistics are recorded from the data of this run.
"""

import datetime
import decimal
import json
import math
import os
import re
import sys
import tempfile
import time

import duckdb
import pymysql

# Where DuckDB's texts are not MySQL's dialect. Both systems run the result, but for the quotes and the casts.
PORTABLE = [(r"\s+NULLS\s+(FIRST|LAST)", ""), (r"\bAS returns\b", "AS returns_")]
MYSQL_ONLY = [
    (r'"([^"]*)"', r"`\1`"),
    (r"\b(sum|cast|count|avg|min|max|substring|extract)\s+\(", r"\1("),
    (r"GROUP\s+BY\s+ROLLUP\s*\(([^)]*)\)", r"GROUP BY \1 WITH ROLLUP"),
    (r"AS\s+varchar\b", "AS char"),
]
# MySQL has no FULL OUTER JOIN.
FOREIGN = re.compile(r"FULL\s+OUTER", re.IGNORECASE)
# MySQL keeps four more digits of a quotient of decimals, DuckDB makes it a double.
TOLERANCE = 1e-4
PLANS, STATISTICS = (os.path.join(os.path.dirname(__file__), name) for name in ("tpcds.plans", "tpcds.stats"))


def rewritten(text, rules):
    for pattern, replacement in rules:
        text = re.sub(pattern, replacement, text, flags=re.IGNORECASE)
    return text


def load(peer, cursor):
    # Its sample is smaller, and would take the place of the one below.
    cursor.execute("SET GLOBAL tidb_enable_auto_analyze = OFF")
    cursor.execute("DROP DATABASE IF EXISTS tpcds")
    cursor.execute("CREATE DATABASE tpcds COLLATE utf8mb4_bin")
    cursor.execute("USE tpcds")
    with tempfile.TemporaryDirectory() as folder:
        for (table,) in peer.execute("SHOW TABLES").fetchall():
            columns = peer.execute(f"DESCRIBE {table}").fetchall()
            kinds = (f"{name} {kind.replace('VARCHAR', 'VARCHAR(200)')}" for name, kind, *_ in columns)
            cursor.execute(f"CREATE TABLE {table} ({', '.join(kinds)})")
            file = os.path.join(folder, table)
            peer.execute(f"COPY {table} TO '{file}' (DELIMITER '\t', NULL '\\N', HEADER false, QUOTE '')")
            cursor.execute(f"LOAD DATA LOCAL INFILE %s INTO TABLE {table}", (file,))
            cursor.execute(f"ANALYZE TABLE {table} WITH 2000000 SAMPLES")


def plain(value):
    if isinstance(value, (int, decimal.Decimal)):
        return float(value)
    if isinstance(value, float) and not math.isfinite(value):
        # A division by zero, which is NULL in MySQL.
        return None
    return str(value) if isinstance(value, datetime.date) else value


def same_value(ours, theirs):
    if isinstance(ours, float) and isinstance(theirs, float):
        return math.isclose(ours, theirs, rel_tol=TOLERANCE, abs_tol=TOLERANCE)
    return ours == theirs


def same_rows(ours, theirs):
    """In any order: an ORDER BY may leave ties."""
    left = [[plain(value) for value in row] for row in theirs]
    for row in ours:
        row = [plain(value) for value in row]
        match = next((other for other in left if all(map(same_value, row, other))), None)
        if match is None:
            return False
        left.remove(match)
    return not left


def shape(cursor, text):
    """The joins, groupings and tables of a plan from the root down, each with its depth."""
    cursor.execute("EXPLAIN FORMAT = 'brief' " + text)
    parts = []
    for name, _, task, source, _ in cursor.fetchall():
        indent, operator = re.match(r"(\W*)(\w+)", name).groups()
        if source or task == "root" and operator.endswith(("Join", "Agg", "Apply")):
            parts.append(f"{len(indent) // 2}:{source.removeprefix('table:') or operator}")
    return " ".join(parts)


def record_statistics(cursor):
    """One line for each table. To stay small it has few buckets, and neither TiDB's fields nor sampled rows."""
    cursor.execute("SHOW TABLES")
    with open(STATISTICS, "w") as file:
        for (table,) in cursor.fetchall():
            cursor.execute(f"ANALYZE TABLE {table} WITH 2000000 SAMPLES, 4 BUCKETS, 2 TOPN")
            cursor.execute(f"DUMP STATS {table}")
            dump = json.loads(cursor.fetchone()[0])
            for name, column in dump["columns"].items():
                dump["columns"][name] = {"tidewater": {**column["tidewater"], "cells": ""}}
            print(json.dumps(dump, separators=(",", ":")), file=file)


def load_statistics(cursor):
    with open(STATISTICS, "rb") as tables:
        for table in tables:
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write(table)
                cursor.execute("LOAD STATS %s", (file.name,))


def changed_plans(cursor, queries):
    if not os.path.exists(STATISTICS):
        record_statistics(cursor)
    load_statistics(cursor)
    plans = {number: shape(cursor, text) for number, text in queries.items()}
    if os.environ.get("UPDATE_GOLDEN"):
        with open(PLANS, "w") as file:
            file.writelines(f"{number} {plan}\n" for number, plan in plans.items())
    with open(PLANS) as file:
        golden = dict(line.rstrip().split(" ", 1) for line in file)
    return [number for number, plan in plans.items() if golden.get(str(number)) != plan]


def timed(run):
    start = time.perf_counter()
    return run(), time.perf_counter() - start


def main():
    port, scale, wanted = int(sys.argv[1]), float(sys.argv[2]), [int(number) for number in sys.argv[3:]]
    peer = duckdb.connect()
    peer.install_extension(os.environ.get("TPCDS_EXTENSION", "tpcds"))
    peer.execute(f"LOAD tpcds; CALL dsdgen(sf = {scale}); SET default_null_order = 'nulls_first_on_asc_last_on_desc'")
    cursor = pymysql.connect(host="127.0.0.1", port=port, user="root", local_infile=True, autocommit=True).cursor()
    load(peer, cursor)
    cursor.execute("SET div_precision_increment = 12, max_execution_time = 60000")
    ratios, wrong, foreign, empty, queries = [], [], [], 0, {}
    for number, text in peer.execute("FROM tpcds_queries()").fetchall():
        if wanted and number not in wanted:
            continue
        if FOREIGN.search(text):
            foreign.append(number)
            continue
        text = rewritten(text, PORTABLE)
        theirs, their_time = timed(lambda: peer.execute(text).fetchall())
        try:
            _, our_time = timed(lambda: cursor.execute(rewritten(text, MYSQL_ONLY)))
        except pymysql.MySQLError as error:
            print(f"query {number}: {error}")
            wrong.append(number)
            continue
        is_right = same_rows(cursor.fetchall(), theirs)
        queries[number] = rewritten(text, MYSQL_ONLY)
        verdict = "" if is_right else ", ANOTHER ANSWER"
        print(f"query {number}: {len(theirs)} rows, {our_time:.3f} s, DuckDB {their_time:.3f} s{verdict}", flush=True)
        wrong += [] if is_right else [number]
        ratios += [our_time / their_time] if is_right else []
        empty += is_right and not theirs
    mean = math.exp(sum(map(math.log, ratios)) / max(len(ratios), 1))
    print(f"{len(ratios)} with DuckDB's answer ({empty} of them without rows), in {mean:.1f} times its time (geomean)")
    print(f"not MySQL's dialect: {foreign}; wrong or refused: {wrong}")
    changed = changed_plans(cursor, queries)
    print(f"plans that differ from the recorded ones: {changed}")
    sys.exit(bool(wrong or changed))


main()
