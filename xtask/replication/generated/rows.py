"""Statements that change rows, alone and in transactions."""

from .model import Context, Table, quoted

IDS = 16
COMMON = {"s": "VARCHAR(20)", "d": "DATETIME(3)"}
# Pairs of names for one savepoint.
SAVEPOINTS = [("a", "a"), ("a", "A"), ("É", "é"), ("`x y`", "`X Y`"), ("e", "é")]


def insert_into(c: Context, table: Table) -> str:
    columns = {**COMMON, **table.columns}
    rows = (
        ", ".join([str(number), str(c.random.randrange(IDS)), *map(c.value, columns.values())])
        for number in c.random.sample(range(1, IDS), c.random.randint(1, 4))
    )
    verb = c.pick("INSERT IGNORE", "INSERT IGNORE", "REPLACE")
    return f"{verb} INTO {c.ref(table)} (id, n, {', '.join(map(quoted, columns))}) VALUES ({'), ('.join(rows)})"


def change_rows(c: Context) -> None:
    c.run(_change(c))


def transaction(c: Context) -> None:
    statements = [_change(c) for _ in range(c.random.randint(1, 3))]
    if c.chance(0.6):
        name, same_name = c.pick(*SAVEPOINTS)
        statements += [f"SAVEPOINT {name}", _change(c), _change(c)]
        statements += c.only(c.chance(0.3), "SET sql_quote_show_create = 0")
        statements += [f"ROLLBACK TO {same_name}", _change(c)]
    if c.has("xa", 0.4):
        end = c.pick("XA COMMIT 'x'", "XA COMMIT 'x'", "XA ROLLBACK 'x'")
        c.run("XA START 'x'", *statements, "XA END 'x'", "XA PREPARE 'x'", end)
    else:
        c.run("BEGIN", *statements, c.pick("COMMIT", "COMMIT", "COMMIT", "ROLLBACK"))


def temporary_table(c: Context) -> None:
    """It hides a stored table, which must survive."""
    table = c.table()
    name = f"{table.database}.{quoted(table.name)}"
    change = c.pick(f"INSERT INTO {name} VALUES (1)", f"TRUNCATE {name}", f"ALTER TABLE {name} ADD y INT")
    c.run(f"CREATE TEMPORARY TABLE {name} (x INT)", change, f"DROP TABLE {name}")


def _change(c: Context) -> str:
    table, other = c.table(), c.table()
    name, (a, b) = c.ref(table), c.random.sample(range(1, IDS), 2)
    column, kind = c.pick(*{**COMMON, **table.columns}.items())
    edited = f"JSON_SET({quoted(column)}, '$.k', {b})" if kind == "JSON" and c.chance(0.5) else c.value(kind)
    return c.pick(
        insert_into(c, table),
        insert_into(c, table),
        f"INSERT INTO {name} (id, n) VALUES ({a}, {b}) ON DUPLICATE KEY UPDATE n = n + 1",
        f"INSERT IGNORE INTO {name} (id, n, s) SELECT id, n, s FROM {c.ref(other)} WHERE id < {a} ORDER BY 1, 2, 3",
        f"UPDATE IGNORE {name} SET {quoted(column)} = {edited} WHERE id % 3 = {a % 3}",
        f"UPDATE IGNORE {name} SET id = {a} WHERE id = {b}",
        f"UPDATE IGNORE {name} SET n = {a}, s = UPPER(s) WHERE id > {b}",
        f"UPDATE IGNORE {name} a JOIN {c.ref(other)} b ON a.n = b.id SET a.s = 'joined', b.d = NOW(3)",
        f"DELETE FROM {name} WHERE id IN ({a}, {b})",
    )
