"""Checks the TPC-DS plans over rows against `tpcds/plans.txt`, using the statistics recorded beside it.

`UPDATE_GOLDEN=1` records the plans. Missing statistics are recorded from the data of this run.
"""

import json
import os
import re
import tempfile

from servers import Client
from suites import HERE

PLANS, STATISTICS = HERE / "tpcds/plans.txt", HERE / "tpcds/statistics.jsonl"


def shape(client: Client, text: str) -> str:
    """The joins, groupings and tables of a plan from the root down, each with its depth."""
    parts = []
    for name, _, task, source, _ in client.run("EXPLAIN FORMAT = 'brief' " + text):
        indent, operator = re.findall(r"(\W*)(\w+)", name)[0]
        if source or task == "root" and operator.endswith(("Join", "Agg", "Apply")):
            parts.append(f"{len(indent) // 2}:{source.removeprefix('table:') or operator}")
    return " ".join(parts)


def record_statistics(client: Client) -> None:
    """One line for each table. To stay small it has few buckets, and neither TiDB's fields nor sampled rows."""
    with STATISTICS.open("w") as file:
        for table in client.tables():
            client.run(f"ANALYZE TABLE {table} WITH 2000000 SAMPLES, 4 BUCKETS, 2 TOPN")
            dump = json.loads(client.run(f"DUMP STATS {table}")[0][0])
            for name, column in dump["columns"].items():
                dump["columns"][name] = {"tidewater": {**column["tidewater"], "cells": ""}}
            print(json.dumps(dump, separators=(",", ":")), file=file)


def load_statistics(client: Client) -> None:
    for table in STATISTICS.read_bytes().splitlines():
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(table)
            client.run("LOAD STATS %s", file.name)


def changed(client: Client, queries: dict[int, str]) -> list[int]:
    if not STATISTICS.exists():
        record_statistics(client)
    load_statistics(client)
    client.run("SET tidb_isolation_read_engines = 'tikv,tidb'")
    plans = {str(number): shape(client, text) for number, text in queries.items()}
    golden = dict(line.split(" ", 1) for line in PLANS.read_text().splitlines())
    if os.environ.get("UPDATE_GOLDEN"):
        golden |= plans
        PLANS.write_text("".join(f"{number} {plan}\n" for number, plan in golden.items()))
    return [int(number) for number, plan in plans.items() if golden.get(number) != plan]
