//! Tests `appconfig publish -rollout` and `-wait`. The tables in `cli/src/appconfig/rollout/` cover the
//! decisions. Each test waits 30 s for a complete list of subscribers, so it checks several things.

mod machines;

use serde_json::json;
use support::appconfig::AppClient;
use support::process::BackgroundProcess;
use support::{PATIENCE, eventually};

use self::machines::{ADDRESSES, Machines, register_cart, start_carts, wait_for_clients};
use crate::appconfig::{done, refused};

const FILE: &str = "shop/cart.yml";
const PUBLISH: &str = "appconfig publish";
const ROOT: &str = "11111111-1111-1111-1111-111111111111";

#[test]
fn the_page_on_rollouts_is_true_for_apollo_nacos_and_a_template() {
    let dir = tempfile::tempdir().expect("a directory");
    let destination = dir.path().join("cart.yml");
    let settings = format!(
        r#"ports {{ apollo = 8080, nacos = 8848 }}
        template {{
          contents = "{{{{ appconfig \"{FILE}\" }}}}"
          destination = {destination:?}
          check_cmd = "grep -q pool {{{{.src}}}}"
        }}"#
    );
    let Some(machines) = Machines::start(&settings) else { return };
    let agent = &machines.agent;
    let _standby = machines.start_second_datacenter();
    let api = AppClient::of(agent);
    api.wait_until_ready();
    api.put(&format!("file/{FILE}"), "pool: 10");
    let probed = start_carts(&api, destination);
    wait_for_clients(&api, FILE, 3);

    crate::docs::follow_on(agent, "docs/using/rollouts.md", 6);
    let was_broken = probed.map(|it| it.lock().expect("a lock").iter().any(|it| it == "pool: 0"));
    assert_eq!(was_broken, [true, false, false]);

    wait_for_clients(&api, FILE, 3);
    let rollout = ["-rollout=1", "-hold=1s", "-service=cart"];
    for (judge, content, said) in [
        ("-probe=", "pool: 1", "nothing can judge"),
        ("-probe=/moved", "pool: 1", "fails already: GET http://10.0.0.1:9000/moved: status 302"),
        ("-probe=@10.0.0.2/", "pool: 1", "write a path"),
        (
            "-check=echo no data; false",
            "pool: 1",
            "fails already: the command of -check has failed",
        ),
        ("-probe=/cart/ping", "size: 1", "(template, node n3) has release"),
    ] {
        let error = refused(agent, PUBLISH, &[&rollout[..], &[judge, FILE, content]].concat());
        assert!(error.contains(said), "{judge}: {error}");
        assert_eq!(api.get(&format!("grey/{FILE}")).json(), json!([]));
    }

    // The second datacenter has no clients, so it gets the content without a rollout.
    wait_for_clients(&api, FILE, 3);
    let in_both =
        |order, content| [&rollout[..], &["-probe=/cart/ping", order, FILE, content]].concat();
    let (code, out, err) =
        agent.command(&["appconfig", "publish"], &in_both("-datacenters=dc1,all", "pool: 0"));
    assert!(code == 1 && out.ends_with("\nNot changed: dc1, all\n"), "{out}{err}");
    assert!(err.contains("stopped in dc1: the rollout of shop/cart.yml was taken back"), "{err}");
    assert_eq!(api.get(&format!("file/{FILE}?dc=all")).status, 404);

    wait_for_clients(&api, FILE, 3);
    let out = done(agent, PUBLISH, &in_both("-datacenters=all,dc1", "pool: 7"));
    assert!(out.contains("for all clients") && out.ends_with("Changed: all, dc1\n"), "{out}");
    assert_eq!(done(agent, "appconfig get", &["-datacenter=all", FILE]), "pool: 7");

    // A check that the agent runs is enough to judge.
    let check = json!({"Name": "ping", "ServiceID": "10.0.0.2", "Status": "passing",
        "HTTP": "http://10.0.0.2:9000/cart/ping", "Interval": "1s"});
    agent.put("/v1/agent/check/register", check.to_string());
    eventually("a plan", || {
        let rest = [&rollout[..], &["-dry-run", FILE, "pool: 0"]].concat();
        let (_, out, err) = agent.command(&["appconfig", "publish"], &rest);
        if out.contains("step 1: 1 client at 10.0.0.2") { Ok(()) } else { Err(out + &err) }
    });
    let error = refused(agent, PUBLISH, &["-rollout=1", "-service=cart", FILE, "pool: 0"]);
    assert!(error.contains("\"ping\" of the instance 10.0.0.2:9000 is critical"), "{error}");
    assert!(done(agent, PUBLISH, &["-wait", FILE, "pool: 5"]).contains("No client"));
}

#[test]
fn a_teams_publisher_rolls_out_an_approved_draft() {
    let tokens = format!("tokens {{ initial_management = {ROOT:?} agent = {ROOT:?} }}");
    let acl = format!("acl {{ enabled = true default_policy = \"deny\" {tokens} }}");
    let settings = format!("trusted_networks = [\"10.0.0.0/24\"]\n{acl}");
    let Some(machines) = Machines::start(&settings) else { return };
    let agent = &machines.agent;
    let root = AppClient::of(agent).with("X-Consul-Token", ROOT);
    root.wait_until_ready();

    let dir = tempfile::tempdir().expect("a directory");
    let password = dir.path().join("password");
    std::fs::write(&password, "first").expect("written");
    let password = format!("-password-file={}", password.display());
    done(agent, "team create", &[&format!("-token={ROOT}"), "-user=eve", &password, "shop"]);
    let [ann, bo, app] = ["publisher", "publisher", "app"].map(|role| {
        let token = json!({"Roles": [{"Name": format!("shop-{role}")}]});
        let token = root.put("/v1/acl/token", token.to_string());
        format!("-token={}", token["SecretID"].as_str().expect("a secret"))
    });
    let api = root.with("X-Consul-Namespace", "shop");
    api.put(&format!("file/{FILE}"), "pool: 10");
    api.put("policy/shop", json!({"Approvals": 1}).to_string());
    ADDRESSES.into_iter().for_each(|address| register_cart(&api, address));
    let watchers = ADDRESSES.map(|address| {
        BackgroundProcess::start(&[
            "appconfig",
            "watch",
            &format!("-http-addr={address}:8500"),
            &app,
            FILE,
        ])
    });
    wait_for_clients(&api, FILE, 3);

    let log = dir.path().join("addresses");
    let check = format!("-check=echo \"$MUSTER_ROLLOUT_ADDRESSES\" >> {log:?}");
    let rollout = |hold| [&*ann, "-rollout=1,2", "-service=cart", hold, &check, FILE];
    let propose = |content| done(agent, "appconfig draft save", &[&ann, FILE, content]);
    let approve = || done(agent, "appconfig approve", &[&bo, FILE]);
    propose("pool: 20");
    assert!(refused(agent, PUBLISH, &rollout("-hold=1s")).contains("approval"));

    approve();
    let running = agent.start_command(&["appconfig", "publish"], &rollout("-hold=10m"));
    let has_rule = || api.get(&format!("grey/{FILE}")).text().contains("rollout-");
    eventually("the rule", || has_rule().then_some(()).ok_or_else(String::new));
    running.signal(libc::SIGTERM);
    let (code, _, error) = running.end(PATIENCE);
    assert!(code == 1 && error.contains("from 10.0.0.1: the command was stopped"), "{error}");
    assert!(!has_rule());

    propose("pool: 20");
    approve();
    assert!(done(agent, PUBLISH, &rollout("-hold=1s")).contains("for all clients"));
    assert_eq!(api.get(&format!("file/{FILE}")).text(), "pool: 20");
    let checked = std::fs::read_to_string(log).expect("the log of the command");
    let mut checked: Vec<&str> = checked.lines().collect();
    checked.dedup();
    assert_eq!(checked, [1, 2, 3].map(|count| ADDRESSES[..count].join(" ")));
    drop(watchers);
}
