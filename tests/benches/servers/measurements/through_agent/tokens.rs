//! Reads with many tokens that share a large policy, and the lists of tokens and policies.

use serde_json::{Value, json};

use super::site::{Site, send};
use crate::Bench;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::load;
use crate::measurements::access::MANAGEMENT;
use crate::table::Table;

const KEY: &str = "/v1/kv/app-0/key";

pub(super) async fn run(bench: &Bench<'_>, count: u64, table: &mut Table) -> Result<(), String> {
    let (label, shared) = (format!("agent, {count} tokens"), json!({"acl": acl_settings()}));
    let mut site = Site::start_with(bench, label, 1, &shared, &json!({}), table).await?;
    let mut manager = site.connect().await?;

    let rule = |number| format!("key_prefix \"app-{number}/\" {{ policy = \"read\" }}\n");
    create_policy(&mut manager, "shared", &(0..1_000).map(rule).collect::<String>()).await?;
    for number in 1..count / 5 {
        create_policy(&mut manager, &format!("small-{number}"), &rule(number)).await?;
    }
    let mut secrets = Vec::new();
    for _ in 0..count {
        secrets.push(create_token(&mut manager, "shared").await?);
    }
    asked(&mut manager, "PUT", KEY, b"value").await?;
    site.reads(&["acl/tokens", "acl/policies"]).await?;

    // An agent closes a connection that has long sent no first request.
    let mut http = site.connect().await?;
    let mut get = async |secret: &str| {
        http.use_token(secret);
        asked(&mut http, "GET", KEY, b"").await
    };
    for secret in &secrets {
        get(secret).await?;
    }
    let in_turn = async |number: u64| get(&secrets[(number % count) as usize]).await;
    site.measure("get with each token in turn", in_turn).await?;
    site.at_rest("at rest after reads").await?;

    let create = async || create_token(&mut manager, "shared").await;
    let first_use = async |secret: String| get(&secret).await;
    site.measure_prepared("get with a new token", create, first_use).await?;
    site.stop();
    Ok(())
}

/// Returns the block `acl`. Requests without a token may do everything, so that the benchmark can
/// set up and observe the cluster.
pub(super) fn acl_settings() -> Value {
    json!({
        "enabled": true,
        "default_policy": "deny",
        "tokens": {"master": MANAGEMENT, "agent": MANAGEMENT, "default": MANAGEMENT},
    })
}

pub(super) async fn create_policy(http: &mut Http, name: &str, rules: &str) -> Result<(), String> {
    let policy = json!({"Name": name, "Rules": rules});
    // Consul needs some seconds after its first election.
    load::until_ready(async || send(http, "PUT", "/v1/acl/policy", &policy).await).await.map(drop)
}

/// Returns the secret of a new token with this policy.
pub(super) async fn create_token(http: &mut Http, policy: &str) -> Result<String, String> {
    let token =
        send(http, "PUT", "/v1/acl/token", &json!({"Policies": [{"Name": policy}]})).await?;
    token["SecretID"].as_str().map(str::to_owned).ok_or("a token without a secret".to_owned())
}
