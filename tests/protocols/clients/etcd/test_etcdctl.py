"""etcdctl. The tests run in the order of their names, and the last one makes clients log in."""

import json
import shlex
import subprocess
import tempfile
import unittest

COMMAND = ["etcdctl", "--dial-timeout=60s", "--command-timeout=60s"]


class Etcdctl(unittest.TestCase):
    def ok(self, line, stdin=""):
        """Runs a command that must succeed, and returns the lines of its output that are not empty."""
        done = subprocess.run(COMMAND + shlex.split(line), input=stdin, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, f"{line}: {done.stderr}")
        return [text for text in done.stdout.splitlines() if text]

    def prints(self, line, *wanted):
        self.assertEqual(self.ok(line), list(wanted), line)

    def fails(self, line, code, text, stdin=""):
        done = subprocess.run(COMMAND + shlex.split(line), input=stdin, capture_output=True, text=True)
        self.assertTrue(done.returncode == code and text in done.stderr, done)

    def json(self, line):
        return json.loads(self.ok(f"{line} -w=json")[0])

    def start(self, line):
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "text": True}
        process = self.enterContext(subprocess.Popen(COMMAND + shlex.split(line), **output))
        self.addCleanup(process.kill)
        return process

    def lines(self, process, count):
        return [process.stdout.readline().rstrip("\n") for _ in range(count)]

    def test_compaction_ends_the_past(self):
        old, new = (self.json(f"put past {value}")["header"]["revision"] for value in "12")
        self.prints(f"get past --rev={old}", "past", "1")
        self.fails(f"get past --rev={new + 1000}", 1, "required revision is a future revision")
        self.prints(f"compact {new}", f"compacted revision {new}")
        for line in (f"compact {new}", f"get past --rev={old}"):
            self.fails(line, 1, "required revision has been compacted")
        self.prints(f"get past --rev={new}", "past", "2")
        self.fails(f"watch past --rev={old}", 5, "required revision has been compacted")

    def test_elections_have_listeners(self):
        key, value = self.lines(self.start("elect chair v1"), 2)
        self.assertEqual((key[:6], value), ("chair/", "v1"))
        self.assertEqual(self.lines(self.start("elect --listen chair"), 2), [key, value])

    def test_keys_are_written_read_and_deleted(self):
        self.prints("put k bar", "OK")
        self.prints("put k bar2 --prev-kv", "OK", "k", "bar")
        for key in ("k1", "k2", "k3"):
            self.ok(f"put {key} v")
        page = self.json("get k --prefix --limit=2")
        self.assertEqual((len(page["kvs"]), page["more"], page["count"], page["kvs"][0]["version"]), (2, True, 4, 2))
        self.prints("get k1 k3 --keys-only", "k1", "k2")
        self.prints("get k --prefix --sort-by=MODIFY --order=DESCEND --keys-only", "k3", "k2", "k1", "k")
        self.assertIn('"Count" : 4', self.ok("get k --prefix --count-only -w=fields"))
        self.prints("get missing")
        self.fails("get ''", 1, "key is not provided")
        self.fails("put missing --ignore-value", 1, "key not found")
        self.prints("del k1 --prev-kv", "1", "k1", "v")
        self.prints("del k --prefix", "3")

    def test_leases_own_keys(self):
        self.assertIn("TTL(2s)", self.ok("lease grant 0")[0])
        self.fails("lease grant 9000000001", 1, "too large lease TTL")
        lease = self.ok("lease grant 600")[0].split()[1]
        self.ok(f"put owned v --lease={lease}")
        self.assertRegex(self.ok(f"lease timetolive {lease} --keys")[0], r"TTL\(600s\), remaining\(5\d\ds\).*\[owned\]")
        self.assertIn(lease, self.ok("lease list"))
        self.prints(f"lease keep-alive --once {lease}", f"lease {lease} keepalived with TTL(600)")
        self.prints(f"lease revoke {lease}", f"lease {lease} revoked")
        self.prints("get owned")
        self.prints(f"lease timetolive {lease}", f"lease {lease} already expired")
        self.fails(f"lease keep-alive --once {lease}", 2, "requested lease not found")
        self.fails(f"put owned v --lease={lease}", 1, "requested lease not found")

    def test_locks_are_handed_over(self):
        first = self.start("lock --ttl=60 door")
        [key] = self.lines(first, 1)
        second = self.start("lock --ttl=60 door -- sh -c 'exit 7'")
        while self.json("get door/ --prefix")["count"] < 2:
            self.assertIsNone(second.poll(), f"{key} has the lock")
        first.terminate()
        self.assertEqual(second.wait(), 7)
        self.prints("get door/ --prefix")

    def test_maintenance_reads_the_cluster(self):
        [member] = self.json("member list")["members"]
        [endpoint] = self.json("endpoint status --cluster")
        self.assertEqual((endpoint["Endpoint"], endpoint["Status"]["leader"]), ("http://127.0.0.1:2379", member["ID"]))
        self.assertTrue(self.json("endpoint health --cluster")[0]["health"])
        before = self.ok("endpoint hashkv")
        self.ok("put hashed v")
        self.assertNotEqual(self.ok("endpoint hashkv"), before)
        self.prints("alarm list")
        self.prints("alarm disarm")
        self.assertIn("Finished defragmenting", self.ok("defrag")[0])

    def test_refusals_name_musters_commands(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        self.fails(f"snapshot save {folder}/db", 5, "muster snapshot save")
        self.fails("member add s2 --peer-urls=http://127.0.0.2:2380", 1, "muster join")
        self.fails("move-leader 1", 1, "muster operator raft transfer-leader")

    def test_transactions_are_watched(self):
        revision = self.json("put t/a x")["header"]["revision"]
        watch = self.start(f"watch t/ --prefix --prev-kv --rev={revision}")
        script = 'value("t/a") = "x"\n\nput t/b y\ndel t/a\n\nget t/b\n\n'
        self.assertEqual(self.ok("txn", script), ["SUCCESS", "OK", "1"])
        self.assertEqual(self.ok("txn", script), ["FAILURE", "t/b", "y"])
        self.assertEqual(self.lines(watch, 11), ["PUT", "t/a", "x", "PUT", "t/b", "y", "DELETE", "t/a", "x", "t/a", ""])
        self.fails("txn", 1, "duplicate key given", "\nput q 1\ndel a z\n\n\n")

    def test_users_are_limited_by_their_roles(self):
        root, bob = "--user=root:root-password", "--user=bob:bob-password"
        self.prints(f"{root} put open v", "OK")
        for line in (
            "user add root:root-password",
            "user add bob:bob-password",
            "role add app",
            "role grant-permission app read app/ --prefix",
            "role grant-permission app write a b",
            "user grant-role bob app",
        ):
            self.ok(line)
        self.assertEqual(self.ok("auth enable")[-1], "Authentication Enabled")
        self.fails("get open", 1, "user name is empty")
        self.fails("--user=root:wrong get open", 2, "invalid user ID or password")
        self.prints(f"{bob} put app/x v", "OK")
        self.prints(f"{bob} get app/ --prefix", "app/x", "v")
        self.prints(f"{bob} user get bob", "User: bob", "Roles: app")
        self.prints(f"{bob} role get app", "Role app", "KV Read:", "\t[app/, app0) (prefix app/)", "KV Write:", "\t[a, b) (prefix a)")
        for line in ("get app --prefix", "put a1 v --prev-kv", "user list"):
            self.fails(f"{bob} {line}", 1, "permission denied")
        self.fails(f"{bob} txn", 1, "permission denied", "\n\nget open\n\n")
        self.fails(f"{bob} watch open", 5, "permission denied")
        lease = self.ok(f"{root} lease grant 600")[0].split()[1]
        self.ok(f"{root} put private v --lease={lease}")
        for line in (f"lease revoke {lease}", f"put a1 v --lease={lease}", "compact 1"):
            self.fails(f"{bob} {line}", 1, "permission denied")
        for kind in ("user", "role"):
            self.fails(f"{root} {kind} delete root", 1, "invalid auth management")
        self.ok(f"{root} user passwd bob --interactive=false", "new-password\n")
        self.fails(f"{bob} get app/x", 2, "invalid user ID or password")
        self.prints("--user=bob:new-password get app/x", "app/x", "v")
        self.prints(f"{root} auth disable", "Authentication Disabled")
        self.prints("get open", "open", "v")
