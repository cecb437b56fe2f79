"""The data sets and their queries. Each is generated into DuckDB and copied from there into Tidewater."""

import os
import re
import subprocess
import tempfile
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

import duckdb
from servers import Client

Duck: TypeAlias = duckdb.DuckDBPyConnection
HERE = Path(__file__).resolve().parent
ROW_ID = "_tidb_rowid"


@dataclass(frozen=True)
class Update:
    """A change of one row. Results remain comparable with DuckDB's if no query reads the column."""

    table: str
    key: tuple[str, ...]
    column: str
    # `{}` stands for the old value.
    value: str


def statements(file: Path) -> list[str]:
    return file.read_text().split(";")[:-1]


def without_keys(schema: Path) -> str:
    """DuckDB needs no keys for these queries."""
    return re.sub(r", PRIMARY KEY \([^)]*\)| PRIMARY KEY", "", schema.read_text())


def rewritten(text: str, *rules: tuple[str, str]) -> str:
    for pattern, replacement in rules:
        text = re.sub(pattern, replacement, text, flags=re.IGNORECASE)
    return text


class Suite(ABC):
    name: str
    updates: tuple[Update, ...]
    analyze_options = ""

    @abstractmethod
    def generate(self, duck: Duck, scale: float) -> None:
        """Creates and fills the tables in DuckDB."""

    @abstractmethod
    def schema(self, duck: Duck) -> list[str]:
        """The statements that create the tables in Tidewater."""

    @abstractmethod
    def queries(self, duck: Duck) -> dict[int, str]:
        """By number, in DuckDB's dialect."""

    def indexes(self) -> list[str]:
        return []

    def for_tidewater(self, query: str) -> str:
        return rewritten(query, (r"\bSELECT\b", "SELECT SQL_NO_CACHE"))

    def load(self, duck: Duck, client: Client) -> None:
        """Loads and analyzes the tables, and keeps the server from changing their statistics and replicas."""
        client.run("SET GLOBAL tidb_enable_auto_analyze = OFF")
        # Release 0.1.1 lacks the variable.
        if client.run("SHOW VARIABLES LIKE 'tidewater_auto_columnar'"):
            client.run("SET GLOBAL tidewater_auto_columnar = OFF")
        self.load_rows(duck, client)
        for table in client.tables():
            client.run(f"ANALYZE TABLE {table} {self.analyze_options}")

    def load_rows(self, duck: Duck, client: Client) -> None:
        client.run(f"CREATE DATABASE {self.name} COLLATE utf8mb4_bin")
        client.run(f"USE {self.name}")
        for statement in [*self.schema(duck), *self.indexes()]:
            client.run(statement)
        for table in client.tables():
            with tempfile.TemporaryDirectory() as folder:
                file = f"{folder}/rows.parquet"
                duck.execute(f"COPY {table} TO ? (FORMAT parquet)", [file])
                client.run(f"IMPORT INTO {table} FROM LOCAL %s FORMAT 'parquet'", file)


class Tpch(Suite):
    name = "tpch"
    folder = HERE.parents[4] / "apps/tidewater/tests/tpch"
    updates = (
        Update("lineitem", ("l_orderkey", "l_linenumber"), "l_comment", "REVERSE({})"),
        Update("orders", ("o_orderkey",), "o_clerk", "REVERSE({})"),
        Update("partsupp", ("ps_partkey", "ps_suppkey"), "ps_comment", "REVERSE({})"),
        Update("part", ("p_partkey",), "p_comment", "REVERSE({})"),
    )

    def __init__(self, generator: Path | None) -> None:
        self.generator = [str(generator)] if generator else ["cargo", "xtask"]

    def generate(self, duck: Duck, scale: float) -> None:
        duck.execute(without_keys(self.folder / "schema.sql"))
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run([*self.generator, "tpch-data", "--scale", str(scale), "--out", folder], check=True)
            for file in Path(folder).glob("*.tbl"):
                # Each line ends with a separator, which reads as an extra field.
                columns = ", ".join(f"#{number + 1}" for number in range(len(duck.table(file.stem).columns)))
                rows = "read_csv(?, delim = '|', header = false, all_varchar = true, quote = '')"
                duck.execute(f"INSERT INTO {file.stem} SELECT {columns} FROM {rows}", [str(file)])

    def schema(self, duck: Duck) -> list[str]:
        return statements(self.folder / "schema.sql")

    def indexes(self) -> list[str]:
        return statements(self.folder / "foreign_key_indexes.sql")

    def queries(self, duck: Duck) -> dict[int, str]:
        return {number: (self.folder / f"q{number}.sql").read_text() for number in range(1, 23)}


class Tpcds(Suite):
    """From DuckDB's `tpcds` extension. `TPCDS_EXTENSION` names its file where DuckDB cannot download it."""

    name = "tpcds"
    analyze_options = "WITH 2000000 SAMPLES"
    updates = (
        Update("store_sales", (ROW_ID,), "ss_net_paid_inc_tax", "1 - IFNULL({}, 0)"),
        Update("catalog_sales", (ROW_ID,), "cs_net_paid_inc_ship_tax", "1 - IFNULL({}, 0)"),
        Update("web_sales", (ROW_ID,), "ws_net_paid_inc_ship_tax", "1 - IFNULL({}, 0)"),
    )

    def generate(self, duck: Duck, scale: float) -> None:
        self._with_extension(duck).execute(f"CALL dsdgen(sf = {scale})")

    def schema(self, duck: Duck) -> list[str]:
        tables = duck.execute("SELECT sql FROM duckdb_tables() ORDER BY table_name").fetchall()
        return [create.replace("VARCHAR", "VARCHAR(200)") for (create,) in tables]

    def queries(self, duck: Duck) -> dict[int, str]:
        """All except the two with FULL OUTER JOIN, which MySQL's dialect lacks."""
        portable = (
            (r"\s+NULLS\s+(FIRST|LAST)", ""),
            (r"\bAS returns\b", "AS returns_"),
            # DuckDB divides in floating point and rounds 23 / 40 to 0.57. This moves Q78's ratios off such ties.
            (r"ss_qty\*1\.00\b", "ss_qty*1.000000001"),
        )
        return {
            number: rewritten(text, *portable)
            for number, text in self._with_extension(duck).execute("FROM tpcds_queries()").fetchall()
            if not re.search(r"FULL\s+OUTER", text, re.IGNORECASE)
        }

    def for_tidewater(self, query: str) -> str:
        return rewritten(
            super().for_tidewater(query),
            (r'"([^"]*)"', r"`\1`"),
            (r"\b(sum|cast|count|avg|min|max|substring|extract)\s+\(", r"\1("),
            (r"GROUP\s+BY\s+ROLLUP\s*\(([^)]*)\)", r"GROUP BY \1 WITH ROLLUP"),
            (r",\s*\*\s+FROM\s+(\w+)", r", \1.* FROM \1"),
            (r"AS\s+varchar\b", "AS char"),
        )

    @staticmethod
    def _with_extension(duck: Duck) -> Duck:
        duck.install_extension(os.environ.get("TPCDS_EXTENSION", "tpcds"))
        return duck.execute("LOAD tpcds")


class Clicks(Suite):
    """Web analytics on one wide table, in the style of ClickBench. Scale 1 has ten million rows."""

    name = "clicks"
    folder = HERE / "clicks"
    updates = (Update("hits", ("id",), "screen_width", "{} ^ 1"),)

    def generate(self, duck: Duck, scale: float) -> None:
        duck.execute(without_keys(self.folder / "schema.sql"))
        duck.execute(f"SET VARIABLE row_count = {round(scale * 10_000_000)}")
        duck.execute((self.folder / "generate.sql").read_text())

    def schema(self, duck: Duck) -> list[str]:
        return statements(self.folder / "schema.sql")

    def queries(self, duck: Duck) -> dict[int, str]:
        return dict(enumerate(statements(self.folder / "queries.sql"), start=1))
