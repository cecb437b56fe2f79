"""Random transactions and schema changes, and the comparison of their results."""

import json
import threading
from collections import Counter
from random import Random

import pymysql

from .columns import DOCUMENT, TYPES

COLUMNS = ", ".join(f"c{number} {name}" for number, name in enumerate(TYPES))
SCHEMA = [
    "CREATE DATABASE chain CHARSET utf8mb4",
    "USE chain",
    f"CREATE TABLE typed (id INT PRIMARY KEY, {COLUMNS})",
    f"CREATE TABLE keyless (id INT, {COLUMNS})",
    "CREATE TABLE parent (id INT PRIMARY KEY)",
    "CREATE TABLE child (id INT PRIMARY KEY, p INT, "
    "FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE grandchild (c INT, n INT, FOREIGN KEY (c) REFERENCES child (id) ON DELETE SET NULL)",
    "CREATE TABLE swapped (name VARCHAR(9) PRIMARY KEY, u INT UNIQUE)",
    "INSERT INTO swapped VALUES " + ", ".join(f"('n{number}', {number})" for number in range(20)),
    "CREATE TABLE history (id BIGINT AUTO_INCREMENT PRIMARY KEY, u INT, at TIMESTAMP(6) DEFAULT NOW(6))",
    "CREATE TRIGGER remember AFTER UPDATE ON swapped FOR EACH ROW INSERT INTO history (u) VALUES (NEW.u)",
    "CREATE TABLE computed (id INT NOT NULL UNIQUE, n INT, v INT AS (n + 1), s INT AS (n * 2) STORED, KEY (v))",
    "CREATE TABLE parted (id INT, k INT, PRIMARY KEY (id, k)) PARTITION BY HASH (k) PARTITIONS 3",
    "CREATE TABLE documents (id INT PRIMARY KEY, j JSON)",
    # Nothing here would reject a transaction that is applied twice.
    "CREATE TABLE journal (n INT)",
    "CREATE TABLE altered (id INT AUTO_INCREMENT PRIMARY KEY, n INT)",
    "CREATE TABLE twin LIKE altered",
]
LOG_SETTINGS = {
    "mysql": [
        "binlog_row_image = MINIMAL",
        "binlog_row_image = NOBLOB, binlog_rows_query_log_events = ON",
        "binlog_transaction_compression = ON",
        "binlog_row_value_options = PARTIAL_JSON",
    ],
    "mariadb": ["binlog_row_image = MINIMAL", "GLOBAL log_bin_compress = ON", "GLOBAL log_bin_compress = OFF"],
}
# Duplicate keys and names, missing parents and objects, deadlocks, concurrent DDL, and lost connections.
EXPECTED_ERRORS = {1050, 1060, 1061, 1062, 1091, 1213, 1412, 1452, 2003, 2006, 2013}


def change(random):
    a, b = random.sample(range(20), 2)
    table = random.choice(["typed", "keyless"])
    values = ["NULL" if random.random() < 0.1 else value(random) for value in TYPES.values()]
    assignments = ", ".join(f"c{number} = {value}" for number, value in random.sample(list(enumerate(values)), 5))
    edit = random.choice([f"JSON_SET(j, '$.k', {b})", "JSON_REMOVE(j, '$.zz.b[0]')"])
    choices = [
        [f"REPLACE INTO {table} VALUES ({a}, {', '.join(values)})"],
        [f"UPDATE {table} SET {assignments} WHERE id IN ({a}, {b})"],
        [f"DELETE FROM {table} WHERE id = {a} LIMIT 1", f"UPDATE {table} SET id = {a} WHERE id = {b}"],
        [f"INSERT IGNORE INTO parent VALUES ({a})", f"REPLACE INTO child VALUES ({b}, {a})"],
        ["INSERT INTO grandchild SELECT id, 0 FROM child LIMIT 2", "UPDATE grandchild SET n = n + 1 WHERE c > 0"],
        [f"DELETE FROM parent WHERE id = {a}", f"UPDATE parent SET id = {a} WHERE id = {b}"],
        [f"UPDATE swapped SET u = {new} WHERE u = {old}" for old, new in [(a, -1), (b, a), (-1, b)]],
        [f"UPDATE swapped SET name = {random.choice(['UPPER', 'LOWER'])}(name) WHERE u = {a}"],
        [f"INSERT INTO computed (id, n) VALUES ({a}, {b}) ON DUPLICATE KEY UPDATE n = n + 1"],
        [f"REPLACE INTO parted VALUES ({a}, {b})", f"UPDATE parted SET k = k + 1 WHERE id = {b}"],
        [f"REPLACE INTO documents VALUES ({a}, {DOCUMENT(random)})", f"UPDATE documents SET j = {edit} WHERE id = {a}"],
        [f"INSERT INTO altered (n) VALUES ({a})", f"UPDATE altered SET n = n + 1 WHERE n = {b}"],
        ["SAVEPOINT s", f"INSERT INTO journal VALUES (-{a})", "ROLLBACK TO s"],
    ]
    return random.choice(choices)


def schema_change(random):
    name = f"x{random.randrange(3)}"
    choices = [
        [f"ALTER TABLE altered ADD {name} VARCHAR(9) DEFAULT '{random.randrange(99)}' AFTER id"],
        [f"ALTER TABLE altered ADD {name} DATETIME DEFAULT NOW() FIRST"],
        [f"ALTER TABLE altered DROP {name}"],
        [f"ALTER TABLE altered MODIFY n {random.choice(['INT', 'BIGINT', 'DECIMAL(12, 2)'])}"],
        [f"CREATE INDEX {name} ON altered (n)"],
        [f"DROP INDEX {name} ON altered"],
        ["RENAME TABLE altered TO spare, twin TO altered, spare TO twin"],
        ["TRUNCATE TABLE twin"],
        ["DROP TABLE IF EXISTS copied", "CREATE TABLE copied AS SELECT * FROM swapped"],
        ["FLUSH BINARY LOGS"],
    ]
    return random.choice(choices)


class Workload:
    """Two clients that write while the `with` block runs. They reconnect if the server is killed."""

    def __init__(self, server, seed, ddl_share):
        self.server, self.ddl_share, self.stop = server, ddl_share, threading.Event()
        self.commits, self.errors = 0, []
        self.threads = [threading.Thread(target=self._run, args=[Random(2 * seed + client)]) for client in range(2)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.join()
        assert not self.errors, self.errors[0]

    def _run(self, random):
        while not self.stop.wait(0.1):
            setting = random.choice(LOG_SETTINGS[self.server.name])
            statements = ["USE chain", f"SET sql_mode = ALLOW_INVALID_DATES, time_zone = '+05:30', {setting}"]
            if random.random() < self.ddl_share:
                statements += schema_change(random)
            else:
                statements += ["BEGIN", f"INSERT INTO journal VALUES ({self.commits})"]
                statements += [sql for _ in range(random.randint(1, 6)) for sql in change(random)] + ["COMMIT"]
            try:
                self.server.sql(*statements)
                self.commits += 1
            except pymysql.Error as error:
                if error.args[0] not in EXPECTED_ERRORS:
                    self.errors.append(error)


def contents(server):
    """Returns how often each row of each table occurs."""
    rows: Counter[tuple] = Counter()
    for table, _ in server.sql("SHOW FULL TABLES FROM chain WHERE Table_type = 'BASE TABLE'"):
        columns = [column[:2] for column in server.sql(f"SHOW COLUMNS FROM chain.{table}")]
        exact = ", ".join(f"{name} * 1e0" if kind == "float" else name for name, kind in columns)
        rows[table, tuple(name for name, _ in columns)] += 1
        for row in server.sql("SET time_zone = '+00:00'", f"SELECT {exact} FROM chain.{table}"):
            rows[table, tuple(map(canonical, row))] += 1
    return rows


def canonical(value):
    """MariaDB keeps the text of a JSON document."""
    is_document = isinstance(value, str) and value.startswith(("{", "["))
    return json.dumps(json.loads(value), sort_keys=True) if is_document else value


def assert_equal(source, replica):
    expected, found = contents(source), contents(replica)
    missing, extra = list(expected - found), list(found - expected)
    if missing and extra:
        table, row = missing[0]
        differences = ([pair for pair in zip(row, other, strict=False) if pair[0] != pair[1]] for _, other in extra)
        raise AssertionError(f"{table} differs on {replica.name}: {min(differences, key=len)!s:.1000}")
    assert expected == found, f"{replica.name} lacks {missing!s:.500} and adds {extra!s:.500}"
    print(f"{replica.name} equals {source.name}: {expected.total()} rows")


def check_indexes(tidewater):
    for table, _ in tidewater.sql("SHOW FULL TABLES FROM chain WHERE Table_type = 'BASE TABLE'"):
        tidewater.sql(f"ADMIN CHECK TABLE chain.{table}")
