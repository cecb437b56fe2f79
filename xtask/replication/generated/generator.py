"""Chooses the features of a seed, and its steps."""

from collections.abc import Callable, Collection
from random import Random

from . import accounts, programs, rows, tables, unmoved
from .model import MOVED, Context
from .script import Step

# Each kind of step, with its weight and the feature that enables it.
STEPS: list[tuple[Callable[[Context], None], int, str]] = [
    (tables.create_table, 3, ""),
    (rows.change_rows, 6, ""),
    (rows.transaction, 4, ""),
    (rows.temporary_table, 1, "temporary"),
    (tables.copy_table, 1, "tables"),
    (tables.rename_table, 2, "tables"),
    (tables.drop_table, 1, "tables"),
    (tables.change_database, 1, "databases"),
    (tables.change_column, 3, "columns"),
    (tables.change_several_things, 1, "columns"),
    (tables.convert_column, 3, "conversions"),
    (tables.change_default, 3, "defaults"),
    (tables.add_generated_column, 1, "generated"),
    (tables.change_key, 2, "keys"),
    (tables.change_index, 3, "indexes"),
    (tables.change_check, 2, "checks"),
    (tables.change_foreign_key, 2, "foreign-keys"),
    (tables.change_partitions, 3, "partitions"),
    (tables.maintain, 1, "maintenance"),
    (tables.mariadb_ddl, 3, "mariadb-ddl"),
    (programs.create_view, 4, "views"),
    (programs.create_routine, 2, "programs"),
    (programs.create_trigger, 1, "programs"),
    (programs.create_event, 1, "programs"),
    (programs.change_program, 1, "programs"),
    (accounts.create_account, 2, "accounts"),
    (accounts.change_account, 4, "accounts"),
    (accounts.change_unmoved_account, 2, "unmoved-accounts"),
    (unmoved.change_unmoved_database, 2, "unmoved"),
    (unmoved.change_twin_database, 2, "twins"),
    (unmoved.change_twin_table, 1, "twins"),
    (unmoved.exceed_limit, 1, "limits"),
]
# These only vary other steps.
VARIATIONS = {
    "settings",
    "odd-names",
    "any-case",
    "all-types",
    "json",
    "unmapped-bytes",
    "mariadb-types",
    "myisam",
    "xa",
}
FEATURES = sorted(VARIATIONS | {feature for _, _, feature in STEPS if feature})
# They often end a run early, with a documented stop.
RARE = {"limits", "unmapped-bytes"}
MARIADB_ONLY = {"mariadb-types", "mariadb-ddl"}
TIDEWATER_ONLY = {"any-case"}
# Tidewater logs no accounts and its replica has no filter here.
NOT_ON_TIDEWATER = {"unmoved", "unmoved-accounts", "twins", "limits", "myisam", "unmapped-bytes", *MARIADB_ONLY}
MAX_TABLES = 6


def possible_features(peer: str, is_outbound: bool) -> set[str]:
    if is_outbound:
        return set(FEATURES) - NOT_ON_TIDEWATER - ({"json"} if peer == "mariadb" else set())
    return set(FEATURES) - TIDEWATER_ONLY - (set() if peer == "mariadb" else MARIADB_ONLY)


def choose_features(seed: int, possible: Collection[str]) -> set[str]:
    """Each seed omits about half, so that the rest meet often and one fault does not end every run."""
    random = Random(f"features {seed}")
    chosen = {feature for feature in FEATURES if random.random() < (0.1 if feature in RARE else 0.5)}
    return chosen.intersection(possible)


class Generator:
    """The steps depend only on the seed and on which earlier ones the source accepted."""

    def __init__(self, seed: int, peer: str, is_outbound: bool, features: set[str], send: Callable[[Step], bool]):
        # "native" allows settings and clauses that concern only the peer's own log and storage.
        self.context = Context(Random(seed), peer, features | (set() if is_outbound else {"native"}), send)
        self.steps = [(step, weight) for step, weight, feature in STEPS if not feature or feature in features]

    def step(self) -> None:
        c = self.context
        c.database = c.pick(MOVED[0], c.any_database())
        steps, weights = zip(*self.steps, strict=True)
        step = c.random.choices(steps, weights)[0] if len(c.tables) > 1 else tables.create_table
        if step is tables.create_table and len(c.tables) >= MAX_TABLES:
            step = rows.change_rows
        step(c)
