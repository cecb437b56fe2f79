"""Runs SQLAlchemy's dialect suite with PyMySQL on MySQL and with the dialect of the wheel, and compares the results."""

import json
import os
import subprocess
from collections import Counter
from pathlib import Path

from client_suites import servers
from client_suites.comparison import FAILED, PASSED, SKIPPED, Results, problems
from client_suites.packages import Packages
from replication.servers import HOST

from .inputs import Inputs
from .tools import require, run

# The tests and the description of MySQL's capabilities come from the source distribution of this version.
SQLALCHEMY = "2.1.10"
REQUIREMENTS = [f"sqlalchemy[asyncio]=={SQLALCHEMY}", "pymysql[rsa]", "pytest"]
DATABASES = ("test", "test_schema")
TIMEOUT_SECONDS = 3600

CREATE_DATABASES = """
import sys, tidewater_db
with tidewater_db.connect(sys.argv[1]) as connection, connection.cursor() as cursor:
    for name in sys.argv[2:]:
        cursor.execute(f"CREATE DATABASE IF NOT EXISTS {name}")
"""


def compare(inputs: Inputs, python: Path, directory: Path) -> None:
    """Fails if a test passes only on MySQL. `python` has the wheel; `directory` keeps downloads and logs."""
    mysql, tidewater = on_mysql(inputs, python, directory), on_tidewater(inputs, python, directory)
    for name, results in ("MySQL", mysql), ("Tidewater", tidewater):
        counts = Counter(results.values())
        print(f"SQLAlchemy on {name}:", ", ".join(f"{counts[kind]} {kind}" for kind in (PASSED, FAILED, SKIPPED)))
    messages = problems(mysql, tidewater, known=set())
    require(not messages, "\n".join([*messages, f"The logs are in {directory / 'results'}."]))


def mysqld() -> Path:
    require("MYSQLD" in os.environ, "MYSQLD must be the path of MySQL's server")
    return Path(os.environ["MYSQLD"])


def on_mysql(inputs: Inputs, python: Path, directory: Path) -> Results:
    databases = tuple(f"{name} CHARACTER SET utf8mb4" for name in DATABASES)
    with servers.started("mysql", inputs.program, mysqld(), databases) as server:
        url = f"mysql+pymysql://{servers.USER}:{servers.PASSWORD}@{HOST}:{server.port}/test?charset=utf8mb4"
        return _run_suite(inputs, python, directory, "mysql", f"--dburi={url}")


def on_tidewater(inputs: Inputs, python: Path, directory: Path) -> Results:
    # The suite creates several engines and expects them to share their data.
    data = inputs.work / "suite-data"
    run(python, "-I", "-c", CREATE_DATABASES, data, *DATABASES)
    plugin = f"{__package__}.wheel_suite_plugin"
    return _run_suite(inputs, python, directory, "tidewater", f"--dburi=mysql+tidewater:///{data}", "-p", plugin)


def _run_suite(inputs: Inputs, python: Path, directory: Path, name: str, *options: str) -> Results:
    source = Packages(directory / "packages").pypi_source("sqlalchemy", SQLALCHEMY)
    log = directory / f"results/sqlalchemy-{name}.log"
    log.parent.mkdir(exist_ok=True)
    selection, results = inputs.work / "selection.json", inputs.work / f"{name}.json"
    selection.write_text(json.dumps({"pattern": "", "names": None}))
    environment = os.environ | {
        "PYTHONPATH": str(inputs.root / "xtask"),
        "PYTHONPYCACHEPREFIX": str(inputs.work / "bytecode"),
        "SUITE_SELECTION": str(selection),
        "SUITE_RESULTS": str(results),
    }
    command = [str(python), "-m", "pytest", "test/dialect/test_suite.py", "--maxfail=0"]
    command += ["-p", "client_suites.pytest_plugin", *options]
    with log.open("wb") as output:
        done = subprocess.run(
            command, cwd=source, env=environment, stdout=output, stderr=output, timeout=TIMEOUT_SECONDS
        )
    # Status 1 means that tests failed.
    require(done.returncode in (0, 1) and results.exists(), f"the suite did not finish; see {log}")
    return json.loads(results.read_text())
