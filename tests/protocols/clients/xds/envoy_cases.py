"""Cases that only Envoy has, as a proxy for all services and for HTTP/1. They extend `XdsScenarios`."""

import socket
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from callers import PORTS
from support import PATIENCE, eventually


class WebHandler(BaseHTTPRequestHandler):
    """Accepts the handshake of a WebSocket, and answers other requests with 204."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.headers["Upgrade"] == "websocket":
            self.send_response_only(101)
            self.send_header("Connection", "Upgrade")
            self.send_header("Upgrade", "websocket")
        else:
            self.send_response_only(204)
        self.end_headers()


def status(port, host, version="1.1", upgrade=None):
    headers = f"Connection: Upgrade\r\nUpgrade: {upgrade}\r\n" if upgrade else ""
    with socket.create_connection(("127.0.0.1", port), PATIENCE) as connection:
        connection.sendall(f"GET / HTTP/{version}\r\nHost: {host}\r\n{headers}\r\n".encode())
        return int(connection.makefile().readline().split()[1])


class EnvoyCases:
    def register(self, service, port, weight=1):
        instance = {"ID": str(port), "Service": service, "Port": port, "Weights": {"Passing": weight, "Warning": 1}}
        self.ask("PUT", "catalog/register", {"Node": "web", "Address": "127.0.0.1", "Service": instance})

    @contextmanager
    def web_service(self, service):
        """Yields the port of an Envoy that reaches a new instance with HTTP/1."""
        server = ThreadingHTTPServer(("127.0.0.1", next(PORTS)), WebHandler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.register(service, server.server_port)

        with self.caller(service) as caller:
            eventually("Envoy has the service", lambda: status(caller.port, service) == 204)
            yield caller.port

    def test_the_listener_takes_offers_of_tls_and_websockets_and_old_http(self):
        with self.web_service("web") as port:
            requests = [{"upgrade": "TLS/1.2"}, {"upgrade": "h2c"}, {"upgrade": "websocket"}, {"version": "1.0"}]
            found = [status(port, "web", **request) for request in requests]
            assert found == [204, 204, 101, 204], found

    def test_a_call_is_repeated_at_another_instance(self):
        for weight in (1, 19):
            self.register("repeated", next(PORTS), weight)

        with self.web_service("repeated") as port, ThreadPoolExecutor(8) as threads:
            found = Counter(threads.map(lambda _: status(port, "repeated"), range(400)))
            assert found == {204: 400}, found

    def test_services_with_odd_names_do_not_stop_the_others(self):
        odd = ["a" * 600, "b" * 601, "c" * 2048, "*", "xdstp:", "xdstp://a/b/*", "~all", "~muster", "a~+aggregate"]
        odd += ["a b", "a:80", "*.a", ".", "订单"]
        old = self.start("usual", "a")
        with self.caller("usual") as caller:
            caller.expect("a")
            for service in odd:
                self.register(service, next(PORTS))
            self.replace(caller, "usual", old, "b")

        with self.caller("usual") as caller:
            caller.expect("b")
