"""A reader of the binary log that decodes nothing, so that it takes little CPU time from the server."""

import re
import socket
import struct
import threading
import time

import pymysql

from .servers import HOST, Server, wait_until

COM_BINLOG_DUMP = 0x12
MARKER = re.compile(rb"marker (\d+);")
MARKER_BYTES_MAX = 32


class Consumer:
    """Follows the log from its end while the `with` block runs, and notes when marker rows arrive."""

    def __init__(self, server: Server) -> None:
        server.sql("CREATE TABLE IF NOT EXISTS test.markers (marker VARCHAR(32))")
        self.server, self.writer = server, server.connect()
        self.received_bytes = 0
        self.sent: list[float] = []
        self.arrived: dict[int, float] = {}

    def __enter__(self) -> "Consumer":
        file, position = self.server.log_position()
        self.socket = socket.create_connection((HOST, self.server.port))
        self.reader = pymysql.connect(user="root", ssl_disabled=True, defer_connect=True)
        self.reader.connect(self.socket)
        self.reader.query("SET @source_binlog_checksum = 'CRC32'")
        request = struct.pack("<BIHI", COM_BINLOG_DUMP, position, 0, 99) + file.encode()
        self.socket.sendall(struct.pack("<I", len(request)) + request)
        self.thread = threading.Thread(target=self._read)
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.shutdown(socket.SHUT_RDWR)
        self.thread.join()

    def mark(self) -> None:
        self.sent.append(time.monotonic())
        self.writer.query(f"INSERT INTO test.markers VALUES ('marker {len(self.sent) - 1};')")

    def lags(self, seconds: int = 300) -> list[float]:
        """Waits for all markers, and returns the seconds from the start of each INSERT to its arrival."""
        wait_until("the consumer", lambda: len(self.arrived) == len(self.sent), seconds, interval=0.01)
        return [self.arrived[number] - sent for number, sent in enumerate(self.sent)]

    def _read(self) -> None:
        text = b""
        while data := self.socket.recv(1 << 18):
            self.received_bytes += len(data)
            text = text[-MARKER_BYTES_MAX:] + data
            for number in MARKER.findall(text):
                self.arrived.setdefault(int(number), time.monotonic())
