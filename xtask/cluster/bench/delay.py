"""Delay between the machines. It uses separate links, so clients on the bridge are not affected."""

import itertools
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from upgrade.nodes import wait_until

from ..network import ip
from .lab import Host, Lab, output


@contextmanager
def delayed(lab: Lab, milliseconds: int) -> Iterator[str]:
    """Delays each packet between two machines, also on existing connections. Yields the name of the mechanism."""
    if not milliseconds:
        yield "none"
        return
    has_netem = _has_netem()
    with ExitStack() as cleanup:
        for (first, one), (second, other) in itertools.combinations(enumerate(lab.hosts), 2):
            ends = f"wire{first}{second}", f"wire{second}{first}"
            if has_netem:
                ip(f"link add name {ends[0]} type veth peer name {ends[1]}")
                cleanup.callback(ip, f"link delete {ends[0]}", prefix=one.enter)
            else:
                cleanup.enter_context(_wirefilter(lab.root, ends, milliseconds))
            for end, host, remote in ((ends[0], one, other), (ends[1], other, one)):
                ip(f"link set {end} netns {host.holder_pid}")
                if has_netem:
                    output(
                        [*host.enter, "tc", "qdisc", "add", "dev", end, "root", "netem", "delay", f"{milliseconds}ms"]
                    )
                ip(f"link set {end} up", f"route add {remote.address} dev {end} src {host.address}", prefix=host.enter)
        yield "netem" if has_netem else "wirefilter"


def round_trip_ms(source: Host | None, target: Host, seconds: float) -> float:
    """The median round trip from a machine, or from the clients."""
    probe = [sys.executable, "-IS", Path(__file__).with_name("probe.py"), target.address, seconds]
    return float(output([*(source.enter if source else ()), *probe]))


def _has_netem() -> bool:
    probe = ["unshare", "--net", "tc", "qdisc", "add", "dev", "lo", "root", "netem"]
    return subprocess.run(probe, capture_output=True).returncode == 0


@contextmanager
def _wirefilter(directory: Path, ends: tuple[str, str], milliseconds: int) -> Iterator[None]:
    """Connects two new TAP devices. They and their routes disappear with the process."""
    # The option cannot contain a URL, because a colon separates its two parts, but it can name a file with one.
    for end in ends:
        (directory / end).write_text(f"tap://{end}\n")
    command = ["wirefilter", f"--vde-plug={ends[0]}:{ends[1]}", f"--delay={milliseconds}"]
    quiet = subprocess.DEVNULL
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet) as process:

        def is_ready() -> bool:
            assert process.poll() is None, "wirefilter has exited; it needs access to /dev/net/tun"
            return set(ends) <= {name for _, name in socket.if_nameindex()}

        try:
            wait_until("wirefilter", is_ready, 0.01)
            yield
        finally:
            process.kill()
