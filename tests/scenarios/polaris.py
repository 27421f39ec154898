"""The calls of Polaris's libraries."""

from typing import Any

import grpc_wire
from grpc_wire import decode, field
from wire import LEASE, POLARIS, Client, RequestError

SUCCESS, NO_CHANGE, NOT_FOUND = 200_000, 200_001, 400_202
INSTANCES, ROUTES = 1, 3


class Connection(grpc_wire.Connection):
    def __init__(self, client: Client) -> None:
        super().__init__(client, POLARIS, "/v1.PolarisGRPC/", {"x-polaris-token": client.token})


def wrapped(number: int, value: int | str) -> bytes:
    """Encodes a field whose value is in a message of its own, as most of Polaris's are."""
    return field(number, field(1, value.encode() if isinstance(value, str) else value))


def unwrapped(fields: dict[int, list[Any]], number: int) -> Any:
    """Returns the value of a wrapped field, or None if it is empty."""
    return next((value for wrapper in fields[number] for value in decode(wrapper)[1]), None)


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
