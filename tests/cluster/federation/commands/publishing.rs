//! Publishes in three datacenters, and reads all of them. One test has both, because the lists of
//! subscribers take 30 s to become complete.

use std::io::Write as _;
use std::process::Stdio;

use serde_json::{Value, json};
use support::process::{cli, command_without_cloud, program};
use support::{Muster, eventually};

use super::{Federation, admin, arguments, check, in_background, start, wait_for};

const PUBLISH: &str = "appconfig publish";
const FILE: &str = "shop/db.txt";
/// The beginning of the SHA-256 of `two`.
const HASH_OF_TWO: &str = "3fc4ccfe7458";

/// Returns the content of the file in each datacenter.
fn contents(all: &Federation) -> Vec<String> {
    let read = |server| admin(server).get(&format!("file/{FILE}")).text();
    all.servers.iter().flatten().map(read).collect()
}

#[test]
fn one_content_reaches_one_datacenter_after_the_other_and_all_are_listed() {
    let mut all = start(3);
    admin(&all.servers[1][0]).put(&format!("file/{FILE}"), "zero");
    wait_for(&all.client, "kv get", "-datacenter=dc3 -keys", 0, &[]);

    mistakes_are_refused(&all.client);
    standard_input_is_read_once(&all);
    one_missing_approval_prevents_all_changes(&all);
    first_failure_stops_the_publication(&all);
    lists_have_all_datacenters(&all);

    // A frozen server keeps its connections, so only a time limit ends the wait for it.
    all.servers[2][0].signal(libc::SIGSTOP);
    let rows = ["Failing checks Problem\n", "dc2 x web", "dc3 - - - - - - ", "no result from dc3"];
    check(&all.client, "catalog instances", "-datacenter=all web", 1, &rows);
    all.servers[2][0].kill();
    silent_datacenter_has_a_row(&all);
}

fn mistakes_are_refused(agent: &Muster) {
    let content = format!("{FILE} one");
    for (command, flags, rest, said) in [
        ("kv put", "-datacenter=dc2 -datacenter=dc3", "a b", "only once: -datacenter"),
        (PUBLISH, "-datacenter=dc2 -datacenter=dc3", &content, "only once: -datacenter"),
        (PUBLISH, "-datacenters=dc2 -datacenter=dc3", &content, "either"),
        (PUBLISH, "-datacenters=dc1,dc9", &content, r#"no datacenter "dc9""#),
        (PUBLISH, "-datacenters=all", &content, "the order matters"),
        (PUBLISH, "-datacenters=dc1,dc2 -cas=1", &content, "only -cas=0"),
        (PUBLISH, "-datacenters=dc1,dc2 -cas=0", &content, "dc2: shop/db.txt exists already"),
        (PUBLISH, "-datacenters=dc1,dc2", FILE, "needs a content"),
        (PUBLISH, "-datacenters=dc1,dc2 -token=", &content, "because of dc1, dc2"),
        (PUBLISH, "-datacenter=all", &content, "needs one datacenter"),
        ("maint", "-datacenter=all -enable", "", "needs one datacenter"),
        ("doctor", "-datacenter=all", "", "needs one datacenter"),
    ] {
        check(agent, command, &format!("{flags} {rest}"), 1, &[said]);
    }
    assert_eq!(admin(agent).get(&format!("file/{FILE}")).status, 404);
}

fn standard_input_is_read_once(all: &Federation) {
    let rest = format!("-datacenters=dc3,dc2,dc1 {FILE} -");
    let mut command = command_without_cloud(program());
    command.args(arguments(&all.client, PUBLISH, &rest));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
    child.stdin.take().expect("a pipe").write_all(b"one").expect("written");

    let output = child.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.ends_with("Changed: dc3, dc2, dc1\n"), "{text}");
    assert_eq!(contents(all), ["one"; 3]);
}

fn one_missing_approval_prevents_all_changes(all: &Federation) {
    let primary = admin(&all.servers[0][0]);
    primary.put("policy/shop", json!({"Approvals": 1}).to_string());
    let rest = format!("-datacenters=dc3,dc2,dc1 {FILE} two");
    check(&all.client, PUBLISH, &rest, 1, &["needs approval", "because of dc1\n"]);
    assert_eq!(contents(all), ["one"; 3]);

    let approver = json!({"Policies": [{"Name": "global-management"}]});
    let approver = primary.put("/v1/acl/token", approver.to_string());
    let approver = approver["SecretID"].as_str().expect("a secret");
    primary.put(&format!("draft/{FILE}"), "two");
    check(&all.client, "appconfig approve", &format!("-token={approver} {FILE}"), 0, &[]);
}

/// dc3 has no client, and that of dc2 is a template which refuses the content.
fn first_failure_stops_the_publication(all: &Federation) {
    let dir = tempfile::tempdir().expect("a directory");
    let settings = format!(
        r#"-hcl=acl {{ enabled = true tokens {{ agent = "{0}" default = "{0}" }} }}
        template {{
          contents = "{{{{ appconfig \"{FILE}\" }}}}"
          destination = {1:?}
          check_cmd = "grep -q one {{{{.src}}}}"
        }}"#,
        super::ROOT,
        dir.path().join("db.txt")
    );
    let mut picky = crate::federation::agent(dir.path(), &all.network, 9, 2, 2, &[settings]);
    picky.start();
    let second = admin(&all.servers[1][0]);
    second.wait_for_subscriber(FILE, &json!({"State": "current"}));

    let rest = format!("-wait -timeout=3s -datacenters=dc3,dc2,dc1 {FILE} two");
    let said = ["Changed: dc3, dc2\nNot changed: dc1\n", "error: stopped in dc2: "];
    check(&all.client, PUBLISH, &rest, 1, &said);
    assert_eq!(contents(all), ["one", "two", "two"]);

    let rest = format!("-wait -datacenters=dc3,dc1 {FILE} two");
    check(&all.client, PUBLISH, &rest, 0, &["Changed: dc1\nNot changed: dc3\n"]);
    assert_eq!(contents(all), ["two"; 3]);
}

fn lists_have_all_datacenters(all: &Federation) {
    let agent = &all.client;
    let files = [("dc1", 2), ("dc2", 3), ("dc3", 2)]
        .map(|(name, release)| format!("{name} db.txt - text {release} {HASH_OF_TWO} 3 "));
    check(
        agent,
        "appconfig list",
        "-datacenter=all shop",
        0,
        &files.each_ref().map(String::as_str),
    );
    check(agent, "appconfig list", "-datacenter=all", 0, &["dc1 shop 1\ndc2 shop 1\ndc3 shop 1\n"]);

    let _watcher = in_background(&all.servers[2][0], "appconfig watch", FILE);
    let client = format!(" n3 2 {HASH_OF_TWO} ");
    wait_for(agent, "appconfig subscribers", &format!("-datacenter=all {FILE}"), 0, &[&client]);

    check(agent, "catalog instances", "-datacenter=all web", 2, &["dc2 - - - - - -\n"]);
    let web = json!({"Node": "x", "Address": "192.0.2.1", "Service": {"Service": "web"}});
    for server in all.servers.iter().flatten() {
        admin(server).put("/v1/catalog/register", web.to_string());
    }
    check(&all.servers[2][0], "maint", "-enable -node=x -reason=disk", 0, &[]);

    let rows = ["dc1 x web 192.0.2.1 passing", "dc3 x web 192.0.2.1 critical"];
    check(agent, "catalog instances", "-datacenter=all web", 0, &rows);
    check(agent, "maint", "-list -datacenter=all", 0, &["dc2 - - - - - -\ndc3 default x - - "]);
    check(agent, "doctor", "-datacenter=all web", 2, &["\ndc2 ok ", "\ndc3 failure "]);
}

/// The agent has last known answers about dc3, which must not count.
fn silent_datacenter_has_a_row(all: &Federation) {
    eventually("dc3 is known to be down", || {
        let text = admin(&all.client).get("/v1/kv/a?dc=dc3").text();
        if text.contains(crate::federation::UNREACHABLE) { Ok(()) } else { Err(text) }
    });

    for (command, rest, wanted) in [
        ("catalog instances", "web", 1),
        ("appconfig list", "shop", 1),
        ("appconfig subscribers", FILE, 1),
        ("maint", "-list", 1),
        ("doctor", "web", 2),
    ] {
        let words =
            arguments(&all.client, command, &format!("-datacenter=all -format=json {rest}"));
        let (code, out, err) = cli(&Vec::from_iter(words.iter().map(String::as_str)));
        let results: Vec<Value> = serde_json::from_str(&out).expect(&err);

        let has_result = results.iter().map(|it| !it["Result"].is_null());
        assert_eq!(Vec::from_iter(has_result), [true, true, false], "{command}: {out}");
        assert!(results[2]["Datacenter"] == "dc3" && results[2]["Error"].is_string(), "{out}");
        assert_eq!(code, wanted, "{command}: {err}");
    }

    let rest = format!("-datacenters=dc2,dc3 {FILE} three");
    check(&all.client, PUBLISH, &rest, 1, &["nothing was published, because of dc3"]);
}
