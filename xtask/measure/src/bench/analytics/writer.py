"""Updates of random rows at a fixed rate, each in its own transaction."""

import itertools
import multiprocessing
import random
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection

import pymysql
from servers import Client
from suites import ROW_ID, Duck, Suite

# Updates are sent in rounds, one on each connection, so that the client rarely wakes up.
CONNECTIONS = 50
# The number of distinct rows that are updated before the sequence repeats.
SAMPLE_ROWS = 300_000
# Changes accumulate for this long before the first query.
LEAD_SECONDS = 5


def random_updates(suite: Suite, duck: Duck, client: Client) -> list[str]:
    """Every row of the updated tables is equally likely."""
    sizes = [len(duck.table(update.table)) for update in suite.updates]
    updates = []
    for update, size in zip(suite.updates, sizes, strict=True):
        count = min(size, SAMPLE_ROWS * size // sum(sizes))
        if update.key == (ROW_ID,):
            first = int(client.number(f"SELECT MIN({ROW_ID}) FROM {update.table}"))
            keys = [(row_id,) for row_id in random.sample(range(first, first + size), count)]
        else:
            keys = duck.execute(f"SELECT {', '.join(update.key)} FROM {update.table} USING SAMPLE {count}").fetchall()
        condition = " AND ".join(f"{column} = %d" for column in update.key)
        head = f"UPDATE {update.table} SET {update.column} = {update.value.format(update.column)} WHERE "
        updates += [head + condition % key for key in keys]
    random.shuffle(updates)
    return updates


class Updater:
    """A connection that does not wait for results. PyMySQL's own calls would use a quarter of a core."""

    def __init__(self, port: int, database: str) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.login = pymysql.connect(
            user="root", database=database, autocommit=True, ssl_disabled=True, defer_connect=True
        )
        self.login.connect(self.socket)
        self.responses = self.socket.makefile("rb")

    def send(self, sql: str) -> None:
        payload = bytes([pymysql.constants.COMMAND.COM_QUERY]) + sql.encode()
        self.socket.sendall(len(payload).to_bytes(4, "little") + payload)

    def changed_rows(self) -> int:
        payload = self.responses.read(int.from_bytes(self.responses.read(4)[:3], "little"))
        # An OK packet starts with a zero and the number of changed rows.
        if not payload.startswith(b"\0"):
            raise ConnectionError(f"an update failed: {payload!r}")
        return payload[1]


def write(port: int, database: str, updates: list[str], rate: int, parent: Connection) -> None:
    """Runs until the parent sends a message, and reports the rate and its own load after the lead time."""
    updaters, statements = [Updater(port, database) for _ in range(CONNECTIONS)], itertools.cycle(updates)

    def run_until(is_done: Callable[[], bool]) -> tuple[int, float, float]:
        changed, cpu = 0, time.process_time()
        due = start = time.monotonic()
        while not is_done():
            for updater in updaters:
                updater.send(next(statements))
            due += CONNECTIONS / rate
            time.sleep(max(0, due - time.monotonic()))
            changed += sum(updater.changed_rows() for updater in updaters)
        seconds = time.monotonic() - start
        return changed, changed / seconds, (time.process_time() - cpu) / seconds

    lead_end = time.monotonic() + LEAD_SECONDS
    run_until(lambda: time.monotonic() > lead_end)
    parent.send(None)
    parent.send(run_until(parent.poll))
    parent.recv()


@contextmanager
def writing(suite: Suite, duck: Duck, port: int, rate: int) -> Iterator[None]:
    """The writer is a separate process, so that it does not hold the interpreter lock of the measuring client."""
    updates = random_updates(suite, duck, Client(port, suite.name))
    context = multiprocessing.get_context("spawn")
    ours, theirs = context.Pipe()
    context.Process(target=write, args=(port, suite.name, updates, rate, theirs), daemon=True).start()
    theirs.close()
    with ours:
        ours.recv()
        yield
        ours.send(None)
        total, achieved, load = ours.recv()
    print(f"writer: changed {achieved:.0f} rows per second, {total} in total; the client used {load:.2f} cores")


def stale_tables(suite: Suite, client: Client) -> Iterator[str]:
    """The tables whose updated column differs between the rows and the columnar replica."""
    for update in suite.updates:
        checksums = []
        for engine in ("tikv", "tiflash"):
            client.run("SET tidb_isolation_read_engines = %s", engine)
            checksums.append(client.run(f"SELECT SQL_NO_CACHE SUM(CRC32({update.column})) FROM {update.table}"))
        if checksums[0] != checksums[1]:
            yield update.table
