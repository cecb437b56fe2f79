"""Observers that run beside a scenario."""

import threading
import time
from collections.abc import Callable
from pathlib import Path

from replication.servers import Server


class Repeating:
    """Repeats a step in a thread while the `with` block runs. An exception of the step is raised at its end."""

    def __init__(self, step: Callable[[], object], pause: float) -> None:
        self.step, self.pause, self.count = step, pause, 0
        self.slowest = 0.0
        self.failure: Exception | None = None
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> "Repeating":
        self.thread.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.ended.set()
        if not failure:
            self.thread.join()
            if self.failure:
                raise self.failure

    def _run(self) -> None:
        try:
            while not self.ended.wait(self.pause):
                started = time.monotonic()
                self.step()
                self.slowest = max(self.slowest, time.monotonic() - started)
                self.count += 1
        except Exception as failure:
            self.failure = failure


class Peak:
    """The largest resident anonymous memory of a server, in MiB, also across restarts. The kernel cannot reclaim it."""

    def __init__(self, server: Server) -> None:
        self.server, self.mebibytes = server, 0

    def watch(self) -> Repeating:
        return Repeating(self._measure, 0.02)

    def _measure(self) -> None:
        try:
            status = Path(f"/proc/{self.server.process.pid}/status").read_text()
        except OSError:
            return
        if resident := status.partition("RssAnon:")[2]:
            self.mebibytes = max(self.mebibytes, int(resident.split()[0]) >> 10)
