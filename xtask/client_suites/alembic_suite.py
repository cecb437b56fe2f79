"""The tests of Alembic that use a database, from its source distribution."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from sys import executable

from replication.servers import HOST

from .comparison import Results
from .packages import Packages
from .runner import Run, Suite
from .servers import PASSWORD, USER

# Pinned, because the list of known differences belongs to these versions.
ALEMBIC, SQLALCHEMY = "1.20.1", "2.0.59"


def install(packages: Packages) -> Callable[[Run], Results]:
    libraries = packages.pypi(f"sqlalchemy-{SQLALCHEMY}", f"sqlalchemy=={SQLALCHEMY}", "mako", "pytest<9")
    return partial(run_tests, libraries, packages.pypi_source("alembic", ALEMBIC))


def run_tests(libraries: Path, source: Path, run: Run) -> Results:
    url = f"mysql+pymysql://{USER}:{PASSWORD}@{HOST}:{run.server.port}/test?charset=utf8mb4"
    command = [executable, "-m", "pytest", "-p", f"{__package__}.pytest_plugin", "--maxfail=0"]
    environment = {
        "PYTHONPATH": f"{libraries}:{Path(__file__).parents[1]}",
        "PYTHONPYCACHEPREFIX": str(libraries / "bytecode"),
    }
    return run.execute_with_plugin([*command, "--backend-only", f"--dburi={url}"], source, environment)


SUITE = Suite(("test", "test_schema"), install)
