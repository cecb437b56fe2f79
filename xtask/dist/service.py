"""Starts a server as systemd does, for the checks and benchmarks that run without it."""

import configparser
import shlex
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from .tools import Failure, require

TIMEOUT = 120


def settings(unit: Path) -> dict[str, str]:
    """The section `[Service]` of a unit."""
    parser = configparser.ConfigParser(interpolation=None)
    parser.read(unit)
    return dict(parser["Service"])


def unpacked_command(tree: Path, state: Path, user: str) -> list[str]:
    """The unit's command for a package that is unpacked in `tree`, with free ports and its files in `state`."""
    words = shlex.split(settings(tree / "lib/systemd/system/tidewater.service")["execstart"])
    options = ["--port=0", "--status-port=0", f"--data={state}/data", f"--socket={state}/mysql.sock"]
    options += [f"--secure-file-priv={state}", f"--root-socket-user={user}"]
    return [f"{tree}{word}" if word.startswith("/") else word for word in words] + options


@contextmanager
def started(command: Sequence[str | Path], notify: Path) -> Iterator[None]:
    """Runs a server from its readiness to an orderly stop. `notify` is the path of the socket to create."""
    environment = {"NOTIFY_SOCKET": str(notify), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, tempfile.TemporaryFile("w+") as journal:
        manager.bind(str(notify))
        notify.chmod(0o777)
        manager.settimeout(1)
        server = subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=journal, stderr=journal)

        def log() -> str:
            journal.seek(0)
            return journal.read()

        def expect(expected: bytes) -> None:
            message = None
            for _ in range(TIMEOUT):
                try:
                    message = manager.recv(256)
                    break
                except TimeoutError:
                    if server.poll() is not None:
                        break
            if message != expected:
                raise Failure(f"the server sent {message!r} instead of {expected!r}:\n{log()}")

        try:
            expect(b"READY=1")
            yield
            server.terminate()
            expect(b"STOPPING=1")
            require(server.wait(TIMEOUT) == 0, f"the server did not stop cleanly:\n{log()}")
            require("is the password" not in log(), "the server printed a password")
        finally:
            server.kill()
            server.wait()
            notify.unlink()
