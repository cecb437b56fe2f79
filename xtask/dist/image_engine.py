"""Runs the image under Podman: with Testcontainers, and as the cluster of the Compose file.

The arguments are the image's archive and name, the Compose file and a work directory. The caller provides new mount,
control group and network namespaces, so the engine's bridges and firewall rules do not reach the machine.
"""

import os
import secrets
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pymysql
from testcontainers.mysql import MySqlContainer

from .tools import Failure, require, run, wait_until

# Nothing here requires systemd, or the right to create control groups.
ENGINE_SETTINGS = """
[containers]
cgroups = "disabled"
log_driver = "k8s-file"
default_ulimits = []
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
[network]
network_backend = "netavark"
network_config_dir = "{work}/networks"
"""
STORAGE_SETTINGS = """
[storage]
driver = "vfs"
graphroot = "{work}/storage"
runroot = "/run/containers/storage"
"""
SOCKET = Path("/run/podman.sock")
NODES = {"node1": 3306, "node2": 3307, "node3": 3308}


@contextmanager
def engine(work: Path) -> Iterator[None]:
    """Serves Docker's API, and points the clients of this process to it."""
    for variable, settings in ("CONTAINERS_CONF", ENGINE_SETTINGS), ("CONTAINERS_STORAGE_CONF", STORAGE_SETTINGS):
        (work / variable).write_text(settings.format(work=work))
        os.environ[variable] = str(work / variable)
    os.environ["DOCKER_HOST"] = f"unix://{SOCKET}"
    service = subprocess.Popen(["podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"]])
    try:
        wait_until(SOCKET.exists, "Podman's socket")
        yield
    finally:
        service.terminate()
        service.wait()
        run("podman", "rm", "--all", "--force", "--time=0")


def query(port: int, statement: str, user: str, password: str) -> object:
    with pymysql.connect(host="127.0.0.1", port=port, user=user, password=password, autocommit=True) as connection:
        cursor = connection.cursor()
        cursor.execute(statement)
        return cursor.fetchall()


def check_testcontainers(image: str, work: Path) -> None:
    (work / "seed").mkdir()
    (work / "seed/schema.sql").write_text("CREATE TABLE t (a TEXT); INSERT INTO t VALUES ('seeded')")
    with MySqlContainer(image, dialect="pymysql", username="app", password="secret", seed=str(work / "seed")) as mysql:
        rows = query(int(mysql.get_exposed_port(3306)), "SELECT a FROM test.t WHERE a = 'SEEDED'", "app", "secret")
        require(rows == (("seeded",),), f"the first-start script left {rows}")


def check_compose(file: str) -> None:
    password = secrets.token_hex(16)
    variables = {"MYSQL_ROOT_PASSWORD": password, "TIDEWATER_CLUSTER_SECRET": secrets.token_hex(32)}

    def compose(*arguments: str) -> str:
        return run("docker-compose", "--file", file, *arguments, env={**variables, "MYSQL_DATABASE": "shop"})

    def is_healthy(node: str) -> bool:
        # Podman schedules health checks only through systemd.
        with suppress(Failure):
            run("podman", "healthcheck", "run", f"tidewater-{node}-1")
            return True
        return False

    def up() -> None:
        compose("up", "--detach", "--pull=never")
        wait_until(lambda: all(map(is_healthy, NODES)), "three healthy nodes", interval=1)
        status = ["tidewater", "cluster", "status", "--data=/var/lib/mysql/tidewater", "--wait=120s"]
        compose("exec", "--no-TTY", "node1", *status)

    def sql(node: str, statement: str) -> object:
        return query(NODES[node], statement, "root", password)

    up()
    sql("node1", "CREATE TABLE shop.t AS SELECT 1 AS a")
    compose("kill", "node1")
    sql("node2", "INSERT INTO shop.t VALUES (2)")
    require(sql("node3", "SELECT SUM(a) FROM shop.t") == ((3,),), "the cluster lost a row with its first node")
    # The new containers have the old volumes, and may have other addresses.
    compose("down")
    up()
    require(sql("node1", "SELECT SUM(a) FROM shop.t") == ((3,),), "the cluster lost a row with its containers")


def main(archive: str, image: str, compose_file: str, work: str) -> None:
    run("ip", "link", "set", "lo", "up")
    run("mount", "--types=tmpfs", "tmpfs", "/run")
    # crun does not support a system that has both versions of control groups.
    run("mount", "--types=cgroup2", "cgroup2", "/sys/fs/cgroup")
    with engine(Path(work)):
        run("podman", "load", "--input", archive)
        check_testcontainers(image, Path(work))
        check_compose(compose_file)


if __name__ == "__main__":
    main(*sys.argv[1:])
