"""An instance that answers with its name and the family of the call, as in `web 6`.

Its arguments are its name, a port for calls that are a line of text, and a port for gRPC. It listens on all addresses.
"""

import socket
import socketserver
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc

name, port, grpc_port = sys.argv[1:]


def answer(is_ipv4: bool) -> bytes:
    return f"{name} {4 if is_ipv4 else 6}".encode()


class LineHandler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        # A health check sends nothing.
        if self.rfile.readline():
            self.wfile.write(answer(self.client_address[0].startswith("::ffff:")))


class LineServer(socketserver.ThreadingTCPServer):
    address_family = socket.AF_INET6
    request_queue_size = 128


methods = {"Name": grpc.unary_unary_rpc_method_handler(lambda _, context: answer(context.peer().startswith("ipv4")))}
server = grpc.server(ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("test.Backend", methods)])
server.add_insecure_port(f"[::]:{grpc_port}")
server.start()
LineServer(("::", int(port)), LineHandler).serve_forever()
