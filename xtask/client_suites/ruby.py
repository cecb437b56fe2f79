"""The tests of Sequel and Active Record with the mysql2 driver, from their source packages."""

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path

from replication.servers import HOST

from .comparison import Results
from .packages import Packages, find, library_path
from .runner import Run, Suite
from .servers import PASSWORD, USER

PLUGIN = Path(__file__).with_name("minitest_plugin.rb")
LIBRARIES = ["mysql2", "minitest", "minitest-hooks", "minitest-global-expectations", "tzinfo"]
LIBRARIES += ["bcrypt", "builder", "byebug", "concurrent", "i18n", "method-source", "rack", "sqlite3", "zeitwerk"]
# Debian's Ruby finds these only below the root directory.
LOAD_PATH = [
    "usr/lib/ruby/vendor_ruby",
    "usr/lib/*-linux-gnu/ruby/vendor_ruby/3.1.0",
    "usr/lib/ruby/3.1.0",
    "usr/lib/*-linux-gnu/ruby/3.1.0",
]
GEM_PATH = ["usr/share/rubygems-integration/*", "usr/lib/*-linux-gnu/rubygems-integration/3.1.0", "usr/lib/ruby/gems/*"]

RAILS_COMPONENTS = ["activerecord", "activemodel", "activesupport", "actionpack"]
RAILS_DATABASES = ("activerecord_unittest", "activerecord_unittest2")
# Attempts at SQL injection, reproducers of crashes, and a connection to another socket.
RAILS_EXCLUDED = "sql_injection|does_not_crash|Mysql2AdapterTest#test_connection_error$"


def install_ruby(packages: Packages) -> Path:
    return packages.debian("ruby", "ruby", *(f"ruby-{library}" for library in LIBRARIES))


def minitest(root: Path, run: Run, directory: Path, arguments: list[str], environment: dict[str, str]) -> Results:
    paths = {
        name: ":".join(str(path) for pattern in patterns for path in find(root, pattern))
        for name, patterns in (("RUBYLIB", LOAD_PATH), ("GEM_PATH", GEM_PATH))
    }
    command = [str(find(root, "usr/bin/ruby3.1")[0]), f"-r{PLUGIN}", *arguments]
    return run.execute_with_plugin(command, directory, {**paths, "LD_LIBRARY_PATH": library_path(root), **environment})


def install_sequel(packages: Packages) -> Callable[[Run], Results]:
    return partial(run_sequel, install_ruby(packages), packages.debian_source("ruby-sequel"))


def run_sequel(root: Path, source: Path, run: Run) -> Results:
    url = f"mysql2://{USER}:{PASSWORD}@{HOST}:{run.server.port}/test"
    return minitest(root, run, source, ["spec/adapter_spec.rb", "mysql"], {"SEQUEL_INTEGRATION_URL": url})


def install_active_record(packages: Packages) -> Callable[[Run], Results]:
    return partial(run_active_record, install_ruby(packages), packages.debian_source("rails", *RAILS_COMPONENTS))


def run_active_record(root: Path, source: Path, run: Run) -> Results:
    account = {"host": HOST, "port": run.server.port, "username": USER, "password": PASSWORD, "encoding": "utf8mb4"}
    connections = {
        "arunit": {**account, "collation": "utf8mb4_unicode_ci"},
        "arunit2": {**account, "collation": "utf8mb4_general_ci"},
        "arunit_without_prepared_statements": account,
    }
    # JSON is valid YAML.
    settings = run.server.scratch / "config.yml"
    settings.write_text(json.dumps({"default_connection": "mysql2", "connections": {"mysql2": connections}}))
    directory = source / "activerecord"
    cases = sorted(path.relative_to(directory) for path in directory.glob("test/cases/**/*_test.rb"))
    files = [f"./{path}" for path in cases if path.parts[2] != "adapters" or path.parts[3] == "mysql2"]
    arguments = ["-Itest", *(f"-I{source / component}/lib" for component in RAILS_COMPONENTS)]
    # Rails 6.1 relies on another library to load Logger.
    arguments += ["-rlogger", "-e", "require ARGV.shift until ARGV.empty?", *files]
    environment = {"ARCONFIG": str(settings), "ARCONN": "mysql2", "SUITE_EXCLUDED": RAILS_EXCLUDED}
    return minitest(root, run, directory, arguments, environment)


SEQUEL = Suite(("test",), install_sequel)
ACTIVE_RECORD = Suite(RAILS_DATABASES, install_active_record)
