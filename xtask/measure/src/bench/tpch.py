"""Prints the seconds that DuckDB takes for each TPC-H query. Arguments: the folder of the queries, that of the data."""

import re
import sys
import time
from pathlib import Path

import duckdb

RUNS = 3

queries, data = map(Path, sys.argv[1:])
connection = duckdb.connect()
schema = (queries / "schema.sql").read_text()
# DuckDB needs no keys for these queries.
connection.execute(re.sub(r", PRIMARY KEY \([^)]*\)| PRIMARY KEY", "", schema))
for table in re.findall(r"CREATE TABLE (\w+)", schema):
    rows = "read_csv(?, delim = '|', header = false, all_varchar = true, quote = '')"
    # Behind the last separator of a line stands an empty field.
    columns = ", ".join(f"#{number + 1}" for number in range(len(connection.table(table).columns)))
    connection.execute(f"INSERT INTO {table} SELECT {columns} FROM {rows}", [str(data / f"{table}.tbl")])

for number in range(1, 23):
    query = (queries / f"q{number}.sql").read_text()
    times = []
    for _ in range(RUNS):
        began = time.perf_counter()
        connection.execute(query).fetchall()
        times.append(time.perf_counter() - began)
    print(min(times))
