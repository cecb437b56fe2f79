"""Runs the image without a container engine, from `umoci unpack`, namespaces and `chroot`.

Tests run as root in a process with its own network, mounts and process IDs, so nothing outlives them. Each container
has a read-only root, is process 1, and has an address on a bridge that leads nowhere else.
"""

import importlib
import itertools
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pymysql

from .inputs import Inputs
from .tools import Failure, Unavailable, require, run, wait_until

NETWORK = "192.0.2"
DEVICES = ["null", "zero", "random", "urandom"]
READY = "port: 3306  MySQL Community Server"


def isolate(inputs: Inputs, module: str, argument: object) -> None:
    """Calls `test(runtime, argument)` of a module. The work directory must have the image's `layout`."""
    sudo = [] if os.geteuid() == 0 else ["sudo", "-n"]
    environment = ["env", f"PATH={os.environ['PATH']}", f"PYTHONPATH={Path(__file__).parents[1]}"]
    namespaces = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
    if (sudo and not shutil.which("sudo")) or subprocess.run([*sudo, *namespaces, "true"]).returncode != 0:
        raise Unavailable("this check needs root or sudo, and permission to create namespaces")
    command = [sys.executable, "-B", "-m", "dist.image_runtime", module, str(inputs.work), inputs.version]
    try:
        done = subprocess.run([*sudo, *environment, *namespaces, *command], input=json.dumps(argument), text=True)
    finally:
        run(*sudo, "rm", "-rf", inputs.work / "runtime")
    require(done.returncode == 0, f"the tests of {module} failed")


class Runtime:
    """The unpacked image, its network and its name service."""

    def __init__(self, work: Path, version: str) -> None:
        self.directory = work / "runtime"
        self.root = self.directory / "root"
        self.directory.mkdir()
        self.numbers = itertools.count(2)
        self.names: dict[str, str] = {}
        image = f"{work / 'layout'}:{version}"
        run("umoci", "raw", "unpack", "--image", image, self.root)

        def blob(descriptor: dict[str, str]) -> Any:
            return json.loads((work / "layout/blobs" / descriptor["digest"].replace(":", "/")).read_text())

        manifest = blob(json.loads((work / "layout/index.json").read_text())["manifests"][0])
        self.config = blob(manifest["config"])["config"]
        self.root.chmod(0o755)
        for name in ("etc/hosts", *(f"dev/{device}" for device in DEVICES)):
            (self.root / name).touch()
        (self.root / "dev/fd").symlink_to("/proc/self/fd")
        self.hosts = self.directory / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n".ljust(4096))
        run("ip", "link", "add", "name", "hub", "up", "type", "bridge")
        run("ip", "address", "add", f"{NETWORK}.1/24", "dev", "hub")

    def volume(self, files: Mapping[str, str | bytes] | None = None, mode: int = 0o755) -> Path:
        """A new directory that belongs to root, like that of a bind mount."""
        path = self.directory / f"volume-{next(self.numbers)}"
        path.mkdir()
        path.chmod(mode)
        for name, content in (files or {}).items():
            (path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    def publish(self, name: str, address: str) -> None:
        """Overwrites the shared file in place, so that no reader finds it empty."""
        self.names[name] = address
        lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **self.names}.items()]
        with self.hosts.open("r+") as file:
            file.write("".join(lines).ljust(4096))


class Container:
    """One run of the image, with a new IP address."""

    def __init__(
        self,
        runtime: Runtime,
        env: Mapping[str, str],
        command: Sequence[str] = (),
        mounts: Mapping[str, Path] | None = None,
        user: str = "0:0",
        name: str = "",
    ) -> None:
        number = next(runtime.numbers)
        require(number < 255, "the test network has no more addresses")
        self.address, self.user, self.root = f"{NETWORK}.{number}", user, runtime.root
        self.env = [*runtime.config["Env"], *(f"{key}={value}" for key, value in env.items())]
        self.log_path = runtime.directory / f"log-{number}"
        if name:
            runtime.publish(name, self.address)
        # These directories stand in for the container's writable layer and its anonymous volume.
        writable = ["/tmp", "/run/mysqld", "/var/lib/mysql", "/var/lib/mysql-files"]
        binds = {"/etc/hosts": runtime.hosts, **{f"/dev/{name}": Path("/dev", name) for name in DEVICES}}
        for path in writable:
            binds[path] = runtime.directory / f"layer-{number}-{Path(path).name}"
            binds[path].mkdir()
            binds[path].chmod((runtime.root / path[1:]).stat().st_mode)
        root = str(runtime.root)
        steps = [
            ["ip", "link", "add", "name", "eth0", "type", "veth", "peer", "name", f"port{number}", "netns", "1"],
            ["nsenter", "--net=/proc/1/ns/net", "ip", "link", "set", f"port{number}", "master", "hub", "up"],
            ["ip", "address", "add", f"{self.address}/24", "dev", "eth0"],
            ["ip", "link", "set", "eth0", "up"],
            ["ip", "link", "set", "lo", "up"],
            ["mount", "--bind", "--read-only", root, root],
            *(["mount", "--bind", str(source), root + path] for path, source in {**binds, **(mounts or {})}.items()),
            ["exec", "unshare", "--pid", "--kill-child", f"--mount-proc={root}/proc"],
        ]
        steps[-1] += self.inside([*runtime.config["Entrypoint"], *(command or runtime.config["Cmd"])])
        script = " && ".join(map(shlex.join, steps))
        with self.log_path.open("wb") as log:
            self.process = subprocess.Popen(
                ["unshare", "--net", "--mount", "sh", "-c", script], stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def inside(self, command: Sequence[str]) -> list[str]:
        return ["chroot", f"--userspec={self.user}", str(self.root), "/usr/bin/env", "-i", *self.env, *command]

    @property
    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    @property
    def pid(self) -> int:
        """The ID of the container's process 1."""
        return int(run("pgrep", "--parent", str(self.process.pid)))

    def expect(self, condition: object, message: str) -> None:
        require(condition, f"{message}; the container's log:\n{self.log}")

    def wait_for(self, text: str = READY) -> "Container":
        try:
            wait_until(lambda: self.process.poll() is not None or text in self.log, repr(text))
        finally:
            self.expect(text in self.log, f"expected {text!r}")
        return self

    def fails_with(self, text: str) -> None:
        self.wait_for(text)
        self.expect(self.process.wait(120) != 0 and READY not in self.log, "expected a failure")

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        enter = ["nsenter", f"--target={self.pid}", "--net", "--mount", "--pid"]
        return subprocess.run([*enter, *self.inside(command)], capture_output=True, text=True, input="", timeout=300)

    def output(self, *command: str) -> str:
        done = self.execute(*command)
        self.expect(done.returncode == 0, f"{shlex.join(command)} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def query(self, sql: str, user: str, password: str) -> list[tuple[Any, ...]]:
        """Connects from outside the container."""
        with pymysql.connect(host=self.address, user=user, password=password.encode(), autocommit=True) as connection:
            cursor = connection.cursor()
            cursor.execute(sql)
            return list(cursor.fetchall())

    def error_of(self, sql: str, user: str, password: str) -> int:
        """The number of the error, or 0."""
        try:
            self.query(sql, user, password)
        except pymysql.MySQLError as error:
            return int(error.args[0])
        return 0

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((self.address, 3306)) == 0

    def responds(self, port: int, path: str) -> bool:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.address}:{port}{path}", timeout=10):
                return True
        except OSError:
            return False

    def terminate(self) -> None:
        os.kill(self.pid, signal.SIGTERM)

    def wait_for_stop(self) -> None:
        self.expect(self.process.wait(150) == 0 and "has stopped" in self.log, "expected a clean stop")

    def stop(self) -> None:
        self.terminate()
        self.wait_for_stop()

    def kill(self) -> None:
        os.kill(self.pid, signal.SIGKILL)
        self.process.wait()


if __name__ == "__main__":
    try:
        tests = importlib.import_module(f"dist.{sys.argv[1]}")
        tests.test(Runtime(Path(sys.argv[2]), sys.argv[3]), json.load(sys.stdin))
    except Failure as failure:
        sys.exit(str(failure))
