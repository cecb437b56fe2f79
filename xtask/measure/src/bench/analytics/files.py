"""TPC-H queries 6 and 1 directly on a Parquet file that DuckDB has written."""

import statistics
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import duckdb
from comparison import same_rows
from options import Options
from servers import Client, Rows, standalone
from suites import Tpch, rewritten

QUERIES = [6, 1]
GROWTH = 10


def run(suite: Tpch, options: Options, folder: Path) -> list[str]:
    """Returns the failures."""
    folder = folder.resolve()
    files = write_files(suite, options, folder)
    print("Milliseconds: median (minimum to maximum). The ratio is Tidewater's median over DuckDB's.\n")
    print(f"| scale | file, MiB | query | Tidewater | DuckDB {duckdb.__version__} | ratio | peak memory, MiB |")
    print("| --- " * 7 + "|")
    return [failure for scale, file in files.items() for failure in measure(suite, options, scale, file)]


def write_files(suite: Tpch, options: Options, folder: Path) -> dict[float, Path]:
    """The larger file repeats the rows under new order keys, because generating them would take minutes."""
    files = {scale: folder / f"scale-{scale:g}/lineitem.parquet" for scale in (options.scale, options.scale * GROWTH)}
    if all(file.exists() for file in files.values()):
        return files
    with duckdb.connect() as duck:
        duck.execute("SET enable_progress_bar = false")
        suite.generate(duck, options.scale)
        for file, copies in zip(files.values(), (1, GROWTH), strict=True):
            file.parent.mkdir(parents=True, exist_ok=True)
            key = f"l_orderkey * {copies} + {{}} AS l_orderkey"
            rows = " UNION ALL ".join(f"SELECT * REPLACE ({key.format(copy)}) FROM lineitem" for copy in range(copies))
            duck.execute(f"COPY ({rows}) TO ? (FORMAT parquet)", [str(file)])
    return files


def measure(suite: Tpch, options: Options, scale: float, file: Path) -> list[str]:
    """Each file gets a new server, so that the peak of its memory belongs to that file."""
    failures = []
    with standalone(options.program, file.parent, "--secure-file-priv", str(file.parent)) as server:
        client, duck = Client(server.port), duckdb.connect()
        duck.execute("SET enable_progress_bar = false")
        timeout = f"max_execution_time = {round(options.timeout * 1000)}"
        client.run("SET " + ", ".join([timeout, "div_precision_increment = 12", *options.settings]))
        server.wait_until_idle()
        idle = server.peak_resident_mib()
        for number in QUERIES:
            path = str(file).replace("'", "''")
            text = rewritten(suite.queries(duck)[number], (r"\bFROM lineitem\b", f"FROM '{path}'"))
            runs: list[Callable[[], Rows]] = [partial(client.run, text), partial(fetch, duck, text)]
            # The first run of each is not timed.
            if not same_rows(*(run() for run in runs)):
                failures.append(f"scale {scale:g}, query {number}: the result differs from DuckDB's")
                continue
            turns = [[milliseconds(run) for run in runs] for _ in range(options.runs)]
            ours, theirs = zip(*turns, strict=True)
            ratio = statistics.median(ours) / statistics.median(theirs)
            print(
                f"| {scale:g} | {file.stat().st_size >> 20} | {number} | {spread(ours)} | {spread(theirs)} |",
                f"{ratio:.2f} | {server.peak_resident_mib()} (idle: {idle}) |",
            )
    return failures


def fetch(duck: duckdb.DuckDBPyConnection, text: str) -> Rows:
    return list(duck.execute(text).fetchall())


def milliseconds(run: Callable[[], Rows]) -> float:
    start = time.perf_counter()
    run()
    return (time.perf_counter() - start) * 1000


def spread(values: Sequence[float], digits: int = 1) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"
