//! Measures what access control costs: reads with a token compared to reads of a server without
//! access control.

use serde_json::{Value, json};

use crate::catalog::{self, Size};
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::{self, Work};
use crate::programs::cluster::{Cluster, Extra};
use crate::table::Table;
use crate::{Bench, USUAL};

/// Secret of the token that may do everything.
pub(crate) const MANAGEMENT: &str = "5a2e2f0c-5b0e-4ac1-9b9d-0d6b3a1f7c11";
/// Number of services in the catalog, with ten instances each.
const SERVICES: u64 = 100;
/// Rules that allow the measured reads.
const NEEDED: &str = "key_prefix \"bench/\" { policy = \"read\" }\n\
                      service_prefix \"\" { policy = \"read\" }\n\
                      node_prefix \"\" { policy = \"read\" }\n";
/// Number of rules of the token that has many rules. Half of them are for keys, half for services.
const MANY_RULES: usize = 1_000;

/// Measures reads of keys and of instances: without access control, with a few rules, and with many
/// rules.
pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let open = Cluster::start(bench.program, 1, &bench.dir.join("open")).await?;
    let target = open.target().await?;
    fill(&target).await?;
    reads(bench, &open, &target, "no access control", table).await?;
    open.stop();

    let settings = json!({"acl": {
        "enabled": true, "default_policy": "deny",
        "tokens": {"master": MANAGEMENT, "agent": MANAGEMENT},
    }});
    let extra = Extra { settings, ..Extra::default() };
    let closed = Cluster::start_with(bench.program, 1, &bench.dir.join("closed"), extra).await?;
    let manager = Target { token: MANAGEMENT.to_owned(), ..closed.target().await? };
    until_ready(&manager).await?;
    fill(&manager).await?;
    let many: String = (0..(MANY_RULES - NEEDED.lines().count()) / 2)
        .map(|number| {
            format!(
                "key_prefix \"other/{number}/\" {{ policy = \"write\" }}\n\
                 service \"other-{number}\" {{ policy = \"write\" }}\n"
            )
        })
        .collect();
    for (name, rules) in [("a token", NEEDED.to_owned()), ("1,000 rules", many + NEEDED)] {
        let target = Target { token: token(&manager, &rules).await?, ..manager.clone() };
        reads(bench, &closed, &target, name, table).await?;
    }
    closed.stop();
    Ok(())
}

/// Waits until the servers accept policies. Consul needs some seconds for this after its first
/// election.
async fn until_ready(manager: &Target) -> Result<(), String> {
    let mut http = Http::open(manager).await.map_err(|cause| cause.to_string())?;
    let policies = async || asked(&mut http, "GET", "/v1/acl/policies", b"").await.map(drop);
    load::until_ready(policies).await.map_err(|_| "access control does not start".to_owned())
}

async fn fill(target: &Target) -> Result<(), String> {
    load::fill(target).await?;
    catalog::fill(target, Size { services: SERVICES, instances: 10, nodes: 20 }).await
}

async fn reads(
    bench: &Bench<'_>,
    cluster: &Cluster,
    target: &Target,
    name: &str,
    table: &mut Table,
) -> Result<(), String> {
    for work in [Work::GetDefault, Work::Health { services: SERVICES }] {
        let what = |name: &str| format!("{} c{USUAL}, {name}", work.name());
        bench.measure(cluster, target, work, USUAL, &what(name), table).await?;
        table.compare(&what(name), &what("no access control"));
    }
    Ok(())
}

/// Creates a token with these rules. Returns its secret.
async fn token(manager: &Target, rules: &str) -> Result<String, String> {
    let mut http = Http::open(manager).await.map_err(|cause| cause.to_string())?;
    let name = format!("rules-{}", rules.len());
    let policy = json!({"Name": name, "Rules": rules}).to_string();
    asked(&mut http, "PUT", "/v1/acl/policy", policy.as_bytes()).await?;
    let token = json!({"Policies": [{"Name": name}]}).to_string();
    let created = asked(&mut http, "PUT", "/v1/acl/token", token.as_bytes()).await?;
    let created: Value = serde_json::from_slice(&created).map_err(|cause| cause.to_string())?;
    created["SecretID"].as_str().map(str::to_owned).ok_or("a token without a secret".to_owned())
}
