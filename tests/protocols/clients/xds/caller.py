"""Calls a target with gRPC for Python. callers.py describes the input and the output.

A second argument is the host name to send, for a target that is a proxy.
"""

import sys
from collections import Counter

import grpc

options = [("grpc.default_authority", name) for name in sys.argv[2:]]
ask_name = grpc.insecure_channel(sys.argv[1], options).unary_unary("/test.Backend/Name")
for line in sys.stdin:
    count, *pairs = line.split()
    headers = [tuple(pair.split("=")) for pair in pairs]
    results = Counter()
    for _ in range(int(count)):
        try:
            results[ask_name(b"", timeout=30, metadata=headers)[2:].decode()] += 1
        except grpc.RpcError as error:
            print(error.code(), error.details(), file=sys.stderr, flush=True)
            results["failed"] += 1
    print(*(f"{name}={number}" for name, number in results.items()), flush=True)
