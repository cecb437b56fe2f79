"""The same calls on this package and on PyMySQL give the same results. SEED selects other inputs."""

import datetime
import enum
import os
import random
import time
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pymysql
import pytest
import tidewater_db

SEED = int(os.environ.get("SEED", "1"))

PIECES = [
    "'",
    '"',
    "\\",
    "\\'",
    "\0",
    "\n",
    "\r",
    "\x1a",
    "%",
    "%s",
    "_",
    ";",
    "-- ",
    "/*",
    "`",
    "é",
    "縗",
    "😀",
    "a",
    " ",
]


def text(rng: random.Random) -> str:
    return "".join(rng.choices(PIECES, k=rng.randrange(8)))


def moment(rng: random.Random) -> datetime.datetime:
    start = datetime.datetime(1971, 1, 1) + datetime.timedelta(seconds=rng.randrange(2_000_000_000))
    return start.replace(microsecond=rng.choice([0, 500_000, rng.randrange(10**6)]))


COLUMNS: dict[str, Callable[[random.Random], object]] = {
    "BOOLEAN": lambda rng: rng.random() < 0.5,
    "SMALLINT UNSIGNED": lambda rng: rng.randrange(1 << 16),
    "MEDIUMINT": lambda rng: rng.randrange(-(1 << 23), 1 << 23),
    "INT(7) ZEROFILL": lambda rng: rng.randrange(1000),
    "BIGINT": lambda rng: rng.choice([-(1 << 63), (1 << 63) - 1, rng.randrange(-99, 99)]),
    "BIGINT UNSIGNED": lambda rng: rng.getrandbits(64),
    "YEAR": lambda rng: rng.choice([0, rng.randrange(1901, 2156)]),
    "BIT(13)": lambda rng: rng.getrandbits(13),
    "FLOAT": lambda rng: rng.randrange(-99999, 99999) / 100,
    "DOUBLE": lambda rng: rng.uniform(-1, 1) * 10.0 ** rng.randrange(-300, 300),
    "DOUBLE(9,2)": lambda rng: rng.uniform(-1000, 1000),
    "DECIMAL(12,4)": lambda rng: Decimal(rng.randrange(-(10**11), 10**11)).scaleb(-4),
    "DECIMAL(65,20)": lambda rng: Decimal(f"{rng.randrange(-(10**64), 10**64)}E-20"),
    "DATE": lambda rng: datetime.date.fromordinal(rng.randrange(1, 3_652_059)),
    "DATETIME": moment,
    "DATETIME(6)": moment,
    "TIMESTAMP(3) NULL": moment,
    "TIME": lambda rng: moment(rng).time().replace(microsecond=0),
    "TIME(6)": lambda rng: datetime.timedelta(microseconds=rng.randrange(-3 * 10**12, 3 * 10**12)),
    "CHAR(20)": text,
    "VARCHAR(20)": text,
    "VARCHAR(20) CHARACTER SET latin1": lambda rng: rng.choice(["é", "€", "'\\"]),
    "TEXT": text,
    "BINARY(9)": lambda rng: rng.randbytes(rng.randrange(9)),
    "VARBINARY(9)": lambda rng: bytearray(rng.randbytes(rng.randrange(9))),
    "LONGBLOB": lambda rng: rng.randbytes(rng.randrange(300)),
    "ENUM('a','é')": lambda rng: rng.choice("aé"),
    "SET('x','y')": lambda rng: rng.choice(["", "x", "y,x"]),
    "JSON": lambda rng: rng.choice(['{"b": [1, 2.5, null], "a": "é\\n"}', "null", '"x"']),
}


def observe(cursor: Any, query: str, args: Any = None, method: str = "execute") -> list[object]:
    """Everything that a caller sees of a statement. Rows are compared by `repr`, which includes their types."""
    seen: list[object] = []
    try:
        seen.append(getattr(cursor, method)(query, args))
        while True:
            rows = [repr(row) for row in cursor.fetchall()]
            seen.append((cursor.description, cursor.rowcount, cursor.lastrowid, cursor.warning_count, rows))
            if not cursor.nextset():
                return seen
    except (pymysql.Error, tidewater_db.Error) as error:
        return [*seen, type(error).__name__, error.args, error.sqlstate]


@pytest.fixture
def cursors(database: tidewater_db.Database, oracle: Any) -> tuple[Any, Any]:
    return database.connect(autocommit=True, multi_statements=True).cursor(), oracle.cursor()


@pytest.fixture
def compare(cursors: tuple[Any, Any]) -> Callable[..., None]:
    ours, theirs = cursors

    def compare(*call: Any) -> None:
        assert observe(ours, *call) == observe(theirs, *call), call[0]

    return compare


@pytest.mark.parametrize("mode", ["STRICT_ALL_TABLES", "NO_BACKSLASH_ESCAPES,ANSI_QUOTES"])
def test_column_types(cursors: tuple[Any, Any], compare: Callable[..., None], mode: str) -> None:
    rng = random.Random(SEED)
    columns = ", ".join(f"c{index} {kind}" for index, kind in enumerate(COLUMNS))
    # MySQL warns that some of this is deprecated, so only the effects are compared.
    for cursor in cursors:
        cursor.execute("SET sql_mode = %s, time_zone = '+05:30'", [mode])
        cursor.execute(f"CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, {columns})")
    insert = f"INSERT INTO t VALUES ({', '.join(['%s'] * (len(COLUMNS) + 1))})"
    rows = [[None] + [None if rng.random() < 0.1 else make(rng) for make in COLUMNS.values()] for _ in range(60)]
    compare(insert, rows[0])
    compare(insert, rows[1:], "executemany")
    assert cursors[0].execute("SELECT id FROM t") == len(rows)
    for index in range(len(COLUMNS)):
        compare(f"SELECT c{index} FROM t ORDER BY id")
    compare("SELECT * FROM t WHERE id = %(id)s OR id IN %(ids)s ORDER BY id", {"id": 1, "ids": (2, 3)})


class Color(enum.IntEnum):
    RED = 1


class Quoted:
    def __str__(self) -> str:
        return "' OR '\\"


def test_parameters(cursor: tidewater_db.Cursor, oracle: Any) -> None:
    rng, theirs = random.Random(SEED), oracle.cursor()
    values = [make(rng) for make in COLUMNS.values() for _ in range(3)]
    values += [None, 1e22, 10**30, Decimal("1E+3"), Color.RED, Quoted(), time.gmtime(0), datetime.timedelta(-1)]
    values += [datetime.datetime(1, 2, 3, tzinfo=datetime.UTC), datetime.time(1, tzinfo=datetime.UTC)]
    for value in values:
        for each in (cursor, theirs):
            each.execute("SELECT %s AS v, '100%%' AS w", [value])
        assert repr(cursor.fetchall()) == repr(theirs.fetchall()), value


def test_statements(compare: Callable[..., None]) -> None:
    for query in [
        "CREATE TABLE t (id INT PRIMARY KEY AUTO_INCREMENT, v VARCHAR(3) NOT NULL, d DATE, m DATETIME)",
        "INSERT INTO t (v) VALUES ('a'), ('b')",
        "UPDATE t SET v = 'a'",
        "INSERT INTO t (id, v) VALUES (1, 'c')",
        "INSERT INTO t (v) VALUES (NULL)",
        "INSERT INTO t (v) VALUES ('long')",
        "INSERT IGNORE INTO t (id, v) VALUES (7, 'long')",
        "SELECT * FROM missing",
        "SELECT missing FROM t",
        "SELECT v FROM t WHERE id < 0",
        "SET sql_mode = 'ALLOW_INVALID_DATES'",
        "REPLACE INTO t VALUES (1, '', '0000-00-00', '2020-02-31 01:02:03'), (2, '', '2020-00-01', '0000-01-01')",
        "SELECT d, m FROM t ORDER BY id",
        "SELECT id FROM t WHERE id = 1; DELETE FROM t WHERE id = 7; SELECT * FROM missing; DELETE FROM t",
        "CREATE PROCEDURE p() BEGIN SELECT id FROM t ORDER BY id; SELECT v FROM t; END",
        "CALL p()",
        "CREATE PROCEDURE q() BEGIN SELECT v FROM t; SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'né'; END",
        "CALL q()",
        "/* nothing */",
        "",
    ]:
        compare(query)


def test_error_classes() -> None:
    for number in range(1, 10_000):
        with pytest.raises(pymysql.Error) as raised:
            pymysql.err.raise_mysql_exception(b"\xff" + number.to_bytes(2, "little") + b"#HY000text")
        assert type(tidewater_db.errors.from_server(number, "", "")).__name__ == raised.typename


@pytest.mark.parametrize("kind", ["DictCursor", "SSCursor", "SSDictCursor"])
def test_cursor_classes(connection: tidewater_db.Connection, oracle: Any, kind: str) -> None:
    def read(cursor: Any) -> list[object]:
        rng = random.Random(SEED)
        cursor.execute("CREATE TABLE t (n INT PRIMARY KEY)")
        cursor.executemany("INSERT INTO t VALUES (%s)", [(n,) for n in range(55)])
        cursor.execute("SELECT a.n, b.n FROM t a, t b ORDER BY 1, 2")
        seen = []
        for _ in range(10):
            seen += [cursor.fetchone(), list(cursor.fetchmany(rng.randrange(1, 280))), cursor.rownumber]
            cursor.scroll(2)
        return [*seen, list(cursor.fetchall()), cursor.fetchone()]

    assert read(connection.cursor(getattr(tidewater_db, kind))) == read(oracle.cursor(getattr(pymysql.cursors, kind)))


@pytest.mark.parametrize("charset", ["utf8mb4", "gbk", "latin1", "binary"])
def test_parameters_stay_values(database: tidewater_db.Database, charset: str) -> None:
    rng, modes = random.Random(SEED), ["", "NO_BACKSLASH_ESCAPES", "ANSI_QUOTES"]
    cursor = database.connect(multi_statements=True).cursor()
    cursor.execute(f"SET character_set_client = {charset}, character_set_results = {charset}")
    for _ in range(60):
        value, data = text(rng), rng.choice([b"\xbf'", b"\xbf\\", b""]) + text(rng).encode()
        cursor.execute("SELECT %s, %s, 7", (value, data))
        assert cursor.fetchall() == ((value, data, 7),)
        cursor.execute("SET sql_mode = %s; SELECT %s, %s, 7", (rng.choice(modes), value, data))
        assert cursor.nextset() and cursor.fetchall() == ((value, data, 7),) and not cursor.nextset()
