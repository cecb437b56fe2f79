"""Starts a new MySQL or Tidewater server with the account and settings that the suites expect."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pymysql
from replication.servers import HOST, Lab, Server, free_port, wait_until

USER, PASSWORD = "suite", "suite-secret"

MYSQL_OPTIONS = [
    # `Lab` configures MySQL for replication. The suites need neither that nor durability.
    "--skip-log-bin",
    "--gtid-mode=OFF",
    "--enforce-gtid-consistency=OFF",
    "--innodb-flush-log-at-trx-commit=0",
    "--innodb-doublewrite=OFF",
    # Tidewater has these by default, and tests skip themselves without them.
    "--performance-schema=ON",
    "--mysql-native-password=ON",
    "--secure-file-priv=",
]


@dataclass(frozen=True)
class Endpoint:
    """A running server. `scratch` is an empty directory that is removed with it."""

    port: int
    socket: Path
    scratch: Path


class NewTidewater(Server):
    """A first start with `--mysql-defaults`, which prints a random password for root."""

    def _is_ready(self) -> bool:
        if self.process.poll() is not None:
            raise RuntimeError("Tidewater has exited")
        printed = re.search(r"password: (\S+) is the password of root", self.log.read_text(errors="replace"))
        if printed:
            with pymysql.connect(host=HOST, port=self.port, user="root", password=printed[1]) as connection:
                connection.query("ALTER USER root IDENTIFIED BY ''")
        return printed is not None


@contextmanager
def started(name: str, program: Path, mysqld: Path, databases: tuple[str, ...]) -> Iterator[Endpoint]:
    """Runs the server `mysql` or `tidewater` for the duration of the block, and fails if it exits earlier."""
    with Lab(program, mysqld) as lab:
        socket = lab.root / f"{name}.sock"
        if name == "mysql":
            server = lab.mysql(name, *MYSQL_OPTIONS)
        else:
            port = free_port()
            data = [f"--data={lab.root / name}", "--reserve-space=0", "--mysql-defaults"]
            command = [program, "serve", *data, f"--port={port}", "--status-port=0", f"--socket={socket}"]
            server = NewTidewater(name, command, port, lab.root / f"{name}.log")
            lab.servers.append(server)
            server.start()
        server.sql(
            "SET GLOBAL local_infile = ON",
            f"CREATE USER {USER} IDENTIFIED BY '{PASSWORD}'",
            f"GRANT ALL ON *.* TO {USER} WITH GRANT OPTION",
            *(f"CREATE DATABASE IF NOT EXISTS {database}" for database in databases),
        )
        wait_until(f"a login to {name}", lambda: _accepts_login(server.port))
        scratch = lab.root / "scratch"
        scratch.mkdir()
        yield Endpoint(server.port, socket, scratch)
        if server.process.poll() is not None:
            raise RuntimeError(f"{name} exited while the suite was running")


def _accepts_login(port: int) -> bool:
    """The first login without TLS makes Tidewater generate its RSA key, which can time out in a debug build."""
    try:
        pymysql.connect(host=HOST, port=port, user=USER, password=PASSWORD, ssl_disabled=True).close()
    except pymysql.OperationalError:
        return False
    return True
