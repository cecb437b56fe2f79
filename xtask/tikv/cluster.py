"""PD, one store and SQL nodes, on loopback ports."""

import json
import re
import socket
import subprocess
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from upgrade.nodes import HOST, Lab, Node

# A single member need not wait three seconds for its election, or lose its lease on a busy machine.
SINGLE_PD_CONFIGURATION = """
tick-interval = "100ms"
election-interval = "500ms"
lease = 30
"""
PD_CONFIGURATION = """
[replication]
max-replicas = 1
[dashboard]
enable-telemetry = false
[pd-server]
dashboard-address = "none"
"""
TIKV_CONFIGURATION = """
[storage]
reserve-space = "0"
reserve-raft-space = "0"
[storage.block-cache]
capacity = "128MB"
[raftstore]
pd-heartbeat-tick-interval = "3s"
pd-store-heartbeat-tick-interval = "3s"
[rocksdb]
max-open-files = 256
[raftdb]
max-open-files = 256
"""


def read_page(port: int, path: str) -> str:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{HOST}:{port}/{path}", timeout=30) as response:
        return str(response.read().decode())


def version_of(program: Path) -> str:
    return subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout.strip()


class Programs:
    """The programs under test. The store is recognized by what it prints for `--version`."""

    def __init__(self, tidewater: Path, pd: Path, store: Path) -> None:
        self.tidewater, self.pd, self.store = tidewater, pd, store
        pd_version, store_version = version_of(pd), version_of(store)
        self.is_unistore = store_version.startswith("unistore")
        if not self.is_unistore and not store_version.startswith("TiKV"):
            raise SystemExit(f"{store} is neither TiKV nor unistore: --version prints {store_version!r}")
        self.versions = [
            version_of(tidewater),
            f"PD {self._release(pd, pd_version)}",
            store_version if self.is_unistore else f"TiKV {self._release(store, store_version)}",
        ]

    @staticmethod
    def _release(program: Path, version: str) -> str:
        found = re.search(r"Release Version: *(\S+)", version)
        if not found:
            raise SystemExit(f"{program} does not report a release: --version prints {version!r}")
        return found[1]


class Service(Node):
    """PD or the store. These programs have no subcommand and no `/health` page of Tidewater's kind."""

    def __init__(self, log: Path, options: list[str], port: int, probe: Callable[[], object]) -> None:
        super().__init__(log.stem.partition("-")[0], log, options, port)
        self.probe = probe

    def spawn(self, program: Path) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([program, *self.options], stdout=log, stderr=log, cwd=self.log.parent)

    def health(self) -> str:
        try:
            self.probe()
        except OSError as error:
            return str(error)
        return "ok"


class Cluster(Lab):
    def __init__(self, programs: Programs, pd_count: int = 1) -> None:
        super().__init__(first_port=0)
        self.programs = programs
        peer_urls = {f"pd-{number}": f"http://{HOST}:{self._port()}" for number in range(1, pd_count + 1)}
        self.pds = [self._add_pd(name, peer_urls) for name in peer_urls]
        self.store = self._add_store()

    def __enter__(self) -> "Cluster":
        try:
            self.start(*self.pds, self.store)
        except BaseException as failure:
            self.__exit__(failure)
            raise
        return self

    def start(self, *nodes: Node) -> None:
        """Nodes of a kind start at once: PD needs a majority, and SQL nodes compete to initialize the database."""
        for kind, program in {
            "pd": self.programs.pd,
            "store": self.programs.store,
            "sql": self.programs.tidewater,
        }.items():
            group = [node for node in nodes if node.kind == kind]
            for node in group:
                node.spawn(program)
            for node in group:
                node.await_ready()

    def start_sql(self, count: int) -> list[Node]:
        nodes = [self.add_sql() for _ in range(count)]
        self.start(*nodes)
        return nodes

    def ask_pd(self, path: str) -> Any:
        return json.loads(read_page(self.pds[0].status_port, f"pd/api/v1/{path}"))

    def pd_leader(self) -> Node:
        name = self.ask_pd("leader")["name"]
        return next(member for member in self.pds if member.name == name)

    def _add_pd(self, name: str, peer_urls: dict[str, str]) -> Service:
        port, configuration = self._port(), self.root / f"{name}.toml"
        self.pd_addresses.append(f"{HOST}:{port}")
        configuration.write_text((SINGLE_PD_CONFIGURATION if len(peer_urls) == 1 else "") + PD_CONFIGURATION)
        options = [f"--name={name}", f"--data-dir={self.root / name}", f"--config={configuration}"]
        options += [f"--client-urls=http://{HOST}:{port}", f"--peer-urls={peer_urls[name]}"]
        options.append("--initial-cluster=" + ",".join(map("=".join, peer_urls.items())))
        # This page requires a leader.
        return self._add_service(name, options, port, lambda: read_page(port, "pd/api/v1/cluster/status"))

    def _add_store(self) -> Service:
        port, data = self._port(), self.root / "store"
        data.mkdir()
        options = [f"--addr={HOST}:{port}", f"--data-dir={data}"]
        if self.programs.is_unistore:
            # It learns the other members from this one.
            options.append(f"--pd={self.pd_addresses[0]}")
        else:
            configuration = self.root / "tikv.toml"
            configuration.write_text(TIKV_CONFIGURATION)
            options += [f"--pd-endpoints={','.join(self.pd_addresses)}", f"--config={configuration}"]
            options.append(f"--status-addr={HOST}:{self._port()}")
        return self._add_service("store", options, port, lambda: socket.create_connection((HOST, port), 5).close())

    def _add_service(self, name: str, options: list[str], port: int, probe: Callable[[], object]) -> Service:
        service = Service(self.root / f"{name}.log", options, port, probe)
        self.nodes.append(service)
        return service
