"""Each kind of statement on a table of wide rows that is larger than memory. None may change its checksum."""

from argparse import Namespace

from replication.servers import Lab

from .watch import Peak

SUMMARY = "SELECT COUNT(*), SUM(CRC32(CONCAT_WS(',', id, k, c))) FROM memory.wide"
WORDS = "CONCAT_WS(' ', HEX(RANDOM_BYTES(4)), MD5(RAND()), '')"
WORDS_BYTES = 42


def cases(rows: int, archive: str) -> dict[str, list[str]]:
    every_id = ",".join(map(str, range(rows)))
    new_rows = "INTO wide (id, k) SELECT id, k FROM wide AS old"
    view = "CREATE MATERIALIZED VIEW sums AS SELECT k, SUM(LENGTH(c)) AS bytes FROM wide GROUP BY k"
    return {
        "list of keys": [f"SELECT MAX(MD5(c)) FROM wide WHERE id IN ({every_id})"],
        "index lookup": ["SELECT MAX(MD5(c)) FROM wide FORCE INDEX (k) WHERE k >= 0"],
        "index join": ["SELECT /*+ INL_JOIN(b) */ MAX(MD5(b.c)) FROM wide a JOIN wide b ON b.id = a.k"],
        "checks": ["ADMIN CHECK TABLE wide", "CHECKSUM TABLE wide", "ADMIN CLEANUP INDEX wide k"],
        "upsert": [f"INSERT {new_rows} ON DUPLICATE KEY UPDATE c = REVERSE(wide.c)", "UPDATE wide SET c = REVERSE(c)"],
        "IGNORE, REPLACE": [f"INSERT IGNORE {new_rows}", "BEGIN", f"REPLACE {new_rows}", "ROLLBACK"],
        "indexes": ["CREATE INDEX prefix ON wide (c(20))", "CREATE UNIQUE INDEX pair ON wide (k, id)"],
        "full-text index": ["CREATE FULLTEXT INDEX words ON wide (c)", "DROP INDEX words ON wide"],
        "new type": ["ALTER TABLE wide MODIFY k DECIMAL(10) NOT NULL"],
        "new primary key": ["ALTER TABLE wide DROP PRIMARY KEY, ADD PRIMARY KEY (id, k)"],
        "partitions": ["ALTER TABLE wide PARTITION BY HASH (id) PARTITIONS 4"],
        "backup": [
            f"BACKUP DATABASE memory TO {archive}",
            "DROP TABLE wide",
            f"RESTORE DATABASE memory FROM {archive}",
        ],
        "materialized view": [
            view,
            "UPDATE wide SET k = -k",
            "REFRESH MATERIALIZED VIEW sums",
            "UPDATE wide SET k = -k",
        ],
    }


def run(lab: Lab, options: Namespace) -> None:
    server = lab.tidewater("tidewater", f"--memory={options.memory}MiB")
    rows = (2 * options.memory << 20) // options.row_bytes
    numbers = f"WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE n < {rows - 1})"
    text = f"REPEAT({WORDS}, {options.row_bytes // WORDS_BYTES})"
    server.sql(
        "CREATE DATABASE memory",
        "CREATE TABLE memory.wide (id INT PRIMARY KEY, k INT NOT NULL, c MEDIUMTEXT, KEY (k))",
        f"SET cte_max_recursion_depth = {rows}",
        f"INSERT INTO memory.wide {numbers} SELECT n, n * 7919 % {rows}, {text} FROM r",
    )
    expected, exceeded = server.sql(SUMMARY), []
    for name, statements in cases(rows, f"'{lab.root / 'archive'}'").items():
        peak = Peak(server)
        with peak.watch():
            server.sql("USE memory", *statements)
        print(f"{name}: {peak.mebibytes} of {options.memory} MiB", flush=True)
        assert server.sql(SUMMARY) == expected, f"{name} has changed the rows"
        if peak.mebibytes > options.memory:
            exceeded.append(name)
    assert not exceeded, f"the limit was exceeded by {exceeded}"
