"""Starts the instances and the callers of a region, and reads the calls in their logs."""

from pathlib import Path
from typing import NamedTuple, Self

from jvm import TARGET, ClientJvm
from region import PASSWORD, Region
from support import Program, call

HERE = Path(__file__).resolve().parent
# Has the gRPC of the suite `protocols`.
PYTHON = TARGET / "test-protocols/xds/venv/bin/python"
PORT, GRPC_PORT = 9000, 9001


class CallLogger(Program):
    """A script of this folder that prints a line for each call."""

    def __init__(self, region: Region, name: str, script: str, *arguments: object, **variables: str) -> None:
        self.region, self.name = region, f"{region.name}-{name}"
        command = [PYTHON, "-B", HERE / script, *map(str, arguments)]
        super().__init__(region.machine, name, command, {"PYTHONPATH": str(HERE.parent / "programs"), **variables})

    def start(self) -> None:
        with self.region.inside():
            super().start()

    def logged(self) -> list[str]:
        whole_lines = self.log.read_text().split("\n")[:-1]
        return [line.removeprefix("call ") for line in whole_lines if line.startswith("call ")]


class Instance(CallLogger):
    """An instance of `stock`, which the region's client agent checks every second."""

    def __init__(self, region: Region, number: int) -> None:
        name, ip = f"stock{number}", f"{region.network}.{100 + number}"
        super().__init__(region, name, "region_instance.py", f"{region.name}-{name}", ip, PORT, GRPC_PORT)

        service = {"ID": name, "Name": "stock", "Address": ip, "Port": PORT, "Meta": {"gRPC_port": str(GRPC_PORT)}}
        service["Check"] = {"TCP": f"{ip}:{PORT}", "Interval": "1s"}
        headers = {"X-Consul-Token": region.local_token}
        call(f"{region.clients[0].ip}:8500", "PUT", "/v1/agent/service/register?ns=shop", service, headers)

    def call_times(self) -> list[float]:
        return sorted(map(float, self.logged()))


class Call(NamedTuple):
    start: float
    # The name of the instance, or `failed` and a reason.
    result: str

    @classmethod
    def parse(cls, line: str) -> Self:
        start, result = line.split(" ", 1)
        return cls(float(start), result)

    @property
    def has_failed(self) -> bool:
        return self.result.startswith("failed")

    @property
    def region(self) -> str:
        return "failed" if self.has_failed else self.result.partition("-")[0]


class Caller(CallLogger):
    """Calls `stock` through the region's client agent. The query and xDS get a local token."""

    def __init__(self, region: Region, kind: str, rate: int) -> None:
        self.kind, self.taken = kind, 0
        agent, variables = region.clients[0].ip, {}
        arguments: list[object] = []
        match kind:
            case "dns":
                arguments = [agent, PORT]
            case "query":
                arguments = [agent, region.local_token]
            case "nacos":
                with region.inside():
                    jvm = ClientJvm(region.machine, "nacos3", "Nacos3Client")
                    client = jvm.new(f"serverAddr={agent}:8848\nnamespace=shop\nusername=shop-app\npassword={PASSWORD}")
                arguments = [jvm.address, client.number]
            case "xds":
                token, bootstrap = region.machine.folder / "local.token", region.machine.folder / "xds.json"
                token.write_text(region.local_token)
                flags = [f"-xds-addr={agent}:8502", f"-token-file={token}", "-namespace=shop", f"-output={bootstrap}"]
                region.muster("xds", "bootstrap", "-client=grpc", *flags)
                variables = {"GRPC_XDS_BOOTSTRAP": str(bootstrap)}
        super().__init__(region, kind, "region_caller.py", rate, kind, *arguments, **variables)

    def calls(self, since: float) -> list[Call]:
        """Returns the finished calls that have begun after a time, in the order of their starts."""
        return sorted(one for one in map(Call.parse, self.logged()) if one.start >= since)

    def take_new_calls(self) -> list[Call]:
        """Returns each finished call once."""
        lines = self.logged()[self.taken :]
        self.taken += len(lines)
        return [Call.parse(line) for line in lines]
