"""One suite on a standalone server: at rest, beside updates and after a restart."""

import tempfile
import time
from dataclasses import replace
from pathlib import Path
from statistics import geometric_mean

import plans
import writer
from comparison import Comparison, Timing, open_duckdb
from options import PHASES, Options
from servers import SETTLING_SECONDS, Client, Process, standalone
from suites import Duck, Suite


def prepare(suite: Suite, options: Options, duck: Duck, server: Process) -> None:
    client = Client(server.port)
    client.run("SET GLOBAL tidb_server_memory_limit = %s", f"{options.memory_mib}MB" if options.memory_mib else "80%")
    if not client.run("SHOW DATABASES LIKE %s", suite.name):
        start = time.monotonic()
        suite.load(duck, client)
        print(f"loaded in {time.monotonic() - start:.1f} s")
        server.wait_until_idle(SETTLING_SECONDS)
    if not options.no_replicas:
        start, cpu = time.monotonic(), server.cpu_seconds()
        Client(server.port, suite.name).set_replicas(1)
        print(f"replicas ready in {time.monotonic() - start:.1f} s, {server.cpu_seconds() - cpu:.1f} s of CPU time")
    server.wait_until_idle()


def print_size(duck: Duck, folder: Path) -> None:
    ours = sum(file.stat().st_size for file in (folder / "data").glob("**/columnar/*.col"))
    theirs = 0
    for (table,) in duck.execute("SHOW TABLES").fetchall():
        with tempfile.TemporaryDirectory() as scratch:
            file = Path(scratch, "table.parquet")
            duck.execute(f"COPY {table} TO ? (FORMAT parquet, COMPRESSION zstd)", [str(file)])
            theirs += file.stat().st_size
    print(f"size: {ours / theirs:.2f} times Parquet with zstd ({ours / 2**20:.1f} and {theirs / 2**20:.1f} MiB)")


def default_phases(options: Options) -> list[str]:
    applies = {"plans": options.benchmark == "tpcds" and not options.data, "size": not options.no_replicas}
    return [phase for phase in PHASES if applies.get(phase, True)]


def run(suite: Suite, options: Options, folder: Path) -> tuple[dict[str, dict[int, Timing]], list[str]]:
    """Returns the timings of each phase, and the failures."""
    folder.mkdir(parents=True, exist_ok=True)
    phases, results = options.phases or default_phases(options), {}
    # The default cache size on a machine with that much memory.
    cache = ["--cache-size", f"{options.memory_mib // 4}MiB"] if options.memory_mib else []
    with open_duckdb(suite, options, folder) as duck, standalone(options.program, folder, *cache) as server:
        prepare(suite, options, duck, server)
        if "size" in phases:
            print_size(duck, folder)
        if phases == ["size"]:
            return {}, []
        comparison = Comparison(suite, options, duck)

        def measure(phase: str, runs: int) -> None:
            results[phase] = comparison.measure(phase, server, runs)
            comparison.print_summary(phase, results[phase])
            comparison.explain(phase, server, list(results[phase]))

        if "rest" in phases:
            measure("rest", options.runs)
        if "writes" in phases:
            with writer.writing(suite, duck, server.port, options.rate):
                measure("writes", options.runs)
            if not options.no_replicas:
                stale = writer.stale_tables(suite, Client(server.port, suite.name))
                comparison.failures += [f"the replica of {table} differs from its rows" for table in stale]
        print(f"peak resident memory: {server.peak_resident_mib()} MiB")
        if "restart" in phases:
            server.stop()
            server.start()
            # Only the first run finds the server's caches empty. The operating system's cache stays warm.
            measure("restart", 1)
        if "plans" in phases:
            changed = plans.changed(comparison.connect(server), comparison.queries)
            comparison.failures += [f"query {number}: the plan differs from the recorded one" for number in changed]
    if results:
        comparison.print_table(results)
    return results, comparison.failures


def growth(suite: Suite, options: Options, folder: Path) -> list[str]:
    """Compares a scale with ten times that scale, under the same memory limit."""
    limited = replace(options, memory_mib=options.memory_mib or 4096, phases=options.phases or ["rest"])
    (small, failures), (large, more_failures) = (
        run(suite, replace(limited, scale=scale), folder / f"scale-{scale:g}")
        for scale in (options.scale, options.scale * 10)
    )
    for phase, timings in small.items():
        common = timings.keys() & large[phase].keys()
        if ratios := [large[phase][number].seconds / timings[number].seconds for number in common]:
            print(f"{phase}: ten times the data takes {geometric_mean(ratios):.1f} times as long (geometric mean)")
    return failures + more_failures
