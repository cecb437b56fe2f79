"""Nodes on their machines, started with the commands that the manual prints."""

import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

from upgrade.nodes import TIMEOUT_SECONDS, Endpoint, Node, wait_until

from .network import CLIENT_ADDRESS, PREFIX, Machine

WORKSPACE = Path(__file__).parents[2]
SQL_PORT, STATUS_PORT, BALANCER_PORT = 4000, 10080, 3306


def documented(page: str, language: str, word: str) -> str:
    """The first code block of a page that contains the word, with this network's addresses."""
    blocks = re.findall(rf"```{language}\n(.*?)```", (WORKSPACE / page).read_text(), re.DOTALL)
    return str(next(block for block in blocks if word in block)).replace("10.0.0.", f"{PREFIX}.")


class Member(Node):
    def __init__(self, cluster: "Cluster", number: int) -> None:
        super().__init__("serve", cluster.root / f"node-{number}.log", [], STATUS_PORT, SQL_PORT)
        self.cluster, self.data = cluster, cluster.root / f"node-{number}"
        self.move_to(cluster.add_machine())

    def move_to(self, machine: Machine) -> None:
        self.machine, self.host, self.prefix = machine, machine.address, machine.enter

    def start(self, *options: str) -> None:
        """Starts the node without waiting for it."""
        self.options = [f"--data={self.data}", *options, *self.cluster.key_options]
        self.spawn(self.cluster.program)

    def printed(self, pattern: str) -> str:
        """Waits for a line of the node's output, and returns the pattern's group."""

        def matches() -> list[str]:
            has_exited = self.process is None or self.process.poll() is not None
            found = re.findall(pattern, self.log.read_text(errors="replace"))
            assert found or not has_exited, f"{self.name} has exited"
            return found

        wait_until(f"{self.name} to print {pattern}", lambda: bool(matches()), 0.05)
        return matches()[-1]

    def run(self, *arguments: str, succeeds: bool = True) -> str:
        """Runs a command of the program on this node's machine and directory, and returns its output."""
        command = [
            *self.prefix,
            str(self.cluster.program),
            *arguments,
            f"--data={self.data}",
            *self.cluster.key_options,
        ]
        result = subprocess.run(command, capture_output=True, text=True, timeout=3 * TIMEOUT_SECONDS)
        output = result.stdout + result.stderr
        assert (result.returncode == 0) == succeeds, f"{shlex.join(arguments)} on {self.name}:\n{output}"
        return result.stdout or result.stderr

    def await_healthy_cluster(self) -> None:
        self.run("cluster", "status", f"--wait={TIMEOUT_SECONDS}s")

    def await_unhealthy(self) -> None:
        wait_until(f"{self.name} to report a problem", lambda: not self.is_ready())

    def lose(self) -> None:
        self.kill()
        shutil.rmtree(self.data)
        self.cluster.nodes.remove(self)


class Cluster:
    """Owns the machines, processes and files of one scenario. After a failure it prints the ends of the logs."""

    def __init__(self, program: Path, is_encrypted: bool) -> None:
        self.program, self.root = program, Path(tempfile.mkdtemp(prefix="tidewater-cluster-"))
        self.machines: list[Machine] = []
        self.nodes: list[Member] = []
        self.balancer: subprocess.Popen[bytes] | None = None
        self.password = ""
        self.key_options: list[str] = []
        if is_encrypted:
            (self.root / "master.key").write_text(os.urandom(32).hex())
            self.key_options = [f"--encryption-key-file={self.root / 'master.key'}"]

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        if self.balancer:
            self.balancer.kill()
            self.balancer.wait()
        for machine in self.machines:
            machine.remove()
        for log in sorted(self.root.glob("*.log")) if failure else []:
            print(f"--- {log.stem}", *log.read_text(errors="replace").splitlines()[-20:], sep="\n")
        shutil.rmtree(self.root)

    def add_machine(self) -> Machine:
        self.machines.append(Machine(len(self.machines) + 1))
        return self.machines[-1]

    def add_node(self) -> Member:
        self.nodes.append(Member(self, len(self.machines) + 1))
        self.nodes[-1].password = self.password
        return self.nodes[-1]

    def form(self, *options: str) -> list[Member]:
        """Runs the README's three commands, and waits until the cluster is healthy."""
        nodes, token = [self.add_node() for _ in range(3)], ""
        for node, line in zip(nodes, documented("README.md", "sh", "--new-cluster").splitlines(), strict=True):
            words = [token if word == "TOKEN" else word for word in shlex.split(line, comments=True)]
            assert words[:4] == ["tidewater", "serve", "--data", "data"], line
            node.start(*words[4:], *options)
            token = token or node.printed(r"--join (\S+)")
            node.password = self.password = nodes[0].printed(r"password: (\S+)")
        for node in nodes:
            node.printed(r"Node (\S+) is ready")
        nodes[0].await_healthy_cluster()
        return nodes

    def join(self, via: Member) -> Member:
        node = self.add_node()
        node.start("--join", via.run("cluster", "token").strip())
        node.await_ready()
        return node

    def balance(self) -> Endpoint:
        """Starts HAProxy with the manual's configuration."""
        configuration = self.root / "haproxy.cfg"
        configuration.write_text(documented("docs/operations/maintenance.md", "haproxy", "httpchk"))
        with (self.root / "haproxy.log").open("wb") as log:
            self.balancer = subprocess.Popen(["haproxy", "-db", "-n", "100", "-f", configuration], stderr=log)
        wait_until("HAProxy", lambda: f":{BALANCER_PORT:04X} " in Path("/proc/self/net/tcp").read_text())
        return Endpoint("HAProxy", CLIENT_ADDRESS, BALANCER_PORT, self.password)
