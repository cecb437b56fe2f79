"""Runs one scenario in a temporary directory."""

import argparse
from pathlib import Path

from replication.servers import Lab

from . import atomicity, bulk, computed, mixed, wide

SCENARIOS = {
    "transaction": atomicity.run,
    "bulk": bulk.run,
    "mixed": mixed.run,
    "wide": wide.run,
    "computed": computed.run,
}

parser = argparse.ArgumentParser(prog="cargo xtask memory")
parser.add_argument("scenario", choices=SCENARIOS)
parser.add_argument("--program", type=Path, required=True, help=argparse.SUPPRESS)
parser.add_argument("--memory", type=int, default=1024, metavar="MIB", help="the limit of each server")
parser.add_argument("--mebibytes", type=int, default=10240, help="transaction: its size")
parser.add_argument(
    "--only", nargs="+", choices=atomicity.ENDINGS, default=atomicity.ENDINGS, help="transaction: how it ends"
)
parser.add_argument("--rows", type=int, nargs="+", default=[1_000_000], help="bulk, mixed: sizes of the table")
parser.add_argument("--runs", type=int, default=3, help="bulk: alternating runs of each statement")
parser.add_argument("--seconds", type=int, default=60, help="mixed: the length of the run")
parser.add_argument("--row-bytes", type=int, default=250_000, help="wide: the size of a row")
parser.add_argument("--seed", type=int, default=1)
options = parser.parse_args()
with Lab(options.program, None) as lab:
    SCENARIOS[options.scenario](lab, options)
