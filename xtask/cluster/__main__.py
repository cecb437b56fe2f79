"""Runs scenarios on clusters of real processes, each machine in a network namespace, under a checked load."""

import argparse
import signal
import time
from pathlib import Path

from . import disasters, network, operation
from .nodes import Cluster

SCENARIOS = {
    "form": operation.form,
    "partition": operation.partition,
    "kill": operation.kill,
    "replace": operation.replace,
    "stale": operation.stale,
    "full-disk": operation.full_disk,
    "rolling": operation.rolling,
    "lose-nodes": disasters.lose_nodes,
    "lose-pd-majority": disasters.lose_pd_majority,
    "lose-pd": disasters.lose_pd,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask cluster", description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="the tidewater program")
    parser.add_argument("--encrypted", action="store_true", help="give every node a master key")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=list(SCENARIOS), help="the scenarios to run")
    options = parser.parse_args()
    network.isolate()
    # Ends the nodes too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for name in options.only:
        print(name, flush=True)
        started = time.monotonic()
        with Cluster(options.program, options.encrypted) as cluster:
            SCENARIOS[name](cluster)
        print(f"  passed in {time.monotonic() - started:.0f} s", flush=True)


if __name__ == "__main__":
    main()
