"""How MPP divides the work of a suite among columnar stores.

The processes share one machine, so the measure is the CPU time of the busiest store and not elapsed time. One store
holds the rows. Every columnar store has a replica of every table, so the result does not depend on PD's balancing.
"""

import os
import shutil
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from comparison import Comparison, open_duckdb
from options import Options
from servers import SETTLING_SECONDS, Client, Process
from suites import Duck, Suite

# Balancing would move replicas to new stores just before a higher count brings them back.
PD_SETTINGS = (
    "[schedule]\nstore-limit = 6000\nmerge-schedule-limit = 0\nregion-schedule-limit = 0\nlow-space-ratio = 0.99\n"
)
STORE_SETTINGS = "[raftstore]\nreplicated = false\n"


class Cluster:
    def __init__(self, options: Options, folder: Path, processes: ExitStack) -> None:
        self.program, self.folder, self.processes = options.program, folder, processes
        place = ["--data-dir", folder / "pd", "--client-urls", "http://127.0.0.1:{port}"]
        self.pd = f"127.0.0.1:{self._start('pd', PD_SETTINGS, 'pd', '--max-replicas', 1, *place).port}"
        self.row_store = self._start_store("rows")
        self.sql = self.start_sql("sql")
        self.columnar_stores: list[Process] = []

    def start_sql(self, name: str) -> Process:
        return self._start(name, "", "sql", "--path", self.pd, "--port", "{port}", "--status", "{status}")

    def grow(self, count: int) -> None:
        for number in range(len(self.columnar_stores), count):
            self.columnar_stores.append(self._start_store(f"columnar-{number}", "--labels", "engine=columnar"))

    def _start_store(self, name: str, *options: str) -> Process:
        addresses = ["--addr", "127.0.0.1:{port}", "--status-addr", "127.0.0.1:{status}", "--pd", self.pd]
        return self._start(name, STORE_SETTINGS, "store", "--data-dir", self.folder / name, *addresses, *options)

    def wait_until_idle(self, seconds: float) -> None:
        for store in [self.row_store, *self.columnar_stores]:
            store.wait_until_idle(seconds)

    def _start(self, name: str, settings: str, *arguments: object) -> Process:
        file = self.folder / f"{name}.toml"
        file.write_text(settings)
        return self.processes.enter_context(Process(file.with_suffix(".log"), self.program, *arguments, "-C", file))

    def counters(self) -> list[float]:
        return [
            self.sql.metric("tidewater_mpp_queries_total"),
            self.sql.metric("tidewater_mpp_fallbacks_total"),
            sum(store.metric("tidewater_mpp_exchange_bytes_total") for store in self.columnar_stores) / 2**20,
            *(process.cpu_seconds() for process in [self.sql, self.row_store, *self.columnar_stores]),
        ]


def link_or_copy(source: str, target: str) -> None:
    """Clusters share their immutable files."""
    (os.link if source.endswith((".sst", ".col")) else shutil.copy2)(source, target)


def prepare(suite: Suite, options: Options, duck: Duck, folder: Path, count: int) -> Path:
    """Returns the directory of a loaded cluster with `count` columnar stores. It grows from a copy of a smaller one."""
    *smaller, target = (folder / f"stores-{number}" for number in range(count + 1))
    if target.exists():
        return target
    unfinished = folder / "unfinished"
    shutil.rmtree(unfinished, ignore_errors=True)
    if source := next(filter(Path.exists, reversed(smaller)), None):
        shutil.copytree(source, unfinished, copy_function=link_or_copy)
    unfinished.mkdir(exist_ok=True)
    with ExitStack() as processes:
        cluster = Cluster(options, unfinished, processes)
        if not source:
            suite.load(duck, Client(cluster.sql.port))
            cluster.wait_until_idle(SETTLING_SECONDS)
        cluster.grow(count)
        cluster.wait_until_idle(3)
        Client(cluster.sql.port, suite.name).set_replicas(count)
        cluster.wait_until_idle(SETTLING_SECONDS)
    return unfinished.rename(target)


def run(suite: Suite, options: Options, folder: Path) -> list[str]:
    options = replace(options, settings=["tidb_enforce_mpp = ON", *options.settings])
    folder.mkdir(parents=True, exist_ok=True)
    with open_duckdb(suite, options, folder) as duck:
        comparison = Comparison(suite, options, duck)
        print("CPU seconds and exchanged data for one run of all queries\n")
        print("| stores | busiest store | all stores | row store | SQL node | MiB | MPP plans | fallbacks |")
        print("| --- " * 8 + "|")
        for count in sorted(options.stores):
            phase = f"stores-{count}"
            with ExitStack() as processes:
                cluster = Cluster(options, prepare(suite, options, duck, folder, count), processes)
                cluster.grow(count)
                Client(cluster.sql.port, suite.name).set_replicas(count)
                # This run fills the caches.
                comparison.explain(phase, cluster.sql, list(comparison.measure(phase, cluster.sql, 1)))
                cluster.wait_until_idle(1)
                before = cluster.counters()
                comparison.measure(phase, cluster.sql, options.runs)
                used = [(new - old) / options.runs for new, old in zip(cluster.counters(), before, strict=True)]
            plans, fallbacks, mib, sql, rows, *stores = used
            figures = " | ".join(f"{figure:.2f}" for figure in (max(stores), sum(stores), rows, sql, mib))
            print(f"| {count} | {figures} | {plans:g} | {fallbacks:g} |")
            if not plans:
                comparison.failures.append(f"{phase}: no query used MPP")
    return comparison.failures
