"""Runs the SQL files of the session crate through the MySQL protocol, each on a new cluster.

The crate's own runner works inside the process of a database. This one implements the part of the sqllogictest format
that the files use, and rejects the rest.
"""

import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pymysql
from pymysql.constants import FIELD_TYPE
from upgrade.nodes import TIMEOUT_SECONDS, Node

from .cluster import Cluster, Programs

FILES = Path(__file__).parents[2] / "crates/session/tests/slt"
DIFFERENCES = Path(__file__).with_name("differences.toml")
LABEL = "tikv"


@dataclass
class Record:
    line: int
    connection: str
    # The words of the line that begins with `statement` or `query`.
    header: list[str]
    sql: str
    rows: list[str]


@dataclass
class Difference:
    """Records of a file that are expected to fail, identified by a part of their SQL text."""

    group: str
    file: str
    sql: str


def parse(path: Path) -> Iterator[Record]:
    lines = enumerate(path.read_text().split("\n"), 1)
    connection, is_skipped = "default", False
    for number, line in lines:
        match line.split():
            case []:
                pass
            case _ if line.startswith("#"):
                pass
            case ["halt"]:
                if not is_skipped:
                    return
                is_skipped = False
            case ["skipif" | "onlyif" as condition, label]:
                is_skipped |= (label == LABEL) == (condition == "skipif")
            case ["connection", name]:
                connection = name
            case ["statement" | "query", *_] as header:
                body = list(iter(lambda: next(lines, (0, ""))[1], ""))
                end = body.index("----") if "----" in body else len(body)
                if not is_skipped:
                    yield Record(number, connection, header, "\n".join(body[:end]), body[end + 1 :])
                connection, is_skipped = "default", False
            case _:
                raise AssertionError(f"{path}:{number}: unsupported line: {line}")


def connect(node: Node) -> pymysql.Connection:
    return pymysql.connect(
        host=node.host,
        port=node.sql_port,
        user="root",
        database="test",
        autocommit=None,
        ssl_disabled=True,
        read_timeout=TIMEOUT_SECONDS,
        conv={},
        use_unicode=False,
    )


def text(value: bytes | None, type_code: int) -> str:
    if value is None:
        return "NULL"
    if type_code == FIELD_TYPE.BIT:
        return str(int.from_bytes(value, "big"))
    return value.decode(errors="replace") or "(empty)"


def normalized(lines: list[str]) -> list[str]:
    return [" ".join(line.split()) for line in lines]


def check(connection: pymysql.Connection, record: Record) -> str:
    """Returns what is wrong with the result, or an empty string."""
    kind, *expectation = record.header
    expects_error = expectation[:1] == ["error"]
    try:
        with connection.cursor() as cursor:
            count = cursor.execute(record.sql)
            types = [column[1] for column in cursor.description or ()]
            rows = [list(map(text, row, types)) for row in cursor.fetchall()]
            while cursor.nextset():
                pass
    except pymysql.MySQLError as error:
        message = " ".join(map(str, error.args))
        return "" if expects_error and re.search(" ".join(expectation[1:]), message) else f"error {message}"
    if expects_error:
        return "no error"
    if kind == "statement":
        return "" if expectation in (["ok"], ["count", str(count)]) else f"count {count}"
    lines = normalized([" ".join(row) for row in (sorted(rows) if "rowsort" in expectation else rows)])
    return "" if lines == normalized(record.rows) else "\n".join(["rows", *lines, "instead of", *record.rows])


def run_file(programs: Programs, path: Path, differences: list[Difference]) -> Counter[str]:
    """Prints unexpected results. Counts the records that passed, failed, or belong to each group of differences."""
    counts: Counter[str] = Counter()
    unused = list(differences)
    connections: dict[str, pymysql.Connection] = {}
    with Cluster(programs) as cluster:
        (node,) = cluster.start_sql(1)
        for record in parse(path):
            if record.connection not in connections:
                connections[record.connection] = connect(node)
            problem = check(connections[record.connection], record)
            known = [difference for difference in differences if problem and difference.sql in record.sql]
            unused = [difference for difference in unused if difference not in known]
            counts[known[0].group if known else "failed" if problem else "passed"] += 1
            if problem and not known:
                print(f"{path.name}:{record.line}: {' '.join(record.header)}\n{record.sql}\n=> {problem}\n", flush=True)
    for difference in unused:
        print(f"{path.name}: remove the difference that no longer occurs: {difference.sql}\n", flush=True)
        counts["failed"] += 1
    return counts


def run_files(programs: Programs, names: list[str] | None, jobs: int) -> None:
    differences = [
        Difference(group, file, sql)
        for group, files in tomllib.loads(DIFFERENCES.read_text()).items()
        if programs.is_unistore or not group.startswith("unistore")
        for file, statements in files.items()
        for sql in statements
    ]
    paths = [FILES / f"{name}.slt" for name in names] if names else sorted(FILES.glob("*.slt"))

    def run(path: Path) -> Counter[str]:
        return run_file(programs, path, [difference for difference in differences if difference.file == path.stem])

    pool = ThreadPoolExecutor(jobs)
    try:
        counts = sum(pool.map(run, paths), Counter())
    finally:
        pool.shutdown(cancel_futures=True)
    print(f"  {len(paths)} files; records: {dict(counts)}")
    if counts["failed"]:
        raise SystemExit("the SQL files have failed")
