"""All kinds of work at once. The server stays within its memory, and what it acknowledges is complete."""

import random
from argparse import Namespace
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack

import pymysql
from replication.servers import Lab, Server

from . import table
from .watch import Peak, Repeating

OUT_OF_MEMORY = {8175, 8176}


class Work:
    """Each method is one unit of work of one client."""

    def __init__(self, server: Server, rows: int, seed: int) -> None:
        self.server, self.rows, self.random = server, rows, random.Random(seed)
        self.upload_text = self.random.randbytes(8 << 20).hex()

    def transaction(self) -> None:
        name = f"memory.copy_{self.random.getrandbits(40)}"
        steps = [
            f"INSERT INTO {name} SELECT * FROM memory.big WHERE id >= {start} AND id < {start + 1000}"
            for start in range(0, self.rows // 8, 1000)
        ]
        self.server.sql(f"CREATE TABLE {name} {table.COLUMNS}", "BEGIN", *steps, "COMMIT")
        assert self.server.sql(f"SELECT COUNT(*) FROM {name}")[0][0] == len(steps) * 1000
        self.server.sql(f"UPDATE {name} SET k = k + 1", f"ALTER TABLE {name} ADD INDEX (c)", f"DROP TABLE {name}")

    def sort(self) -> None:
        numbered = "SELECT ROW_NUMBER() OVER (ORDER BY c) AS r FROM memory.big"
        assert self.server.sql(f"SELECT MAX(r) FROM ({numbered}) t")[0][0] == self.rows

    def join(self) -> None:
        query = "SELECT COUNT(DISTINCT a.c) FROM memory.big a JOIN memory.big b ON a.c = b.c"
        assert self.server.sql(query)[0][0] == self.rows

    def upload(self) -> None:
        self.server.sql(f"INSERT INTO memory.file (body) VALUES ('{self.upload_text}')")

    def lookups(self) -> None:
        keys = [self.random.randrange(self.rows) for _ in range(100)]
        self.server.sql(*(f"SELECT c FROM memory.big WHERE id = {key}" for key in keys))


def run(lab: Lab, options: Namespace) -> None:
    server, rows = lab.tidewater("tidewater", f"--memory={options.memory}MiB"), options.rows[0]
    server.sql("SET GLOBAL local_infile = ON")
    table.write_file(lab.root / "big.csv", rows, options.seed)
    table.load(server, lab.root / "big.csv")
    server.sql("CREATE TABLE memory.file (id INT AUTO_INCREMENT PRIMARY KEY, body LONGBLOB)")
    # Administrators bypass the queue for memory, so the clients use an ordinary account.
    server.sql("CREATE USER client", "GRANT ALL ON memory.* TO client")
    clients = Server("client", server.command, server.port, server.log)
    clients.user = "client"
    work, peak = Work(clients, rows, options.seed), Peak(server)
    outcomes: Counter[tuple[str, str]] = Counter()

    def client(step: Callable[[], None]) -> Repeating:
        def attempt() -> None:
            try:
                step()
                outcomes[step.__name__, "completed"] += 1
            except pymysql.Error as error:
                if error.args[0] not in OUT_OF_MEMORY:
                    raise
                outcomes[step.__name__, "refused"] += 1

        return Repeating(attempt, 0.1)

    with peak.watch(), ExitStack() as running:
        administrator = running.enter_context(Repeating(lambda: server.sql("SHOW PROCESSLIST"), 0.5))
        steps = [work.transaction, work.sort, work.join, work.upload, work.lookups] * 4
        workers = [running.enter_context(client(step)) for step in steps]
        administrator.ended.wait(options.seconds)
        # All stop together, or those that go on could keep a queued one waiting.
        for worker in workers:
            worker.ended.set()
    for (name, outcome), count in sorted(outcomes.items()):
        print(f"{name}: {count} {outcome}")
    print(f"peak memory: {peak.mebibytes} of {options.memory} MiB")
    assert server.sql("SELECT COUNT(*) FROM memory.file")[0][0] == outcomes["upload", "completed"]
    assert peak.mebibytes <= options.memory
