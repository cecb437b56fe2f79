"""Measures one workload on all systems, which take turns."""

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from .delay import round_trip_ms
from .lab import Lab, note
from .system import System
from .workloads import Outcome, Workloads


@dataclass(frozen=True)
class Run:
    per_second: float
    committed: int
    retries: int
    p95_ms: float
    # Until the other members had applied the run's commits. It does not count against `per_second`.
    backlog_seconds: float
    # Of all three servers, including the backlog.
    cpu_us_per_commit: float


@dataclass(frozen=True)
class Cell:
    workload: str
    delay_ms: int
    nodes: int
    clients: int
    runs: dict[str, list[Run]] = field(default_factory=dict)
    # Between two machines, during each system's warm-up.
    loaded_round_trip_ms: dict[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class Throughput:
    lab: Lab
    workloads: Workloads
    warm_up_seconds: int
    seconds: int
    turns: int

    def measure(self, cell: Cell, systems: list[System]) -> None:
        note(f"{cell.workload}: {cell.clients} clients on {cell.nodes} nodes, delay {cell.delay_ms} ms")
        for turn in range(self.turns):
            # Each turn begins with another system, so that none always follows the same one.
            first = turn % len(systems)
            for system in systems[first:] + systems[:first]:
                if turn == 0:
                    system.accept_writes(cell.nodes)
                    self._warm_up(cell, system)
                run = self._run(cell, system)
                cell.runs.setdefault(system.name, []).append(run)
                note(
                    f"  {system.name:9} {run.per_second:8.1f}/s, p95 {run.p95_ms:.2f} ms, {run.retries} retries, "
                    f"{run.cpu_us_per_commit:.0f} µs of CPU each, backlog {run.backlog_seconds:.1f} s"
                )

    def _warm_up(self, cell: Cell, system: System) -> None:
        if not self.warm_up_seconds:
            return
        with ThreadPoolExecutor() as pool:
            probe = pool.submit(round_trip_ms, self.lab.hosts[0], self.lab.hosts[1], self.warm_up_seconds)
            self._drive(cell, system, self.warm_up_seconds)
            cell.loaded_round_trip_ms[system.name] = probe.result()
        self._restore(cell, system)
        system.drain(system.members)

    def _run(self, cell: Cell, system: System) -> Run:
        cpu_before = system.cpu_seconds()
        outcome = self._drive(cell, system, self.seconds)
        ended = time.monotonic()
        system.drain(system.members)
        backlog_seconds = time.monotonic() - ended
        cpu_us = (system.cpu_seconds() - cpu_before) * 1e6 / outcome.committed
        self._restore(cell, system)
        system.await_quiet()
        per_second = outcome.committed / outcome.seconds
        return Run(per_second, outcome.committed, outcome.retries, outcome.p95_ms, backlog_seconds, cpu_us)

    def _drive(self, cell: Cell, system: System, seconds: int) -> Outcome:
        return self.workloads.run(cell.workload, system.members[: cell.nodes], cell.clients, seconds)

    def _restore(self, cell: Cell, system: System) -> None:
        if cell.workload == "oltp_delete":
            self.workloads.refill(system.members[0])
            system.drain(system.members)
