"""An instance that answers each call with its name, and prints the time of the call.

Its arguments are its name, its address, a port for calls that are a line of text, and a port for gRPC.
"""

import socketserver
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc

name, ip, port, grpc_port = sys.argv[1:]


def answer() -> bytes:
    sys.stdout.write(f"call {time.monotonic()}\n")
    sys.stdout.flush()
    return name.encode()


class LineHandler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        # A health check sends nothing.
        if self.rfile.readline():
            self.wfile.write(answer())


class LineServer(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    request_queue_size = 128


methods = {"Name": grpc.unary_unary_rpc_method_handler(lambda _request, _context: answer())}
server = grpc.server(ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("test.Backend", methods)])
server.add_insecure_port(f"{ip}:{grpc_port}")
server.start()
LineServer((ip, int(port)), LineHandler).serve_forever()
