"""Runs the MySQL cases of Martin Kleppmann's Hermitage at every isolation level, on MySQL and on Tidewater.

Hermitage states its expectations in prose, and for one level per case. This module therefore decides from the results
whether an anomaly occurred, and verifies that its verdicts on MySQL agree with the titles of the cases.
"""

import re
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, field
from itertools import permutations
from pathlib import Path

import pymysql
from replication.servers import Server, wait_until

from .client import DEADLOCK, Client, Rows

LEVELS = ["read uncommitted", "read committed", "repeatable read", "serializable"]
# Long enough for a server to find a deadlock after it has reported the wait.
SETTLE_SECONDS = 0.3
WAITERS = "SELECT COUNT(DISTINCT requesting_engine_transaction_id) FROM performance_schema.data_lock_waits"
DIRTY_READS = {"G1a", "G1b", "G1c", "OTV"}
DATABASE = "hermitage"
ALL_ROWS = "select * from test"

TITLE = re.compile(r'MySQL "([a-z ]+)" (prevents|does not prevent) (.+?) \((\S+)\)(.*):\n+```sql\n([^`]*)```')


@dataclass(frozen=True)
class Case:
    """`steps` are pairs of a session and a statement. MySQL prevents the anomaly at `level` if `is_prevented`."""

    line: int
    level: str
    is_prevented: bool
    anomaly: str
    label: str
    steps: list[tuple[str, str]]


@dataclass
class History:
    """Has an outcome for each step: its rows, an error number, or `None` if a deadlock had ended its transaction."""

    outcomes: list[Rows | int | None] = field(default_factory=list)
    waits: list[bool] = field(default_factory=list)
    # The committed contents of the table at the start and after each step.
    states: list[Rows] = field(default_factory=list)
    # Each result, with the position in `states` of the first state after it.
    results: list[tuple[Rows, int]] = field(default_factory=list)
    has_anomaly: bool = False


def run(checkout: Path, mysql: Server, tidewater: Server) -> bool:
    """Prints the table and the differences. Returns whether Tidewater prevents all that MySQL prevents."""
    setup, cases = _parse((checkout / "mysql.md").read_text())
    table: dict[str, dict[str, list[bool]]] = {}
    notes, failures = [], []
    for server in (mysql, tidewater):
        server.sql(f"CREATE DATABASE {DATABASE}", f"USE {DATABASE}", *setup)
    for case in cases:
        references = [_play(mysql, case, level) for level in LEVELS]
        for position, (level, theirs) in enumerate(zip(LEVELS, references, strict=True)):
            ours = _play(tidewater, case, level)
            cell = table.setdefault(case.label, {}).setdefault(level, [False, False])
            cell[0] |= theirs.has_anomaly
            cell[1] |= ours.has_anomaly
            where = f"mysql.md:{case.line}, {case.anomaly} at {level}"
            if level == case.level and theirs.has_anomaly == case.is_prevented:
                failures.append(f"{where}: the verdict on MySQL contradicts Hermitage")
            # A dirty read can hide an anomaly by chance. A level does not prevent what a stronger one permits.
            if ours.has_anomaly and not any(other.has_anomaly for other in references[position:]):
                failures.append(f"{where}: only Tidewater has the anomaly")
            if difference := _first_difference(case, theirs, ours):
                notes.append(f"{where}: {difference}")
    print("| Anomaly (MySQL / Tidewater) |", " | ".join(f"`{level.upper()}`" for level in LEVELS), "|")
    print("| --- " * (len(LEVELS) + 1) + "|")
    for label, row in table.items():
        cells = (" / ".join("occurs" if occurs else "no" for occurs in row[level]) for level in LEVELS)
        print(f"| {label} |", " | ".join(cells), "|")
    total = len(cases) * len(LEVELS)
    print(f"\n{total - len(notes)} of {total} runs have the same results, waits and errors.", *notes, sep="\n")
    print(*(f"FAILED {failure}\n" for failure in failures), sep="", end="")
    return not failures


def _parse(text: str) -> tuple[list[str], list[Case]]:
    setup = re.search(r"Setup.*\n+```sql\n([^`]*)```", text)
    cases = []
    for match in TITLE.finditer(text):
        level, verb, name, anomaly, remark, script = match.groups()
        steps = []
        # Lines for "either" session only show the final rows, which are compared in any case.
        for statements, session in re.findall(r"^(.*?)-- (T\d)", script, re.MULTILINE):
            steps += [(session, statement) for statement in _statements(statements)]
        label = f"{anomaly}: {name.lower()}" + (", in a write" if "write predicate" in remark else "")
        cases.append(Case(text.count("\n", 0, match.start()) + 1, level, verb == "prevents", anomaly, label, steps))
    if not setup or not cases or len(cases) != text.count('\nMySQL "'):
        raise SystemExit("mysql.md does not have the format of Hermitage")
    return _statements(setup[1]), cases


def _statements(script: str) -> list[str]:
    return [statement.strip() for statement in script.split(";") if statement.strip()]


def _play(server: Server, case: Case, level: str) -> History:
    history = History()
    victims = set()
    with ExitStack() as stack:
        observer = stack.enter_context(Client(server, DATABASE))
        names = {session for session, _ in case.steps}
        clients = {name: stack.enter_context(Client(server, DATABASE)) for name in names}
        # At other levels than its own, a case can address a session that is waiting. Such steps queue.
        queues = {name: stack.enter_context(ThreadPoolExecutor(1)) for name in names}

        def execute(session: str, statement: str) -> Rows | int | None:
            if session in victims:
                return None
            try:
                rows = tuple(sorted(clients[session].rows(statement)))
            except pymysql.MySQLError as error:
                if error.args[0] != DEADLOCK:
                    raise
                victims.add(session)
                return DEADLOCK
            history.results.append((rows, len(history.states)))
            return rows

        def has_settled() -> bool:
            running = wait(latest.values(), 0.05).not_done
            return not running or (observer.value(WAITERS) == len(running) and not wait(running, SETTLE_SECONDS).done)

        futures: list[Future[Rows | int | None]] = []
        latest: dict[str, Future[Rows | int | None]] = {}
        history.states.append(tuple(sorted(observer.rows(ALL_ROWS))))
        for session, statement in case.steps:
            futures.append(queues[session].submit(execute, session, statement.replace(case.level, level)))
            latest[session] = futures[-1]
            wait_until("the sessions to finish or be reported as waiting", has_settled, seconds=30, interval=0)
            history.waits.append(not futures[-1].done())
            history.states.append(tuple(sorted(observer.rows(ALL_ROWS))))
        history.outcomes = [future.result() for future in futures]
        history.states.append(tuple(sorted(observer.rows(ALL_ROWS))))
        _fill(observer, history.states[0])
        history.has_anomaly = _has_anomaly(observer, case, history)
    return history


def _fill(client: Client, rows: Rows) -> None:
    client.run("delete from test", *(f"insert into test values {row}" for row in rows))


def _has_anomaly(client: Client, case: Case, history: History) -> bool:
    if case.anomaly in DIRTY_READS:
        # No session of these cases reads its own writes, so each result must be part of a state committed by then.
        return not all(
            any(set(rows) <= set(state) for state in history.states[: position + 1])
            for rows, position in history.results
        )
    # The other anomalies are histories that no serial order of the committed transactions explains.
    pending: dict[str, list[tuple[str, Rows | int | None]]] = {}
    committed = []
    for (session, statement), outcome in zip(case.steps, history.outcomes, strict=True):
        if statement == "begin":
            pending[session] = []
        elif statement == "commit" and outcome is not None:
            committed.append(pending.pop(session))
        elif session in pending:
            pending[session].append((statement, outcome))
    for order in permutations(committed):
        client.run("BEGIN")
        agrees = [tuple(sorted(client.rows(statement))) == outcome for steps in order for statement, outcome in steps]
        final = tuple(sorted(client.rows(ALL_ROWS)))
        client.run("ROLLBACK")
        # G0 concerns only the order of writes.
        if final == history.states[-1] and (case.anomaly == "G0" or all(agrees)):
            return False
    return True


def _first_difference(case: Case, theirs: History, ours: History) -> str | None:
    def describe(history: History, step: int) -> str:
        outcome = history.outcomes[step]
        result = "is skipped" if outcome is None else f"gives {outcome or 'no rows'}"
        return f"waits and {result}" if history.waits[step] else result

    for step, (session, statement) in enumerate(case.steps):
        if describe(theirs, step) != describe(ours, step):
            return f"`{statement}` of {session} {describe(theirs, step)} on MySQL, but {describe(ours, step)}"
    if theirs.states[-1] != ours.states[-1]:
        return f"the final rows are {theirs.states[-1]} on MySQL, but {ours.states[-1]}"
    return None
