"""Requests over HTTP and DNS that tell an error from an empty answer."""

import base64
import json
import os
import socket
import struct
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from typing import Any

HTTP, DNS, NACOS, EUREKA, POLARIS, XDS = 8500, 8600, 8848, 8761, 8091, 8502
NACOS_GRPC = NACOS + 1000
# Seconds between the heartbeats of a program, and after which an instance without them expires.
INTERVAL, LEASE = 2, 12


class RequestError(OSError):
    """The response is an error, or incomplete."""


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes
    index: int | None

    def json(self) -> Any:
        return json.loads(self.body)


@dataclass(frozen=True)
class Client:
    ip: str
    token: str
    timeout: float = 10
    # The address from which requests come. Agents tell their clients apart by it.
    source: str = ""

    def send(self, method: str, path: str, body: object = None, accept: int = 200) -> Response:
        """Sends to the port that serves this path. Raises OSError unless the status is a success or `accept`."""
        port = {"v1": HTTP, "nacos": NACOS, "eureka": EUREKA}[path.split("/")[1]]
        headers = {"Accept": "application/json", "Content-Type": "application/json"}
        if self.token and port == EUREKA:
            headers["Authorization"] = "Basic " + base64.b64encode(f"any:{self.token}".encode()).decode()
        elif self.token and port == NACOS:
            path += f"{'&' if '?' in path else '?'}accessToken={self.token}"
        elif self.token:
            headers["X-Consul-Token"] = self.token
        connection = HTTPConnection(self.ip, port, timeout=self.timeout, source_address=(self.source, 0))
        try:
            connection.request(
                method, path, body if body is None or isinstance(body, bytes) else json.dumps(body), headers
            )
            response = connection.getresponse()
            content, index = response.read(), response.getheader("X-Consul-Index")
        except HTTPException as error:
            raise RequestError(repr(error)) from error
        finally:
            connection.close()
        if response.status >= 300 and response.status != accept:
            raise RequestError(f"{response.status} {content.decode(errors='replace').strip()[:120]}")
        return Response(response.status, content, int(index) if index else None)

    def resolve(self, name: str) -> list[str]:
        """Returns the A records of a name. NXDOMAIN is an empty answer, and SERVFAIL an error."""
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
        question = os.urandom(2) + struct.pack(">5H", 0x0100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.settimeout(self.timeout)
            client.bind((self.source, 0))
            client.connect((self.ip, DNS))
            client.send(question)
            answer = client.recv(4096)
        if (code := answer[3] & 15) not in (0, 3):
            raise RequestError(f"DNS response code {code}")
        found, at = [], len(question)
        for _ in range(struct.unpack_from(">H", answer, 6)[0]):
            while 0 < answer[at] < 0xC0:
                at += answer[at] + 1
            at += 2 if answer[at] else 1
            kind, _, _, length = struct.unpack_from(">HHIH", answer, at)
            at += 10 + length
            if kind == 1:
                found.append(socket.inet_ntoa(answer[at - length : at]))
        return found
