"""The Compose file of a cluster of three nodes."""

import json
import os
import secrets
import sys
from dataclasses import asdict
from pathlib import Path

from . import image
from .image_cluster import Node
from .inputs import Inputs
from .requirements import require_program
from .tools import require, run

APT_FULL = ["aardvark-dns", "crun", "iproute2", "iptables", "netavark", "podman", "procps", "umoci"]
CONDA = ["docker-compose"]
PIP = ["cryptography", "pymysql"]
PIP_FULL = ["testcontainers"]


def file_path(inputs: Inputs) -> Path:
    return inputs.output / f"tidewater-{inputs.version}-compose.yaml"


def build(inputs: Inputs) -> list[Path]:
    source = (inputs.root / "packaging/compose/compose.yaml").read_text()
    file_path(inputs).write_text(source.replace("@VERSION@", inputs.version))
    return [file_path(inputs)]


def check(inputs: Inputs) -> None:
    require_program("docker-compose")
    env = {name: secrets.token_hex(16) for name in ("MYSQL_ROOT_PASSWORD", "TIDEWATER_CLUSTER_SECRET")}
    env["MYSQL_DATABASE"] = "shop"
    rendered = run("docker-compose", "--file", file_path(inputs), "config", "--format=json", env=env)
    nodes, volumes = [], set()
    for name, service in json.loads(rendered)["services"].items():
        require(service["image"] == f"tidewater:{inputs.version}", f"{name} has another image")
        kind, *probe = service["healthcheck"]["test"]
        require(kind == "CMD" and service["hostname"] == name, f"{name} has an unexpected health check or host name")
        volumes |= {volume["source"] for volume in service["volumes"] if volume["target"] == "/var/lib/mysql"}
        nodes.append(Node(name, service["command"], service["environment"], "0:0", [probe], []))
    require(len(nodes) == len(volumes) == 3, "expected three nodes, each with its own volume")
    if not inputs.short:
        image.simulate(inputs, "image_cluster", list(map(asdict, nodes)))
        check_with_engine(inputs)


def check_with_engine(inputs: Inputs) -> None:
    require(os.geteuid() == 0, "running the image under Podman requires root")
    # Testcontainers would otherwise pull the image of its reaper, and guess the host of the published ports.
    env = {"TESTCONTAINERS_RYUK_DISABLED": "true", "TESTCONTAINERS_HOST_OVERRIDE": "127.0.0.1"}
    test = ["unshare", "--mount", "--cgroup", "--net", sys.executable, "-B", "-m", "dist.image_engine"]
    run(*test, image.archive_path(inputs), f"tidewater:{inputs.version}", file_path(inputs), inputs.work, env=env)
