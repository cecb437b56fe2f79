"""Processes on loopback ports that can be restarted with another binary."""

import shutil
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pymysql

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 120

Rows = tuple[tuple[Any, ...], ...]


def wait_until(what: str, condition: Callable[[], bool], pause: float = 0.2) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(pause)


class Endpoint:
    """An address at which `root` can log in."""

    def __init__(self, name: str, host: str, sql_port: int, password: str = "") -> None:
        self.name, self.host, self.sql_port, self.password = name, host, sql_port, password

    def connect(self) -> pymysql.Connection:
        return pymysql.connect(
            host=self.host,
            port=self.sql_port,
            user="root",
            password=self.password,
            autocommit=True,
            ssl_disabled=True,
            read_timeout=TIMEOUT_SECONDS,
        )

    def sql(self, *statements: str) -> Rows:
        """Returns the rows of the last statement."""
        with self.connect() as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return tuple(cursor.fetchall())


class Node(Endpoint):
    """One process. `kind` is its subcommand, and `sql_port` is 0 unless it serves MySQL clients."""

    def __init__(self, kind: str, log: Path, options: list[str], status_port: int, sql_port: int = 0) -> None:
        super().__init__(log.stem, HOST, sql_port)
        self.kind, self.log, self.options, self.status_port = kind, log, options, status_port
        self.prefix: tuple[str, ...] = ()
        self.process: subprocess.Popen[bytes] | None = None

    def spawn(self, program: Path) -> None:
        with self.log.open("ab") as log:
            command = [*self.prefix, str(program), self.kind, *self.options]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def await_ready(self) -> None:
        wait_until(self.name, self.is_ready)

    def restart(self, program: Path) -> None:
        self.stop()
        self.spawn(program)
        self.await_ready()

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.process.wait(TIMEOUT_SECONDS)

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def expect_refusal(self, program: Path, *reasons: str) -> None:
        """Checks that the node, which must be stopped, exits with an error that contains one of the reasons."""
        offset = self.log.stat().st_size if self.log.exists() else 0
        self.spawn(program)
        assert self.process and self.process.wait(TIMEOUT_SECONDS) != 0, f"{self.name} was not refused"
        output = self.log.read_bytes()[offset:].decode(errors="replace")
        assert any(reason in output for reason in reasons), f"{self.name} failed for another reason: {output}"

    def health(self) -> str:
        """Returns the text of `/health`, or why there is none."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://{self.host}:{self.status_port}/health", timeout=5) as page:
                return str(page.read().decode().strip())
        except urllib.error.HTTPError as error:
            return error.read().decode()
        except OSError as error:
            return str(error)

    def is_ready(self) -> bool:
        assert self.process and self.process.poll() is None, f"{self.name} has exited"
        try:
            return self.health() == "ok" and (not self.sql_port or bool(self.sql("SELECT 1")))
        except pymysql.OperationalError:
            return False


class Lab:
    """Owns the processes and their directory. After a failure it prints the ends of their logs."""

    def __init__(self, first_port: int) -> None:
        self.next_port = first_port
        self.root = Path(tempfile.mkdtemp(prefix="tidewater-upgrade-"))
        self.nodes: list[Node] = []
        self.pd_addresses: list[str] = []

    def __enter__(self) -> "Lab":
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for node in self.nodes:
            node.kill()
            if failure and node.log.exists():
                print(f"--- {node.name}", *node.log.read_text(errors="replace").splitlines()[-8:], sep="\n")
        shutil.rmtree(self.root)

    def of_kind(self, kind: str) -> list[Node]:
        return [node for node in self.nodes if node.kind == kind]

    def add_server(self) -> Node:
        port, status = self._port(), self._port()
        options = [f"--data={self._directory('serve')}", f"--port={port}", f"--status-port={status}"]
        return self._add("serve", [*options, "--reserve-space=0"], status, port)

    def start_cluster(self, program: Path) -> None:
        """Starts three PD members, three stores and two SQL nodes."""
        peer_ports = [self._port() for _ in range(3)]
        members = ",".join(f"pd-{number}=http://{HOST}:{port}" for number, port in enumerate(peer_ports, 1))
        pds = [self.add_pd(f"--initial-cluster={members}", port) for port in peer_ports]
        self.pd_addresses = [f"{HOST}:{pd.status_port}" for pd in pds]
        for nodes in (pds, [self.add_store() for _ in range(3)], [self.add_sql() for _ in range(2)]):
            for node in nodes:
                node.spawn(program)
            for node in nodes:
                node.await_ready()

    def add_pd(self, membership: str, peer_port: int = 0) -> Node:
        port, directory = self._port(), self._directory("pd")
        urls = [f"--client-urls=http://{HOST}:{port}", f"--peer-urls=http://{HOST}:{peer_port or self._port()}"]
        return self._add("pd", [f"--name={directory.name}", f"--data-dir={directory}", *urls, membership], port)

    def add_store(self) -> Node:
        status = self._port()
        addresses = [f"--addr={HOST}:{self._port()}", f"--status-addr={HOST}:{status}"]
        pd = f"--pd-endpoints={','.join(self.pd_addresses)}"
        return self._add("store", [f"--data-dir={self._directory('store')}", *addresses, pd], status)

    def add_sql(self) -> Node:
        port, status = self._port(), self._port()
        options = [f"--host={HOST}", f"--port={port}", f"--status={status}", f"--path={','.join(self.pd_addresses)}"]
        return self._add("sql", options, status, port)

    def _directory(self, kind: str) -> Path:
        """The data directory of the next node of a kind."""
        return self.root / f"{kind}-{len(self.of_kind(kind)) + 1}"

    def _add(self, kind: str, options: list[str], status_port: int, sql_port: int = 0) -> Node:
        self.nodes.append(Node(kind, self._directory(kind).with_suffix(".log"), options, status_port, sql_port))
        return self.nodes[-1]

    def _port(self) -> int:
        if self.next_port:
            self.next_port += 1
            return self.next_port - 1
        with socket.socket() as listener:
            listener.bind((HOST, 0))
            return int(listener.getsockname()[1])
