"""Scenarios in which no commit may be lost."""

import json
import shutil
import time

import pymysql
from upgrade.nodes import Endpoint, wait_until

from .bank import Bank
from .nodes import Cluster

ACCESS_DENIED, DEADLOCK = 1045, 1213


def form(cluster: Cluster) -> None:
    started = time.monotonic()
    nodes = cluster.form()
    members = json.loads(nodes[0].run("cluster", "status", "--json"))["members"]
    assert [member["can_stop"]["safe"] for member in members] == [True] * 3, members
    nodes[2].sql("CREATE TABLE test.first (id INT PRIMARY KEY)", "INSERT INTO test.first VALUES (1)")
    print(f"  first replicated commit after {time.monotonic() - started:.1f} s")
    try:
        Endpoint("intruder", nodes[1].host, nodes[1].sql_port).connect()
        raise AssertionError("root logged in without a password")
    except pymysql.OperationalError as error:
        assert error.args[0] == ACCESS_DENIED, error
    token = nodes[0].printed(r"--join (\S+)")
    nodes[0].lose()
    assert nodes[1].sql("INSERT INTO test.first VALUES (2)", "SELECT COUNT(*) FROM test.first") == ((2,),)
    assert "is down" in nodes[1].run("cluster", "status", succeeds=False)
    nodes[1].run("cluster", "can-stop", succeeds=False)
    late = cluster.add_node()
    late.start("--join", token[:-3])
    late.printed(r"(token.*)")


def partition(cluster: Cluster) -> None:
    nodes = cluster.form()
    with Bank(nodes) as load:
        for node in nodes:
            others = [other for other in nodes if other is not node]
            load.await_progress()
            node.machine.cut_off([other.machine for other in others])
            node.await_unhealthy()
            load.await_progress()
            others[0].run("cluster", "can-stop", succeeds=False)
            node.machine.reconnect()
            node.await_ready()
            node.await_healthy_cluster()


def kill(cluster: Cluster) -> None:
    nodes = cluster.form()
    with Bank(nodes) as load:
        for victims in [*([node] for node in nodes), nodes]:
            load.await_progress()
            for node in victims:
                node.kill()
            if len(victims) == 1:
                load.await_progress()
            for node in victims:
                node.start()
            for node in victims:
                node.await_ready()
            nodes[0].await_healthy_cluster()


def replace(cluster: Cluster) -> None:
    """The first machine is lost, the second changes its address, and the third is removed while it runs."""
    first, second, third = cluster.form()
    with Bank([second]) as load:
        load.await_progress()
        first.lose()
        fourth = cluster.join(second)
        second.run("cluster", "remove", first.host)
        second.await_healthy_cluster()
        second.stop()
        second.move_to(cluster.add_machine())
        second.start()
        second.await_ready()
        fourth.await_healthy_cluster()
        load.await_progress()
        cluster.join(fourth)
        fourth.run("cluster", "remove", third.host)
        third.printed(r"(removed from)")
        fourth.await_healthy_cluster()
        fourth.kill()
        load.await_progress()


def stale(cluster: Cluster) -> None:
    """A node returns on an earlier copy of its directory while the only other node with all commits is down."""
    first, second, third = cluster.form()
    copy = cluster.root / "snapshot"
    with Bank([first]) as load:
        load.await_progress()
        third.stop()
        shutil.copytree(third.data, copy)
        third.start()
        third.await_ready()
        first.await_healthy_cluster()
        second.stop()
        load.await_progress()
        first.kill()
        third.kill()
        shutil.rmtree(third.data)
        copy.rename(third.data)
        second.start()
        third.start()
        third.printed(r"(is an older copy)")
        first.start()
        load.await_progress()
        third.lose()
        cluster.join(first)
        first.run("cluster", "remove", third.host)
        first.await_healthy_cluster()


def full_disk(cluster: Cluster) -> None:
    """A reserve above the size of the disk makes one node full. It must say so, and the others must go on writing."""
    first, second, third = cluster.form()
    with Bank([first, second]) as load:
        third.stop()
        third.start("--reserve-space=1PiB")
        wait_until("the report", lambda: "disk full" in third.health())
        first.run("cluster", "status", succeeds=False)
        load.await_progress()
        third.stop()
        third.start("--reserve-space=1GiB")
        third.await_ready()
        first.await_healthy_cluster()


def rolling(cluster: Cluster) -> None:
    nodes = cluster.form("--drain-wait=4s")
    with Bank([cluster.balance()], lifetime=1) as load:
        for node in nodes:
            load.await_progress()
            node.run("cluster", "can-stop", "--wait=5m")
            node.stop()
            load.await_progress()
            node.start()
            node.run("cluster", "status", "--wait=5m")
        load.await_progress()
    # The bookings deadlock by design.
    assert set(load.errors) <= {DEADLOCK}, f"statements failed: {load.errors}"
