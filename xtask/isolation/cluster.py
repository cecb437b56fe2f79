"""A replicated cluster, and the faults that can make it lose locks."""

import random
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pymysql
from replication.servers import HOST, Lab, Server, free_port, wait_until

STORES = 3
# A lock that a leader transfer has dropped. PD balances leaders even when nothing fails.
LOST_LOCK = frozenset({8022})
# From "Client errors during failures" in the manual, without those of a stopped SQL node.
FAILURE_ERRORS = LOST_LOCK | {1205, 1412, 8002, 8027, 8028, 8501, 9001, 9002, 9004, 9005, 9006, 9007}
FAULT_INTERVAL_SECONDS = 0.3
KILL_INTERVAL_SECONDS = 5
DOWN_SECONDS = 1.5
READY = " is ready: "
HEALTHY_VOTERS = (
    "SELECT SUM(NOT is_learner AND status = 'NORMAL') FROM information_schema.tikv_region_peers GROUP BY region_id"
)


class ClusterLab(Lab):
    """Adds a cluster of one PD member, three stores and two SQL nodes."""

    def start_cluster(self) -> list[Server]:
        """Returns the SQL nodes when every store has a replica of every region."""
        self.pd = f"{HOST}:{free_port()}"
        self._start("pd", [self.program, "pd", "--data-dir", self.root / "pd", f"--client-urls=http://{self.pd}"])
        # Stores receive operators in the responses to their heartbeats.
        settings = self.root / "store.toml"
        settings.write_text('raftstore.pd-heartbeat-tick-interval = "1s"\nstorage.reserve-space = "0 B"\n')
        self.stores = []
        for name in (f"store-{number + 1}" for number in range(STORES)):
            addresses = [f"--addr={HOST}:{free_port()}", f"--status-addr={HOST}:0", f"--pd-endpoints={self.pd}"]
            files = [f"--config={settings}", f"--data-dir={self.root / name}"]
            self.stores.append(self._start(name, [self.program, "store", *files, *addresses]))
        node = ["sql", f"--host={HOST}", f"--path={self.pd}", "--status=0"]
        self.nodes = [self._start_sql(name, node) for name in ("sql-1", "sql-2")]
        self.wait_for_replicas()
        return self.nodes

    def wait_for_replicas(self) -> None:
        def are_complete() -> bool:
            with suppress(pymysql.OperationalError):
                return set(self.nodes[0].sql(HEALTHY_VOTERS)) == {(STORES,)}
            return False

        wait_until("replicas", are_complete, interval=1)

    @contextmanager
    def faults(self, databases: list[str]) -> Iterator[Counter[str]]:
        """Kills stores, and splits, merges and moves the regions of the last of `databases`. Yields their counts."""
        counts: Counter[str] = Counter()
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            tasks = [pool.submit(self._kill, stop, counts), pool.submit(self._schedule, stop, counts, databases)]
            try:
                yield counts
            finally:
                stop.set()
        for task in tasks:
            task.result()

    def _kill(self, stop: threading.Event, counts: Counter[str]) -> None:
        while not stop.wait(KILL_INTERVAL_SECONDS):
            store = random.choice(self.stores)
            if store.process.poll() is not None:
                raise RuntimeError(f"{store.name} has exited")
            store.kill()
            counts["kill"] += 1
            stop.wait(DOWN_SECONDS)
            self._restart(store)

    def _restart(self, store: Server) -> None:
        """Waits for the store to catch up, so that the next kill leaves a majority."""
        starts = store.log.read_text().count(READY)
        store.start()
        wait_until(store.name, lambda: store.log.read_text().count(READY) > starts)
        self.wait_for_replicas()

    def _schedule(self, stop: threading.Event, counts: Counter[str], databases: list[str]) -> None:
        stores = [row[0] for row in self.nodes[0].sql("SELECT store_id FROM information_schema.tikv_store_status")]
        while not stop.wait(FAULT_INTERVAL_SECONDS):
            with suppress(pymysql.OperationalError):
                regions = self.nodes[0].sql(f"SHOW TABLE {databases[-1]}.t REGIONS")
                position = random.randrange(len(regions))
                region, leader = regions[position][0], regions[position][4]
                operators = [
                    ["split-region", region, "--policy=scan"],
                    ["transfer-leader", region, random.choice([store for store in stores if store != leader])],
                    *([["merge-region", region, regions[position - 1][0]]] if position else []),
                ]
                operator = random.choice(operators)
                command = [self.program, "ctl", f"--pd=http://{self.pd}", "operators", "add", *map(str, operator)]
                # PD refuses an operator while the region has another one.
                counts[operator[0]] += subprocess.run(command, capture_output=True).returncode == 0
