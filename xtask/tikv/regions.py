"""Moves, splits and merges the regions of three stores, and kills each store, under the checked load."""

import itertools
import random
import time
import urllib.error
from collections import Counter
from typing import Any

from cluster.bank import Bank
from upgrade.load import ACCOUNTS
from upgrade.nodes import Node, wait_until

from .cluster import Cluster

ROUNDS = 12
ROWS = 3000
READS = (
    "SELECT COUNT(*), SUM(id), SUM(v) FROM test.fixed",
    "SELECT id FROM test.fixed IGNORE INDEX (v) WHERE v % 7 = 1 ORDER BY id DESC",
    "SELECT id, pad FROM test.fixed FORCE INDEX (v) WHERE v > 100 ORDER BY v, id",
    "SELECT v % 5, COUNT(*) FROM test.fixed GROUP BY 1 ORDER BY 1",
    f"SELECT id FROM test.fixed WHERE id IN ({', '.join(map(str, range(0, ROWS, 37)))}) ORDER BY id",
)


class Operators:
    """Asks PD for changes of regions, and counts those that have happened."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster, self.random = cluster, random.Random(seed)
        self.done: Counter[str] = Counter()

    def regions(self) -> list[Any]:
        return sorted(self.cluster.ask_pd("regions")["regions"], key=lambda region: region["start_key"])

    def await_replicas(self) -> None:
        def is_complete(region: Any) -> bool:
            voters = [peer for peer in region["peers"] if peer["role_name"] == "Voter"]
            return len(voters) == len(self.cluster.stores) and not region.get("pending_peers")

        wait_until("all replicas", lambda: all(map(is_complete, self.regions())))

    def transfer(self) -> None:
        region = self.random.choice(self.regions())
        followers = [peer["store_id"] for peer in region["peers"] if peer["id"] != region["leader"].get("id")]
        self._run("transfer-leader", region["id"], region_id=region["id"], to_store_id=self.random.choice(followers))

    def merge(self) -> None:
        source, target = self.random.sample(self.random.choice(list(itertools.pairwise(self.regions()))), 2)
        self._run("merge-region", target["id"], source_region_id=source["id"], target_region_id=target["id"])

    def split(self, node: Node) -> None:
        before = len(self.regions())
        node.sql(
            f"SPLIT TABLE test.accounts BY ({self.random.randrange(ACCOUNTS)})",
            f"SPLIT TABLE test.fixed BY ({self.random.randrange(ROWS)})",
            f"SPLIT TABLE test.fixed INDEX v BY ({self.random.randrange(ROWS)})",
        )
        self.done["split"] += max(0, len(self.regions()) - before)

    def _run(self, name: str, region_id: int, /, **arguments: int) -> None:
        try:
            self.cluster.ask_pd("operators", {"name": name, **arguments})
        except urllib.error.HTTPError:
            # PD refuses while the region has another operator.
            return

        def status() -> str:
            return str(self.cluster.ask_pd(f"operators/{region_id}")).partition(",")[0]

        wait_until(name, lambda: "RUNNING" not in status())
        self.done[name] += "SUCCESS" in status()


def regions(cluster: Cluster) -> None:
    nodes, operators = cluster.start_sql(2), Operators(cluster, seed=1)
    rows = ", ".join(f"({row}, {row * 7 % ROWS}, 'row {row}')" for row in range(ROWS))
    nodes[0].sql("CREATE TABLE test.fixed (id INT PRIMARY KEY, v INT, pad TEXT, KEY (v))")
    nodes[0].sql(f"INSERT INTO test.fixed VALUES {rows}")
    expected = [nodes[0].sql(read) for read in READS]

    def check_reads() -> None:
        """Each node still has the former regions in its cache."""
        for node, (read, result) in itertools.product(nodes, zip(READS, expected, strict=True)):
            assert node.sql(read) == result, f"{read} has changed on {node.name}"

    with Bank(nodes) as bank:
        operators.await_replicas()
        for node in itertools.islice(itertools.cycle(nodes), ROUNDS):
            operators.split(node)
            for change in (operators.transfer, operators.merge) * 2:
                change()
            check_reads()
            bank.await_progress()
        for store in cluster.stores:
            operators.await_replicas()
            store.kill()
            started = time.monotonic()
            check_reads()
            bank.await_progress()
            print(f"  progress {time.monotonic() - started:.1f} s after the loss of {store.name}", flush=True)
            nodes[0].sql("ALTER TABLE test.ledger ADD KEY amount (amount)", "ALTER TABLE test.ledger DROP KEY amount")
            cluster.start(store)
    print(f"  changes of regions: {dict(operators.done)}")
    assert all(operators.done[name] >= ROUNDS // 2 for name in ("split", "merge-region", "transfer-leader"))
