"""Runs one analytical benchmark. Needs the packages `duckdb` and `pymysql`, which `cargo xtask bench` installs."""

import signal
import sys
import tempfile
from pathlib import Path

import automatic
import encryption
import files
import groups
import htap
import mpp
import phases
import views
from options import Options, parse
from suites import Clicks, Tpcds, Tpch


def run(options: Options, folder: Path) -> list[str]:
    """Returns the failures."""
    tpch = Tpch(options.generator)
    match options.benchmark:
        case "htap":
            htap.run(options, folder)
            return []
        case "groups":
            groups.run(options, folder)
            return []
        case "vectors":
            # Only this benchmark needs numpy and psycopg.
            import vector_search

            vector_search.run(options.program, folder, options.rows, options.runs)
            return []
        case "encryption":
            encryption.run(tpch, options, folder)
            return []
        case "files":
            return files.run(tpch, options, folder)
        case "views":
            return views.run(options, folder)
        case "mpp":
            return mpp.run(tpch, options, folder)
        case "growth":
            return phases.growth(tpch, options, folder)
        case name:
            suite = {"tpch": tpch, "tpcds": Tpcds(), "clicks": Clicks()}[name]
            if options.automatic:
                return automatic.run(suite, options, folder, options.automatic)
            return phases.run(suite, options, folder)[1]


def main() -> None:
    options = parse()
    # Unwinding stops the servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="tidewater-bench-") as scratch:
        failures = run(options, options.data or Path(scratch))
    sys.exit("\n".join(failures) or None)


if __name__ == "__main__":
    main()
