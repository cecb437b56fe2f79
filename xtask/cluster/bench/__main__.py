"""Starts or finds the clusters, verifies them, measures them in turn, and checks their data."""

import argparse
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from .. import network
from . import failover
from .delay import delayed, round_trip_ms
from .lab import PASSWORD, Lab, Process, note
from .options import parse
from .peers import Galera, GroupReplication
from .report import Network, Report
from .system import System
from .throughput import Cell, Throughput
from .tidewater import Tidewater
from .workloads import TPCC, Workloads

PROBE_SECONDS = 0.5


class Benchmark:
    def __init__(self, lab: Lab, options: argparse.Namespace) -> None:
        self.lab, self.options = lab, options
        self.workloads = Workloads(lab.sizes, options.protocol)
        systems = [Tidewater(lab, options.program), Galera(lab), GroupReplication(lab, options.mysqld)]
        self.systems = [system for system in systems if system.name in options.systems]
        timing = {name: getattr(options, name) for name in ("warm_up", "seconds", "turns")}
        self.report = Report({**asdict(lab.sizes), "protocol": options.protocol or "default", **timing})

    def set_up(self) -> None:
        self._on_each(self._set_up)
        for system in self.systems:
            self.report.systems[system.name] = system.verify()
            system.await_quiet()
            for member in system.members:
                note(f"{member.name}: {member.host}:{member.sql_port}, process {member.process.pid}, log {member.log}")
        owner = Process(self.lab.root / "owner").pid
        note(f"Clients run under `nsenter -t {owner} -U -n --preserve-credentials`, as root with password {PASSWORD}.")

    def measure(self) -> None:
        try:
            for delay_ms in self.options.delays:
                self._measure_throughput(delay_ms)
            if "failover" in self.options.parts:
                self._measure_failover()
            if not self.options.skip_checks:
                self._on_each(self._check)
        finally:
            # An error must not discard the completed measurements.
            print(self.report.markdown(), end="")
            if self.options.json:
                self.options.json.write_text(self.report.json())
            if self.options.markdown:
                self.options.markdown.write_text(self.report.markdown())
        if any(turn.lost for turns in self.report.failovers.values() for turn in turns):
            sys.exit("acknowledged writes were lost")

    def _on_each(self, work: Callable[[System], None]) -> None:
        """Does untimed work on all systems at once."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(work, self.systems))

    def _set_up(self, system: System) -> None:
        started = time.monotonic()
        if system.name in self.options.reload or not system.is_formed():
            system.recreate(self.workloads.load)
            note(f"{system.name}: formed and loaded in {time.monotonic() - started:.0f} s")
        else:
            system.resume()

    def _measure_throughput(self, delay_ms: int) -> None:
        options, hosts = self.options, self.lab.hosts
        placements = [(workload, 1) for workload in options.workloads if "sysbench" in options.parts]
        placements += [(TPCC, nodes) for nodes in options.nodes if "tpcc" in options.parts]
        if not placements:
            return
        throughput = Throughput(self.lab, self.workloads, options.warm_up, options.seconds, options.turns)
        with delayed(self.lab, delay_ms) as mechanism:
            trips = [round_trip_ms(source, hosts[1], PROBE_SECONDS) for source in (hosts[0], None)]
            note(f"delay {delay_ms} ms: round trip {trips[0]:.2f} ms between nodes, {trips[1]:.2f} ms from clients")
            assert trips[0] >= delay_ms, "the delay has no effect"
            self.report.networks[delay_ms] = Network(mechanism, *trips)
            for workload, nodes in placements:
                for clients in dict.fromkeys(max(clients, nodes) for clients in options.clients):
                    cell = Cell(workload, delay_ms, nodes, clients)
                    throughput.measure(cell, self.systems)
                    self.report.cells.append(cell)

    def _measure_failover(self) -> None:
        note("failover")
        for _ in range(self.options.turns):
            for system in self.systems:
                result = failover.measure(system, self.options.warm_up)
                self.report.failovers.setdefault(system.name, []).append(result)

    def _check(self, system: System) -> None:
        system.verify()
        names = """SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables
            WHERE table_schema IN ('sbtest', 'tpcc', 'failover')"""
        system.compare_members([name for (name,) in system.members[0].sql(names)])
        self.report.checks.append(f"{system.name}: the three members hold the same data.")
        if "tpcc" in self.options.parts:
            self.workloads.check_tpcc(system.members[0])
            self.report.checks.append(f"{system.name}: the consistency conditions of TPC-C hold.")


def main() -> None:
    options = parse()
    for stop in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(stop, signal.default_int_handler)
    if options.attach:
        lab = Lab.attach(options.attach.absolute())
        if missing := set(options.sizes.databases) - set(lab.sizes.databases):
            sys.exit(f"the kept clusters have no database {missing.pop()}; select other --parts")
        run(lab, options)
        return
    network.isolate()
    if options.keep:
        options.keep.mkdir(parents=True)
    root = options.keep or Path(tempfile.mkdtemp(prefix="tidewater-bench-"))
    with Lab.create(root.absolute(), options.sizes) as lab:
        run(lab, options)


def run(lab: Lab, options: argparse.Namespace) -> None:
    benchmark = Benchmark(lab, options)
    benchmark.set_up()
    if options.keep:
        note(f"Ready. Measure with --attach {lab.root}. SIGINT or SIGTERM removes the clusters.")
        with suppress(KeyboardInterrupt):
            signal.pause()
    else:
        benchmark.measure()


if __name__ == "__main__":
    main()
