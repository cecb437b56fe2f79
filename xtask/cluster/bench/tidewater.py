"""Three nodes with default settings, formed as the README describes."""

import filecmp
import json
import re
import shutil
import signal
import urllib.request
from functools import partial
from pathlib import Path
from typing import Any

from upgrade.nodes import TIMEOUT_SECONDS, wait_until

from ..nodes import SQL_PORT, STATUS_PORT
from .lab import MEMBERS, PASSWORD, Lab, Member, note, output
from .system import Loader, System, await_member

PD_PORT, PROBE_COMMITS = 2379, 20


class Tidewater(System):
    name, port = "tidewater", SQL_PORT

    def __init__(self, lab: Lab, source: Path | None) -> None:
        super().__init__(lab)
        # The nodes run a copy, so that a rebuild cannot change the program between two starts.
        self.source, self.program = source, self.directory / "tidewater"

    def form(self, load: Loader) -> None:
        assert self.source, "--program is required to start Tidewater"
        shutil.copy2(self.source, self.program)
        first, password = self.members[0], self.directory / "password"
        password.write_text(PASSWORD)
        self._start(first, f"--host={first.host}", "--new-cluster", f"--root-password-file={password}")

        def tokens() -> list[str]:
            return re.findall(r"--join (\S+)\s", first.log.read_text(errors="replace"))

        await_member(first, tokens)
        for member in self.members[1:]:
            self._start(member, "--join", tokens()[0])
        self._await_healthy()
        load(first)

    def resume(self) -> None:
        """Also restarts the nodes on their data if `--program` is not what they run."""
        if self.source and not filecmp.cmp(self.source, self.program):
            note(f"tidewater: switching to {self.source}")
            for member in self.members:
                member.process.end(signal.SIGKILL)
            shutil.copy2(self.source, self.program)
        for member in self.members:
            if not member.process.is_running():
                note(f"{member.name}: starting")
                self._start(member)
        self._await_healthy()

    def verify(self) -> dict[str, object]:
        status, first = self._status(), self.members[0]
        assert len(status["stores"]) == len(status["members"]) == MEMBERS, status
        voters = first.sql("SELECT SUM(1 - is_learner) FROM information_schema.tikv_region_peers GROUP BY region_id")
        assert set(voters) == {(MEMBERS,)}, f"the regions have these numbers of voters: {voters}"
        # No setting turns syncs off, so observe them: each commit of a lone client needs its own on a majority.
        first.sql("CREATE TABLE IF NOT EXISTS test.probe (id INT AUTO_INCREMENT PRIMARY KEY)")
        before = [self._log_syncs(member) for member in self.members]
        first.sql(*["INSERT INTO test.probe VALUES ()"] * PROBE_COMMITS)
        syncs = [self._log_syncs(member) - count for member, count in zip(self.members, before, strict=True)]
        assert sum(syncs) >= 2 * PROBE_COMMITS, f"{PROBE_COMMITS} commits caused only {syncs} syncs"
        return {"version": output([self.program, "--version"]).strip(), f"log syncs in {PROBE_COMMITS} commits": syncs}

    def accept_writes(self, count: int) -> None:
        """Every node is always writable."""

    def drain(self, members: list[Member]) -> None:
        """Every node always reads the latest commit."""

    def compare_members(self, tables: list[str]) -> None:
        # SQL would read the leader's copy through every node. This hashes each replica at the same log index.
        for (region,) in self.members[0].sql("SELECT DISTINCT region_id FROM information_schema.tikv_region_peers"):
            wait_until(f"a hash of each replica of region {region}", partial(self._compare_replicas, region), 1)

    def choose_leader(self, table: str) -> Member:
        """Moves the table's leader to the node of PD's leader. Losing both at once is the worst case."""
        database, name = table.split(".")
        leaders = f"""SELECT DISTINCT region_id, store_id FROM information_schema.tikv_region_status
            JOIN information_schema.tikv_region_peers USING (region_id)
            WHERE db_name = '{database}' AND table_name = '{name}' AND is_leader = 1"""
        status = self._status()
        url = next(member["url"] for member in status["members"] if member["leader"])
        leader = next(member for member in self.members if f"//{member.host}:" in url)
        store = next(store["id"] for store in status["stores"] if store["address"].startswith(f"{leader.host}:"))
        for region, current in leader.sql(leaders):
            if current != store:
                self._ctl("operators", "add", "transfer-leader", region, store)
        wait_until("the leader transfer", lambda: {row[1] for row in leader.sql(leaders)} == {store})
        return leader

    def rejoin(self, member: Member) -> None:
        self._start(member)
        self._await_healthy()

    def _compare_replicas(self, region: int) -> bool:
        """Returns false if a replica cannot be compared yet."""
        (report,) = self._ctl("check", region, statuses=(0, 1))
        hashes = [finding["hash"] for finding in report["findings"].values() if isinstance(finding, dict)]
        assert len(set(hashes)) <= 1, f"the replicas of region {region} differ: {report}"
        return len(hashes) == MEMBERS

    def _start(self, member: Member, *options: str) -> None:
        member.spawn([self.program, "serve", f"--data={member.data}", *options])

    def _await_healthy(self) -> None:
        for member in self.members:
            await_member(member, partial(member.sql, "SELECT 1"))
        self._status()

    def _status(self) -> Any:
        """Waits until the cluster is healthy."""
        options = [f"--data={self.members[0].data}", "--json", f"--wait={TIMEOUT_SECONDS}s"]
        return json.loads(output([self.program, "cluster", "status", *options]))

    def _ctl(self, *arguments: object, statuses: tuple[int, ...] = (0,)) -> Any:
        first = self.members[0]
        files = {"cacert": "ca.pem", "cert": "node.pem", "cert-key": "node.key"}
        tls = [f"--{option}={first.data / 'tls' / name}" for option, name in files.items()]
        command = [self.program, "ctl", f"--pd=https://{first.host}:{PD_PORT}", *tls, "--json", *arguments]
        return json.loads(output(command, statuses=statuses))

    @staticmethod
    def _log_syncs(member: Member) -> int:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{member.host}:{STATUS_PORT}/metrics", timeout=TIMEOUT_SECONDS) as page:
            return int(re.findall(r"^tidewater_raft_log_syncs_total (\d+)", page.read().decode(), re.MULTILINE)[0])
