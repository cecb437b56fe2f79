"""Statements that must not reach the target, or that cannot be applied there."""

from .model import MOVED, Context, quoted


def change_unmoved_database(c: Context) -> None:
    """The target's own table `other.kept` has the same name and rows as the source's."""
    spaces = ("CREATE TABLESPACE spare ADD DATAFILE 'spare.ibd'", "DROP TABLESPACE spare")
    sequence = ("CREATE OR REPLACE SEQUENCE other.numbers", "SELECT NEXTVAL(other.numbers)")
    statements = c.pick(
        ("DELETE FROM other.kept", "INSERT INTO other.kept VALUES (2)"),
        ("SET binlog_format = STATEMENT", "REPLACE INTO other.kept VALUES (3)"),
        ("SET binlog_format = STATEMENT", "USE other", "UPDATE kept SET id = id + @@server_id - RAND(1)"),
        ("DROP TABLE other.kept", "CREATE TABLE other.kept (id INT PRIMARY KEY)"),
        ("CREATE TABLE other.odd (a VARCHAR(5) CHARSET swe7)", "INSERT other.odd VALUES ('a')", "DROP TABLE other.odd"),
        sequence if c.is_mariadb else spaces,
    )
    c.run(*statements)


def change_twin_database(c: Context) -> None:
    """`SHOP` is not `shop` on the source."""
    name = f"SHOP.{quoted(c.table().name)}"
    create = ("CREATE DATABASE IF NOT EXISTS SHOP", f"CREATE TABLE IF NOT EXISTS {name} (id INT, n INT)")
    changes = [f"INSERT INTO {name} VALUES (99, 1)", f"TRUNCATE {name}", f"DROP TABLE {name}"]
    c.run(*create, c.pick(*changes, _drop_database(c, "SHOP")))


def change_twin_table(c: Context) -> None:
    """The other spelling names no table on the source, until it is created."""
    table = c.table()
    twin = f"{table.database}.{quoted(table.name.swapcase())}"
    create = (f"CREATE TABLE IF NOT EXISTS {twin} (id INT, n INT)", f"INSERT INTO {twin} VALUES (99, 1)")
    drops = [(f"DROP TABLE IF EXISTS {twin}",), (f"DROP VIEW IF EXISTS {twin}",), (_drop_database(c, "CRM"),)]
    c.run(*c.pick(*drops, *c.only(c.chance(0.5), create)))


def exceed_limit(c: Context) -> None:
    """Something that a channel is known not to apply."""
    table = c.table()
    name = f"{table.database}.{quoted(table.name)}"
    if table.database in MOVED:
        c.run("SET binlog_format = STATEMENT", f"UPDATE {name} SET n = 1")
    elif c.run(f"RENAME TABLE {name} TO shop.{quoted(table.name)}"):
        table.database = "shop"


def _drop_database(c: Context, name: str) -> str:
    """MariaDB would also drop the events of the database whose name differs in case."""
    return "DO 0" if c.is_mariadb and c.has("programs") else f"DROP DATABASE IF EXISTS {name}"
