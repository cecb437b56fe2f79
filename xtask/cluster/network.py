"""Machines as network namespaces on one bridge, inside a namespace that reaches nothing else."""

import os
import subprocess
import sys

from upgrade.nodes import wait_until

PREFIX = "10.54.0"
# The clients and the load balancer run on the bridge.
CLIENT_ADDRESS = f"{PREFIX}.254"
IS_ISOLATED = "TIDEWATER_CLUSTER_ISOLATED"


def isolate() -> None:
    """Runs this program again in new user and network namespaces, so that it needs no privileges."""
    if IS_ISOLATED not in os.environ:
        command = ["unshare", "--user", "--map-root-user", "--net", *sys.orig_argv]
        os.execvpe(command[0], command, {**os.environ, IS_ISOLATED: "1", "PATH": os.environ["PATH"] + ":/usr/sbin"})
    ip("link set lo up", "link add name lan type bridge", f"address add {CLIENT_ADDRESS}/24 dev lan", "link set lan up")


def ip(*commands: str, prefix: tuple[str, ...] = ()) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


class Machine:
    """A namespace with one address. It exists as long as its holder process."""

    def __init__(self, number: int) -> None:
        self.address, self.link = f"{PREFIX}.{number}", f"port{number}"
        self.holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE)
        namespace = f"/proc/{self.holder.pid}/ns/net"
        wait_until("a namespace", lambda: os.readlink(namespace) != os.readlink("/proc/self/ns/net"), 0.01)
        self.enter = ("nsenter", f"--net={namespace}")
        ip(f"link add name {self.link} type veth peer name eth0 netns {self.holder.pid}")
        ip(f"link set {self.link} master lan up")
        ip("link set lo up", f"address add {self.address}/24 dev eth0", "link set eth0 up", prefix=self.enter)

    def cut_off(self, others: list["Machine"]) -> None:
        """Drops packets to the others without an error, by sending them to a hardware address that nobody has."""
        entries = (f"neighbor replace {other.address} lladdr 02:00:00:00:00:00 dev eth0" for other in others)
        ip(*entries, prefix=self.enter)

    def reconnect(self) -> None:
        ip("neighbor flush dev eth0 nud permanent", prefix=self.enter)

    def remove(self) -> None:
        ip(f"link delete {self.link}")
        self.holder.communicate()
