"""The tests of PHP's mysqli and PDO extensions, from PHP's source package."""

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

from replication.servers import HOST

from .comparison import FAILED, PASSED, SKIPPED, Results
from .packages import Packages, find, library_path
from .runner import Run, Suite
from .servers import PASSWORD, USER

EXTENSIONS = ["mysqlnd", "mysqli", "pdo", "pdo_mysql", "ctype", "iconv", "posix"]
TEST_TIMEOUT_SECONDS = 600

# Reproducers of crashes and security bugs in PHP itself, recognized by their titles.
EXCLUDED_TITLES = re.compile(
    r"crash|segfault|segmentation|leak|corruption|overflow|null pointer|\bhangs\b|infinite loop|open_basedir|GHSA|CVE",
    re.IGNORECASE,
)
EXCLUDED_TESTS = {
    # These connect to other hosts, ports or sockets.
    "mysqli/bug73462",
    "mysqli/protocol_query_row_fetch_data",
    "mysqli/protocol_stmt_row_fetch_data",
    "pdo_mysql/bug_64705",
    "pdo_mysql/pdo_mysql___construct",
    "pdo_mysql/pdo_mysql___construct_ini",
    # This attempts an SQL injection.
    "pdo_mysql/bug66141",
    # This relies on short sleeps, and can hang on MySQL too.
    "mysqli/mysqli_poll_kill",
    # This only runs the tests of `pdo` again, including the excluded ones.
    "pdo_mysql/common",
}


def install(extensions: tuple[str, ...], packages: Packages) -> Callable[[Run], Results]:
    root = packages.debian("php", "php8.2-cli", "php8.2-mysql")
    source = packages.debian_source(
        "php8.2", "run-tests.php", "ext/mysqli/tests", "ext/pdo/tests", "ext/pdo_mysql/tests"
    )
    tests = {}
    for extension in extensions:
        for path in sorted(source.glob(f"ext/{extension}/tests/*.phpt")):
            name, title = f"{extension}/{path.stem}", path.read_text(errors="replace").splitlines()[1]
            if name not in EXCLUDED_TESTS and not EXCLUDED_TITLES.search(title):
                tests[name] = path
    return partial(run_tests, root, source, tests)


def run_tests(root: Path, source: Path, tests: dict[str, Path], run: Run) -> Results:
    selected = {name: path for name, path in tests.items() if name in run.selection}
    if not selected:
        # Without a list, run-tests.php would run every test that it finds.
        return {}
    server = run.server
    settings, report = server.scratch / "php.ini", server.scratch / "report"
    libraries = [find(root, f"usr/lib/php/20220829/{name}.so")[0] for name in EXTENSIONS]
    lines = [f'extension = "{path}"' for path in libraries]
    lines += [f'{driver}.default_socket = "{server.socket}"' for driver in ("mysqli", "pdo_mysql")]
    settings.write_text("\n".join([*lines, f"mysqli.default_port = {server.port}"]))

    dsn = f"mysql:host={HOST};port={server.port};dbname=test"
    account = {"HOST": HOST, "PORT": str(server.port), "SOCKET": str(server.socket), "DB": "test", "USER": USER}
    environment = {f"{prefix}_TEST_{key}": value for prefix in ("MYSQL", "PDO_MYSQL") for key, value in account.items()}
    environment |= {"MYSQL_TEST_PASSWD": PASSWORD, "PDO_MYSQL_TEST_PASS": PASSWORD, "PDO_MYSQL_TEST_DSN": dsn}
    # The tests that all PDO drivers share get these from `pdo_mysql/common`.
    environment |= {"PDOTEST_DSN": dsn, "PDOTEST_USER": USER, "PDOTEST_PASS": PASSWORD}
    environment |= {"REDIR_TEST_DIR": f"{source}/ext/pdo/tests/"}
    environment |= {"LD_LIBRARY_PATH": library_path(root), "PHP_INI_SCAN_DIR": "", "NO_INTERACTION": "1"}

    php = find(root, "usr/bin/php8.2")[0]
    options = ["-q", "--offline", "--no-color", "--no-progress", "--show-diff", "--set-timeout", TEST_TIMEOUT_SECONDS]
    command = [php, "-n", "run-tests.php", "-p", php, "-c", settings, "-W", report, *options, *selected.values()]
    run.execute(list(map(str, command)), source, environment)

    lines = report.read_text().splitlines() if report.exists() else []
    statuses = {Path(path): status for status, path in (line.split("\t") for line in lines)}
    if not statuses.keys() >= set(selected.values()):
        raise RuntimeError(f"the suite did not finish; see {run.log}")
    # A test that passes at the second attempt has the status WARNED.
    outcomes = {"PASSED": PASSED, "WARNED": PASSED, "SKIPPED": SKIPPED}
    return {name: outcomes.get(statuses[path], FAILED) for name, path in selected.items()}


MYSQLI = Suite(("test",), partial(install, ("mysqli",)))
PDO = Suite(("test",), partial(install, ("pdo", "pdo_mysql")))
