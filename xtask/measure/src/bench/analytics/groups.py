"""Resource groups: isolation of a high priority from scans, and the accuracy of a rate over two SQL nodes."""

import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from threading import Event

from htap import SCAN, Sysbench
from mpp import Cluster
from options import Options
from servers import Client, Process, standalone, wait_until

DATABASE = "shared"
SCANS = 32
RATE = 500


def prepare(options: Options, server: Process) -> Sysbench:
    sysbench, client = Sysbench(options, server), Client(server.port)
    client.run(f"CREATE DATABASE {DATABASE}")
    sysbench.call(DATABASE, "oltp_read_write", 1, "prepare")
    for table in range(1, options.tables + 1):
        client.run(f"ANALYZE TABLE {DATABASE}.sbtest{table}")
    client.run("CREATE RESOURCE GROUP orders PRIORITY = HIGH")
    client.run("CREATE RESOURCE GROUP reports PRIORITY = LOW")
    client.run("ALTER USER root RESOURCE GROUP orders")
    server.wait_until_idle()
    return sysbench


def usage(admin: Client, group: str, value: str) -> float:
    table = "information_schema.cluster_resource_group_usage"
    return admin.number(f"SELECT SUM({value}) FROM {table} WHERE name = '{group}'")


@contextmanager
def scanning(admin: Client, port: int) -> Iterator[None]:
    stop, before = Event(), usage(admin, "reports", "statements")

    def scan(client: Client) -> None:
        client.run("SET RESOURCE GROUP reports")
        while not stop.is_set():
            client.run(SCAN)

    with ThreadPoolExecutor(SCANS) as pool:
        running = pool.map(scan, [Client(port, DATABASE) for _ in range(SCANS)])
        try:
            wait_until("the scans to start", lambda: usage(admin, "reports", "statements") >= before + SCANS, 60)
            yield
        finally:
            stop.set()
            list(running)


def throughput_and_p99(sysbench: Sysbench, workload: str, clients: int) -> list[float]:
    report = sysbench.call(DATABASE, workload, clients)
    return [float(re.findall(rf"{label}([\d.]+)", report)[0]) for label in (r"transactions:.*\(", r"percentile:\s+")]


def compare_priorities(name: str, sysbench: Sysbench, workload: str, clients: int) -> None:
    admin, turns = Client(sysbench.server.port), []
    for _ in range(sysbench.options.turns):
        alone = throughput_and_p99(sysbench, workload, clients)
        with scanning(admin, sysbench.server.port):
            turns.append(alone + throughput_and_p99(sysbench, workload, clients))
    tps, p99, busy_tps, busy_p99 = map(median, zip(*turns, strict=True))
    print(
        f"| {name} | {workload} | {clients} | {tps:.0f} | {busy_tps:.0f} | {busy_tps / tps:.2f} "
        f"| {p99:.2f} | {busy_p99:.2f} | {busy_p99 / p99:.2f} |"
    )


def measure_rate(options: Options, admin: Client, workload: str, loads: dict[Process, int]) -> None:
    """Includes the initial burst, and the time in which the nodes learn of each other's demand."""

    def seconds_of_run(node: Process) -> float:
        return Sysbench(options, node).figure("total time", DATABASE, workload, loads[node])

    before = usage(admin, "orders", "read_ru + write_ru")
    with ThreadPoolExecutor() as pool:
        seconds = max(pool.map(seconds_of_run, [node for node, clients in loads.items() if clients]))
    rate = (usage(admin, "orders", "read_ru + write_ru") - before) / seconds
    print(f"| {workload} | {' and '.join(map(str, loads.values()))} | {RATE} | {rate:.0f} | {rate / RATE:.2f} |")


def run(options: Options, folder: Path) -> None:
    print(f"| server | workload | clients | tps | beside {SCANS} scans | ratio | p99 ms | beside scans | ratio |")
    print("| --- " * 9 + "|")
    with standalone(options.program, folder) as server:
        sysbench = prepare(options, server)
        for workload in ("oltp_point_select", "oltp_read_write"):
            for clients in options.clients:
                compare_priorities("standalone", sysbench, workload, clients)
    with ExitStack() as processes:
        cluster = Cluster(options, folder, processes)
        nodes, sysbench = [cluster.sql, cluster.start_sql("sql-2")], prepare(options, cluster.sql)
        cluster.wait_until_idle(1)
        for clients in options.clients:
            compare_priorities("cluster", sysbench, "oltp_point_select", clients)
        admin = Client(cluster.sql.port)
        admin.run("SET RESOURCE GROUP default")
        admin.run(f"ALTER RESOURCE GROUP orders RU_PER_SEC = {RATE}")
        print("\n| workload | clients on two nodes | RU_PER_SEC | measured | ratio |\n" + "| --- " * 5 + "|")
        for workload, *counts in [("oltp_point_select", 8, 8), ("oltp_point_select", 8, 0), ("oltp_read_write", 4, 1)]:
            measure_rate(options, admin, workload, dict(zip(nodes, counts, strict=True)))
