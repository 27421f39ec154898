//! `init -rotate-tokens`: creates new tokens in the running cluster. The old ones stay valid until
//! `-delete-old-tokens`, because agents use them until they get their new folders.

use client::BlockingClient;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::cluster::{ClusterPlan, PlannedToken};

/// The fields that a new token takes from the old one, so that it keeps what users have added.
const KEPT_FIELDS: [&str; 6] = [
    "Description",
    "Policies",
    "Roles",
    "ServiceIdentities",
    "NodeIdentities",
    "TemplatedPolicies",
];

/// Replaces all tokens of the plan. `server` asks the primary datacenter, whose directory owns the
/// management token.
pub(super) fn replace(server: &BlockingClient, cluster: &mut ClusterPlan) -> Result<(), String> {
    let of_servers = cluster.servers.iter_mut().map(|it| &mut it.token);
    let replication = cluster.replication_token.as_mut();
    let shared = [&mut cluster.client_token, &mut cluster.dns_token];
    for token in of_servers.chain(shared).chain(replication) {
        let old = std::mem::replace(token, PlannedToken::random());
        let path = client::path("/v1/acl/token", &old.accessor);
        let found = server.call(Method::GET, &path, &[], None)?;
        // A missing token has the status 403. It is created later, with the usual permissions.
        if found.status != StatusCode::FORBIDDEN {
            create_like(server, &found.json()?, token)?;
        }
        cluster.old_secrets.replaced.push(old.secret);
    }

    if cluster.is_primary() {
        let new = PlannedToken::random();
        create_like(server, &server.get("/v1/acl/token/self", &[])?, &new)?;
        let old = std::mem::replace(&mut cluster.management_token, new.secret);
        cluster.old_secrets.replaced.push(old);
    }
    Ok(())
}

fn create_like(server: &BlockingClient, old: &Value, new: &PlannedToken) -> Result<(), String> {
    let mut token = json!({"AccessorID": new.accessor, "SecretID": new.secret});
    for field in KEPT_FIELDS {
        token[field] = old[field].clone();
    }
    server.put("/v1/acl/token", &[], Some(token.to_string().into_bytes()))?;
    Ok(())
}
