"""Queries that make gigabytes of values from small tables, from several clients at once."""

from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor

from replication.servers import Lab

from .watch import Peak

CLIENTS = 3
ROWS = 1500
BYTES = 500_000
ELEMENTS = 200_000
LONG = f"CONCAT(LPAD(id, 4, 0), SPACE({BYTES - 4}))"
OBJECTS = f"""CONCAT('[', REPEAT('{{"a": 1}}, ', {ELEMENTS - 1}), '{{"a": 1}}]')"""

# Each query returns one number.
CASES = {
    "aggregate": (f"SELECT SUM(LENGTH({LONG})) FROM t", ROWS * BYTES),
    "filter": (f"SELECT COUNT(*) FROM t WHERE {LONG} LIKE '00%'", 99),
    "top rows": (f"SELECT id FROM t ORDER BY BINARY {LONG} DESC LIMIT 1", ROWS),
    "sort": (f"SELECT MAX(n) FROM (SELECT RANK() OVER (ORDER BY BINARY {LONG}) AS n FROM t WHERE id <= 400) r", 400),
    "join": ("SELECT SUM(LOCATE(t.id, b) = 0) FROM one JOIN t", ROWS),
    "subquery": ("SELECT SUM(LOCATE(id, (SELECT b FROM one)) = 0) FROM t", ROWS),
    "lateral": (
        "SELECT COUNT(x) FROM t a, LATERAL (SELECT MD5(id) AS x FROM t b WHERE b.id > -(a.id % 2) LIMIT 9999) l",
        ROWS * ROWS,
    ),
    "window": (
        "SELECT SUM(JSON_LENGTH(j)) FROM (SELECT JSON_ARRAYAGG(LPAD(id, 300, 0)) OVER () AS j FROM t) w",
        ROWS * ROWS,
    ),
    "JSON_TABLE": ("SELECT SUM(a) FROM one, JSON_TABLE(j, '$[*]' COLUMNS (a INT PATH '$.a')) e", ELEMENTS),
    "JSON changes": (
        "SELECT JSON_LENGTH(JSON_MERGE_PRESERVE(JSON_SET(j, '$[7].b', 2), JSON_REMOVE(j, '$[0]'))) FROM one",
        2 * ELEMENTS - 1,
    ),
}


def run(lab: Lab, options: Namespace) -> None:
    server = lab.tidewater("tidewater", f"--memory={options.memory}MiB")
    numbers = f"WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < {ROWS})"
    server.sql(
        "CREATE DATABASE memory",
        "USE memory",
        f"SET cte_max_recursion_depth = {ROWS}",
        "CREATE TABLE t (id INT PRIMARY KEY)",
        f"INSERT INTO t {numbers} SELECT n FROM r",
        "CREATE TABLE one (b LONGBLOB, j JSON)",
        f"INSERT INTO one VALUES (SPACE({BYTES}), {OBJECTS})",
    )
    exceeded = []
    for name, (query, expected) in CASES.items():
        peak = Peak(server)
        with peak.watch(), ThreadPoolExecutor(CLIENTS) as pool:
            results = [pool.submit(server.sql, "USE memory", query) for _ in range(CLIENTS)]
            found = [int(result.result()[0][0]) for result in results]
        print(f"{name}: {peak.mebibytes} of {options.memory} MiB", flush=True)
        assert found == [expected] * CLIENTS, f"{name} returned {found} instead of {expected}"
        if peak.mebibytes > options.memory:
            exceeded.append(name)
    assert not exceeded, f"the limit was exceeded by {exceeded}"
