"""Statements that create, change and drop databases and tables."""

from copy import deepcopy

from .model import MOVED, PLAIN_TYPES, Context, Table, quoted
from .rows import insert_into

KEYS = ["PRIMARY KEY (id)", "PRIMARY KEY (id)", "PRIMARY KEY (id, n)", "UNIQUE (id)", "KEY (id)", ""]
COLLATIONS = ["utf8mb4_bin", "utf8mb4_general_ci", "utf8mb4_unicode_ci", "latin1_swedish_ci"]
COMPUTED = [
    ("BIGINT", "n + 1"),
    ("BIGINT", "n * (id - 2)"),
    ("VARCHAR(30)", "CONCAT(s, 'é')"),
    ("VARCHAR(30)", "UPPER(s)"),
    ("DECIMAL(20, 3)", "n / 8"),
    ("INT", "YEAR(d)"),
]
DEFAULTS = [
    "INT NOT NULL",
    "INT DEFAULT -5",
    "VARCHAR(9) NOT NULL DEFAULT 'it''s é'",
    "VARCHAR(9) DEFAULT 'a\\\\b'",
    "DECIMAL(6, 2) DEFAULT 1.005",
    "ENUM('x', 'y') NOT NULL",
    "BIT(3) DEFAULT b'101'",
    "DATETIME DEFAULT NOW()",
    "DATETIME(3) DEFAULT NOW(3) ON UPDATE NOW(3)",
    "TIMESTAMP",
    "TIMESTAMP NULL DEFAULT '2020-06-01 12:00:00'",
    "VARCHAR(20) DEFAULT (MONTHNAME(d))",
    "BIGINT DEFAULT (n * 2)",
    "INT DEFAULT 3 INVISIBLE",
    "INT COMMENT 'a ''comment'' é'",
]
PARTITIONINGS = [
    "RANGE (id) (PARTITION p0 VALUES LESS THAN (5), PARTITION p1 VALUES LESS THAN (12), "
    "PARTITION p2 VALUES LESS THAN MAXVALUE)",
    "LIST (id % 3) (PARTITION p0 VALUES IN (0), PARTITION p1 VALUES IN (1), PARTITION p2 VALUES IN (2))",
    "HASH (id) PARTITIONS 3",
    "LINEAR HASH (id) PARTITIONS 3",
    "KEY (id) PARTITIONS 4",
]
ACTIONS = ["CASCADE", "SET NULL", "RESTRICT"]


def create_table(c: Context) -> None:
    table = Table(c.any_database(), c.new_name("t"), key=c.pick(*KEYS))
    table.columns = {c.new_name("c"): c.column_type() for _ in range(c.random.randint(0, 3))}
    counter = c.maybe(" AUTO_INCREMENT") if table.key else ""
    parts = [f"id INT NOT NULL{counter}", "n INT", "s VARCHAR(20)", "d DATETIME(3)"]
    parts += [f"{quoted(name)} {kind}" for name, kind in table.columns.items()]
    parts += c.only(c.has("defaults", 0.5), f"{quoted(c.new_name('c'))} {c.pick(*DEFAULTS)}")
    parts += c.only(c.has("generated", 0.5), _generated_column(c))
    parts += c.only(bool(table.key), table.key)
    parts += c.only(c.has("indexes", 0.5), _index(c, table))
    parts += c.only(c.has("checks", 0.5), _check(c, table))
    options = c.maybe(f" COLLATE {c.pick(*COLLATIONS)}") + c.maybe(" COMMENT 'é'", 0.1)
    if c.has("partitions", 0.5):
        table.partitioning = c.pick(*PARTITIONINGS)
        options += f" PARTITION BY {table.partitioning}"
    elif c.has("myisam", 0.3):
        options += " ENGINE MyISAM"
    elif c.tables and c.has("foreign-keys", 0.6):
        parts.append(_foreign_key(c, table))
    if c.run(f"CREATE TABLE {c.name(table.database, table.name)} ({', '.join(parts)}){options}"):
        c.tables.append(table)
        c.run(*(insert_into(c, table) for _ in range(2)))


def copy_table(c: Context) -> None:
    original = c.table()
    # The replica has no definition of a table that is not moved.
    if original.database not in MOVED:
        return
    table = deepcopy(original)
    table.database, table.name = c.any_database(), c.new_name("t")
    source = c.pick(f"LIKE {c.ref(original)}", f"AS SELECT * FROM {c.ref(original)}")
    if c.run(f"CREATE TABLE {c.maybe('IF NOT EXISTS ')}{c.name(table.database, table.name)} {source}"):
        c.tables.append(table)


def rename_table(c: Context) -> None:
    table, other, name = c.table(), c.table(), c.new_name("t")
    database = c.pick(*MOVED) if table.database in MOVED else table.database
    old, new = c.ref(table), f"{database}.{quoted(name)}"
    if other is not table and other.database == table.database and c.chance(0.3):
        if c.run(f"RENAME TABLE {old} TO {new}, {c.ref(other)} TO {old}, {new} TO {c.ref(other)}"):
            table.name, other.name = other.name, table.name
    elif c.run(c.pick(f"RENAME TABLE {old} TO {new}", f"ALTER TABLE {old} RENAME TO {new}")):
        table.database, table.name = database, name


def drop_table(c: Context) -> None:
    tables = c.random.sample(c.tables, min(len(c.tables), c.pick(1, 1, 2)))
    names = ", ".join(map(c.ref, tables))
    if c.chance(0.4):
        c.run(f"TRUNCATE TABLE {c.ref(tables[0])}")
    elif c.run(c.pick(f"DROP TABLE {names}", f"DROP TABLE IF EXISTS missing, {names}")):
        c.tables = [table for table in c.tables if table not in tables]


def change_database(c: Context) -> None:
    collation = c.pick(*COLLATIONS)
    if c.chance(0.7):
        c.run(f"ALTER DATABASE {c.pick(*MOVED, 'other')} COLLATE {collation}")
    elif c.run("DROP DATABASE crm", f"CREATE DATABASE crm{c.maybe(f' COLLATE {collation}', 0.5)}"):
        c.tables = [table for table in c.tables if table.database != "crm"]


def change_column(c: Context) -> None:
    table, name, kind = c.table(), c.new_name("c"), c.column_type()
    place = c.maybe(c.pick(" FIRST", " AFTER id"))
    if not table.columns or c.chance(0.4):
        if _alter(c, table, f"ADD {quoted(name)} {kind}{place}"):
            table.columns[name] = kind
        return
    old = c.pick(*table.columns)
    if c.chance(0.3):
        if _alter(c, table, f"DROP {quoted(old)}"):
            del table.columns[old]
        return
    rename = f"RENAME COLUMN {quoted(old)} TO {quoted(name)}"
    if _alter(c, table, c.pick(rename, f"CHANGE {quoted(old)} {quoted(name)} {table.columns[old]}{place}")):
        table.columns[name] = table.columns.pop(old)


def convert_column(c: Context) -> None:
    table = c.table()
    if not table.columns or c.chance(0.3):
        fixed = ["d DATETIME", "d DATE", "n BIGINT", "n DECIMAL(12, 2)", "s VARCHAR(40) COLLATE utf8mb4_bin"]
        fixed += ["n INT NOT NULL", "s CHAR(20) NOT NULL DEFAULT 'x'", "d DATETIME(3) NOT NULL", "s TEXT"]
        collation = c.pick(*COLLATIONS)
        _alter(
            c,
            table,
            c.pick(
                f"MODIFY {c.pick(*fixed)}",
                f"CONVERT TO CHARACTER SET {collation.split('_')[0]} COLLATE {collation}",
                f"COLLATE {collation}",
            ),
        )
        return
    name, kind = c.pick(*table.columns), c.pick(*PLAIN_TYPES)
    if _alter(c, table, f"MODIFY {quoted(name)} {kind}"):
        table.columns[name] = kind


def change_default(c: Context) -> None:
    added = f"ADD {quoted(c.new_name('c'))} {c.pick(*DEFAULTS)}"
    _alter(c, c.table(), c.pick(added, added, added, "ALTER n SET DEFAULT 9", "ALTER s SET DEFAULT 'é'", "COMMENT 'x'"))


def change_several_things(c: Context) -> None:
    table = c.table()
    clauses = [
        f"ADD {quoted(c.new_name('c'))} {c.pick(*PLAIN_TYPES)} FIRST",
        f"ADD {_index(c, table)}",
        f"ADD {_check(c, table)}",
        "MODIFY n BIGINT DEFAULT 1 AFTER d",
        "ALTER s SET DEFAULT 'several'",
        "COMMENT 'several'",
    ]
    _alter(c, table, ", ".join(c.random.sample(clauses, 3)))


def add_generated_column(c: Context) -> None:
    _alter(c, c.table(), f"ADD {_generated_column(c)}")


def change_key(c: Context) -> None:
    table = c.table()
    if table.key.startswith("PRIMARY"):
        key, clause = c.pick(("", "DROP PRIMARY KEY"), ("PRIMARY", "DROP PRIMARY KEY, ADD PRIMARY KEY (n, id)"))
    else:
        counter = f"ADD {quoted(c.new_name('c'))} INT AUTO_INCREMENT PRIMARY KEY"
        key, clause = "PRIMARY", c.pick("ADD PRIMARY KEY (id)", counter)
    if _alter(c, table, clause):
        table.key = key


def change_index(c: Context) -> None:
    table = c.table()
    if not table.indexes or c.chance(0.5):
        _alter(c, table, f"ADD {_index(c, table)}")
        return
    index = quoted(table.indexes.pop(c.random.randrange(len(table.indexes))))
    hidden = c.only(not c.is_mariadb, f"ALTER INDEX {index} INVISIBLE")
    _alter(c, table, c.pick(f"DROP INDEX {index}", f"RENAME INDEX {index} TO {quoted(c.new_name('i'))}", *hidden))


def change_check(c: Context) -> None:
    table = c.table()
    drops = table.checks and c.chance(0.5)
    _alter(c, table, f"DROP CONSTRAINT {quoted(table.checks.pop())}" if drops else f"ADD {_check(c, table)}")


def change_foreign_key(c: Context) -> None:
    table = c.table()
    if table.foreign_keys and c.chance(0.5):
        _alter(c, table, f"DROP FOREIGN KEY {quoted(table.foreign_keys.pop())}")
    else:
        _alter(c, table, f"ADD {_foreign_key(c, table)}")


def change_partitions(c: Context) -> None:
    table = c.table()
    if not table.partitioning:
        partitioning = c.pick(*PARTITIONINGS)
        if c.run(f"ALTER TABLE {c.ref(table)} PARTITION BY {partitioning}"):
            table.partitioning = partitioning
        return
    counted = ["COALESCE PARTITION 1", "ADD PARTITION PARTITIONS 2"]
    halves = "(PARTITION p3 VALUES LESS THAN (8), PARTITION p1 VALUES LESS THAN (12))"
    named = ["DROP PARTITION p0", f"REORGANIZE PARTITION p1 INTO {halves}"]
    clauses = counted if "PARTITIONS" in table.partitioning else named
    if c.chance(0.25):
        name, spare = c.ref(table), f"{table.database}.{quoted(c.new_name('t'))}"
        create = f"CREATE TABLE {spare} LIKE {name}", f"ALTER TABLE {spare} REMOVE PARTITIONING"
        c.run(*create, f"ALTER TABLE {name} EXCHANGE PARTITION p1 WITH TABLE {spare}")
        return
    c.run(f"ALTER TABLE {c.ref(table)} {c.pick('TRUNCATE PARTITION p1', 'REMOVE PARTITIONING', *clauses)}")


def maintain(c: Context) -> None:
    table = c.ref(c.table())
    c.run(
        c.pick(
            f"ANALYZE TABLE {table}",
            f"OPTIMIZE TABLE {table}",
            f"ALTER TABLE {table} FORCE",
            f"ALTER TABLE {table} ENGINE InnoDB",
            f"ALTER TABLE {table} AUTO_INCREMENT = 100",
            "FLUSH PRIVILEGES",
            "FLUSH TABLES",
            "FLUSH BINARY LOGS",
        )
    )


def mariadb_ddl(c: Context) -> None:
    table, column = c.table(), quoted(c.new_name("c"))
    name = c.ref(table)
    replace = f"CREATE OR REPLACE TABLE {name} (id INT PRIMARY KEY, n INT, s VARCHAR(20), d DATETIME(3))"
    statement = c.pick(
        replace,
        f"ALTER ONLINE TABLE {name} NOWAIT ADD {column} INT",
        f"SET STATEMENT lock_wait_timeout = 5 FOR ALTER TABLE {name} ADD {column} INT DEFAULT 4",
        f"ALTER IGNORE TABLE {name} ADD UNIQUE (n)",
        f"ALTER TABLE {name} ADD COLUMN IF NOT EXISTS n INT, DROP COLUMN IF EXISTS missing",
        f"ALTER TABLE {name} ADD {column} BLOB DEFAULT 'x'",
        f"ALTER TABLE {name} ADD {column} INT CHECK ({column} > 0)",
        f"ALTER TABLE {name} ADD {column} INT AS (n + 1) PERSISTENT",
        f"CREATE OR REPLACE INDEX replaced ON {name} (n)",
        "ALTER TABLE IF EXISTS missing ADD x INT",
        "RENAME TABLE IF EXISTS missing TO absent",
    )
    if c.run(statement) and statement == replace:
        c.tables[c.tables.index(table)] = Table(table.database, table.name, key="PRIMARY")


def _alter(c: Context, table: Table, clause: str) -> bool:
    algorithm = c.maybe(f", ALGORITHM = {c.pick('COPY', 'INPLACE', 'INSTANT')}", 0.1) if c.has("native") else ""
    return c.run(f"ALTER TABLE {c.ref(table)} {clause}{algorithm}")


def _generated_column(c: Context) -> str:
    kind, expression = c.pick(*COMPUTED)
    return f"{quoted(c.new_name('g'))} {kind} AS ({expression}){c.maybe(' STORED', 0.5)}"


def _index(c: Context, table: Table) -> str:
    columns = ["n", "s", "s(3)", "n, s", "d DESC, id", *map(quoted, table.columns)]
    parts = c.pick(*columns, *c.only(not c.is_mariadb, "(n + 1)", "(LOWER(s))"))
    kind = c.pick("KEY", "KEY", "UNIQUE", *c.only(parts == "s", "FULLTEXT"))
    if c.chance(0.4):
        table.indexes.append("functional_index" if parts.startswith("(") else parts[0])
        return f"{kind} ({parts})"
    table.indexes.append(c.new_name("i"))
    return f"{kind} {quoted(table.indexes[-1])} ({parts})"


def _check(c: Context, table: Table) -> str:
    condition = c.pick("n < 1000", "s <> 'forbidden é'", "n IS NULL OR n > -100", "id BETWEEN 0 AND 100000")
    check = f"CHECK ({condition}){c.maybe(' NOT ENFORCED', 0 if c.is_mariadb else 0.2)}"
    if c.chance(0.5):
        table.checks.append(f"CONSTRAINT_{len(table.checks) + 1}" if c.is_mariadb else f"{table.name}_chk_1")
        return check
    table.checks.append(c.new_name("k"))
    return f"CONSTRAINT {quoted(table.checks[-1])} {check}"


def _foreign_key(c: Context, table: Table) -> str:
    """A parent is on the same side of the filter as its child, which `migrate` requires."""
    parents = [other for other in c.tables if (other.database in MOVED) == (table.database in MOVED)]
    parent = c.pick(*([other for other in parents if other.key.endswith(("Y KEY (id)", "E (id)"))] or [table]))
    name = parent.name.swapcase() if c.has("any-case", 0.3) else parent.name
    key = f"FOREIGN KEY (n) REFERENCES {parent.database}.{quoted(name)} (id)"
    key += c.maybe(f" ON DELETE {c.pick(*ACTIONS)}", 0.7) + c.maybe(f" ON UPDATE {c.pick(*ACTIONS)}", 0.5)
    if c.chance(0.5):
        table.foreign_keys.append(f"{table.name}_ibfk_1")
        return key
    table.foreign_keys.append(c.new_name("f"))
    return f"CONSTRAINT {quoted(table.foreign_keys[-1])} {key}"
