"""One run of a script between two servers, in either direction."""

import re
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from ..servers import HOST, PASSWORD, Server, wait_until
from . import dump, snapshot, stops
from .model import MOVED, ROLES, UNMOVED, UNMOVED_USERS, USERS
from .script import OBJECT_NAME, START, Script, Step, execute
from .snapshot import ERROR, Difference, Snapshot

MOVED_NAMES = {user.split("@")[0].strip("`") for user in (*USERS, *ROLES)}
UNMOVED_NAMES = {user.split("@")[0] for user in UNMOVED_USERS}
# The warning for a definition that MySQL cannot hold; see docs/operations/binlog.md.
STOPS_REPLICA = 8900
# The default plugin is slow in an unoptimized build.
CHEAP_HASH = "WITH mysql_native_password"
MOVER_PRIVILEGES = "SELECT, SHOW VIEW, TRIGGER, EVENT, RELOAD, LOCK TABLES, REPLICATION SLAVE, REPLICATION CLIENT"


class Differs(Exception):
    def __init__(self, difference: Difference) -> None:
        self.difference = difference


class Stopped(Exception):
    """For a documented reason, which is its argument."""


def require_equal(expected: Snapshot, found: Snapshot, where: str) -> None:
    if difference := snapshot.compare(expected, found, where):
        raise Differs(difference)


def migrate(program: Path, source: Server, target: Server, *arguments: str) -> tuple[bool, str]:
    """Returns whether the command succeeded, and its output."""
    source_url = f"--from=mysql://mover:{PASSWORD}@{HOST}:{source.port}"
    target_url = f"--to=mysql://{target.user}:{target.password}@{HOST}:{target.port}"
    command = [str(program), "migrate", source_url, target_url, "--threads=1", *arguments]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600)
    return result.returncode == 0, result.stdout


def prepare(peer: Server, tidewater: Server) -> None:
    """Gives Tidewater an administrator that no generated statement names, and the peer a definer of that name."""
    if tidewater.user != "lab":
        tidewater.sql(
            f"CREATE USER lab IDENTIFIED {CHEAP_HASH} BY '{PASSWORD}'", "GRANT ALL ON *.* TO lab WITH GRANT OPTION"
        )
        tidewater.user, tidewater.password = "lab", PASSWORD
    peer.sql(
        f"CREATE USER IF NOT EXISTS lab IDENTIFIED BY '{PASSWORD}', mover IDENTIFIED BY '{PASSWORD}'",
        "GRANT ALL ON *.* TO lab WITH GRANT OPTION",
        f"GRANT {MOVER_PRIVILEGES} ON *.* TO mover",
        "SET GLOBAL log_bin_trust_function_creators = ON, GLOBAL read_only = OFF",
    )
    # The definers of generated objects then exist on both servers.
    peer.user, peer.password = "lab", PASSWORD
    [(modes, collation)] = peer.sql("SELECT @@global.sql_mode, @@global.collation_server")
    modes = modes.replace("NO_AUTO_CREATE_USER,", "")
    tidewater.sql(f"SET GLOBAL sql_mode = '{modes}', GLOBAL collation_server = {collation}")
    tidewater.sql(f"SET GLOBAL default_collation_for_utf8mb4 = {collation}")
    if peer.name != "mariadb":
        # With workers, the status has neither the exact position nor the cause of an error.
        peer.sql("SET GLOBAL replica_parallel_workers = 0")


def clear(server: Server) -> None:
    if server.replica_status():
        server.sql("STOP REPLICA", "RESET REPLICA ALL")
    server.sql(
        "SET GLOBAL read_only = OFF, SESSION foreign_key_checks = 0",
        *(f"DROP DATABASE IF EXISTS {database}" for database in (*MOVED, *UNMOVED)),
        "DROP TABLE IF EXISTS mysql.tidewater_migration",
        f"DROP USER IF EXISTS {', '.join((*USERS, *UNMOVED_USERS))}, repl",
        f"DROP ROLE IF EXISTS {', '.join(ROLES)}",
    )


class Trial(ABC):
    """Its methods raise `Differs` or `Stopped` to end it."""

    def __init__(self, source: Server, replica: Server) -> None:
        self.source, self.replica = source, replica
        self.script: Script = []
        self.accepted = 0
        # The reasons of the documented stops after which the trial has continued.
        self.stops: list[str] = []
        # The steps since the last comparison, each with the end of the source's log after it.
        self.pending: list[tuple[tuple[str, int], Step]] = []
        self.compared: Snapshot = {}
        for server in (replica, source):
            clear(server)

    def send(self, step: Step) -> bool:
        self.script.append(step)
        if step == START:
            self.start()
            self.check()
            return True
        has_succeeded = self.execute(step)
        self.accepted += has_succeeded
        self.pending.append((self.source.log_position(), step))
        return has_succeeded

    def check(self) -> None:
        """Waits for the replica, and compares it with the source."""
        end, status = self.source.log_position(), {}

        def has_ended() -> bool:
            status.update(self.replica.replica_status())
            status["position"] = (status["Relay_Source_Log_File"], int(status["Exec_Source_Log_Pos"]))
            return bool(status["position"] >= end or status["Last_SQL_Error"] or status["Last_IO_Error"])

        wait_until(f"{self.replica.name} to reach {end}", has_ended, interval=0.05)
        if error := status["Last_SQL_Error"] or status["Last_IO_Error"]:
            step = next((step for end, step in self.pending if end > status["position"]), self.script[-1])
            if not self.recover(step, error):
                last = len(self.script) - self.script[::-1].index(step)
                self.script[last:] = [START] if START in self.script[last:] else []
                code, hint = status["Last_SQL_Errno"], _hint(" ".join([error, *step]))
                raise Differs(Difference(f"stop {code}", hint, f"the replica stops with {code}: {error:.600}"))
        self.compared = self.read(self.source)
        self.pending.clear()
        self.compare()

    def execute(self, step: Step) -> bool:
        return execute(self.source, step).has_succeeded

    def compare(self) -> None:
        require_equal(self.compared, self.read(self.replica), "the replica")

    def drop_broken_views(self, facts: Snapshot) -> None:
        """No server can create a view whose table or column is gone, so neither a dump nor a copy can have one."""
        broken = [key[1] for key in facts if key[0] == "view" and facts["result", key[1]] == ERROR]
        self.source.sql("DO 0", *(f"DROP VIEW {view}" for view in broken))

    @abstractmethod
    def start(self) -> None: ...

    @abstractmethod
    def read(self, server: Server) -> Snapshot: ...

    @abstractmethod
    def recover(self, step: Step, error: str) -> bool:
        """Returns false if the replica had no documented reason to stop at this step."""

    @abstractmethod
    def finish(self) -> None: ...


class Inbound(Trial):
    """`tidewater migrate` copies two databases and the accounts, and leaves its channel running."""

    def __init__(self, program: Path, peer: Server, tidewater: Server) -> None:
        super().__init__(peer, tidewater)
        self.program = program
        for server, plugin in ((peer, ""), (tidewater, CHEAP_HASH)):
            server.sql(
                "CREATE DATABASE other",
                "CREATE TABLE other.kept (id INT PRIMARY KEY)",
                "INSERT INTO other.kept VALUES (1)",
                "CREATE USER " + ", ".join(f"{user} IDENTIFIED {plugin} BY '{server.name}'" for user in UNMOVED_USERS),
                f"GRANT SELECT ON other.* TO {', '.join(UNMOVED_USERS)}",
            )
        peer.sql(*(f"CREATE DATABASE {database}" for database in MOVED))
        self.own = snapshot.take(tidewater, UNMOVED, UNMOVED_NAMES)

    def send(self, step: Step) -> bool:
        # A stop must leave the replica as it was, which only a comparison just before it can show.
        is_alone = START in self.script and stops.may_stop(step)
        if is_alone and self.pending:
            self.check()
        has_succeeded = super().send(step)
        if is_alone:
            self.check()
        return has_succeeded

    def start(self) -> None:
        self.drop_broken_views(self.read(self.source))
        self._migrate()

    def read(self, server: Server) -> Snapshot:
        return snapshot.take(server, MOVED, MOVED_NAMES)

    def compare(self) -> None:
        super().compare()
        require_equal(self.own, snapshot.take(self.replica, UNMOVED, UNMOVED_NAMES), "the target's own data")

    def recover(self, step: Step, error: str) -> bool:
        if not (reason := stops.reason(stops.CHANNEL, [step], error)):
            return False
        if sum(not statement.startswith(("USE ", "SET ")) for statement in step) == 1:
            self.compare()
        self.stops.append(reason)
        self.drop_broken_views(self.read(self.source))
        self._migrate("--restart")
        return True

    def finish(self) -> None:
        """The servers are equal, so the command must agree."""
        self._migrate()

    def _migrate(self, *arguments: str) -> None:
        scope = f"--databases={','.join(MOVED)}"
        has_succeeded, output = migrate(self.program, self.source, self.replica, scope, *arguments)
        if has_succeeded:
            return
        errors = re.findall("(?m)^error: .*", output) or output.splitlines()[-1:]
        reasons = [stops.reason(stops.MIGRATE, self.script, error) for error in errors]
        if any(reasons):
            raise Stopped(next(filter(None, reasons)))
        text = "\n".join(errors)
        raise Differs(Difference("refusal", _hint(text), f"tidewater migrate fails:\n{text:.900}"))


class Outbound(Trial):
    """The peer follows Tidewater's log from empty databases. Finally it loads all output of `SHOW CREATE`."""

    def __init__(self, peer: Server, tidewater: Server) -> None:
        super().__init__(tidewater, peer)
        peer.sql("CREATE DATABASE other")
        self.position = tidewater.log_position()
        self.warned: Script = []
        tidewater.sql(*(f"CREATE DATABASE {database}" for database in MOVED))

    def execute(self, step: Step) -> bool:
        result = execute(self.source, step)
        if STOPS_REPLICA in result.warnings:
            self.warned.append(step)
        return result.has_succeeded

    def start(self) -> None:
        self.replica.follow(self.source, position=self.position)

    def read(self, server: Server) -> Snapshot:
        facts = _without_rewrites(snapshot.take(server, MOVED))
        for key, fact in facts.items():
            if key[0] == "column" and self.replica.name == "mariadb":
                # See docs/operations/binlog.md for this difference and the next.
                fact["flags"] = [flag for flag in fact["flags"] if flag != "invisible"]
        return facts

    def compare(self) -> None:
        found = self.read(self.replica)
        flattened = _partitioned(self.compared) - _partitioned(found)
        if flattened and any(re.search("FULLTEXT|GEOMETRY", statement) for step in self.script for statement in step):
            for key in [key for key in self.compared if key[0] == "partition" and key[1] in flattened]:
                del self.compared[key]
        require_equal(self.compared, found, "the replica")

    def recover(self, step: Step, error: str) -> bool:
        if step in self.warned:
            raise Stopped(f"the statement raised warning {STOPS_REPLICA}")
        return False

    def finish(self) -> None:
        self.replica.sql("STOP REPLICA")
        self.drop_broken_views(self.compared)
        # MariaDB has another syntax for accounts.
        users = MOVED_NAMES if self.replica.name != "mariadb" else set()
        if difference := dump.load(self.source, self.replica, users):
            listed = "SELECT object_name, reason FROM information_schema.mysql_incompatibilities"
            if reason := dict(self.source.sql(listed)).get(difference.hint):
                raise Stopped(f"a dump of a listed incompatibility: {reason}")
            raise Differs(difference)
        expected, found = (snapshot.take(server, MOVED, users) for server in (self.source, self.replica))
        require_equal(_without_rewrites(expected), _without_rewrites(found), "the loaded dump")


def _without_rewrites(facts: Snapshot) -> Snapshot:
    """The log adds the indexes that InnoDB requires, and spells the names in a program as they were created."""
    return {
        key: str(fact).lower() if key[0] in ("procedure", "trigger", "event") else fact
        for key, fact in facts.items()
        if key[0] != "index" or not key[2].startswith("_tidewater_")
    }


def _partitioned(facts: Snapshot) -> set[str]:
    return {key[1] for key in facts if key[0] == "partition"}


def _hint(text: str) -> str:
    return str([*re.findall(OBJECT_NAME, text), "USER"][0])
