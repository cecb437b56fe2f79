"""The machines, processes and files of a benchmark.

All state is in one directory, so that a second invocation can measure, kill and restart the servers of the first.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path

from upgrade.nodes import Endpoint, wait_until

from ..network import IS_ISOLATED, Machine

PASSWORD = "bench"
MEMBERS = 3


def output(command: Sequence[object], directory: Path | None = None, statuses: Sequence[int] = (0,)) -> str:
    """Runs a command that must exit with one of the statuses, and returns its standard output."""
    words = [str(word) for word in command]
    result = subprocess.run(words, cwd=directory, capture_output=True, text=True, errors="replace")
    assert result.returncode in statuses, f"{' '.join(words)} failed:\n{result.stdout}{result.stderr}"
    return result.stdout


def note(text: str) -> None:
    sys.stderr.write(text + "\n")


@dataclass(frozen=True)
class Sizes:
    """What is loaded into every system."""

    databases: list[str]
    tables: int
    rows: int
    warehouses: int
    shrink: int


@dataclass(frozen=True)
class Host:
    """A network namespace. It runs one member of each system."""

    address: str
    holder_pid: int

    @property
    def enter(self) -> tuple[str, ...]:
        return ("nsenter", f"--net=/proc/{self.holder_pid}/ns/net")


class Process:
    """A process that is known by a file with its ID and start time, because IDs are reused."""

    def __init__(self, record: Path) -> None:
        self.record = record

    @property
    def pid(self) -> int:
        return int(self.record.read_text().split()[0])

    def adopt(self, pid: int) -> None:
        self.record.write_text(f"{pid} {self._status(pid)[22]}")

    def is_running(self) -> bool:
        try:
            pid, started = self.record.read_text().split()
            status = self._status(int(pid))
        except (FileNotFoundError, ProcessLookupError):
            return False
        # A zombie holds its files and ports until its other threads have exited.
        return status[22] == started and (status[3] != "Z" or status[20] != "1")

    def cpu_seconds(self) -> float:
        status = self._status(self.pid)
        return (int(status[14]) + int(status[15])) / os.sysconf("SC_CLK_TCK")

    def end(self, by: signal.Signals) -> None:
        if self.is_running():
            with suppress(ProcessLookupError):
                os.killpg(self.pid, by)
        wait_until(f"{self.record} to exit", lambda: not self.is_running(), 0.02)

    @staticmethod
    def _status(pid: int) -> dict[int, str]:
        """The fields of /proc/PID/stat, numbered as in proc(5)."""
        return dict(enumerate(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split(), 3))


class Member(Endpoint):
    """One server of a system."""

    def __init__(self, directory: Path, number: int, host: Host, port: int) -> None:
        super().__init__(f"{directory.name}-{number}", host.address, port, PASSWORD)
        self.number, self.machine, self.data = number, host, directory / str(number)
        self.log, self.process = self.data.with_suffix(".log"), Process(self.data.with_suffix(".process"))

    def spawn(self, command: Sequence[object]) -> None:
        """Starts the server in a session of its own, so that it outlives an attached invocation."""
        words = [*self.machine.enter, *map(str, command)]
        with self.log.open("ab") as log:
            child = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        self.process.adopt(child.pid)

    def require_running(self) -> None:
        lines = [] if self.process.is_running() else ["", *self.log.read_text(errors="replace").splitlines()[-30:]]
        assert not lines, f"{self.name} has exited" + "\n".join(lines)


@dataclass(frozen=True)
class Lab:
    root: Path
    hosts: list[Host]
    sizes: Sizes

    @staticmethod
    @contextmanager
    def create(root: Path, sizes: Sizes) -> Iterator["Lab"]:
        """Takes over an empty directory. At the end it kills all servers, whoever started them, and removes it."""
        with ExitStack() as cleanup:
            cleanup.callback(shutil.rmtree, root)
            hosts = []
            for number in range(1, MEMBERS + 1):
                machine = Machine(number)
                cleanup.callback(machine.holder.communicate)
                hosts.append(Host(machine.address, machine.holder.pid))
            lab = Lab(root, hosts, sizes)
            cleanup.callback(lab._kill_servers)
            (root / "lab.json").write_text(json.dumps({"hosts": list(map(asdict, hosts)), "sizes": asdict(sizes)}))
            Process(root / "owner").adopt(os.getpid())
            cleanup.callback((root / "owner").unlink)
            yield lab

    @staticmethod
    def attach(root: Path) -> "Lab":
        """Runs this program again in the namespaces of the invocation that owns the directory."""
        owner = Process(root / "owner")
        if not owner.is_running():
            sys.exit(f"no benchmark is running with --keep {root}")
        if IS_ISOLATED not in os.environ:
            command = ["nsenter", f"--target={owner.pid}", "--user", "--net", "--preserve-credentials", *sys.orig_argv]
            os.execvpe(command[0], command, {**os.environ, IS_ISOLATED: "1", "PATH": os.environ["PATH"] + ":/usr/sbin"})
        state = json.loads((root / "lab.json").read_text())
        return Lab(root, [Host(**host) for host in state["hosts"]], Sizes(**state["sizes"]))

    def _kill_servers(self) -> None:
        for record in self.root.glob("*/*.process"):
            Process(record).end(signal.SIGKILL)
