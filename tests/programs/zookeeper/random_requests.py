"""Random requests on a few paths, so that they often meet. About a third of them must fail."""

import random

from .wire import OPEN

USER = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ="
RESTRICTED = [
    [(31, "auth", "")],
    [(31, "digest", USER), (1, "world", "anyone")],
    [(31, "digest", USER), (31, "digest", USER), (15, "world", "anyone")],
    [(31, "digest", USER), (21, "ip", "127.0.0.0/8")],
    [(31, "digest", USER), (31, "ip", "10.0.0.1")],
    [(31, "digest", USER), (30, "world", "anyone")],
]
INVALID = [[], None, [(31, "nothing", "a")], [(31, "world", "nobody")], [(31, "ip", "a")], [(31, "digest", "u")]]
EPHEMERAL, SEQUENTIAL, CONTAINER, WITH_TTL = 1, 2, 4, 5


class RandomRequests:
    def __init__(self, seed, root):
        self.random, self.root = random.Random(seed), root
        # Paths that sequential creations have returned, and that no deletion has named yet.
        self.numbered = []

    def chance(self, share):
        return self.random.random() < share

    def path(self):
        depth = self.random.choices([0, 1, 2, 3], [1, 8, 8, 2])[0]
        return "/".join([self.root, *self.random.choices(["a", "ab", "é 树"], [3, 2, 1], k=depth)])

    def below_root(self):
        while (path := self.path()) == self.root:
            pass
        return path

    def paths(self):
        return sorted({self.path() for _ in range(self.random.randrange(4))})

    def data(self):
        return self.random.choice([None, b"", b"same", self.random.randbytes(self.random.choice([3, 3, 2000]))])

    def version(self):
        return self.random.choice([-1, -1, -1, -1, 0, 0, 1, 2])

    def acl(self):
        return self.random.choice(self.random.choices([[OPEN], RESTRICTED, INVALID], [40, 6, 1])[0])

    def create(self):
        fields = [self.below_root(), self.data(), self.acl()]
        if self.chance(0.05):
            # It never gets a child, because its deletion would then depend on the clock.
            return ("createContainer", f"{self.path()}/box", *fields[1:], CONTAINER)
        if self.chance(0.05):
            return ("createTTL", *fields, WITH_TTL + self.chance(0.3), self.random.choice([10**8, 10**8, 0, -1, 2**40]))
        flags = self.random.choices([0, EPHEMERAL, SEQUENTIAL, EPHEMERAL + SEQUENTIAL, 9], [40, 8, 5, 5, 1])[0]
        if flags in (SEQUENTIAL, EPHEMERAL + SEQUENTIAL):
            fields[0] = self.path() + self.random.choice(["/", "/n-"])
        return (self.random.choice(["create", "create2"]), *fields, flags)

    def delete(self):
        if self.numbered and self.chance(0.5):
            return ("delete", self.numbered.pop(), -1)
        return ("delete", f"{self.path()}/box" if self.chance(0.15) else self.below_root(), self.version())

    def set_data(self):
        return ("setData", self.path(), self.data(), self.version())

    def set_acl(self):
        return ("setACL", self.below_root(), self.acl(), self.version())

    def multi(self):
        steps = [self.create, self.delete, self.set_data, lambda: ("check", self.path(), self.version())]
        return ("multi", [step() for step in self.random.choices(steps, k=self.random.choice([0, 1, 2, 2, 2, 3, 4]))])

    def read(self, may_watch):
        name = self.random.choice(["exists", "getData", "getChildren", "getChildren2"])
        return (name, self.path(), may_watch and self.chance(0.6))

    def rare_read(self):
        reads = [(self.random.choice(["getData", "getChildren"]), path, False) for path in self.paths()]
        by_path = [(name, self.path()) for name in ("getACL", "getAllChildrenNumber", "getEphemerals", "sync")]
        return self.random.choice([*by_path, ("multiRead", reads), ("whoAmI",)])

    def next(self, has_persistent_watches):
        """Returns a request for a session that has either persistent watches or one-time ones."""

        def read():
            return self.read(not has_persistent_watches)

        def watches():
            path = self.path()
            if not has_persistent_watches:
                return (self.random.choice(["checkWatches", "removeWatches"]), path, self.random.randint(1, 3))
            return ("addWatch", path, path.count("/") % 2) if self.chance(0.6) else ("removeWatches", path, 3)

        kinds = [self.create, self.delete, self.set_data, self.set_acl, self.multi, read, self.rare_read, watches]
        return self.random.choices(kinds, [20, 14, 10, 3, 10, 28, 9, 6])[0]()
