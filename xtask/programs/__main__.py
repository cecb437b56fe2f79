"""Runs the procedures of a range of seeds on temporary servers, and prints the shortest that differ."""

import argparse
from pathlib import Path
from typing import Any, NamedTuple

import pymysql
from replication.servers import Lab, Server

from .generator import PARAMETERS, SCHEMA, Generator

SHOWN_MAX = 5


class Outcome(NamedTuple):
    error: int | None
    trace: str
    rows: str | None


class Client:
    def __init__(self, server: Server) -> None:
        self.cursor = server.connect().cursor()
        self.run("CREATE DATABASE programs", "USE programs", *SCHEMA)

    def run(self, *statements: str) -> Any:
        """Returns the first row of the last statement."""
        for statement in statements:
            self.cursor.execute(statement)
        return self.cursor.fetchone()

    def call(self, sql_mode: str, body: str) -> Outcome:
        """Calls a procedure in a transaction that is rolled back."""
        self.run(f"SET sql_mode = {sql_mode}, @trace = '', @turns = 0", f"CREATE PROCEDURE p({PARAMETERS}) {body}")
        error = None
        try:
            self.run("BEGIN", "CALL p(1, 2)")
        except pymysql.MySQLError as failure:
            error = failure.args[0]
        trace, rows = self.run("SELECT @trace, GROUP_CONCAT(id, '=', v ORDER BY id) FROM written")
        self.run("ROLLBACK", "DROP PROCEDURE p")
        return Outcome(error, trace, rows)


def compare(mysql: Client, tidewater: Client, seeds: range) -> bool:
    reports, errors = [], 0
    for seed in seeds:
        generator = Generator(seed)
        sql_mode, body = generator.sql_mode(), generator.body()
        expected, actual = mysql.call(sql_mode, body), tidewater.call(sql_mode, body)
        errors += expected.error is not None
        if actual != expected:
            reports.append(f"Seed {seed}, sql_mode = {sql_mode}\n{body}\nMySQL:     {expected}\nTidewater: {actual}\n")
    for report in sorted(reports, key=len)[:SHOWN_MAX]:
        print(report)
    print(f"{len(reports)} of {len(seeds)} procedures differ; {errors} end with an error on MySQL.")
    return not reports


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask fuzz-programs")
    parser.add_argument("--program", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--mysqld", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=2000, help="the number of procedures")
    options = parser.parse_args()
    if options.seeds < 1:
        parser.error("--seeds must be at least 1")
    with Lab(options.program, options.mysqld) as lab:
        mysql, tidewater = Client(lab.mysql("mysql")), Client(lab.tidewater("tidewater"))
        agrees = compare(mysql, tidewater, range(options.seed, options.seed + options.seeds))
    raise SystemExit(0 if agrees else 1)


if __name__ == "__main__":
    main()
