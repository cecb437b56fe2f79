"""Tests of the image as a replacement for MySQL's. PyMySQL is the client."""

import bz2
import gzip
import lzma
import random
import re
import subprocess
from collections.abc import Callable

from .image_runtime import Container, Runtime

DATA, SCRIPTS, OPTIONS = "/var/lib/mysql", "/docker-entrypoint-initdb.d", "/etc/mysql/conf.d"
ROOT = {"MYSQL_ROOT_PASSWORD": "secret"}
AWKWARD = ["'", '"', "`", "\\", "$(id)", "&", "%", "_", ";", " ", "#", "-- ", "/*", "*", "é", "\\n"]
# A script that holds the initialization until the test creates /tmp/go.
GATE = "echo at the gate; until [ -e /tmp/go ]; do sleep 0.05; done"
OPTION_FILE = """\
[client]
default-character-set = utf8mb4
[mysqld]\r
user = mysql
port \t\t= 3306
skip-name-resolve
key_buffer_size = 16K
max_allowed_packet = 2M  # a comment
innodb_data_file_path = ibdata1:10M:autoextend
init_connect = "SET @greeting = 'a # b'"
wait_timeout=100
"""


def test(runtime: Runtime, argument: dict[str, bool]) -> None:
    scenarios: list[Callable[[Runtime], None]] = [first_start_and_restart]
    if not argument["short"]:
        scenarios += [refusals, unfinished_initialization, awkward_text, root_accounts]
    for scenario in scenarios:
        scenario(runtime)
        print(f"  {scenario.__name__.replace('_', ' ')}", flush=True)


def first_start_and_restart(runtime: Runtime) -> None:
    def insert(name: str) -> bytes:
        return f"INSERT INTO steps (name) VALUES ('{name}');".encode()

    scripts = runtime.volume({
        "1.sql": "CREATE TABLE steps (id SERIAL, name TEXT);\nDELIMITER //\nCREATE PROCEDURE p() BEGIN DO 1; END//\n",
        "2.sql.gz": gzip.compress(insert("gz")),
        "3.sql.bz2": bz2.compress(insert("bz2")),
        "4.sql.xz": lzma.compress(insert("xz")),
        "5.sql.zst": subprocess.run("zstd", input=insert("zst"), capture_output=True, check=True).stdout,
        "6 sourced.sh": f'docker_process_sql <<<"{insert("sourced").decode()}"',
        "7.sh": f'#!/bin/sh\nmysql -uroot -p"$MYSQL_ROOT_PASSWORD" shop -e "{insert("run").decode()}" || exit\n{GATE}',
        "8.txt": "",
    })  # fmt: skip
    (scripts / "7.sh").chmod(0o755)
    env = {**ROOT, "MYSQL_DATABASE": "shop", "MYSQL_USER": "app", "MYSQL_PASSWORD": "pass", "TZ": "Asia/Tokyo"}
    mounts = {DATA: runtime.volume(), SCRIPTS: scripts}
    options = {OPTIONS: runtime.volume({"my.cnf": OPTION_FILE})}
    command = ["--collation-server=latin1_bin", "--character-set-server", "latin1", "--sql-mode=", "--wait-timeout=200"]
    command.append("--slow-query-log-file=/tmp/logs/slow.log")
    server = Container(runtime, env, command, mounts | options).wait_for("at the gate")
    checks = [
        "mysqladmin ping -h localhost -p",
        "mysqladmin -h 127.0.0.1 ping --silent",
        "mysql -psecret -e 'SELECT 1'",
    ]
    server.expect(not server.is_listening() and "ready for conn" not in server.log, "ready before the scripts ended")
    for check in checks:
        server.expect(server.execute("sh", "-c", check).returncode == 1, f"{check} passed before the scripts ended")
    server.output("touch", "/tmp/go")
    server.wait_for()

    # The probes of Testcontainers: Go's is READY, Java's is a query, and these are Python's and Node's.
    server.expect(re.search(": ready for connections.*: ready for connections", server.log, re.S), "expected two lines")
    server.output("/bin/sh", "-c", "cat /proc/net/tcp* | awk '{print $2}' | grep -i :0*cea")
    server.expect(
        "42" in server.output("mysql", "-h", "127.0.0.1", "-u", "app", "-ppass", "-e", "SELECT 6*7;"), "mysql"
    )
    for check in [*checks, "mysqladmin -psecret status version processlist create other"]:
        server.output("sh", "-c", check)
    server.expect(server.output("mysqladmin", "-uapp", "-ppass", "ping") == "mysqld is alive\n", "ping")
    for name in ("8.txt", "innodb_data_file_path", "key_buffer_size", "skip-name-resolve"):
        server.expect(name in server.log, f"{name} was ignored without a warning")
    server.expect("secret" not in server.log, "the log has a password")
    server.expect(set(server.output("stat", "-c", "%u", "/proc/1", f"{DATA}/tidewater").split()) == {"999"}, "user")

    def expect(sql: str, *row: object) -> None:
        rows = server.query(sql, "app", "pass")
        server.expect(rows == [row], f"{sql} returned {rows}")

    steps = "SELECT GROUP_CONCAT(name ORDER BY id), COLLATION(MIN(name)) FROM shop.steps"
    settings = "SELECT @@collation_server, @@sql_mode = '', @@max_allowed_packet, @@global.wait_timeout, @greeting"
    expect(steps, "gz,bz2,xz,zst,sourced,run", "latin1_bin")
    expect(settings, "latin1_bin", 1, 2 << 20, 200, "a # b")
    expect("SELECT TIMESTAMPDIFF(HOUR, UTC_TIMESTAMP(), NOW())", 9)
    server.expect(server.error_of("USE other", "app", "pass") == 1044, "the user can use another database")
    server.expect(server.error_of("DO 1", "root", "") == 1045, "root needs no password")
    Container(runtime, env, mounts=mounts).fails_with("Another container is using")
    server.stop()

    server = Container(runtime, {}, ["mysqld", "--wait-timeout=300"], mounts).wait_for()
    expect(steps, "gz,bz2,xz,zst,sourced,run", "latin1_bin")
    expect(settings, "utf8mb4_0900_ai_ci", 0, 64 << 20, 300, None)
    server.stop()


def refusals(runtime: Runtime) -> None:
    for env, command, message in [
        ({}, [], "needs one of MYSQL_ROOT_PASSWORD"),
        ({**ROOT, "MYSQL_USER": "root"}, [], "MYSQL_USER must not be root"),
        ({**ROOT, "MYSQL_ROOT_PASSWORD_FILE": "/etc/passwd"}, [], "are both set"),
        (ROOT, ["--skip-grant-tables"], "skip-grant-tables is not supported"),
        (ROOT, ["--sql-mdoe=ANSI"], "cannot set sql_mdoe"),
    ]:
        Container(runtime, env, command).fails_with(message)
    volume = runtime.volume({"ibdata1": "MySQL"})
    Container(runtime, ROOT, mounts={DATA: volume}).fails_with("files of MySQL or MariaDB")
    owners = {path.name: path.stat().st_uid for path in [volume, *volume.iterdir()]}
    server = Container(runtime, ROOT, mounts={DATA: runtime.volume({"notes": ""})})
    server.fails_with("is not empty")
    server.expect(owners == {volume.name: 0, "ibdata1": 0}, "MySQL's volume was changed")


def unfinished_initialization(runtime: Runtime) -> None:
    """Every attempt creates the same table, which fails if an earlier attempt has left it."""
    volume = runtime.volume(mode=0o777)

    def start(name: str, script: str | bytes) -> Container:
        scripts = runtime.volume({"1.sql": "CREATE TABLE t (a INT);", name: script})
        env = {**ROOT, "MYSQL_DATABASE": "d"}
        return Container(runtime, env, mounts={DATA: volume, SCRIPTS: scripts}, user="54321:0").wait_for(name)

    for name, script in [("2.sql", b"SELEC 1;"), ("2.sh", b"exit 0"), ("2.sql.gz", gzip.compress(b"DO 1;")[:-4])]:
        start(name, script).fails_with("did not finish. The next start")
    start("2.sh", GATE).wait_for("at the gate").kill()
    server = start("2.sh", GATE).wait_for("at the gate")
    server.terminate()
    server.fails_with("Discarding")
    server = start("2.sql", "INSERT INTO t VALUES (1);").wait_for()
    server.query("INSERT INTO d.t VALUES (2)", "root", "secret")
    server.kill()
    server = Container(runtime, {}, mounts={DATA: volume}, user="54321:0").wait_for()
    server.expect(server.query("SELECT a FROM d.t ORDER BY a", "root", "secret") == [(1,), (2,)], "wrong rows")
    server.stop()


def awkward_text(runtime: Runtime) -> None:
    for seed, mode in enumerate(["", "ANSI_QUOTES,NO_BACKSLASH_ESCAPES", "TRADITIONAL"]):
        generator = random.Random(seed)

        def text(count: int, generator: random.Random = generator) -> str:
            return f"a{''.join(generator.sample(AWKWARD, count))}z"

        root, password, database, user = text(len(AWKWARD)), text(8) + "\r\n-", text(len(AWKWARD)), text(12)
        files = runtime.volume({"root": root + "\n", "user": password}, mode=0o700)
        env = {"MYSQL_ROOT_PASSWORD_FILE": "/root/root", "MYSQL_PASSWORD_FILE": "/root/user"}
        env |= {"MYSQL_DATABASE": database, "MYSQL_USER": user}
        mounts = {"/root": files, SCRIPTS: runtime.volume({"1.sql": "CREATE TABLE t (a INT);"})}
        server = Container(runtime, env, [f"--sql-mode={mode}"], mounts).wait_for()
        for similar in (database.replace("_", "x"), database.replace("%", "x")):
            server.query(f"CREATE DATABASE `{similar.replace('`', '``')}`", "root", root)
        visible = {name for (name,) in server.query("SHOW DATABASES", user, password)}
        server.expect(visible - {"information_schema", "performance_schema"} == {database}, f"seed {seed}: {visible}")
        server.query(f"INSERT INTO `{database.replace('`', '``')}`.t VALUES (1)", user, password)
        server.stop()


def root_accounts(runtime: Runtime) -> None:
    server = Container(runtime, {"MYSQL_ALLOW_EMPTY_PASSWORD": "yes"}).wait_for()
    server.expect(server.query("SELECT 'a' = 'A'", "root", "") == [(1,)], "expected MySQL's collation")
    server.stop()

    server = Container(runtime, {"MYSQL_RANDOM_ROOT_PASSWORD": "yes", "MYSQL_ONETIME_PASSWORD": "yes"}).wait_for()
    (password,) = re.findall(r"GENERATED ROOT PASSWORD: (\S+)", server.log)
    server.expect(server.error_of("SELECT 1", "root", password) in (1820, 1862), "the password has not expired")
    server.output("mysql", f"-p{password}", "-e", "ALTER USER root@'%' IDENTIFIED BY 'new'")
    server.query("SELECT 1", "root", "new")
    server.stop()

    for host, is_admitted in [("localhost", False), ("192.0.2.%", True), ("192.0.2.254", False)]:
        server = Container(runtime, {**ROOT, "MYSQL_ROOT_HOST": host}).wait_for()
        server.expect((server.error_of("DO 1", "root", "secret") == 0) == is_admitted, f"root@{host}")
        server.output("mysql", "-psecret", "-e", "SELECT COUNT(*) FROM sys.schema_unused_indexes")
        server.stop()
