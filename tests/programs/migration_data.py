"""Starts a Consul cluster in one or two datacenters, and fills it with all that a migration must move."""

import socketserver
import threading
from functools import partial
from typing import Any

from secure_agents import Host, Site
from support import NETWORK, eventually

ANONYMOUS = "00000000-0000-0000-0000-000000000002"
# The address on which the checks of healthy instances connect. Nothing listens on the next port.
LISTENER = (f"{NETWORK}.20", 7000)


def listen_for_checks() -> None:
    socketserver.TCPServer.allow_reuse_address = True
    listener = socketserver.TCPServer(LISTENER, socketserver.BaseRequestHandler)
    threading.Thread(target=listener.serve_forever, daemon=True).start()


def tcp(port: int) -> dict[str, str]:
    return {"TCP": f"{LISTENER[0]}:{port}", "Interval": "2s"}


class ConsulCluster:
    """Has a server in each datacenter, the clients `app1` and `app2` in the first, and `app3` in the second."""

    def __init__(self, site: Site, has_secondary: bool) -> None:
        self.site = site
        self.primary = Host(site, "s1", 1, "dc1")
        self.api = self.primary.usual
        self.servers = [self.primary]
        self.clients = [Host(site, f"app{number}", 10 + number, "dc1", self.primary) for number in (1, 2)]
        site.token = eventually("Consul's first token", lambda: self.api.call("PUT", "acl/bootstrap"))["SecretID"]
        self.wanted = {
            "web.service.dc1.consul": {f"{NETWORK}.11", f"{NETWORK}.12"},
            "db.service.dc1.consul": {f"{NETWORK}.11"},
            "billing.service.dc1.consul": {f"{NETWORK}.30"},
        }
        self.fill_acls()
        if has_secondary:
            self.add_secondary()
        for host in self.servers + self.clients:
            self.set_tokens(host)
        self.fill_data()
        self.fill_catalog()

    def put_acl(self, path: str, body: dict[str, Any]) -> Any:
        return self.api.call("PUT", f"acl/{path}", body)

    def add_secondary(self) -> None:
        server = Host(self.site, "s2", 2, "dc2")
        self.servers.append(server)
        self.clients.append(Host(self.site, "app3", 13, "dc2", server))
        self.wanted["web.service.dc2.consul"] = {f"{NETWORK}.13"}
        token = self.put_acl("token", {"Policies": [{"Name": "global-management"}], "Description": "replication"})
        body = {"Token": token["SecretID"]}
        eventually("dc2 has a token", lambda: server.usual.call("PUT", "agent/token/replication", body) == "")

    def set_tokens(self, host: Host) -> None:
        (host.root / "consul.token").write_text(self.site.token)
        self.put_acl("policy", {"Name": host.node, "Rules": f'node "{host.node}" {{ policy = "write" }}'})
        token = self.put_acl("token", {"Policies": [{"Name": host.node}, {"Name": "discover"}]})
        body = {"Token": token["SecretID"]}
        eventually(f"{host.node} has a token", lambda: host.usual.call("PUT", "agent/token/agent", body) == "")

    def fill_acls(self) -> None:
        put = self.put_acl
        read = 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }'
        write = 'key_prefix "app/" { policy = "write" } service_prefix "" { policy = "write" }'
        put("policy", {"Name": "discover", "Rules": read})
        put("policy", {"Name": "app", "Rules": write, "Datacenters": ["dc1", "dc2"]})
        put(f"token/{ANONYMOUS}", {"Policies": [{"Name": "discover"}]})
        put("role", {"Name": "apps", "Policies": [{"Name": "app"}, {"Name": "discover"}]})
        self.token = put("token", {"Roles": [{"Name": "apps"}], "ExpirationTTL": "2h"})
        put("policy", {"Name": "one-node", "Rules": 'node "app1" { policy = "read" } service "web" { policy = "read" }'})
        put("token", {"Policies": [{"Name": "one-node"}], "Description": "till"})

        # Consul refuses this since 1.20.2.
        twice = {"Name": "twice", "Rules": 'operator = "write"\noperator = "read"'}
        self.has_repeated_rule = self.api.request("PUT", "acl/policy", twice)[0] == 200

        # Nobody logs in, so the host is never asked.
        authority = (self.site.folder / "consul-agent-ca.pem").read_text()
        config = {"Host": f"https://{NETWORK}.21:6443", "CACert": authority, "ServiceAccountJWT": "e30.e30.e30"}
        put("auth-method", {"Name": "ci", "Type": "kubernetes", "Config": config})
        put("binding-rule", {"AuthMethod": "ci", "BindType": "role", "BindName": "apps"})

    def fill_data(self) -> None:
        call = self.api.call
        # Single writes take Consul's index far above that of a new cluster with the same keys.
        for number in range(500):
            call("PUT", f"kv/app/{number}?flags={2**64 - 1 - number}", bytes([number % 256, 255]))
        call("PUT", "kv/folder/", b"")
        call("PUT", "kv/large", b"x" * 500_000)
        for key, behavior in (("owner", "release"), ("leader", "delete")):
            session = eventually("a session", partial(call, "PUT", "session/create", {"Behavior": behavior}))["ID"]
            call("PUT", f"kv/{key}?acquire={session}", b"me")
        call("POST", "query", {"Name": "any-web", "Service": {"Service": "web"}, "DNS": {"TTL": "3s"}})
        call("POST", "query", {"Name": "pay", "Service": {"Service": "billing"}})
        call("PUT", "config", {"Kind": "service-defaults", "Name": "web", "Protocol": "http"})
        call("PUT", "config", {"Kind": "service-splitter", "Name": "web", "Splits": [{"Weight": 100}]})

        autopilot = "operator/autopilot/configuration"
        call("PUT", autopilot, {**call("GET", autopilot), "MinQuorum": 3})
        if self.site.has_mesh:
            authority = call("GET", "connect/ca/configuration")["Config"]
            body = {"Provider": "consul", "Config": {**authority, "LeafCertTTL": "24h"}}
            call("PUT", "connect/ca/configuration", body)
            intention = {"SourceName": "web", "DestinationName": "db", "Action": "allow", "SourceType": "consul"}
            call("POST", "connect/intentions", {**intention, "Meta": {"owner": "shop"}})

    def fill_catalog(self) -> None:
        service = {"Service": "billing", "Port": 443, "Tags": ["eu"], "Weights": {"Passing": 7, "Warning": 0}}
        definition = {"TCP": f"{NETWORK}.30:443", "Interval": "30s"}
        check = {"CheckID": "up", "Name": "up", "ServiceID": "billing", "Status": "passing"}
        node = {"Node": "saas", "Address": f"{NETWORK}.30", "NodeMeta": {"external-node": "true"}}
        body = {**node, "Service": service, "Check": {**check, "Definition": definition}}
        self.api.call("PUT", "catalog/register", body)

        for host in self.clients:
            self.register(host, Name="web", Port=80, Weights={"Passing": 3, "Warning": 1}, Check=tcp(7000))
        first, second = self.clients[:2]
        self.register(first, ID="dead", Name="web", Address=f"{NETWORK}.98", Check=tcp(7001))
        self.register(second, ID="resting", Name="web", Address=f"{NETWORK}.99", Check=tcp(7000))
        second.usual.call("PUT", "agent/service/maintenance/resting?enable=true&reason=repair")
        self.register(first, Name="db", Port=5432, Check={"TTL": "1h"})
        first.usual.call("PUT", "agent/check/pass/service:db")
        self.register(self.primary, Name="stays", Check={"TTL": "1h"})
        self.api.call("PUT", "agent/check/pass/service:stays")
        if self.site.has_mesh:
            sidecar = {"Address": second.ip, "Proxy": {"LocalServiceAddress": second.ip}}
            self.register(second, Name="cart", Port=7002, Connect={"SidecarService": sidecar})

    def register(self, host: Host, **service: Any) -> None:
        secret = self.token["SecretID"]
        eventually("a registration", lambda: host.usual.call("PUT", "agent/service/register", service, secret) == "")
