"""The command line."""

import argparse
from dataclasses import dataclass
from pathlib import Path

BENCHMARKS = ("tpch", "tpcds", "clicks", "growth", "mpp", "htap", "groups", "vectors", "files", "views", "encryption")
PHASES = ("rest", "size", "writes", "restart", "plans")


@dataclass(frozen=True)
class Options:
    benchmark: str
    program: Path
    generator: Path | None
    scale: float
    data: Path | None
    phases: list[str]
    queries: list[int]
    runs: int
    timeout: float
    rate: int
    memory_mib: int | None
    duckdb_in_memory: bool
    no_replicas: bool
    automatic: int | None
    settings: list[str]
    explain: Path | None
    stores: list[int]
    seconds: int
    turns: int
    tables: int
    rows: int
    clients: list[int]


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def numbers(text: str) -> list[int]:
    return [positive(part) for part in text.split(",")]


def parse() -> Options:
    parser = argparse.ArgumentParser(description="Benchmarks of columnar replicas and MPP.")
    add = parser.add_argument
    add("benchmark", choices=BENCHMARKS)
    add("--program", type=Path, required=True, help="the tidewater binary")
    add("--generator", type=Path, help="the xtask-measure binary, which generates TPC-H")
    add("--scale", type=float, default=0.1, help="scale factor of newly generated data")
    add = parser.add_argument_group("tpch, tpcds, clicks, growth, mpp").add_argument
    add("--queries", type=numbers, default=[], help="numbers, separated by commas (default: all)")
    add("--runs", type=positive, default=3, help="runs of each query, also for vectors and files (default: 3)")
    add("--timeout", type=float, default=60, help="seconds after which a query fails (default: 60)")
    add("--set", dest="settings", action="append", default=[], metavar="NAME=VALUE", help="a session variable")
    add("--explain", type=Path, help="write EXPLAIN ANALYZE of each query into this directory")
    add("--duckdb-in-memory", action="store_true", help="copy DuckDB's tables from its file into memory")
    add("--data", type=Path, help="keep the databases in this directory, and reuse them if they exist")
    add = parser.add_argument_group("tpch, tpcds, clicks, growth").add_argument
    add("--phases", type=lambda text: text.split(","), default=[], help=f"some of {','.join(PHASES)}")
    add("--rate", type=positive, default=1000, help="updates per second in the writes phase (default: 1000)")
    add("--memory-mib", type=positive, help="memory limit of both systems (growth: 4096)")
    add("--no-replicas", action="store_true", help="do not request columnar replicas")
    add(
        "--automatic",
        type=positive,
        metavar="SECONDS",
        help="run the queries for this long without any tuning statement, then compare with replicas defined by hand",
    )
    parser.add_argument_group("mpp").add_argument("--stores", type=numbers, default=[1, 2, 4], help="default: 1,2,4")
    add = parser.add_argument_group("htap, groups, views, encryption").add_argument
    add("--seconds", type=positive, default=10, help="of each timed run")
    add("--turns", type=positive, default=1, help="how often the compared runs alternate")
    add("--tables", type=positive, default=4)
    add("--rows", type=positive, default=100_000, help="of each table, also for vectors")
    add("--clients", type=numbers, default=[1, 16])
    options = Options(**vars(parser.parse_args()))
    if unknown := set(options.phases) - set(PHASES):
        parser.error(f"unknown phases: {', '.join(sorted(unknown))}")
    if "plans" in options.phases and (options.benchmark != "tpcds" or options.data):
        parser.error("the plans phase replaces the statistics, and runs only for tpcds without --data")
    if options.automatic and (options.benchmark not in ("tpch", "tpcds", "clicks") or options.data):
        parser.error("--automatic runs only for tpch, tpcds and clicks, without --data")
    if options.automatic and (options.no_replicas or options.memory_mib or set(options.phases) - {"rest", "writes"}):
        parser.error("--automatic takes neither --no-replicas nor --memory-mib, and only the phases rest and writes")
    if options.benchmark == "mpp" and options.phases:
        parser.error("mpp does not take --phases")
    if options.benchmark == "files" and (options.phases or options.queries or options.explain or options.memory_mib):
        parser.error("files takes only --runs, --timeout, --set and --data")
    if options.benchmark in ("htap", "groups", "vectors", "views", "encryption") and (options.data or options.phases):
        parser.error(f"{options.benchmark} takes neither --data nor --phases")
    return options
