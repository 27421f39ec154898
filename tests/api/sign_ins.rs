//! The tokens with which users work in the web UI.

use serde_json::{Value, json};
use support::{Muster, Network, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

fn settings() -> String {
    format!(
        "-hcl=acl {{ enabled = true, default_policy = \"deny\", token_ttl = \"1s\", \
         tokens {{ initial_management = \"{ROOT}\", agent = \"{ROOT}\" }} }}"
    )
}

/// Creates or changes the user `ann`, and returns her.
fn put_user(agent: &Muster, path: &str, policies: &Value, password: &str) -> Value {
    let user = json!({"Name": "ann", "Password": password, "Policies": policies}).to_string();
    eventually("the user", || {
        agent.http("PUT", &format!("/v1/acl/{path}?token={ROOT}"), &user).try_json()
    })
}

fn all_rights() -> Value {
    json!([{"Name": "global-management"}])
}

fn log_in(agent: &Muster, query: &str, password: &str) -> Value {
    let login = json!({"Name": "ann", "Password": password}).to_string();
    agent.http("POST", &format!("/v1/acl/login/password{query}"), login).json()
}

fn secret(token: &Value) -> String {
    token["SecretID"].as_str().expect("a secret").to_owned()
}

#[test]
fn a_sign_in_stands_for_its_user_until_it_ends() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &[&settings()]);
    dev.wait_for_leader();
    let user = put_user(&dev, "user", &json!([]), "one");
    let sign_in = |password| secret(&log_in(&dev, "?sign-in", password));
    let own = |secret: &str| dev.get(&format!("/v1/acl/token/self?token={secret}"));
    let publish = |secret: &str| {
        dev.http("PUT", &format!("/v1/appconfig/file/shop/a.txt?token={secret}"), "a").status
    };

    let [lasting, first, second] =
        [secret(&log_in(&dev, "", "one")), sign_in("one"), sign_in("one")];
    assert!(first != lasting && first != second);
    let described = own(&first).json();
    assert_eq!(
        (&described["AccessorID"], secret(&described)),
        (&user["AccessorID"], first.clone())
    );
    assert!(described["ExpirationTime"].is_string(), "{described}");

    assert_eq!(publish(&first), 403);
    put_user(&dev, "user/ann", &all_rights(), "");
    assert_eq!(publish(&first), 200);
    let release = &dev.json(&format!("/v1/appconfig/history/shop/a.txt?token={ROOT}"))[0];
    assert_eq!((&release["Author"], &release["AccessorID"]), (&json!("ann"), &user["AccessorID"]));

    assert_eq!(dev.http("POST", &format!("/v1/acl/logout?token={first}"), "").status, 200);
    assert_eq!([&first, &second, &lasting].map(|it| own(it).status), [403, 200, 200]);

    put_user(&dev, "user/ann", &all_rights(), "two");
    let third = sign_in("two");
    assert_eq!([&second, &third].map(|it| own(it).status), [403, 200]);

    assert_eq!(dev.http("DELETE", &format!("/v1/acl/user/ann?token={ROOT}"), "").status, 200);
    assert_eq!(own(&third).status, 403);
    let left = dev.json(&format!("/v1/acl/tokens?token={ROOT}")).to_string();
    assert!(!left.contains("Sign-in"), "{left}");
}

#[test]
fn registrations_and_last_known_answers_outlast_a_sign_in() {
    let (dir, network) = (tempfile::tempdir().expect("a directory"), Network::new());
    let flags = ["-server", "-bootstrap", &settings()];
    let mut server = Muster::member(dir.path(), &network, 1, "s1", &flags);
    let agent = Muster::member(dir.path(), &network, 2, "c1", &[&settings()]);
    agent.wait_for_leader();
    put_user(&agent, "user", &all_rights(), "one");
    let token = secret(&log_in(&agent, "?sign-in", "one"));
    agent.put(&format!("/v1/appconfig/file/shop/a?token={ROOT}"), "kept");

    let service = json!({"Name": "web", "Check": {"TTL": "1h"}}).to_string();
    agent.put(&format!("/v1/agent/service/register?token={token}"), service);
    assert_eq!(agent.get(&format!("/v1/appconfig/file/shop/a?token={token}")).text(), "kept");
    assert_eq!(agent.http("POST", &format!("/v1/acl/logout?token={token}"), "").status, 200);
    assert_eq!(agent.get(&format!("/v1/appconfig/file/shop/a?token={token}")).status, 403);

    // Only the token of the registration can bring the service back.
    let gone = json!({"Node": "c1", "ServiceID": "web"}).to_string();
    agent.put(&format!("/v1/catalog/deregister?token={ROOT}"), gone);
    agent.put(&format!("/v1/agent/service/maintenance/web?enable=true&token={ROOT}"), "");
    eventually("the service", || {
        let found = agent.json(&format!("/v1/catalog/service/web?token={ROOT}"));
        if found[0].is_object() { Ok(()) } else { Err(found.to_string()) }
    });

    server.kill();
    let later = log_in(&agent, "?sign-in", "one");
    assert!(later["AuthMethod"].is_null(), "{later}");
    eventually("the last known answer", || {
        let text = agent.get(&format!("/v1/appconfig/file/shop/a?token={}", secret(&later))).text();
        if text == "kept" { Ok(()) } else { Err(text) }
    });
}
