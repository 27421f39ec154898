"""HAProxy with SRV records and gRPC with xDS, over IPv4, IPv6, both, and between datacenters behind NAT."""

import json
from pathlib import Path
from typing import Any

from calls import call_line
from hosts import Host, HostAgent, Switch
from support import Machine, eventually

PORT, GRPC_PORT = 7000, 7001
# Number of calls in a row that must succeed.
CALLS = 20
SERVER = {"server": True, "bootstrap_expect": 1, "client_addr": "0.0.0.0", "ports": {"xds": 8502}}

HAPROXY = """
defaults
    timeout connect 1s
    timeout client 5s
    timeout server 5s
resolvers muster
    nameserver agent {agent}:8600
    accepted_payload_size 8192
listen service
    bind 127.0.0.1:{port}
    server-template instance 2 {name} resolvers muster resolve-prefer ipv{family} init-addr none
"""


def in_url(ip: str) -> str:
    return f"[{ip}]" if ":" in ip else ip


def register(agent: HostAgent, service: str, tags: dict[str, tuple[str, int]] | None = None, **fields: Any) -> None:
    """Registers `service` for HAProxy, and `service`-grpc with the next port. `tags` has the ports of the former."""
    for name, offset in ((service, 0), (f"{service}-grpc", GRPC_PORT - PORT)):
        tagged = {tag: {"Address": ip, "Port": port + offset} for tag, (ip, port) in (tags or {}).items()}
        agent.put("/v1/agent/service/register", {"Name": name, "Port": PORT + offset, "TaggedAddresses": tagged} | fields)


class Callers:
    """Starts HAProxy and gRPC on a host. They ask the agent at `agent_ip`, and HAProxy prefers its family."""

    def __init__(self, host: Host, agent_ip: str) -> None:
        self.host = host
        self.agent_ip = agent_ip
        self.port = 9000

    def expect_over_haproxy(self, service: str, wanted: set[str], name: str = "") -> None:
        """`name` replaces the name of the service's SRV records."""
        self.port += 1
        file = self.host.machine.folder / f"{self.host.name}-{service}.cfg"
        family = 6 if ":" in self.agent_ip else 4
        agent = in_url(self.agent_ip)
        name = name or f"_{service}._tcp.service.consul"
        file.write_text(HAPROXY.format(agent=agent, port=self.port, name=name, family=family))
        self.host.start(f"haproxy-{service}", ["haproxy", "-db", "-f", str(file)])

        with self.host.inside():
            eventually(f"HAProxy on {self.host.name} reaches {service}", lambda: call_line("127.0.0.1", self.port), 30)
            answers = {call_line("127.0.0.1", self.port) for _ in range(CALLS)}
        assert answers <= wanted, answers

    def expect_over_grpc(self, service: str, wanted: set[str]) -> None:
        file = self.host.machine.folder / f"{self.host.name}-xds.json"
        server = {"server_uri": f"{in_url(self.agent_ip)}:8502", "channel_creds": [{"type": "insecure"}]}
        file.write_text(json.dumps({"xds_servers": [server | {"server_features": ["xds_v3"]}], "node": {"id": "test"}}))
        caller = self.host.start_script("calls.py", f"xds:///{service}-grpc", GRPC_XDS_BOOTSTRAP=str(file))

        def look() -> bool:
            answers = caller.log.read_text().splitlines()[-CALLS:]
            assert len(answers) == CALLS and set(answers) <= wanted, answers[-1:]
            return True

        try:
            eventually(f"gRPC on {self.host.name} reaches {service}", look, 30)
        finally:
            caller.kill()
        caller.log.unlink()

    def expect(self, service: str, *wanted: str) -> None:
        self.expect_over_haproxy(service, set(wanted))
        self.expect_over_grpc(service, set(wanted))


class SingleFamily:
    """A server, a provider and a caller, whose machines have addresses of one family."""

    prefix: str
    bits: int
    family: int

    def __init__(self, machine: Machine) -> None:
        switch = Switch(machine, "lan")
        server, provider, caller = (
            switch.add(name, f"{self.prefix}{number}/{self.bits}")
            for number, name in enumerate(("server", "provider", "caller"), 1)
        )
        bind = "::" if self.family == 6 else "0.0.0.0"
        HostAgent(server, bind_addr=bind, **SERVER)
        self.provider = HostAgent(provider, bind_addr=bind, retry_join=[in_url(f"{self.prefix}1")])
        self.provider.wait_until_registered()
        provider.start_script("instance.py", "web", str(PORT), str(GRPC_PORT))
        self.callers = Callers(caller, f"{self.prefix}1")

    def test_instance_at_the_address_of_its_node(self) -> None:
        register(self.provider, "web")
        self.callers.expect("web", f"web {self.family}")

    def test_instance_with_its_own_address_in_brackets(self) -> None:
        register(self.provider, "own", Address=f"[{self.prefix}2]")
        self.callers.expect("own", f"web {self.family}")


class OnlyIpv4(SingleFamily):
    prefix, bits, family = "10.4.0.", 24, 4


class OnlyIpv6(SingleFamily):
    prefix, bits, family = "fd00:6::", 64, 6


class BothFamilies:
    """The server and the provider have both families. One caller has IPv4, one IPv6, and one both."""

    def __init__(self, machine: Machine) -> None:
        switch = Switch(machine, "lan")
        HostAgent(switch.add("server", "10.5.0.1/24", "fd00:5::1/64"), **SERVER)
        provider = switch.add("provider", "10.5.0.2/24", "fd00:5::2/64", "10.5.0.22/24", "fd00:5::22/64")
        addresses = {"bind_addr": "10.5.0.2", "advertise_addr_ipv6": "fd00:5::2"}
        self.provider = HostAgent(provider, retry_join=["10.5.0.1"], **addresses)
        self.provider.wait_until_registered()
        provider.start_script("instance.py", "web", str(PORT), str(GRPC_PORT))

        self.ipv4 = Callers(switch.add("ipv4", "10.5.0.4/24"), "10.5.0.1")
        self.ipv6 = Callers(switch.add("ipv6", "fd00:5::6/64"), "fd00:5::1")
        self.both = Callers(switch.add("both", "10.5.0.10/24", "fd00:5::10/64"), "fd00:5::1")

    def expect_all(self, service: str, main_family: int) -> None:
        for family, callers in ((4, self.ipv4), (6, self.ipv6)):
            # With SRV records, HAProxy uses only the first address of a target.
            name = "" if family == main_family else f"{service}.service.consul:{PORT}"
            callers.expect_over_haproxy(service, {f"web {family}"}, name)
            callers.expect_over_grpc(service, {f"web {family}"})
        self.both.expect(service, "web 4", "web 6")

    def test_node_with_two_addresses(self) -> None:
        register(self.provider, "web")
        self.expect_all("web", 4)

    def test_instance_that_adds_ipv6(self) -> None:
        register(self.provider, "four", {"lan_ipv6": ("fd00:5::22", PORT)}, Address="10.5.0.22")
        self.expect_all("four", 4)

    def test_instance_that_adds_ipv4(self) -> None:
        register(self.provider, "six", {"lan_ipv4": ("10.5.0.22", PORT)}, Address="fd00:5::22")
        self.expect_all("six", 6)


class BehindNat:
    """Two datacenters whose routers translate addresses and ports. The callers are in dc1, the provider is in dc2."""

    def __init__(self, machine: Machine) -> None:
        self.wan = Switch(machine, "wan")
        home, server = self.datacenter(1, {})
        forwarded = {
            f"198.51.100.22 tcp dport {{ {PORT}, {GRPC_PORT} }}": "10.2.0.2",
            "198.51.100.32 tcp dport 8080": f"10.2.0.2:{PORT}",
            "198.51.100.32 tcp dport 8081": f"10.2.0.2:{GRPC_PORT}",
        }
        remote, _ = self.datacenter(2, forwarded)

        provider = remote.add("provider", "10.2.0.2/24", "fd00:2::2/64")
        provider.ip("route add default via 10.2.0.254")
        provider.start_script("instance.py", "web", str(PORT), str(GRPC_PORT))
        addresses = {"advertise_addr_wan": "198.51.100.22", "advertise_addr_ipv6": "fd00:2::2"}
        self.provider = HostAgent(provider, datacenter="dc2", retry_join=["10.2.0.1"], **addresses)
        self.provider.wait_until_registered()

        caller = home.add("caller", "10.1.0.2/24", "fd00:1::2/64")
        caller.ip("route add default via 10.1.0.254")
        self.callers = Callers(caller, "10.1.0.1")
        self.server = server
        eventually("dc1 reaches dc2", lambda: server.get("/v1/catalog/node/provider?dc=dc2"))

    def datacenter(self, number: int, forwarded: dict[str, str]) -> tuple[Switch, HostAgent]:
        """Starts the router and the server. `forwarded` has the inner addresses for further outer ones."""
        lan = Switch(self.wan.machine, f"lan{number}")
        public = f"198.51.100.1{number}"
        router = lan.add(f"router{number}", f"10.{number}.0.254/24")
        self.wan.connect(router, *(f"198.51.100.{tens}{number}/24" for tens in (1, 2, 3)), interface="wan0")
        with router.inside():
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

        rules = "".join(f"ip daddr {outer} dnat to {inner};" for outer, inner in forwarded.items())
        incoming = f"type nat hook prerouting priority -100; ip daddr {public} dnat to 10.{number}.0.1; {rules}"
        outgoing = f"type nat hook postrouting priority 100; oifname wan0 snat to {public};"
        script = f"table ip nat {{\nchain incoming {{ {incoming} }}\nchain outgoing {{ {outgoing} }}\n}}\n"
        router.execute("nft", "--file", "-", script=script)

        host = lan.add(f"server{number}", f"10.{number}.0.1/24")
        host.ip(f"route add default via 10.{number}.0.254")
        federation = {"advertise_addr_wan": public, "retry_join_wan": ["198.51.100.11"], "retry_interval_wan": "1s"}
        server = HostAgent(host, datacenter=f"dc{number}", translate_wan_addrs=True, **federation, **SERVER)
        server.wait_until_registered()
        return lan, server

    def expect(self, service: str, ip: str, port: int) -> None:
        """Checks HTTP, a prepared query, and both callers. Traffic rules send the calls to dc2."""
        failover = {"Datacenters": ["dc2"]}
        for name in (service, f"{service}-grpc"):
            self.server.put(f"/v1/traffic/rules/{name}", {"Failover": failover})
        self.server.muster("query", "put", json.dumps({"Name": service, "Service": {"Service": service, "Failover": failover}}))

        listed = eventually("the instance", lambda: self.server.get(f"/v1/health/service/{service}?dc=dc2"))
        for found in (listed[0], self.server.get(f"/v1/query/{service}/execute")["Nodes"][0]):
            assert (found["Service"]["Address"] or found["Node"]["Address"], found["Service"]["Port"]) == (ip, port), found

        self.callers.expect_over_haproxy(service, {"web 4"}, f"_{service}._tcp.service.dc2.consul")
        self.callers.expect(service, "web 4")

    def test_node_with_an_address_for_the_wan_and_a_local_one_of_ipv6(self) -> None:
        register(self.provider, "web")
        self.expect("web", "198.51.100.22", PORT)

    def test_instance_with_the_tag_wan(self) -> None:
        tags = {"wan": ("198.51.100.32", 8080), "lan_ipv6": ("fd00:2::2", PORT)}
        register(self.provider, "general", tags, Address="10.2.0.2")
        self.expect("general", "198.51.100.32", 8080)

    def test_instance_with_the_tag_wan_ipv4(self) -> None:
        register(self.provider, "four", {"wan_ipv4": ("198.51.100.32", 8080)}, Address="10.2.0.2")
        self.expect("four", "198.51.100.32", 8080)
