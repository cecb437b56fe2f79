"""Installs, runs, upgrades, removes and purges the Debian package. The arguments are two versions and a new system.

This runs as a hook of mmdebstrap, in a network namespace where port 3306 is free.
"""

import shlex
import shutil
import socket
import sys
from contextlib import AbstractContextManager
from pathlib import Path

import pymysql

from . import service
from .tools import Failure, require, run

# The maintainer scripts talk to this instead of systemd.
SYSTEMCTL = """#!/bin/sh
case "$*" in
    *is-enabled*) [ -L /etc/systemd/system/multi-user.target.wants/tidewater.service ] && echo enabled ;;
    *is-active*) exit 3 ;;
    *) echo "$*" >> /systemctl.log ;;
esac
"""


class System:
    def __init__(self, root: Path) -> None:
        self.root = root
        (root / "run/systemd/system").mkdir(parents=True, exist_ok=True)
        (root / "usr/local/bin/systemctl").write_text(SYSTEMCTL)
        (root / "usr/local/bin/systemctl").chmod(0o755)
        # mmdebstrap forbids services to start.
        (root / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 0\n")

    def run(self, *command: str, user: str = "root") -> str:
        path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
        return run("chroot", f"--userspec={user}", self.root, "env", "-i", path, *command)

    def dpkg(self, *arguments: str, expect: list[str]) -> str:
        """Runs dpkg, which must do exactly the actions in `expect` with the service."""
        log = self.root / "systemctl.log"
        log.write_text("")
        output = self.run("dpkg", *arguments)
        actions = [word for word in log.read_text().split() if word in ("start", "stop", "restart")]
        require(actions == expect, f"dpkg {' '.join(arguments)} caused {actions} instead of {expect}")
        return output

    def is_enabled(self) -> bool:
        return (self.root / "etc/systemd/system/multi-user.target.wants/tidewater.service").is_symlink()

    def service(self) -> AbstractContextManager[None]:
        """Creates the unit's directories, and runs its command as its user."""
        unit = service.settings(self.root / "usr/lib/systemd/system/tidewater.service")
        install = ["install", "--directory", f"--owner={unit['user']}", f"--group={unit['group']}"]
        state = [f"/var/lib/{name}" for name in unit["statedirectory"].split()]
        self.run(*install, f"--mode={unit['statedirectorymode']}", *state)
        self.run(*install, f"/run/{unit['runtimedirectory']}")
        command = ["chroot", f"--userspec={unit['user']}:{unit['group']}", str(self.root)]
        command += ["env", unit["environment"], *shlex.split(unit["execstart"])]
        return service.started(command, self.root / "run/notify", self.root)

    def sql(self, statements: str, user: str = "root") -> str:
        return self.run("tidewater", "shell", "-u", "root", "-N", "-e", statements, user=user).strip()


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


def main(first: str, later: str, root: str) -> None:
    run("ip", "link", "set", "lo", "up")
    system = System(Path(root))
    shutil.copy(first, system.root / "first.deb")
    shutil.copy(later, system.root / "later.deb")
    config = system.root / "etc/tidewater/tidewater.toml"

    with socket.create_server(("127.0.0.1", 3306)):
        output = system.dpkg("--install", "/first.deb", expect=[])
    require("port 3306 is in use" in output and not system.is_enabled(), "the service competes for a port in use")
    system.dpkg("--install", "/later.deb", expect=[])
    require(not system.is_enabled(), "an upgrade enabled the service")
    system.dpkg("--purge", "tidewater", expect=["stop"])

    system.dpkg("--install", "/first.deb", expect=["restart"])
    require(system.is_enabled(), "the service is not enabled")
    with system.service():
        check_access(system)
        config.write_text(config.read_text() + "max-connections = 77\n")
        system.dpkg("--install", "/later.deb", expect=["restart"])
    require("max-connections = 77" in config.read_text(), "the upgrade replaced the configuration")

    system.dpkg("--remove", "tidewater", expect=["stop"])
    require(config.exists() and not (system.root / "usr/bin/tidewater").exists(), "removal left the wrong files")
    system.dpkg("--purge", "tidewater", expect=[])
    require(not config.parent.exists() and not system.is_enabled(), "purging left the configuration")

    system.dpkg("--install", "/later.deb", expect=["restart"])
    with system.service():
        require(system.sql("SELECT a FROM test.t") == "kept", "purging lost the data")


if __name__ == "__main__":
    main(*sys.argv[1:])
