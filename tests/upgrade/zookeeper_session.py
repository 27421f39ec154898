"""The little of ZooKeeper's protocol that scripts/make-test-data and main.py need."""

import socket
import struct

PERSISTENT, EPHEMERAL, SEQUENTIAL, CONTAINER, WITH_TTL = 0, 1, 2, 4, 5


def field(text):
    data = text.encode()
    return struct.pack(">i", len(data)) + data


class Session:
    """A new session. Raises OSError if the agent closes the connection."""

    def __init__(self, ip, timeout_ms=180_000):
        self.socket = socket.create_connection((ip, 2181), timeout=15)
        self.exchange(struct.pack(">iqiqi16x", 0, 0, timeout_ms, 0, 16))

    def exchange(self, packet):
        self.socket.sendall(struct.pack(">i", len(packet)) + packet)
        return self.receive(*struct.unpack(">i", self.receive(4)))

    def receive(self, length):
        data = b""
        while len(data) < length:
            part = self.socket.recv(length - len(data))
            if not part:
                raise ConnectionError("the agent has closed the connection")
            data += part
        return data

    def call(self, operation, body=b""):
        reply = self.exchange(struct.pack(">ii", 1, operation) + body)
        _, _, error = struct.unpack(">iqi", reply[:16])
        assert error == 0, f"operation {operation} failed with {error}"

    def create(self, path, data="", kind=PERSISTENT, acl=("world", "anyone"), ttl_ms=None):
        body = field(path) + field(data) + struct.pack(">ii", 1, 31) + b"".join(map(field, acl))
        body += struct.pack(">i", kind)
        if ttl_ms is None:
            self.call(1, body)
        else:
            self.call(21, body + struct.pack(">q", ttl_ms))

    def close(self):
        """Ends the session, which deletes its ephemeral znodes."""
        self.call(-11)
        self.socket.close()
