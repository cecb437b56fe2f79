"""Just enough of protobuf, HTTP/2 and gRPC for one short request and response without TLS."""

import socket
import struct
from collections import defaultdict
from typing import Any

from upgrade.nodes import HOST, TIMEOUT_SECONDS

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RESET_STREAM, SETTINGS, GO_AWAY = 0, 1, 3, 4, 7
END_STREAM, ACKNOWLEDGE, END_HEADERS = 1, 1, 4

# The values of each field number: integers or bytes.
Fields = defaultdict[int, list[Any]]


def encode(fields: dict[int, int | bytes]) -> bytes:
    return b"".join(
        varint(number << 3) + varint(value)
        if isinstance(value, int)
        else varint(number << 3 | 2) + varint(len(value)) + value
        for number, value in fields.items()
    )


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def decode(message: bytes) -> Fields:
    rest = iter(message)

    def read_varint(first: int) -> int:
        return first if first < 0x80 else first & 0x7F | read_varint(next(rest)) << 7

    fields: Fields = defaultdict(list)
    for first in rest:
        number, wire_type = divmod(read_varint(first), 8)
        length = {1: 8, 5: 4}.get(wire_type) or read_varint(next(rest))
        fields[number].append(length if wire_type == 0 else bytes(next(rest) for _ in range(length)))
    return fields


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def call(port: int, method: str, request: dict[int, int | bytes]) -> Fields:
    """The request must fit in one frame, and the response in the initial window of 64 KiB."""
    headers = {":method": "POST", ":scheme": "http", ":path": method, ":authority": HOST}
    headers |= {"content-type": "application/grpc", "te": "trailers"}
    literals = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in headers.items())
    message = encode(request)
    with socket.create_connection((HOST, port), TIMEOUT_SECONDS) as connection, connection.makefile("rb") as frames:
        connection.sendall(
            PREFACE
            + frame(SETTINGS, 0, 0)
            + frame(HEADERS, END_HEADERS, 1, literals.encode())
            + frame(DATA, END_STREAM, 1, struct.pack(">BI", 0, len(message)) + message)
        )
        body = b""
        while len(body) < 5 + int.from_bytes(body[1:5], "big"):
            header = frames.read(9)
            assert len(header) == 9, f"the connection was closed during {method}"
            kind, flags, payload = header[3], header[4], frames.read(int.from_bytes(header[:3], "big"))
            has_ended = kind in (RESET_STREAM, GO_AWAY) or (kind == HEADERS and flags & END_STREAM)
            assert not has_ended, f"{method} ended without a response: {payload!r}"
            if kind == DATA:
                body += payload
            elif kind == SETTINGS and not flags & ACKNOWLEDGE:
                connection.sendall(frame(SETTINGS, ACKNOWLEDGE, 0))
        return decode(body[5:])
