"""The scenario `planted`: changes the target of a migration, and requires `tidewater migrate` to report each change."""

import re
from argparse import Namespace
from dataclasses import dataclass

from ..servers import Lab, Server
from .trials import clear, migrate, prepare

ROWS = "(1, 1), (2, 2)"
PAIR = "id INT PRIMARY KEY, v INT"
SCHEDULE = "ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01'"


@dataclass(frozen=True)
class Plant:
    """`@@` in a statement stands for the name, which is also that of the plant's own object."""

    name: str
    # For the source.
    setup: tuple[str, ...]
    # For the target.
    change: tuple[str, ...]
    # What the report must contain besides the name.
    details: tuple[str, ...] = ()
    # Only settings are restored. Everything else is copied again.
    is_setting: bool = False


def table(name: str, columns: str, *change: str, rows: str = ROWS, options: str = "") -> Plant:
    return Plant(name, (f"CREATE TABLE @@ ({columns}) {options}", f"INSERT INTO @@ (id, v) VALUES {rows}"), change)


def value(name: str, kind: str, old: str, new: str) -> Plant:
    setup = (
        f"CREATE TABLE @@ (id INT PRIMARY KEY, culprit {kind})",
        f"INSERT INTO @@ VALUES (1, {old}), (4711, {old})",
    )
    # UPDATE would skip a JSON value that compares as equal.
    change = ("DELETE FROM @@ WHERE id = 4711", f"INSERT INTO @@ VALUES (4711, {new})")
    return Plant(name, setup, change, ("4711", "culprit"))


def definition(name: str, columns: str, clause: str, options: str = "") -> Plant:
    return table(name, columns, f"ALTER TABLE @@ {clause}", options=options)


def program(name: str, kind: str, old: str | None, new: str | None) -> Plant:
    setup = (f"CREATE TABLE @@_base ({PAIR})", *([f"CREATE {kind} @@ {old}"] if old else []))
    return Plant(name, setup, (f"DROP {kind} IF EXISTS @@", *([f"CREATE {kind} @@ {new}"] if new else [])))


def account(name: str, options: str, *change: str) -> Plant:
    return Plant(name, (f"CREATE USER @@ IDENTIFIED BY 'old' {options}", "GRANT SELECT ON shop.* TO @@"), change)


def setting(name: str, new: str) -> Plant:
    return Plant(name, (), (f"SET GLOBAL {name} = {new}",), is_setting=True)


TRIGGER = "BEFORE INSERT ON @@_base FOR EACH ROW SET NEW.v = "
FUNCTION = "() RETURNS VARCHAR(9) DETERMINISTIC "
FOREIGN_KEY = "CONSTRAINT @@_key FOREIGN KEY (v) REFERENCES @@ (id)"
RANGES = "PARTITION BY RANGE (id) (PARTITION p0 VALUES LESS THAN ({}), PARTITION p1 VALUES LESS THAN MAXVALUE)"
PLANTS = [
    table("row_missing", PAIR, "DELETE FROM @@ WHERE id = 2"),
    table("row_added", PAIR, "INSERT INTO @@ VALUES (3, 3)"),
    table("rows_swapped", PAIR, "UPDATE @@ SET v = 3 - v"),
    table("duplicates_replaced", "id INT, v INT", "UPDATE @@ SET v = 2", rows="(1, 1), (1, 1)"),
    value("value_case", "VARCHAR(9)", "'a'", "'A'"),
    value("value_space", "VARCHAR(9)", "'a'", "'a '"),
    value("value_null", "VARCHAR(9)", "''", "NULL"),
    value("value_null_word", "VARCHAR(9)", "'NULL'", "NULL"),
    value("value_emoji", "VARCHAR(9)", "'😀'", "'😁'"),
    value("value_bytes", "BLOB", "x'FE'", "x'FF'"),
    value("value_last_byte", "LONGTEXT", "REPEAT('a', 100000)", "CONCAT(REPEAT('a', 99999), 'b')"),
    value("value_float", "FLOAT", "1234567.875", "1234567.75"),
    value("value_double", "DOUBLE", "0.1e0", "0.10000000000000002e0"),
    value("value_decimal", "DECIMAL(40, 20)", "1", "1.00000000000000000001"),
    value("value_bigint", "BIGINT UNSIGNED", "18446744073709551615", "18446744073709551614"),
    value("value_microsecond", "TIMESTAMP(6) NULL", "'2020-01-01'", "'2020-01-01 00:00:00.000001'"),
    value("value_bit", "BIT(9)", "256", "257"),
    value("value_point", "GEOMETRY", "POINT(1, 2)", "POINT(1, 2.0000000001)"),
    value("value_json_integer", "JSON", "'[9007199254740993]'", "'[9007199254740992]'"),
    value("value_json_number", "JSON", "'[1]'", "'[1.0]'"),
    value("value_json_null", "JSON", "'null'", "NULL"),
    value("value_json_scale", "JSON", "'[1.5]'", "JSON_ARRAY(1.50)"),
    table("table_missing", PAIR, "DROP TABLE @@"),
    Plant("table_added", (), ("CREATE TABLE @@ (id INT)",)),
    definition("column_added", PAIR, "ADD w INT"),
    definition("column_hidden", PAIR, "ADD w INT INVISIBLE"),
    definition("column_type", PAIR, "MODIFY v BIGINT"),
    definition("column_unsigned", PAIR, "MODIFY v INT UNSIGNED"),
    definition("column_not_null", PAIR, "MODIFY v INT NOT NULL"),
    definition("column_default", f"{PAIR}, w CHAR(3) DEFAULT 'a'", "ALTER w SET DEFAULT 'A'"),
    definition("column_collation", f"{PAIR}, w CHAR(3)", "MODIFY w CHAR(3) COLLATE utf8mb4_bin"),
    definition("column_members", f"{PAIR}, w ENUM('a', 'b')", "MODIFY w ENUM('a', 'b', 'c')"),
    definition("column_on_update", f"{PAIR}, w DATETIME ON UPDATE NOW()", "MODIFY w DATETIME"),
    definition("column_virtual", f"{PAIR}, w INT AS (v % 10)", "MODIFY w INT AS (v % 11)"),
    definition("column_counter", "id INT AUTO_INCREMENT PRIMARY KEY, v INT", "MODIFY id INT NOT NULL"),
    definition("table_collation", PAIR, "COLLATE utf8mb4_bin"),
    definition("unique_missing", f"{PAIR}, UNIQUE u (v)", "DROP INDEX u"),
    definition("unique_added", PAIR, "ADD UNIQUE (v)"),
    definition("unique_weakened", f"{PAIR}, UNIQUE u (v)", "DROP INDEX u, ADD INDEX u (v)"),
    definition("index_missing", f"{PAIR}, KEY k (v)", "DROP INDEX k"),
    definition("check_missing", f"{PAIR}, CONSTRAINT @@_rule CHECK (v > 0)", "DROP CONSTRAINT @@_rule"),
    definition("check_disabled", f"{PAIR}, CONSTRAINT @@_rule CHECK (v > 0)", "ALTER CHECK @@_rule NOT ENFORCED"),
    definition("reference_missing", f"{PAIR}, {FOREIGN_KEY}", "DROP FOREIGN KEY @@_key"),
    table(
        "reference_cascades",
        f"{PAIR}, {FOREIGN_KEY}",
        "ALTER TABLE @@ DROP FOREIGN KEY @@_key",
        f"ALTER TABLE @@ ADD {FOREIGN_KEY} ON DELETE CASCADE",
    ),
    definition("partition_bound", PAIR, RANGES.format(6), RANGES.format(5)),
    program("view_missing", "VIEW", "AS SELECT 1 AS a", None),
    program("view_added", "VIEW", None, "AS SELECT 1 AS a"),
    program("view_changed", "VIEW", "AS SELECT id FROM @@_base WHERE v > 1", "AS SELECT id FROM @@_base WHERE v > 2"),
    program("trigger_missing", "TRIGGER", f"{TRIGGER} 1", None),
    program("trigger_added", "TRIGGER", None, f"{TRIGGER} 1"),
    program("trigger_changed", "TRIGGER", f"{TRIGGER} 1", f"{TRIGGER} 2"),
    program("procedure_missing", "PROCEDURE", "() SELECT 1", None),
    program("function_changed", "FUNCTION", f"{FUNCTION} RETURN 'a'", f"{FUNCTION} RETURN 'A'"),
    program("function_invoker", "FUNCTION", f"{FUNCTION} RETURN 1", f"{FUNCTION} SQL SECURITY INVOKER RETURN 1"),
    Plant(
        "function_mode",
        (f"CREATE FUNCTION @@ {FUNCTION} RETURN 1 || 0",),
        ("DROP FUNCTION @@", "SET sql_mode = PIPES_AS_CONCAT", f"CREATE FUNCTION @@ {FUNCTION} RETURN 1 || 0"),
    ),
    program("event_missing", "EVENT", f"{SCHEDULE} DO DO 1", None),
    Plant("event_changed", (f"CREATE EVENT @@ {SCHEDULE} DO DO 1",), ("ALTER EVENT @@ DO DO 2",)),
    Plant("crm", (), ("ALTER DATABASE crm COLLATE utf8mb4_bin",)),
    account("user_missing", "", "DROP USER @@"),
    account("user_password", "", "ALTER USER @@ IDENTIFIED BY 'new'"),
    account("user_unlocked", "ACCOUNT LOCK", "ALTER USER @@ ACCOUNT UNLOCK"),
    account("user_without_tls", "REQUIRE SSL", "ALTER USER @@ REQUIRE NONE"),
    account("user_unlimited", "WITH MAX_USER_CONNECTIONS 2", "ALTER USER @@ WITH MAX_USER_CONNECTIONS 0"),
    account("user_granted", "", "GRANT DELETE ON *.* TO @@"),
    account("user_revoked", "", "REVOKE SELECT ON shop.* FROM @@"),
    account("user_grant_option", "", "GRANT SELECT ON shop.* TO @@ WITH GRANT OPTION"),
    account("user_role", "", "CREATE ROLE IF NOT EXISTS writer", "GRANT writer TO @@"),
    setting("time_zone", "'+05:45'"),
    setting("sql_mode", "'PIPES_AS_CONCAT'"),
    setting("div_precision_increment", "9"),
    setting("lc_time_names", "'de_DE'"),
    setting("default_week_format", "3"),
    setting("transaction_isolation", "'READ-COMMITTED'"),
]
# Each is planted alone between the comparison and `--switch`.
BEFORE_SWITCH = ["row_missing", "value_case", "unique_missing", "trigger_missing", "user_granted", "time_zone"]
NAMES = [plant.name for plant in PLANTS]


def run(lab: Lab, options: Namespace) -> None:
    if missed := plant_all(lab, *lab.quick_pair(options.source), options):
        raise SystemExit(f"{missed} planted differences were missed")


def plant_all(lab: Lab, source: Server, target: Server, options: Namespace) -> int:
    """Returns how many the command missed."""
    prepare(source, target)
    plants = [plant for plant in PLANTS if plant.name in (options.only or NAMES)]
    changes, settings = ([plant for plant in plants if plant.is_setting == kind] for kind in (False, True))
    # Some settings would stop the command before it compares anything.
    rounds = [(group, ()) for group in (changes, settings) if group]
    late = [([plant], ("--switch",)) for plant in plants if plant.name in BEFORE_SWITCH]
    missed = 0
    for group, arguments in [*rounds, *late]:
        has_succeeded, output = _report(lab, source, target, group, arguments)
        unnoticed = [plant.name for plant in group if not _is_reported(plant, has_succeeded, output)]
        command = " ".join(["tidewater migrate", *arguments])
        print(f"{command} reports {len(group) - len(unnoticed)} of {len(group)}, from {group[0].name} on", flush=True)
        if unnoticed:
            print(f"MISSED: {' '.join(unnoticed)}\n{output}")
        missed += len(unnoticed)
    return missed


def _report(
    lab: Lab, source: Server, target: Server, plants: list[Plant], arguments: tuple[str, ...]
) -> tuple[bool, str]:
    """Migrates the objects of the plants, changes the target, and runs the command again."""
    for server in (target, source):
        clear(server)
        server.sql(*(f"DROP USER IF EXISTS {name}" for name in NAMES if name.startswith("user_")))
    setup = [statement.replace("@@", plant.name) for plant in plants for statement in plant.setup]
    source.sql("CREATE DATABASE shop", "CREATE DATABASE crm", "USE shop", "CREATE TABLE equal (id INT KEY)", *setup)
    has_succeeded, output = migrate(lab.program, source, target, "--databases=shop,crm")
    assert has_succeeded and "safe to switch" in output, output
    names = [plant.name for plant in plants if plant.is_setting]
    saved = {name: target.sql(f"SELECT @@global.{name}")[0][0] for name in names}
    for plant in plants:
        changes = (statement.replace("@@", plant.name) for statement in plant.change)
        target.sql("USE shop", "SET tidb_allow_remove_auto_inc = ON", *changes)
    has_succeeded, report = migrate(lab.program, source, target, "--databases=shop,crm", *arguments)
    for name, old in saved.items():
        target.sql(f"SET GLOBAL {name} = {old!r}")
    return has_succeeded, "\n".join(line for line in report.splitlines() if line not in output)


def _is_reported(plant: Plant, has_succeeded: bool, output: str) -> bool:
    """Only a setting other than the time zone may be a mere warning."""
    if has_succeeded and (not plant.is_setting or plant.name == "time_zone"):
        return False
    findings = re.findall(r"(?m)^(?:error|warning): .*(?:\n .*)*", output.replace("time zone", "time_zone"))
    return any({plant.name, *plant.details} <= set(re.findall(r"\w+", finding)) for finding in findings)
