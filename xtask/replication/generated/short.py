"""The scenario `short`, for CI: a few seeds and planted differences, with one MariaDB server."""

from argparse import Namespace

from ..servers import Lab
from . import planted, scenario

SEEDS = {"in": [5, 7], "out": [2]}
PLANTS = ["row_missing", "value_space", "value_float", "column_default", "unique_weakened", "view_changed", "user_role"]


def run(lab: Lab, options: Namespace) -> None:
    peer, tidewater = lab.quick_pair("mariadb")
    options.source, options.seeds, options.only = "mariadb", 1, PLANTS
    options.batches, options.steps, options.shrink_seconds = 2, 10, 20
    failures = 0
    for options.direction, seeds in SEEDS.items():
        for options.seed in seeds:
            failures += scenario.run_seeds(lab, peer, tidewater, options)
    failures += planted.plant_all(lab, peer, tidewater, options)
    if failures:
        raise SystemExit(f"{failures} checks failed")
