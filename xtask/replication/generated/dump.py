"""Replaces the definitions on a replica with the output of `SHOW CREATE` on Tidewater."""

from collections.abc import Collection, Iterator
from contextlib import closing

import pymysql

from ..servers import Server
from .model import MOVED, quoted
from .snapshot import Difference, Reader

PROGRAMS = [("routines", "routine"), ("triggers", "trigger"), ("events", "event")]
# MySQL also refuses its own grants on dropped tables.
NO_SUCH_TABLE = 1146
TEXT_COLUMNS = ["create function", "create procedure", "sql original statement", "create event"]


def load(source: Server, replica: Server, users: Collection[str]) -> Difference | None:
    """The replica must equal the source. Its rows are kept in temporary tables meanwhile."""
    with closing(Reader(source, MOVED)) as reader, replica.connect() as connection, connection.cursor() as cursor:
        for name, statement in _statements(reader, users):
            if replica.name == "mariadb":
                # Dumps are meant for MySQL. MariaDB garbles such strings in a table, and skips this comment.
                statement = statement.replace("_utf8mb4'", "'").replace("/*!80023 INVISIBLE */", "INVISIBLE")
            try:
                cursor.execute(statement)
            except pymysql.Error as error:
                if name == "GRANT" and error.args[0] == NO_SUCH_TABLE:
                    continue
                text = f"the dump fails on {replica.name} with {error}: {statement}"
                return Difference(
                    f"dump error {error.args[0]}", name.split(".")[-1].strip("`").replace("``", "`"), text
                )
    return None


def _statements(reader: Reader, users: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yields each statement with the name of its object."""
    objects = dict(reader.catalog("tables", "table_schema", "table_name"))
    tables = [name for name, row in objects.items() if row["table_type"] == "BASE TABLE"]
    stored: dict[str, list[str]] = {table: [] for table in objects}
    for table, row in reader.catalog("columns", "table_schema", "table_name"):
        if not row["generation_expression"]:
            stored[table].append(quoted(row["column_name"]))
    yield "", "SET foreign_key_checks = 0, time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'"
    for number, table in enumerate(tables):
        yield table, f"CREATE TEMPORARY TABLE other.rows{number} AS SELECT {', '.join(stored[table])} FROM {table}"
    for database in MOVED:
        yield database, f"DROP DATABASE {database}"
        yield database, reader.query(f"SHOW CREATE DATABASE {database}")[0]["create database"]
    for number, table in enumerate(tables):
        yield table, f"USE {objects[table]['table_schema']}"
        yield table, reader.query(f"SHOW CREATE TABLE {table}")[0]["create table"]
        yield table, f"INSERT INTO {table} ({', '.join(stored[table])}) SELECT * FROM other.rows{number}"
    for view in sorted(objects.keys() - set(tables)):
        yield view, f"USE {objects[view]['table_schema']}"
        yield view, reader.query(f"SHOW CREATE VIEW {view}")[0]["create view"]
    yield from _accounts(reader, users)
    for view, prefix in PROGRAMS:
        programs = reader.catalog(view, f"{prefix}_schema", f"{prefix}_name")
        for name, row in sorted(programs, key=lambda program: int(program[1].get("action_order", 0))):
            [shown] = reader.query(f"SHOW CREATE {row.get('routine_type', prefix)} {name}")
            database = row[f"{prefix}_schema"]
            [current] = reader.query(f"SHOW CREATE DATABASE {database}")
            yield name, f"USE {database}"
            yield name, f"SET sql_mode = '{shown['sql_mode']}', time_zone = '{shown.get('time_zone', '+00:00')}'"
            yield name, f"SET collation_connection = {shown['collation_connection']}"
            yield name, f"ALTER DATABASE {database} COLLATE {shown['database collation']}"
            yield name, next(shown[column] for column in TEXT_COLUMNS if column in shown)
            yield name, current["create database"].replace("CREATE", "ALTER", 1)


def _accounts(reader: Reader, users: Collection[str]) -> Iterator[tuple[str, str]]:
    reader.query("SET print_identified_with_as_hex = ON")
    rows = reader.query("SELECT user, host FROM mysql.user")
    accounts = [f"{quoted(row['user'])}@'{row['host']}'" for row in rows if row["user"] in users]
    created = [text for account in accounts for text in reader.query(f"SHOW CREATE USER {account}")[0].values()]
    for statement in sorted(created, key=lambda text: " DEFAULT ROLE " in text):
        yield "USER", statement
    for account in accounts:
        for line in reader.query(f"SHOW GRANTS FOR {account}"):
            yield "GRANT", next(iter(line.values()))
