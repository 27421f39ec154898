//! What the results of checks do to the catalog, and which instance they count for.

use std::net::TcpListener;

use serde_json::{Value, json};
use support::{Muster, Network, eventually};

fn dev_with(args: &[&str]) -> (tempfile::TempDir, Muster) {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[&["-node=n"], args].concat());
    dev.wait_for_node("n");
    (dir, dev)
}

fn register(dev: &Muster, service: &Value) {
    dev.put("/v1/agent/service/register", service.to_string());
}

/// Returns a field of all checks that the catalog has for a service.
fn of_checks(dev: &Muster, service: &str, field: &str) -> Vec<String> {
    let checks = dev.json(&format!("/v1/health/checks/{service}"));
    let texts = checks.as_array().expect("a list").iter().filter_map(|it| it[field].as_str());
    texts.map(str::to_owned).collect()
}

/// Waits until a field of the only check of a service contains a text.
#[track_caller]
fn wait_for(dev: &Muster, service: &str, field: &str, text: &str) {
    eventually(text, || match &of_checks(dev, service, field)[..] {
        [found] if found.contains(text) => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

#[test]
fn result_of_a_check_keeps_the_tags_that_were_set_in_the_catalog() {
    let (_dir, dev) = dev_with(&[]);
    let check = json!({"TTL": "1h"});
    register(
        &dev,
        &json!({"Name": "db", "Tags": ["primary"], "EnableTagOverride": true, "Check": check}),
    );
    let demoted = json!({"Service": "db", "Tags": ["replica"], "EnableTagOverride": true});
    let write = json!({"Node": "n", "SkipNodeUpdate": true, "Service": demoted});
    dev.put("/v1/catalog/register", write.to_string());

    dev.put("/v1/agent/check/pass/service:db", "");
    wait_for(&dev, "db", "Status", "passing");
    assert_eq!(dev.json("/v1/catalog/service/db")[0]["ServiceTags"], json!(["replica"]));

    // As for any service, a result brings back what a client has removed from the catalog.
    dev.put("/v1/catalog/deregister", r#"{"Node": "n", "ServiceID": "db"}"#);
    dev.put("/v1/agent/check/warn/service:db", "");
    wait_for(&dev, "db", "Status", "warning");
}

#[test]
fn services_with_the_same_check_id_keep_their_checks_and_sessions() {
    let (_dir, dev) = dev_with(&[]);
    let with_ping = |name: &str| json!({"Name": name, "Check": {"CheckID": "ping", "TTL": "1h"}});
    let statuses = || ["one", "two", "three"].map(|it| of_checks(&dev, it, "Status").join(","));
    register(&dev, &with_ping("one"));
    dev.put("/v1/agent/check/pass/ping", "");
    let session = dev.http("PUT", "/v1/session/create", r#"{"Checks": ["ping"]}"#).json();

    for name in ["two", "three", "two"] {
        register(&dev, &with_ping(name));
    }
    assert_eq!(statuses(), ["passing", "critical", "critical"]);
    dev.put("/v1/agent/check/warn/ping", "");
    assert_eq!(statuses(), ["warning"; 3]);
    let (_, report, _) = dev.command(&["doctor"], &[]);
    assert!(report.contains(r#"have the id "ping""#), "{report}");

    dev.put("/v1/agent/check/deregister/ping", "");
    assert_eq!(statuses(), ["warning", "warning", ""]);
    dev.put("/v1/agent/service/deregister/two", "");
    assert_eq!(statuses(), ["warning", "", ""]);
    assert_eq!(dev.json("/v1/session/list")[0]["ID"], session["ID"]);
    let (_, report, _) = dev.command(&["doctor"], &[]);
    assert!(!report.contains("ping"), "{report}");
}

#[test]
fn report_for_a_shared_id_reaches_only_the_services_of_its_token() {
    let acl = r#"-hcl=acl { enabled = true, default_policy = "deny",
        tokens { initial_management = "root", agent = "root" } }"#;
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[acl]);
    dev.wait_for_leader();
    let [_, two] = ["one", "two"].map(|name| {
        let identity = json!({"ServiceIdentities": [{"ServiceName": name}]}).to_string();
        let token = eventually("a token", || {
            dev.http("PUT", "/v1/acl/token?token=root", &identity).try_json()
        });
        let token = token["SecretID"].as_str().expect("a secret").to_owned();
        let service = json!({"Name": name, "Check": {"CheckID": "ping", "TTL": "1h"}});
        dev.put(&format!("/v1/agent/service/register?token={token}"), service.to_string());
        token
    });
    let checks = || dev.json("/v1/agent/checks?token=root");

    dev.put(&format!("/v1/agent/check/pass/ping?token={two}"), "");
    assert_eq!(
        [&checks()["ping"]["Status"], &checks()["ping:two"]["Status"]],
        ["critical", "passing"]
    );
    let deregister = format!("/v1/agent/check/deregister/ping?token={two}");
    assert_eq!([0, 1].map(|_| dev.http("PUT", &deregister, "").status), [200, 403]);
    assert_eq!(checks()["ping"]["ServiceID"], "one");
}

#[test]
fn check_with_a_new_target_runs_at_once() {
    let (_dir, dev) = dev_with(&[]);
    let at =
        |address: String| json!({"Name": "web", "Check": {"TCP": address, "Interval": "1000h"}});
    register(&dev, &at(dev.address()));
    wait_for(&dev, "web", "Status", "passing");

    let closed = TcpListener::bind((dev.ip.as_str(), 0)).and_then(|it| it.local_addr());
    register(&dev, &at(closed.expect("a free port").to_string()));
    wait_for(&dev, "web", "Status", "critical");
}

#[test]
fn first_output_of_a_new_or_changed_check_reaches_the_catalog_at_once() {
    let (_dir, dev) = dev_with(&["-enable-script-checks", r#"-hcl=check_update_interval = "1h""#]);
    for reason in ["first reason", "second reason"] {
        let args = ["sh", "-c", &format!("sleep 0.3; echo {reason}; exit 2")];
        register(&dev, &json!({"Name": "web", "Check": {"Args": args, "Interval": "1h"}}));
        wait_for(&dev, "web", "Output", reason);
    }

    // A later output may go along with the push of the first one, if the agent has not finished that yet.
    eventually("a later output that waits", || {
        dev.http("PUT", "/v1/agent/service/deregister/job", "");
        register(&dev, &json!({"Name": "job", "Check": {"TTL": "1h"}}));
        dev.put("/v1/agent/check/fail/service:job?note=first", "");
        wait_for(&dev, "job", "Output", "first");

        // The registration returns after a push, which would have included the later output.
        dev.put("/v1/agent/check/fail/service:job?note=later", "");
        register(&dev, &json!({"Name": "other"}));
        let outputs = of_checks(&dev, "job", "Output");
        if outputs == ["first"] { Ok(()) } else { Err(format!("{outputs:?}")) }
    });
}

#[test]
fn children_of_a_command_check_end_with_its_run() {
    let (_dir, dev) = dev_with(&["-enable-script-checks"]);
    for (name, child) in [("holding", "sleep 90"), ("silent", "sleep 90 >/dev/null 2>&1")] {
        let args = ["sh", "-c", &format!("{child} & echo $!")];
        register(&dev, &json!({"Name": name, "Check": {"Args": args, "Interval": "1h"}}));
        wait_for(&dev, name, "Status", "passing");

        let pid: u32 = of_checks(&dev, name, "Output")[0].trim().parse().expect("a process id");
        eventually("the child has ended", || {
            match std::fs::read_to_string(format!("/proc/{pid}/stat")) {
                Ok(stat) if !stat.contains(") Z ") => Err(stat),
                _ => Ok(()),
            }
        });
    }
}
