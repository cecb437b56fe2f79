"""Runs a migration that fails halfway with Django, Alembic and Flyway, and checks that it leaves nothing behind.

Each project has the same two migrations. The first creates `author`. The second adds a column, a table and rows, and
then a unique index, which fails while two authors have the same name. A MySQL replica follows the binary log.
"""

import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from replication.servers import HOST, Lab, Server

from ..packages import Packages

HERE = Path(__file__).parent
DJANGO, ALEMBIC, FLYWAY = "5.2.*", "1.20.1", "13.13.0"
TIMEOUT_SECONDS = 600


@dataclass(frozen=True)
class Tool:
    """`command` is followed by one of the `targets`, and `history` names the table of applied migrations."""

    command: list[str | Path]
    targets: tuple[str, str]
    history: str
    libraries: Path | None = None

    def migrate(self, server: Server, database: str, target: int, is_transactional: bool) -> str | None:
        """Returns the output if the tool fails."""
        environment = {
            "PATH": os.environ["PATH"],
            "PYTHONPATH": f"{self.libraries or ''}:{HERE}",
            "PYTHONDONTWRITEBYTECODE": "1",
            "DB_HOST": HOST,
            "DB_PORT": str(server.port),
            "DB_NAME": database,
            "DB_TRANSACTIONAL": "ON" if is_transactional else "OFF",
        }
        command = [*self.command, self.targets[target]]
        done = subprocess.run(
            command, cwd=HERE, env=environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
        )
        return done.stdout + done.stderr if done.returncode else None


def django(packages: Packages) -> Tool:
    libraries = packages.pypi("migrations-django", f"django=={DJANGO}", "pymysql")
    command: list[str | Path] = [sys.executable, "-m", "django", "migrate", "--settings=django_project.settings"]
    return Tool([*command, "django_project"], ("first", "second"), "django_migrations", libraries)


def alembic(packages: Packages) -> Tool:
    libraries = packages.pypi("migrations-alembic", f"alembic=={ALEMBIC}", "pymysql")
    command: list[str | Path] = [sys.executable, "-m", "alembic", "--config=alembic_project/alembic.ini", "upgrade"]
    return Tool(command, ("first", "second"), "alembic_version", libraries)


def flyway(packages: Packages) -> Tool:
    jars = packages.maven(f"migrations-flyway-{FLYWAY}", HERE / "flyway_project/pom.xml", f"flyway.version={FLYWAY}")
    return Tool(["java", "-cp", f"{jars}/*", "flyway_project/Migrate.java"], ("1", "2"), "flyway_schema_history")


def run(program: Path, mysqld: Path, packages: Packages) -> list[str]:
    """Returns a message for each test that fails."""
    problems = []
    with Lab(program, mysqld) as lab:
        server, replica = lab.tidewater("tidewater", "--log-bin"), lab.mysql("mysql")
        replica.follow(server)
        tests: dict[str, Callable[[], None]] = {
            install.__name__: partial(check_tool, install, packages, server) for install in (django, alembic, flyway)
        }
        tests["kill"] = partial(check_kill, server)
        tests["replica"] = partial(check_replica, server, replica, list(tests))
        for name, test in tests.items():
            try:
                test()
                print(f"migrations: {name} passed", flush=True)
            except AssertionError as error:
                problems.append(f"{name}: {error}")
    return problems


def check_tool(install: Callable[[Packages], Tool], packages: Packages, server: Server) -> None:
    tool = install(packages)
    # The run without the variable shows that the migration has made changes when it fails.
    for database, is_transactional in ((f"{install.__name__}_online", False), (install.__name__, True)):
        migrate = partial(tool.migrate, server, database, is_transactional=is_transactional)
        server.sql(f"CREATE DATABASE {database}")
        assert (output := migrate(0)) is None, output
        server.sql(f"INSERT INTO {database}.author (name) VALUES ('Ann'), ('Bob'), ('Ann')")
        before = dump(server, database)
        assert "Duplicate entry" in (output := migrate(1) or "the migration succeeded"), output
        after = dump(server, database)
        assert (after == before) == is_transactional, f"{database} before:\n{before}\nafter:\n{after}"
        assert ("book" in after) != is_transactional, f"{database} has the tables {list(after)}"
    server.sql(f"DELETE FROM {database}.author WHERE id = 3")
    assert (output := migrate(1)) is None, output
    after = dump(server, database)
    assert after[tool.history] != before[tool.history], "the migration was not recorded"
    rows = server.sql(f"USE {database}", "SELECT name, slug, title FROM author JOIN book ON author_id = author.id")
    assert sorted(rows) == [("Ann", "ann", "Untitled"), ("Bob", "bob", "Untitled")], rows


def check_kill(server: Server) -> None:
    """Kills the server before a commit and after one."""
    server.sql("CREATE DATABASE `kill`", "USE `kill`", "CREATE TABLE t (id INT PRIMARY KEY, v INT)")
    server.sql("INSERT INTO `kill`.t VALUES (1, 1), (2, 1)")
    statements = [
        "SET tidewater_transactional_ddl = ON",
        "BEGIN",
        "UPDATE t SET v = id",
        "ALTER TABLE t ADD UNIQUE (v)",
    ]
    statements += ["CREATE TABLE u SELECT * FROM t", "ALTER TABLE t ADD w INT DEFAULT 3", "DELETE FROM t WHERE id = 1"]
    for ending in ([], ["COMMIT"]):
        with server.connect(database="kill") as connection:
            expected = dump(server, "kill")
            for statement in statements + ending:
                connection.query(statement)
            if ending:
                expected = dump(server, "kill")
                assert list(expected) == ["t", "u"], expected
            server.kill()
        server.start()
        assert (found := dump(server, "kill")) == expected, f"{found} instead of {expected}"
        server.sql("ADMIN CHECK TABLE `kill`.t")


def check_replica(server: Server, replica: Server, databases: list[str]) -> None:
    replica.catch_up(server)
    for database in databases:
        source, copy = (dump(each, database, with_definitions=False) for each in (server, replica))
        assert source == copy, f"{database} on Tidewater:\n{source}\non MySQL:\n{copy}"


def dump(server: Server, database: str, with_definitions: bool = True) -> dict[str, object]:
    """Returns the columns, indexes and rows of each table, and optionally its exact definition."""
    tables: dict[str, object] = {}
    for (name,) in server.sql(f"SHOW TABLES FROM `{database}`"):
        table = f"`{database}`.`{name}`"
        tables[name] = (
            server.sql(f"SHOW CREATE TABLE {table}") if with_definitions else None,
            [column[0] for column in server.sql(f"SHOW COLUMNS FROM {table}")],
            sorted(part[1:5] for part in server.sql(f"SHOW INDEX FROM {table}")),
            server.sql(f"SELECT * FROM {table} ORDER BY 1"),
        )
    return tables
