"""Runs one scenario in a temporary directory."""

import argparse
from pathlib import Path

from . import chain, fanout, large, migration, speed
from .generated import planted, scenario, short
from .generated.generator import FEATURES
from .servers import Lab

SCENARIOS = {
    "chain": chain.run,
    "fanout": fanout.run,
    "migrate": migration.run,
    "random": scenario.run,
    "planted": planted.run,
    "short": short.run,
    "backlog": speed.backlog,
    "overhead": speed.overhead,
    "large": large.run,
}

parser = argparse.ArgumentParser(prog="cargo xtask replication")
parser.add_argument("scenario", choices=SCENARIOS, nargs="?", default="chain")
parser.add_argument("--program", type=Path, required=True, help=argparse.SUPPRESS)
parser.add_argument("--mysqld", type=Path, help=argparse.SUPPRESS)
parser.add_argument("--source", choices=["mysql", "mariadb"], default="mysql", help="the other server")
parser.add_argument("--positions", action="store_true", help="chain: follow by file and position instead of GTID")
parser.add_argument("--cluster", action="store_true", help="chain: run Tidewater as PD, a store and two SQL nodes")
parser.add_argument("--rounds", type=int, default=3, help="chain: kills of each process; overhead: runs of each kind")
parser.add_argument("--seconds", type=int, default=5, help="overhead: the length of a run")
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--transactions", type=int, default=30_000, help="backlog: its length")
parser.add_argument("--mebibytes", type=int, default=1024, help="large: the size of the transaction")
parser.add_argument(
    "--direction", choices=["in", "out", "both"], default="both", help="large, random: into Tidewater or out"
)
parser.add_argument("--kill", action="store_true", help="large: kill the replica while it applies the transaction")
add = parser.add_argument_group("random").add_argument
add("--seeds", type=int, default=10, help="how many seeds to run, from --seed on")
add("--batches", type=int, default=3, help="batches after the replica has started")
add("--steps", type=int, default=12, help="steps in a batch")
add("--features", nargs="+", choices=FEATURES, default=[], metavar="NAME", help=f"only these of: {', '.join(FEATURES)}")
add("--without", nargs="+", choices=FEATURES, default=[], metavar="NAME", help="features to leave out")
add("--shrink-seconds", type=float, default=60, help="time to spend on shortening each failure")
add("--script", type=Path, help="run this printed script instead of seeds")
add = parser.add_argument_group("planted").add_argument
add("--only", nargs="+", choices=planted.NAMES, default=[], metavar="NAME", help="the differences to plant")
options = parser.parse_args()
with Lab(options.program, options.mysqld) as lab:
    SCENARIOS[options.scenario](lab, options)
