"""The checked load, with transfers between regions."""

from upgrade.load import ACCOUNTS, Load


class Bank(Load):
    def __enter__(self) -> "Bank":
        super().__enter__()
        self.nodes[0].sql(f"SPLIT TABLE test.accounts BY ({ACCOUNTS // 3}), ({2 * ACCOUNTS // 3})")
        return self
