"""The DB-API: its compliance suite, and what differs from PyMySQL or is added to it."""

import shutil
import tomllib
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Any

import dbapi20
import pytest
import tidewater_db
from tidewater_db import Connection, Cursor, Database, InterfaceError, ProgrammingError, _native


class TestCompliance(dbapi20.DatabaseAPI20Test):
    driver = tidewater_db
    lower_func = "to_lower"

    def _connect(self) -> Connection:
        return tidewater_db.connect(init_command="CREATE PROCEDURE to_lower(t TEXT) SELECT LOWER(t)")

    def tearDown(self) -> None:
        """Each connection has its own database."""

    def test_nextset(self) -> None:
        cursor = self._connect().cursor()
        cursor.execute("CREATE PROCEDURE two(OUT n INT) BEGIN SELECT 1; SELECT 2; SET n = 3; END")
        cursor.callproc("two", [None])
        assert (cursor.fetchall(), cursor.nextset(), cursor.fetchall()) == (((1,),), True, ((2,),))
        cursor.execute("SELECT @_two_0")
        assert (cursor.fetchall(), cursor.nextset()) == (((3,),), None)

    def test_setoutputsize(self) -> None:
        cursor = self._connect().cursor()
        cursor.setoutputsize(1)
        cursor.execute("SELECT 'whole'")
        assert cursor.fetchone() == ("whole",)

    # As in PyMySQL, fetching after a statement without a result set returns no rows. A second close does nothing.
    def expect_no_error(self, name: str) -> None:
        with pytest.raises(AssertionError, match="Error not raised"):
            getattr(super(), name)()

    def test_fetchone(self) -> None:
        self.expect_no_error("test_fetchone")

    def test_fetchall(self) -> None:
        self.expect_no_error("test_fetchall")

    def test_non_idempotent_close(self) -> None:
        self.expect_no_error("test_non_idempotent_close")


def rows(connection: Connection, query: str) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(query)
        return cursor.fetchall()


def test_defaults(connection: Connection) -> None:
    query = "SELECT DATABASE(), @@collation_connection, @@collation_database, 'a' = 'Á', CONNECTION_ID()"
    collation = "utf8mb4_0900_ai_ci"
    assert rows(connection, query) == (("test", collation, collation, 1, connection.thread_id()),)


def test_transactions(database: Database, connection: Connection) -> None:
    rows(connection, "CREATE TABLE t (n INT PRIMARY KEY)")
    writer = database.connect()
    for number, end in enumerate([writer.rollback, writer.commit, writer.close]):
        rows(writer, f"INSERT INTO t VALUES ({number})")
        assert writer.in_transaction
        end()
        assert not writer.in_transaction
    assert rows(connection, "SELECT n FROM t FOR UPDATE NOWAIT") == ((1,),)

    # A connection that is only dropped releases its locks, too.
    rows(database.connect(), "DELETE FROM t")
    assert rows(connection, "SELECT n FROM t FOR UPDATE") == ((1,),)


def test_found_rows(database: Database, cursor: Cursor) -> None:
    cursor.execute("CREATE TABLE t AS SELECT 1 AS n")
    assert cursor.execute("UPDATE t SET n = 1") == 0
    assert database.connect(found_rows=True).cursor().execute("UPDATE t SET n = 1") == 1


def test_executemany_batches(connection: Connection, cursor: Cursor) -> None:
    cursor.execute("CREATE TABLE t (n INT PRIMARY KEY, v TEXT)")
    cursor.max_stmt_length = 100
    insert = "INSERT INTO t VALUES (%(n)s, %(v)s) ON DUPLICATE KEY UPDATE v = '%%'"
    assert cursor.executemany(insert, ({"n": n % 49, "v": "%s"} for n in range(50))) == 51
    assert 2 < int(rows(connection, "SHOW SESSION STATUS LIKE 'Com_insert'")[0][1]) < 10
    assert cursor.executemany("INSERT INTO t VALUES (%s, %s) ON DUPLICATE KEY UPDATE v = %s", [(1, "", "x")]) == 2
    assert cursor.executemany(insert, []) == 0
    assert rows(connection, "SELECT v FROM t WHERE n < 3 ORDER BY n") == (("%",), ("x",), ("%s",))


@pytest.mark.parametrize(
    ("query", "args"),
    [
        ("SELECT %s", ()),
        ("SELECT %s", (1, 2)),
        ("SELECT %s", {"a": 1}),
        ("SELECT %(a)s", {"b": 1}),
        ("SELECT %(a)s", (1,)),
        ("SELECT 5 %", ()),
        ("SELECT %s", (float("nan"),)),
        ("SELECT %s", (Decimal("1E+999999999"),)),
        ("SELECT 1; SELECT 2", None),
    ],
)
def test_wrong_calls(cursor: Cursor, query: str, args: Any) -> None:
    with pytest.raises(ProgrammingError):
        cursor.execute(query, args)
    assert cursor.description is None and cursor.execute("SELECT 1") == 1


def test_text_subclass_cannot_skip_quoting(cursor: Cursor) -> None:
    class Markup(str):
        def translate(self, table: Any) -> str:
            return self

    cursor.execute("SELECT %s", [Markup("', '")])
    assert cursor.fetchone() == ("', '",)


def test_later_error_is_not_lost(database: Database) -> None:
    connection = database.connect(multi_statements=True)
    connection.cursor().execute("SELECT 1; SELECT * FROM missing")
    with pytest.raises(ProgrammingError, match="missing"):
        connection.commit()
    with pytest.raises(ProgrammingError, match="missing"), connection.cursor() as cursor:
        cursor.execute("SELECT 1; SELECT * FROM missing")
    connection.commit()


def test_warnings(connection: Connection) -> None:
    for cursor in connection.cursor(), connection.cursor(tidewater_db.SSCursor):
        cursor.execute("SELECT 1 / 0")
        assert (list(cursor), cursor.warning_count) == ([(None,)], 1)
        assert connection.show_warnings() == (("Warning", 1365, "Division by 0"),)


def test_killed_and_closed(database: Database, connection: Connection) -> None:
    victim = database.connect()
    rows(connection, f"KILL {victim.thread_id()}")
    with pytest.raises(tidewater_db.OperationalError, match="2013"):
        victim.ping()
    unread = connection.sql("SELECT * FROM information_schema.collations")
    database.close()
    for call in victim.commit, connection.ping, database.connect, database.serve, unread.arrow:
        with pytest.raises(InterfaceError, match="closed"):
            call()


def test_files(connection: Connection, cursor: Cursor, tmp_path: Path) -> None:
    path = tmp_path / "rows.csv"
    path.write_text("n,v\n1,a\n2,b\n")
    expected = ((1, "a"), (2, "b"))
    assert rows(connection, f"SELECT * FROM '{path}' ORDER BY n") == expected
    cursor.execute("CREATE TABLE t (n INT PRIMARY KEY, v TEXT)")
    load = "LOAD DATA LOCAL INFILE %s INTO TABLE t FIELDS TERMINATED BY ',' IGNORE 1 LINES"
    with pytest.raises(tidewater_db.OperationalError, match="1017"):
        cursor.execute(load, [tmp_path / "missing"])
    for statement in "IMPORT INTO t FROM %s WITH skip_rows = 1", load:
        cursor.execute(statement, [path])
        assert rows(connection, "SELECT * FROM t ORDER BY n") == expected
        cursor.execute("TRUNCATE t")


def test_version() -> None:
    manifest = tomllib.loads((Path(__file__).parents[1] / "Cargo.toml").read_text())
    assert tidewater_db.__version__ == _native.VERSION == manifest["package"]["version"]


@pytest.mark.slow
def test_stub(run_python: Callable[..., str], tmp_path: Path) -> None:
    # The stub alone is much faster to analyze than the package with pandas and pyarrow.
    stubs = tmp_path / "stubs/tidewater_db"
    stubs.mkdir(parents=True)
    (stubs / "__init__.pyi").touch()
    shutil.copy(Path(tidewater_db.__file__).with_name("_native.pyi"), stubs)
    assert "Success" in run_python(["-m", "mypy.stubtest", "tidewater_db._native"], MYPYPATH=str(stubs.parent))
