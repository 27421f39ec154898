"""Random requests for `compare.py`, on so few keys and leases that they often meet.

They avoid two defects of etcd 3.5 that Muster does not copy. With a limit and no sort order, etcd
sorts only some of the keys. And it overlooks that a deletion without an end covers a put.
"""

import base64
import random

# At most twelve, because etcd keeps the order of equal items only in lists of that length.
KEYS = [b"\0", b"/", b"a", b"a\0", b"a/1", b"a/2", b"a0", b"b", b"c", b"\xfe", b"\xff", b"\xff\xff"]
VALUES = [b"", b"0", b"1", b"10", b"\xff\0"]
LEASES = [1, 2, 3, -4]
# A revision that neither store reaches.
FUTURE = 1 << 40


def encoded(raw):
    return base64.b64encode(raw).decode()


class RandomRequests:
    def __init__(self, seed):
        self.seed = seed
        self.random = random.Random(seed)
        # The caller keeps these revisions of etcd current.
        self.oldest = self.compacted = self.newest = 0

    def next(self):
        """Returns a path of the gateway, and a request for it."""
        kinds = [
            (24, "kv/range", self.range),
            (22, "kv/put", self.put),
            (5, "kv/deleterange", self.delete),
            (30, "kv/txn", self.txn),
            (1, "kv/compaction", lambda: {"revision": self.revision()}),
            (3, "watch", self.watch),
            (6, "lease/grant", lambda: {"ID": self.pick(LEASES), "TTL": self.pick([900, 3600, 9_000_000_001])}),
            (2, "lease/revoke", lambda: {"ID": self.pick(LEASES)}),
            (2, "lease/keepalive", lambda: {"ID": self.pick(LEASES)}),
            (3, "lease/timetolive", lambda: {"ID": self.pick(LEASES), "keys": self.chance(0.7)}),
            (1, "lease/leases", dict),
        ]
        [(_, path, create)] = self.random.choices(kinds, [weight for weight, _, _ in kinds])
        return path, create()

    def chance(self, probability):
        return self.random.random() < probability

    def pick(self, items):
        return self.random.choice(items)

    def some(self, probability, **fields):
        """Returns each of the fields with this probability."""
        return {name: value for name, value in fields.items() if self.chance(probability)}

    def key(self):
        return encoded(b"" if self.chance(0.005) else self.pick(KEYS))

    def keys(self, is_ordered=False):
        """Returns one key or a range. An ordered range has an end, which is above its start."""
        if self.chance(0.4):
            return {"key": self.key()}
        start, end = sorted(self.random.sample(KEYS, 2))
        if not is_ordered and self.chance(0.3):
            end = self.pick([b"\0", b"\0", b"\0", start, b"/"])
        return {"key": encoded(start), "range_end": encoded(end)}

    def revision(self):
        if self.chance(0.05):
            return FUTURE
        return self.random.randint(max(self.oldest, self.newest - self.pick([2, 10, 80])), self.newest)

    def range(self):
        request = {
            **self.keys(),
            **self.some(0.3, revision=self.revision(), limit=self.pick([-1, 1, 2, 5])),
            **self.some(0.15, keys_only=True, count_only=True, serializable=True),
            **self.some(0.08, **{f"{end}_{of}_revision": self.revision() for end in ("min", "max") for of in ("mod", "create")}),
        }
        if self.chance(0.4):
            request["sort_target"] = self.pick(["KEY", "VERSION", "CREATE", "MOD", "VALUE"])
            request["sort_order"] = self.pick(["ASCEND", "DESCEND"] + ([] if "limit" in request else ["NONE"]))
        return request

    def put(self):
        request = {"key": self.key(), "value": encoded(self.pick(VALUES))}
        request |= self.some(0.25, lease=self.pick(LEASES), prev_kv=True)
        request |= self.some(0.05, ignore_value=True, ignore_lease=True)
        if "ignore_value" in request and self.chance(0.8):
            del request["value"]
        return request

    def delete(self, is_ordered=False):
        return self.keys(is_ordered) | self.some(0.5, prev_kv=True)

    def compare(self):
        target, field, operand = self.pick(
            [
                ("VERSION", "version", self.pick([0, 1, 2, 5])),
                ("CREATE", "create_revision", self.pick([0, self.revision()])),
                ("MOD", "mod_revision", self.pick([0, self.revision()])),
                ("VALUE", "value", encoded(self.pick(VALUES))),
                ("LEASE", "lease", self.pick([0, *LEASES])),
            ]
        )
        result = self.pick(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        return {**self.keys(), "target": target, "result": result, **self.some(0.9, **{field: operand})}

    def txn(self, depth=0):
        def step():
            kinds = [("range", self.range), ("put", self.put)] * 3 + [("delete_range", lambda: self.delete(True))]
            name, create = self.pick(kinds + ([("txn", lambda: self.txn(depth + 1))] if depth < 2 else []))
            return {f"request_{name}": create()}

        def several(create, most):
            return [create() for _ in range(self.random.randint(0, most))]

        return {"compare": several(self.compare, 2), "success": several(step, 3), "failure": several(step, 3)}

    def watch(self):
        request = self.keys() | self.some(0.4, prev_kv=True, filters=[self.pick(["NOPUT", "NODELETE"])])
        start = self.revision()
        # At the revision of a compaction, etcd has lost the previous rows and some deletions.
        if self.chance(0.5) and start not in (FUTURE, self.compacted):
            request["start_revision"] = start
        return request
