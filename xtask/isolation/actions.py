"""The shapes of transaction that the patterns use."""

import random
import time

import pymysql

from .client import Client
from .workload import RETRY_SECONDS, Action

SIGNALED = 1644
UNKNOWN_XID = 1397


def transaction(*steps: str | Action) -> Action:
    """Pauses after each step. Some attempts roll back and start again, so that waiters see both endings."""

    def action(client: Client) -> None:
        while True:
            client.run("BEGIN")
            _perform(client, steps)
            if random.random() < 0.9:
                client.run("COMMIT")
                return
            client.run("ROLLBACK")

    return action


def statements(*steps: str | Action) -> Action:
    """Runs the steps without starting a transaction."""
    return lambda client: _perform(client, steps)


def xa_transaction(*steps: str | Action) -> Action:
    """Commits in two phases. After an error it removes the branch, as a transaction manager would."""

    def action(client: Client) -> None:
        try:
            _perform(client, ("XA START '{token}'", *steps, "XA END '{token}'", "XA PREPARE '{token}'"))
            client.run("XA COMMIT '{token}'")
        except pymysql.MySQLError:
            _remove_branch(client)
            raise

    return action


def read(query: str) -> Action:
    """Makes the first value of the result available as `{n}`."""
    return lambda client: client.values.update(n=client.value(query))


def if_below(limit: int, query: str, *writes: str) -> Action:
    """Writes if the first value of the result is below `limit`."""

    def action(client: Client) -> None:
        if client.value(query) < limit:
            client.pause()
            client.run(*writes)

    return action


def if_absent(statement: str, *writes: str) -> Action:
    """Writes if the statement returns or changes no row."""

    def action(client: Client) -> None:
        if not client.run(statement):
            client.pause()
            client.run(*writes)

    return action


def for_each(query: str, *writes: str) -> Action:
    """Writes for each row of the result, whose first value is `{n}`."""

    def action(client: Client) -> None:
        for row in client.rows(query):
            client.values["n"] = row[0]
            client.run(*writes)

    return action


def refusable(statement: str) -> Action:
    """Accepts that a stored program refuses the statement with SIGNAL."""

    def action(client: Client) -> None:
        try:
            client.run(statement)
        except pymysql.MySQLError as error:
            if error.args[0] != SIGNALED:
                raise

    return action


def roles(*actions: Action) -> Action:
    """Distributes the actions over the clients."""
    return lambda client: actions[client.values["c"] % len(actions)](client)


def repeated(count: int, action: Action) -> Action:
    return statements(*[action] * count)


def _perform(client: Client, steps: tuple[str | Action, ...]) -> None:
    for step in steps:
        if isinstance(step, str):
            client.run(step)
        else:
            step(client)
        client.pause()


def _remove_branch(client: Client) -> None:
    deadline = time.monotonic() + RETRY_SECONDS
    while time.monotonic() < deadline:
        # Disconnecting rolls back a branch that is not prepared.
        client.close()
        try:
            client.run("XA ROLLBACK '{token}'")
            return
        except pymysql.MySQLError as error:
            if error.args[0] == UNKNOWN_XID:
                return
            client.pause()
