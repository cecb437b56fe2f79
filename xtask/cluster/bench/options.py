"""The command line."""

import argparse
from collections.abc import Callable, Sequence
from pathlib import Path

from .lab import MEMBERS, Sizes
from .workloads import SYSBENCH, TPCC

SYSTEMS = ["tidewater", "galera", "mysql"]
PARTS = ["sysbench", "tpcc", "failover"]
DATABASES = {"sysbench": "sbtest", "tpcc": TPCC}
DEFAULT_SIZES = {"tables": 4, "rows": 100_000, "warehouses": 4, "shrink": 1}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="cargo xtask bench cluster",
        allow_abbrev=False,
        description="Compares three Tidewater nodes with Galera and MySQL Group Replication.",
        epilog="Lists are comma-separated.",
    )
    add = parser.add_argument
    add("--program", type=_file, help="the tidewater program, instead of a fresh default build")
    add("--mysqld", type=Path, default="mysqld", help="the server of MySQL 8.4")
    add("--systems", type=_names(SYSTEMS), default=SYSTEMS, help=f"any of {','.join(SYSTEMS)}")
    add("--parts", type=_names(PARTS), default=PARTS, help=f"any of {','.join(PARTS)}")
    add("--workloads", type=_names(SYSBENCH), default=SYSBENCH, help=f"any of {', '.join(SYSBENCH)}")
    add("--clients", type=_numbers(1), default=[1, 16], help="default: 1,16; raised to one for each node in use")
    add("--nodes", type=_numbers(1), default=[1, MEMBERS], help="how many nodes have TPC-C clients; default: 1,3")
    add("--delays", type=_numbers(0), default=[0, 1], help="one-way delays between nodes in ms; default: 0,1")
    add("--seconds", type=_number(1), default=10, help="length of a run; default: 10")
    add("--warm-up", type=_number(0), default=3, help="seconds before a system's first run of a workload; default: 3")
    add("--turns", type=_number(1), default=3, help="runs, or kills, of each system; default: 3")
    add("--protocol", choices=["text", "prepared"], help="default: prepared for sysbench, text for TPC-C")
    add("--skip-checks", action="store_true", help="do not compare the members' data or check TPC-C's conditions")
    add("--json", type=Path, metavar="FILE", help="write the figures of every run to this file")
    add("--markdown", type=Path, metavar="FILE", help="also write the printed report to this file")
    add = parser.add_argument_group("data").add_argument
    add("--tables", type=_number(1), help="tables of sysbench; default: 4")
    add("--rows", type=_number(1), help="rows of each; default: 100000")
    add("--warehouses", type=_number(1), help="warehouses of TPC-C; default: 4")
    add("--shrink", type=int, choices=[1, 10, 100], help="divide the items and customers of TPC-C by this")
    add = parser.add_argument_group("reusing clusters").add_argument
    add("--keep", type=Path, metavar="DIR", help="only start and load, in a new directory; remove it when interrupted")
    add("--attach", type=Path, metavar="DIR", help="measure kept clusters; another --program restarts Tidewater")
    add("--reload", type=_names(SYSTEMS), default=[], metavar="SYSTEMS", help="with --attach, create these again")

    options = parser.parse_args()
    given_sizes = {name: getattr(options, name) for name in DEFAULT_SIZES if getattr(options, name)}
    refusals = {
        "--keep and --attach exclude each other": options.keep and options.attach,
        "--keep needs a directory that does not exist": options.keep and options.keep.exists(),
        "--keep measures nothing, and writes no report": options.keep and (options.json or options.markdown),
        "the size of the data is set by --keep, not by --attach": options.attach and given_sizes,
        "--reload needs --attach": options.reload and not options.attach,
        "--reload names a system that --systems excludes": set(options.reload) - set(options.systems),
        f"--nodes is at most {MEMBERS}": max(options.nodes) > MEMBERS,
    }
    for message, applies in refusals.items():
        if applies:
            parser.error(message)
    options.sizes = Sizes(
        [DATABASES[part] for part in options.parts if part in DATABASES], **DEFAULT_SIZES | given_sizes
    )
    return options


def _file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"{text} is not a file")
    return Path(text).absolute()


def _number(least: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not text.isdecimal() or int(text) < least:
            raise argparse.ArgumentTypeError(f"'{text}' is not an integer of at least {least}")
        return int(text)

    return parse


def _numbers(least: int) -> Callable[[str], list[int]]:
    return lambda text: list(dict.fromkeys(map(_number(least), text.split(","))))


def _names(known: Sequence[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := set(text.split(",")) - set(known):
            raise argparse.ArgumentTypeError(f"'{unknown.pop()}' is not one of {', '.join(known)}")
        return [name for name in known if name in text.split(",")]

    return parse
