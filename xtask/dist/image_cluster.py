"""Tests of a cluster whose containers have the commands and probes that the Compose file or the chart renders."""

from dataclasses import dataclass
from functools import partial
from typing import Any

from .image_runtime import Container, Runtime
from .tools import wait_until

DATA = "/var/lib/mysql"
ADMINISTER = ["--data", f"{DATA}/tidewater"]


@dataclass(frozen=True)
class Node:
    """How an orchestrator runs one node. A probe is a command, or the port and path of an HTTP request."""

    name: str
    command: list[str]
    env: dict[str, str]
    user: str
    probes: list[list[Any]]
    before_stop: list[str]


class Cluster:
    """Three nodes with the database `shop`. A restarted node keeps its name and volume, but not its address."""

    def __init__(self, runtime: Runtime, nodes: list[Node]) -> None:
        self.runtime, self.nodes = runtime, nodes
        self.volumes = [runtime.volume(mode=0o777) for _ in nodes]
        self.scripts = runtime.volume({"1.sql": "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (0);"})
        self.containers: dict[int, Container] = {}
        self.rows = 1

    def start(self, index: int) -> Container:
        node, mounts = self.nodes[index], {DATA: self.volumes[index], "/docker-entrypoint-initdb.d": self.scripts}
        self.containers[index] = Container(self.runtime, node.env, node.command, mounts, node.user, node.name)
        return self.containers[index]

    def probe(self, index: int) -> list[bool]:
        container = self.containers[index]
        return [
            container.responds(*probe) if isinstance(probe[0], int) else container.execute(*probe).returncode == 0
            for probe in self.nodes[index].probes
        ]

    def is_ready(self, index: int) -> bool:
        return all(self.probe(index))

    def write(self, *indexes: int) -> None:
        """Each node must become ready, and then see all earlier rows and add one."""
        for index in indexes:
            container = self.containers[index].wait_for()
            wait_until(partial(self.is_ready, index), "the probes", interval=0.5)
            password = self.nodes[index].env["MYSQL_ROOT_PASSWORD"]
            container.query(f"INSERT INTO shop.t VALUES ({self.rows})", "root", password)
            self.rows += 1
            rows = container.query("SELECT COUNT(*), 'a' = 'A' FROM shop.t", "root", password)
            container.expect(rows == [(self.rows, 1)], f"expected {self.rows} rows, found {rows}")

    def wait_for_copies(self, index: int) -> None:
        self.containers[index].output("tidewater", "cluster", "status", *ADMINISTER, "--wait=200s")


def test(runtime: Runtime, nodes: list[dict[str, Any]]) -> None:
    cluster = Cluster(runtime, [Node(**node) for node in nodes])
    first = cluster.start(0)
    cluster.start(1)
    first.wait_for("waiting for the peers")
    first.expect(not any(cluster.probe(0)), "a probe passed before the cluster existed")
    cluster.start(2)
    cluster.write(0, 1, 2)
    first.expect("TW1." not in first.log, "the log has a token")
    print("  formation", flush=True)

    cluster.wait_for_copies(0)
    first.kill()
    cluster.write(1, 2)
    cluster.start(0)
    cluster.write(0)
    cluster.wait_for_copies(0)
    print("  loss of a process", flush=True)

    for index, container in cluster.containers.items():
        if cluster.nodes[index].before_stop:
            container.output(*cluster.nodes[index].before_stop)
    for container in cluster.containers.values():
        container.terminate()
    for container in cluster.containers.values():
        container.wait_for_stop()
    # An orchestrator withdraws the names of stopped containers.
    runtime.names.clear()
    last = cluster.start(2).wait_for("memory limit")
    last.expect(not any(cluster.probe(2)), "a probe passed without a majority")
    cluster.start(1)
    cluster.write(1, 2)
    cluster.start(0)
    cluster.write(0, 1, 2)
    cluster.wait_for_copies(0)
    print("  restart of all nodes at new addresses", flush=True)

    for container in cluster.containers.values():
        container.kill()
    cluster.volumes[0] = runtime.volume(mode=0o777)
    first = cluster.start(0).wait_for("waiting for the peers")
    cluster.start(1)
    cluster.start(2)
    cluster.write(1, 2)
    first.fails_with("tidewater cluster remove")
    first.expect("Initializing" not in first.log, "the first node began a second cluster")
    # The lost node counts as running until its lease has expired.
    remove = ["tidewater", "cluster", "remove", cluster.nodes[0].name, *ADMINISTER]
    wait_until(lambda: cluster.containers[1].execute(*remove).returncode == 0, "the removal", interval=2)
    cluster.start(0)
    cluster.write(0)
    cluster.wait_for_copies(0)
    print("  loss of the first node's volume", flush=True)
