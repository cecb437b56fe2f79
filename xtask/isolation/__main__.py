"""Starts the servers for one check in a temporary directory, and runs it."""

import argparse
import re
from contextlib import nullcontext
from pathlib import Path

from . import hermitage, workload
from .cluster import FAILURE_ERRORS, LOST_LOCK, ClusterLab
from .migrations import migrations
from .patterns import PATTERNS


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask isolation")
    parser.add_argument("--program", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--mysqld", type=Path, required=True, help=argparse.SUPPRESS)
    checks = parser.add_subparsers(dest="check", required=True)
    cases = checks.add_parser("hermitage", help="run Hermitage's cases on MySQL and Tidewater")
    cases.add_argument("checkout", type=Path, help="a checkout of github.com/ept/hermitage")
    cases.add_argument("--target", choices=["standalone", "cluster"], default="standalone")
    patterns = checks.add_parser("patterns", help="run application patterns, and check their invariants")
    patterns.add_argument("--target", choices=["standalone", "cluster", "mysql"], default="standalone")
    patterns.add_argument("--faults", action="store_true", help="split and merge regions, move leaders, kill stores")
    patterns.add_argument("--no-range-locks", action="store_true", help="turn off tidewater_range_locks")
    patterns.add_argument("--branch", action="store_true", help="continue each pattern on a clone of its database")
    patterns.add_argument("--ddl", choices=["online", "transactional"], help="change the table meanwhile")
    patterns.add_argument("--spill", action="store_true", help="move the writes of small transactions to files")
    patterns.add_argument("--filter", default="", metavar="REGEX", help="run only the patterns whose names match")
    patterns.add_argument("--seconds", type=float, default=1, help="the time for each pattern")
    options = parser.parse_args()
    if options.check == "hermitage":
        if not (options.checkout / "mysql.md").is_file():
            parser.error(f"{options.checkout} has no file mysql.md")
        return options
    if options.faults and options.target != "cluster":
        parser.error("--faults requires --target=cluster")
    if options.target == "mysql" and (options.no_range_locks or options.branch or options.ddl):
        parser.error("--no-range-locks, --branch and --ddl require Tidewater")
    if options.spill and options.target != "standalone":
        parser.error("--spill requires --target=standalone")
    try:
        options.patterns = [pattern for pattern in PATTERNS if re.search(options.filter, pattern.name)]
    except re.error as error:
        parser.error(f"--filter: {error}")
    if not options.patterns:
        parser.error("--filter matches no pattern")
    return options


def run_patterns(lab: ClusterLab, options: argparse.Namespace) -> bool:
    errors: frozenset[int] = frozenset()
    if options.target == "cluster":
        nodes = lab.start_cluster()
        errors = FAILURE_ERRORS if options.faults else LOST_LOCK
    else:
        flags = ["--disable-shortcuts=writes-in-memory"] if options.spill else []
        nodes = [lab.mysql("mysql") if options.target == "mysql" else lab.tidewater("tidewater", *flags)]
    if options.no_range_locks:
        for node in nodes:
            node.sql("SET GLOBAL tidewater_range_locks = OFF")
    for pattern in options.patterns:
        nodes[0].sql(f"CREATE DATABASE `{pattern.name}`", f"USE `{pattern.name}`", *pattern.schema)
    started = [f"`{options.patterns[0].name}`"]
    passed = 0
    with lab.faults(started) if options.faults else nullcontext() as faults:
        for pattern in options.patterns:
            started.append(f"`{pattern.name}`")
            with migrations(nodes[-1], started[-1], options.ddl) if options.ddl else nullcontext():
                result = workload.run(pattern, nodes, started[-1], options.seconds, errors)
            if options.branch and result.has_passed():
                nodes[0].sql(f"CREATE DATABASE `{pattern.name}_branch` CLONE {started[-1]}")
                started.append(f"`{pattern.name}_branch`")
                result = workload.run(pattern, nodes, started[-1], options.seconds, errors, result.rounds)
            passed += result.has_passed()
            print(f"{pattern.name:30}{result}", flush=True)
    if faults is not None:
        print("Faults:", ", ".join(f"{count} x {kind}" for kind, count in sorted(faults.items())))
    print(f"{passed} of {len(options.patterns)} patterns hold.")
    return passed == len(options.patterns)


def main() -> None:
    options = parse_options()
    with ClusterLab(options.program, options.mysqld) as lab:
        if options.check == "hermitage":
            tidewater = lab.start_cluster()[0] if options.target == "cluster" else lab.tidewater("tidewater")
            has_passed = hermitage.run(options.checkout, lab.mysql("mysql", "--performance-schema=ON"), tidewater)
        else:
            has_passed = run_patterns(lab, options)
    raise SystemExit(0 if has_passed else 1)


if __name__ == "__main__":
    main()
