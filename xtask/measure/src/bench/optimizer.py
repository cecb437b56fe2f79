"""Estimates and join orders beside PostgreSQL and MariaDB, and the undoing of a plan that got worse.

Arguments: the ports of an empty Tidewater and of an empty MariaDB on 127.0.0.1. PostgreSQL is started here. DuckDB
counts the true rows.
"""

import contextlib
import functools
import glob
import math
import os
import random
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from typing import Any

import duckdb
import films
import psycopg
import pymysql

JOIN_QUERIES, ESTIMATES_OF_A_KIND = 60, 200
# Larger joins would measure the executor only.
JOIN_ROWS_MAX = 1_000_000


@contextlib.contextmanager
def postgresql():
    programs = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
    user = "postgres" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder, socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
        free.close()
        if user:
            shutil.chown(folder, user)
        run = functools.partial(subprocess.run, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL)
        run([f"{programs}/initdb", "-D", "data", "-U", "bench", "-A", "trust", "--locale=C", "--no-sync"])
        # The data is in memory, as PostgreSQL's manual then advises to say.
        options = f"-p {port} -h 127.0.0.1 -k {folder} -c shared_buffers=1GB -c work_mem=64MB -c random_page_cost=1.1"
        run([f"{programs}/pg_ctl", "-D", "data", "-l", "log", "-w", "-o", options, "start"])
        try:
            yield psycopg.connect(
                host="127.0.0.1", port=port, user="bench", dbname="postgres", autocommit=True, prepare_threshold=None
            )
        finally:
            run([f"{programs}/pg_ctl", "-D", "data", "-m", "immediate", "stop"])


class System(ABC):
    ANALYZE: str
    TIME_LIMIT: str
    cursor: Any

    @abstractmethod
    def copy(self, table, file):
        """Loads a tab-separated file into a table."""

    def run(self, sql):
        self.cursor.execute(sql)
        return self.cursor.fetchall() if self.cursor.description else None

    def load(self, folder):
        for table, columns in films.TABLES.items():
            self.run(f"CREATE TABLE {table} ({columns}, PRIMARY KEY (id))")
            self.copy(table, os.path.join(folder, table))
            for own, column, _ in films.REFERENCES:
                if own == table:
                    self.run(f"CREATE INDEX {table}_{column} ON {table} ({column})")
            self.run(self.ANALYZE.format(table))

    def seconds(self, sql, limit=30.0):
        """The better of two runs, and the answer; infinite if the first passes the limit."""
        times = []
        self.run(self.TIME_LIMIT.format(math.ceil(limit * 1000)))
        try:
            for _ in range(2):
                begun = time.perf_counter()
                answer = self.run(sql)
                times.append(time.perf_counter() - begun)
        except (pymysql.OperationalError, psycopg.errors.QueryCanceled) as error:
            if isinstance(error, pymysql.OperationalError) and error.args[0] != 3024:
                raise
            return min(times, default=math.inf), None
        finally:
            self.reset(self.TIME_LIMIT.format(0))
        return min(times), answer[0][0]

    def reset(self, sql):
        """Runs a statement until no limit of time ends it."""
        with contextlib.suppress(psycopg.errors.QueryCanceled):
            return self.run(sql)
        return self.reset(sql)


class Tidewater(System):
    NAME, ANALYZE, TIME_LIMIT = "tidewater", "ANALYZE TABLE {}", "SET max_execution_time = {}"
    COUNT = "SQL_NO_CACHE COUNT(*)"

    def __init__(self, port):
        self.cursor = pymysql.connect(
            host="127.0.0.1", port=port, user="root", local_infile=True, autocommit=True
        ).cursor()
        self.run("CREATE DATABASE IF NOT EXISTS films COLLATE utf8mb4_bin")
        self.run("USE films")

    def copy(self, table, file):
        self.cursor.execute(f"LOAD DATA LOCAL INFILE %s INTO TABLE {table}", (file,))

    def estimate(self, sql):
        return float(self.run("EXPLAIN " + sql)[0][1])

    def forced(self, join, order, limit):
        return self.seconds(join.text(self.COUNT, order, "STRAIGHT_JOIN"), limit)


class MariaDb(Tidewater):
    NAME, ANALYZE = "mariadb", "ANALYZE TABLE {} PERSISTENT FOR ALL"

    def estimate(self, sql):
        return math.prod(float(row[8] or 0) * float(row[9] or 0) / 100 for row in self.run("EXPLAIN EXTENDED " + sql))


class PostgreSql(System):
    NAME, ANALYZE, TIME_LIMIT = "postgresql", "VACUUM ANALYZE {}", "SET statement_timeout = {}"
    COUNT = "COUNT(*)"

    def __init__(self, connection):
        self.cursor = connection.cursor()

    def copy(self, table, file):
        with self.cursor.copy(f"COPY {table} FROM STDIN") as copy, open(file, "rb") as rows:
            copy.write(rows.read())

    def estimate(self, sql):
        return self.run("EXPLAIN (FORMAT JSON) " + sql)[0][0][0]["Plan"]["Plan Rows"]

    def forced(self, join, order, limit):
        self.run("SET join_collapse_limit = 1")
        measured = self.seconds(join.text(self.COUNT, order), limit)
        self.run("RESET join_collapse_limit")
        return measured


def write(data, folder):
    """Writes a file for each table. Gives a function that runs a query for a number."""
    truth = duckdb.connect()
    for table, rows in data.items():
        file = os.path.join(folder, table)
        with open(file, "w", encoding="ascii") as out:
            out.writelines("\t".join("\\N" if value is None else str(value) for value in row) + "\n" for row in rows)
        truth.execute(f"CREATE TABLE {table} ({films.TABLES[table]})")
        truth.execute(f"COPY {table} FROM '{file}' (DELIMITER '\t', NULL '\\N', HEADER false)")
    return functools.cache(lambda sql: truth.execute(sql).fetchone()[0])


def estimates(systems, data, count):
    dice = random.Random(2)

    def of_table(table, condition):
        return f"SELECT 1 FROM {table} WHERE {condition}", count(f"SELECT COUNT(*) FROM {table} WHERE {condition}")

    def column():
        table = dice.choice(["film", "film", "person", "company", "keyword", "credit", "review"])
        return of_table(table, films.condition(table, data, dice))

    def joined():
        join = films.Join(dice.randint(2, 4), data, dice)
        return join.text("1"), count(join.count_text())

    kinds = {"columns": column, "pairs": lambda: of_table(*films.pair(data, dice)), "joins": joined}
    print(f"{'q-error':<22}{'median':>8}{'p90':>8}{'p99':>10}")
    for kind, make in kinds.items():
        queries = [make() for _ in range(ESTIMATES_OF_A_KIND)]
        for system in systems:
            ratios = (max(system.estimate(sql), 1) / max(rows, 1) for sql, rows in queries)
            cuts = statistics.quantiles([max(ratio, 1 / ratio) for ratio in ratios], n=100, method="inclusive")
            print(f"{kind:<10}{system.NAME:<12}{cuts[49]:>8.3f}{cuts[89]:>8.3f}{cuts[98]:>10.3f}")


def good_orders(join, count):
    """For each first table, the order whose joins give the fewest true rows in sum."""

    @functools.cache
    def rest(joined):
        steps = []
        for table in (table for table in join.tables if join.links(table, joined)):
            more = joined | {table}
            rows, order = rest(more)
            steps.append((count(join.count_text(more)) + rows, [table] + order))
        return min(steps, default=(0, []))

    return [[first] + rest(frozenset([first]))[1] for first in join.tables]


def join_queries(data, count):
    dice = random.Random(3)
    found: list[films.Join] = []
    while len(found) < JOIN_QUERIES:
        join = films.Join(3 + len(found) % 5, data, dice)
        if 0 < count(join.count_text()) <= JOIN_ROWS_MAX:
            found.append(join)
    return found


def choices(systems, data, count):
    queries = [(join, good_orders(join, count)) for join in join_queries(data, count)]
    print(f"\n{len(queries)} joins: time of the chosen plan over that of the best order (forced or chosen)")
    print(f"{'':<12}{'geometric mean':>16}{'worst':>8}{'seconds in all':>16}")
    for system in systems:
        ratios, total = [], 0
        for join, orders in queries:
            own, answer = system.seconds(join.text(system.COUNT))
            assert answer == count(join.count_text()), f"{system.NAME} counts {answer}: {join.text('1')}"
            best = own
            for order in orders:
                best = min(best, system.forced(join, order, 2 * best + 0.01)[0])
            # The forced orders have met caches that the chosen plan had to fill.
            own = min(own, system.seconds(join.text(system.COUNT))[0])
            ratios.append(own / min(own, best))
            total += own
        print(f"{system.NAME:<12}{statistics.geometric_mean(ratios):>16.2f}{max(ratios):>8.1f}{total:>16.2f}")


def regression(ours):
    """Statistics are taken at a moment in which two columns are the other way round."""
    ours.run("SET GLOBAL tidb_enable_auto_analyze = OFF")
    ours.run("CREATE TABLE spoiled (id INT PRIMARY KEY, a INT, b INT, c INT, KEY (a), KEY (b))")
    ours.run("INSERT INTO spoiled SELECT id, id, 1, 0 FROM film")
    ours.run("ANALYZE TABLE spoiled")

    def millis():
        begun = time.perf_counter()
        ours.run("SELECT SQL_NO_CACHE c FROM spoiled WHERE a = 1 AND b = 1")
        return f"{1000 * (time.perf_counter() - begun):.1f}"

    before = [millis() for _ in range(3)]
    for sql in ["UPDATE spoiled SET a = 1, b = id", "ANALYZE TABLE spoiled", "UPDATE spoiled SET a = id, b = 1"]:
        ours.run(sql)
    after = [millis() for _ in range(5)]
    print(f"\nmilliseconds of a query: {', '.join(before)}; statistics spoiled: {', '.join(after)}")
    print(*(row[0] for row in ours.run("SELECT description FROM information_schema.plan_regressions")))


def main():
    data = films.rows()
    with tempfile.TemporaryDirectory() as folder, postgresql() as connection:
        count = write(data, folder)
        systems = [Tidewater(int(sys.argv[1])), PostgreSql(connection), MariaDb(int(sys.argv[2]))]
        for system in systems:
            system.load(folder)
        estimates(systems, data, count)
        choices(systems[:2], data, count)
        regression(systems[0])


if __name__ == "__main__":
    main()
