"""What the benchmark needs from a replicated database."""

import shutil
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Callable

import pymysql
from upgrade.nodes import wait_until

from .lab import Lab, Member, note

# A system is quiet once its three processes together use less than this share of a core.
QUIET_CORES, QUIET_SAMPLE_SECONDS, QUIET_WAIT_SECONDS_MAX = 0.2, 0.25, 5

Loader = Callable[[Member], None]


class System(ABC):
    name: str
    port: int

    def __init__(self, lab: Lab) -> None:
        self.directory = lab.root / self.name
        self.members = [Member(self.directory, number, host, self.port) for number, host in enumerate(lab.hosts, 1)]

    @abstractmethod
    def form(self, load: Loader) -> None:
        """Creates the cluster, and has `load` fill it through one member."""

    @abstractmethod
    def verify(self) -> dict[str, object]:
        """Checks that there are three members with durable commits, and returns the version and settings."""

    @abstractmethod
    def accept_writes(self, count: int) -> None:
        """Makes the first `count` members writable."""

    @abstractmethod
    def drain(self, members: list[Member]) -> None:
        """Waits until a read on any of these members sees the commits of all of them."""

    @abstractmethod
    def compare_members(self, tables: list[str]) -> None:
        """Checks that all members store the same data."""

    @abstractmethod
    def choose_leader(self, table: str) -> Member:
        """Returns the member that orders the writes to a table."""

    @abstractmethod
    def rejoin(self, member: Member) -> None:
        """Restarts a killed member, and waits until it has caught up."""

    def is_formed(self) -> bool:
        return (self.directory / "formed").exists()

    def recreate(self, load: Loader) -> None:
        for member in self.members:
            member.process.end(signal.SIGKILL)
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir()
        self.form(load)
        (self.directory / "formed").touch()

    def resume(self) -> None:
        """Prepares a kept cluster for use. An interrupted failover leaves a member down."""
        for member in self.members:
            if not member.process.is_running():
                note(f"{member.name}: starting")
                self.rejoin(member)

    def cpu_seconds(self) -> float:
        return sum(member.process.cpu_seconds() for member in self.members)

    def await_quiet(self) -> None:
        """Lets background work finish, so that it does not slow the next system."""
        deadline = time.monotonic() + QUIET_WAIT_SECONDS_MAX
        while time.monotonic() < deadline:
            before = self.cpu_seconds()
            time.sleep(QUIET_SAMPLE_SECONDS)
            if self.cpu_seconds() - before < QUIET_CORES * QUIET_SAMPLE_SECONDS:
                return


def await_member(member: Member, condition: Callable[[], object]) -> None:
    """Waits for a condition that fails with an SQL error while the server starts."""

    def holds() -> bool:
        member.require_running()
        try:
            return bool(condition())
        except pymysql.MySQLError:
            return False

    wait_until(member.name, holds, 0.1)
