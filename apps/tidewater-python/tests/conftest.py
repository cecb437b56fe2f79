"""Fixtures: a new database in memory, and PyMySQL as the oracle."""

import os
import subprocess
import sys
import tempfile
import textwrap
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pymysql
import pytest
import tidewater_db


@pytest.fixture
def database() -> Iterator[tidewater_db.Database]:
    with tidewater_db.Database() as database:
        yield database


@pytest.fixture
def connection(database: tidewater_db.Database) -> tidewater_db.Connection:
    return database.connect(autocommit=True)


@pytest.fixture
def cursor(connection: tidewater_db.Connection) -> tidewater_db.Cursor:
    return connection.cursor()


@pytest.fixture(scope="session")
def oracle_socket() -> Iterator[str]:
    """The socket of the MySQL server that MYSQLD names, or else of another Tidewater database."""
    program = os.environ.get("MYSQLD")
    if not program:
        with tidewater_db.Database() as database:
            yield database.serve()
        return
    with tempfile.TemporaryDirectory() as directory:
        socket = f"{directory}/mysql.sock"
        command = [program, "--no-defaults", f"--datadir={directory}/data", "--innodb-flush-log-at-trx-commit=0"]
        command += ["--user=root"] if os.geteuid() == 0 else []
        subprocess.run([*command, "--initialize-insecure"], check=True)
        with subprocess.Popen([*command, "--skip-networking", "--mysqlx=OFF", f"--socket={socket}"]) as server:
            try:
                while not os.path.exists(socket):
                    assert server.poll() is None, "mysqld has exited"
                    time.sleep(0.1)
                yield socket
            finally:
                server.kill()


@pytest.fixture
def oracle(oracle_socket: str) -> Iterator["pymysql.Connection"]:
    """A connection of PyMySQL to an empty schema `test`."""
    flags = pymysql.constants.CLIENT.MULTI_STATEMENTS
    with pymysql.connect(unix_socket=oracle_socket, user="root", autocommit=True, client_flag=flags) as connection:
        with connection.cursor() as cursor:
            cursor.execute("DROP DATABASE IF EXISTS test; CREATE DATABASE test CHARSET utf8mb4; USE test")
        yield connection


@pytest.fixture
def start_python(tmp_path: Path) -> Iterator[Callable[..., "subprocess.Popen[str]"]]:
    """Starts a script, or the interpreter's arguments, in `tmp_path`. Keywords are environment variables."""
    children: list[subprocess.Popen[str]] = []

    def start(script: str | list[str], **variables: str) -> "subprocess.Popen[str]":
        arguments = ["-c", textwrap.dedent(script)] if isinstance(script, str) else script
        environment = os.environ | {"PYTHONPATH": str(Path(tidewater_db.__file__).parents[1])} | variables
        pipe = subprocess.PIPE
        command = [sys.executable, "-W", "ignore::DeprecationWarning", *arguments]
        children.append(subprocess.Popen(command, cwd=tmp_path, env=environment, text=True, stdout=pipe, stderr=pipe))
        return children[-1]

    yield start
    for child in children:
        with child:
            child.kill()


@pytest.fixture
def run_python(start_python: Callable[..., "subprocess.Popen[str]"]) -> Callable[..., str]:
    """Runs a script that must succeed without a message, and returns its output."""

    def run(script: str | list[str], **variables: str) -> str:
        child = start_python(script, **variables)
        output, errors = child.communicate(timeout=120)
        assert (child.returncode, errors) == (0, "")
        return output

    return run
