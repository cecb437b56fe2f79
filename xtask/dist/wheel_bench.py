"""Measures the installed wheel beside DuckDB and beside PyMySQL on MySQL. Each measurement is a new process."""

import argparse
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from replication.servers import Lab

from . import tools, wheel, wheel_suite
from .inputs import Inputs

PEERS = ["duckdb", "pyarrow", "pymysql"]
TIDEWATER = "tidewater_db"
VERSIONS = "import importlib.metadata as m, sys; print(*(f'{name} {m.version(name)}' for name in sys.argv[1:]))"

# The arguments of wheel_cases.py.
Arguments = tuple[str | Path, ...]


@dataclass(frozen=True)
class Bench:
    inputs: Inputs
    python: Path
    options: argparse.Namespace

    def measure(self, *arguments: str | Path) -> list[float]:
        script = Path(__file__).with_name("wheel_cases.py")
        return [float(word) for word in tools.run(self.python, "-I", script, *arguments, timeout=3600).split()]

    def compare(self, titles: list[str], sides: dict[str, Arguments]) -> None:
        """Prints each figure of each side, and its ratio to that of the last side. The sides run in turns."""
        runs: dict[str, list[list[float]]] = {name: [] for name in sides}
        for number in range(self.options.runs):
            for name in reversed(sides) if number % 2 else sides:
                runs[name].append(self.measure(*sides[name]))
        for index, title in enumerate(titles):
            print(title)
            figures = {name: [run[index] for run in side] for name, side in runs.items()}
            peer = median(figures[list(sides)[-1]])
            for name, values in figures.items():
                spread = f"({min(values):,.1f} to {max(values):,.1f})"
                print(f"  {name:28}{median(values):10,.1f} {spread:26}{median(values) / peer:6.2f}", flush=True)

    @contextmanager
    def mysql(self) -> Iterator[Path]:
        """Yields the socket of a server that does not wait for the disk, as is usual in tests."""
        with Lab(self.inputs.program, wheel_suite.mysqld()) as lab:
            options = ["--skip-log-bin", "--innodb-flush-log-at-trx-commit=0", "--character-set-server=utf8mb4"]
            lab.mysql("mysql", *options).sql("CREATE DATABASE test")
            yield lab.root / "mysql.sock"


def first_query(bench: Bench) -> None:
    work = bench.inputs.work
    for place, ours, theirs in ("memory", ":memory:", ":memory:"), ("existing files", work / "a", work / "b"):
        sides: dict[str, Arguments] = {
            "Tidewater": ("first_query", TIDEWATER, ours),
            "DuckDB": ("first_query", "duckdb", theirs),
        }
        # This creates the files, and reads the libraries into the page cache.
        for arguments in sides.values():
            bench.measure(*arguments)
        bench.compare([f"Import and first query, {place} (ms)"], sides)


def fresh_database(bench: Bench) -> None:
    titles = ["New database, one query, removal (ms)", "The same with CREATE TABLE and INSERT (ms)"]
    with bench.mysql() as socket:
        sides: dict[str, Arguments] = {
            "Tidewater": ("fresh_database", TIDEWATER),
            "DuckDB": ("fresh_database", "duckdb"),
            "PyMySQL on MySQL": ("fresh_database", "pymysql", socket),
        }
        bench.compare(titles, sides)


def point_selects(bench: Bench) -> None:
    with bench.mysql() as socket:
        places = {"Tidewater": (TIDEWATER, bench.inputs.work / "points"), "PyMySQL on MySQL": ("pymysql", socket)}
        for place in places.values():
            bench.measure("load_points", *place)
        seconds = str(bench.options.seconds)
        sides: dict[str, Arguments] = {name: ("point_selects", *place, seconds) for name, place in places.items()}
        bench.compare(["Point selects, one thread (per second)"], sides)


def to_arrow(bench: Bench) -> None:
    work, rows = bench.inputs.work, str(bench.options.rows)
    bench.measure("load_sales", work, rows)
    sides: dict[str, Arguments] = {
        "Tidewater": ("to_arrow", TIDEWATER, work / "rows", rows),
        "Tidewater, columnar replica": ("to_arrow", TIDEWATER, work / "columns", rows),
        "DuckDB": ("to_arrow", "duckdb", work / "duckdb", rows),
    }
    bench.compare([f"{bench.options.rows:,} rows to Arrow, {which} query (ms)" for which in ("first", "third")], sides)


CASES: dict[str, Callable[[Bench], None]] = {
    "import": first_query,
    "fresh": fresh_database,
    "point": point_selects,
    "arrow": to_arrow,
}


def run(inputs: Inputs, arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask dist bench --only wheel --", description=__doc__)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--rows", type=int, default=10_000_000, help="the size of the case `arrow`")
    parser.add_argument("--seconds", type=float, default=10, help="the duration of a run of the case `point`")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args(arguments)
    if min(options.rows, options.seconds, options.runs) <= 0:
        parser.error("--rows, --seconds and --runs must be positive")

    python = wheel.install(inputs)
    wheel.pip_install(python, *PEERS)
    print(tools.run(python, "-I", "-c", VERSIONS, "tidewater-db", *PEERS), end="")
    print(f"Median and range of {options.runs} runs, and the ratio to the last line")
    for case in dict.fromkeys(options.cases):
        CASES[case](Bench(inputs, python, options))
