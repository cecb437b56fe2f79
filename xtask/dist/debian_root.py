"""Installs, runs, upgrades, removes and purges the Debian package. The arguments are two versions and a new system.

The system boots with systemd in a container. The caller provides new mount and network namespaces, so that `/run` can
be replaced and port 3306 is free.
"""

import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pymysql

from .service import TIMEOUT
from .tools import Failure, require, run, wait_until

# The sort needs several times the quota, and so writes to the unit's private temporary directory.
SPILL = """
SET cte_max_recursion_depth = 200;
CREATE TABLE test.n AS WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) SELECT i FROM n;
SET tidb_mem_quota_query = 8 << 20;
SELECT COUNT(*) FROM (
    SELECT ROW_NUMBER() OVER (ORDER BY REPEAT(MD5(a.i * 200 + b.i), 20)) AS r FROM test.n a, test.n b
) sorted WHERE r > 0;
SHOW SESSION STATUS LIKE 'Sort_merge_passes'
"""


@dataclass(frozen=True)
class System:
    root: Path
    init: int

    def run(self, *command: str, user: str = "root") -> str:
        enter = ["nsenter", f"--target={self.init}", "--mount", "--pid", "--ipc", "--uts", "--root", "--wd"]
        path = "PATH=/usr/sbin:/usr/bin:/sbin:/bin"
        return run(*enter, "env", "-i", path, "setpriv", f"--reuid={user}", *command).strip()

    def unit(self, name: str) -> str:
        """Returns a property of the service."""
        return self.run("systemctl", "show", "--value", f"--property={name}", "tidewater")

    def dpkg(self, *arguments: str, state: str) -> str:
        """Runs dpkg, which must leave the service in a state. An active service must be a new process."""
        before = self.unit("InvocationID")
        output = self.run("dpkg", *arguments)
        actual = self.unit("ActiveState")
        require(actual == state, f"dpkg {' '.join(arguments)} left the service {actual}:\n{self.journal()}")
        require(state != "active" or self.unit("InvocationID") != before, "the service was not restarted")
        return output

    def journal(self) -> str:
        return self.run("journalctl", "--unit=tidewater", "--output=cat")

    def is_enabled(self) -> bool:
        return (self.root / "etc/systemd/system/multi-user.target.wants/tidewater.service").is_symlink()

    def sql(self, statements: str, user: str = "root") -> str:
        return self.run("tidewater", "shell", "-u", "root", "-N", "-e", statements, user=user)


@contextmanager
def booted(root: Path) -> Iterator[System]:
    command = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--console=pipe", "--boot", "-D", str(root)]
    container = subprocess.Popen(command, stdin=subprocess.DEVNULL)

    def inits() -> list[int]:
        return list(map(int, Path(f"/proc/{container.pid}/task/{container.pid}/children").read_text().split()))

    def is_up() -> bool:
        require(container.poll() is None, "the container has ended")
        with suppress(Failure):
            return any(System(root, init).run("systemctl", "is-active", "multi-user.target") for init in inits())
        return False

    try:
        wait_until(is_up, "the system to boot")
        yield System(root, inits()[0])
    finally:
        container.terminate()
        container.wait(TIMEOUT)


def check_access(system: System) -> None:
    system.sql("CREATE USER app IDENTIFIED BY 'secret'; GRANT ALL ON test.* TO app")
    with pymysql.connect(host="127.0.0.1", user="app", password="secret", autocommit=True) as connection:
        connection.cursor().execute("CREATE TABLE test.t AS SELECT 'kept' AS a")
    system.sql("SELECT * FROM test.t INTO OUTFILE '/var/lib/tidewater-files/t'")
    for attempt, error in [
        (lambda: system.sql("DO 1", user="nobody"), "Access denied"),
        (lambda: system.sql("DO 1", user="tidewater"), "Access denied"),
        (lambda: pymysql.connect(host="127.0.0.1", user="root"), "Access denied"),
        (lambda: system.sql("SELECT 1 INTO OUTFILE '/var/lib/tidewater/t'"), "1290"),
    ]:
        try:
            attempt()
        except (Failure, pymysql.Error) as refusal:
            require(error in str(refusal), f"expected {error!r}: {refusal}")
        else:
            raise Failure(f"expected {error!r}, but the server accepted the request")


def check_restrictions(system: System) -> None:
    """The restrictions are in force, and leave the server the files that it needs."""
    status = system.run("cat", f"/proc/{system.unit('MainPID')}/status")
    require("NoNewPrivs:\t1" in status and "CapBnd:\t0000000000000000" in status, f"not restricted:\n{status}")
    count, _, passes = system.sql(SPILL).split()
    require(count == "40000" and passes != "0", f"the sort returned {count} rows after {passes} merge passes")
    imported = "CREATE TABLE test.u (a TEXT); IMPORT INTO test.u FROM '/var/lib/tidewater-files/t'"
    require(system.sql(f"{imported}; SELECT a FROM test.u").endswith("kept"), "the import lost the row")
    local = system.sql("SELECT CONVERT_TZ('2024-07-01 12:00', 'UTC', 'Europe/Berlin')")
    require(local.startswith("2024-07-01 14:00"), f"noon in UTC became {local}")


def check_crash(system: System) -> None:
    system.run("systemctl", "kill", "--signal=SIGKILL", "tidewater")
    wait_until(lambda: system.unit("NRestarts") == "1" and system.unit("ActiveState") == "active", "the restart")
    require(system.sql("SELECT a FROM test.t") == "kept", "the crash lost a committed row")


def check(system: System) -> None:
    config = system.root / "etc/tidewater/tidewater.toml"
    with socket.create_server(("127.0.0.1", 3306)):
        output = system.dpkg("--install", "/first.deb", state="inactive")
    require("port 3306 is in use" in output and not system.is_enabled(), "the service competes for a port in use")
    system.dpkg("--install", "/later.deb", state="inactive")
    require(not system.is_enabled(), "an upgrade enabled the service")
    system.dpkg("--purge", "tidewater", state="inactive")

    system.dpkg("--install", "/first.deb", state="active")
    require(system.is_enabled(), "the service is not enabled")
    check_access(system)
    check_restrictions(system)
    check_crash(system)
    config.write_text(config.read_text() + "max-connections = 77\n")
    system.dpkg("--install", "/later.deb", state="active")
    require(system.sql("SELECT @@max_connections") == "77", "the upgrade replaced the configuration")

    system.dpkg("--remove", "tidewater", state="inactive")
    require(config.exists() and not (system.root / "usr/bin/tidewater").exists(), "removal left the wrong files")
    system.dpkg("--purge", "tidewater", state="inactive")
    require(not config.parent.exists() and not system.is_enabled(), "purging left the configuration")

    system.dpkg("--install", "/later.deb", state="active")
    require(system.sql("SELECT a FROM test.t") == "kept", "purging lost the data")
    journal = system.journal()
    require(not any(word in journal for word in (" WARN ", " ERROR ", "is the password")), f"the journal:\n{journal}")


def main(first: str, later: str, root: str) -> None:
    run("ip", "link", "set", "lo", "up")
    # systemd-nspawn requires a file system in memory here.
    run("mount", "--types=tmpfs", "tmpfs", "/run")
    shutil.copy(first, f"{root}/first.deb")
    shutil.copy(later, f"{root}/later.deb")
    with booted(Path(root)) as system:
        check(system)


if __name__ == "__main__":
    main(*sys.argv[1:])
