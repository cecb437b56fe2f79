"""Runs the SQL files and fault scenarios on TiKV's PD, with TiKV or unistore as the store."""

import argparse
import signal
import time
from pathlib import Path

from . import scenarios, slt
from .cluster import Cluster, Programs

SCENARIOS = {
    "refusal": scenarios.refusal,
    "kill": scenarios.kill,
    "ddl": scenarios.ddl,
    "gc": scenarios.gc,
}


def main() -> None:
    names = [*SCENARIOS, "slt"]
    parser = argparse.ArgumentParser(prog="cargo xtask tikv", description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="the tidewater program")
    parser.add_argument("--pd", type=Path, required=True, help="pd-server")
    parser.add_argument("--store", type=Path, required=True, help="tikv-server, or a unistore server")
    parser.add_argument("--only", nargs="+", choices=names, default=names, help="the scenarios to run")
    parser.add_argument("--files", nargs="+", metavar="NAME", help="the SQL files to run, without .slt")
    options = parser.parse_args()
    programs = Programs(options.program.absolute(), options.pd.absolute(), options.store.absolute())
    print(*programs.versions, sep="\n")
    # Ends the nodes too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for name in options.only:
        print(name, flush=True)
        started = time.monotonic()
        if name == "slt":
            slt.run_files(programs, options.files)
        else:
            with Cluster(programs, pd_count=3 if name == "kill" else 1) as cluster:
                SCENARIOS[name](cluster)
        print(f"  passed in {time.monotonic() - started:.0f} s", flush=True)


if __name__ == "__main__":
    main()
