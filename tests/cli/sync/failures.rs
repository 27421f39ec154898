//! A sync whose agents, sources, tokens or keys go away, and one that meets another's copies.

use std::fs;

use serde_json::json;
use support::appconfig::AppClient;
use support::process::{BackgroundProcess, cli};
use support::{Muster, Network, PATIENCE, eventually};

use super::{
    OK, ROOT, consul, deregister, expect, expect_status, hosts, instance, register, server, start,
};
use crate::{dev, dev_with, run};

fn stop(sync: BackgroundProcess) {
    sync.signal(libc::SIGTERM);
    assert_eq!(sync.end(PATIENCE).0, 0);
}

#[test]
fn runs_without_a_name_keep_the_copies_of_other_patterns() {
    let ((_a, here), (_b, there)) = (dev(), dev());
    register(&there, "web", 1);
    register(&there, "job", 2);
    let once = |flags: &[&str]| {
        let (code, out, err) =
            run(&here, &["sync", "services", "-once"], &[flags, &[&consul(&there)]].concat());
        assert_eq!(code, 0, "{out}{err}");
        out + &err
    };
    once(&["-import=web"]);
    let output = once(&["-import=job"]);
    assert!(output.contains("kept the imports of web"), "{output}");
    assert_eq!([hosts(&here, "web"), hosts(&here, "job")], ["1", "2"]);
    once(&["-import=job", "-cleanup"]);
    assert_eq!([hosts(&here, "web"), hosts(&here, "job")], ["1", ""]);

    let name = output.split("run it with ").nth(1).and_then(|rest| rest.split_whitespace().next());
    once(&[name.expect("the advice"), "-import=job"]);
    assert_eq!([hosts(&here, "web"), hosts(&here, "job")], ["", "2"]);
}

#[test]
fn process_that_cannot_read_its_source_lets_another_try() {
    let (dir, network, (_dir, here)) =
        (tempfile::tempdir().expect("a directory"), Network::new(), dev());
    let there = server(dir.path(), &network);
    let mut client = Muster::client(dir.path(), &network, 2);
    client.wait_for_leader();
    (1..=2).for_each(|host| register(&there, "web", host));
    let _first = start(&here, &["-name=o", "-import=web", &consul(&client)]);
    expect(&here, "web", "1 2");
    let _second = start(&here, &["-name=o", "-import=web", &consul(&there)]);
    client.kill();
    deregister(&there, 2);
    expect(&here, "web", "1");
    assert_eq!(expect_status(&here, OK)["Address"], consul(&there));
}

#[test]
fn status_outlasts_the_agent_and_a_second_address_keeps_the_sync_running() {
    let (dir, network, (_dir, there)) =
        (tempfile::tempdir().expect("a directory"), Network::new(), dev());
    let here = server(dir.path(), &network);
    let [first, second] = [2, 3].map(|number| Muster::client(dir.path(), &network, number));
    [&first, &second].iter().for_each(|agent| drop(agent.wait_for_leader()));
    let addresses = format!("-http-addr={},{}", first.address(), second.address());
    let _sync = BackgroundProcess::start(&[
        "sync",
        "services",
        &addresses,
        "-name=o",
        "-import=*",
        &consul(&there),
    ]);
    expect_status(&here, r#""Node":"c2","State":"ok""#);

    assert_eq!(run(&first, &["leave"], &[]).0, 0);
    register(&there, "web", 1);
    expect(&here, "web", "1");
    expect_status(&here, r#""Node":"c3","State":"ok""#);
    assert_eq!(cli(&["kv", "put", &addresses, "a", "b"]).0, 0);
    assert_eq!(cli(&["leave", &addresses]).0, 1, "the second agent must not leave for the first");

    assert_eq!(run(&second, &["leave"], &[]).0, 0);
    expect(&here, "muster-sync", "");
    assert!(expect_status(&here, r#""State":"stopped""#)["LastSuccess"].is_string());
    assert_eq!(run(&here, &["sync", "status"], &[]).0, 2);
    eventually("the doctor and the metric say so", || {
        let metrics = here.get("/v1/agent/metrics?format=prometheus").text();
        let report = run(&here, &["doctor"], &[]).1;
        let is_shown = metrics.contains(r#"muster_sync_failing{agent="gone"} 1"#);
        if is_shown && !report.contains("No sync fails") { Ok(()) } else { Err(report) }
    });
}

#[test]
fn token_files_are_read_again_after_a_refusal() {
    let acl = format!(
        r#"-hcl=acl {{ enabled = true, default_policy = "deny", tokens {{ initial_management = "{ROOT}", agent = "{ROOT}" }} }}"#
    );
    let clusters = [(); 2].map(|()| {
        let dir = tempfile::tempdir().expect("a directory");
        let agent = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &acl]);
        agent.wait_for_leader();
        let admin = AppClient::of(&agent).with("X-Consul-Token", ROOT);
        admin.wait_until_ready();
        (dir.path().join("token"), agent, admin, dir)
    });
    let replace_tokens = || {
        clusters.each_ref().map(|(file, _, admin, _)| {
            let token =
                admin.put("/v1/acl/token", r#"{"Policies": [{"Name": "global-management"}]}"#);
            fs::write(file, format!("{}\r\n", token["SecretID"].as_str().expect("a secret")))
                .expect("written");
            format!("/v1/acl/token/{}", token["AccessorID"].as_str().expect("an id"))
        })
    };
    let [(own_file, here, own_admin, _), (other_file, there, other_admin, _)] = &clusters;
    let [old_own, old_other] = replace_tokens();
    let files = [
        format!("-token-file={}", own_file.display()),
        format!("-from-token-file={}", other_file.display()),
    ];
    let _sync = start(here, &[&files[0], &files[1], "-import=*", &consul(there)]);
    expect_status(here, OK);

    replace_tokens();
    own_admin.ok("DELETE", &old_own, "");
    other_admin.ok("DELETE", &old_other, "");
    for (host, wanted) in [(1, "1"), (2, "1 2")] {
        other_admin.put("/v1/catalog/register", instance("web", host, "passing"));
        expect(here, &format!("web?token={ROOT}"), wanted);
    }
    expect_status(here, OK);

    fs::write(own_file, "x".repeat((1 << 20) + 1)).expect("written");
    let (code, _, error) = run(here, &["members"], &[&files[0]]);
    assert!(code == 1 && error.contains("token") && error.len() < 300, "{error}");
}

#[test]
fn exports_are_adopted_after_a_restore_and_from_an_earlier_release() {
    let ((dir, here), (_b, there)) = (dev(), dev());
    (1..=3).for_each(|host| register(&here, "db", host));
    let snapshot = dir.path().join("snapshot").display().to_string();
    assert_eq!(run(&here, &["snapshot", "save"], &[&snapshot]).0, 0);
    let restore = || assert_eq!(run(&here, &["snapshot", "restore"], &[&snapshot]).0, 0);
    let flags = ["-name=o", "-export=db", &consul(&there)];
    let sync = start(&here, &flags);
    expect(&there, "db", "1 2 3");
    stop(sync);
    restore();
    deregister(&here, 3);
    let sync = start(&here, &flags);
    expect(&there, "db", "1 2");
    stop(sync);
    assert_eq!(run(&here, &["sync", "services", "-cleanup"], &flags).0, 0);
    assert_eq!(hosts(&there, "db"), "");

    // Release 0.3.0 has chosen the id at random.
    here.put("/v1/kv/muster-sync/o/id", "255");
    let sync = start(&here, &flags);
    expect(&there, "db", "1 2");
    restore();
    expect(&there, "db", "1 2 3");
    stop(sync);
    restore();
    let sync = start(&here, &flags);
    expect_status(&here, "-cleanup-id=000000ff");
    stop(sync);
    assert_eq!(run(&here, &["sync", "services", "-cleanup-id=000000ff"], &flags).0, 0);
    assert_eq!(hosts(&there, "db"), "1 2 3");
}

#[test]
fn copies_keep_a_warning() {
    let ((_a, here), (_b, there)) = (dev(), dev());
    there.put("/v1/catalog/register", instance("web", 1, "warning"));
    let _sync = start(&here, &["-import=web", &consul(&there)]);
    eventually("the copy has the warning", || match here.json("/v1/health/checks/web") {
        checks if checks[0]["Status"] == "warning" => Ok(()),
        checks => Err(checks.to_string()),
    });
    register(&there, "web", 1);
    expect(&here, "web", "1");
}

#[test]
fn exports_to_eureka_keep_what_callers_use() {
    let ((_a, here), (_b, there)) =
        (dev_with(&["-eureka-port=8761"]), dev_with(&["-eureka-port=8761"]));
    let eureka = |agent: &Muster, method: &str, path: &str, body: &str| {
        let headers = [("Accept", "application/json"), ("Content-Type", "application/json")];
        let address = format!("{}:8761", agent.ip);
        support::http::request(&address, method, path, &headers, body.as_bytes(), PATIENCE)
            .expect("a response")
    };
    let wanted = json!({"hostName": "pay.example.com", "vipAddress": "pay-vip", "ipAddr": "10.0.0.1",
        "port": {"$": 80, "@enabled": "true"}, "securePort": {"$": 8443, "@enabled": "true"},
        "healthCheckUrl": "http://pay.example.com/health", "statusPageUrl": "http://pay.example.com/info"});
    let mut registration = json!({"instance": wanted});
    for (name, value) in [("instanceId", "pay-1"), ("app", "PAY"), ("status", "UP")] {
        registration["instance"][name] = value.into();
    }
    registration["instance"]["dataCenterInfo"] = json!({"name": "MyOwn"});
    assert_eq!(eureka(&here, "POST", "/eureka/apps/PAY", &registration.to_string()).status, 204);
    let _sync = start(&here, &["-export=pay", &format!("eureka://{}", there.ip)]);
    let copy = eventually("the copy is found by its virtual address", || {
        let found = eureka(&there, "GET", "/eureka/vips/pay-vip", "").json();
        let copy = &found["applications"]["application"][0]["instance"][0];
        if copy.is_object() { Ok(copy.clone()) } else { Err(found.to_string()) }
    });
    for (name, value) in wanted.as_object().expect("an object") {
        assert_eq!(&copy[name], value, "{name}");
    }
}
