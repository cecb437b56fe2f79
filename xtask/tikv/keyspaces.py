"""Databases that share a cluster, and backups between them."""

import subprocess

from cluster.bank import Bank
from upgrade.nodes import Node, wait_until

from .cluster import Cluster
from .keys import Keys, keyspace_prefix, table_prefix
from .scenarios import error_code

CHECKSUM = "CHECKSUM TABLE test.accounts, test.ledger, test.bookings"


def keyspaces(cluster: Cluster) -> None:
    """Three databases with equal table IDs run the load at once. One is then copied, and loses a table."""
    options = {name: cluster.create_keyspace(name) for name in ("shop", "bank", "copy")}
    (shop,), (bank,) = cluster.start_sql(1, options["shop"]), cluster.start_sql(1, options["bank"])
    (outside,) = cluster.start_sql(1)
    with Bank([shop]) as first, Bank([bank]) as second, Bank([outside]) as third:
        for load in (first, second, third):
            load.await_progress()
        shop.sql("ALTER TABLE test.ledger ADD KEY amount (amount)", "CREATE TABLE test.only_here (id INT)")
        cluster.stores[0].kill()
        cluster.start(cluster.stores[0])
        for load in (first, second, third):
            load.await_progress()
    assert error_code(bank, "TABLE test.only_here") == error_code(outside, "TABLE test.only_here") == 1146

    pd, directory = f"--pd={cluster.pd_addresses[0]}", cluster.root / "backup"
    subprocess.run([cluster.programs.tidewater, "backup", pd, options["shop"], "--to", directory], check=True)
    subprocess.run([cluster.programs.tidewater, "restore", pd, options["copy"], "--from", directory], check=True)
    (copy,) = cluster.start_sql(1, options["copy"])
    assert copy.sql(CHECKSUM) == shop.sql(CHECKSUM)

    check_removal(cluster, shop, copy, outside)


def check_removal(cluster: Cluster, shop: Node, copy: Node, outside: Node) -> None:
    """A dropped table disappears from its keyspace, but not from the copy, where it has the same ID."""
    keys, expected = Keys(cluster), copy.sql(CHECKSUM)
    ((table_id,),) = shop.sql("SELECT tidb_table_id FROM information_schema.tables WHERE table_name = 'ledger'")
    prefix = keyspace_prefix(cluster.keyspace_id("shop")) + table_prefix(table_id)
    assert keys.count(prefix)
    shop.sql("DROP TABLE test.ledger")
    for node in (shop, copy, outside):
        node.sql("SET GLOBAL tidb_gc_life_time = '5s'", "SET GLOBAL tidb_gc_run_interval = '10s'")
    wait_until("the removal of the table", lambda: not keys.count(prefix))
    assert copy.sql(CHECKSUM, "ADMIN CHECK TABLE test.ledger", CHECKSUM) == expected
