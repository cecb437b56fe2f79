"""Loads and runs sysbench's workloads and TPC-C, with the scripts of `bench oltp` and `bench tpcc`."""

import re
from dataclasses import dataclass

from ..nodes import WORKSPACE
from .lab import PASSWORD, Member, Sizes, output

SYSBENCH = [
    f"oltp_{name}"
    for name in "point_select read_only read_write write_only insert update_index update_non_index delete".split()
]
TPCC = "tpcc"
SCRIPTS = WORKSPACE / "xtask/measure/src/bench/workloads"
# Deadlocks, lock timeouts and write conflicts. Any other error ends the benchmark.
RETRIED = "1213,1205,1020,9007,8002,8022,8028"
REFILL_ROWS = 1000


@dataclass(frozen=True)
class Outcome:
    committed: int
    retries: int
    seconds: float
    p95_ms: float


@dataclass(frozen=True)
class Workloads:
    sizes: Sizes
    protocol: str | None

    def load(self, member: Member) -> None:
        if "sbtest" in self.sizes.databases:
            member.sql("CREATE DATABASE sbtest")
            self._call("oltp_read_write", [member], f"--threads={self.sizes.tables}", "prepare")
            for table in self._sysbench_tables():
                keys = member.sql(f"SELECT COUNT(*), MAX(id) FROM {table}")
                assert keys == ((self.sizes.rows, self.sizes.rows),), f"{table} has gaps on {member.name}: {keys}"
        if TPCC in self.sizes.databases:
            member.sql("CREATE DATABASE tpcc COLLATE utf8mb4_general_ci")
            self._call(TPCC, [member], "prepare")

    def run(self, workload: str, members: list[Member], clients: int, seconds: int) -> Outcome:
        report = self._call(workload, members, f"--threads={clients}", f"--time={seconds}", "run")

        def total(pattern: str) -> float:
            figures = re.findall(pattern, report)
            assert figures, f"unexpected report of sysbench:\n{report}"
            return sum(map(float, figures))

        if workload == TPCC:
            committed, retries = total(r"commits\t(\d+)"), total(r"retries\t(\d+)")
        else:
            committed, retries = total(r"transactions: +(\d+)"), total(r"ignored errors: +(\d+)")
        assert committed, f"{members[0].name} has committed nothing in {workload}"
        return Outcome(int(committed), int(retries), total(r"total time: +([\d.]+)"), total(r"percentile: +([\d.]+)"))

    def refill(self, member: Member) -> None:
        """Replaces what `oltp_delete` has removed, so that every run of every system finds the same keys."""
        for table in self._sysbench_tables():
            present = {key for (key,) in member.sql(f"SELECT id FROM {table} WHERE id <= {self.sizes.rows}")}
            keys = [key for key in range(1, self.sizes.rows + 1) if key not in present]
            rows = [f"({key}, {key}, '{key:0119}', '{key:059}')" for key in keys]
            batches = [",".join(rows[at : at + REFILL_ROWS]) for at in range(0, len(rows), REFILL_ROWS)]
            if batches:
                member.sql(*(f"INSERT INTO {table} VALUES {batch}" for batch in batches))

    def check_tpcc(self, member: Member) -> None:
        self._call(TPCC, [member], "check")

    def _sysbench_tables(self) -> list[str]:
        return [f"sbtest.sbtest{number}" for number in range(1, self.sizes.tables + 1)]

    def _call(self, workload: str, members: list[Member], *arguments: str) -> str:
        hosts, port, sizes = ",".join(member.host for member in members), members[0].sql_port, self.sizes
        if workload == TPCC:
            options = ["./tpcc.lua", f"--hosts={hosts}", f"--port={port}", f"--password={PASSWORD}", "--database=tpcc"]
            options += [f"--warehouses={sizes.warehouses}", f"--shrink={sizes.shrink}"]
            # With prepared statements on several nodes, Galera has committed only a part of a transaction.
            options += [f"--protocol={self.protocol or 'text'}"]
        else:
            options = [workload, f"--mysql-host={hosts}", f"--mysql-port={port}", "--mysql-db=sbtest"]
            options += ["--mysql-user=root", f"--mysql-password={PASSWORD}", f"--mysql-ignore-errors={RETRIED}"]
            options += [f"--tables={sizes.tables}", f"--table-size={sizes.rows}"]
            options += ["--db-ps-mode=disable"] if self.protocol == "text" else []
        report = output(["sysbench", *options, *arguments], SCRIPTS)
        # The exit status does not reflect all errors of a script.
        assert "FATAL" not in report, f"{workload} failed on {members[0].name}:\n{report}"
        return report
