"""A transaction or load that is larger than the server's memory leaves all of its rows or none, however it ends."""

import os
import threading
import time
import zlib
from argparse import Namespace
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pymysql
from replication.consumer import Consumer
from replication.servers import Lab, Server, wait_until

from .watch import Peak, Repeating

ENDINGS = ["commit", "duplicate", "kill-writing", "kill-prewriting", "kill-committing", "load", "kill-loading"]
ROWS_PER_MEBIBYTE = 1024
PADDING_BYTES = 1000
STEP_MEBIBYTES = 16
DUPLICATE_ENTRY = 1062
LOCK_NOWAIT = 3572
SCHEMA = [
    "DROP DATABASE IF EXISTS memory",
    "CREATE DATABASE memory",
    "USE memory",
    "CREATE TABLE large (id INT PRIMARY KEY, u INT UNSIGNED NOT NULL UNIQUE, v VARBINARY(1000) NOT NULL)",
    "CREATE TABLE numbers (n INT PRIMARY KEY)",
    "INSERT INTO numbers VALUES " + ",".join(f"({n})" for n in range(STEP_MEBIBYTES * ROWS_PER_MEBIBYTE)),
]
# Multiplying by an odd number permutes 32-bit values, so the unique keys are distinct and scattered.
SCATTER = 2654435761
SUMMARY = "SELECT COUNT(*), COALESCE(SUM(CRC32(CONCAT_WS(',', id, u, LENGTH(v)))), 0) FROM memory.large"


def run(lab: Lab, options: Namespace) -> None:
    temporary = lab.root / "tmp"
    temporary.mkdir()
    os.environ["TMPDIR"] = str(temporary)
    rows = options.mebibytes * ROWS_PER_MEBIBYTE
    whole = (rows, sum(zlib.crc32(f"{n},{n * SCATTER % 2**32},{PADDING_BYTES}".encode()) for n in range(rows)))
    for ending in options.only:
        server = lab.tidewater(ending, f"--memory={options.memory}MiB", "--log-bin")
        server.sql(*SCHEMA)
        peak, started = Peak(server), time.monotonic()
        with peak.watch():
            remark = Trial(server, rows, lab.root).end_with(ending)
            [found] = server.sql(SUMMARY)
            server.sql("ADMIN CHECK TABLE memory.large")
        expected = {"commit": [whole], "load": [whole], "kill-committing": [whole], "kill-prewriting": [(0, 0), whole]}
        assert found in expected.get(ending, [(0, 0)]), f"{ending}: found {found}, of {whole}"
        assert not list(temporary.iterdir()), f"{ending} left {list(temporary.iterdir())}"
        seconds = time.monotonic() - started
        print(f"{ending}: {found[0]} rows, {seconds:.0f} s, {peak.mebibytes} of {options.memory} MiB; {remark}")
        assert peak.mebibytes <= options.memory
        lab.discard(server)


class Trial:
    """One transaction on a new table."""

    def __init__(self, server: Server, rows: int, folder: Path) -> None:
        self.server, self.rows, self.folder = server, rows, folder
        self.connection = server.connect(database="memory")
        self.connection.begin()

    def end_with(self, ending: str) -> str:
        if ending == "commit":
            return self._commit_observed()
        if ending in ("load", "kill-loading"):
            return self._load(kills=ending == "kill-loading")
        self._write()
        if ending == "duplicate":
            return self._insert_duplicate()
        if ending == "kill-writing":
            self._restart()
            return "killed before COMMIT"
        began = time.monotonic()
        # The first phase takes longer than a quarter of a second per GiB, and rows are visible only after it.
        pause = self.rows / ROWS_PER_MEBIBYTE / 4096
        if ending == "kill-prewriting":
            return self._kill_during_commit(lambda: time.monotonic() > began + pause)
        return self._kill_during_commit(lambda: self._visible_rows() > 0)

    def _write(self) -> None:
        """Writes all rows, and in between a tenth more that a rollback to a savepoint removes."""
        half = self.rows // 2
        self._insert(0, half)
        self.connection.query("SAVEPOINT half")
        self._insert(self.rows, self.rows + self.rows // 10)
        self.connection.query(f"DELETE FROM large WHERE id < {self.rows // 100}")
        self.connection.query("ROLLBACK TO half")
        self._insert(half, self.rows)

    def _insert(self, first: int, end: int) -> None:
        for start in range(first, end, STEP_MEBIBYTES * ROWS_PER_MEBIBYTE):
            self.connection.query(
                f"INSERT INTO large SELECT n + {start}, (n + {start}) * {SCATTER} % {2**32}, "
                f"RANDOM_BYTES({PADDING_BYTES}) FROM numbers WHERE n < {end - start}"
            )

    def _load(self, kills: bool) -> str:
        """Sends the rows with autocommit, through a pipe that keeps the file open after the last of them."""
        pipe = self.folder / f"rows-{self.server.name}"
        os.mkfifo(pipe)
        connection = self.server.connect(database="memory", local_infile=True)
        statement = f"LOAD DATA LOCAL INFILE '{pipe}' INTO TABLE large FIELDS TERMINATED BY ','"
        with ThreadPoolExecutor(1) as pool:
            loading = pool.submit(connection.query, statement)
            with pipe.open("w") as file:
                for n in range(self.rows):
                    file.write(f"{n},{n * SCATTER % 2**32},{os.urandom(PADDING_BYTES // 2).hex()}\n")
                # After a kill, the client may close its end of the pipe first.
                file.flush()
                wait_until("the first rows to be written", self._is_first_row_locked, seconds=600, interval=0.1)
                assert not self._visible_rows(), "a reader saw rows before the end of the file"
                if kills:
                    self._restart()
            error = loading.exception()
        # PyMySQL does not raise one of its own errors if the connection is lost while it sends a file.
        assert (error is not None) == kills, error
        return "killed before the end of the file" if kills else "committed at the end of the file"

    def _is_first_row_locked(self) -> bool:
        try:
            self.server.sql("BEGIN", "SELECT id FROM memory.large WHERE id = 0 FOR UPDATE NOWAIT", "ROLLBACK")
        except pymysql.OperationalError as error:
            assert error.args[0] == LOCK_NOWAIT, error
            return True
        return False

    def _visible_rows(self) -> int:
        """Reads the first and the last row in one snapshot."""
        [(count,)] = self.server.sql(f"SELECT COUNT(*) FROM memory.large WHERE id IN (0, {self.rows - 1})")
        assert count in (0, 2), "a reader saw a part of the transaction"
        return count

    def _commit_observed(self) -> str:
        with Consumer(self.server) as consumer:
            with Repeating(self._visible_rows, 0.1) as reads, Repeating(consumer.mark, 0.5) as writes:
                self._write()
                started = time.monotonic()
                self.connection.commit()
                seconds = time.monotonic() - started
            assert self._visible_rows(), "the commit is not visible"
            consumer.mark()
            # The log must first record the large transaction, at no less than 2 MiB/s.
            lags = consumer.lags(seconds=300 + self.rows // ROWS_PER_MEBIBYTE // 2)
        assert consumer.received_bytes > self.rows * PADDING_BYTES, "the binary log lacks rows"
        assert consumer.received_bytes < self.rows * PADDING_BYTES * 1.1 + 2**20, "the binary log has undone rows"
        others = f"slowest read {reads.slowest:.2f} s, slowest small commit {writes.slowest:.2f} s"
        return f"COMMIT {seconds:.1f} s, {others}, longest delay of the log {max(lags):.1f} s"

    def _insert_duplicate(self) -> str:
        try:
            self.connection.query(f"INSERT INTO large VALUES (-1, {SCATTER}, '')")
        except pymysql.IntegrityError as error:
            assert error.args[0] == DUPLICATE_ENTRY, error
            self.connection.rollback()
            return error.args[1]
        raise AssertionError("a duplicate of an early row was accepted")

    def _kill_during_commit(self, is_time: Callable[[], bool]) -> str:
        acknowledged = threading.Event()

        def commit() -> None:
            with suppress(pymysql.OperationalError):
                self.connection.commit()
                acknowledged.set()

        thread = threading.Thread(target=commit)
        thread.start()
        wait_until("the moment to kill", is_time, seconds=3600, interval=0.01)
        self._restart()
        thread.join()
        assert not acknowledged.is_set() or self._visible_rows(), "an acknowledged commit was lost"
        return "killed after COMMIT had returned" if acknowledged.is_set() else "killed during COMMIT"

    def _restart(self) -> None:
        self.server.kill()
        self.server.start()
