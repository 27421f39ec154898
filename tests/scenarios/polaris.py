"""The calls of Polaris's libraries, with as much of HTTP/2 and Protocol Buffers as they need."""

import socket
import struct
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from run_history import LEASE
from wire import POLARIS, Client, RequestError

SUCCESS, NO_CHANGE, NOT_FOUND = 200_000, 200_001, 400_202
INSTANCES, ROUTES = 1, 3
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


def wrapped(number: int, value: int | str) -> bytes:
    """Encodes a field whose value is in a message of its own, as most of Polaris's are."""
    return field(number, field(1, value.encode() if isinstance(value, str) else value))


def decode(message: bytes) -> dict[int, list[Any]]:
    """Returns the numbers or bytes of each field."""
    fields, rest = defaultdict(list), iter(message)

    def number(first: int) -> int:
        return first if first < 128 else first & 127 | number(next(rest)) << 7

    for first in rest:
        key, value = number(first), number(next(rest))
        fields[key >> 3].append(bytes(next(rest) for _ in range(value)) if key & 7 == 2 else value)
    return fields


def unwrapped(fields: dict[int, list[Any]], number: int) -> Any:
    """Returns the value of a wrapped field, or None if it is empty."""
    return next((value for wrapper in fields[number] for value in decode(wrapper)[1]), None)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def data(stream: int, message: bytes, flags: int = 0) -> bytes:
    return frame(DATA, flags, stream, struct.pack(">BI", 0, len(message)) + message)


class Connection:
    """Has windows so large that it never has to extend them."""

    def __init__(self, client: Client) -> None:
        self.socket, self.token = socket.create_connection((client.ip, POLARIS), client.timeout), client.token
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream, self.received, self.bodies = -1, b"", defaultdict[int, bytes](bytes)
        windows = frame(SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW)) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + windows)

    def open(self, method: str) -> int:
        """Begins a call, and returns its stream."""
        headers = {":method": "POST", ":scheme": "http", ":path": f"/v1.PolarisGRPC/{method}"}
        headers |= {"content-type": "application/grpc", "x-polaris-token": self.token}
        block = "".join(f"\0{chr(len(name))}{name}{chr(len(value))}{value}" for name, value in headers.items())
        self.stream += 2
        self.socket.sendall(frame(HEADERS, END_HEADERS, self.stream, block.encode()))
        return self.stream

    def begin_call(self, method: str, request: bytes) -> None:
        """Sends a call that has one request."""
        self.socket.sendall(data(self.open(method), request, END_STREAM))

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


def call(client: Client, method: str, request: bytes, accept: int = SUCCESS) -> dict[int, list[Any]]:
    """Returns the fields of the first response. Raises OSError unless its code is a success or `accept`."""
    connection = Connection(client)
    with connection.socket:
        connection.begin_call(method, request)
        while not (messages := [message for _, message in connection.receive()]):
            pass
    if messages[0] is None:
        raise RequestError(f"{method} has failed with a status of gRPC")
    response = decode(messages[0])
    if unwrapped(response, 1) not in (SUCCESS, accept):
        raise RequestError(f"{unwrapped(response, 1)} {unwrapped(response, 2)}")
    return response


def instance(service: str, host: str, heartbeat_seconds: int) -> bytes:
    return wrapped(2, service) + wrapped(4, host) + wrapped(5, 80) + field(10, field(2, wrapped(1, heartbeat_seconds)))


def question(resource: int, service: str, revision: str = "") -> bytes:
    return field(1, resource) + field(2, wrapped(1, service) + wrapped(2, "default") + wrapped(15, revision))


def send_instance(client: Client, method: str, host: str) -> bool:
    """Calls a method about an instance of the service `polaris`. Returns false if the agent does not know it."""
    # The lease lasts for three heartbeats.
    return bool(unwrapped(call(client, method, instance("polaris", host, LEASE // 3), NOT_FOUND), 1) == SUCCESS)


def healthy_hosts(client: Client, service: str) -> list[str]:
    found = map(decode, call(client, "Discover", question(INSTANCES, service))[5])
    return [unwrapped(it, 4).decode() for it in found if unwrapped(it, 11) and not unwrapped(it, 12)]
