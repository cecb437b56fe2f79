"""One PD member, one store and SQL nodes, on loopback ports."""

import json
import re
import socket
import subprocess
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

from upgrade.nodes import HOST, Lab, Node

# A single member need not wait the default three seconds for its election.
PD_CONFIGURATION = """
tick-interval = "100ms"
election-interval = "500ms"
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
        super().__init__(log.stem, log, options, port)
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
    def __init__(self, programs: Programs) -> None:
        super().__init__(first_port=0)
        self.programs = programs
        self.pd = self._add_pd()
        self.store = self._add_store()

    def __enter__(self) -> "Cluster":
        try:
            self.start(self.pd, self.store)
        except BaseException as failure:
            self.__exit__(failure)
            raise
        return self

    def start(self, *nodes: Node) -> None:
        """Starts the nodes one after another."""
        for node in nodes:
            node.restart({"pd": self.programs.pd, "store": self.programs.store}.get(node.kind, self.programs.tidewater))

    def start_sql(self, count: int) -> list[Node]:
        """Starts SQL nodes at the same time, so that they compete to initialize the database."""
        nodes = [self.add_sql() for _ in range(count)]
        for node in nodes:
            node.spawn(self.programs.tidewater)
        for node in nodes:
            node.await_ready()
        return nodes

    def ask_pd(self, path: str) -> Any:
        return json.loads(read_page(self.pd.status_port, f"pd/api/v1/{path}"))

    def _add_pd(self) -> Service:
        port, configuration = self._port(), self.root / "pd.toml"
        self.pd_addresses = [f"{HOST}:{port}"]
        configuration.write_text(PD_CONFIGURATION)
        options = ["--name=pd", f"--data-dir={self.root / 'pd'}", f"--config={configuration}"]
        options += [f"--client-urls=http://{HOST}:{port}", f"--peer-urls=http://{HOST}:{self._port()}"]
        # Only a leader serves this page.
        return self._add_service("pd", options, port, lambda: self.ask_pd("cluster/status"))

    def _add_store(self) -> Service:
        port, data = self._port(), self.root / "store"
        data.mkdir()
        options = [f"--addr={HOST}:{port}", f"--data-dir={data}"]
        if self.programs.is_unistore:
            options.append(f"--pd={self.pd_addresses[0]}")
        else:
            configuration = self.root / "tikv.toml"
            configuration.write_text(TIKV_CONFIGURATION)
            options += [f"--pd-endpoints={self.pd_addresses[0]}", f"--config={configuration}"]
            options.append(f"--status-addr={HOST}:{self._port()}")
        return self._add_service("store", options, port, lambda: socket.create_connection((HOST, port), 5).close())

    def _add_service(self, name: str, options: list[str], port: int, probe: Callable[[], object]) -> Service:
        service = Service(self.root / f"{name}.log", options, port, probe)
        self.nodes.append(service)
        return service
