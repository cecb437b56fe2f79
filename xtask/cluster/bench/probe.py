"""Prints the median round trip to an address in milliseconds. A refused connection takes exactly one."""

import errno
import socket
import statistics
import sys
import time

CLOSED_PORT, INTERVAL_SECONDS = 9, 0.02


def main(address: str, seconds: float) -> None:
    times: list[float] = []
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline or len(times) < 5:
        with socket.socket() as probe:
            started = time.perf_counter()
            code = probe.connect_ex((address, CLOSED_PORT))
            times.append(time.perf_counter() - started)
        assert code == errno.ECONNREFUSED, f"connecting to {address} returned {code}"
        time.sleep(INTERVAL_SECONDS)
    print(statistics.median(times) * 1000)


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
