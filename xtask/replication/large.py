"""The memory that one large transaction needs on its way into and out of Tidewater."""

import time
from argparse import Namespace

from .consumer import Consumer
from .servers import Lab, Server, wait_until

SCHEMA = ["CREATE DATABASE large", "CREATE TABLE large.t (t VARBINARY(1000))"]
# Statistics would be collected at some point of some runs, and fill the block cache.
NO_STATISTICS = "SET GLOBAL tidb_enable_auto_analyze = OFF"
ROWS_PER_MEBIBYTE = 1024
# With its key and header a row has just under 1 KiB.
VALUE_BYTES = 992


def run(lab: Lab, options: Namespace) -> None:
    if options.direction != "out":
        inbound(lab, options)
    if options.direction != "in":
        outbound(lab, options)


def commit(server: Server, mebibytes: int) -> None:
    numbers = "(" + " UNION ".join(f"SELECT {number}" for number in range(32)) + ")"
    mebibyte = f"INSERT INTO large.t SELECT RANDOM_BYTES({VALUE_BYTES}) FROM {numbers} a, {numbers} b"
    server.sql("BEGIN", *[mebibyte] * mebibytes, "COMMIT")


def is_idle(server: Server) -> bool:
    before = server.cpu_seconds()
    time.sleep(1)
    return server.cpu_seconds() - before < 0.1


def inbound(lab: Lab, options: Namespace) -> None:
    """The table has no key, so a part that is applied twice would add rows."""
    source, replica = lab.source(options.source), lab.tidewater("tidewater-replica")
    source.sql(*SCHEMA)
    replica.sql(NO_STATISTICS)
    replica.follow(source)
    replica.catch_up(source)
    before = replica.peak_mebibytes()
    commit(source, options.mebibytes)
    started = time.monotonic()
    if options.kill:
        wait_until("the first rows", lambda: replica.sql("SELECT 1 FROM large.t LIMIT 1"))
        replica.kill()
        replica.start()
    replica.catch_up(source)
    extra = replica.peak_mebibytes() - before
    print(f"in: {options.mebibytes} MiB applied in {time.monotonic() - started:.1f} s with {extra} MiB of extra memory")
    summary = "SELECT COUNT(*), SUM(CRC32(t)) FROM large.t"
    assert replica.sql(summary) == source.sql(summary)
    for server in (source, replica):
        server.kill()


def outbound(lab: Lab, options: Namespace) -> None:
    """The transaction itself needs memory, so the baseline is a server without a log."""
    plain = lab.tidewater("tidewater")
    plain.sql(NO_STATISTICS, *SCHEMA)
    commit(plain, options.mebibytes)
    wait_until("the end of the commit", lambda: is_idle(plain))
    baseline = plain.peak_mebibytes()
    plain.kill()
    logging = lab.tidewater("tidewater-log-bin", "--log-bin")
    logging.sql(NO_STATISTICS, *SCHEMA)
    with Consumer(logging) as consumer:
        commit(logging, options.mebibytes)
        consumer.mark()
        [seconds] = consumer.lags()
    assert consumer.received_bytes > options.mebibytes * ROWS_PER_MEBIBYTE * VALUE_BYTES
    peak = logging.peak_mebibytes()
    print(
        f"out: {options.mebibytes} MiB consumed {seconds:.1f} s after the commit with {peak - baseline} MiB of extra "
        f"memory ({peak} MiB with the log, {baseline} MiB without)"
    )
