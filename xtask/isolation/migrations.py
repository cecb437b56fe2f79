"""Schema changes beside a pattern. They change the keys that its statements lock, but no value."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle

import pymysql
from replication.servers import Server

from .client import DEADLOCK, Client

CHANGES = [
    "ALTER TABLE t ADD INDEX added (g)",
    "ALTER TABLE t FORCE",
    "ALTER TABLE t DROP INDEX added",
]
PAUSE_SECONDS = 0.05


@contextmanager
def migrations(node: Server, database: str, kind: str) -> Iterator[None]:
    """Changes table `t` again and again, online or in transactions."""
    stop = threading.Event()

    def migrate() -> None:
        settings = ["SET tidewater_transactional_ddl = ON, autocommit = 0"] if kind == "transactional" else []
        with Client(node, database, *settings) as client:
            for change in cycle(CHANGES):
                while not _attempt(client, change):
                    client.pause()
                if stop.wait(PAUSE_SECONDS):
                    return

    with ThreadPoolExecutor() as pool:
        task = pool.submit(migrate)
        try:
            yield
        finally:
            stop.set()
    task.result()


def _attempt(client: Client, change: str) -> bool:
    try:
        client.run(change, "COMMIT")
    except pymysql.MySQLError as error:
        if error.args[0] != DEADLOCK:
            raise
        return False
    return True
