//! Agents that are stopped with SIGTERM and started again.

use super::*;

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
