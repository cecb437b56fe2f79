"""Runs one application pattern with concurrent clients, and checks its invariant."""

import random
import time
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import TypeVar
from uuid import uuid4

import pymysql
from replication.servers import Server

from .client import DEADLOCK, Client

CLIENTS = 4
ROUNDS_MIN = 3
RETRY_SECONDS = 90
# A prime. Rounds visit the groups out of order, so that most gaps lie between the rows of earlier rounds.
GROUPS = 10_007

Action = Callable[[Client], object]
T = TypeVar("T")


@dataclass(frozen=True)
class Pattern:
    """In each round, all clients perform `action` at once for a new group of rows, `{g}`.

    `{c}` is the number of the client, and `{token}` is unique to the attempt. `prepare` runs before the round. After
    the last round, the query `invariant` must be true for every group. An action may take effect twice, because it is
    repeated if the response to its commit is lost. `settings` run on every new connection.
    """

    name: str
    schema: Sequence[str]
    action: Action
    invariant: str
    prepare: Sequence[str] = ()
    settings: Sequence[str] = ()
    expected_errors: frozenset[int] = frozenset()


@dataclass
class Result:
    rounds: int = 0
    violations: list[int] = field(default_factory=list)
    retries: list[int] = field(default_factory=list)
    error: str | None = None

    def has_passed(self) -> bool:
        return not self.violations and not self.error

    def __str__(self) -> str:
        verdict = f"holds in {self.rounds} rounds"
        if self.violations:
            verdict = f"BROKEN in {len(self.violations)} of {self.rounds} rounds, first in group {self.violations[0]}"
        if self.error:
            verdict = f"FAILED in round {self.rounds}: {self.error}"
        return verdict + "".join(f", {count} x {code}" for code, count in sorted(Counter(self.retries).items()))


def run(
    pattern: Pattern, nodes: Sequence[Server], database: str, seconds: float, errors: frozenset[int], skipped: int = 0
) -> Result:
    """Spreads the clients over `nodes`. They retry after a deadlock or one of `errors`, and fail at any other.

    The groups of the first `skipped` rounds are left out, because an earlier run has used them.
    """
    result = Result()
    retried = {DEADLOCK} | errors | pattern.expected_errors

    def retry(client: Client, action: Callable[[Client], T]) -> T:
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            client.values["token"] = uuid4().hex
            try:
                return action(client)
            except pymysql.MySQLError as error:
                if error.args[0] != DEADLOCK:
                    client.close()
                if error.args[0] not in retried or time.monotonic() > deadline:
                    raise
                result.retries.append(error.args[0])
                client.pause()

    def act(client: Client, group: int) -> None:
        client.values["g"] = group
        if random.random() < 0.3:
            client.pause()
        retry(client, pattern.action)

    with ExitStack() as stack:
        owner = stack.enter_context(Client(nodes[0], database))
        clients = [Client(nodes[number % len(nodes)], database, *pattern.settings) for number in range(CLIENTS)]
        for number, client in enumerate(clients):
            stack.enter_context(client).values["c"] = number
        pool = stack.enter_context(ThreadPoolExecutor(CLIENTS))
        groups: list[int] = []
        end = time.monotonic() + seconds
        try:
            while result.rounds < ROUNDS_MIN or (time.monotonic() < end and skipped + result.rounds < GROUPS - 1):
                result.rounds += 1
                groups.append((skipped + result.rounds) * 3_889 % GROUPS)
                owner.values["g"] = groups[-1]
                if pattern.prepare:
                    retry(owner, lambda client: client.run(*pattern.prepare))
                list(pool.map(partial(act, group=groups[-1]), clients))
            for group in groups:
                owner.values["g"] = group
                if not retry(owner, lambda client: client.value(pattern.invariant)):
                    result.violations.append(group)
        except pymysql.MySQLError as error:
            result.error = str(error)
    return result
