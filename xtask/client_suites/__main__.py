"""Runs each suite on a new server of each kind, stores the results, and reports unexpected differences."""

import argparse
import json
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

from . import alembic_suite, migration_tools, php, ruby, servers
from .comparison import (
    DIFFERENCES,
    FAILED,
    PASSED,
    REASONS,
    SKIPPED,
    Results,
    Selection,
    differences,
    known_differences,
    problems,
)
from .packages import Packages
from .runner import Run

SUITES = {
    "mysqli": php.MYSQLI,
    "pdo": php.PDO,
    "sequel": ruby.SEQUEL,
    "alembic": alembic_suite.SUITE,
    "activerecord": ruby.ACTIVE_RECORD,
}
# These tests need transactional DDL, so MySQL has no results to compare with.
MIGRATIONS = "migrations"
SERVERS = ("mysql", "tidewater")


def main() -> None:
    # `cargo xtask suites --help` describes the options.
    parser = argparse.ArgumentParser(prog="cargo xtask suites")
    parser.add_argument("names", nargs="*")
    for path in ("--directory", "--program", "--mysqld"):
        parser.add_argument(path, type=Path, required=True)
    parser.add_argument("--filter", default="")
    parser.add_argument("--reuse", action="append", choices=SERVERS, default=[])
    parser.add_argument("--rerun-failed", action="store_true")
    options = parser.parse_args()
    try:
        re.compile(options.filter)
    except re.error as error:
        parser.error(f"invalid --filter: {error}")

    is_partial = options.filter or options.reuse or options.rerun_failed
    if MIGRATIONS in options.names and is_partial:
        parser.error(f"{MIGRATIONS} always runs all its tests, and stores no results")

    known = known_differences(DIFFERENCES.read_text(), REASONS.read_text())
    packages = Packages(options.directory / "packages")
    failed = []
    for name in options.names or (SUITES if is_partial else [*SUITES, MIGRATIONS]):
        try:
            if name != MIGRATIONS:
                run_suite(name, options, packages)
                messages = compare(name, options, known.get(name, set()))
            else:
                messages = migration_tools.run(options.program, options.mysqld, packages)
        except (RuntimeError, subprocess.SubprocessError) as error:
            messages = [str(error)]
        for message in messages:
            print(f"{name}: {message}", flush=True)
        if messages:
            failed.append(name)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}; the logs are in {options.directory / 'results'}")


def run_suite(name: str, options: argparse.Namespace, packages: Packages) -> None:
    """Replaces the stored results of the selected tests."""
    selection, reused = Selection(options.filter), options.reuse
    if options.rerun_failed:
        differing = differences(*(stored_results(name, server, options) for server in SERVERS))
        selection, reused = Selection(options.filter, frozenset(differing)), ["mysql"] if differing else SERVERS
    for server in SERVERS:
        if server in reused:
            continue
        run_tests = SUITES[name].install(packages)
        path = results_path(name, server, options)
        path.parent.mkdir(parents=True, exist_ok=True)
        print(f"{name}: running on {server}", flush=True)
        with servers.started(server, options.program, options.mysqld, SUITES[name].databases) as endpoint:
            results = run_tests(Run(endpoint, selection, path.with_suffix(".log")))
        earlier = json.loads(path.read_text()) if path.exists() else {}
        kept = {test: outcome for test, outcome in earlier.items() if test not in selection}
        path.write_text(json.dumps(kept | results, indent=0, sort_keys=True))


def compare(name: str, options: argparse.Namespace, known: set[str]) -> list[str]:
    """Prints the totals of the tests that match the filter, and returns the problems among them."""
    selection = Selection(options.filter)
    mysql, tidewater = (
        {test: outcome for test, outcome in stored_results(name, server, options).items() if test in selection}
        for server in SERVERS
    )
    for server, results in zip(SERVERS, (mysql, tidewater), strict=True):
        counts = Counter(results.values())
        print(f"{name} on {server}:", ", ".join(f"{counts[kind]} {kind}" for kind in (PASSED, FAILED, SKIPPED)))
    print(f"{name}: {len(differences(mysql, tidewater))} pass only on MySQL")
    return problems(mysql, tidewater, {test for test in known if test in selection})


def results_path(name: str, server: str, options: argparse.Namespace) -> Path:
    return options.directory / "results" / f"{name}-{server}.json"


def stored_results(name: str, server: str, options: argparse.Namespace) -> Results:
    path = results_path(name, server, options)
    if not path.exists():
        raise RuntimeError(f"no results are stored for {server}; run the suite without --reuse and --rerun-failed")
    return json.loads(path.read_text())


main()
