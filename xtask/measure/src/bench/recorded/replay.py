"""Replays the statements of real WordPress and Django page views on Tidewater, MariaDB and MySQL.

The pages are recorded from sites on MariaDB. The replay keeps its connections, but repeats the statements with which
the applications set up theirs. Needs the package `pymysql`, which `cargo xtask bench` installs.
"""

import argparse
import contextlib
import json
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

import pymysql

sys.path.append(str(Path(__file__).resolve().parent.parent / "analytics"))

from servers import SETTLING_SECONDS, Client, Process, Rows, standalone
from sites import HERE, Django, Page, Site, WordPress, record

SITES = {site.name: site for site in [WordPress(), Django()]}
INNODB = ["--bind-address=127.0.0.1", "--port={port}", "--skip-log-bin", "--innodb-buffer-pool-size=2G"]
# WordPress sends a part of the server's mode back, and MySQL refuses MariaDB's default.
RECORDING = ["--sql-mode=STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION"]
RECORDING += ["--innodb-flush-log-at-trx-commit=0"]
SHOWN_CHARACTERS_MAX = 160

Servers = dict[str, Process]


def mariadb(folder: Path, *options: str) -> Process:
    common = ["--no-defaults", "--user=root", f"--datadir={folder / 'data'}", "--innodb-log-file-size=512M"]
    if not (folder / "data").exists():
        install = ["mariadb-install-db", *common, "--auth-root-authentication-method=normal", "--skip-test-db"]
        subprocess.run(install, check=True, capture_output=True)
    program = shutil.which("mariadbd") or "/usr/sbin/mariadbd"
    return Process(folder / "server.log", program, *common, *INNODB, "--socket=socket", *options)


def mysql(program: Path, folder: Path) -> Process:
    common = [str(program), "--no-defaults", "--user=root", f"--datadir={folder / 'data'}"]
    if not (folder / "data").exists():
        subprocess.run([*common, "--initialize-insecure"], check=True, capture_output=True)
    options = ["--socket=socket", "--mysqlx=OFF", "--innodb-redo-log-capacity=512M"]
    return Process(folder / "server.log", *common, *INNODB, *options)


def client_options(server: Process) -> list[str]:
    return ["--no-defaults", "--host=127.0.0.1", f"--port={server.port}", "--user=root"]


def recording(site: Site, folder: Path) -> list[Page]:
    """Writes the pages and a dump of the site to the folder, unless they are there."""
    path = folder / f"{site.name}.json"
    if not path.exists():
        print(f"recording {site.name}", file=sys.stderr)
        with tempfile.TemporaryDirectory(prefix="tidewater-site-") as scratch:
            with mariadb(Path(scratch), *RECORDING) as server:
                (Path(scratch) / "site").mkdir()
                pages = record(site, Path(scratch) / "site", server.port)
                dump = ["mariadb-dump", *client_options(server), "--skip-add-locks", "--skip-disable-keys"]
                subprocess.run([*dump, f"--result-file={path.with_suffix('.sql')}", site.name], check=True)
        (folder / "servers" / f"{site.name}.loaded").unlink(missing_ok=True)
        path.write_text(json.dumps(pages, indent=1))
    return [Page(*page) for page in json.loads(path.read_text())]


def shape_of(sql: str) -> str:
    sql = re.sub(r"'(?:[^'\\]|\\.)*'|\b\d+\b|`s\d+_x\d+`", "?", sql)
    return re.sub(r"\( ?\?(?:, ?\?)* ?\)", "(...)", " ".join(sql.split())).replace("`", "")


def shortened(sql: str) -> str:
    half = SHOWN_CHARACTERS_MAX // 2
    return sql if len(sql) <= SHOWN_CHARACTERS_MAX else f"{sql[:half]} ... {sql[-half:]}"


class Replay:
    def __init__(self, site: Site, folder: Path) -> None:
        self.site, self.folder, self.pages = site, folder, recording(site, folder)
        self.failures: dict[str, str] = {}
        self.examples: dict[str, str] = {}
        numbers: dict[str, int] = {}
        self.script = folder / f"{site.name}.pages"
        with self.script.open("w") as script:
            for position, page in enumerate(self.pages, 1):
                for sql in page.statements:
                    shape = shape_of(sql)
                    self.examples.setdefault(shape, sql)
                    script.write(f"{position} {numbers.setdefault(shape, len(numbers))} {sql}\0")
        self.shapes = list(numbers)

    def load(self, server: Process) -> None:
        name, client = self.site.name, Client(server.port)
        client.run(f"DROP DATABASE IF EXISTS {name}")
        client.run(f"CREATE DATABASE {name} COLLATE utf8mb4_general_ci")
        with (self.folder / f"{name}.sql").open() as dump:
            subprocess.run(["mariadb", *client_options(server), name], stdin=dump, check=True)
        client.run(f"USE {name}")
        for table in client.tables():
            client.run(f"ANALYZE TABLE {table}")

    def compare(self, servers: Servers) -> None:
        """Needs fresh data. It is a failure if Tidewater agrees with neither of the others."""

        def answer(client: Client, sql: str) -> Rows:
            try:
                rows = client.run(sql)
            except pymysql.MySQLError as error:
                return [error.args]
            return rows if "ORDER BY" in sql else sorted(rows, key=repr)

        clients = [Client(server.port, self.site.name) for server in servers.values()]
        statements = (sql for page in self.pages for sql in page.statements)
        reads = [sql for sql in statements if re.match(r"[\s(]*(SELECT|SHOW|SET)", sql) and "@@" not in sql]
        notes: Counter[str] = Counter()
        for sql in reads:
            ours, *others = (answer(client, sql) for client in clients)
            if differing := [name for name, rows in zip(list(servers)[1:], others, strict=True) if rows != ours]:
                is_reordered = any(Counter(rows) == Counter(ours) for rows in others if rows != ours)
                what = f"{'the order' if is_reordered else 'the result'} differs from {' and '.join(differing)}"
                notes[f"{what}: {shortened(shape_of(sql))}"] += 1
                # Rows with equal sort keys may come in any order.
                if ours not in others and not is_reordered:
                    self.failures.setdefault(shape_of(sql), f"{what}: {sql}\n{str(ours)[:300]}")
        print(f"\n{self.site.name}: compared {len(reads)} results, {notes.total()} differ")
        for note, count in notes.items():
            print(f"- {count} times, {note}")

    def run(self, name: str, server: Process, *options: str) -> tuple[float, dict[str, tuple[int, float]]]:
        """Returns the pages per second, and the runs and total microseconds of each shape on one of the clients."""
        # Otherwise a faster server would get larger tables.
        for sql in self.site.cleanup:
            Client(server.port, self.site.name).run(sql)
        target = [f"--port={server.port}", f"--database={self.site.name}", f"--pages={self.script}"]
        command = ["sysbench", str(HERE / "replay.lua"), *target, *options, "run"]
        report = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
        totals = re.search(r"total time: +([\d.]+)s\s+total number of events: +(\d+)", report)
        if not totals or "FATAL" in report:
            raise ChildProcessError(f"sysbench failed on {name}:\n{report}")
        times = {}
        for number, count, total, error in re.findall(r"^shape\t(\d+)\t(\d+)\t(.*)\t(.*)$", report, re.MULTILINE):
            shape = self.shapes[int(number)]
            times[shape] = int(count), float(total)
            if error:
                self.failures[name + shape] = f"{name}: {error}, in: {self.examples[shape]}"
        return int(totals[2]) / float(totals[1]), times

    def run_once(self, name: str, server: Process) -> dict[str, tuple[int, float]]:
        return self.run(name, server, "--time=0", f"--events={len(self.pages)}")[1]

    def print_rates(self, servers: Servers, options: argparse.Namespace) -> None:
        print(f"\n| {self.site.name} | clients | tidewater /s | mariadb /s | mysql /s | to mariadb | to mysql |")
        print("| --- " * 7 + "|")
        for clients in options.clients.split(","):
            rates = dict.fromkeys(servers, 0.0)
            for _ in range(options.turns):
                for name, server in servers.items():
                    rate, _ = self.run(name, server, f"--time={options.seconds}", f"--threads={clients}")
                    rates[name] += rate / options.turns
            ours, *others = rates.values()
            cells = [f"{rate:.0f}" for rate in rates.values()] + [f"{ours / rate:.2f}" for rate in others]
            print(f"| pages | {clients} | {' | '.join(cells)} |")

    def print_shapes(self, servers: Servers, limit: int) -> None:
        """Also writes all shapes with an example to a file."""
        times = [self.run_once(name, server) for name, server in servers.items()]
        rows = []
        for shape in sorted(self.shapes, key=lambda shape: times[1][shape][1] - times[0][shape][1]):
            runs = times[0][shape][0]
            means = {name: own[shape][1] / runs for name, own in zip(servers, times, strict=True)}
            rows.append((shape, runs, means))
        details = [
            {"runs": runs, "microseconds": means, "example": self.examples[shape]} for shape, runs, means in rows
        ]
        (self.folder / f"{self.site.name}.shapes.json").write_text(json.dumps(details, indent=1))
        print("\n| runs | tidewater µs | mariadb | mysql | to mariadb | excess µs per page | statement |")
        print("| --- " * 7 + "|")
        runs = sum(runs for _, runs, _ in rows)
        means = {name: sum(count * own[name] for _, count, own in rows) / runs for name in servers}
        for shape, count, own in [("all statements", runs, means), *rows[:limit]]:
            ours, theirs, third = own.values()
            figures = f"{ours / theirs:.2f} | {(ours - theirs) * count / len(self.pages):.0f}"
            print(f"| {count} | {ours:.0f} | {theirs:.0f} | {third:.0f} | {figures} | {shortened(shape)} |")


def run(options: argparse.Namespace, folder: Path) -> list[str]:
    """Returns the failures."""
    for name in ["tidewater", "mariadb", "mysql"]:
        (folder / "servers" / name).mkdir(parents=True, exist_ok=True)
    replays = [Replay(SITES[name], folder) for name in options.sites]
    with contextlib.ExitStack() as stack:
        servers = {
            "tidewater": stack.enter_context(standalone(options.program, folder / "servers/tidewater")),
            "mariadb": stack.enter_context(mariadb(folder / "servers/mariadb")),
            "mysql": stack.enter_context(mysql(options.mysql, folder / "servers/mysql")),
        }
        for replay in replays:
            loaded = folder / "servers" / f"{replay.site.name}.loaded"
            if options.reload or not loaded.exists():
                loaded.unlink(missing_ok=True)
                for server in servers.values():
                    replay.load(server)
                replay.compare(servers)
                servers["tidewater"].wait_until_idle(SETTLING_SECONDS)
                loaded.touch()
            for name, server in servers.items():
                replay.run_once(name, server)
            replay.print_rates(servers, options)
            replay.print_shapes(servers, options.shapes)
    return [failure for replay in replays for failure in replay.failures.values()]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, required=True, help="Tidewater")
    parser.add_argument("--mysql", type=Path, required=True, help="mysqld of MySQL 8.4")
    parser.add_argument("--seconds", type=int, default=10, help="duration of each turn")
    parser.add_argument("--turns", type=int, default=1, help="how often the servers take turns")
    parser.add_argument("--clients", default="1,16", help="numbers of clients, separated by commas")
    parser.add_argument("--sites", nargs="+", choices=SITES, default=list(SITES))
    parser.add_argument("--shapes", type=int, default=30, help="how many statement shapes to print")
    parser.add_argument("--data", type=Path, help="keep the recordings, dumps and databases here, and reuse them")
    parser.add_argument("--reload", action="store_true", help="load kept dumps again, and compare the results again")
    options = parser.parse_args()
    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="tidewater-bench-") as scratch:
        failures = run(options, (options.data or Path(scratch)).resolve())
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    main()
