//! Configuration files through a client agent, with access control, and while no server runs.

use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;
use support::appconfig::AppClient;
use support::{Muster, Network, PATIENCE, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";
const MASTER_KEY: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const SECRET: &str = "the password of the database";

#[test]
fn an_agent_serves_its_files_without_servers_also_after_its_restart() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let write = |name: &str, text: String| {
        let path = dir.path().join(name);
        std::fs::write(&path, text).expect("written");
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).expect("set");
        path.display().to_string()
    };
    let acl = json!({"enabled": true, "default_policy": "deny", "tokens": {"agent": ROOT}});
    let common = json!({"acl": acl, "leave_on_terminate": false,
        "performance": {"rpc_hold_timeout": "2s"}});
    let common = format!("-config-file={}", write("agent.json", common.to_string()));
    let own = json!({"acl": {"tokens": {"initial_management": ROOT}},
        "appconfig": {"master_key_file": write("master.key", MASTER_KEY.to_owned())}});
    let own = format!("-config-file={}", write("server.json", own.to_string()));
    let args = ["-server", "-bootstrap-expect=1", &common, &own];
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &args);
    let mut agent = Muster::member(dir.path(), &network, 2, "c2", &[&common]);
    agent.wait_for_leader();
    let anonymous = AppClient::of(&agent);
    let api = anonymous.with("X-Consul-Token", ROOT);
    let canary = api.with("X-Muster-Client", "labels=canary=true");
    api.wait_until_ready();

    api.put("file/shop/db", "plain");
    api.put("grey/shop/db", r#"{"Match": [{"Labels": {"canary": ["true"]}}], "Content": "grey"}"#);
    api.put("file/shop/unread", "1");
    api.put("file/cart/a", "a1");
    api.put("file/cart/password?secret", SECRET);
    // A stream leaves out large content, which its client then reads by its number.
    let large = ["1", "2"].map(|digit| digit.repeat(70_000));
    api.put("file/maps/large", &large[0]);
    assert_eq!(api.get("file/maps/large").status, 200);
    api.put("file/maps/large", &large[1]);
    assert_eq!(api.watch(&json!({"Apps": ["maps"]})).changes(), ["large 2 left out"]);
    assert_eq!(api.get("file/maps/large?release=2").status, 200);
    let index = api.get("file/shop/db").index();
    let mut stream = api.watch(&json!({"Apps": ["cart"]}));
    assert_eq!(stream.changes(), ["a 1 a1".to_owned(), format!("password 1 {SECRET}")]);
    api.put("file/cart/a", "a2");
    assert_eq!(stream.changes(), ["a 2 a2"]);
    assert_eq!(api.subscribers("cart/a", 1)[0]["Node"], "c2");
    // The agent writes an answer only after it has asked the servers when its token expires.
    let stored = || std::fs::read(dir.path().join("c2/last-known.redb")).unwrap_or_default();
    let has = |text: &str| stored().windows(text.len()).any(|part| part == text.as_bytes());
    eventually("the files are on disk", || has("password").then_some(()).ok_or_else(String::new));

    server.kill();
    let check = || {
        for (client, path, content) in [
            (&api, "file/shop/db".to_owned(), "plain"),
            (&canary, "file/shop/db".to_owned(), "grey"),
            (&canary, format!("file/shop/db?index={index}&wait=300ms"), "grey"),
            (&api, "file/shop/db?release=2".to_owned(), "grey"),
            (&api, "file/cart/a".to_owned(), "a2"),
        ] {
            let answer = client.get(&path);
            let source = answer.header("X-Muster-Source");
            assert_eq!((&*answer.text(), source), (content, "last-known-good"), "{path}");
        }
        assert!(api.get("file/maps/large").text() == large[1], "the large file has gone back");
        let mut stream = canary.watch(&json!({"Files": [{"App": "shop", "Name": "db"}]}));
        assert_eq!(stream.changes(), ["db 2 grey"]);
        // The agent has never read the first file, and never answered the second client.
        for (client, path) in
            [(&api, "file/shop/unread?index=1"), (&anonymous, "file/shop/db?index=1")]
        {
            assert_eq!(client.get(path).status, 500, "{path}");
        }
    };
    check();
    assert_eq!(api.get("file/cart/password").text(), SECRET);

    agent.signal(libc::SIGTERM);
    agent.wait(PATIENCE);
    assert!(!has(SECRET));
    agent.start();
    eventually("the agent runs", || support::http(&agent.address(), "GET", "/", b""));
    check();
    // This client has a file that the agent does not know of, which is no reason to delete it.
    let newer = json!({"App": "cart", "Name": "newer", "Release": 1, "Hash": "0".repeat(64)});
    let mut stream = api.watch(&json!({"Apps": ["cart"], "Files": [newer]}));
    assert_eq!(stream.changes(), ["a 2 a2", "password 1 left out"]);
    let mut stream = api.watch(&json!({"Files": [{"App": "cart", "Name": "a"}]}));
    assert_eq!(stream.changes(), ["a 2 a2"]);

    server.start();
    api.wait_until_ready();
    api.put("file/cart/a", "a3");
    assert_eq!(stream.changes(), ["a 3 a3"]);
    eventually("the secret can be read again", || match api.get("file/cart/password").text() {
        text if text == SECRET => Ok(()),
        text => Err(text),
    });
}

#[test]
fn local_clients_count_with_the_addresses_of_their_agents() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let audit = dir.path().join("audit.json");
    let settings =
        format!(r#"-hcl=audit {{ enabled = true, sink "file" {{ path = {audit:?} }} }}"#);
    let server = Muster::member(
        dir.path(),
        &network,
        1,
        "s1",
        &["-server", "-bootstrap-expect=1", &settings],
    );
    let port = "-hcl=ports { spring_config = 8888 }";
    let agents =
        [2, 3, 4, 5].map(|n| Muster::member(dir.path(), &network, n, &format!("c{n}"), &[port]));
    agents.iter().for_each(|agent| drop(agent.wait_for_leader()));
    server.wait_for_node("c2");
    let api = AppClient::of(&agents[0]);
    api.wait_until_ready();

    // A connection to any loopback address comes from 127.0.0.1.
    let file = "shop/application.properties";
    api.put(&format!("file/{file}"), "v=old");
    let release = &api.get(&format!("history/{file}")).json()[0];
    assert_eq!(["Address", "Node", "Protocol"].map(|it| &release[it]), ["127.0.0.1", "c2", "http"]);
    eventually("the audit log names the node", || match std::fs::read_to_string(&audit) {
        Ok(text) if text.contains(r#""client":"127.0.0.1","node":"c2""#) => Ok(()),
        other => Err(format!("{other:?}")),
    });

    let reached_by = |condition| {
        let rule = json!({"Match": [condition], "Content": "v=new"});
        api.put(&format!("grey/{file}?rule=r"), rule.to_string());
        agents.each_ref().map(|it| AppClient::of(it).get(&format!("file/{file}")).text() == "v=new")
    };
    assert_eq!(reached_by(json!({"Addresses": ["127.0.0.1"]})), [true; 4]);
    assert_eq!(reached_by(json!({"Addresses": [network.ip(3)]})), [false, true, false, false]);

    let is_partial = |reached: &[bool; 4]| reached.contains(&true) && reached.contains(&false);
    let partial = (1..100).map(|percent| reached_by(json!({"Percent": percent}))).find(is_partial);
    let partial = partial.expect("a percentage that reaches some machines, but not all");
    for (agent, is_reached) in agents.iter().zip(partial) {
        eventually("Spring's clients get the same", || {
            let address = format!("{}:8888", agent.ip);
            let text = support::http(&address, "GET", "/shop/default", b"")?.text();
            if text.contains(if is_reached { "new" } else { "old" }) { Ok(()) } else { Err(text) }
        });
    }

    let _stream = api.watch(&json!({"Apps": ["shop"]}));
    assert_eq!(api.subscribers(file, 1)[0]["Address"], network.ip(2));
}

#[test]
fn the_wait_counts_clients_and_those_of_a_hung_agent_are_behind() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let server = Muster::server(dir.path(), &network, 1, 1);
    let agent = Muster::client(dir.path(), &network, 2);
    agent.wait_for_leader();
    let api = AppClient::of(&agent);
    api.wait_until_ready();
    api.put("file/shop/db", "1");
    let _stream = api.with("X-Muster-Client", "id=web-1").watch(&json!({"Apps": ["shop"]}));

    // The rule of a rollout whose command was killed long ago.
    let rule = json!({"Match": [{"Percent": 0}], "Content": "x", "Comment": "rollout until 2020-01-01T00:00:00Z"});
    api.put("file/shop/other", "1");
    api.put("grey/shop/other?rule=rollout-1", rule.to_string());

    let publish = |rest: &[&str]| server.command(&["appconfig", "publish"], rest);
    let (code, out, err) = publish(&["-wait", "shop/db", "2"]);
    assert!(code == 0 && out.contains("behind: 1 client has the release"), "{out}{err}");

    let (code, _, err) = publish(&["-wait", "shop/bd", "2"]);
    assert!(code == 2 && err.contains("no client follows it"), "{err}");
    assert_eq!(publish(&["-wait", "-allow-no-clients", "shop/bd", "3"]).0, 0);

    // Each publication ends the rule of a rollout, but not that of a person with a similar name.
    let for_all = |comment| {
        json!({"Match": [{"Percent": 100}], "Content": "x", "Comment": comment}).to_string()
    };
    for content in ["urgent", "urgent"] {
        api.put("grey/shop/db?rule=rollout-2", for_all("rollout until 2999-01-01T00:00:00Z"));
        let (code, out, err) = publish(&["-wait", "shop/db", content]);
        assert!(code == 0 && out.contains("1 client has"), "{out}{err}");
        assert_eq!(api.get("file/shop/db").text(), content);
    }
    api.put("grey/shop/db?rule=rollout-3", for_all("by hand"));
    let (code, out, err) = publish(&["-wait", "shop/db", "later"]);
    assert!(code == 0 && out.contains("The grey rule rollout-3 keeps web-1 at"), "{out}{err}");
    api.ok("DELETE", "grey/shop/db?rule=rollout-3", "");

    agent.signal(libc::SIGSTOP);
    let (code, _, err) = publish(&["-wait", "-timeout=35s", "shop/db", "3"]);
    assert!(code == 1 && err.contains("web-1 at") && err.contains("has vanished"), "{err}");
    let (_, findings, _) = server.command(&["doctor"], &[]);
    assert!(findings.contains("rollout-1"), "{findings}");
}

/// Waits until the reasons for which the list of a file's clients is incomplete contain a text, or do not.
#[track_caller]
fn wait_for_gap(api: &AppClient, file: &str, text: &str, is_wanted: bool) {
    eventually(text, || {
        let answer = api.get(&format!("subscribers/{file}"));
        let why = answer.header("X-Muster-Incomplete-Because");
        if why.contains(text) == is_wanted { Ok(()) } else { Err(why.to_owned()) }
    });
}

#[test]
fn a_busy_agent_spoils_only_the_lists_that_it_leaves_out() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let server = Muster::server(dir.path(), &network, 1, 1);
    server.wait_for_leader();
    let api = AppClient::of(&server);
    api.wait_until_ready();
    api.put("file/shop/db", "1");
    (0..250).for_each(|number| drop(api.put(&format!("file/busy/{number:03}"), "1")));

    let _own = api.watch(&json!({"Apps": ["shop"]}));
    let _others = Vec::from_iter((0..81).map(|_| api.watch(&json!({"Apps": ["busy"]}))));
    wait_for_gap(&api, "busy/249", "s1 has left this file out", true);
    for (file, clients) in [("shop/db", 1), ("busy/000", 81)] {
        assert_eq!(
            api.get(&format!("subscribers/{file}")).json().as_array().map(Vec::len),
            Some(clients)
        );
        wait_for_gap(&api, file, "left", false);
    }

    let (_, findings, _) = server.command(&["doctor"], &[]);
    assert!(findings.contains("s1") && findings.contains("all subscriptions"), "{findings}");
}

#[test]
fn no_list_is_complete_while_an_agent_cannot_report_its_clients() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let tokens = format!("tokens {{ initial_management = {ROOT:?} }}");
    let acl = format!("-hcl=acl {{ enabled = true, default_policy = \"deny\", {tokens} }}");
    let server =
        Muster::member(dir.path(), &network, 1, "s1", &["-server", "-bootstrap-expect=1", &acl]);
    server.wait_for_leader();
    let api = AppClient::of(&server).with("X-Consul-Token", ROOT);
    api.wait_until_ready();
    api.put("file/shop/db", "1");

    let _stream = api.watch(&json!({"Apps": ["shop"]}));
    wait_for_gap(&api, "shop/db", "s1 cannot report", true);

    server.put(&format!("/v1/agent/token/agent?token={ROOT}"), json!({"Token": ROOT}).to_string());
    api.subscribers("shop/db", 1);
    wait_for_gap(&api, "shop/db", "cannot report", false);
}
