"""Scenarios that lose a majority, and follow the manual's procedures."""

import re
import shutil
from collections.abc import Callable
from datetime import datetime

from .bank import Bank
from .nodes import Cluster, Member


def recover(node: Member, *arguments: str) -> str:
    """Checks that showing the plan changes no file, applies it, and returns it."""

    def files() -> dict[str, int]:
        return {str(path): hash(path.read_bytes()) for path in node.data.rglob("*") if path.is_file()}

    before = files()
    plan = node.run("recover", *arguments)
    assert files() == before, "showing the plan changed the directory"
    node.run("recover", *arguments, "--apply")
    return plan


def lose_nodes(cluster: Cluster) -> None:
    """Two of three nodes are lost, after they have committed without the third."""
    first, second, survivor = cluster.form()
    with Bank([first]) as load:
        for _ in range(5):
            load.await_progress()
        # Regions are not cut off at the same instant, so a transfer in progress could survive in part.
        with load.transfers_paused():
            survivor.machine.cut_off([first.machine, second.machine])
            # Leaders send several appends without waiting for an acknowledgment.
            for node in (first, second):
                node.machine.cut_off([survivor.machine])
        load.await_progress()
        first.lose()
        second.lose()
        load.stopped.set()
        survivor.stop()
        survivor.machine.reconnect()
        plan = recover(survivor, "node")
        for table, commits in load.acknowledged.items():
            times = re.findall(rf"test\.{table}\b.*commits after (\S+) may be missing", plan)
            horizon = min(datetime.fromisoformat(time).timestamp() for time in times)
            load.acknowledged[table] = {row: time for row, time in commits.items() if time <= horizon}
            print(f"  {len(commits) - len(load.acknowledged[table])} of {len(commits)} rows of {table} may be missing")
        survivor.start()
        survivor.await_ready()
        survivor.run("recover", "tables", "--apply")
        load.nodes = [cluster.join(survivor), cluster.join(survivor)]
        survivor.await_healthy_cluster()
        survivor.lose()


def lose_members(cluster: Cluster, count: int, repair: Callable[[list[Member]], object]) -> None:
    nodes = cluster.form()
    with Bank(nodes) as load:
        load.await_progress()
        for node in nodes:
            node.kill()
        for node in nodes[:count]:
            shutil.rmtree(node.data / "pd")
        repair(nodes)
        for node in nodes:
            node.start()
        for node in nodes:
            node.await_ready()
        nodes[0].await_healthy_cluster()
        load.await_progress()


def lose_pd_majority(cluster: Cluster) -> None:
    lose_members(cluster, 2, lambda nodes: recover(nodes[-1], "pd-member"))


def lose_pd(cluster: Cluster) -> None:
    def rebuild(nodes: list[Member]) -> None:
        for node in nodes:
            node.run("recover", "report", f"--to={node.data}.report")
        recover(nodes[0], "pd", *(f"--report={node.data}.report" for node in nodes))

    lose_members(cluster, 3, rebuild)
