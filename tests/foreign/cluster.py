"""A cluster with TLS and encrypted gossip: one foreign server, and two for this machine."""

import json
import socket
import subprocess
import sys
import zipfile

import targets
from programs import (
    ENVIRONMENT,
    FOREIGN,
    IS_WINDOWS,
    IS_WINE,
    NATIVE,
    ROOT,
    SHELL,
    SLEEP,
    Agent,
    ForeignTest,
    Process,
    foreign_path,
    fresh_folder,
    run,
)
from support import PATIENCE, ask_dns, call, eventually

ADAPTERS = {
    "nacos": 8848, "etcd": 2379, "zookeeper": 2181, "eureka": 8761, "apollo": 8080, "spring_config": 8888,
    "polaris": 8091, "xds": 8502,
}
CLOSED = "127.0.0.1:9"


class Cluster(ForeignTest):
    @classmethod
    def setUpClass(cls):
        cls.home = fresh_folder("cluster")
        for arguments in (["ca", "create"], ["cert", "create", "-server"], ["cert", "create", "-client"]):
            run([*FOREIGN, "tls", *arguments], cls.home)
        cls.key = run([*FOREIGN, "keygen"], cls.home).strip()
        cls.http = targets.http(cls)
        run([*NATIVE, "appconfig", "key", "create", "master.keys"], cls.home)
        server = {"server": True, "bootstrap_expect": 3, "raft_snapshot_threshold": 100, "raft_trailing_logs": 10}
        server["appconfig"] = {"master_key_file": "master.keys"}
        template = {
            "contents": '{{ keyOrDefault "greeting" "none" }}',
            "destination": foreign_path(cls.home / "rendered" / "a file.txt"),
            "command": 'echo done> "reloaded file.txt"',
        }
        own = {
            "ports": ADAPTERS, "enable_script_checks": True, "disable_remote_exec": False, "template": [template],
            "containers": {"socket": f"tcp://{cls.http}"},
            "log_file": foreign_path(cls.home / "rotated.log"), "log_rotate_bytes": 1000,
        }
        cls.foreign = cls.start(FOREIGN, 0, "server", server | own)
        cls.peers = [cls.start(NATIVE, number, "server", server) for number in (2, 3)]
        for agent in (cls.foreign, *cls.peers):
            agent.wait_until_ready()

    @classmethod
    def start(cls, program, number, role, settings):
        tls = {
            "ca_file": "consul-agent-ca.pem",
            "cert_file": f"dc1-{role}-consul-0.pem",
            "key_file": f"dc1-{role}-consul-0-key.pem",
            "verify_incoming": True, "verify_outgoing": True, "verify_server_hostname": True,
        }
        common = {
            "encrypt": cls.key, "tls": {"internal_rpc": tls},
            "retry_join": ["127.0.0.1:10301", "127.0.0.1:11301"], "retry_interval": "1s",
        }
        agent = Agent(program, cls.home, number, common | settings)
        cls.addClassCleanup(agent.kill)
        return agent

    def members(self, agent):
        return {member["Name"]: member["Status"] for member in agent.get("/v1/agent/members")}

    def lead(self):
        """Makes the foreign server the leader."""
        own = self.foreign.get("/v1/agent/self")["Config"]["NodeID"]

        def leads():
            if self.foreign.get("/v1/status/leader") == "127.0.0.1:8300":
                return self.foreign.put("/v1/kv/leader", 0)
            call(self.peers[0].address, "POST", f"/v1/operator/raft/transfer-leader?id={own}")

        eventually("the foreign server leads", leads)

    def test_gossip_and_a_client_agent_that_leaves_at_ctrl_c(self):
        client = self.start(FOREIGN, 4, "client", {})
        client.wait_until_ready()
        for agent in (self.foreign, self.peers[0], client):
            eventually("all are alive", lambda agent=agent: list(self.members(agent).values()) == [1] * 4)
        self.assertRegex(self.muster("members"), r"n4 +127.0.0.1:12301 +alive +client")
        self.assertEqual(client.interrupt(), 0, client.output())
        eventually("the client has left", lambda: self.members(self.peers[0])["n4"] == 3)

    def test_checks_of_each_kind(self):
        cls = type(self)
        self.foreign.put("/v1/agent/service/register", {"Name": "plain"})
        wanted = {
            "http": ("passing", {"HTTP": f"http://{self.http}/"}),
            "tcp": ("passing", {"TCP": self.http}),
            "tcp-unspecified": ("passing", {"TCP": self.http.replace("127.0.0.1", "0.0.0.0")}),
            "tcp-closed": ("critical", {"TCP": CLOSED}),
            "udp": ("passing", {"UDP": targets.udp(cls)}),
            "udp-closed": ("critical", {"UDP": CLOSED}),
            "grpc": ("passing", {"GRPC": "127.0.0.1:2379"}),
            "h2ping": ("passing", {"H2PING": "127.0.0.1:2379", "H2PingUseTLS": False}),
            "redis": ("passing", {"Redis": targets.redis(cls)}),
            "postgresql": ("passing", {"PostgreSQL": targets.postgresql(cls)}),
            "mysql": ("warning", {"MySQL": targets.full_mysql(cls)}),
            "docker": ("passing", {"DockerContainerID": "c", "Args": ["true"]}),
            "command": ("passing", {"Args": [*SHELL, 'echo "two  words"']}),
            "command-warns": ("warning", {"Args": [*SHELL, "echo wrong>&2&& exit 1"]}),
            "command-hangs": ("critical", {"Args": [*SHELL, SLEEP], "Timeout": "2s"}),
            "command-missing": ("critical", {"Args": ["no-such-program"]}),
        }
        if IS_WINE:
            # Wine does not tell a receiver that its datagram has met a closed port.
            del wanted["udp-closed"]
        for name, (status, check) in wanted.items():
            start = "passing" if status == "critical" else "critical"
            self.register({"Name": name, "Interval": "5s", "Timeout": "30s", "Status": start} | check)
        self.register({"Name": "ttl", "TTL": "10m"})
        self.foreign.put("/v1/agent/check/pass/ttl")
        self.register({"Name": "alias", "AliasService": "consul", "AliasNode": "n2"})
        statuses = {name: status for name, (status, _) in wanted.items()} | {"ttl": "passing", "alias": "passing"}

        def settled():
            found = {check["CheckID"]: check for check in self.peers[0].get("/v1/health/node/n0")}
            wrong = {name: found[name]["Output"] for name in statuses if found[name]["Status"] != statuses[name]}
            assert not wrong, wrong
            return found

        found = eventually("the catalog has the results", settled)
        for name, text in [
            ("command", "two  words"), ("command-warns", "wrong"), ("command-hangs", "Timed out"),
            ("tcp-closed", "connection refused"),
        ]:
            self.assertIn(text, found[name]["Output"])

    def register(self, check):
        self.foreign.put("/v1/agent/check/register", check)
        self.addCleanup(self.foreign.put, f"/v1/agent/check/deregister/{check['Name']}")

    def test_dns(self):
        self.peers[0].put("/v1/agent/service/register", {"Name": "web", "Address": "192.0.2.7", "Port": 80})
        answer = (0, [(1, bytes([192, 0, 2, 7]))])
        eventually("an answer over UDP", lambda: ask_dns("127.0.0.1", "web.service.consul", 1) == answer)
        question = b"\0\1\1\0\0\1\0\0\0\0\0\0\3web\7service\6consul\0\0\1\0\1"
        with socket.create_connection(("127.0.0.1", 8600), PATIENCE) as client, client.makefile("rb") as stream:
            client.sendall(len(question).to_bytes(2, "big") + question)
            self.assertIn(bytes([192, 0, 2, 7]), stream.read(int.from_bytes(stream.read(2), "big")))

    def test_lock_excludes_others_until_ctrl_c(self):
        self.lead()
        holder = self.keep(Process([*FOREIGN, "lock", "job", f"echo holding&& {SLEEP}"], self.folder / "lock.log"))
        eventually("the program runs", lambda: "holding" in holder.output())
        session = self.peers[0].put("/v1/session/create", {})["ID"]
        self.assertFalse(self.peers[0].put(f"/v1/kv/job/.lock?acquire={session}"))
        holder.interrupt()
        self.assertIn("again", self.muster("lock", "-timeout=60s", "job", "echo again"))

    def test_secret_file_is_erased_from_the_disk_of_a_client_agent(self):
        client = self.start(FOREIGN, 5, "client", {})
        self.addCleanup(client.interrupt)
        client.wait_until_ready()
        stored = (self.home / "n5/last-known.redb").read_bytes

        for name in ("password", "greeting"):
            self.muster("appconfig", "publish", f"erased/{name}", f"the {name} of the shop")
            eventually("the agent has the file", lambda name=name: client.get(f"/v1/appconfig/file/erased/{name}"))
            eventually("the file is on disk", lambda name=name: f"the {name} of".encode() in stored())

        self.muster("appconfig", "secret", "erased/password")
        client.get("/v1/appconfig/file/erased/password")
        eventually("the secret file is erased", lambda: b"the password of" not in stored())
        self.assertIn(b"the greeting of", stored())

    def test_stock_client_of_nacos(self):
        client = ROOT / "tests/protocols/clients/nacos/python3.py"
        homes = {"HOME": str(self.folder), "USERPROFILE": str(self.folder)}
        done = subprocess.run(
            [sys.executable, "-B", client], cwd=self.folder, env=ENVIRONMENT | homes | {"SECRET_KEY": "unused"},
            capture_output=True, timeout=3 * PATIENCE,
        )
        self.assertEqual(done.returncode, 0, done.stderr.decode(errors="replace"))

    def test_other_adapters_answer(self):
        self.muster("appconfig", "publish", "-force", "adapters/application.properties", "size=7")
        call("127.0.0.1:2379", "POST", "/v3/kv/put", {"key": "ZXRjZA==", "value": "Nw=="})
        self.assertEqual(self.muster("kv", "get", "etcd").strip(), "7")
        self.assertIn("<applications>", call("127.0.0.1:8761", "GET", "/eureka/apps"))
        apollo = call("127.0.0.1:8080", "GET", "/configs/adapters/default/application")
        self.assertEqual(apollo["configurations"], {"size": "7"})
        spring = call("127.0.0.1:8888", "GET", "/adapters/default")
        self.assertEqual(spring["propertySources"][0]["source"], {"size": "7"})
        with socket.create_connection(("127.0.0.1", 2181), PATIENCE) as client:
            client.sendall(b"ruok")
            self.assertEqual(client.recv(4), b"imok")
        # These have only gRPC. A server answers the preface of HTTP/2 with a frame of settings.
        for adapter in ("polaris", "xds"):
            with socket.create_connection(("127.0.0.1", ADAPTERS[adapter]), PATIENCE) as client:
                client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
                self.assertEqual(client.recv(9)[3], 4)

    def test_template_is_rendered_and_runs_its_command(self):
        rendered, reloaded = self.home / "rendered" / "a file.txt", self.home / "reloaded file.txt"
        eventually("the first file", lambda: rendered.read_text() == "none" and "done" in reloaded.read_text())
        reloaded.unlink()
        self.muster("kv", "put", "greeting", "hello")
        eventually("the second file", lambda: rendered.read_text() == "hello" and "done" in reloaded.read_text())

    def test_commands(self):
        exported = json.dumps([{"key": "imported/größe", "flags": 0, "value": "Nw=="}])
        self.muster("kv", "import", "-", stdin=exported.encode())
        self.assertEqual(self.muster("kv", "get", "imported/größe").strip(), "7")
        self.assertIn("n0: remote", self.muster("exec", "-node=n0", "-wait=30s", "echo remote"))
        self.assertIn("n0: script", self.muster("exec", "-node=n0", "-wait=30s", "-", stdin=b"echo script\n"))
        self.muster("snapshot", "save", "a.snap")
        self.muster("snapshot", "save", "a.snap")
        self.assertIn("Index", run([*NATIVE, "snapshot", "inspect", "a.snap"], self.folder))
        self.assertIn("Index", self.muster("snapshot", "inspect", "-", stdin=(self.folder / "a.snap").read_bytes()))
        self.muster("reload")
        self.assertTrue(self.foreign.get("/v1/agent/host")["Host"]["hostname"])
        eventually("the log was rotated", lambda: list(self.home.glob("rotated-*.log")))

    def test_names_of_files_stay_inside_their_folder(self):
        names = ["a/b.txt", "C:x", "nul.txt", "dot.", "back\\slash"]
        for name in names:
            self.muster("appconfig", "publish", f"odd/{name}", name)
        self.muster("appconfig", "export", "files", "odd")
        manifest = json.loads((self.folder / "files/.muster.json").read_text())
        for path, entry in manifest.items():
            self.assertEqual((self.folder / "files" / path).read_text(), entry["Name"])
        kept = [path for path in manifest if path.startswith("odd/")]
        self.assertEqual((len(manifest), len(kept)), (len(names), 1 if IS_WINDOWS else len(names)), manifest)
        self.muster("namespace", "create", "-name=copy")
        self.muster("appconfig", "import", "-namespace=copy", "files")
        for name in names:
            self.assertEqual(self.muster("appconfig", "get", "-namespace=copy", f"odd/{name}"), name)
        with zipfile.ZipFile(self.folder / "drive.zip", "w") as archive:
            archive.writestr("D:/escaped.txt", "")
        if IS_WINDOWS:
            self.assertIn("Windows cannot store", self.muster("appconfig", "import", "drive.zip", code=1))

    def test_killed_leader_returns_with_all_data(self):
        self.lead()
        self.foreign.put("/v1/agent/service/register", {"Name": "kept", "Port": 1})
        for number in range(150):
            self.foreign.put(f"/v1/kv/many/{number}", number)
        snapshots = self.home / "n0/raft/snapshots"
        eventually("it has written a snapshot", lambda: list(snapshots.glob("*[0-9]")))
        self.foreign.kill()
        # The others purge their logs meanwhile, so it must install a snapshot from the new leader.
        for number in range(150, 500):
            eventually("a write", lambda number=number: self.peers[0].put(f"/v1/kv/many/{number}", number))
        self.foreign.start()
        eventually("it has caught up", lambda: len(self.foreign.get("/v1/kv/many/?keys&stale")) == 500)
        self.assertIn("kept", self.foreign.get("/v1/agent/services"))
        self.lead()
        run([*NATIVE, "snapshot", "save", f"-http-addr={self.peers[0].address}", "all.snap"], self.folder)
        self.foreign.put("/v1/kv/many/500", 500)
        self.muster("snapshot", "restore", "all.snap")
        for agent in (self.foreign, *self.peers):
            eventually("the restore", lambda agent=agent: len(agent.get("/v1/kv/many/?keys&stale")) == 500)
        self.assertEqual(self.foreign.interrupt(), 1, self.foreign.output())
        self.assertIn("Exit code: code=1", self.foreign.output())
        self.foreign.start()
        self.foreign.wait_until_ready()
        self.assertEqual(self.muster("kv", "get", "many/499").strip(), "499")
