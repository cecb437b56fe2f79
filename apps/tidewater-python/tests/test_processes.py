"""Directories, sockets, other processes and the end of this one."""

import os
import signal
import stat
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import TypeAlias

import pymysql
import pytest
import tidewater_db
from tidewater_db import Cursor, Database, OperationalError

Run: TypeAlias = Callable[..., str]
Start: TypeAlias = Callable[..., "subprocess.Popen[str]"]

TRY_TO_OPEN = """
    import tidewater_db
    try:
        print(tidewater_db.connect("data").cursor().execute("SELECT * FROM t"))
    except tidewater_db.OperationalError as error:
        print(error)
"""


def test_directory_is_shared_and_released(tmp_path: Path, run_python: Run) -> None:
    (tmp_path / "link").symlink_to(tmp_path)
    first, second = tidewater_db.connect(tmp_path / "data"), tidewater_db.connect(tmp_path / "link/data")
    first.cursor().execute("CREATE TABLE t AS SELECT 1 AS n")
    first.close()
    unread = second.sql("SELECT * FROM t, information_schema.collations")
    with pytest.raises(OperationalError, match="already open"):
        Database(tmp_path / "data")
    assert "another process" in run_python(TRY_TO_OPEN)
    second.close()
    assert run_python(TRY_TO_OPEN) == "1\n"
    unread.close()


def test_bad_arguments(tmp_path: Path, database: Database) -> None:
    file = tmp_path / "file"
    file.write_text("kept")
    for call in lambda: Database(file), lambda: database.serve(file), lambda: database.serve(tmp_path / ("x" * 200)):
        with pytest.raises(OperationalError, match=str(tmp_path)):
            call()
    assert file.read_text() == "kept"
    with pytest.raises(OperationalError, match="1049"):
        database.connect(database="missing")
    with pytest.raises(ValueError, match="at least"):
        tidewater_db.set_memory_limit(1)


def test_commits_survive_sigkill(tmp_path: Path, start_python: Start) -> None:
    child = start_python("""
        import itertools, tidewater_db
        connection = tidewater_db.connect("data")
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE t (n INT PRIMARY KEY)")
        for n in itertools.count(1):
            cursor.execute("INSERT INTO t VALUES (%s)", [n])
            cursor.execute("INSERT INTO t VALUES (%s)", [-n])
            connection.commit()
            print(n, flush=True)
    """)
    assert child.stdout is not None
    lines = [child.stdout.readline() for _ in range(20)]
    child.kill()
    acknowledged = int([*lines, *child.stdout][-1])
    child.wait()
    with tidewater_db.connect(tmp_path / "data") as connection, connection.cursor() as cursor:
        cursor.execute("SELECT COUNT(*) DIV 2, MAX(n), SUM(n) FROM t")
        count, last, total = cursor.fetchone()
    assert count == last and last - acknowledged in (0, 1) and total == 0


def test_exit_with_open_objects(run_python: Run) -> None:
    run_python("""
        import threading, time, tidewater_db
        database = tidewater_db.Database("data")
        database.serve()
        cursor = database.connect().cursor()
        cursor.execute("CREATE TABLE t AS SELECT 1 AS n")
        cursor.execute("INSERT INTO t VALUES (2)")
        unread = database.connect().sql("SELECT * FROM information_schema.collations a, information_schema.columns b")

        def spin():
            try:
                database.connect().cursor().execute("DO BENCHMARK(1000000000000, RAND())")
            except tidewater_db.Error:
                pass

        threading.Thread(target=spin, daemon=True).start()
        time.sleep(0.1)
    """)
    assert run_python(TRY_TO_OPEN) == "1\n"


def test_fork(run_python: Run) -> None:
    output = run_python("""
        import gc, os, sys, tidewater_db

        # A process that has only imported the package may fork.
        if os.fork() == 0:
            sys.exit(tidewater_db.connect().cursor().execute("SELECT 1") - 1)
        assert os.wait()[1] == 0

        database = tidewater_db.Database("data")
        socket = database.serve()
        connection = database.connect()
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE t (n INT)")
        cursor.execute("INSERT INTO t VALUES (1)")
        result = connection.sql("SELECT * FROM t")
        if os.fork() == 0:
            calls = [connection.commit, database.connect, database.serve, result.__arrow_c_stream__]
            for call in [*calls, tidewater_db.connect, lambda: tidewater_db.connect("data")]:
                try:
                    call()
                except tidewater_db.InterfaceError as error:
                    print("forked" in str(error), end=" ")
            connection.close()
            database.close()
            del database, connection, cursor, result, calls
            gc.collect()
            sys.exit(3)
        assert os.waitstatus_to_exitcode(os.wait()[1]) == 3
        assert os.path.exists(socket)
        connection.commit()

        # A child that outlives the database does not keep the directory locked.
        reading, writing = os.pipe()
        if os.fork() == 0:
            os.close(writing)
            sys.exit(len(os.read(reading, 1)))
        database.close()
        print(tidewater_db.connect("data").cursor().execute("SELECT * FROM t"))
        os.close(writing)
        assert os.wait()[1] == 0
    """)
    assert output == "True " * 6 + "1\n"


def test_small_stack(run_python: Run) -> None:
    output = run_python("""
        import threading, tidewater_db

        def work():
            with tidewater_db.connect() as connection:
                print(len(next(connection.sql("SELECT " + "1 + " * 2000 + "1").batches())))
                for depth in 20, 100_000:
                    try:
                        print(connection.cursor().execute("SELECT " + "(SELECT " * depth + "1" + ")" * depth))
                    except tidewater_db.Error:
                        print("refused")

        threading.stack_size(128 << 10)
        threading.Thread(target=work).start()
    """)
    assert output.split() == ["1", "1", "refused"]


def test_time_zone_of_the_process(run_python: Run) -> None:
    script = """
        import datetime, tidewater_db
        cursor = tidewater_db.connect().cursor()
        cursor.execute("CREATE TABLE t (m TIMESTAMP)")
        cursor.execute("INSERT INTO t VALUES (%s)", [datetime.datetime.fromtimestamp(1_700_000_000)])
        cursor.execute("SELECT m, UNIX_TIMESTAMP(m) FROM t")
        print(*cursor.fetchone())
    """
    assert run_python(script, TZ="Asia/Kathmandu") == "2023-11-15 03:58:20 1700000000\n"


def test_serve(database: Database, cursor: Cursor) -> None:
    socket, (host, port) = database.serve(), database.serve(port=0)
    assert (stat.S_IMODE(os.stat(socket).st_mode), host) == (0o600, "127.0.0.1")
    with pytest.raises(OperationalError, match="in use"):
        database.serve(port=port)
    with pytest.raises(OperationalError, match="in use"):
        database.serve(socket)
    client = pymysql.connect(host=host, port=port, user="root", database="test")
    client.cursor().execute("CREATE TABLE t AS SELECT 1 AS n")
    assert cursor.execute("SELECT * FROM t") == 1

    cursor.execute("ALTER USER root IDENTIFIED BY %s", ["it's \\ secret"])
    with pytest.raises(pymysql.OperationalError, match="1045"):
        pymysql.connect(unix_socket=socket, user="root")
    pymysql.connect(unix_socket=socket, user="root", password="it's \\ secret").close()
    database.connect().commit()

    client.begin()
    database.close()
    assert not os.path.exists(os.path.dirname(socket))
    with pytest.raises(pymysql.OperationalError):
        client.commit()


def test_command(tmp_path: Path, start_python: Start) -> None:
    command = ["-m", "tidewater_db", "serve", "--data", "data", "--socket", "s"]
    server = start_python(command)
    assert server.stdout is not None and "is ready" in server.stdout.readline()
    with pymysql.connect(unix_socket=str(tmp_path / "s"), user="root") as client:
        assert client.cursor().execute("SELECT 1") == 1
    second = start_python(command)
    assert "another process" in second.communicate()[1] and second.returncode == 1
    server.send_signal(signal.SIGTERM)
    assert server.wait() == 0 and not (tmp_path / "s").exists()


def test_example(run_python: Run) -> None:
    output = run_python([str(Path(__file__).parents[1] / "examples/inventory.py")])
    assert output.splitlines() == ["Duplicate entry 'buoy' for key 'item.PRIMARY'", "anchor: 2", "buoy: 10"]
