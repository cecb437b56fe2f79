"""A workload whose results can be checked: transfers with a ledger, and bookings at SERIALIZABLE."""

import itertools
import math
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Sequence

import pymysql
from pymysql.cursors import Cursor

from .nodes import Endpoint, wait_until

ACCOUNTS = 20
BALANCE = 1000
# Transactions of each kind that must succeed between two steps of a scenario.
PROGRESS = 5
# Lost connections, shutdowns, conflicts, unknown commit outcomes, expired leases, and unavailable stores or PD.
TRANSIENT_ERRORS = {1053, 1105, 1205, 1213, 1317, 2003, 2006, 2013, 8022, 8027, 8028, 9001, 9002, 9003, 9005, 9007}

SCHEMA = (
    "CREATE TABLE test.accounts (id INT PRIMARY KEY, balance INT NOT NULL, KEY (balance))",
    "CREATE TABLE test.ledger (id BIGINT PRIMARY KEY, payer INT, payee INT, amount INT, KEY (payer))",
    "CREATE TABLE test.bookings (id BIGINT PRIMARY KEY, slot INT NOT NULL, KEY (slot))",
    "INSERT INTO test.accounts VALUES " + ", ".join(f"({account}, {BALANCE})" for account in range(ACCOUNTS)),
)
WRONG_BALANCES = f"""
    SELECT id FROM test.accounts a WHERE balance <> {BALANCE}
        - (SELECT COALESCE(SUM(amount), 0) FROM test.ledger WHERE payer = a.id)
        + (SELECT COALESCE(SUM(amount), 0) FROM test.ledger WHERE payee = a.id)"""


class Load:
    """Runs each kind of transaction on every SQL node, and reconnects after errors and after `lifetime` seconds."""

    def __init__(self, nodes: Sequence[Endpoint], lifetime: float = math.inf) -> None:
        self.nodes, self.lifetime = list(nodes), lifetime
        self.ids = itertools.count(1)
        self.slot = 0
        # The time of each commit, by table and row.
        self.acknowledged: dict[str, dict[int, float]] = {"ledger": {}, "bookings": {}}
        self.lock = threading.Lock()
        self.successes: Counter[str] = Counter()
        self.errors: Counter[int] = Counter()
        self.failures: list[str] = []
        self.stopped = threading.Event()
        self.kinds = (self.transfer, self.book, self.audit)
        # Two of each, so that they also conflict on a standalone server.
        clients = itertools.product(self.nodes * max(1, 2 // len(nodes)), self.kinds)
        self.threads = [threading.Thread(target=self._repeat, args=client, daemon=True) for client in clients]

    def __enter__(self) -> "Load":
        self.nodes[0].sql(*SCHEMA)
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.stopped.set()
        if failure:
            return
        for thread in self.threads:
            thread.join()
        assert not self.failures, self.failures
        for node in self.nodes:
            self._verify(node)
        print(f"  transactions: {dict(self.successes)}; transient errors: {dict(self.errors)}")

    def await_progress(self) -> None:
        goals = {kind.__name__: self.successes[kind.__name__] + PROGRESS for kind in self.kinds}

        def has_progressed() -> bool:
            assert not self.failures, self.failures
            return all(self.successes[name] >= goal for name, goal in goals.items())

        wait_until(f"the load to reach {goals}", has_progressed)

    def transfer(self, cursor: Cursor) -> None:
        payer, payee = random.sample(range(ACCOUNTS), 2)
        entry, amount = next(self.ids), random.randint(1, 50)
        cursor.execute("BEGIN")
        cursor.execute("SELECT id, balance FROM test.accounts WHERE id IN (%s, %s) FOR UPDATE", (payer, payee))
        balances = dict(cursor.fetchall())
        for account, change in ((payer, -amount), (payee, amount)):
            cursor.execute("UPDATE test.accounts SET balance = %s WHERE id = %s", (balances[account] + change, account))
        cursor.execute("INSERT INTO test.ledger VALUES (%s, %s, %s, %s)", (entry, payer, payee, amount))
        cursor.execute("COMMIT")
        self.acknowledged["ledger"][entry] = time.time()

    def book(self, cursor: Cursor) -> None:
        """All clients compete for one slot, which only the isolation level keeps from being booked twice."""
        slot, booking = self.slot, next(self.ids)
        cursor.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        cursor.execute("BEGIN")
        is_free = cursor.execute("SELECT id FROM test.bookings WHERE slot = %s", (slot,)) == 0
        if is_free:
            time.sleep(random.uniform(0, 0.03))
            cursor.execute("INSERT INTO test.bookings VALUES (%s, %s)", (booking, slot))
        cursor.execute("COMMIT")
        if is_free:
            self.acknowledged["bookings"][booking] = time.time()
        self.slot = max(self.slot, slot + 1)

    def audit(self, cursor: Cursor) -> None:
        cursor.execute("SELECT COUNT(*), SUM(balance) FROM test.accounts")
        totals = cursor.fetchone()
        assert totals == (ACCOUNTS, ACCOUNTS * BALANCE), f"a snapshot has the totals {totals}"

    def _repeat(self, node: Endpoint, transaction: Callable[[Cursor], None]) -> None:
        while not self.stopped.wait(0.1):
            try:
                with node.connect() as connection, connection.cursor() as cursor:
                    expiry = time.monotonic() + self.lifetime
                    while not self.stopped.wait(0.02) and time.monotonic() < expiry:
                        transaction(cursor)
                        with self.lock:
                            self.successes[transaction.__name__] += 1
            except Exception as error:
                code = error.args[0] if isinstance(error, pymysql.MySQLError) and error.args else None
                if code not in TRANSIENT_ERRORS:
                    self.failures.append(f"{transaction.__name__} on {node.name}: {error!r}")
                    return
                with self.lock:
                    self.errors[code] += 1

    def _verify(self, node: Endpoint) -> None:
        for table, acknowledged in self.acknowledged.items():
            lost = set(acknowledged) - {row[0] for row in node.sql(f"SELECT id FROM test.{table}")}
            assert not lost, f"committed rows of {table} are missing: {lost}"
        assert not node.sql(WRONG_BALANCES), "balances differ from the ledger"
        twice = node.sql("SELECT slot FROM test.bookings GROUP BY slot HAVING COUNT(*) > 1")
        assert not twice, f"slots were booked twice: {twice}"
        node.sql("ADMIN CHECK TABLE test.accounts, test.ledger, test.bookings")
