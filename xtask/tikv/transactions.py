"""Lock waits between two SQL nodes, and transactions and values at TiKV's limits."""

import time
from concurrent.futures import ThreadPoolExecutor

import pymysql
from upgrade.nodes import Node, wait_until

from .cluster import Cluster
from .scenarios import error_code

# Longer than TiKV makes a request wait (1 s), and than the life of a lock that is not renewed (20 s).
LONG_WAIT_SECONDS = 25
LARGE_ROWS = 1 << 15
ROW_BYTES = 1000
MIB = 1 << 20


def lock_row(connection: pymysql.Connection, row: int, option: str = "") -> int:
    """Returns the error code, or 0."""
    try:
        connection.query(f"SELECT v FROM test.t WHERE id = {row} FOR UPDATE {option}")
    except pymysql.MySQLError as error:
        return int(error.args[0])
    return 0


def begin_with_lock(node: Node, row: int) -> pymysql.Connection:
    connection = node.connect()
    connection.begin()
    assert lock_row(connection, row) == 0
    return connection


def locks(cluster: Cluster) -> None:
    """Waits end by commit, timeout, KILL, deadlock detection and the death of the holder's node."""
    first, second = cluster.start_sql(2)
    first.sql("CREATE TABLE test.t (id INT PRIMARY KEY, v INT)", "INSERT INTO test.t VALUES (1, 0), (2, 0), (3, 0)")
    first.sql("SPLIT TABLE test.t BY (2), (3)")

    def await_waiter() -> None:
        waits = 'SELECT 1 FROM information_schema.data_lock_waits WHERE key_info LIKE \'%"table_name":"t"%\''
        wait_until("a row in data_lock_waits", lambda: bool(second.sql(waits)))

    with ThreadPoolExecutor() as pool:
        with begin_with_lock(first, 1) as holder, begin_with_lock(second, 2) as waiter:
            assert lock_row(waiter, 1, "NOWAIT") == 3572
            assert second.sql("BEGIN", "SELECT id FROM test.t FOR UPDATE SKIP LOCKED") == ((3,),)
            started = time.monotonic()
            assert error_code(second, "SET innodb_lock_wait_timeout = 3", "BEGIN", "UPDATE test.t SET v = 9") == 1205
            assert time.monotonic() - started >= 3
            waiting = pool.submit(lock_row, waiter, 1)
            await_waiter()
            first.sql(f"KILL QUERY {waiter.thread_id()}")
            assert waiting.result() == 1317
            waiting = pool.submit(lock_row, waiter, 1)
            time.sleep(LONG_WAIT_SECONDS)
            assert not waiting.done(), "the wait has ended while the holder was alive"
            holder.query("UPDATE test.t SET v = 1 WHERE id = 1")
            holder.commit()
            assert waiting.result() == 0

        with begin_with_lock(first, 1) as one, begin_with_lock(second, 2) as other:
            waiting = pool.submit(lock_row, one, 2)
            await_waiter()
            assert sorted((lock_row(other, 1), waiting.result())) == [0, 1213]

        with begin_with_lock(first, 1) as holder, begin_with_lock(second, 2) as waiter:
            holder.query("UPDATE test.t SET v = 2 WHERE id = 1")
            first.kill()
            assert lock_row(waiter, 1) == 0
    assert second.sql("SELECT v FROM test.t ORDER BY id") == ((1,), (0,), (0,))


def limits(cluster: Cluster) -> None:
    """A transaction larger than a Raft entry and than its buffer commits. A longer value or key is a clear error."""
    first, second = cluster.start_sql(2, "--memory=512MiB")
    first.sql("CREATE TABLE test.t (id INT PRIMARY KEY, v INT, pad LONGBLOB, UNIQUE (v))")
    doublings = [f"INSERT INTO test.t SELECT id + {1 << n}, v + {1 << n}, pad FROM test.t" for n in range(15)]
    first.sql("BEGIN", f"INSERT INTO test.t VALUES (0, 0, REPEAT('x', {ROW_BYTES}))", *doublings, "COMMIT")
    totals, total = "SELECT COUNT(*), SUM(v), SUM(LENGTH(pad)) FROM test.t", sum(range(LARGE_ROWS))
    assert second.sql(totals) == ((LARGE_ROWS, total, LARGE_ROWS * ROW_BYTES),)
    second.sql("UPDATE test.t SET v = -v, pad = CONCAT(pad, 'y')")
    duplicate_in_last_row = f"UPDATE test.t SET v = IF(id = {LARGE_ROWS - 1}, 0, id), pad = CONCAT(pad, 'z')"
    assert error_code(first, duplicate_in_last_row) == 1062
    assert first.sql(totals) == ((LARGE_ROWS, -total, LARGE_ROWS * (ROW_BYTES + 1)),)
    first.sql("ADMIN CHECK TABLE test.t", "TRUNCATE TABLE test.t")

    first.sql("INSERT INTO test.t VALUES " + ", ".join(f"({n}, {n}, REPEAT('x', {5 * MIB}))" for n in range(4)))
    for source in ("test.t", "test.t FORCE INDEX (v) WHERE v >= 0", "test.t WHERE id IN (0, 1, 2, 3)"):
        assert second.sql(f"SELECT pad FROM {source}") == ((b"x" * (5 * MIB),),) * 4
    assert error_code(first, f"INSERT INTO test.t VALUES (9, 9, REPEAT('x', {9 * MIB}))") == 8025
    first.sql("CREATE TABLE test.k (s VARCHAR(768) COLLATE utf8mb4_0900_ai_ci PRIMARY KEY)")
    # This ligature has eight weights.
    assert error_code(first, "INSERT INTO test.k VALUES (REPEAT(_utf8mb4 x'EFB7BA', 768))") == 1071
    first.sql("INSERT INTO test.t VALUES (9, 9, '')")
