"""The checked load, with transfers between regions."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from upgrade.load import ACCOUNTS, Load


class Bank(Load):
    def __enter__(self) -> "Bank":
        super().__enter__()
        self.nodes[0].sql(f"SPLIT TABLE test.accounts BY ({ACCOUNTS // 3}), ({2 * ACCOUNTS // 3})")
        return self

    @contextmanager
    def transfers_paused(self) -> Iterator[None]:
        """Locks all accounts, and gives the earlier transfers time to reach every replica."""
        with self.nodes[0].connect() as connection, connection.cursor() as cursor:
            cursor.execute("BEGIN")
            for account in range(ACCOUNTS):
                cursor.execute("SELECT id FROM test.accounts WHERE id = %s FOR UPDATE", (account,))
            time.sleep(0.5)
            yield
            cursor.execute("ROLLBACK")
