"""What the suites have in common: their description, and running a test program against a server."""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from .comparison import Results, Selection
from .packages import Packages
from .servers import Endpoint

# Only a hung test should reach this, even on a slow machine with a debug build.
SUITE_TIMEOUT_SECONDS = 3 * 3600


@dataclass(frozen=True)
class Run:
    """One run of a suite on one server."""

    server: Endpoint
    selection: Selection
    log: Path

    def execute(self, command: Sequence[str | Path], directory: Path, environment: Mapping[str, str]) -> None:
        """Runs a test program, which exits with 0 or, if tests fail, with 1."""
        # The caller's environment could configure another server. Client libraries get ours as their default.
        common = {
            "PATH": os.environ["PATH"],
            "LANG": "C.UTF-8",
            "HOME": str(self.server.scratch),
            "TMPDIR": str(self.server.scratch),
            "MYSQL_TCP_PORT": str(self.server.port),
            "MYSQL_UNIX_PORT": str(self.server.socket),
        }
        with self.log.open("wb") as log:
            process = subprocess.Popen(
                command,
                cwd=directory,
                env={**common, **environment},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )
        try:
            status = process.wait(SUITE_TIMEOUT_SECONDS)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        if status not in (0, 1):
            raise RuntimeError(f"the suite exited with status {status}; see {self.log}")

    def execute_with_plugin(
        self, command: Sequence[str | Path], directory: Path, environment: Mapping[str, str]
    ) -> Results:
        """Runs a test program with one of our plugins, which reads the selection and writes the results as JSON."""
        selection, results = self.server.scratch / "selection.json", self.server.scratch / "results.json"
        names = None if self.selection.names is None else sorted(self.selection.names)
        selection.write_text(json.dumps({"pattern": self.selection.pattern, "names": names}))
        files = {"SUITE_SELECTION": str(selection), "SUITE_RESULTS": str(results)}
        self.execute(command, directory, {**environment, **files})
        if not results.exists():
            raise RuntimeError(f"the suite did not finish; see {self.log}")
        return json.loads(results.read_text())


@dataclass(frozen=True)
class Suite:
    """`install` downloads what is missing, and returns the function that runs the tests."""

    databases: tuple[str, ...]
    install: Callable[[Packages], Callable[[Run], Results]]
