//! Outages with access control.

use super::*;
use crate::harness::{ACL, PortClient, ROOT, ServerAndClient};

#[test]
fn peers_believe_instances_in_other_namespaces() {
    let settings = format!("{ACL} ports {{ nacos = 8848 }}");
    let mut agents = ServerAndClient::start(&settings);
    let reader = agents.another_client(3, &settings);
    admin(&agents.server).put("/v1/namespace", r#"{"Name": "staging"}"#);
    let nacos = PortClient::of(&agents.client, 8848);
    let change = |method, n: u8| {
        let query = format!("serviceName=web&ip=127.0.0.{n}&port=80&namespaceId=staging");
        nacos.ok(
            method,
            &format!("/nacos/v1/ns/instance?{query}&{LASTING}&accessToken={ROOT}"),
            "",
        );
    };
    let listed = || found(&admin(&reader), "/v1/health/service/web?ns=staging");
    change("POST", 1);
    until("127.0.0.1", listed);
    until_stored(&agents, "c2/peer-grants", "staging");
    until_stored(&agents, "c3/peer-grants", "default");

    agents.server.kill();
    change("POST", 2);
    change("DELETE", 1);
    until("127.0.0.2", listed);
}
