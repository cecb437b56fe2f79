"""The time from an installed package to the first query, and the memory of an idle server, beside MariaDB."""

import getpass
import re
import statistics
import subprocess
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pymysql

from . import debian, service
from .inputs import Inputs
from .tools import require, run, wait_until

APT = ["mariadb-server-core", "mariadb-client-core"]

RUNS = 3
IDLE_SECONDS = 15


@dataclass(frozen=True)
class Server:
    socket: Path
    user: str
    command: list[str]
    initialize: list[str] | None = None


def tidewater(tree: Path, state: Path) -> Server:
    return Server(state / "mysql.sock", "root", service.unpacked_command(tree, state, getpass.getuser()))


def mariadb(state: Path) -> Server:
    """Initializes the directory as Debian's package does."""
    user, socket = getpass.getuser(), state / "mysql.sock"
    options = ["--no-defaults", f"--user={user}", f"--datadir={state}/data"]
    command = ["mariadbd", *options, f"--socket={socket}", "--skip-networking"]
    return Server(
        socket, user, command, ["mariadb-install-db", *options, "--rpm", "--cross-bootstrap", "--skip-test-db"]
    )


@contextmanager
def serving(server: Server) -> Iterator[int]:
    """Yields the process ID as soon as the server has answered a query."""
    log = server.socket.with_name("log")
    with log.open("w") as output:
        process = subprocess.Popen(server.command, stdout=output, stderr=output)

    def answers() -> bool:
        require(process.poll() is None, f"the server exited:\n{log.read_text()}")
        if not server.socket.exists():
            return False
        try:
            with pymysql.connect(unix_socket=str(server.socket), user=server.user, ssl_disabled=True) as connection:
                return connection.cursor().execute("SELECT 1") == 1
        except pymysql.OperationalError:
            return False

    try:
        wait_until(answers, "the first query", interval=0.002)
        yield process.pid
    finally:
        process.terminate()
        process.wait()


def measure(server: Server) -> dict[str, float]:
    figures = {}
    start = time.monotonic()
    if server.initialize:
        run(*server.initialize)
    with serving(server) as pid:
        figures["First start to first query, ms"] = (time.monotonic() - start) * 1000
        time.sleep(IDLE_SECONDS)
        memory = dict(re.findall(r"(\w+):\s+(\d+) kB", Path(f"/proc/{pid}/smaps_rollup").read_text()))
    start = time.monotonic()
    with serving(server):
        figures["Restart to first query, ms"] = (time.monotonic() - start) * 1000
    figures[f"Resident after {IDLE_SECONDS} idle seconds, MiB"] = int(memory["Rss"]) / 1024
    figures["Of that, not backed by a file, MiB"] = int(memory["Anonymous"]) / 1024
    return figures


def compare(inputs: Inputs) -> None:
    """Prints the medians and ranges of alternating runs, with the Debian package unpacked."""
    tree = inputs.work / "package"
    run("dpkg-deb", "--extract", debian.package(inputs), tree)
    # Otherwise the first fsync would wait for the unpacked files.
    run("sync", "--file-system", tree)
    results: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for number in range(RUNS):
        for name in ["Tidewater", "MariaDB"]:
            state = inputs.work / f"{name}-{number}"
            state.mkdir()
            for figure, value in measure(tidewater(tree, state) if name == "Tidewater" else mariadb(state)).items():
                results[figure][name].append(value)
    print(run("mariadbd", "--version") + "| | Tidewater | MariaDB |\n| --- | --- | --- |")
    for figure, servers in results.items():
        cells = [f"{statistics.median(runs):.0f} ({min(runs):.0f} to {max(runs):.0f})" for runs in servers.values()]
        print(f"| {figure} | {' | '.join(cells)} |")
