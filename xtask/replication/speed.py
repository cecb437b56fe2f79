"""The rate at which replicas apply a backlog, and the memory for one large transaction."""

import subprocess
import time

from .servers import HOST

TABLES, ROWS = 4, 25_000


def backlog(lab, options):
    """Both replicas commit durably, use four workers and write no binary log. They run one after the other."""
    source = lab.source(options.source)
    source.sql("CREATE DATABASE sbtest", "SET GLOBAL sync_binlog = 0, innodb_flush_log_at_trx_commit = 2")
    sysbench = ["sysbench", "oltp_write_only", f"--mysql-host={HOST}", f"--mysql-port={source.port}"]
    sysbench += ["--mysql-user=root", f"--tables={TABLES}", f"--table-size={ROWS}", "--threads=8", "--time=0"]
    subprocess.run([*sysbench, "prepare"], check=True, capture_output=True)
    replicas = [lab.tidewater("tidewater")]
    if options.source == "mysql":
        replicas.append(lab.mysql("mysql-replica", "--skip-log-bin"))
    for replica in replicas:
        replica.follow(source)
        replica.catch_up(source)
        replica.sql("STOP REPLICA")
    subprocess.run([*sysbench, f"--events={options.transactions}", "run"], check=True, capture_output=True)
    checksum = "SELECT SUM(CRC32(CONCAT(id, k, c, pad))) FROM sbtest.sbtest1"
    for replica in replicas:
        started, cpu = time.monotonic(), replica.cpu_seconds()
        replica.sql("START REPLICA")
        replica.catch_up(source, interval=0.05)
        rate = options.transactions / (time.monotonic() - started)
        print(f"{replica.name}: {rate:.0f} transactions/s, {replica.cpu_seconds() - cpu:.1f} s of CPU")
        assert replica.sql(checksum) == source.sql(checksum)


def large(lab, options):
    source, replica = lab.source(options.source), lab.tidewater("tidewater")
    source.sql("CREATE DATABASE large", "CREATE TABLE large.t (id INT AUTO_INCREMENT PRIMARY KEY, t TEXT)")
    replica.follow(source)
    replica.catch_up(source)
    before = replica.peak_mebibytes()
    numbers = "(" + " UNION ".join(f"SELECT {number}" for number in range(32)) + ")"
    mebibyte = f"INSERT INTO large.t (t) SELECT REPEAT(MD5(RAND()), 32) FROM {numbers} a, {numbers} b"
    source.sql("BEGIN", *[mebibyte] * options.mebibytes, "COMMIT")
    started = time.monotonic()
    replica.catch_up(source)
    extra = replica.peak_mebibytes() - before
    print(f"{options.mebibytes} MiB applied in {time.monotonic() - started:.1f} s with {extra} MiB of extra memory")
    assert replica.sql("SELECT COUNT(*) FROM large.t") == ((1024 * options.mebibytes,),)
