//! The bodies of the requests that a Spring application sends to Nacos.

use std::net::SocketAddr;

use serde_json::{Value, json};

/// Returns the first message of a connection. With a table of abilities, the server confirms it.
pub(crate) fn setup() -> Value {
    json!({"clientVersion": "Nacos-Java-Client:v2.5.1", "abilityTable": {},
        "labels": {"source": "sdk", "module": "naming"}})
}

pub(crate) fn service_name(service: u64) -> String {
    format!("web-{service}")
}

/// Returns the registration by the client with this number.
pub(crate) fn registration(service: u64, client: u64, weight: u64) -> Value {
    let [.., a, b] = client.to_be_bytes();
    registration_at(service, ([127, 1, a, b], 8080).into(), weight)
}

pub(super) fn registration_at(service: u64, address: SocketAddr, weight: u64) -> Value {
    json!({"namespace": "public", "groupName": "DEFAULT_GROUP",
        "serviceName": service_name(service), "type": "registerInstance", "instance": {
        "ip": address.ip(), "port": address.port(), "weight": weight, "clusterName": "DEFAULT",
        "healthy": true, "enabled": true, "ephemeral": true,
        "metadata": {"preserved.register.source": "SPRING_CLOUD"}}})
}

pub(crate) fn subscription(service: u64) -> Value {
    json!({"namespace": "public", "groupName": "DEFAULT_GROUP", "clusters": "",
        "serviceName": service_name(service), "subscribe": true})
}
