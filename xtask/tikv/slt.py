"""Runs the SQL files of the session crate through the MySQL protocol.

The crate's own runner works inside the process of a database. This one implements the part of the sqllogictest format
that the files use, and rejects the rest.
"""

import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pymysql
from pymysql.constants import CLIENT, FIELD_TYPE
from pymysql.cursors import Cursor
from upgrade.nodes import TIMEOUT_SECONDS, Node, wait_until

from .cluster import Cluster, Layout, Programs

FILES = Path(__file__).parents[2] / "crates/session/tests/slt"
DIFFERENCES = Path(__file__).with_name("differences.toml")
LABEL = "tikv"
# Files expect a new database. Most can share a cluster, but these statements use or leave state outside their schemas.
NEEDS_OWN_CLUSTER = re.compile(
    r"set (global|persist|@@global)|create (user|role|resource group|global binding)|(into|update) mysql\."
    r"|ddl.job|recover table|read_staleness|statement_errors|split region",
    re.IGNORECASE,
)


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
        client_flag=CLIENT.MULTI_STATEMENTS,
        conv={},
        use_unicode=False,
    )


def text(value: bytes | None, type_code: int) -> str:
    if value is None:
        return "NULL"
    if type_code == FIELD_TYPE.BIT:
        return str(int.from_bytes(value, "big"))
    return value.decode(errors="replace") or "(empty)"


def result_of(cursor: Cursor) -> tuple[int, list[list[str]]]:
    types = [column[1] for column in cursor.description or ()]
    return cursor.rowcount, [list(map(text, row, types)) for row in cursor.fetchall()]


def normalized(lines: list[str]) -> list[str]:
    return [" ".join(line.split()) for line in lines]


def check(connection: pymysql.Connection, record: Record) -> str:
    """Returns what is wrong with the result, or an empty string."""
    kind, *expectation = record.header
    expects_error = expectation[:1] == ["error"]
    try:
        with connection.cursor() as cursor:
            cursor.execute(record.sql)
            count, rows = result_of(cursor)
            while cursor.nextset():
                # The last result counts, but not the status that follows the rows of a CALL.
                if cursor.description or not re.search(r"\bCALL\b[^;]*$", record.sql, re.IGNORECASE):
                    count, rows = result_of(cursor)
    except pymysql.MySQLError as error:
        message = " ".join(map(str, error.args))
        return "" if expects_error and re.search(" ".join(expectation[1:]), message) else f"error {message}"
    if expects_error:
        return "no error"
    if kind == "statement":
        return "" if expectation in (["ok"], ["count", str(count)]) else f"count {count}"
    lines = normalized([" ".join(row) for row in (sorted(rows) if "rowsort" in expectation else rows)])
    return "" if lines == normalized(record.rows) else "\n".join(["rows", *lines, "instead of", *record.rows])


def run_file(node: Node, path: Path, differences: list[Difference]) -> Counter[str]:
    """Prints unexpected results. Counts the records that passed, failed, or belong to each group of differences."""
    counts: Counter[str] = Counter()
    unused = list(differences)
    connections: dict[str, pymysql.Connection] = {}
    for record in parse(path):
        if record.connection not in connections:
            connections[record.connection] = connect(node)
        problem = check(connections[record.connection], record)
        known = [difference for difference in differences if problem and difference.sql in record.sql]
        unused = [difference for difference in unused if difference not in known]
        counts[known[0].group if known else "failed" if problem else "passed"] += 1
        if problem and not known:
            print(f"{path.name}:{record.line}: {' '.join(record.header)}\n{record.sql}\n=> {problem}\n")
    for connection in connections.values():
        connection.close()
    for difference in unused:
        print(f"{path.name}: remove the difference that no longer occurs: {difference.sql}\n")
        counts["failed"] += 1
    print(f"  {path.stem}: {dict(counts) or 'skipped'}", flush=True)
    return counts


def run_on_new_cluster(
    programs: Programs, layout: Layout, paths: list[Path], differences: list[Difference]
) -> Counter[str]:
    counts: Counter[str] = Counter()
    with Cluster(programs, layout) as cluster:
        # The files expect a table to have no region of its own until they split it.
        node, settings = cluster.add_sql(), cluster.root / "sql.toml"
        settings.write_text("split-table = false\n")
        node.options.append(f"--config={settings}")
        if layout.has_keyspaces:
            node.options.append(cluster.create_keyspace("files"))
        node.spawn(programs.tidewater)
        # Not `await_ready`, whose query would appear in the statement summaries.
        wait_until(node.name, lambda: "The SQL node is ready" in node.log.read_text(errors="replace"))
        built_in = set(node.sql("SHOW DATABASES")) - {("test",)}
        for path in paths:
            counts += run_file(node, path, [difference for difference in differences if difference.file == path.stem])
            if path != paths[-1]:
                names = [name.replace("`", "``") for (name,) in set(node.sql("SHOW DATABASES")) - built_in]
                drops = [f"DROP DATABASE `{name}`" for name in names]
                node.sql("SET foreign_key_checks = 0", *drops, "CREATE DATABASE test")
    return counts


def run_files(programs: Programs, layout: Layout, names: list[str] | None) -> None:
    differences = [
        Difference(group, file, sql)
        for group, files in tomllib.loads(DIFFERENCES.read_text()).items()
        if programs.is_unistore or not group.startswith("unistore")
        for file, statements in files.items()
        for sql in statements
    ]
    paths = [FILES / f"{name}.slt" for name in names] if names else sorted(FILES.glob("*.slt"))
    alone = [path for path in paths if any(NEEDS_OWN_CLUSTER.search(record.sql) for record in parse(path))]
    batches = [[path for path in paths if path not in alone], *([path] for path in alone)]
    counts: Counter[str] = Counter()
    for batch in filter(None, batches):
        counts += run_on_new_cluster(programs, layout, batch, differences)
    print(f"  {len(paths)} files; records: {dict(counts)}")
    if counts["failed"]:
        raise SystemExit("the SQL files have failed")
