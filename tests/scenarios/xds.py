"""A client of xDS that follows the endpoints of one service."""

import time

from grpc_wire import Connection, data, decode, field
from wire import XDS, Client, RequestError

ENDPOINTS = b"type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
HEALTHY = 1
# An agent that does not know a service sends nothing. After this many seconds, that counts as its refusal.
FIRST_PATIENCE = 2.5


def connect(client: Client) -> tuple[Connection, int]:
    """Returns a connection, and the stream of its call."""
    headers = {"x-consul-token": client.token} if client.token else {}
    connection = Connection(client, XDS, "/envoy.service.discovery.v3.AggregatedDiscoveryService/", headers)
    return connection, connection.open("StreamAggregatedResources")


def request(type_url: bytes, names: list[str], response: bytes = b"") -> bytes:
    """Returns a request for resources. It accepts `response` if there is one."""
    message = b"".join(field(3, name.encode()) for name in names) + field(4, type_url)
    accepted = decode(response)
    return message + (field(1, accepted[1][0]) + field(5, accepted[5][0]) if response else b"")


def healthy_hosts(response: bytes) -> list[str]:
    localities = decode(decode(decode(response)[2][0])[2][0])[2]
    listed = [decode(endpoint) for locality in localities for endpoint in decode(locality)[2]]
    sockets = [decode(decode(it[1][0])[1][0])[1][0] for it in listed if it[2] == [HEALTHY]]
    return [decode(socket)[2][0].decode() for socket in sockets]


class XdsSession:
    """Closes itself after any error, as the stock clients do."""

    def __init__(self, client: Client) -> None:
        self.connection, self.stream = connect(client)
        self.is_closed, self.has_list, self.healthy_hosts, self.names = False, False, list[str](), list[str]()

    def subscribe(self, service: str) -> None:
        self.names, end = [service], time.monotonic() + FIRST_PATIENCE
        self.connection.socket.sendall(data(self.stream, request(ENDPOINTS, self.names)))
        while not self.has_list:
            if time.monotonic() > end:
                self.close()
                raise RequestError("the agent sends no endpoints")
            time.sleep(0.01)
            self.check_health()

    def check_health(self) -> None:
        """Handles the responses that have arrived before the agent has refused a call of an unknown method."""
        try:
            call, is_answered = self.connection.begin_call("None", b""), False
            while not is_answered:
                for stream, message in self.connection.receive():
                    if message is not None:
                        self.healthy_hosts, self.has_list = healthy_hosts(message), True
                        self.connection.socket.sendall(data(stream, request(ENDPOINTS, self.names, message)))
                    elif stream == self.stream:
                        raise RequestError("the agent has ended the stream")
                    is_answered |= stream == call
        except OSError:
            self.close()
            raise

    def close(self) -> None:
        self.is_closed = True
        self.connection.socket.close()
