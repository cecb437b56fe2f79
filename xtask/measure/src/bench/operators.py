"""Times the queries that the executor's example has timed, in DuckDB and DataFusion, on the same Arrow data."""

import sys
import time
from pathlib import Path

import datafusion
import duckdb
import pyarrow as pa

RUNS = 3
BATCH_ROWS = 128 * 1024

folder = Path(sys.argv[1])
tables = {file.stem: pa.ipc.open_stream(file).read_all() for file in folder.glob("*.arrows")}
# In the peers' terms: large batches, and decimals with their declared precision.
for name, table in tables.items():
    fields = [(f.name, pa.decimal128(12, 2) if pa.types.is_decimal(f.type) else f.type) for f in table.schema]
    tables[name] = pa.Table.from_batches(table.cast(pa.schema(fields)).combine_chunks().to_batches(BATCH_ROWS))


def in_duckdb(threads):
    connection = duckdb.connect(config={"threads": threads})
    for name, table in tables.items():
        connection.register(name, table)
    return lambda query: pa.table(connection.sql(query)).num_rows


def in_datafusion(threads):
    context = datafusion.SessionContext(datafusion.SessionConfig().with_target_partitions(threads))
    for name, table in tables.items():
        batches = table.to_batches()
        context.register_record_batches(name, [batches[part::threads] for part in range(threads)])
    return lambda query: sum(batch.num_rows for batch in context.sql(query).collect())


def fastest(run, query, expected):
    times = []
    for _ in range(RUNS):
        began = time.perf_counter()
        rows = run(query)
        times.append(time.perf_counter() - began)
        if rows != expected:
            sys.exit(f"{query}: {rows} rows, and {expected} in Tidewater")
    return min(times)


print(f"| operator | threads | ms | speed against DuckDB {duckdb.__version__} | DataFusion {datafusion.__version__} |")
print("| --- | --- | --- | --- | --- |")
for line in (folder / "times.tsv").read_text().splitlines():
    name, threads, rows, seconds, query = line.split("\t")
    ratios = [fastest(peer(int(threads)), query, int(rows)) / float(seconds) for peer in (in_duckdb, in_datafusion)]
    print(f"| {name} | {threads} | {float(seconds) * 1000:.0f} | {ratios[0]:.2f} | {ratios[1]:.2f} |")
