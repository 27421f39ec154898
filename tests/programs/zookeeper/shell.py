"""ZooKeeper's own command line, zkCli. The expected texts are those that it prints with a real ZooKeeper."""

import re
import subprocess

from support import PATIENCE, eventually

from .servers import jaas, java, zookeeper_servers
from .wire import NO_NODE, Session


class ZooKeeperShellScenarios:
    def __init__(self, machine):
        self.servers = zookeeper_servers(machine, '-hcl=zookeeper { sasl_users = { Kafka = "pé" } }')

    def test_znodes_are_created_changed_and_deleted(self):
        self.expect(
            ("create /a one", "Created /a"),
            ("create /a", "Node already exists: /a"),
            ("create /no/parent", "Node does not exist: /no/parent"),
            ("create -s /a/n-", "Created /a/n-0000000000"),
            ("create -e /a/e", "Created /a/e"),
            ("create /a/e/child", "Ephemerals cannot have children: /a/e/child"),
            ("ls /a", "[e, n-0000000000]"),
            ("getEphemerals /a", "[/a/e]"),
            ("getAllChildrenNumber /a", "2"),
            ("set -v 5 /a two", "version No is not valid : /a"),
            ("set -s -v 0 /a two", "dataVersion = 1"),
            ("get /a", "two"),
            ("stat /a", "numChildren = 2"),
            ("ls -R /a", "/a/n-0000000000"),
            ("sync /a", "Sync is OK"),
            ("delete /a", "Node not empty: /a"),
        )
        self.expect(("ls /a", "[n-0000000000]"), ("deleteall /a", None), ("ls /", "[zookeeper]"), ("ls /zookeeper", "[config, quota]"))

    def test_acls_keep_other_users_out(self):
        self.expect(
            ("addauth digest u:p", None),
            ("whoami", "digest: u"),
            ("create /secret text auth::cdrwa", "Created /secret"),
            ("getAcl /secret", "'digest,'u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ="),
        )
        self.expect(
            ("get /secret", "Insufficient permission : /secret"),
            ("addauth digest u:p", None),
            ("setAcl /secret ip:127.0.0.0/8:r", None),
            ("set /secret other", "Insufficient permission : /secret"),
            ("get /secret", "text"),
        )

    def test_sasl_needs_the_right_password(self) -> None:
        self.expect(
            ("create /kafka text auth::cdrwa", "Created /kafka"),
            ("getAcl /kafka", "'sasl,'Kafka"),
            ("get /kafka", "text"),
            password="pé",
        )
        self.expect(("get /kafka", "Insufficient permission : /kafka"))
        self.expect(("get /kafka", "WatchedEvent state:AuthFailed type:None path:null"), password="wrong")

    def test_watches_print_their_events(self):
        event = "WatchedEvent state:SyncConnected type:{} path:{}".format
        self.expect(
            ("create /w", None),
            ("get -w /w", None),
            ("set /w a", event("NodeDataChanged", "/w")),
            ("ls -w /w", None),
            ("create /w/x", event("NodeChildrenChanged", "/w")),
            ("addWatch -m PERSISTENT_RECURSIVE /w", None),
            ("create /w/x/y", event("NodeCreated", "/w/x/y")),
            ("delete /w/x/y", event("NodeDeleted", "/w/x/y")),
            ("removewatches /w", event("PersistentWatchRemoved", "/w")),
        )

    def test_chroot_hides_the_parent(self):
        self.servers.write("/jail", b"")
        self.expect(("create /inside here", "Created /inside"), ("ls /", "[inside]"), chroot="/jail")
        assert self.servers.read("/jail/inside") == b"here"

    def test_containers_and_znodes_with_a_ttl_disappear(self):
        self.expect(
            ("create -t 1000 /brief", "Created /brief"),
            ("create -c /box", "Created /box"),
            ("create -e /box/e", "Created /box/e"),
        )
        with Session(self.servers.endpoints[0]) as session:
            session.call("sync", "/")
            for path in ("/brief", "/box"):
                eventually(f"{path} is gone", lambda: session.call("exists", path, False) == NO_NODE)

    def test_reconfiguration_is_refused(self):
        self.expect(("reconfig -remove 3", "KeeperErrorCode = Reconfig is disabled"))

    def expect(self, *steps, chroot: str = "", password: str = "") -> None:
        """Types the commands into one zkCli. It must print the lines, in this order."""
        commands = "".join(f"{command}\nsync /\n" for command, _ in steps)
        server = self.servers.endpoints[-1] + chroot
        options = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
        if password:
            login = jaas(self.servers.machine.folder, "Client", f'username="Kafka" password="{password}"')
            options += [login, "-Dzookeeper.sasl.client=true", "-Dzookeeper.fips-mode=false"]
        shell = java(*options, "org.apache.zookeeper.ZooKeeperMain", "-server", server)
        done = subprocess.run(
            shell, input=f"{commands}quit\n", text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            timeout=PATIENCE, cwd=self.servers.machine.folder,
        )
        # Without a terminal, the prompts and the output share lines.
        lines = iter(re.sub(r"\[zk: .*?\] | zxid: -?\d+", "", done.stdout).splitlines())
        for command, wanted in steps:
            assert wanted is None or wanted in lines, f"{command} did not print {wanted!r}:\n{done.stdout}"
