"""Results as Arrow data. The rows of a cursor are the oracle."""

import datetime
import random
from collections.abc import Callable
from decimal import Decimal

import pandas
import polars
import pyarrow
import pytest
from tidewater_db import Connection, Cursor, Database, OperationalError, ProgrammingError

SQUARE = "SELECT a.n * 300 + b.n AS n FROM numbers a, numbers b"


@pytest.fixture
def numbers(cursor: Cursor) -> None:
    cursor.execute("CREATE TABLE numbers (n INT PRIMARY KEY)")
    cursor.executemany("INSERT INTO numbers VALUES (%s)", [(n,) for n in range(300)])


def test_types(connection: Connection, cursor: Cursor) -> None:
    rng = random.Random(1)
    columns: dict[str, Callable[[], object]] = {
        "INT": lambda: rng.randrange(-99, 99),
        "BIGINT UNSIGNED": lambda: rng.getrandbits(64),
        "DOUBLE": rng.random,
        "DECIMAL(10,2)": lambda: Decimal(rng.randrange(10**9)) / 100,
        "DECIMAL(50,2)": lambda: Decimal(rng.randrange(10**20)),
        "VARCHAR(9)": lambda: "é😀'"[: rng.randrange(4)],
        "BLOB": lambda: rng.randbytes(3),
        "DATE": lambda: datetime.date.fromordinal(rng.randrange(700_000, 800_000)),
        "DATETIME(6)": lambda: datetime.datetime(1950, 1, 1) + datetime.timedelta(rng.random() * 40_000),
        "TIME(6)": lambda: datetime.timedelta(rng.uniform(-9, 9)),
        "ENUM('a','b')": lambda: rng.choice("ab"),
        "JSON": lambda: '{"a": 1}',
    }
    cursor.execute(f"CREATE TABLE t (id INT PRIMARY KEY, {', '.join(f'c{n} {c}' for n, c in enumerate(columns))})")
    rows = [(n, *(None if rng.random() < 0.2 else make() for make in columns.values())) for n in range(100)]
    cursor.executemany(f"INSERT INTO t VALUES ({', '.join(['%s'] * len(rows[0]))})", rows)

    result = connection.sql("SELECT * FROM t WHERE id >= %s ORDER BY id", [0])
    for table in result.arrow(), pyarrow.table(result):
        table.validate(full=True)
        assert [tuple(row.values()) for row in table.to_pylist()] == rows
    assert result.pl().rows() == polars.DataFrame(result).rows() == rows
    frame = result.df()
    assert [None if value is pandas.NA else value for value in frame["c1"]] == [row[2] for row in rows]
    assert (frame.shape, frame["id"].dtype, frame["c7"].dtype.kind) == ((100, 13), "int32", "M")

    empty = connection.sql("SELECT * FROM t WHERE id < 0")
    assert empty.arrow().schema == result.arrow().schema and empty.pl().shape == empty.df().shape == (0, 13)


def test_wide_decimals(connection: Connection) -> None:
    query = "SELECT CAST(%s AS DECIMAL(65,0))"
    for value, kind in (10**38 - 1, pyarrow.decimal128(38)), (10**38, pyarrow.decimal256(76)):
        column = connection.sql(query, [value]).arrow()[0]
        assert (column.type, column.to_pylist()) == (kind, [value])


@pytest.mark.usefixtures("numbers")
def test_many_batches(connection: Connection, cursor: Cursor) -> None:
    expected = list(range(90_000))
    assert sorted(connection.sql(SQUARE).arrow()["n"].to_pylist()) == expected
    assert sorted(connection.sql(SQUARE).reader(5000).read_all()["n"].to_pylist()) == expected

    result, seen = connection.sql(SQUARE), []
    for part in result.batches(20_000):
        assert len(part) < 40_000
        seen += polars.DataFrame(part)["n"].to_list()
        # The query keeps its snapshot.
        cursor.execute("DELETE FROM numbers LIMIT 10")
    assert sorted(seen) == expected
    with pytest.raises(ProgrammingError, match="has been read"):
        result.arrow()


@pytest.mark.usefixtures("numbers")
def test_unread_result_does_not_block_ddl(database: Database, connection: Connection) -> None:
    result = connection.sql(SQUARE)
    database.connect(init_command="SET lock_wait_timeout = 5").cursor().execute("DROP TABLE numbers")
    assert len(result.arrow()) == 90_000


@pytest.mark.usefixtures("numbers")
def test_error_among_rows(connection: Connection) -> None:
    query = f"SELECT n + 9223372036854775807 - 80000 FROM ({SQUARE}) s"
    for read in lambda result: pyarrow.table(result), lambda result: result.reader(100).read_all():
        with pytest.raises(OperationalError, match="1690"):
            read(connection.sql(query))


def test_statements_without_a_stream(connection: Connection) -> None:
    with pytest.raises(ProgrammingError, match="no result set"):
        connection.sql("CREATE PROCEDURE p() BEGIN SELECT 1 AS n; SELECT 2 AS n; END").arrow()
    assert connection.sql("CALL p()").arrow().to_pylist() == [{"n": 2}]
    assert "test" in connection.sql("SHOW DATABASES").pl().to_series()
