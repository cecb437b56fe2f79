"""Signals and threads."""

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import polars
import pytest
import tidewater_db
from tidewater_db import Connection, Cursor, Database

ENDLESS = "FROM t a, t b, t c, t d, t e WHERE a.n + b.n + c.n + d.n + e.n < RAND() - 1"


@pytest.fixture(autouse=True)
def table(cursor: Cursor) -> Iterator[None]:
    cursor.execute("CREATE TABLE t (n INT PRIMARY KEY, v INT)")
    cursor.executemany("INSERT INTO t VALUES (%s, %s)", [(n, 0) for n in range(200)])
    # A process in the background inherits an ignored SIGINT.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, previous)


@contextlib.contextmanager
def when_running(database: Database, connection: Connection, action: Callable[[], object]) -> Iterator[None]:
    """Calls `action` in another thread once the connection runs a statement."""
    cursor, done = database.connect(autocommit=True).cursor(), threading.Event()
    query = "SELECT 1 FROM information_schema.processlist WHERE id = %s AND info IS NOT NULL"

    def watch() -> None:
        while not done.wait(0.02):
            if cursor.execute(query, [connection.thread_id()]):
                action()
                return

    with ThreadPoolExecutor() as pool:
        watching = pool.submit(watch)
        try:
            yield
        finally:
            done.set()
            watching.result()


def press_ctrl_c() -> None:
    os.kill(os.getpid(), signal.SIGINT)


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT SLEEP(1000)",
        "DO SLEEP(1000)",
        "SELECT BENCHMARK(1000000000000, SHA2(RAND(), 256))",
        f"SELECT COUNT(*) {ENDLESS}",
        f"INSERT INTO t SELECT a.n + 1000, 0 {ENDLESS}",
        "CALL spin()",
        "UPDATE t SET v = 1 WHERE n = 7",
        "SELECT GET_LOCK('held', 1000)",
        "DO SLEEP(1000); DELETE FROM t WHERE n = 1",
    ],
)
def test_ctrl_c(database: Database, cursor: Cursor, statement: str) -> None:
    cursor.execute("CREATE PROCEDURE spin() LOOP SET @n = 1; END LOOP")
    cursor.execute("BEGIN")
    cursor.execute("SELECT GET_LOCK('held', 0) FROM t WHERE n = 7 FOR UPDATE")
    connection = database.connect(multi_statements=True, init_command="SET innodb_lock_wait_timeout = 1000")
    cursor = connection.cursor()
    cursor.execute("INSERT INTO t VALUES (-1, 0)")
    with when_running(database, connection, press_ctrl_c), pytest.raises(KeyboardInterrupt):
        cursor.execute(statement)
    cursor.execute("SELECT COUNT(*), SUM(v) FROM t")
    assert cursor.fetchone() == (201, 0)


@pytest.mark.parametrize(
    "read", [tidewater_db.Result.arrow, polars.DataFrame, lambda result: result.reader().read_all()]
)
def test_ctrl_c_in_arrow(database: Database, connection: Connection, read: Callable[[Any], object]) -> None:
    with when_running(database, connection, press_ctrl_c), pytest.raises(KeyboardInterrupt):
        read(connection.sql(f"SELECT a.n {ENDLESS}"))
    assert connection.cursor().execute("SELECT * FROM t") == 200


def test_ctrl_c_in_ddl(database: Database, connection: Connection, cursor: Cursor) -> None:
    with database.connect() as reader:
        reader.cursor().execute("SELECT * FROM t")
        with when_running(database, connection, press_ctrl_c), pytest.raises(KeyboardInterrupt):
            cursor.execute("DROP TABLE t")
    assert cursor.execute("SELECT * FROM t") == 200


def test_handler_that_returns(database: Database, connection: Connection, cursor: Cursor) -> None:
    holder = database.connect().cursor()
    holder.execute("DO GET_LOCK('held', 0)")
    signal.signal(signal.SIGINT, lambda *_: holder.execute("DO RELEASE_LOCK('held')"))
    with when_running(database, connection, press_ctrl_c):
        cursor.execute("SELECT GET_LOCK('held', 1000)")
    assert cursor.fetchone() == (1,)


def test_other_threads(database: Database, connection: Connection, cursor: Cursor) -> None:
    def intrude() -> None:
        try:
            with pytest.raises(tidewater_db.ProgrammingError, match="another statement"):
                connection.commit()
        finally:
            connection.cancel()

    for action, number in (intrude, 1317), (database.close, 2013):
        with when_running(database, connection, action), pytest.raises(tidewater_db.OperationalError) as raised:
            cursor.execute(f"SELECT COUNT(*) {ENDLESS}")
        assert raised.value.args[0] == number


def test_concurrent_transactions(database: Database, cursor: Cursor) -> None:
    def add(_: int) -> None:
        with database.connect() as connection, connection.cursor() as cursor:
            for _ in range(10):
                cursor.execute("SELECT v FROM t WHERE n = 0 FOR UPDATE")
                time.sleep(0)
                cursor.execute("UPDATE t SET v = %s WHERE n = 0", [cursor.fetchone()[0] + 1])
                connection.commit()

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add, range(8)))
    cursor.execute("SELECT v FROM t WHERE n = 0")
    assert cursor.fetchone() == (80,)
