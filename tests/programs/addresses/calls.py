"""Calls an instance. As a program, it prints the answers of the gRPC target in its argument, or why a call has failed."""

import socket
import sys
import time


def call_line(ip: str, port: int) -> str:
    with socket.create_connection((ip, port), 1) as connection:
        connection.sendall(b"name\n")
        return connection.recv(100).decode()


def call_grpc_forever(target: str) -> None:
    import grpc

    method = grpc.insecure_channel(target).unary_unary("/test.Backend/Name")
    while True:
        try:
            print(method(b"", timeout=3).decode(), flush=True)
        except grpc.RpcError as error:
            print("failed", error.details(), flush=True)
        time.sleep(0.1)


if __name__ == "__main__":
    call_grpc_forever(sys.argv[1])
