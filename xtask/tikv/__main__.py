"""Runs the SQL files and fault scenarios on TiKV's PD, with TiKV or unistore as the store."""

import argparse
import signal
import time
from collections.abc import Callable
from pathlib import Path

from . import keyspaces, queries, regions, scenarios, slt, transactions
from .cluster import Cluster, Layout, Programs

SCENARIOS: dict[str, tuple[Callable[[Cluster], None], Layout]] = {
    "refusal": (scenarios.refusal, Layout()),
    "kill": (scenarios.kill, Layout(pds=3)),
    "ddl": (scenarios.ddl, Layout()),
    "gc": (scenarios.gc, Layout()),
    "locks": (transactions.locks, Layout(stores=3)),
    "limits": (transactions.limits, Layout()),
    "regions": (regions.regions, Layout(stores=3)),
    "keyspaces": (keyspaces.keyspaces, Layout(has_keyspaces=True)),
    "tls": (scenarios.tls, Layout(has_tls=True)),
}
NAMES = [*SCENARIOS, "queries", "slt"]
UNISTORE_NAMES = ["refusal", "kill", "ddl", "gc", "slt"]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="cargo xtask tikv", description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="the tidewater program")
    parser.add_argument("--pd", type=Path, required=True, help="pd-server")
    parser.add_argument("--store", type=Path, required=True, help="tikv-server, or a unistore server")
    parser.add_argument("--only", nargs="+", choices=NAMES, help="the scenarios to run")
    parser.add_argument("--files", nargs="+", metavar="NAME", help="the SQL files to run, without .slt")
    parser.add_argument("--keyspace", action="store_true", help="run the SQL files in a keyspace")
    parser.add_argument("--seed", type=int, default=1, help="the first seed of the generated queries")
    parser.add_argument("--seeds", type=int, default=40, help="the number of seeds, each with its own table")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    programs = Programs(options.program.absolute(), options.pd.absolute(), options.store.absolute())
    print(*programs.versions, sep="\n")
    available = UNISTORE_NAMES if programs.is_unistore else NAMES
    if options.keyspace and programs.is_unistore or not set(options.only or ()) <= set(available):
        raise SystemExit(f"unistore has no keyspaces, and runs only these scenarios: {', '.join(available)}")
    # Ends the nodes too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for name in options.only or available:
        print(name, flush=True)
        started = time.monotonic()
        if name == "slt":
            slt.run_files(programs, Layout(has_keyspaces=options.keyspace), options.files)
        elif name == "queries":
            with Cluster(programs, Layout()) as cluster:
                queries.compare(cluster, range(options.seed, options.seed + options.seeds))
        else:
            scenario, layout = SCENARIOS[name]
            with Cluster(programs, layout) as cluster:
                scenario(cluster)
        print(f"  passed in {time.monotonic() - started:.0f} s", flush=True)


if __name__ == "__main__":
    main()
