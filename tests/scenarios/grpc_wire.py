"""As much of gRPC, HTTP/2 and Protocol Buffers as the clients of Nacos, Polaris and xDS need."""

import socket
import struct
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from wire import Client, RequestError

DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8
# Flags of frames.
END_STREAM, ACK, END_HEADERS = 1, 1, 4
WINDOW = 1 << 30


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def decode(message: bytes) -> dict[int, list[Any]]:
    """Returns the numbers or bytes of each field."""
    fields, rest = defaultdict(list), iter(message)

    def number(first: int) -> int:
        return first if first < 128 else first & 127 | number(next(rest)) << 7

    for first in rest:
        key, value = number(first), number(next(rest))
        fields[key >> 3].append(bytes(next(rest) for _ in range(value)) if key & 7 == 2 else value)
    return fields


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def data(stream: int, message: bytes, flags: int = 0) -> bytes:
    return frame(DATA, flags, stream, struct.pack(">BI", 0, len(message)) + message)


class Connection:
    """Has windows so large that it never has to extend them."""

    def __init__(self, client: Client, port: int, prefix: str, headers: dict[str, str]) -> None:
        """`prefix` is the part of a call's path before its method. Each call has the `headers`."""
        self.socket = socket.create_connection((client.ip, port), client.timeout, (client.source, 0))
        self.prefix, self.headers = prefix, headers
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream, self.received, self.bodies = -1, b"", defaultdict[int, bytes](bytes)
        windows = frame(SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW)) + frame(
            WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW)
        )
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + windows)

    def open(self, method: str) -> int:
        """Begins a call, and returns its stream."""
        headers = {":method": "POST", ":scheme": "http", ":path": self.prefix + method}
        headers |= {"content-type": "application/grpc", **self.headers}
        block = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in headers.items())
        self.stream += 2
        self.socket.sendall(frame(HEADERS, END_HEADERS, self.stream, block.encode()))
        return self.stream

    def begin_call(self, method: str, request: bytes) -> int:
        """Sends a call that has one request, and returns its stream."""
        self.socket.sendall(data(self.open(method), request, END_STREAM))
        return self.stream

    def receive(self) -> Iterator[tuple[int, bytes | None]]:
        """Reads once, and yields the complete messages with their streams. None stands for the end of a call."""
        if not (part := self.socket.recv(1 << 16)):
            raise RequestError("the agent has closed the connection")
        self.received += part
        while len(self.received) >= (end := 9 + int.from_bytes(self.received[:3], "big")):
            kind, flags, stream = struct.unpack_from(">BBI", self.received, 3)
            payload, self.received = self.received[9:end], self.received[end:]
            if kind in (SETTINGS, PING) and not flags & ACK:
                self.socket.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
            body = self.bodies.pop(stream, b"") + (payload if kind == DATA else b"")
            while len(body) >= (end := 5 + int.from_bytes(body[1:5], "big")):
                yield stream, body[5:end]
                body = body[end:]
            if body:
                self.bodies[stream] = body
            if kind == HEADERS and flags & END_STREAM:
                yield stream, None
