"""The foreign program as the only server."""

import itertools
import json
import re
import shutil
import tarfile

import targets
from programs import (
    EMULATOR,
    FOREIGN,
    FOREIGN_FILE,
    NATIVE,
    ROOT,
    WORK,
    Agent,
    ForeignTest,
    Process,
    foreign_path,
    run,
)
from support import PATIENCE, ask_dns, call, eventually, request

ADDRESS = "127.0.0.1:8500"
# The key and the token with which scripts/make-test-data writes the examples.
MASTER_KEY = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE="
MANAGEMENT = "6a1253d2-1785-24fd-91c2-f8e78c745511"


class Alone(ForeignTest):
    def open_example(self, program, folder):
        keys = folder / "master.keys"
        keys.write_text(MASTER_KEY)
        keys.chmod(0o600)
        path = foreign_path if program is FOREIGN else str
        settings = {
            "server": True, "bootstrap": True, "node_name": "data", "data_dir": path(folder / "data"),
            "acl": {"enabled": True, "default_policy": "allow", "tokens": {"initial_management": MANAGEMENT}},
            "appconfig": {"master_key_file": path(keys)},
        }
        server = self.keep(Agent(program, folder, 0, settings))
        eventually(f"a leader; see {server.log}", lambda: server.get("/v1/kv/first?consistent"))
        self.assertEqual(server.get("/v1/kv/first?raw"), "one")
        self.assertEqual(len(server.get("/v1/kv/many/?keys")), 59)
        self.assertEqual(server.get("/v1/agent/service/web-1")["Port"], 8080)
        return server

    def test_data_of_each_release_opens_and_returns_to_this_machine(self):
        for example in sorted((ROOT / "tests/data").iterdir()):
            with self.subTest(example.name):
                folder = self.folder / example.name
                with tarfile.open(example / "data.tar.gz") as archive:
                    archive.extraction_filter = getattr(tarfile, "data_filter", None)
                    archive.extractall(folder)
                shutil.copy(example / "archive.snap", folder)
                server = self.open_example(FOREIGN, folder)
                self.assertEqual(server.get("/v1/kv/last?raw"), "behind-the-archive")
                self.muster("snapshot", "restore", f"-token={MANAGEMENT}", f"{example.name}/archive.snap")
                self.assertEqual(request(ADDRESS, "GET", "/v1/kv/last")[0], 404)
                server.put("/v1/kv/foreign", 1)
                server.kill()
                self.assertTrue(self.open_example(NATIVE, folder).get("/v1/kv/foreign"))
            self.doCleanups()

    def test_data_directory_has_one_agent(self):
        server = self.keep(Agent(FOREIGN, self.folder, 0, {"server": True, "bootstrap": True}))
        server.wait_until_ready()
        self.assertIn("is in use by another process", run(server.command, self.folder, code=1))


class OnWindows(ForeignTest):
    def windows(self, *command, **options):
        return run([*EMULATOR, *command], self.folder, **options)

    def test_batch_file(self):
        shutil.copy(FOREIGN_FILE, self.folder / "muster.exe")
        data = WORK / "java" / "muster" / "data"
        path = foreign_path(data)
        line = f'muster.exe agent -server -ui -bootstrap -client 0.0.0.0 -data-dir="{path}" -bind 127.0.0.1'
        (self.folder / "run-server.bat").write_bytes(f"{line}\r\n".encode())
        batch = self.keep(Process([*EMULATOR, "cmd", "/C", "run-server.bat"], self.folder / "batch.log"))
        self.addCleanup(self.muster, "leave", code=None)
        eventually(f"a write; see {batch.log}", lambda: call(ADDRESS, "PUT", "/v1/kv/a", 1))
        self.assertIn("<html", call(ADDRESS, "GET", "/ui/"))
        eventually("DNS", lambda: ask_dns("127.0.0.1", "consul.service.consul", 1)[1])
        self.assertTrue((data / "node-id").exists())
        self.muster("leave")
        batch.process.wait(PATIENCE)

    def test_checks_with_a_host_name_lose_no_memory(self):
        clients = []
        port = targets.counting(type(self), clients).split(":")[1]
        # Checks of the same name would share a lookup, and so its thread.
        spellings = itertools.product(*zip("localhost", "LOCALHOST", strict=True))
        hosts = ["".join(letters) for letters in itertools.islice(spellings, 50)]
        checks = [{"name": f"c{n}", "tcp": f"{host}:{port}", "interval": "1s"} for n, host in enumerate(hosts)]
        server = self.keep(Agent(FOREIGN, self.folder, 0, {"server": True, "bootstrap": True, "checks": checks}))
        server.wait_until_ready()

        def resident_after(runs):
            wanted = len(clients) + runs
            eventually(f"{runs} runs", lambda: len(clients) >= wanted, 3 * PATIENCE)
            metrics = server.get("/v1/agent/metrics?format=prometheus")
            return float(re.search(r"^\w*process_resident_memory_bytes (\S+)", metrics, re.MULTILINE)[1])

        before = resident_after(500)
        self.assertGreater(before, 0)
        self.assertLess(resident_after(1000) - before, 8 << 20)

    def test_output_of_a_check_is_read_in_the_code_page(self):
        # The code pages 437 and 850 of western systems have the same byte for this letter.
        (self.folder / "output.txt").write_bytes("café".encode("cp437"))
        check = {"name": "a", "args": ["cmd", "/C", "type output.txt"], "interval": "1s"}
        settings = {"server": True, "bootstrap": True, "enable_local_script_checks": True, "check": check}
        server = self.keep(Agent(FOREIGN, self.folder, 0, settings))
        self.assertEqual(eventually("a run", lambda: server.get("/v1/agent/checks")["a"]["Output"]), "café")

    def test_what_windows_lacks_is_refused_at_the_start(self):
        for settings, text in [
            ({"addresses": {"http": "unix:///muster.sock"}}, "Unix sockets are not supported on Windows"),
            ({"telemetry": {"dogstatsd_addr": "unix:///a.sock"}}, "Unix sockets are not supported on Windows"),
            ({"enable_syslog": True}, "syslog is not supported on Windows; use log_file"),
        ]:
            (self.folder / "a.json").write_text(json.dumps(settings))
            self.assertIn(text, self.muster("agent", "-dev", "-config-file=a.json", code=1))
        # No mistake in a template prevents the start.
        template = {"contents": "a", "destination": "a", "user": "0"}
        (self.folder / "a.json").write_text(json.dumps({"data_dir": "data", "template": [template]}))
        self.assertIn("cannot be set on Windows", self.muster("validate", "a.json", code=1))
        refusal = self.muster("members", "-http-addr=unix:///muster.sock", code=1)
        self.assertIn("Unix sockets are not supported on Windows", refusal)

    def test_service_starts_checks_services_and_stops(self):
        name, log = "muster-test", self.folder / "service.log"
        shutil.copy(FOREIGN_FILE, self.folder / "muster.exe")
        own = foreign_path(self.folder)
        line = rf"{own}\muster.exe agent -server -bootstrap -bind=127.0.0.1 -data-dir={own}\data"
        line += f" -log-file={foreign_path(log)}"
        self.windows("sc", "create", name, "binPath=", line)
        self.addCleanup(self.windows, "sc", "delete", name)
        self.addCleanup(self.windows, "sc", "stop", name, code=None)
        self.windows("sc", "start", name)
        eventually("a write", lambda: call(ADDRESS, "PUT", "/v1/kv/a", 1))
        for service, status, text in [(name, "passing", "is healthy"), ("missing", "critical", "cannot be queried")]:
            call(ADDRESS, "PUT", "/v1/agent/check/register", {"Name": service, "OSService": service, "Interval": "1s"})

            def result(service=service, text=text):
                check = call(ADDRESS, "GET", "/v1/agent/checks")[service]
                return text in check["Output"] and check["Status"]

            self.assertEqual(eventually(f"the check of {service}", result), status)
        self.windows("net", "stop", name)
        eventually("an orderly stop", lambda: "Exit code" in log.read_text("utf-8"))
