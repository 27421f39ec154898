"""Times one session at a follower that does not wait for replies. `scripts/test measure pipelining` starts this."""

import os
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from support import Machine, Program, eventually

from .servers import Ensemble, ZooKeeperPorts
from .wire import Session

PAIRS, WARM_UPS, RUNS = 1000, 3, 7
WRITE, READ = ("setData", "/a", b"x" * 100, -1), ("getData", "/a", False)
ORDERS = {"writes, then reads": [WRITE] * PAIRS + [READ] * PAIRS, "in turn": [WRITE, READ] * PAIRS}


class DurableEnsemble(Ensemble):
    """Syncs its log, and has Java's defaults unless `JAVA_OPTIONS` is set."""

    def start(self, number: int, ip: str) -> Program:
        data = self.machine.folder / f"zookeeper{number}"
        data.mkdir()
        (data / "myid").write_text(str(number))
        lines = [f"dataDir={data}", f"clientPortAddress={ip}", "clientPort=2181", "admin.enableServer=false"]
        lines += ["initLimit=10", "syncLimit=5", *(f"server.{n}={at}:2888:3888" for n, at in enumerate(self.ips, 1))]
        (data / "zoo.cfg").write_text("\n".join(lines))
        options = [*os.environ.get("JAVA_OPTIONS", "").split(), "-Djdk.net.hosts.file=/etc/hosts"]
        options += ["-cp", f"{os.environ['MUSTER_TEST_ZOOKEEPER']}/zookeeper.jar"]
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        return Program(self.machine, data.name, ["java", *options, main, data / "zoo.cfg"])


def cpu_seconds(servers: ZooKeeperPorts) -> float:
    stats = (Path(f"/proc/{it.process.pid}/stat").read_text().rsplit(")")[-1].split() for it in servers.programs.values())
    return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")


def measure(name: str, kind: type[ZooKeeperPorts]) -> None:
    with tempfile.TemporaryDirectory() as folder, Machine(Path(folder) / "servers") as machine:
        servers = kind(machine)
        servers.write("/a", b"")
        leader = eventually("a leader", servers.leader)
        with Session(next(at for at in servers.endpoints if not at.startswith(f"{leader}:"))) as session:
            for order, requests in ORDERS.items():
                runs = []
                for _ in range(WARM_UPS + RUNS):
                    began, used = time.monotonic(), cpu_seconds(servers)
                    replies = session.exchange(requests)
                    runs.append((time.monotonic() - began, cpu_seconds(servers) - used))
                    assert all(isinstance(reply.result, list) for reply in replies), "a request has failed"
                seconds, cpu = map(median, zip(*runs[WARM_UPS:]))
                print(f"{name}: {order}: {seconds:.3f} s; CPU of the servers {cpu:.2f} s", flush=True)


if __name__ == "__main__":
    for program in sys.argv[1:]:
        os.environ["MUSTER_BINARY"] = program
        measure(program, ZooKeeperPorts)
    measure("ZooKeeper", DurableEnsemble)
