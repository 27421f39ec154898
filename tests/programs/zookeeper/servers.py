"""Servers for ZooKeeper's clients: those of Muster, or a real ensemble."""

import os
from pathlib import Path

from support import NETWORK, Program, Servers

from .wire import NODE_EXISTS, OPEN, Session, four_letters

JARS = ["guava", *(f"curator-{name}" for name in ("client", "framework", "recipes", "x-discovery"))]
CLASS_PATH = ":".join([f"{os.environ['MUSTER_TEST_ZOOKEEPER']}/*", *(f"/usr/share/java/{name}.jar" for name in JARS)])


def java(*arguments, classes="."):
    """Returns the command for a program in Java. It asks no name server, and prefers to start quickly."""
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m", "-Djdk.net.hosts.file=/etc/hosts"]
    options += ["-Djava.net.preferIPv4Stack=true", "-Dzookeeper.sasl.client=false", "-Dfile.encoding=UTF-8"]
    return ["java", *options, "-cp", f"{CLASS_PATH}:{classes}", *arguments]


def jaas(folder: Path, section: str, settings: str) -> str:
    """Writes the settings for DIGEST-MD5, and returns the option of Java that names their file."""
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    (folder / "jaas.conf").write_text(f"{section} {{ {module} required {settings}; }};", encoding="utf-8")
    return f"-Djava.security.auth.login.config={folder / 'jaas.conf'}"


def start_zookeeper(machine, number, ip, settings=()):
    """Starts a real ZooKeeper with further lines of settings."""
    data = machine.folder / f"zookeeper{number}"
    data.mkdir()
    (data / "myid").write_text(str(number))
    lines = [f"dataDir={data}", f"clientPortAddress={ip}", "clientPort=2181", "admin.enableServer=false"]
    lines += ["tickTime=2000", "initLimit=10", "syncLimit=5", "forceSync=no", "preAllocSize=1024"]
    lines += ["extendedTypesEnabled=true", "4lw.commands.whitelist=*", "maxClientCnxns=0", *settings]
    lines += ["authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"]
    lines += ["fips-mode=false"]
    (data / "zoo.cfg").write_text("\n".join(lines))
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    users = jaas(data, "Server", 'user_Kafka="pé"')
    return Program(machine, data.name, java(users, "-Dznode.container.checkIntervalMs=5000", main, data / "zoo.cfg"))


def is_ready(endpoint):
    with Session(endpoint):
        return True


class ZooKeeperPorts(Servers):
    protocol, port = "zookeeper", 2181
    is_ready = staticmethod(is_ready)

    def read(self, path):
        with Session(self.running()[0]) as session:
            session.call("sync", path)
            found = session.call("getData", path, False)
            assert isinstance(found, list), f"getData {path}: {found}"
            return found[0]

    def write(self, path, data):
        """Creates a znode with its parents, or changes its data."""
        parts = path.split("/")
        with Session(self.running()[0]) as session:
            for end in range(2, len(parts)):
                session.call("create", "/".join(parts[:end]), b"", OPEN, 0)
            result = session.call("create", path, data, OPEN, 0)
            result = session.call("setData", path, data, -1) if result == NODE_EXISTS else result
            assert isinstance(result, list), f"write {path}: {result}"


class MusterServers(ZooKeeperPorts):
    """Three servers and a client agent."""

    def __init__(self, machine, *flags):
        super().__init__(machine, *flags)
        ip = f"{NETWORK}.6"
        self.programs[ip] = self.start(6, ip, role=())
        self.endpoints.append(f"{ip}:{self.port}")
        self.wait_until_healthy()


class Ensemble(ZooKeeperPorts):
    def start(self, number, ip):
        members = [f"server.{number}={ip}:2888:3888" for number, ip in enumerate(self.ips, 1)]
        return start_zookeeper(self.machine, number, ip, members)

    def leader(self):
        return next((at.split(":")[0] for at in self.running() if "Mode: leader" in four_letters(at, "srvr")), "")


def zookeeper_servers(machine, *flags):
    return (Ensemble if os.environ.get("MUSTER_PROGRAMS_PEER") else MusterServers)(machine, *flags)
