"""The files that the web UI shows on the page "Connect an application", made with the page's own functions."""

import json
from pathlib import Path

from init_cluster import InitCluster

SAMPLES = Path(__file__).parents[2] / "agent/ui/js/pages/connect/samples.js"
SPRING_NACOS, DUBBO, APOLLO = "Spring Cloud Alibaba (Nacos)", "Dubbo (Nacos)", "Apollo"
PRINT_FILES = """
const { KINDS, portFor, serverHosts, textsOf } = await import(process.argv[1]);
const { title, app, ports, peers, balancer } = JSON.parse(process.argv[2]);
const sample = KINDS.flatMap((kind) => kind.samples).find((one) => one.title === title);
const port = portFor(sample, ports, true);
const hosts = balancer ? [balancer] : serverHosts(port, peers);
console.log(JSON.stringify(textsOf(sample, { app, namespace: 'shop', port, needsToken: true, hosts })));
"""


def sample_files(cluster: InitCluster, title: str, app: str, balancer: str = "") -> dict[str, str]:
    """Returns the texts by their names, as the first running server shows them for the namespace `shop`."""
    server = next(server for server in cluster.servers if server.process.poll() is None)
    asked = {"title": title, "app": app, "balancer": balancer}
    asked |= {"ports": server.get("/v1/internal/ui/ports?ns=shop"), "peers": server.get("/v1/status/peers")}
    return dict(json.loads(cluster.run("node", "--input-type=module", "--eval", PRINT_FILES, SAMPLES, json.dumps(asked))))
