"""Records the results of Go and of the consul-template in Nomad. `scripts/compare-templates` starts this."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from http.client import HTTPConnection
from pathlib import Path

from support import Agent, Machine, Program, call, eventually

FOLDER = Path("agent/template/comparison")
# Nomad's errors name a line but no template, so each template begins this many lines after the last one.
LINES = 10


def record(name, program, render_all):
    """Rewrites a file of cases with the results that `render_all` returns for its templates."""
    lines = [line for line in (FOLDER / name).read_text().splitlines() if not line.startswith(("=> ", "# Recorded"))]
    sources = [line.replace("⏎", "\n") for line in lines if not line.startswith("#")]
    results = iter(render_all(sources))
    text = f"# Recorded with {program}\n"
    for line in lines:
        result = "" if line.startswith("#") else f"=> {json.dumps(next(results), ensure_ascii=False)}\n"
        text += f"{line}\n{result}"
    (FOLDER / name).write_text(text)
    print(f"{name}: {len(sources)} templates", flush=True)


def render_with_go(sources):
    command = ["go", "run", FOLDER / "go.go"]
    return json.loads(subprocess.run(command, input=json.dumps(sources), stdout=subprocess.PIPE, text=True, check=True).stdout)


class Nomad:
    """A server and client of Nomad, which renders templates with the data of an agent."""

    def __init__(self, machine, agent):
        self.address, self.jobs = f"{agent.ip}:4646", 0
        # Nomad creates further folders next to that for its data.
        self.data = machine.folder / "nomad/data"
        self.data.parent.mkdir()
        settings = machine.folder / "nomad.hcl"
        # Nomad must not look for updates, for clouds, or for other programs on this machine.
        settings.write_text(f"""
            data_dir = "{self.data}"
            bind_addr = "{agent.ip}"
            disable_update_check = true
            advertise {{ http = "{agent.ip}", rpc = "{agent.ip}", serf = "{agent.ip}" }}
            server {{ enabled = true, bootstrap_expect = 1 }}
            client {{
              enabled = true
              servers = ["{agent.ip}"]
              network_interface = "lo"
              cpu_total_compute = 10000
              options {{
                "fingerprint.allowlist" = "arch,consul,cpu,host,memory,network,nomad,signal,storage"
                "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce"
                "driver.allowlist" = "raw_exec"
              }}
              template {{ function_denylist = ["plugin", "writeToFile"] }}
            }}
            plugin "raw_exec" {{ config {{ enabled = true }} }}
            consul {{
              address = "{agent.address}"
              auto_advertise = false
              server_auto_join = false
              client_auto_join = false
            }}
        """)
        command = [shutil.which("nomad"), "agent", f"-config={settings}"]
        if os.geteuid() == 0:
            # As root, Nomad would create mounts and control groups.
            os.chown(self.data.parent, 65534, 65534)
            command = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", *command]
        Program(machine, "nomad", command, {"CHECKPOINT_DISABLE": "1"})
        eventually("Nomad is ready", lambda: [it for it in call(self.address, "GET", "/v1/nodes") if it["Status"] == "ready"])

    def render_all(self, sources):
        """Runs a job with all templates. A template that fails ends the job, so it is run again without."""
        results = {}
        while len(results) < len(sources):
            allocation = self.run({i: source for i, source in enumerate(sources) if i not in results})
            events = " ".join(event["DisplayMessage"] for event in allocation["TaskStates"]["task"]["Events"])
            failure = re.search(r"(parse|execute): template: :(\d+)", events)
            if failure:
                results[(int(failure[2]) - 1) // LINES] = {"error": "parse" if failure[1] == "parse" else "run"}
                continue
            files = self.data / "alloc" / allocation["ID"] / "task/local"
            assert "Template failed" not in events, events
            results.update({i: (files / str(i)).read_text() for i in range(len(sources)) if i not in results})
        return [results[i] for i in range(len(sources))]

    def run(self, sources):
        """Runs a job with these templates, and returns its allocation once it has ended."""
        self.jobs += 1
        name = f"job{self.jobs}"
        templates = [
            {"EmbeddedTmpl": "{{/*" + "\n" * (i * LINES) + "*/}}" + source, "DestPath": f"local/{i}"}
            for i, source in sources.items()
        ]
        task = {"Name": "task", "Driver": "raw_exec", "Config": {"command": "/bin/true"}, "Env": {"COLOUR": "green"},
                "Templates": templates, "LogConfig": {"Disabled": True}}
        once = {"RestartPolicy": {"Attempts": 0}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
        job = {"ID": name, "Type": "batch", "TaskGroups": [{"Name": "group", "Tasks": [task], **once}]}
        call(self.address, "POST", "/v1/jobs", {"Job": job})

        def ended():
            allocations = call(self.address, "GET", f"/v1/job/{name}/allocations")
            return [it for it in allocations if it["ClientStatus"] in ("complete", "failed")]

        return eventually(f"{name} has ended", ended)[0]


def fill(agent):
    data = json.loads((FOLDER / "data.json").read_text())
    for key, value in data["Keys"].items():
        connection = HTTPConnection(agent.address)
        connection.request("PUT", f"/v1/kv/{key}", value)
        assert connection.getresponse().status == 200, key
    for registration in data["Registrations"]:
        agent.put("/v1/catalog/register", registration)


def first_line(*command):
    return subprocess.check_output(command, text=True, env={**os.environ, "CHECKPOINT_DISABLE": "1"}).splitlines()[0]


# Exit through the `with` below, which stops the programs.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
record("go.txt", first_line("go", "version").split()[2], render_with_go)
folder = Path(tempfile.mkdtemp(prefix="compare-templates-"))
folder.chmod(0o755)
print(f"Logs until the end: {folder}", flush=True)
with Machine(folder / "run") as machine:
    agent = Agent(machine, 1)
    fill(agent)
    nomad = Nomad(machine, agent)
    for name in ("consul-template.txt", "consul-template-data.txt"):
        record(name, first_line("nomad", "version"), nomad.render_all)
shutil.rmtree(folder)
