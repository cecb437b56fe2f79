"""Scenarios with two SQL nodes."""

import itertools
import threading
import time

import pymysql
from cluster.bank import Bank
from upgrade.nodes import Node, wait_until

from .cluster import Cluster, read_page
from .keys import Keys, meta_key, table_prefix

# Long enough for requests to fail and for locks to expire.
OUTAGE_SECONDS = 4
ROWS = 50
UPDATES = 300
SCHEMA_CHANGES = (
    "ALTER TABLE test.ledger ADD INDEX by_payee (payee, amount)",
    "ALTER TABLE test.accounts ADD COLUMN note VARCHAR(20) NOT NULL DEFAULT 'none'",
    "ALTER TABLE test.accounts ADD UNIQUE INDEX by_note (note, id)",
    "ALTER TABLE test.ledger MODIFY amount DECIMAL(10, 2)",
    "ALTER TABLE test.bookings ADD UNIQUE INDEX once (slot)",
    "ALTER TABLE test.ledger PARTITION BY HASH (id) PARTITIONS 3",
    "ALTER TABLE test.accounts DROP INDEX by_note",
    "ALTER TABLE test.accounts DROP COLUMN note",
)


def error_code(node: Node, *statements: str) -> int:
    try:
        node.sql(*statements)
    except pymysql.MySQLError as error:
        return int(error.args[0])
    return 0


def refusal(cluster: Cluster) -> None:
    """A node refuses TiDB's data and an unknown keyspace, and writes nothing."""
    keys, node, program = Keys(cluster), cluster.add_sql(), cluster.programs.tidewater
    node.options.append("--keyspace-name=absent")
    node.expect_refusal(program, "does not exist")
    node.options.pop()
    assert keys.count(b"m") == 0
    keys.put(table_prefix(100) + b"_r", b"row")
    node.expect_refusal(program, "holds the data of another application")
    # TiDB 8.5 has both keys, and its older releases only the first.
    for count, (name, value) in enumerate(((b"BootstrapKey", b"220"), (b"DDLTableVersion", b"3")), 1):
        keys.put(meta_key(name), value)
        node.expect_refusal(program, "holds the data of TiDB")
        assert (keys.count(b"m"), keys.count(b"t")) == (count, 1), "the refused node has written keys"


def kill(cluster: Cluster) -> None:
    """Kills each SQL node, PD's leader, all of PD, the store, and everything, under the checked load."""
    nodes = cluster.start_sql(2)
    for node in nodes:
        assert error_code(node, "CREATE PLACEMENT POLICY p FOLLOWERS = 1") == 1235, "TiKV was not recognized"
    with Bank(nodes) as bank:
        bank.await_progress()
        for node in nodes:
            node.kill()
            # The other node must resolve the locks that were left behind.
            bank.await_progress()
            cluster.start(node)
        for _ in range(2):
            leader = cluster.pd_leader()
            leader.kill()
            time.sleep(OUTAGE_SECONDS)
            bank.await_progress()
            cluster.start(leader)
        outages: list[list[Node]] = [[*cluster.pds], [*cluster.stores], cluster.nodes]
        for victims in outages:
            bank.await_progress()
            for victim in victims:
                victim.kill()
            time.sleep(OUTAGE_SECONDS)
            cluster.start(*victims)
            started = time.monotonic()
            bank.await_progress()
            names = ", ".join(victim.name for victim in victims)
            print(f"  progress {time.monotonic() - started:.1f} s after the restart of {names}", flush=True)


def ddl(cluster: Cluster) -> None:
    """Changes the bank's tables from both nodes, and then kills the nodes during a change."""
    nodes = cluster.start_sql(2)
    with Bank(nodes) as bank:
        for change, (node, other) in zip(SCHEMA_CHANGES, itertools.cycle(itertools.permutations(nodes)), strict=False):
            bank.await_progress()
            node.sql(change)
            other.sql(f"ADMIN CHECK TABLE {change.split()[2]}")
        interrupt_index_creation(cluster, nodes)
        bank.await_progress()


def interrupt_index_creation(cluster: Cluster, nodes: list[Node]) -> None:
    blockers: list[pymysql.Connection] = []

    def allow_one_step() -> None:
        """The metadata lock of the new transaction stops the job again."""
        blockers.append(nodes[1].connect())
        blockers[-1].begin()
        blockers[-1].query("SELECT COUNT(*) FROM test.ledger")
        if len(blockers) > 1:
            blockers.pop(0).close()

    def has_begun() -> bool:
        allow_one_step()
        return bool(nodes[0].sql("SELECT 1 FROM information_schema.ddl_jobs WHERE state = 'running'"))

    def has_index() -> bool:
        return any(row[2] == "by_amount" for row in nodes[0].sql("SHOW INDEX FROM test.ledger"))

    change = threading.Thread(target=error_code, args=(nodes[0], "CREATE INDEX by_amount ON test.ledger (amount)"))
    allow_one_step()
    change.start()
    wait_until("the job to begin", has_begun, pause=0.5)
    assert not has_index()
    for node in nodes:
        node.kill()
    change.join()
    cluster.start(*nodes)
    wait_until("the job to resume and finish", has_index)


def gc(cluster: Cluster) -> None:
    """The safe point waits for a transaction and then advances. Dropped data and an abandoned lock disappear."""
    first, second = cluster.start_sql(2)
    keys, prefixes = Keys(cluster), {}
    rows = ", ".join(f"({row}, {row})" for row in range(ROWS))
    for table in ("kept", "dropped", "truncated"):
        first.sql(
            f"CREATE TABLE test.{table} (id INT PRIMARY KEY, v INT, KEY v (v))",
            f"INSERT INTO test.{table} VALUES {rows}",
            f"SPLIT TABLE test.{table} BY ({ROWS // 2})",
        )
        found = first.sql(f"SELECT tidb_table_id FROM information_schema.tables WHERE table_name = '{table}'")
        prefixes[table] = table_prefix(found[0][0])
    first.sql("CREATE TABLE test.counter (id INT PRIMARY KEY, v INT)", "INSERT INTO test.counter VALUES (1, 1)")
    garbage = [prefixes["dropped"], prefixes["truncated"], prefixes["kept"] + b"_i"]
    abandoned = table_prefix(1 << 40)
    keys.lock(abandoned, b"never committed")
    assert keys.is_locked(abandoned)
    old_read = (f"SET tidb_snapshot = '{keys.timestamp()}'", "SELECT v FROM test.counter")

    with second.connect() as reader, reader.cursor() as cursor:
        cursor.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT")
        cursor.execute("SELECT @@tidb_current_ts")
        reader_start = int(cursor.fetchall()[0][0])
        first.sql("UPDATE test.counter SET v = 2", "DROP TABLE test.dropped", "TRUNCATE TABLE test.truncated")
        first.sql("ALTER TABLE test.kept DROP INDEX v")
        assert second.sql(*old_read) == ((1,),)
        first.sql("SET GLOBAL tidb_gc_life_time = '5s'", "SET GLOBAL tidb_gc_run_interval = '10s'")
        rounds = completed_rounds(first, second)
        wait_until("three rounds", lambda: completed_rounds(first, second) >= rounds + 3)
        assert 0 < keys.safe_point() <= reader_start, "the safe point has passed an open transaction"
        assert all(keys.count(prefix) >= ROWS for prefix in garbage), "data was removed before the safe point"
        cursor.execute("SELECT v FROM test.counter")
        assert cursor.fetchall() == ((1,),)
        cursor.execute("COMMIT")

    wait_until("the safe point to advance", lambda: keys.safe_point() > reader_start)
    wait_until("the removal of dropped data", lambda: not any(keys.count(prefix) for prefix in garbage))
    assert not keys.is_locked(abandoned), "a lock older than the safe point remains"
    assert keys.count(prefixes["kept"]) == ROWS
    for node in (first, second):
        assert error_code(node, *old_read) == 9006, "a read below the safe point was not refused"
        assert node.sql("SELECT COUNT(*), (SELECT v FROM test.counter) FROM test.kept") == ((ROWS, 2),)
        node.sql("ADMIN CHECK TABLE test.kept, test.truncated")
    if not cluster.programs.is_unistore:
        check_compaction(first, keys)


def check_compaction(node: Node, keys: Keys) -> None:
    """TiKV removes old versions itself, so it must have received the safe point."""
    ((table_id,),) = node.sql("SELECT tidb_table_id FROM information_schema.tables WHERE table_name = 'counter'")
    row = table_prefix(table_id) + b"_r" + (1 << 63 | 1).to_bytes(8, "big")
    # TiKV skips files with few old versions.
    node.sql("SET GLOBAL tidb_gc_enable = OFF", *["UPDATE test.counter SET v = v + 1"] * UPDATES)
    assert keys.versions(row) > UPDATES / 2
    node.sql("SET GLOBAL tidb_gc_enable = ON")

    def has_one_version() -> bool:
        keys.compact()
        return keys.versions(row) == 1

    wait_until("the removal of old versions", has_one_version, pause=5)
    assert node.sql("SELECT v FROM test.counter") == ((UPDATES + 2,),)


def completed_rounds(*nodes: Node) -> float:
    pages = (read_page(node.status_port, "metrics") for node in nodes)
    lines = (line for page in pages for line in page.splitlines() if line.startswith("tidewater_gc_rounds_total{"))
    return sum(float(line.split()[1]) for line in lines if 'result="ok"' in line)


def tls(cluster: Cluster) -> None:
    """The load runs with TLS between all processes."""
    files = cluster.certificates
    assert files
    options = f"--cacert={files.authority}", f"--cert={files.certificate}", f"--cert-key={files.key}"
    with Bank(cluster.start_sql(2, *options)) as bank:
        bank.await_progress()
