"""Tidewater processes on 127.0.0.1, and connections to them."""

import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

import pymysql

Rows = list[tuple[Any, ...]]

# A process is idle if it uses less than this fraction of a core.
IDLE_LOAD = 0.15
# A store starts to compact its rows within ten seconds after a load.
SETTLING_SECONDS = 12


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def cpu_seconds(pid: int) -> float:
    # The clock ID that clock_getcpuclockid(3) returns on Linux. /proc has a resolution of only 10 ms.
    return time.clock_gettime(~pid << 3 | 2)


def wait_until(what: str, condition: Callable[[], bool], seconds: float = 1800) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.1)


class Client:
    """A connection as root. Values are returned as text, so that converting them is not measured."""

    def __init__(self, port: int, database: str | None = None) -> None:
        self.connection = pymysql.connect(
            host="127.0.0.1",
            port=port,
            user="root",
            database=database,
            autocommit=True,
            local_infile=True,
            ssl_disabled=True,
            conv=pymysql.converters.encoders,
        )
        self.cursor = self.connection.cursor()

    def run(self, sql: str, *parameters: object) -> Rows:
        self.cursor.execute(sql, parameters or None)
        return list(self.cursor.fetchall())

    def number(self, sql: str) -> float:
        return float(self.run(sql)[0][0] or 0)

    def tables(self) -> list[str]:
        return [table for (table,) in self.run("SHOW TABLES")]

    def set_replicas(self, count: int) -> None:
        """Requests columnar replicas of all tables in the default database, and waits until they are built."""
        tables = self.tables()
        for table in tables:
            self.run(f"ALTER TABLE {table} SET COLUMNAR REPLICA {count}")
        complete = """SELECT COUNT(*) FROM information_schema.tiflash_replica
            WHERE table_schema = DATABASE() AND available AND progress = 1"""
        wait_until("the columnar replicas", lambda: self.number(complete) == len(tables))
        # The files of a kept directory may lack the updates of an earlier run.
        for table in tables:
            self.run(f"ALTER TABLE {table} COMPACT")


class Process:
    """Runs a command for the duration of a `with` block. Two free ports replace `{port}` and `{status}` in it."""

    def __init__(self, log: Path, *command: object) -> None:
        self.log, self.port, self.status_port = log, free_port(), free_port()
        self.command = [
            str(part).replace("{port}", str(self.port)).replace("{status}", str(self.status_port)) for part in command
        ]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.child = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            # Release 0.1.1 binds its port briefly to test it, before it opens its data.
            for _ in range(2):
                time.sleep(0.1)
                wait_until("the server to start", self._listens, 120)
        except BaseException:
            self.child.kill()
            raise

    def stop(self) -> None:
        self.child.terminate()
        self.child.wait()

    def _listens(self) -> bool:
        if self.child.poll() is not None:
            raise ChildProcessError(f"{' '.join(self.command)} exited:\n{self.log.read_text()[-2000:]}")
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.child.pid)

    def peak_resident_mib(self) -> int:
        return int(Path(f"/proc/{self.child.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024

    def metric(self, name: str) -> float:
        """The sum over all labels."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://127.0.0.1:{self.status_port}/metrics") as page:
            return sum(float(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(name))

    def wait_until_idle(self, seconds: float = 1) -> None:
        def is_idle() -> bool:
            before = self.cpu_seconds()
            time.sleep(seconds)
            return self.cpu_seconds() - before < IDLE_LOAD * seconds

        wait_until("background work to finish", is_idle)


def standalone(program: Path, folder: Path, *options: str) -> Process:
    ports = ["--port", "{port}", "--status-port", "{status}"]
    return Process(folder / "server.log", program, "serve", "--data", folder / "data", *ports, *options)
