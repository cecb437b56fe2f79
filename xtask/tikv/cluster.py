"""PD, stores and SQL nodes, on loopback ports."""

import json
import re
import socket
import ssl
import subprocess
import urllib.request
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from upgrade.nodes import HOST, Lab, Node, wait_until

from .certificates import Certificates

# A single member need not wait three seconds for its election, or lose its lease on a busy machine.
SINGLE_PD_CONFIGURATION = """
tick-interval = "100ms"
election-interval = "500ms"
lease = 30
"""
PD_CONFIGURATION = """
[replication]
max-replicas = {replicas}
[dashboard]
enable-telemetry = false
[pd-server]
dashboard-address = "none"
"""
TIKV_CONFIGURATION = """
[storage]
reserve-space = "0"
reserve-raft-space = "0"
api-version = {api_version}
enable-ttl = {has_ttl}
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


@dataclass(frozen=True)
class Layout:
    pds: int = 1
    # Each region has a replica on every store.
    stores: int = 1
    has_keyspaces: bool = False
    has_tls: bool = False


def read_page(port: int, path: str, body: object = None, tls: ssl.SSLContext | None = None) -> str:
    """Posts `body` as JSON, if there is one."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    url = f"{'https' if tls else 'http'}://{HOST}:{port}/{path}"
    with direct.open(url, None if body is None else json.dumps(body).encode(), timeout=30) as response:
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
    def __init__(self, programs: Programs, layout: Layout) -> None:
        super().__init__(first_port=0)
        self.programs, self.layout = programs, layout
        self.certificates = Certificates(self.root / "tls") if layout.has_tls else None
        self.scheme = "https" if layout.has_tls else "http"
        peer_urls = {f"pd-{number}": f"{self.scheme}://{HOST}:{self._port()}" for number in range(1, layout.pds + 1)}
        self.pds = [self._add_pd(name, peer_urls) for name in peer_urls]
        self.stores = [self._add_store(f"store-{number}") for number in range(1, layout.stores + 1)]

    def __enter__(self) -> "Cluster":
        try:
            self.start(*self.pds, *self.stores)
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
            "serve": self.programs.tidewater,
        }.items():
            group = [node for node in nodes if node.kind == kind]
            for node in group:
                node.spawn(program)
            for node in group:
                node.await_ready()

    def start_sql(self, count: int, *options: str) -> list[Node]:
        nodes = [self.add_sql() for _ in range(count)]
        for node in nodes:
            node.options += options
        self.start(*nodes)
        return nodes

    def create_keyspace(self, name: str) -> str:
        """Returns the option that selects it."""
        self.await_bootstrap()
        self._ask(self.pds[0].status_port, "v2/keyspaces", {"name": name})
        return f"--keyspace-name={name}"

    def keyspace_id(self, name: str) -> int:
        return int(self._ask(self.pds[0].status_port, f"v2/keyspaces/{name}")["id"])

    def await_bootstrap(self) -> None:
        wait_until("the first region", lambda: "raft_bootstrap_time" in self.ask_pd("cluster/status"))

    def ask_pd(self, path: str, body: object = None) -> Any:
        return self._ask(self.pds[0].status_port, f"v1/{path}", body)

    def pd_leader(self) -> Node:
        name = self.ask_pd("leader")["name"]
        return next(member for member in self.pds if member.name == name)

    def _ask(self, port: int, path: str, body: object = None) -> Any:
        tls = self.certificates.client_context() if self.certificates else None
        return json.loads(read_page(port, f"pd/api/{path}", body, tls))

    def _add_pd(self, name: str, peer_urls: dict[str, str]) -> Service:
        port, configuration = self._port(), self.root / f"{name}.toml"
        self.pd_addresses.append(f"{HOST}:{port}")
        timing = SINGLE_PD_CONFIGURATION if len(peer_urls) == 1 else ""
        configuration.write_text(timing + PD_CONFIGURATION.format(replicas=self.layout.stores))
        options = [f"--name={name}", f"--data-dir={self.root / name}", f"--config={configuration}"]
        options += [f"--client-urls={self.scheme}://{HOST}:{port}", f"--peer-urls={peer_urls[name]}"]
        options.append("--initial-cluster=" + ",".join(map("=".join, peer_urls.items())))
        if files := self.certificates:
            options += [f"--cacert={files.authority}", f"--cert={files.certificate}", f"--key={files.key}"]
        # This page requires a leader.
        return self._add_service(name, options, port, lambda: self._ask(port, "v1/cluster/status"))

    def _add_store(self, name: str) -> Service:
        port, data = self._port(), self.root / name
        data.mkdir()
        options = [f"--addr={HOST}:{port}", f"--data-dir={data}"]
        if self.programs.is_unistore:
            # It learns the other members from this one.
            options.append(f"--pd={self.pd_addresses[0]}")
        else:
            configuration = self.root / f"{name}.toml"
            configuration.write_text(self._tikv_configuration())
            options += [f"--pd-endpoints={','.join(self.pd_addresses)}", f"--config={configuration}"]
            options.append(f"--status-addr={HOST}:{self._port()}")
        return self._add_service(name, options, port, lambda: socket.create_connection((HOST, port), 5).close())

    def _tikv_configuration(self) -> str:
        version, has_ttl = (2, "true") if self.layout.has_keyspaces else (1, "false")
        text = TIKV_CONFIGURATION.format(api_version=version, has_ttl=has_ttl)
        if files := self.certificates:
            text += f'[security]\nca-path = "{files.authority}"\n'
            text += f'cert-path = "{files.certificate}"\nkey-path = "{files.key}"\n'
        return text

    def _add_service(self, name: str, options: list[str], port: int, probe: Callable[[], object]) -> Service:
        service = Service(self.root / f"{name}.log", options, port, probe)
        self.nodes.append(service)
        return service
