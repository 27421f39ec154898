"""A connection of Nacos 2, over gRPC."""

import json
import time
from typing import Any

from grpc_wire import Connection, data, decode, field
from wire import NACOS_GRPC, Client, RequestError

# The agent has yet to handle the request that sets up the connection.
NOT_REGISTERED = 301
SETUP_ATTEMPTS = 50


class Session:
    """Closes itself after any error, as the stock clients do."""

    def __init__(self, client: Client) -> None:
        self.connection, self.token = Connection(client, NACOS_GRPC, "/", {}), client.token
        self.is_closed, self.healthy_hosts = False, list[str]()
        self.pushes = self.connection.open("BiRequestStream/requestBiStream")
        self.send_on_stream("ConnectionSetupRequest", {"clientVersion": "Nacos-Java-Client:v2.4.3", "labels": {}})

    def check_health(self) -> None:
        """Also handles the pushes that have arrived."""
        self.request("HealthCheckRequest", {})

    def send_instance(self, verb: str, service: str, address: str) -> None:
        instance = {"ip": address, "port": 80, "weight": 1, "healthy": True, "enabled": True, "ephemeral": True}
        self.request("InstanceRequest", {"type": verb, "serviceName": service, "instance": instance})

    def subscribe(self, service: str) -> None:
        self.request("SubscribeServiceRequest", {"subscribe": True, "serviceName": service})

    def close(self) -> None:
        self.is_closed = True
        self.connection.socket.close()

    def request(self, kind: str, body: dict[str, Any]) -> None:
        try:
            for _ in range(SETUP_ATTEMPTS):
                response = self.response(self.connection.begin_call("Request/request", self.encode(kind, body)))
                if response["errorCode"] != NOT_REGISTERED:
                    break
                time.sleep(0.02)
            if response["resultCode"] != 200:
                raise RequestError(f"{response['errorCode']} {response['message']}")
        except OSError:
            self.close()
            raise

    def response(self, call: int) -> Any:
        response = None
        while response is None:
            for stream, message in self.connection.receive():
                if message is None:
                    if stream == self.pushes or (stream == call and response is None):
                        raise RequestError("the agent has ended the stream")
                    continue
                body = json.loads(decode(decode(message)[3][0])[2][0])
                if "serviceInfo" in body:
                    hosts = body["serviceInfo"]["hosts"]
                    self.healthy_hosts = [host["ip"] for host in hosts if host["healthy"] and host["enabled"]]
                if stream == self.pushes:
                    kind = decode(decode(message)[2][0])[3][0].decode().replace("Request", "Response")
                    self.send_on_stream(kind, {"requestId": body["requestId"], "resultCode": 200})
                elif stream == call:
                    response = body
        return response

    def send_on_stream(self, kind: str, body: dict[str, Any]) -> None:
        self.connection.socket.sendall(data(self.pushes, self.encode(kind, body)))

    def encode(self, kind: str, body: dict[str, Any]) -> bytes:
        token = field(7, field(1, b"accessToken") + field(2, self.token.encode())) if self.token else b""
        return field(2, field(3, kind.encode()) + token) + field(3, field(2, json.dumps(body).encode()))
