//! Agents that are stopped with SIGTERM and started again.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use support::processor_waits;
use support::thread;

use super::*;
use crate::harness::PortClient;

#[test]
fn agent_that_has_left_keeps_its_templates_and_returns_without_servers() {
    let mut agents = ServerAndClient::start("log_level = \"info\"");
    let [file, history] = ["web.txt", "history"].map(|name| agents.dir.path().join(name));
    let template = format!(
        r#"template {{ destination = {file:?}, command = "cat {} >> {}"
            contents = "[{{{{range service `web`}}}}{{{{.ID}}}}{{{{end}}}}]" }}"#,
        file.display(),
        history.display()
    );
    let mut owner = agents.another_client(3, &template);
    let written = || std::fs::read_to_string(&history).unwrap_or_default();
    until("[]", written);
    register(&admin(&owner), 1);
    until("[][web1]", written);
    restart(&mut owner);
    owner.wait_for_members(PATIENCE, 1, &["c2", "c3", "s1"]);
    register(&admin(&owner), 2);
    until("[][web1][web1web2]", written);

    agents.server.kill();
    restart(&mut owner);
    register(&admin(&owner), 3);
    until("127.0.0.1 127.0.0.2 127.0.0.3", || found(&admin(&agents.client), WEB));
    until("[][web1][web1web2][web1web2web3]", written);
}

#[test]
fn agent_that_has_left_does_not_wait_for_silent_servers() {
    let agents = ServerAndClient::start("log_level = \"info\"");
    let mut owner = agents.another_client(3, "log_level = \"info\"");
    owner.wait_for_members(PATIENCE, 1, &["c2", "c3", "s1"]);
    agents.server.signal(libc::SIGSTOP);
    restart(&mut owner);

    // The attempt to reach the server takes 10 s.
    processor_waits::within(std::time::Duration::from_secs(8), || {
        until("true", || text(&admin(&owner), "/v1/agent/members").contains("c2").to_string());
    });
}

#[test]
fn restart_with_the_settings_of_the_package_changes_no_answer() {
    let packaged = include_str!("../../../packaging/muster.hcl").lines();
    let settings: Vec<&str> = packaged.filter(|line| line.contains("leave_on_")).collect();
    let mut agents = ServerAndClient::start(&settings.join("\n"));
    let page = TcpListener::bind((agents.client.ip.as_str(), 0)).expect("a port");
    let url = format!("http://{}/", page.local_addr().expect("an address"));
    // The health page reports once that the agent was gone.
    let serving = thread(move || {
        for status in [200, 503, 200] {
            let (mut stream, _) = page.accept().expect("a probe");
            assert!(stream.read(&mut [0; 4_096]).expect("a request") > 0);
            let response =
                format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
            stream.write_all(response.as_bytes()).expect("sent");
        }
    });
    let service =
        json!({"Name": "web", "Address": "127.0.0.1", "Check": {"HTTP": url, "Interval": "1000h"}});
    agents.client.put("/v1/agent/service/register", service.to_string());
    until("127.0.0.1", || found(&admin(&agents.server), WEB));
    let checks = || agents.server.json("/v1/health/checks/web");
    let before = checks();
    restart(&mut agents.client);
    until("true", || serving.is_finished().to_string());
    assert_eq!(checks(), before);
}

#[test]
fn instances_that_were_replaced_without_servers_stay_replaced() {
    let mut agents = ServerAndClient::start("ports { nacos = 8848 }");
    let (nacos, api) = (PortClient::of(&agents.client, 8848), admin(&agents.client));
    let change = |method, n: u8| {
        let query = format!("serviceName=web&ip=127.0.0.{n}&port=80&{LASTING}");
        nacos.ok(method, &format!("/nacos/v1/ns/instance?{query}"), "");
    };
    change("POST", 1);
    until("127.0.0.1", || found(&api, WEB));
    agents.server.kill();
    change("POST", 2);
    change("DELETE", 1);
    restart(&mut agents.client);
    until("127.0.0.2", || found(&api, WEB));
    agents.server.start();
    until("127.0.0.2", || found(&api, &format!("{WEB}&consistent")));
}

#[test]
fn first_answers_of_a_restarted_reader_have_the_changes_of_the_outage() {
    let mut agents = ServerAndClient::start("ports { eureka = 8761 }");
    let owner = agents.another_client(3, "log_level = \"info\"");
    let (api, eureka) = (admin(&agents.client), PortClient::of(&agents.client, 8761));
    let listed = |text: String| ["127.0.0.1", "127.0.0.2"].map(|it| u8::from(text.contains(it)));
    let answers = || {
        let texts = [
            eureka.get("/eureka/apps").text(),
            found(&api, "/v1/health/service/web"),
            text(&api, "/v1/catalog/node/c3"),
        ];
        format!("{:?}", texts.map(listed))
    };
    register(&admin(&owner), 1);
    until("127.0.0.1", || found(&api, WEB));
    until("[[1, 0], [1, 0], [1, 0]]", answers);
    agents.server.kill();
    register(&admin(&owner), 2);
    owner.put("/v1/agent/service/deregister/web1", "");
    until("[[0, 1], [0, 1], [0, 1]]", answers);
    // Only the disk can tell.
    agents.client.signal(libc::SIGTERM);
    agents.client.wait(PATIENCE);
    owner.signal(libc::SIGSTOP);
    agents.client.start();
    eventually("the ports", || http(&eureka.address, "GET", "/", b""));
    assert_eq!(answers(), "[[0, 1], [0, 1], [0, 1]]");
}

#[test]
fn certificate_of_a_service_outlasts_a_restart_without_servers() {
    let mut agents = ServerAndClient::start(crate::harness::ACL);
    let (api, path) = (admin(&agents.client), "/v1/agent/connect/ca/leaf/web");
    let before = api.ok("GET", path, "");
    agents.server.kill();
    restart(&mut agents.client);
    assert_eq!(api.ok("GET", path, ""), before);
    assert_eq!(agents.client.get(path).status, 403);
}

#[test]
fn first_fetch_of_eureka_in_an_outage_has_the_instances_of_peers() {
    let mut agents = ServerAndClient::start("ports { eureka = 8761 }");
    let owner = agents.another_client(3, "log_level = \"info\"");
    register(&admin(&owner), 1);
    agents.client.wait_for_members(PATIENCE, 1, &["c2", "c3", "s1"]);
    agents.server.kill();
    until_mode(&agents.client, "peers");
    let fetched = PortClient::of(&agents.client, 8761).ok("GET", "/eureka/apps/", "").text();
    assert!(fetched.contains("127.0.0.1"), "{fetched}");
}
