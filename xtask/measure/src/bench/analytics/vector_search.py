"""Nearest-neighbor search beside pgvector, each at the narrowest search width that reaches the target recall.

Needs `numpy` and `psycopg`, and on PATH a PostgreSQL with pgvector, such as conda-forge's `postgresql` and `pgvector`.
"""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

import numpy as np
import psycopg
from numpy.typing import NDArray
from servers import Client, Rows, cpu_seconds, free_port, standalone

DIMENSIONS = 128
# Embeddings form clusters near a subspace. Uniformly random vectors have no meaningful neighbors.
LATENT_DIMENSIONS = 32
CLUSTERS = 100
QUERIES = 500
NEIGHBORS = 10
RECALL = 0.95
WIDTHS = (10, *range(20, 48, 2), 48, 56, 64, 80, 100, 128, 160, 200, 300, 400, 800)
BATCH_ROWS = 1000

Vectors: TypeAlias = NDArray[np.float32]


@dataclass(frozen=True)
class Workload:
    rows: Vectors
    queries: list[str]
    neighbors: list[set[int]]


@dataclass(frozen=True)
class System:
    name: str
    run: Callable[[str], Rows]
    cpu_seconds: Callable[[], float]
    build: list[str]
    width_variable: str
    search: str


def literal(vector: Vectors) -> str:
    return str(vector.astype(float).round(4).tolist())


def generate(count: int) -> Workload:
    random, total = np.random.default_rng(1), count + QUERIES
    centers = random.normal(size=(CLUSTERS, LATENT_DIMENSIONS))[random.integers(CLUSTERS, size=total)]
    projection = random.normal(size=(LATENT_DIMENSIONS, DIMENSIONS))
    vectors = random.normal(random.normal(centers) @ projection).round(4).astype(np.float32)
    rows, queries = vectors[:count], vectors[count:]
    norms = (rows * rows).sum(axis=1)
    nearest = (np.argpartition(norms - 2 * (rows @ query), NEIGHBORS)[:NEIGHBORS] for query in queries)
    return Workload(rows, [literal(query) for query in queries], [set(ids.tolist()) for ids in nearest])


def load(system: System, workload: Workload) -> None:
    system.run(f"CREATE TABLE items (id INT PRIMARY KEY, v VECTOR({DIMENSIONS}) NOT NULL)")
    for start in range(0, len(workload.rows), BATCH_ROWS):
        batch = enumerate(workload.rows[start : start + BATCH_ROWS], start)
        system.run("INSERT INTO items VALUES " + ",".join(f"({key},'{literal(row)}')" for key, row in batch))
    before = system.cpu_seconds()
    for statement in system.build:
        system.run(statement)
    print(f"{system.name}: index built in {system.cpu_seconds() - before:.1f} s of CPU time")


def measure(system: System, workload: Workload, runs: int) -> float:
    """Returns the queries per second of one client."""
    template = f"{system.search} LIMIT {NEIGHBORS}"
    statements = [template.format(query) for query in workload.queries]

    def once() -> tuple[float, float, float]:
        cpu, wall = system.cpu_seconds(), time.perf_counter()
        answers = [system.run(statement) for statement in statements]
        wall, cpu = time.perf_counter() - wall, system.cpu_seconds() - cpu
        hits = sum(
            len(exact & {int(key) for (key,) in rows}) for exact, rows in zip(workload.neighbors, answers, strict=True)
        )
        return wall / QUERIES, cpu / QUERIES, hits / (QUERIES * NEIGHBORS)

    for width in WIDTHS:
        system.run(f"SET {system.width_variable} = {width}")
        if once()[2] >= RECALL:
            wall, cpu, recall = min(once() for _ in range(runs))
            print(f"{system.name}: width {width}, recall {recall:.3f}, {1 / wall:.0f}/s, {cpu * 1e3:.2f} ms CPU each")
            return 1 / wall
    raise RuntimeError(f"{system.name} does not reach a recall of {RECALL}")


def tidewater(program: Path, folder: Path, workload: Workload, runs: int) -> float:
    def system() -> System:
        build = ["CREATE VECTOR INDEX nearest ON items ((VEC_L2_DISTANCE(v)))", "ALTER TABLE items COMPACT"]
        client = Client(server.port, "vectors")
        search = "SELECT SQL_NO_CACHE id FROM items ORDER BY VEC_L2_DISTANCE(v, '{}')"
        return System("Tidewater", client.run, server.cpu_seconds, build, "tidb_hnsw_ef_search", search)

    with standalone(program, folder) as server:
        Client(server.port).run("CREATE DATABASE vectors")
        load(system(), workload)
        server.wait_until_idle()
        rate = measure(system(), workload, runs)
    with server:
        print("after a restart:")
        measure(system(), workload, runs)
    return rate


def pgvector(folder: str, workload: Workload, runs: int) -> float:
    # PostgreSQL refuses to run as root.
    user, port = "nobody" if os.geteuid() == 0 else None, free_port()
    if user:
        shutil.chown(folder, user)

    def control(*arguments: str) -> None:
        command = ["pg_ctl", "-D", f"{folder}/data", *arguments]
        subprocess.run(command, check=True, user=user, cwd=folder, stdout=subprocess.DEVNULL)

    def execute(sql: str) -> Rows:
        cursor = connection.execute(sql.encode(), prepare=False)
        return cursor.fetchall() if cursor.description else []

    control("init", "-o", "-U bench -A trust")
    # One process builds the index, so that its CPU time is complete.
    settings = "-c shared_buffers=512MB -c maintenance_work_mem=1GB -c max_parallel_maintenance_workers=0"
    control("start", "-l", f"{folder}/log", "-o", f"-h 127.0.0.1 -p {port} -k {folder} {settings}")
    try:
        with psycopg.connect(f"postgresql://bench@127.0.0.1:{port}/postgres", autocommit=True) as connection:
            execute("CREATE EXTENSION vector")
            ((name,),) = execute("SELECT 'pgvector ' || extversion FROM pg_extension WHERE extname = 'vector'")
            build = ["CREATE INDEX ON items USING hnsw (v vector_l2_ops)", "VACUUM ANALYZE items"]
            backend = connection.info.backend_pid
            search = "SELECT id FROM items ORDER BY v <-> '{}'"
            system = System(name, execute, lambda: cpu_seconds(backend), build, "hnsw.ef_search", search)
            load(system, workload)
            return measure(system, workload, runs)
    finally:
        control("stop")


def run(program: Path, folder: Path, rows: int, runs: int) -> None:
    if not shutil.which("pg_ctl"):
        raise SystemExit("pg_ctl is not on PATH; install PostgreSQL with pgvector")
    workload = generate(rows)
    ours = tidewater(program, folder, workload, runs)
    with tempfile.TemporaryDirectory(prefix="pgvector-") as scratch:
        print(f"rate over pgvector's: {ours / pgvector(scratch, workload, runs):.2f}")
