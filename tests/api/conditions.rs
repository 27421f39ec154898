//! Writes with `?if-index` and `?if-hash`.

use serde_json::{Value, json};
use support::{Muster, Network, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

fn start(dir: &std::path::Path) -> Muster {
    let acl = format!(
        "-hcl=acl {{ enabled = true, default_policy = \"deny\", \
         tokens {{ initial_management = \"{ROOT}\", default = \"{ROOT}\" }} }}"
    );
    let dev = Muster::dev(dir, &Network::new().ip(1), &["-node=n", &acl]);
    dev.wait_for_leader();
    eventually("the first token", || dev.get("/v1/acl/token/self").try_json());
    dev
}

/// Returns the index that the refusal of a write names.
fn refused(dev: &Muster, path: &str, body: &Value) -> u64 {
    let answer = dev.http("PUT", path, body.to_string());
    assert_eq!(answer.status, 409, "{path}: {}", answer.text());
    answer.text().rsplit(' ').next().and_then(|index| index.parse().ok()).expect("an index")
}

#[test]
fn a_write_does_not_overwrite_what_its_author_has_not_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = start(dir.path());
    let policy = dev.http("PUT", "/v1/acl/policy", r#"{"Name": "p"}"#).json();
    let policy = format!("/v1/acl/policy/{}?", policy["ID"].as_str().expect("an id"));
    dev.put("/v1/appconfig/file/shop/a.txt", "a");
    let instance = |text: &str| json!({"Node": "ext", "Address": "127.0.0.9", "Service": {"Service": "db", "Tags": [text]}});
    type Body<'a> = &'a dyn Fn(&str) -> Value;
    let cases: [(&str, Body<'_>); 8] = [
        (&policy, &|text| json!({"Name": "p", "Description": text})),
        ("/v1/namespace/hr?", &|text| json!({"Description": text})),
        (
            "/v1/connect/intentions/exact?source=a&destination=b&",
            &|text| json!({"Action": "deny", "Description": text}),
        ),
        ("/v1/catalog/register?", &instance),
        ("/v1/catalog/metadata/db?", &|text| json!({"owner": text})),
        (
            "/v1/appconfig/grey/shop/a.txt?rule=r&",
            &|text| json!({"Match": [{"Percent": 5}], "Content": text}),
        ),
        ("/v1/appconfig/policy/shop?", &|text| json!({"KeepReleases": text.len()})),
        ("/v1/appconfig/policy/cart?", &|text| json!({"Approvals": text.len() - 2})),
    ];

    for (path, body) in cases {
        dev.put(path, body("old").to_string());
        let seen = refused(&dev, &format!("{path}if-index=0"), &body("mine"));
        dev.put(path, body("other").to_string());

        let now = refused(&dev, &format!("{path}if-index={seen}"), &body("mine"));
        // The refused write has changed nothing, so it is still a change.
        refused(&dev, &format!("{path}if-index={seen}"), &body("mine"));
        dev.put(&format!("{path}if-index={now}"), body("mine").to_string());
    }
}

#[test]
fn an_edit_does_not_bring_back_what_was_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = start(dir.path());
    let intention = "/v1/connect/intentions/exact?source=a&destination=b&";

    for (path, body) in [("/v1/namespace/hr?", json!({})), (intention, json!({"Action": "deny"}))] {
        dev.put(&format!("{path}if-index=0"), body.to_string());
        let seen = &dev.json(path)["ModifyIndex"];
        assert_eq!(dev.http("DELETE", path, "").status, 200);

        refused(&dev, &format!("{path}if-index={seen}"), &body);
        assert_eq!(dev.get(path).status, 404);
    }
    for path in ["/v1/kv/a?if-index=1", "/v1/namespace/hr?if-index=-1"] {
        assert_eq!(dev.http("PUT", path, "{}").status, 400, "{path}");
    }
}

#[test]
fn a_registration_at_an_agent_can_require_a_hash() {
    let dir = tempfile::tempdir().expect("a directory");
    let dev = start(dir.path());
    let register = |hash: &str, port: u16| {
        let body = json!({"Name": "web", "Port": port}).to_string();
        dev.http("PUT", &format!("/v1/agent/service/register?if-hash={hash}"), body).status
    };

    assert_eq!([register("", 1), register("", 2)], [200, 409]);
    let hash =
        dev.json("/v1/agent/service/web")["ContentHash"].as_str().expect("a hash").to_owned();
    assert_eq!([register(&hash, 3), register(&hash, 4)], [200, 409]);
    assert_eq!(dev.json("/v1/agent/service/web")["Port"], 3);
}
