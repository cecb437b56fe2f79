"""Commands, ports and reproducible archives, for all artifacts."""

import gzip
import os
import shlex
import socket
import subprocess
import tarfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO

from .inputs import Inputs


class Failure(Exception):
    """A build or a check failed. The message is shown without a traceback."""


class Unavailable(Failure):
    """The machine lacks a tool or privilege. The short run skips the check, and says so."""


def require(condition: object, message: str) -> None:
    """Fails with `message` unless `condition` holds."""
    if not condition:
        raise Failure(message)


def run(
    *command: str | Path,
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
    stdin: str = "",
    timeout: float = 900,
) -> str:
    """Runs a command that must succeed, with `env` added to the environment, and returns its standard output."""
    words = [str(word) for word in command]
    environment = {**os.environ, **(env or {})}
    done = subprocess.run(words, cwd=cwd, env=environment, input=stdin, capture_output=True, text=True, timeout=timeout)
    require(done.returncode == 0, f"{shlex.join(words)} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def free_ports(count: int) -> list[int]:
    """Distinct TCP ports that are free on 127.0.0.1."""
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [listener.getsockname()[1] for listener in listeners]
    for listener in listeners:
        listener.close()
    return ports


def wait_until(condition: Callable[[], object], what: str, timeout: float = 120, interval: float = 0.05) -> None:
    """Polls `condition` until it holds."""
    deadline = time.monotonic() + timeout
    while not condition():
        require(time.monotonic() < deadline, f"timed out waiting for {what}")
        time.sleep(interval)


def source_date(inputs: Inputs) -> int:
    """The time recorded in artifacts: `SOURCE_DATE_EPOCH`, or else that of the last commit."""
    return int(os.environ.get("SOURCE_DATE_EPOCH") or run("git", "log", "-1", "--format=%ct", cwd=inputs.root))


def write_tar(inputs: Inputs, tree: Path, file: IO[bytes] | gzip.GzipFile) -> None:
    """Archives the contents of `tree` in sorted order, with root as owner and fixed times. Modes are kept."""
    mtime = source_date(inputs)

    def normalize(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.uid, member.gid, member.uname, member.gname, member.mtime = 0, 0, "root", "root", mtime
        return member

    with tarfile.open(fileobj=file, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for path in sorted(tree.rglob("*")):
            archive.add(path, str(path.relative_to(tree)), recursive=False, filter=normalize)


def write_tar_gz(inputs: Inputs, tree: Path, target: Path) -> None:
    """Writes the archive of `write_tar` as a gzip file. Equal trees give equal bytes."""
    level = 0 if inputs.short else 6
    with target.open("wb") as file, gzip.GzipFile("", "wb", level, file, mtime=0) as compressed:
        write_tar(inputs, tree, compressed)
