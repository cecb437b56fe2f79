"""A connection that fills in the placeholders of statements."""

import random
import time
from typing import Any

from replication.servers import Server

Rows = tuple[tuple[Any, ...], ...]

DEADLOCK = 1213


class Client:
    """Replaces `{name}` in a statement with `values[name]`. It connects when it is used, also after `close`."""

    def __init__(self, server: Server, database: str, *settings: str) -> None:
        self.server, self.settings = server, (f"USE {database}", *settings)
        self.values: dict[str, Any] = {}
        self.connection: Any = None

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self.connection and self.connection.open:
            self.connection.close()
        self.connection = None

    def rows(self, statement: str) -> Rows:
        if self.connection is None:
            self.connection = self.server.connect()
            self.run(*self.settings)
        with self.connection.cursor() as cursor:
            cursor.execute(statement.format_map(self.values))
            return tuple(cursor.fetchall())

    def value(self, statement: str) -> Any:
        """Returns the first value of the result, or 0 if that is NULL or there are no rows."""
        rows = self.rows(statement)
        return (rows[0][0] or 0) if rows else 0

    def run(self, *statements: str) -> int:
        """Returns the number of rows that the last statement changed."""
        for statement in statements:
            self.rows(statement)
        return self.connection.affected_rows()

    def pause(self) -> None:
        """Gives other clients time to interleave."""
        time.sleep(random.uniform(0, 0.01))
