"""A small client of ZooKeeper's protocol that hides nothing: it shows each reply and event as it arrives."""

import socket
import ssl
import struct
from collections import namedtuple
from io import BytesIO

NO_NODE, NO_AUTH, NODE_EXISTS = -101, -102, -110
OPEN = [(31, "world", "anyone")]

Stat = namedtuple("Stat", "czxid mzxid ctime mtime version cversion aversion owner length children pzxid")
Event = namedtuple("Event", "type state path zxid")
# `result` is the list of the fields of the body, or the code of an error.
Reply = namedtuple("Reply", "zxid result")

# The number of each operation, and the fields of its request and of its reply. The letters stand for
# i: int, q: long, ?: boolean, s: text, b: bytes, T: stat, A: ACL, S: texts, U: users, M: operations.
OPERATIONS = {
    "create": (1, "sbAi", "s"),
    "delete": (2, "si", ""),
    "exists": (3, "s?", "T"),
    "getData": (4, "s?", "bT"),
    "setData": (5, "sbi", "T"),
    "getACL": (6, "s", "AT"),
    "setACL": (7, "sAi", "T"),
    "getChildren": (8, "s?", "S"),
    "sync": (9, "s", "s"),
    "getChildren2": (12, "s?", "ST"),
    "check": (13, "si", ""),
    "multi": (14, "M", "M"),
    "create2": (15, "sbAi", "sT"),
    "checkWatches": (17, "si", ""),
    "removeWatches": (18, "si", ""),
    "createContainer": (19, "sbAi", "sT"),
    "createTTL": (21, "sbAiq", "sT"),
    "multiRead": (22, "M", "M"),
    "auth": (100, "isb", ""),
    "setWatches": (101, "qSSS", ""),
    "getEphemerals": (103, "s", "S"),
    "getAllChildrenNumber": (104, "s", "i"),
    "setWatches2": (105, "qSSSSS", ""),
    "addWatch": (106, "si", "i"),
    "whoAmI": (107, "", "U"),
    "close": (-11, "", ""),
}
RESULTS = {number: reply for number, _, reply in OPERATIONS.values()} | {-1: "i"}
LISTS = {"A": "iss", "S": "s", "U": "ss"}


def encode(fields, values):
    return b"".join(encode_field(field, value) for field, value in zip(fields, values, strict=True))


def encode_field(field, value):
    if field in "iq?":
        return struct.pack(f">{field}", value)
    if value is None:
        return encode_field("i", -1)
    if field in "sb":
        value = value.encode() if field == "s" else value
        return encode_field("i", len(value)) + value
    if field == "M":
        parts = (encode("i?i" + OPERATIONS[name][1], [OPERATIONS[name][0], False, -1, *rest]) for name, *rest in value)
        return b"".join(parts) + encode("i?i", [-1, True, -1])
    return encode_field("i", len(value)) + b"".join(encode(LISTS[field], [item] if field == "S" else item) for item in value)


def decode(fields, source):
    return [decode_field(field, source) for field in fields]


def decode_field(field, source):
    if field in "iq?":
        return struct.unpack(f">{field}", source.read(struct.calcsize(field)))[0]
    if field == "T":
        return Stat(*decode("qqqqiiiqiiq", source))
    if field == "M":
        results = []
        while not (head := decode("i?i", source))[1]:
            results.append([head[0], head[2], *decode(RESULTS[head[0]], source)])
        return results
    length = decode_field("i", source)
    if length < 0:
        return None
    if field in "sb":
        return source.read(length).decode() if field == "s" else source.read(length)
    items = [tuple(decode(LISTS[field], source)) for _ in range(length)]
    # The order of names and users is not defined.
    return {"A": items, "S": sorted(item[0] for item in items), "U": sorted(items)}[field]


def dial(address):
    host, port = address.split(":")
    connection = socket.create_connection((host, int(port)), timeout=30, source_address=("127.0.0.1", 0))
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def four_letters(address, word):
    with dial(address) as connection:
        connection.sendall(word.encode())
        return connection.makefile().read()


class Session:
    """A session, which is closed at the end of a `with` block."""

    def __init__(self, address: str, tls: ssl.SSLContext | None = None) -> None:
        self.tls = tls
        self.id, self.password, self.zxid, self.xid, self.socket = 0, bytes(16), 0, 0, None
        self.connect(address)

    def connect(self, address):
        """Opens a connection, which replaces the one that the session has."""
        if self.socket:
            self.disconnect()
        self.socket = dial(address)
        if self.tls:
            self.socket = self.tls.wrap_socket(self.socket, server_hostname="localhost")
        self.source = self.socket.makefile("rb")
        self.send([encode("iqiqb?", [0, self.zxid, 40_000, self.id, self.password, False])])
        _, timeout, self.id, self.password = decode("iiqb", self.receive())
        assert timeout > 0, "the session has expired"

    def disconnect(self):
        self.source.close()
        self.socket.close()

    def send(self, packets):
        self.socket.sendall(b"".join(encode_field("b", packet) for packet in packets))

    def receive(self):
        head = self.source.read(4)
        if len(head) < 4:
            raise ConnectionError("the server has closed the connection")
        return BytesIO(self.source.read(int.from_bytes(head, "big")))

    def exchange(self, requests):
        """Sends requests in one piece, and returns all replies and events up to the last reply."""
        numbered = list(enumerate(requests, self.xid + 1))
        self.xid += len(requests)
        self.send(encode("ii" + OPERATIONS[name][1], [xid, OPERATIONS[name][0], *rest]) for xid, (name, *rest) in numbered)
        received = []
        for xid, (name, *_) in numbered:
            while (head := decode("iqi", packet := self.receive()))[0] == -1:
                received.append(Event(*decode("iis", packet), head[1]))
            assert head[0] == xid, f"{name} has the number {xid}, but the reply has {head[0]}"
            received.append(Reply(head[1], head[2] or decode(OPERATIONS[name][2], packet)))
            assert not packet.read(), f"the reply to {name} is too long"
            assert name == "auth" or head[1] >= self.zxid, f"{name} goes back from zxid {self.zxid} to {head[1]}"
            self.zxid = max(self.zxid, head[1])
        return received

    def call(self, *request):
        return self.exchange([request])[-1].result

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        try:
            if not failure:
                self.call("close")
        finally:
            self.disconnect()
