//! Access control and config entries in a secondary datacenter.

use std::path::Path;

use serde_json::json;
use support::appconfig::AppClient;
use support::http::Answer;
use support::process::cli;
use support::{Muster, Network, PATIENCE, eventually};

pub(crate) const ROOT: &str = "5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10";
const OWN_PRIMARY: &str = r#"-hcl=primary_datacenter = "dc2""#;
pub(crate) const PRIMARY: &str = r#"-hcl=primary_datacenter = "dc1""#;

/// Starts the only server of a datacenter. `acl` contains further settings of access control.
pub(crate) fn server(
    dir: &Path,
    network: &Network,
    datacenter: &str,
    acl: &str,
    args: &[&str],
) -> Muster {
    let dir = dir.join(datacenter);
    std::fs::create_dir(&dir).expect("a directory");
    let common = format!(
        r#"-hcl=acl {{ enabled = true, default_policy = "deny",
        tokens {{ initial_management = "{ROOT}", replication = "{ROOT}" }} }}"#
    );
    let acl = format!("-hcl=acl {{ {acl} }}");
    let datacenter = format!("-datacenter={datacenter}");
    let all = [&["-server", "-bootstrap-expect=1", &datacenter, &common, &acl], args].concat();
    Muster::member(&dir, network, 1, "s1", &all)
}

/// Starts `dc1` and `dc2`. `primary` is the argument that names the primary datacenter of `dc2`.
pub(crate) fn both(
    dir: &Path,
    networks: &[Network; 2],
    acl: &str,
    primary: &str,
) -> (Muster, Muster) {
    let near = server(dir, &networks[0], "dc1", "", &[PRIMARY]);
    let join = format!("-retry-join-wan={}", networks[0].ip(1));
    (near, server(dir, &networks[1], "dc2", acl, &[primary, &join]))
}

/// Runs a command with the token [`ROOT`], and returns its output.
pub(crate) fn run(server: &Muster, command: &str) -> Result<String, String> {
    let line = format!("{command} -http-addr={} -token={ROOT}", server.address());
    let (code, out, err) = cli(&line.split(' ').collect::<Vec<_>>());
    if code == 0 { Ok(out) } else { Err(err) }
}

fn log_in(server: &Muster, password: &str) -> Answer {
    let login = json!({"Name": "ann", "Password": password});
    server.http("POST", "/v1/acl/login/password", login.to_string())
}

fn wait_for_login(server: &Muster, password: &str) {
    eventually("a login", || log_in(server, password).try_json());
}

/// Waits until the server has the policies and an intermediate certificate. No request asks for the latter.
pub(crate) fn wait_for_copies(server: &Muster) {
    server.wait_for_leader();
    wait_for_first_round(server);
    server.wait_for_log("got a new intermediate certificate");
    eventually("the roots are stored", || server.get("/v1/connect/ca/roots").try_json());
}

fn wait_for_first_round(server: &Muster) {
    eventually("the first round of the replication", || {
        let answer = server.get("/v1/acl/replication");
        let is_copied = answer.try_json()?["ReplicatedRoleIndex"].as_u64() > Some(0);
        if is_copied { run(server, "acl token read -self") } else { Err(answer.text()) }
    });
}

#[test]
fn a_new_secondary_datacenter_keeps_its_objects_and_shows_its_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (mut near, mut far) =
        both(dir.path(), &networks, "enable_token_replication = true", OWN_PRIMARY);
    eventually("a policy of dc2", || run(&far, "acl policy create -name=only-in-dc2"));
    far.kill();
    far.replace_argument(OWN_PRIMARY, PRIMARY);
    far.start();
    eventually("the difference", || {
        let shown = run(&far, "operator primary")?;
        if shown.contains("only-in-dc2") { Ok(()) } else { Err(shown) }
    });
    run(&far, "acl policy read -name=only-in-dc2").expect("it is kept");
    run(&far, "operator primary follow").expect("accepted");
    run(&far, "acl policy read -name=only-in-dc2").expect_err("it is deleted");

    let id = "6a1253d2-1785-24fd-91c2-f8e78c745511";
    run(&far, &format!("acl token create -accessor={id} -service-identity=web")).expect("created");
    for n in 0..5 {
        for command in [
            format!("acl policy create -name=p{n}"),
            format!("acl policy read -name=p{n}"),
            format!("acl token update -accessor-id={id} -merge-policies -policy-name=p{n}"),
            format!("acl role create -name=r{n} -policy-name=p{n}"),
            format!("acl role read -name=r{n}"),
        ] {
            run(&far, &command).expect(&command);
        }
        let entry = json!({"Kind": "service-defaults", "Name": format!("s{n}")});
        far.put(&format!("/v1/config?token={ROOT}"), entry.to_string());
        far.json(&format!("/v1/config/service-defaults/s{n}?token={ROOT}"));
    }
    let shown = run(&far, &format!("acl token read -accessor-id={id}")).expect("read");
    assert!((0..5).all(|n| shown.contains(&format!(" - p{n}"))), "{shown}");

    // The secondary datacenter has a copy of each user, so logins need no primary one.
    for (path, password) in [("user", "first"), ("user/ann", "second")] {
        let user = json!({"Name": "ann", "Password": password}).to_string();
        far.put(&format!("/v1/acl/{path}?token={ROOT}"), &user);
        wait_for_login(&far, password);
    }
    near.kill();
    wait_for_login(&far, "second");
    assert_eq!(log_in(&far, "first").status, 403);
}

#[test]
fn the_down_policy_applies_while_the_primary_datacenter_is_down() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let acl = r#"down_policy = "deny", token_ttl = "0s""#;
    let (mut near, far) = both(dir.path(), &networks, acl, PRIMARY);
    let write = |status: u16, said: &str| {
        eventually(said, || {
            let answer = far.http("PUT", &format!("/v1/kv/a?token={ROOT}"), "1");
            let is_expected = answer.status == status && answer.text().contains(said);
            if is_expected { Ok(()) } else { Err(answer.text()) }
        });
    };
    far.wait_for_leader();
    write(200, "true");
    // Without copies of the tokens, the primary datacenter checks passwords.
    AppClient::of(&near).with("X-Consul-Token", ROOT).wait_until_ready();
    far.put(&format!("/v1/acl/user?token={ROOT}"), r#"{"Name": "ann", "Password": "x"}"#);
    assert_eq!([log_in(&far, "x").status, log_in(&far, "y").status], [200, 403]);
    near.kill();
    write(403, "'primary-dc-down' lacks permission 'key:write'");
}

#[test]
fn the_initial_management_token_is_never_refused_during_the_first_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let network = Network::new();
    let first = server(dir.path(), &network, "dc1", "", &[]);
    let path = format!("/v1/kv/a?token={ROOT}");
    eventually("a write", || {
        let answer = support::http(&first.address(), "PUT", &path, b"1")?;
        assert_ne!(answer.status, 403, "{}", answer.text());
        answer.try_json()
    });
}

#[test]
fn a_restarted_agent_forgets_a_token_that_the_primary_datacenter_has_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (near, far) = both(dir.path(), &networks, "", PRIMARY);
    far.wait_for_leader();
    wait_for_first_round(&far);
    let [id, secret] = [1, 2].map(|n| format!("6a1253d2-1785-24fd-91c2-f8e78c74551{n}"));
    let create = format!("acl token create -accessor={id} -secret={secret} -service-identity=shop");
    run(&near, &create).expect("created");
    let args = ["-datacenter=dc2", PRIMARY, r#"-hcl=acl { enabled = true, token_ttl = "1s" }"#];
    let mut client = Muster::member(dir.path(), &networks[1], 2, "c2", &args);
    client.wait_for_leader();
    let is_stored = || {
        let bytes = std::fs::read(dir.path().join("c2/last-known-permissions"));
        String::from_utf8_lossy(&bytes.unwrap_or_default()).contains("shop")
    };
    eventually("the token is stored", || {
        let answer = client.get(&format!("/v1/agent/services?token={secret}"));
        if is_stored() { Ok(()) } else { Err(answer.text()) }
    });
    client.kill();
    run(&near, &format!("acl token delete -accessor-id={id}")).expect("deleted");
    client.start();
    eventually("it is forgotten", || if is_stored() { Err(client.tail()) } else { Ok(()) });
}

#[test]
fn a_server_keeps_the_instances_of_a_failed_datacenter_for_tokens_that_may_read_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (mut near, mut far) = both(dir.path(), &networks, "", PRIMARY);
    near.wait_for_leader();
    far.wait_for_leader();
    wait_for_first_round(&far);
    let [id, secret] = [1, 2].map(|n| format!("6a1253d2-1785-24fd-91c2-f8e78c74551{n}"));
    let create = format!("acl token create -accessor={id} -secret={secret} -service-identity=shop");
    run(&near, &create).expect("created");
    let web = json!({"Node": "n", "Address": "192.0.2.1", "Service": {"Service": "web"}});
    far.put(&format!("/v1/catalog/register?token={ROOT}"), web.to_string());
    let query = json!({"Name": "q", "Service": {"Service": "web", "Failover": {"NearestN": 1}}});
    near.http("POST", &format!("/v1/query?token={ROOT}"), query.to_string());
    let find = |near: &Muster, is_found: bool| {
        for path in ["/v1/health/service/web?dc=dc2&", "/v1/query/q/execute?"] {
            eventually(path, || {
                let text = near.get(&format!("{path}token={secret}")).text();
                if text.contains("192.0.2.1") == is_found { Ok(()) } else { Err(text) }
            });
        }
    };
    find(&near, true);
    far.kill();
    find(&near, true);
    near.signal(libc::SIGTERM);
    near.wait(PATIENCE);
    near.start();
    near.wait_for_leader();
    find(&near, true);
    // The token stays, and loses its permissions.
    near.http("PUT", &format!("/v1/acl/token/{id}?token={ROOT}"), "{}");
    find(&near, false);
}

#[test]
fn a_secondary_datacenter_signs_its_first_certificate_without_the_primary() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    let (mut near, far) = both(dir.path(), &networks, "enable_token_replication = true", PRIMARY);
    wait_for_copies(&far);

    near.kill();
    eventually("a certificate", || {
        far.get(&format!("/v1/agent/connect/ca/leaf/web?token={ROOT}")).try_json()
    });
}

#[test]
fn a_former_secondary_datacenter_allows_a_bootstrap_only_after_a_reset() {
    let dir = tempfile::tempdir().expect("a directory");
    let networks = [Network::new(), Network::new()];
    // Without copies of the tokens, dc2 has no management token.
    let (mut near, mut far) = both(dir.path(), &networks, "", PRIMARY);
    wait_for_copies(&far);

    near.kill();
    far.kill();
    far.replace_argument(PRIMARY, OWN_PRIMARY);
    let mut far = far.argument(r#"-hcl=acl { tokens { initial_management = "" } }"#);
    far.start();
    far.wait_for_leader();

    let refused = far.http("PUT", "/v1/acl/bootstrap", "");
    assert_eq!(refused.status, 403, "{}", refused.text());
    let index: String = refused.text().chars().filter(char::is_ascii_digit).collect();
    std::fs::write(dir.path().join("dc2/s1/acl-bootstrap-reset"), index).expect("written");
    far.put("/v1/acl/bootstrap", "");
}
