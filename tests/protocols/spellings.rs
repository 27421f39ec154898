//! IP addresses in brackets, or in another spelling than the plain one.

use serde_json::{Value, json};
use support::dns::short;
use support::eventually;

use crate::harness::{DevAgent, PortClient};
use crate::polaris::client::PolarisClient;
use crate::xds::client::{XdsClient, ports};

const PORTS: &str = "ports { nacos = 8848, eureka = 8761, polaris = 8091, xds = 8502 }";
const WRITTEN: &str = "[2001:db8:0:0:0:0:0:8]";
const PLAIN: &str = "2001:db8::8";

/// Registers an instance on port 80 with the address [`WRITTEN`]. Its service is named like the protocol.
fn register(agent: &DevAgent, protocol: &str) {
    match protocol {
        "nacos" => {
            let ip = "%5B2001:db8:0:0:0:0:0:8%5D";
            let path = format!("/nacos/v1/ns/instance?serviceName=nacos&port=80&ip={ip}");
            PortClient::of(agent, 8848).ok("POST", &path, "");
        }
        "eureka" => {
            let record = json!({"instance": {
                "instanceId": "six", "app": "EUREKA", "hostName": "six", "ipAddr": WRITTEN, "status": "UP",
                "port": {"$": 80, "@enabled": "true"}, "dataCenterInfo": {"name": "MyOwn"},
            }});
            let answer = eureka(agent).send("POST", "/eureka/apps/EUREKA", record.to_string());
            assert_eq!(answer.status, 204, "{}", answer.text());
        }
        _ => {
            let service = json!({"Name": protocol, "Address": WRITTEN, "Port": 80});
            agent.put("/v1/agent/service/register", service.to_string());
        }
    }
}

fn eureka(agent: &DevAgent) -> PortClient {
    let json = "application/json";
    PortClient::of(agent, 8761).with("Accept", json).with("Content-Type", json)
}

/// Returns the address that a protocol shows for the only instance of a service.
fn address(agent: &DevAgent, protocol: &str, service: &str) -> Result<String, String> {
    let (answer, pointer) = match protocol {
        "nacos" => {
            let path = format!("/nacos/v1/ns/instance/list?serviceName={service}");
            (PortClient::of(agent, 8848).get(&path), "/hosts/0/ip")
        }
        "eureka" => (
            eureka(agent).get(&format!("/eureka/apps/{service}")),
            "/application/instance/0/ipAddr",
        ),
        _ => (agent.get(&format!("/v1/health/service/{service}")), "/0/Service/Address"),
    };
    let body = answer.try_json()?;
    body.pointer(pointer).and_then(Value::as_str).map(str::to_owned).ok_or_else(|| answer.text())
}

#[test]
fn own_protocol_gets_an_address_as_written_and_all_others_in_the_plain_spelling() {
    let agent = DevAgent::start(PORTS);
    let protocols = ["nacos", "eureka", "agent"];
    for service in protocols {
        register(&agent, service);
        for protocol in protocols {
            let found = eventually("the instance is listed", || address(&agent, protocol, service));
            let wanted = if protocol == service { WRITTEN } else { PLAIN };
            assert_eq!(found, wanted, "{service} through {protocol}");
        }

        let name = format!("{service}.service.consul");
        assert_eq!(short(&agent.ip, &[&name, "AAAA"]), [PLAIN]);
        let target = "20010db8000000000000000000000008.addr.dc1.consul.";
        assert_eq!(short(&agent.ip, &[&name, "SRV"]), [format!("1 1 80 {target}")]);

        PolarisClient::of(&agent).expect_hosts(service, PLAIN);
        assert_eq!(ports(&XdsClient::following(&agent, service, &[]).response()), "80");
    }

    let filter = "filter=Service.Address==%222001:db8::8%22";
    let found = agent.json(&format!("/v1/health/service/nacos?{filter}"));
    assert_eq!(found[0]["Node"]["Address"], PLAIN, "{found}");
}
