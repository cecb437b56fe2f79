"""Runs queries on Tidewater and DuckDB, and compares their results and times."""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import geometric_mean

import duckdb
import pymysql
from options import Options
from servers import Client, Process, Rows
from suites import Duck, Suite

# Quotients are decimals in MySQL and doubles in DuckDB.
RELATIVE_TOLERANCE, ABSOLUTE_TOLERANCE = 1e-9, 1e-4


@dataclass(frozen=True)
class Timing:
    rows: Rows
    seconds: float
    cpu_seconds: float


def fastest(run: Callable[[], Rows], cpu_clock: Callable[[], float], runs: int) -> Timing:
    wall, cpu = math.inf, math.inf
    for _ in range(runs):
        wall_start, cpu_start = time.perf_counter(), cpu_clock()
        rows = run()
        wall, cpu = min(wall, time.perf_counter() - wall_start), min(cpu, cpu_clock() - cpu_start)
    return Timing(rows, wall, cpu)


def same_value(ours: str | None, theirs: object) -> bool:
    # DuckDB divides by zero, where MySQL returns NULL.
    if theirs is None or isinstance(theirs, float) and not math.isfinite(theirs):
        return ours is None
    if ours is None:
        return False
    if ours == str(theirs):
        return True
    if isinstance(theirs, (str, int)) or not hasattr(theirs, "__float__"):
        return False
    return math.isclose(float(ours), float(theirs), rel_tol=RELATIVE_TOLERANCE, abs_tol=ABSOLUTE_TOLERANCE)


def same_rows(ours: Rows, theirs: Rows) -> bool:
    """In any order, because an ORDER BY may leave ties."""
    left = list(theirs)
    for row in ours:
        match = next((at for at, other in enumerate(left) if all(map(same_value, row, other))), None)
        if match is None:
            return False
        del left[match]
    return not left


def open_duckdb(suite: Suite, options: Options, folder: Path) -> Duck:
    file, unfinished = folder / "duck.db", folder / "unfinished.db"
    if not file.exists():
        unfinished.unlink(missing_ok=True)
        with duckdb.connect(unfinished) as duck:
            suite.generate(duck, options.scale)
        unfinished.rename(file)
    if options.duckdb_in_memory:
        duck, path = duckdb.connect(), str(file).replace("'", "''")
        duck.execute(f"ATTACH '{path}' AS stored (READ_ONLY); COPY FROM DATABASE stored TO memory; DETACH stored")
    else:
        duck = duckdb.connect(file, read_only=True)
    if options.memory_mib:
        duck.execute(f"SET memory_limit = '{options.memory_mib}MiB'")
    return duck.execute("SET default_null_order = 'nulls_first_on_asc_last_on_desc'; SET enable_progress_bar = false")


class Comparison:
    """DuckDB is measured once, at rest, and is the baseline of every phase."""

    def __init__(self, suite: Suite, options: Options, duck: Duck) -> None:
        self.suite, self.options = suite, options
        self.failures: list[str] = []
        texts = suite.queries(duck)
        if unknown := set(options.queries) - set(texts):
            raise SystemExit(f"{suite.name} has no queries {sorted(unknown)}")
        self.queries = {number: suite.for_tidewater(texts[number]) for number in options.queries or texts}

        def in_duckdb(number: int) -> Timing:
            return fastest(lambda: duck.execute(texts[number]).fetchall(), time.process_time, options.runs)

        self.baseline = {number: in_duckdb(number) for number in self.queries}

    def connect(self, server: Process) -> Client:
        client = Client(server.port, self.suite.name)
        timeout = f"max_execution_time = {round(self.options.timeout * 1000)}"
        client.run("SET " + ", ".join([timeout, "div_precision_increment = 12", *self.options.settings]))
        return client

    def measure(self, phase: str, server: Process, runs: int) -> dict[int, Timing]:
        """Returns the timings of the queries whose results are correct, and records the others as failures."""
        client, timings = self.connect(server), {}
        for number, text in self.queries.items():
            try:
                timing = fastest(partial(client.run, text), server.cpu_seconds, runs)
            except pymysql.MySQLError as error:
                self.failures.append(f"{phase}, query {number}: {error}")
                continue
            if same_rows(timing.rows, self.baseline[number].rows):
                timings[number] = timing
            else:
                self.failures.append(f"{phase}, query {number}: the result differs from DuckDB's")
        client.connection.close()
        return timings

    def explain(self, phase: str, server: Process, numbers: list[int]) -> None:
        if folder := self.options.explain:
            folder.mkdir(parents=True, exist_ok=True)
            client = self.connect(server)
            for number in numbers:
                plan = client.run(f"EXPLAIN ANALYZE {self.queries[number]}")
                (folder / f"{phase}-{number}.txt").write_text("".join("\t".join(map(str, row)) + "\n" for row in plan))

    def print_summary(self, phase: str, timings: dict[int, Timing]) -> None:
        if not timings:
            return
        ratios = {number: ours.seconds / self.baseline[number].seconds for number, ours in timings.items()}
        cpu = geometric_mean(ours.cpu_seconds / self.baseline[number].cpu_seconds for number, ours in timings.items())
        worst = sorted(ratios, key=ratios.__getitem__, reverse=True)[:5]
        print(
            f"{phase}: {geometric_mean(ratios.values()):.2f} times DuckDB's time, {cpu:.2f} times its CPU time",
            f"(geometric means over {len(timings)} of {len(self.queries)} queries);",
            f"total {sum(ours.seconds for ours in timings.values()):.2f} s;",
            "worst " + ", ".join(f"Q{number} {ratios[number]:.1f}" for number in worst),
        )

    def print_table(self, phases: dict[str, dict[int, Timing]]) -> None:
        print(f"\nMilliseconds, elapsed / CPU\n\n| query | rows | DuckDB {duckdb.__version__} | {' | '.join(phases)} |")
        print("| --- " * (len(phases) + 3) + "|")
        for number, theirs in self.baseline.items():
            row = [theirs, *(timings.get(number) for timings in phases.values())]
            cells = (f"{each.seconds * 1e3:.1f} / {each.cpu_seconds * 1e3:.0f}" if each else "FAILED" for each in row)
            print(f"| {number} | {len(theirs.rows)} | {' | '.join(cells)} |")
