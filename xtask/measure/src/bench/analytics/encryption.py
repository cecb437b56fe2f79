"""What encryption at rest costs: sysbench read/write and TPC-H on a server with a key, and on one without."""

import os
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import geometric_mean, median

from comparison import open_duckdb
from htap import Sysbench
from options import Options
from phases import prepare
from servers import SETTLING_SECONDS, Client, Process, standalone
from suites import Suite


def compare(name: str, turns: int, servers: list[Process], speed: Callable[[Process], float]) -> None:
    """Prints the speed of the second server relative to the first. They take turns at going first."""
    ratios = []
    for turn in range(turns):
        speeds = {server: speed(server) for server in (servers[::-1] if turn % 2 else servers)}
        ratios.append(speeds[servers[1]] / speeds[servers[0]])
    print(f"| {name} | {median(ratios):.2f} | {min(ratios):.2f} to {max(ratios):.2f} |")


def transactions(options: Options, clients: int, server: Process) -> float:
    count = Sysbench(options, server).figure("transactions", "sbtest", "oltp_read_write", clients)
    server.wait_until_idle(0.3)
    return count


def query_speed(database: str, queries: list[str], server: Process) -> float:
    client, speeds = Client(server.port, database), []
    for query in queries:
        start = time.monotonic()
        client.run(query)
        speeds.append(1 / (time.monotonic() - start))
    return geometric_mean(speeds)


def run(suite: Suite, options: Options, folder: Path) -> None:
    key, plain, encrypted = folder / "master.key", folder / "plain", folder / "encrypted"
    key.write_text(os.urandom(32).hex())
    plain.mkdir()
    encrypted.mkdir()
    with (
        open_duckdb(suite, options, folder) as duck,
        standalone(options.program, plain) as without_key,
        standalone(options.program, encrypted, f"--encryption-key-file={key}") as with_key,
    ):
        servers = [without_key, with_key]
        for server in servers:
            Client(server.port).run("CREATE DATABASE sbtest")
            Sysbench(options, server).call("sbtest", "oltp_read_write", 1, "prepare")
            prepare(suite, options, duck, server)
        with_key.wait_until_idle(SETTLING_SECONDS)
        queries = [suite.for_tidewater(query) for query in suite.queries(duck).values()]
        speed = partial(query_speed, suite.name, queries)

        def speed_after_restart(server: Process) -> float:
            """Caches hold plain text, so only the first run decrypts."""
            server.stop()
            server.start()
            return speed(server)

        print("| workload | speed with a key | range |\n| --- | --- | --- |")
        compare("TPC-H after a restart", options.turns, servers, speed_after_restart)
        compare("TPC-H", options.turns, servers, speed)
        for clients in options.clients:
            compare(f"read/write, {clients} clients", options.turns, servers, partial(transactions, options, clients))
