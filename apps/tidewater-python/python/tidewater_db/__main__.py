"""The command `tidewater-db`."""

import argparse
import contextlib
import signal
import sys
import time
from collections.abc import Sequence

from . import Database, Error, __version__

_PORT = 4000


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the command, and returns its exit status."""
    parser = argparse.ArgumentParser(prog="tidewater-db", description="Tidewater, a MySQL-compatible database.")
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    commands = parser.add_subparsers(required=True, metavar="COMMAND")
    serve = commands.add_parser("serve", help="serve a database to MySQL clients on this machine")
    place = serve.add_mutually_exclusive_group()
    place.add_argument("--data", metavar="DIRECTORY", default="tidewater-data", help="default: %(default)s")
    place.add_argument("--in-memory", action="store_true", help="discard the data when the server stops")
    serve.add_argument("--socket", metavar="FILE", help="listen on a Unix socket that only this user can connect to")
    serve.add_argument(
        "--port", type=int, help=f"listen on 127.0.0.1; 0 selects a free port (default without --socket: {_PORT})"
    )
    options = parser.parse_args(arguments)
    port = _PORT if options.port is None and options.socket is None else options.port

    # Both signals stop the server, even if the parent process ignores them.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        with contextlib.suppress(KeyboardInterrupt), Database(None if options.in_memory else options.data) as database:
            _serve(database, options.socket, port)
    except (Error, ValueError) as error:
        print(f"tidewater-db: {error.args[-1]}", file=sys.stderr)
        return 1
    print("Tidewater has stopped.")
    return 0


def _serve(database: Database, socket: str | None, port: int | None) -> None:
    lines = [f"Tidewater {__version__} is ready."]
    if socket is not None:
        lines.append(f"  socket:   {database.serve(socket)}")
    if port is not None:
        lines.append("  connect:  mysql -h {} -P {} -u root".format(*database.serve(port=port)))
    lines += [f"  data:     {database.path or 'in memory'}", "  stop:     Ctrl-C"]
    print("\n".join(lines), flush=True)
    while True:
        # A signal that another thread receives does not end the sleep.
        time.sleep(0.2)


if __name__ == "__main__":
    sys.exit(main())
