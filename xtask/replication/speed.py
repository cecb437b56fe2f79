"""The rate at which replicas apply a backlog, and what the binary log costs writers."""

import subprocess
import time
from argparse import Namespace
from concurrent.futures import ThreadPoolExecutor
from statistics import mean, quantiles

from .consumer import Consumer
from .servers import HOST, Lab, Server

TABLES, ROWS = 4, 25_000
MARKER_INTERVAL_SECONDS = 0.013


def sysbench(server: Server, *arguments: str) -> str:
    command = ["sysbench", "oltp_write_only", f"--mysql-host={HOST}", f"--mysql-port={server.port}"]
    command += ["--mysql-user=root", f"--tables={TABLES}", f"--table-size={ROWS}", *arguments]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def prepare(server: Server) -> None:
    server.sql("CREATE DATABASE sbtest")
    sysbench(server, f"--threads={TABLES}", "prepare")


def write_rate(server: Server, clients: int, seconds: int, *arguments: str) -> float:
    report = sysbench(server, f"--threads={clients}", f"--time={seconds}", *arguments, "run")
    return float(report.split("transactions:")[1].split("(")[1].split()[0])


def backlog(lab: Lab, options: Namespace) -> None:
    """Both replicas commit durably, use four workers and write no binary log. They run one after the other."""
    source = lab.source(options.source)
    source.sql("SET GLOBAL sync_binlog = 0, innodb_flush_log_at_trx_commit = 2")
    prepare(source)
    replicas = [lab.tidewater("tidewater")]
    if options.source == "mysql":
        replicas.append(lab.mysql("mysql-replica", "--skip-log-bin"))
    for replica in replicas:
        replica.follow(source)
        replica.catch_up(source)
        replica.sql("STOP REPLICA")
    sysbench(source, "--threads=8", "--time=0", f"--events={options.transactions}", "run")
    checksum = "SELECT SUM(CRC32(CONCAT(id, k, c, pad))) FROM sbtest.sbtest1"
    for replica in replicas:
        started, cpu = time.monotonic(), replica.cpu_seconds()
        replica.sql("START REPLICA")
        replica.catch_up(source, interval=0.05)
        rate = options.transactions / (time.monotonic() - started)
        print(f"{replica.name}: {rate:.0f} transactions/s, {replica.cpu_seconds() - cpu:.1f} s of CPU")
        assert replica.sql(checksum) == source.sql(checksum)


def overhead(lab: Lab, options: Namespace) -> None:
    """A server without a log and one with a log and a consumer take turns."""
    plain, logging = lab.tidewater("tidewater"), lab.tidewater("tidewater-log-bin", "--log-bin")
    for server in (plain, logging):
        prepare(server)
    for clients in (1, 16):
        off, on = [], []
        with Consumer(logging) as consumer:
            for _ in range(options.rounds):
                off.append(write_rate(plain, clients, options.seconds))
                on.append(write_rate(logging, clients, options.seconds))
                # A log that falls behind would flatter the rate.
                consumer.mark()
                lag = max(consumer.lags())
        print(
            f"{clients} clients: {mean(off):.0f} transactions/s without the log, {mean(on):.0f} with it, "
            f"ratio {mean(on) / mean(off):.2f}; the consumer ended at most {1000 * lag:.0f} ms behind"
        )
    report_lag(logging, round(mean(on) / 2), options.rounds * options.seconds)


def report_lag(server: Server, rate: int, seconds: int) -> None:
    with Consumer(server) as consumer, ThreadPoolExecutor() as pool:
        load = pool.submit(write_rate, server, 16, seconds, f"--rate={rate}")
        while not load.done():
            consumer.mark()
            time.sleep(MARKER_INTERVAL_SECONDS)
        percentiles = quantiles([1000 * lag for lag in consumer.lags()], n=100)
    print(f"lag at {load.result():.0f} transactions/s: median {percentiles[49]:.0f} ms, p99 {percentiles[98]:.0f} ms")
