"""Templates that get their secrets from a real Vault over TLS, among them users of a real PostgreSQL."""

import base64
import json
import os
import ssl
import subprocess
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any

from support import NETWORK, PATIENCE, Machine, Program, call, eventually, request
from vault import OFFLINE

IP = f"{NETWORK}.1"
# The scenarios manage Vault through a second listener, without TLS.
AGENT, VAULT, VAULT_URL = f"{IP}:8500", f"{IP}:8210", f"https://{IP}:8200"
# Seconds of a lease of PostgreSQL's users, and the limit of its renewals.
LEASE, LEASE_MAX = 9, 21
PASSWORD = '{{ (secret "two/app").Data.data.password }}'
USER = '{{ with secret "database/creds/app" }}{{ .Data.username }}:{{ .Data.password }}{{ end }}'


class VaultTemplateScenarios:
    def __init__(self, machine: Machine) -> None:
        self.machine, self.folder = machine, machine.folder
        self.secrets = {"first-hunter", "second-hunter", "third-hunter"}
        self.start_vault()
        self.start_postgres()
        self.block = {
            "address": VAULT_URL,
            "token": self.token(),
            "ssl": {"ca_cert": self.authority, "cert": self.cert, "key": self.key, "server_name": "localhost"},
            "default_lease_duration": "2s",
            "retry": {"max_backoff": "1s"},
        }
        self.config = self.folder / "agent.json"
        self.config.write_text("{}")
        flags = ["-server", "-bootstrap", f"-bind={IP}", f"-client={IP}", "-log-level=trace"]
        flags += [f"-data-dir={self.folder / 'data'}", f"-config-file={self.config}"]
        self.agent = Program(machine, "agent", [os.environ["MUSTER_BINARY"], "agent", *flags])
        eventually("a leader", lambda: call(AGENT, "GET", "/v1/status/leader"))

    def start_vault(self) -> None:
        for words in ("ca create", "cert create -server"):
            self.run(os.environ["MUSTER_BINARY"], "tls", *words.split()).check_returncode()
        patterns = ("*-ca.pem", "*-0.pem", "*-0-key.pem")
        self.authority, self.cert, self.key = (str(next(self.folder.glob(pattern))) for pattern in patterns)
        secure = {"address": f"{IP}:8200", "tls_cert_file": self.cert, "tls_key_file": self.key}
        secure |= {"tls_require_and_verify_client_cert": True, "tls_client_ca_file": self.authority}
        settings = {
            "storage": {"file": {"path": str(self.folder / "vault")}},
            "listener": [{"tcp": secure}, {"tcp": {"address": VAULT, "tls_disable": True}}],
            "disable_mlock": True,
        }
        file = self.folder / "vault.json"
        file.write_text(json.dumps(settings))
        self.vault = Program(self.machine, "vault", ["vault", "server", f"-config={file}"], OFFLINE)
        eventually("Vault listens", lambda: request(VAULT, "GET", "/v1/sys/health"))
        self.keys = call(VAULT, "PUT", "/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.unseal()
        for path, kind in {"one": "kv", "two": "kv-v2", "pki": "pki", "database": "database"}.items():
            self.write(f"sys/mounts/{path}", type=kind)
        rules = 'path "*" { capabilities = ["read", "list", "create", "update"] }\n'
        self.write("sys/policies/acl/app", policy=rules + 'path "one/private" { capabilities = ["deny"] }')
        self.write("pki/root/generate/internal", common_name="root", key_type="ec", ttl="24h")
        self.write("pki/roles/web", allowed_domains="test", allow_subdomains=True, key_type="ec", ttl="1h")
        self.write("one/app", password="first-hunter", id=12345678901)
        eventually("the engine is ready", lambda: self.write("two/data/app", data={"password": "first-hunter"}))

    def start_postgres(self) -> None:
        # PostgreSQL refuses to run as root.
        wrap = ["unshare", "--map-user=nobody", f"--map-group={os.getgid()}", "--pid", "--mount-proc", "--kill-child"]
        (self.folder / "password").write_text("admin")
        self.run(*wrap, *"initdb --no-sync -U admin --auth=scram-sha-256 --pwfile=password pg".split()).check_returncode()
        (self.folder / "pg/pg_hba.conf").write_text("host all all 127.0.0.0/8 scram-sha-256")
        Program(self.machine, "postgres", [*wrap, "postgres", "-D", self.folder / "pg", "-F", "-h", IP, "-k", ""])
        eventually("PostgreSQL runs", lambda: self.logs_in("admin:admin"))
        url = f"postgresql://admin:admin@{IP}/postgres"
        self.write("database/config/pg", plugin_name="postgresql-database-plugin", connection_url=url, allowed_roles="*")
        create = """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"""
        self.write("database/roles/app", db_name="pg", creation_statements=create, default_ttl=LEASE, max_ttl=LEASE_MAX)
        self.write("database/roles/long", db_name="pg", creation_statements=create, default_ttl="1h")

    def run(self, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": os.environ["PATH"], **variables}
        return subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True, timeout=PATIENCE)

    def logs_in(self, user: str) -> bool:
        return self.run("psql", "-w", f"postgresql://{user}@{IP}/postgres", "-c", "SELECT 1").returncode == 0

    def write(self, path: str, **body: Any) -> Any:
        return call(VAULT, "PUT", f"/v1/{path}", body, {"X-Vault-Token": self.keys["root_token"]})

    def unseal(self) -> None:
        eventually("Vault is unsealed", lambda: self.write("sys/unseal", key=self.keys["keys"][0]))

    def token(self, ttl: str = "1h") -> str:
        token = self.write("auth/token/create", policies=["app"], ttl=ttl)["auth"]["client_token"]
        self.secrets.add(token)
        return token

    def load(self, templates: dict[str, str], **vault: Any) -> None:
        """Gives the agent templates by the names of their files. Each command prints its file."""
        blocks = [
            {"contents": text, "destination": str(self.folder / name), "command": f"cat {self.folder / name}"}
            for name, text in templates.items()
        ]
        self.config.write_text(json.dumps({"template": blocks, "vault": self.block | vault}))
        call(AGENT, "PUT", "/v1/agent/reload")

    def file(self, name: str) -> str:
        return eventually(f"{name} exists", (self.folder / name).read_text)

    def expect(self, name: str, state: str = "current", error: str = "", content: str | None = None) -> None:
        def is_met() -> bool:
            statuses = call(AGENT, "GET", "/v1/agent/templates")
            if any(secret in json.dumps(statuses) for secret in self.secrets):
                raise RuntimeError(f"a secret is in {statuses}")
            own = [status for status in statuses if status["Destination"] == str(self.folder / name)]
            assert own and own[0]["State"] == state and error in own[0]["Error"], own
            assert content is None or self.file(name) == content, self.file(name)
            return True

        eventually(f"{name} is {state}", is_met)

    def test_templates_read_list_and_write_both_versions_of_the_key_value_engine(self) -> None:
        source = """{{ with secret "one/app" }}{{ .Data.id }}{{ end }} {{ secrets "one/none" }}
            {{- range secrets "two/" }} {{ . }}={{ (secret (print "two/" .)).Data.data.password }}{{ end }}
            {{- " " }}{{ (secret "two/data/app?version=1").Data.data.password }}"""
        self.load({"kv": source})
        self.expect("kv", content="12345678901 [] app=first-hunter first-hunter")
        self.write("two/data/app", data={"password": "second-hunter"})
        self.expect("kv", content="12345678901 [] app=second-hunter first-hunter")
        writes = """{{ $_ := secret "one/new" "a=1" }}{{ $_ := secret "two/new" "a = b=c" }}"""
        self.load({"writes": writes, "kv": """{{ (secret "one/new").Data }} {{ (secret "two/new").Data.data }}"""})
        self.expect("kv", content="map[a:1] map[a:b=c]")

    def test_templates_say_why_they_have_no_secret(self) -> None:
        cases = {
            "missing": ('secret "two/none"', "waiting", "secret(two/none): the secret does not exist"),
            "unmounted": ('secrets "none"', "waiting", "no handler for route"),
            "denied": ('secret "one/private"', "failed", "permission denied"),
            "invalid": ('pkiCert "pki/issue/web" "common_name=third-hunter"', "failed", "not allowed by this role"),
            "quoting": ('(secret "one/app").Data.password | parseInt', "failed", "the cause is hidden"),
        }
        self.load({name: "{{ " + case[0] + " }}" for name, case in cases.items()})
        for name, (_, state, error) in cases.items():
            self.expect(name, state, error)
            assert not (self.folder / name).exists()

    def test_template_render_uses_the_variables_of_vault(self) -> None:
        (self.folder / "a.tpl").write_text(PASSWORD)
        command = [os.environ["MUSTER_BINARY"], "template", "render", f"-http-addr={AGENT}", "a.tpl"]
        common = {"VAULT_ADDR": VAULT_URL, "VAULT_TOKEN": self.token(), "VAULT_TLS_SERVER_NAME": "localhost"}
        common |= {"VAULT_CLIENT_CERT": self.cert, "VAULT_CLIENT_KEY": self.key}
        for variables in (
            {"VAULT_CACERT": self.authority},
            {"VAULT_CACERT_BYTES": (self.folder / self.authority).read_text()},
            {"VAULT_SKIP_VERIFY": "1"},
            {"VAULT_ADDR": f"http://{VAULT}"},
        ):
            done = self.run(*command, **common | variables)
            assert done.stdout == "second-hunter", done
        assert "certificate" in self.run(*command, **common).stderr
        assert "set vault.address or VAULT_ADDR" in self.run(*command).stderr

    def render(self, source: str, *flags: str, vault: str = VAULT) -> subprocess.CompletedProcess[str]:
        """Renders a template where no agent listens."""
        (self.folder / "b.tpl").write_text(source)
        command = [os.environ["MUSTER_BINARY"], "template", "render", f"-http-addr={IP}:1", *flags, "b.tpl"]
        return self.run(*command, VAULT_ADDR=f"http://{vault}", VAULT_TOKEN=self.token())

    def test_templates_print_numbers_as_vault_has_them_and_need_no_agent(self) -> None:
        self.write("one/numbers", port=5432, f=2500000.5)
        source = '{{ with (secret "one/numbers").Data }}{{ printf "db:%s %q" .port .port }} {{ .f }} {{ eq .port "5432" }}'
        done = self.render(source + " {{ toJSON . }}{{ end }}")
        assert done.stdout == 'db:5432 "5432" 2500000.5 true {"f":2500000.5,"port":5432}', done

    def test_template_render_shows_the_cause_of_a_mistake_if_it_prints_secrets(self) -> None:
        done = self.render('{{ with secret "one/app" }}{{ .data.password }}{{ end }}', "-dry")
        assert done.returncode == 1 and "data" in done.stderr and "hidden" not in done.stderr, done

    def test_template_render_waits_for_a_vault_that_asks_for_patience(self) -> None:
        refusals = [412, 429, 500, 502, 503]

        class Standby(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                status, body = request(VAULT, "GET", self.path, headers={"X-Vault-Token": self.headers["X-Vault-Token"]})
                self.send_response(refusals.pop(0) if refusals and self.path == "/v1/one/app" else status)
                self.end_headers()
                self.wfile.write(json.dumps(body).encode())

            def log_message(self, *_: Any) -> None:
                pass

        with ThreadingHTTPServer((IP, 8211), Standby) as standby:
            Thread(target=standby.serve_forever, daemon=True).start()
            done = self.render('{{ (secret "one/app").Data.id }}', "-wait=30s", vault=f"{IP}:8211")
            standby.shutdown()
        assert done.stdout == "12345678901" and not refusals, done

    def test_templates_fail_when_their_token_ends_before_their_lease(self) -> None:
        token = self.write("auth/token/create", policies=["app"], ttl="3s", explicit_max_ttl="7s")["auth"]["client_token"]
        self.load({"ending": USER.replace("app", "long")}, token=token)
        self.expect("ending")
        self.expect("ending", "failed", "permission denied")

    def test_templates_renew_token_and_lease_and_replace_a_user_before_it_ends(self) -> None:
        token = self.token(ttl=f"{LEASE}s")
        self.load({"ready": PASSWORD}, token=token)
        eventually("a renewal", lambda: "last_renewal" in self.write("auth/token/lookup", token=token)["data"])
        self.load({"user": USER}, token=token)
        first, start = self.file("user"), time.monotonic()
        self.secrets.add(first.split(":")[1])
        self.load({"user": USER, "same": USER}, token=token)
        self.expect("same", content=first)
        while self.logs_in(first):
            last = self.file("user")
            assert last == first or time.monotonic() - start > LEASE, "the lease was not renewed"
            assert time.monotonic() - start < PATIENCE, "the user never ends"
            time.sleep(0.3)
        assert last != first and self.logs_in(last), "no new user before the old one has ended"

    def test_templates_follow_the_file_of_the_token(self) -> None:
        sink, old = self.folder / "sink", self.token()
        sink.write_text(f"{old}\n")
        self.load({}, vault_agent_token_file=str(sink))
        self.load({"long": USER.replace("app", "long")}, vault_agent_token_file=str(sink))
        first = self.file("long")
        sink.write_text(self.token())
        eventually("a user of the new token", lambda: self.file("long") != first)
        self.write("auth/token/revoke", token=old)
        eventually("the old user ends with its token", lambda: not self.logs_in(first))
        assert self.logs_in(self.file("long"))

    def test_templates_unwrap_a_token_and_log_in_with_a_service_account(self) -> None:
        name = '{{ (secret "auth/token/lookup-self").Data.display_name }}'
        headers = {"X-Vault-Token": self.keys["root_token"], "X-Vault-Wrap-TTL": "5m"}
        wrapped = call(VAULT, "PUT", "/v1/auth/token/create", {"policies": ["app"], "display_name": "inner"}, headers)
        for file in ("unwrapped", "reloaded"):
            self.load({file: name}, token=json.dumps(wrapped["wrap_info"]), unwrap_token=True)
            self.expect(file, content="token-inner")
        # The method `jwt` has the login of the method `kubernetes`, and needs no cluster.
        self.write("sys/mounts/transit", type="transit")
        public = self.write("transit/keys/jwt", type="ecdsa-p256")["data"]["keys"]["1"]["public_key"]
        self.write("sys/auth/kubernetes", type="jwt")
        self.write("auth/kubernetes/config", jwt_validation_pubkeys=[public])
        role = {"role_type": "jwt", "user_claim": "sub", "bound_subject": "pod", "token_ttl": 6, "token_max_ttl": 9}
        self.write("auth/kubernetes/role/web", **role)
        parts = ({"alg": "ES256"}, {"sub": "pod", "iat": int(time.time()), "exp": int(time.time()) + 600})
        signed = b".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=") for part in parts)
        answer = self.write("transit/sign/jwt", input=base64.b64encode(signed).decode(), marshaling_algorithm="jws")
        jwt = f"{signed.decode()}.{answer['data']['signature'].split(':')[2]}"
        templates = {"pod": name, "accessor": name.replace("display_name", "accessor")}
        self.load({})
        self.load(templates, token="", k8s_auth_role_name="web", k8s_service_account_token=jwt)
        self.expect("pod", content="kubernetes-pod")
        first = self.file("accessor")
        eventually("a second login", lambda: self.file("accessor") != first)

    def test_templates_keep_a_certificate_across_a_restart_and_replace_it_in_time(self) -> None:
        source = '{{ with pkiCert "pki/issue/web" "common_name=a.test" "ip_sans=127.0.0.1" "ttl=1h" }}'
        source += "{{ .Cert }}{{ .CA }}{{ .Key }}{{ .CAChain }}{{ end }}"
        self.load({"cert": source, "short": source.replace("1h", "10s")}, lease_renewal_threshold=0.3)
        first, short, start = self.file("cert"), self.file("short"), time.monotonic()
        eventually("a new certificate", lambda: self.file("short") != short)
        assert time.monotonic() - start < 10
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(self.folder / "cert")
        self.agent.kill()
        self.agent.start()
        self.expect("cert", content=first)

    def test_templates_keep_their_files_while_vault_is_sealed_or_down(self) -> None:
        self.load({"mixed": PASSWORD + ' {{ keyOrDefault "n" "0" }}'})
        self.expect("mixed", content="second-hunter 0")
        self.write("sys/seal")
        self.expect("mixed", "waiting", "Vault is sealed", "second-hunter 0")
        self.vault.kill()
        call(AGENT, "PUT", "/v1/kv/n", 1)
        self.expect("mixed", "waiting", "cannot reach Vault", "second-hunter 1")
        self.agent.kill()
        self.agent.start()
        self.expect("mixed", "waiting", "cannot reach Vault", "second-hunter 1")
        self.vault.start()
        self.unseal()
        eventually("Vault takes writes", lambda: self.write("two/data/app", data={"password": "third-hunter"}))
        self.expect("mixed", content="third-hunter 1")

    def test_templates_leave_no_secret_in_the_log_or_on_disk(self) -> None:
        files = [self.agent.log, *(file for file in (self.folder / "data").rglob("*") if file.is_file())]
        places = {file: file.read_bytes() for file in files}
        places["settings"] = json.dumps(call(AGENT, "GET", "/v1/agent/self")).encode()
        for place, content in places.items():
            assert not any(secret.encode() in content for secret in self.secrets), place
