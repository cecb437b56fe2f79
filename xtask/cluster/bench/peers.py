"""MariaDB with Galera and MySQL with Group Replication, with the memory and durability of `bench oltp`."""

import re
import shutil
import signal
from abc import abstractmethod
from functools import partial
from pathlib import Path

import pymysql
from upgrade.nodes import TIMEOUT_SECONDS, wait_until

from .lab import MEMBERS, PASSWORD, Lab, Member, output
from .system import Loader, System, await_member

APPLIERS = 8
GROUP_NAME, GROUP_PORT = "7d1de000-0000-4000-8000-000000000001", 33061
LOADING_OPTIONS = ["--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0"]


class Peer(System):
    """Loads one server and copies its files, which is much faster than replicating the load.

    It also keeps sysbench's keys consecutive. A cluster would leave gaps, and most lookups would find no row.
    """

    program: Path | str
    # Variables that must have these values on every member.
    required: dict[str, object]

    @abstractmethod
    def start_for_loading(self, member: Member) -> None:
        """Initializes the data directory, and starts the server without durability."""

    @abstractmethod
    def start_cluster(self) -> None:
        """Starts all members on equal data."""

    @abstractmethod
    def options(self, member: Member) -> list[str]:
        """The options of a member in addition to the common ones."""

    @abstractmethod
    def online_members(self, member: Member) -> int:
        """The size of the cluster as a member sees it."""

    def form(self, load: Loader) -> None:
        first = self.members[0]
        self.start_for_loading(first)
        await_member(first, lambda: self._create_account(first))
        load(first)
        if first.sql("SELECT 1 FROM information_schema.schemata WHERE schema_name = 'tpcc'"):
            # Without a primary key, Group Replication refuses writes and Galera applies them serially.
            first.sql("ALTER TABLE tpcc.history ADD h_id BIGINT AUTO_INCREMENT INVISIBLE PRIMARY KEY")
        first.process.end(signal.SIGTERM)
        for member in self.members[1:]:
            shutil.copytree(first.data, member.data, ignore=shutil.ignore_patterns("auto.cnf", "galera.cache"))
        self.start_cluster()

    def verify(self) -> dict[str, object]:
        for member in self.members:
            assert self.online_members(member) == MEMBERS, f"{member.name} is not one of {MEMBERS} members"
            for name, value in self.required.items():
                ((actual,),) = member.sql(f"SELECT @@global.{name}")
                assert actual == value, f"{name} is {actual} on {member.name}, not {value}"
        return {"version": self.members[0].sql("SELECT VERSION()")[0][0], **self.required}

    def compare_members(self, tables: list[str]) -> None:
        self.drain(self.members)
        sums = [member.sql(f"CHECKSUM TABLE {', '.join(tables)}") for member in self.members]
        assert len(set(sums)) == 1 and all(row[1] is not None for row in sums[0]), f"{self.name} differs: {sums}"

    def command(self, member: Member, *options: str) -> list[object]:
        return [
            self.program,
            "--no-defaults",
            "--user=root",
            f"--datadir={member.data}",
            f"--socket={member.data}.socket",
            f"--bind-address={member.host}",
            f"--port={self.port}",
            "--skip-name-resolve",
            "--max-connections=1000",
            "--innodb-buffer-pool-size=2G",
            "--innodb-flush-log-at-trx-commit=1",
            *options,
        ]

    def start(self, member: Member, *options: str) -> None:
        member.spawn(self.command(member, *self.options(member), *options))

    def await_online(self, members: list[Member]) -> None:
        def sees_all(member: Member) -> bool:
            return self.online_members(member) == len(members)

        for member in members:
            await_member(member, partial(sees_all, member))

    @staticmethod
    def _create_account(member: Member) -> bool:
        with pymysql.connect(unix_socket=f"{member.data}.socket", user="root", ssl_disabled=True) as connection:
            connection.query(f"CREATE USER IF NOT EXISTS root@'%' IDENTIFIED BY '{PASSWORD}'")
            connection.query("GRANT ALL ON *.* TO root@'%' WITH GRANT OPTION")
        return True


class Galera(Peer):
    name, port, program = "galera", 3306, "mariadbd"
    required = {"innodb_flush_log_at_trx_commit": 1, "wsrep_on": 1, "wsrep_slave_threads": APPLIERS, "log_bin": 0}

    def options(self, member: Member) -> list[str]:
        return [
            "--innodb-log-file-size=512M",
            "--innodb-autoinc-lock-mode=2",
            "--query-cache-type=0",
            "--binlog-format=ROW",
            "--wsrep-on",
            "--wsrep-provider=/usr/lib/galera/libgalera_smm.so",
            f"--wsrep-cluster-address=gcomm://{','.join(other.host for other in self.members)}",
            f"--wsrep-node-address={member.host}",
            f"--wsrep-node-name={member.name}",
            f"--wsrep-slave-threads={APPLIERS}",
            # With the default of 16, flow control stops the writers before all appliers are busy.
            "--wsrep-provider-options=gcs.fc_limit=256",
        ]

    def command(self, member: Member, *options: str) -> list[object]:
        # State transfers start an rsync daemon. As root it would switch to a user that the namespace does not have.
        return ["unshare", "--map-user=1", "--map-group=1", *super().command(member, *options)]

    def start_for_loading(self, member: Member) -> None:
        options = ["--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve", "--user=root"]
        output(["mariadb-install-db", "--no-defaults", f"--datadir={member.data}", *options])
        # As a cluster of one, it records a position from which the copies can join incrementally.
        self.start(member, *LOADING_OPTIONS, "--innodb-log-file-size=96M", "--wsrep-new-cluster")

    def start_cluster(self) -> None:
        self.start(self.members[0], "--wsrep-new-cluster")
        self.await_online(self.members[:1])
        for member in self.members[1:]:
            self.start(member)
        self.await_online(self.members)

    def online_members(self, member: Member) -> int:
        status = self._status(member)
        is_online = status.get("wsrep_cluster_status") == "Primary" and status["wsrep_local_state_comment"] == "Synced"
        return int(status["wsrep_cluster_size"]) if is_online else 0

    def accept_writes(self, count: int) -> None:
        """Every node is always writable."""

    def drain(self, members: list[Member]) -> None:
        def positions() -> list[int]:
            return [int(self._status(member)["wsrep_last_committed"]) for member in members]

        last = max(positions())
        wait_until("Galera's appliers", lambda: min(positions()) >= last, 0.02)

    def choose_leader(self, table: str) -> Member:
        """Galera has no leader. The loss of any node stops all commits until the others have evicted it."""
        return self.members[0]

    def rejoin(self, member: Member) -> None:
        log = self.directory / "recovery.log"
        options = [*self.options(member), "--wsrep-recover", f"--log-error={log}"]
        output([*member.machine.enter, *self.command(member, *options)])
        position = re.findall(r"Recovered position: (\S+)", log.read_text())[-1]
        self.start(member, f"--wsrep-start-position={position}")
        self.await_online(self.members)

    @staticmethod
    def _status(member: Member) -> dict[str, str]:
        return {name: value for name, value in member.sql("SHOW GLOBAL STATUS LIKE 'wsrep%'")}


class GroupReplication(Peer):
    name, port = "mysql", 3307
    required = {
        "innodb_flush_log_at_trx_commit": 1,
        "log_bin": 1,
        "sync_binlog": 1,
        "replica_parallel_workers": APPLIERS,
    }
    # sysbench's client library does not need a plugin for this method.
    AUTHENTICATION = ["--mysqlx=OFF", "--mysql-native-password=ON", "--authentication-policy=mysql_native_password"]

    def __init__(self, lab: Lab, program: Path) -> None:
        super().__init__(lab)
        self.program = program

    def options(self, member: Member) -> list[str]:
        return [
            *self.AUTHENTICATION,
            "--innodb-redo-log-capacity=512M",
            "--sync-binlog=1",
            "--gtid-mode=ON",
            "--enforce-gtid-consistency=ON",
            f"--server-id={member.number}",
            f"--report-host={member.host}",
            f"--replica-parallel-workers={APPLIERS}",
            "--plugin-load-add=group_replication.so",
            "--group-replication-start-on-boot=OFF",
            f"--group-replication-group-name={GROUP_NAME}",
            f"--group-replication-local-address={member.host}:{GROUP_PORT}",
            f"--group-replication-group-seeds={','.join(f'{other.host}:{GROUP_PORT}' for other in self.members)}",
        ]

    def start_for_loading(self, member: Member) -> None:
        options = [*LOADING_OPTIONS, "--skip-log-bin"]
        output(self.command(member, *options, "--initialize-insecure"))
        member.spawn(self.command(member, *options, *self.AUTHENTICATION))

    def start_cluster(self) -> None:
        for member in self.members:
            self.start(member)
        for count, member in enumerate(self.members, 1):
            self._join(member, "ON" if count == 1 else "OFF")
            self.await_online(self.members[:count])

    def online_members(self, member: Member) -> int:
        query = "SELECT COUNT(*) FROM performance_schema.replication_group_members WHERE member_state = 'ONLINE'"
        return int(member.sql(query)[0][0])

    def accept_writes(self, count: int) -> None:
        first, wanted = self.members[0], self.members[:1] if count == 1 else self.members
        current = self._primaries()
        if current != wanted and count > 1:
            first.sql("SELECT group_replication_switch_to_multi_primary_mode()")
        elif current != wanted:
            ((uuid,),) = first.sql("SELECT @@server_uuid")
            action = "set_as_primary" if len(current) == 1 else "switch_to_single_primary_mode"
            first.sql(f"SELECT group_replication_{action}('{uuid}')")
        wait_until("the primaries of the group", lambda: self._primaries() == wanted, 0.05)

    def drain(self, members: list[Member]) -> None:
        executed = ",".join(filter(None, (member.sql("SELECT @@global.gtid_executed")[0][0] for member in members)))
        for member in members:
            timed_out = member.sql(f"SELECT WAIT_FOR_EXECUTED_GTID_SET('{executed}', {TIMEOUT_SECONDS - 1})")[0][0]
            assert not timed_out, f"{member.name} has not applied its backlog"

    def choose_leader(self, table: str) -> Member:
        self.accept_writes(1)
        return self.members[0]

    def rejoin(self, member: Member) -> None:
        # MySQL takes a killed server for a running one until its parent has waited for it.
        member.data.with_suffix(".socket.lock").unlink(missing_ok=True)
        self.start(member)
        self._join(member, "OFF")
        self.await_online(self.members)

    def _primaries(self) -> list[Member]:
        return [member for member in self.members if member.sql("SELECT @@global.read_only") == ((0,),)]

    @staticmethod
    def _join(member: Member, bootstrap: str) -> None:
        await_member(member, lambda: member.sql("SELECT 1"))
        member.sql(
            f"SET GLOBAL group_replication_bootstrap_group = {bootstrap}",
            f"START GROUP_REPLICATION USER = 'root', PASSWORD = '{PASSWORD}'",
            "SET GLOBAL group_replication_bootstrap_group = OFF",
        )
