"""Times statements that write every row of a table, beside MariaDB."""

import statistics
import sys
import time
from argparse import Namespace
from collections import defaultdict

from replication.servers import Lab, Server

from . import table
from .watch import Peak

STATEMENTS = {
    "INSERT ... SELECT": "INSERT INTO memory.copy SELECT * FROM memory.big",
    "UPDATE, not indexed": "UPDATE memory.copy SET c = REVERSE(c)",
    "UPDATE, indexed": "UPDATE memory.copy SET k = -1 - k",
    "DELETE": "DELETE FROM memory.copy WHERE id >= 0",
}
SUMMARY = "SELECT COUNT(*), SUM(CRC32(CONCAT_WS(',', id, k, c))) FROM memory.copy"
# Background work of one server, such as purge or compaction, must not slow the other's turn.
IDLE_SECONDS_MAX = 120


def run(lab: Lab, options: Namespace) -> None:
    # The rest of MariaDB takes about a quarter of 1 GiB.
    pool = f"--innodb-buffer-pool-size={options.memory * 3 // 4}M"
    ours, peer = lab.tidewater("tidewater", f"--memory={options.memory}MiB"), lab.mariadb(pool, "--skip-log-bin")
    ours.sql("SET GLOBAL local_infile = ON")
    peak = Peak(ours)
    print("| Rows | Statement | Tidewater, s | MariaDB, s | Relative speed |\n| --- | --- | --- | --- | --- |")
    with peak.watch():
        for rows in options.rows:
            table.write_file(lab.root / "big.csv", rows, options.seed)
            for server in (ours, peer):
                table.load(server, lab.root / "big.csv")
            seconds: dict[tuple[str, Server], list[float]] = defaultdict(list)
            for _ in range(options.runs):
                results = [turn(server, seconds) for server in (ours, peer)]
                assert results[0] == results[1], f"the servers have different rows: {results}"
            for name in STATEMENTS:
                times = seconds[name, ours], seconds[name, peer]
                speed = statistics.median(times[1]) / statistics.median(times[0])
                print(f"| {rows:,} | {name} | {spread(times[0])} | {spread(times[1])} | {speed:.1f} |", flush=True)
    print(f"peak memory: {peak.mebibytes} of {options.memory} MiB")
    assert peak.mebibytes <= options.memory


def turn(server: Server, seconds: dict[tuple[str, Server], list[float]]) -> list[object]:
    """Runs each statement once, and returns a checksum of the table after each."""
    server.sql("DROP TABLE IF EXISTS memory.copy", f"CREATE TABLE memory.copy {table.COLUMNS}")
    results = []
    for name, statement in STATEMENTS.items():
        started = time.monotonic()
        server.sql(statement)
        seconds[name, server].append(time.monotonic() - started)
        print(f"{server.name}: {name}: {seconds[name, server][-1]:.1f} s", file=sys.stderr)
        results.append(server.sql(SUMMARY))
        settle(server)
    return results


def settle(server: Server) -> None:
    for _ in range(IDLE_SECONDS_MAX * 2):
        before = server.cpu_seconds()
        time.sleep(0.5)
        if server.cpu_seconds() - before < 0.1:
            return


def spread(seconds: list[float]) -> str:
    return f"{statistics.median(seconds):.1f} ({min(seconds):.1f} to {max(seconds):.1f})"
