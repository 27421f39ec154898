//! Services whose token is deleted while they are registered.

use serde_json::json;
use support::{Muster, Network, eventually};

const ROOT: &str = "11111111-1111-1111-1111-111111111111";

#[test]
fn health_reaches_the_catalog_after_the_token_of_the_service_is_deleted() {
    let dir = tempfile::tempdir().expect("a directory");
    let acl = format!(
        "-hcl=acl {{ enabled = true, default_policy = \"deny\", \
         tokens {{ initial_management = \"{ROOT}\" }} }}"
    );
    let dev = Muster::dev(dir.path(), &Network::new().ip(1), &["-node=n", &acl]);
    dev.wait_for_leader();
    // Returns the accessor and the secret of a new token with these rules.
    let token = |name: &str, rules: &str| {
        let policy = json!({"Name": name, "Rules": rules}).to_string();
        eventually("the policy", || {
            let made = dev.http("PUT", &format!("/v1/acl/policy?token={ROOT}"), &policy);
            if made.status == 200 { Ok(()) } else { Err(made.text()) }
        });
        let body = json!({"Policies": [{"Name": name}]}).to_string();
        let made = dev.http("PUT", &format!("/v1/acl/token?token={ROOT}"), body).json();
        ["AccessorID", "SecretID"].map(|key| made[key].as_str().expect("an id").to_owned())
    };
    let status = |wanted: &str| {
        eventually(&format!("the check is {wanted}"), || {
            let found = dev.json(&format!("/v1/health/checks/web?token={ROOT}"));
            if found[0]["Status"] == wanted { Ok(()) } else { Err(found.to_string()) }
        });
    };
    // The agent may neither write nor read the service.
    let [_, agent] = token("agent", "node \"n\" { policy = \"write\" }");
    dev.put(&format!("/v1/agent/token/agent?token={ROOT}"), json!({"Token": agent}).to_string());
    let [accessor, web] = token("web", "service \"web\" { policy = \"write\" }");
    let service = json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}});
    dev.put(&format!("/v1/agent/service/register?token={web}"), service.to_string());
    status("passing");

    let deleted = dev.http("DELETE", &format!("/v1/acl/token/{accessor}?token={ROOT}"), "");
    assert_eq!(deleted.status, 200);
    let report = |word| dev.put(&format!("/v1/agent/check/{word}/service:web?token={ROOT}"), "");
    report("warn");
    status("warning");
    report("fail");
    status("critical");
    report("pass");
    status("passing");
}
