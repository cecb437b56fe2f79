"""What columnar replicas cost transactions: sysbench writes with a replica, and point selects beside a scan."""

import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import geometric_mean, median

from options import Options
from servers import SETTLING_SECONDS, Client, Process, standalone

# Inserts come last, because they make the tables of the two databases differ in size.
WRITE_WORKLOADS = ("oltp_update_non_index", "oltp_write_only", "oltp_insert")
PLAIN, COLUMNAR = "without_replica", "with_replica"
SCAN = "SELECT SQL_NO_CACHE k % 100, COUNT(*), MAX(pad) FROM sbtest1 WHERE c LIKE '%12%' GROUP BY 1"


@dataclass(frozen=True)
class Sysbench:
    options: Options
    server: Process

    def call(self, database: str, workload: str, clients: int, action: str = "run") -> str:
        settings = {
            "mysql-host": "127.0.0.1",
            "mysql-port": self.server.port,
            "mysql-user": "root",
            "mysql-db": database,
            "tables": self.options.tables,
            "table-size": self.options.rows,
            "time": self.options.seconds,
            "threads": clients,
            "percentile": 99,
            # The default distribution changes few distinct rows, which is the easy case for a replica.
            "rand-type": "uniform",
        }
        flags = (f"--{name}={value}" for name, value in settings.items())
        done = subprocess.run(["sysbench", workload, *flags, action], capture_output=True, text=True, check=False)
        if done.returncode:
            raise ChildProcessError(f"sysbench failed:\n{done.stdout}{done.stderr}")
        return done.stdout

    def figure(self, name: str, database: str, workload: str, clients: int) -> float:
        return float(re.findall(rf"{name}:\s+([\d.]+)", self.call(database, workload, clients))[0])

    def compare_writes(self, workload: str, clients: int) -> float:
        """The CPU time includes the background work that follows a run."""
        count, cpu = {PLAIN: 0.0, COLUMNAR: 0.0}, {PLAIN: 0.0, COLUMNAR: 0.0}
        for turn in range(self.options.turns):
            for database in (COLUMNAR, PLAIN) if turn % 2 else (PLAIN, COLUMNAR):
                before = self.server.cpu_seconds()
                count[database] += self.figure("transactions", database, workload, clients)
                self.server.wait_until_idle(0.3)
                cpu[database] += self.server.cpu_seconds() - before
        seconds, ratio = self.options.seconds * self.options.turns, count[COLUMNAR] / count[PLAIN]
        cells = (f"{count[name] / seconds:.0f} | {cpu[name] / count[name] * 1e6:.0f}" for name in count)
        print(f"| {workload} | {clients} | {' | '.join(cells)} | {ratio:.2f} |")
        return ratio

    def compare_latency(self, clients: int) -> None:
        scanner = Client(self.server.port, COLUMNAR)
        scanner.run("SET tidb_isolation_read_engines = 'tiflash'")
        point_selects = ("99th percentile", COLUMNAR, "oltp_point_select", clients)
        idle, busy, scans = [], [], 0
        for _ in range(self.options.turns):
            idle.append(self.figure(*point_selects))
            with ThreadPoolExecutor(1) as pool:
                running = pool.submit(self.figure, *point_selects)
                while not running.done():
                    scanner.run(SCAN)
                    scans += 1
            busy.append(running.result())
        print(f"| {clients} | {median(idle):.2f} | {median(busy):.2f} | {scans} | {median(busy) / median(idle):.2f} |")


def run(options: Options, folder: Path) -> None:
    with standalone(options.program, folder) as server:
        sysbench = Sysbench(options, server)
        for database in (PLAIN, COLUMNAR):
            Client(server.port).run(f"CREATE DATABASE {database}")
            sysbench.call(database, "oltp_read_write", 1, "prepare")
        Client(server.port, COLUMNAR).set_replicas(1)
        server.wait_until_idle(SETTLING_SECONDS)
        print("| clients | point select p99 ms | beside a scan | scans | ratio |\n" + "| --- " * 5 + "|")
        for clients in options.clients:
            sysbench.compare_latency(clients)
        print("\n| workload | clients | tps | CPU µs | tps with a replica | CPU µs | ratio |\n" + "| --- " * 7 + "|")
        ratios = [sysbench.compare_writes(name, clients) for name in WRITE_WORKLOADS for clients in options.clients]
        print(f"geometric mean of the ratios: {geometric_mean(ratios):.2f}")
