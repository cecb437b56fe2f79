"""One suite without any tuning statement, and then on the same server with replicas defined by hand."""

import time
from contextlib import nullcontext
from itertools import cycle
from pathlib import Path
from statistics import geometric_mean

import pymysql
import writer
from comparison import Comparison, Timing, open_duckdb
from options import Options
from servers import SETTLING_SECONDS, Client, Process, standalone
from suites import Suite

AVAILABLE = "SELECT table_name FROM information_schema.tiflash_replica WHERE available"
STATES = "SELECT table_name, state, gain, reason FROM information_schema.auto_columnar_tables ORDER BY 1"


def use(comparison: Comparison, server: Process, seconds: int) -> None:
    """Repeats the queries, and reports when each replica becomes available."""
    client, start = comparison.connect(server), time.monotonic()
    ready: set[str] = set()
    for number, text in cycle(comparison.queries.items()):
        try:
            client.run(text)
        except pymysql.MySQLError as error:
            comparison.failures.append(f"use, query {number}: {error}")
        elapsed = time.monotonic() - start
        if new := {table for (table,) in client.run(AVAILABLE)} - ready:
            print(f"after {elapsed:.0f} s: replicas of {', '.join(sorted(new))}")
            ready |= new
        if elapsed >= seconds:
            break
    for table, state, gain, reason in client.run(STATES):
        print(f"{table}: {state}, gain {gain or 'unknown'}; {reason or 'no decision'}")


def run(suite: Suite, options: Options, folder: Path, seconds: int) -> list[str]:
    """Returns the failures."""
    phases = options.phases or ["rest", "writes"]
    results: dict[str, dict[int, Timing]] = {}
    with open_duckdb(suite, options, folder) as duck, standalone(options.program, folder) as server:
        suite.load_rows(duck, Client(server.port))
        server.wait_until_idle(SETTLING_SECONDS)
        comparison = Comparison(suite, options, duck)

        def measure(mode: str) -> None:
            for phase in phases:
                name = f"{phase}, {mode}"
                with writer.writing(suite, duck, server.port, options.rate) if phase == "writes" else nullcontext():
                    results[name] = comparison.measure(name, server, options.runs)
                comparison.print_summary(name, results[name])
                comparison.explain(name, server, list(results[name]))

        use(comparison, server, seconds)
        measure("automatic")
        Client(server.port, suite.name).set_replicas(1)
        server.wait_until_idle()
        measure("by hand")
    comparison.print_table(results)
    for phase in phases:
        automatic, by_hand = results[f"{phase}, automatic"], results[f"{phase}, by hand"]
        if ratios := [automatic[number].seconds / by_hand[number].seconds for number in automatic.keys() & by_hand]:
            mean = geometric_mean(ratios)
            print(
                f"{phase}: automatic replicas take {mean:.2f} times as long as those by hand (worst {max(ratios):.2f})"
            )
    return comparison.failures
