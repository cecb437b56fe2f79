"""Server processes on loopback ports."""

import getpass
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

import pymysql

HOST = "127.0.0.1"
PASSWORD = "replication-secret"
PORT_LOCKS: list[socket.socket] = []


def free_port() -> int:
    """Reserves a port as `testkit::reserve_port` does, so that no other process takes it while a server restarts."""
    for port in range(21_000, 32_768):
        lock = socket.socket(type=socket.SOCK_DGRAM)
        try:
            lock.bind((HOST, port))
            with socket.socket() as probe:
                probe.bind((HOST, port))
        except OSError:
            lock.close()
            continue
        PORT_LOCKS.append(lock)
        return port
    raise OSError("no free port")


def wait_until(what, condition, seconds=300, interval=0.2):
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(interval)


class Server:
    """A process that can be killed and started again. Without a port it does not speak SQL."""

    def __init__(self, name, command, port, log):
        self.name, self.command, self.port, self.log = name, command, port, log
        self.user, self.password = "root", ""

    def start(self):
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)
        wait_until(self.name, self._is_ready)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def connect(self, **options):
        account = {"user": self.user, "password": self.password}
        return pymysql.connect(host=HOST, port=self.port, autocommit=True, ssl_disabled=True, **account, **options)

    def sql(self, *statements):
        """Returns the rows of the last statement."""
        with self.connect() as connection, connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return cursor.fetchall()

    def log_position(self):
        return self.sql("SHOW MASTER STATUS" if self.name == "mariadb" else "SHOW BINARY LOG STATUS")[0][:2]

    def replica_status(self):
        with self.connect() as connection, connection.cursor(pymysql.cursors.DictCursor) as cursor:
            cursor.execute("SHOW REPLICA STATUS")
            status = cursor.fetchone() or {}
        # MariaDB has the older column names.
        return {name.replace("Master", "Source").replace("Slave", "Replica"): value for name, value in status.items()}

    def follow(self, source, gtids=True, position=None):
        plugin = "WITH mysql_native_password " if self.name == "mariadb" else ""
        # The next server of a chain creates its own account. Tidewater never logs accounts.
        source.sql(
            *(["SET sql_log_bin = 0"] if source.name in ("mysql", "mariadb") else []),
            f"CREATE USER IF NOT EXISTS repl IDENTIFIED {plugin}BY '{PASSWORD}'",
            "GRANT REPLICATION SLAVE ON *.* TO repl",
        )
        start = ", SOURCE_LOG_FILE = '{}', SOURCE_LOG_POS = {}".format(*position) if position else ""
        if self.name == "mariadb":
            start = start.replace("SOURCE", "MASTER")
            self.sql(
                f"CHANGE MASTER TO MASTER_HOST = '{HOST}', MASTER_PORT = {source.port}, MASTER_USER = 'repl', "
                f"MASTER_PASSWORD = '{PASSWORD}', MASTER_USE_GTID = no{start}",
                "START REPLICA",
            )
            return
        self.sql(
            f"CHANGE REPLICATION SOURCE TO SOURCE_HOST = '{HOST}', SOURCE_PORT = {source.port}, SOURCE_USER = 'repl', "
            f"SOURCE_PASSWORD = '{PASSWORD}', SOURCE_SSL = {int(source.name != 'mariadb')}, "
            f"SOURCE_AUTO_POSITION = {int(gtids and not position)}, SOURCE_CONNECT_RETRY = 1, "
            f"SOURCE_RETRY_COUNT = 1000, SOURCE_HEARTBEAT_PERIOD = 1{start}",
            "START REPLICA",
        )

    def catch_up(self, source, interval=0.2):
        end = source.log_position()

        def has_arrived():
            status = self.replica_status()
            threads = status["Replica_IO_Running"], status["Replica_SQL_Running"]
            assert "No" not in threads, f"{self.name}: {status['Last_SQL_Error']} {status['Last_IO_Error']}"
            return (status["Relay_Source_Log_File"], int(status["Exec_Source_Log_Pos"])) >= end

        wait_until(f"{self.name} to reach {end}", has_arrived, interval=interval)

    def cpu_seconds(self):
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().split()
        return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")

    def peak_mebibytes(self):
        return int(Path(f"/proc/{self.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) >> 10

    def _is_ready(self):
        assert self.process.poll() is None, f"{self.name} has exited"
        if "--mysql-defaults" in self.command and not self.password:
            printed = re.search(r"password: (\S+) is", self.log.read_text(errors="replace"))
            self.password = printed[1] if printed else ""
        try:
            return self.port is None or self.sql("SELECT 1")
        except pymysql.OperationalError:
            return False


class Lab:
    """Owns the processes and their directory. After a failure it prints the ends of their logs."""

    def __init__(self, program, mysqld):
        self.program, self.mysqld, self.servers = program, mysqld, []
        self.root = Path(tempfile.mkdtemp(prefix="tidewater-replication-"))

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for server in self.servers:
            server.kill()
            if failure:
                print(f"--- {server.name}", *server.log.read_text(errors="replace").splitlines()[-5:], sep="\n")
        shutil.rmtree(self.root)

    def discard(self, server: Server) -> None:
        """Kills a server and deletes its data."""
        server.kill()
        shutil.rmtree(self.root / server.name)

    def source(self, kind):
        return self.mariadb() if kind == "mariadb" else self.mysql("mysql")

    def quick_pair(self, kind: str) -> tuple[Server, Server]:
        """A peer that does not sync its files, and a Tidewater with MySQL's defaults and a binary log."""
        options = ["--innodb-flush-log-at-trx-commit=0", "--sync-binlog=0", "--character-set-server=utf8mb4"]
        # MariaDB 11 would default to collations that Tidewater substitutes.
        collations = ["--collation-server=utf8mb4_general_ci", "--loose-character-set-collations="]
        peer = self.mariadb(*options, *collations) if kind == "mariadb" else self.mysql("mysql", *options)
        return peer, self.tidewater("tidewater", "--mysql-defaults", "--log-bin")

    def mysql(self, name, *options):
        command = [self.mysqld, *self._data_options(name), "--innodb-buffer-pool-size=512M"]
        subprocess.run([*command, "--initialize-insecure"], check=True, capture_output=True)
        settings = ["--mysqlx=OFF", "--gtid-mode=ON", "--enforce-gtid-consistency", "--performance-schema=OFF"]
        return self._start_peer(name, [*command, *settings, "--relay-log-recovery", *options])

    def mariadb(self, *options):
        data = self._data_options("mariadb")
        install = ["mariadb-install-db", *data, "--auth-root-authentication-method=normal", "--skip-test-db"]
        subprocess.run(install, check=True, capture_output=True)
        program = shutil.which("mariadbd") or "/usr/sbin/mariadbd"
        settings = ["--log-bin=log", "--binlog-format=ROW", "--sync-binlog=1"]
        return self._start_peer("mariadb", [program, *data, *settings, *options])

    def tidewater(self, name, *options):
        data = ["--data", self.root / name, "--reserve-space=0"]
        return self._start_sql(name, ["serve", *data, "--status-port=0", *options])

    def cluster(self, *options):
        """Returns the first SQL node."""
        pd, peer, store = (f"{HOST}:{free_port()}" for _ in range(3))
        urls = [f"--client-urls=http://{pd}", f"--peer-urls=http://{peer}"]
        self._start("pd", [self.program, "pd", "--data-dir", self.root / "pd", *urls])
        addresses = [f"--addr={store}", f"--status-addr={HOST}:0", f"--pd-endpoints={pd}"]
        self._start("store", [self.program, "store", "--data-dir", self.root / "store", *addresses])
        node = ["sql", f"--host={HOST}", f"--path={pd}", "--status=0", *options]
        return [self._start_sql(name, node) for name in ("sql-1", "sql-2")][0]

    def _data_options(self, name):
        return ["--no-defaults", f"--datadir={self.root / name}", f"--user={getpass.getuser()}"]

    def _start_peer(self, name, command):
        port = free_port()
        address = [f"--bind-address={HOST}", f"--port={port}", f"--socket={self.root / name}.sock"]
        return self._start(name, [*command, *address, f"--server-id={port}"], port)

    def _start_sql(self, name, arguments):
        port = free_port()
        return self._start(name, [self.program, *arguments, f"--port={port}"], port)

    def _start(self, name, command, port=None):
        self.servers.append(Server(name, command, port, self.root / f"{name}.log"))
        self.servers[-1].start()
        return self.servers[-1]
