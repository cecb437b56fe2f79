"""What the generator remembers of the source's schema, and how it sends a step."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import TypeVar

from ..columns import TYPES, one_of, text
from .script import Step

T = TypeVar("T")

MOVED = ("shop", "crm")
# The target has its own database `other`.
UNMOVED = ("other", "SHOP")
USERS = ("app@'%'", "App@'%'", "app@'10.1.%'", "`o'neil`@localhost", "report@'%'")
ROLES = ("reader", "writer")
# Both servers have these, so they are not moved.
UNMOVED_USERS = ("root@'%'", "keeper@'%'")

PLAIN_TYPES = {
    "INT": one_of("0", "1", "7", "-3", "2000000"),
    "VARCHAR(20)": one_of("'a'", "'B'", "'b '", "'é'", "'12'", "'1.50'", "'2020-01-02'", "''"),
    "DECIMAL(12, 2)": one_of("1.50", "-0.05", "2.5", "1234567.89"),
    "DATETIME(3)": one_of("'2020-01-01 00:00:00.900'", "'2021-03-28 02:30:00'", "'1999-12-31 23:59:59.5'"),
    "FLOAT(24)": one_of("1234567.9", "0.1", "2.5", "-1e10"),
    "TIMESTAMP": one_of("'2020-01-01 00:00:00'", "'2021-10-31 02:30:00'"),
    "ENUM('b', 'a', 'é')": one_of("'a'", "'b'", "'é'"),
    "VARCHAR(9) COLLATE utf8mb4_bin": text(9),
    "VARCHAR(9) CHARSET utf8mb3": text(9, "aA é中"),
    "INT(5) ZEROFILL": one_of("0", "42", "123456"),
}
# Types by the feature that enables them.
SPECIAL_TYPES = {
    "unmapped-bytes": {
        "VARCHAR(5) CHARSET cp1251": one_of("x'98'", "x'C0'"),
        "VARCHAR(5) CHARSET sjis": one_of("x'8740'", "x'82A0'"),
        "VARCHAR(5) CHARSET cp932": one_of("x'8790'", "x'81E0'"),
    },
    "mariadb-types": {
        "UUID": one_of("'123e4567-e89b-12d3-a456-426655440000'", "'00000000-0000-0000-0000-000000000000'"),
        "INET6": one_of("'::1'", "'2001:db8::ff00:42:8329'", "'::ffff:192.0.2.1'"),
        "INET4": one_of("'192.0.2.1'", "'0.0.0.0'"),
    },
}
VALUES: dict[str, Callable[[Random], str]] = {**TYPES, **PLAIN_TYPES}
for special in SPECIAL_TYPES.values():
    VALUES.update(special)


@dataclass
class Table:
    database: str
    name: str
    # Types by name, without `id`, `n`, `s` and `d`, which every table has.
    columns: dict[str, str] = field(default_factory=dict)
    indexes: list[str] = field(default_factory=list)
    checks: list[str] = field(default_factory=list)
    foreign_keys: list[str] = field(default_factory=list)
    key: str = ""
    partitioning: str = ""


def quoted(name: str) -> str:
    return name if name.isascii() and name.isalnum() else "`" + name.replace("`", "``") + "`"


class Context:
    """The state of one seed. `send` runs a step on the source, and returns whether it succeeded."""

    def __init__(self, random: Random, dialect: str, features: set[str], send: Callable[[Step], bool]) -> None:
        self.random, self.features, self.send = random, features, send
        self.is_mariadb = dialect == "mariadb"
        self.tables: list[Table] = []
        # Kind, database and name of views and stored programs.
        self.objects: list[tuple[str, str, str]] = []
        self.database = MOVED[0]
        self.last_number = 0

    def has(self, feature: str, probability: float = 1) -> bool:
        return feature in self.features and self.chance(probability)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, *choices: T) -> T:
        return self.random.choice(choices)

    def maybe(self, clause: str, probability: float = 0.3) -> str:
        return clause if self.chance(probability) else ""

    def only(self, condition: bool, *choices: T) -> Sequence[T]:
        return choices if condition else ()

    def new_name(self, prefix: str) -> str:
        self.last_number += 1
        name = f"{prefix}{self.last_number}"
        return self.pick(name.upper(), f"{name} é", f"{name}`%") if self.has("odd-names", 0.4) else name

    def any_database(self) -> str:
        return self.pick(*MOVED, MOVED[0], *self.only(self.has("unmoved"), "other"))

    def table(self) -> Table:
        return self.pick(*self.tables)

    def name(self, database: str, name: str) -> str:
        is_default = database == self.database and self.chance(0.7)
        return quoted(name) if is_default else f"{quoted(database)}.{quoted(name)}"

    def ref(self, table: Table) -> str:
        """Only Tidewater accepts a name in another case."""
        return self.name(table.database, table.name.swapcase() if self.has("any-case", 0.3) else table.name)

    def column_type(self) -> str:
        special = [name for feature, types in SPECIAL_TYPES.items() if self.has(feature, 0.3) for name in types]
        names = special or list(TYPES if self.has("all-types", 0.6) else PLAIN_TYPES)
        if self.has("json", 0.2):
            return "JSON"
        return self.pick(*(name for name in names if name != "JSON"))

    def value(self, kind: str) -> str:
        return "NULL" if self.chance(0.1) else VALUES[kind](self.random)

    def run(self, *statements: str) -> bool:
        settings = [f"SET {self._setting()}" for _ in range(2) if self.has("settings", 0.4)]
        return self.send((f"USE {self.database}", *settings, *statements))

    def _setting(self) -> str:
        modes = ["", "ANSI_QUOTES", "NO_BACKSLASH_ESCAPES", "PIPES_AS_CONCAT", "ALLOW_INVALID_DATES", "REAL_AS_FLOAT"]
        rounding = "TIME_ROUND_FRACTIONAL" if self.is_mariadb else "TIME_TRUNCATE_FRACTIONAL"
        native = self.has("native")
        return self.pick(
            f"sql_mode = '{self.pick(*modes, 'NO_AUTO_VALUE_ON_ZERO', *self.only(native, rounding))}'",
            f"sql_mode = '{self.pick(*modes)}'",
            f"time_zone = '{self.pick('+05:30', '-08:00')}'",
            f"lc_time_names = '{self.pick('de_DE', 'fr_FR')}'",
            f"explicit_defaults_for_timestamp = {self.pick(0, 1)}",
            "auto_increment_increment = 3, auto_increment_offset = 2",
            "foreign_key_checks = 0",
            "sql_quote_show_create = 0",
            "NAMES utf8mb4 COLLATE utf8mb4_bin",
            "NAMES latin1",
            "collation_server = latin1_swedish_ci",
            *self.only(native, "binlog_row_image = MINIMAL", "binlog_row_image = NOBLOB"),
            *self.only(native and self.is_mariadb, "sql_if_exists = 1", "binlog_annotate_row_events = 0"),
            *self.only(native and not self.is_mariadb, "binlog_transaction_compression = ON"),
            *self.only(native and not self.is_mariadb, "sql_generate_invisible_primary_key = ON"),
        )
