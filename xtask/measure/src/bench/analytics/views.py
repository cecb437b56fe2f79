"""Dashboard queries that the optimizer answers from a materialized view, beside updates of the summed column."""

import itertools
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import duckdb
import writer
from comparison import open_duckdb, same_rows
from files import fetch, milliseconds, spread
from options import Options
from servers import SETTLING_SECONDS, Client, Process, Rows, standalone
from suites import Duck, Suite, Update

COLUMNS = "region VARCHAR(12) NOT NULL, category INT NOT NULL, quantity INT NOT NULL, amount DECIMAL(10, 2) NOT NULL"
VIEW = """CREATE MATERIALIZED VIEW totals REFRESH FAST AS
    SELECT region, category, COUNT(*) AS sales, SUM(quantity) AS units, SUM(amount) AS revenue
    FROM sales GROUP BY region, category"""
# Queries start at this interval, so that they meet the view at all stages between two refreshes.
PAUSE_SECONDS = 0.023


class Sales(Suite):
    """Scale 1 has ten million rows in 200 groups."""

    name = "views"
    updates = (Update("sales", ("id",), "amount", "{} + 1"),)

    def generate(self, duck: Duck, scale: float) -> None:
        duck.execute(f"CREATE TABLE sales (id BIGINT, {COLUMNS})")
        duck.execute(
            f"""INSERT INTO sales SELECT id, 'region ' || hash(id, 1) % 8, hash(id, 2) % 25, 1 + hash(id, 3) % 9,
            hash(id, 4) % 100000 / 100 FROM range({round(scale * 10_000_000)}) AS ids (id)"""
        )

    def schema(self, duck: Duck) -> list[str]:
        return [f"CREATE TABLE sales (id BIGINT PRIMARY KEY, {COLUMNS})"]

    def queries(self, duck: Duck) -> dict[int, str]:
        totals = "COUNT(*), SUM(quantity), SUM(amount), AVG(amount) FROM sales"
        return {
            1: f"SELECT region, {totals} GROUP BY region ORDER BY region",
            2: f"SELECT category, {totals} WHERE region = 'region 3' GROUP BY category ORDER BY category",
        }


def run(options: Options, folder: Path) -> list[str]:
    """Returns the failures."""
    suite = Sales()
    with open_duckdb(suite, options, folder) as duck, standalone(options.program, folder) as server:
        client = Client(server.port)
        suite.load(duck, client)
        server.wait_until_idle(SETTLING_SECONDS)
        for setting in options.settings:
            client.run(f"SET {setting}")
        print(f"created the view in {milliseconds(partial(client.run, VIEW)) / 1000:.1f} s")
        server.wait_until_idle()
        failures = compare_queries(suite, options, duck, server, client)
        client.run("DROP MATERIALIZED VIEW totals")
        compare_writes(writer.random_updates(suite, duck, client), options, server, client)
    return failures


def compare_queries(suite: Sales, options: Options, duck: Duck, server: Process, client: Client) -> list[str]:
    """DuckDB is measured at rest. Beside the writer, results are checked against the table in the same snapshot."""
    queries = suite.queries(duck)
    failures = [
        f"query {number}: the result differs from DuckDB's"
        for number, text in queries.items()
        if not same_rows(client.run(text), fetch(duck, text))
    ]
    turns = {number: Turns() for number in queries}
    for _ in range(options.turns):
        server.wait_until_idle()
        for number, text in queries.items():
            turns[number].theirs.append(statistics.median(sample(partial(fetch, duck, text), options.seconds)))
        with writer.writing(suite, duck, server.port, options.rate):
            for number, text in queries.items():
                before = counters(client)
                times = sample(partial(client.run, suite.for_tidewater(text)), options.seconds)
                answered, changes = (after - start for after, start in zip(counters(client), before, strict=True))
                turns[number].add(times, answered, changes)
            inexact = [number for number, text in queries.items() if not is_exact(client, text)]
            failures += [f"query {number}: the view and the table differ" for number in inexact]
    print("\nMedian milliseconds, with the range of the turns. The speed is DuckDB's time over Tidewater's.\n")
    print(f"| query | Tidewater | p95 | DuckDB {duckdb.__version__} | speed | from the view | changes added |")
    print("| --- " * 7 + "|", *(f"| {number} | {turn.cells()} |" for number, turn in turns.items()), sep="\n")
    return failures


@dataclass
class Turns:
    """The measurements of one query. `ours` and `theirs` have the median time of each turn."""

    ours: list[float] = field(default_factory=list)
    theirs: list[float] = field(default_factory=list)
    times: list[float] = field(default_factory=list)
    answered: int = 0
    changes: int = 0

    def add(self, times: list[float], answered: int, changes: int) -> None:
        self.ours.append(statistics.median(times))
        self.times += times
        self.answered += answered
        self.changes += changes

    def cells(self) -> str:
        slow = sorted(self.times)[len(self.times) * 95 // 100]
        return (
            f"{spread(self.ours)} | {slow:.2f} | {spread(self.theirs)} | {spread(ratios(self.theirs, self.ours))} |"
            f" {self.answered} of {len(self.times)} | {self.changes / max(self.answered, 1):.0f}"
        )


def ratios(dividends: list[float], divisors: list[float]) -> list[float]:
    return [dividend / divisor for dividend, divisor in zip(dividends, divisors, strict=True)]


def sample(query: Callable[[], Rows], seconds: int) -> list[float]:
    times, end = [], time.monotonic() + seconds
    while time.monotonic() < end:
        times.append(milliseconds(query))
        time.sleep(PAUSE_SECONDS)
    return times


def counters(client: Client) -> tuple[int, int]:
    values: dict[str, str] = dict(client.run("SHOW SESSION STATUS LIKE 'Materialized_view%'"))
    return int(values["Materialized_view_rewrites"]), int(values["Materialized_view_changes_added"])


def is_exact(client: Client, text: str) -> bool:
    before, _ = counters(client)
    client.run("BEGIN")
    from_view = client.run(text)
    client.run("SET @mode = @@tidewater_materialized_view_rewrite, tidewater_materialized_view_rewrite = OFF")
    from_table = client.run(text)
    client.run("SET tidewater_materialized_view_rewrite = @mode")
    client.run("COMMIT")
    return from_view == from_table and counters(client)[0] == before + 1


def compare_writes(updates: list[str], options: Options, server: Process, client: Client) -> None:
    """The writers run as fast as they can. With the view, the time includes that of applying their last changes."""
    updaters, statements = [writer.Updater(server.port, Sales.name) for _ in range(16)], itertools.cycle(updates)
    rates: dict[bool, list[float]] = {False: [], True: []}
    for turn in range(options.turns):
        for has_view in (True, False) if turn % 2 else (False, True):
            if has_view:
                client.run(VIEW)
            server.wait_until_idle()
            changed, start = 0, time.monotonic()
            while time.monotonic() < start + options.seconds:
                for updater in updaters:
                    updater.send(next(statements))
                changed += sum(updater.changed_rows() for updater in updaters)
            if has_view:
                client.run("REFRESH MATERIALIZED VIEW totals")
            rates[has_view].append(changed / (time.monotonic() - start))
            if has_view:
                client.run("DROP MATERIALIZED VIEW totals")
    plain, viewed = (statistics.median(rates[has_view]) for has_view in (False, True))
    print(
        f"\n{len(updaters)} writers without a limit: {plain:.0f} updates per second without the view,",
        f"{viewed:.0f} with it, a ratio of {spread(ratios(rates[True], rates[False]), 2)}",
    )
