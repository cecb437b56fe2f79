"""The pause in writes after the leader's process is killed."""

import itertools
import signal
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

import pymysql
from upgrade.nodes import wait_until

from .lab import Member, note
from .system import System

TABLE = "failover.writes"
RETRY_SECONDS = 0.01
# Writes continue for this long after they have resumed, in case they stop again.
OBSERVED_SECONDS = 2
ATTEMPTS_MAX = 5


@dataclass(frozen=True)
class Failover:
    pause_seconds: float
    acknowledged: int
    lost: int


class Writer(threading.Thread):
    """Inserts rows through one member. After an error it goes on with a new key, since the outcome is unknown."""

    def __init__(self, member: Member, keys: Iterator[int]) -> None:
        super().__init__(daemon=True)
        self.connection, self.keys = member.connect(), keys
        self.acknowledged: dict[int, float] = {}
        self.is_stopped = False

    def run(self) -> None:
        while not self.is_stopped:
            key = next(self.keys)
            try:
                self.connection.query(f"INSERT INTO {TABLE} VALUES ({key})")
                self.acknowledged[key] = time.monotonic()
            except pymysql.MySQLError:
                time.sleep(RETRY_SECONDS)
                if not self.connection.open:
                    with suppress(pymysql.MySQLError):
                        self.connection.connect()

    def has_written(self) -> bool:
        return bool(self.acknowledged)

    def stop(self) -> None:
        self.is_stopped = True
        self.join()


def measure(system: System, warm_up_seconds: int) -> Failover:
    """A client writes through the leader until it is killed. From then on, one client tries each survivor."""
    system.accept_writes(1)
    create = f"CREATE TABLE IF NOT EXISTS {TABLE} (id BIGINT PRIMARY KEY)"
    system.members[0].sql("CREATE DATABASE IF NOT EXISTS failover", create)
    keys = itertools.count(time.time_ns())
    leader, first = _write_through_leader(system, keys, warm_up_seconds)
    survivors = [member for member in system.members if member is not leader]
    for member in survivors:
        member.sql(f"SELECT MAX(id) FROM {TABLE}")
    writers = [Writer(member, keys) for member in survivors]

    killed = time.monotonic()
    leader.process.end(signal.SIGKILL)
    for writer in writers:
        writer.start()
    first.stop()
    wait_until("writes to resume", lambda: any(writer.has_written() for writer in writers), 0.05)
    time.sleep(OBSERVED_SECONDS)
    for writer in writers:
        writer.is_stopped = True
    for writer in writers:
        writer.join()

    times = sorted([killed, *(at for writer in writers for at in writer.acknowledged.values())])
    pause = max(later - earlier for earlier, later in itertools.pairwise(times))
    acknowledged = {key for writer in (first, *writers) for key in writer.acknowledged}
    system.drain(survivors)
    stored = [{key for (key,) in member.sql(f"SELECT id FROM {TABLE}")} for member in survivors]
    lost = len(acknowledged - set.intersection(*stored))
    note(f"  {system.name:9} paused for {pause:.2f} s; lost {lost} of {len(acknowledged)} acknowledged writes")
    system.rejoin(leader)
    system.await_quiet()
    return Failover(pause, len(acknowledged), lost)


def _write_through_leader(system: System, keys: Iterator[int], seconds: int) -> tuple[Member, Writer]:
    leader = system.choose_leader(TABLE)
    for _ in range(ATTEMPTS_MAX):
        writer = Writer(leader, keys)
        writer.start()
        wait_until("the first write", writer.has_written, 0.05)
        time.sleep(seconds)
        previous, leader = leader, system.choose_leader(TABLE)
        if leader is previous:
            return leader, writer
        writer.stop()
    raise AssertionError(f"the leader of {system.name} keeps moving")
