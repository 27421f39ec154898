//! Measures what traffic rules cost: routed answers next to plain ones, and requests for quota next
//! to reads of keys.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::dns::SIZE;
use crate::catalog;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::target::Target;
use crate::load::{self, Work};
use crate::programs::cluster::{Cluster, Extra, PATIENCE};
use crate::table::Table;
use crate::{Bench, USUAL};

/// Number of values of the label `user` in requests.
pub(crate) const USERS: u64 = 1_000;

pub(crate) async fn run(bench: &Bench<'_>, table: &mut Table) -> Result<(), String> {
    let extra = Extra { settings: json!({"node_meta": {"zone": "a"}}), ..Extra::default() };
    let cluster = Cluster::start_with(bench.program, 1, &bench.dir.join("traffic"), extra).await?;
    let target = cluster.target().await?;
    let dns = Target::new(cluster.kind(), cluster.dns_address(0));
    catalog::fill(&target, SIZE).await?;
    load::fill(&target).await?;
    let name = |work: Work, rules: &str| format!("{} c{USUAL}, {rules}", work.name());
    let pairs = [
        (&dns, Work::Resolve, Work::Resolve),
        (&target, Work::Health { services: SIZE.services }, Work::RoutedHealth),
        (&target, Work::GetDefault, Work::Quota),
    ];
    for (target, plain, _) in pairs {
        bench.measure(&cluster, target, plain, USUAL, &name(plain, "no rules"), table).await?;
    }
    write_rules(&target).await?;
    for (target, plain, ruled) in pairs {
        let what = name(ruled, "traffic rules");
        bench.measure(&cluster, target, ruled, USUAL, &what, table).await?;
        table.compare(&what, &name(plain, "no rules"));
    }
    cluster.stop();
    Ok(())
}

/// Gives each service rules of all kinds, and waits until the agent applies them. They leave out no
/// instance, so that answers keep their size.
async fn write_rules(target: &Target) -> Result<(), String> {
    let to = |version: &str, weight: u32| json!({"Meta": {"version": version}, "Weight": weight});
    let rules = json!({
        "Routes": [
            {"Name": "testers", "When": {"user": ["ann", "bob"]}, "To": [to("2", 1)]},
            {"Name": "canary", "To": [to("1.2.3", 95), to("2", 5)]},
        ],
        "Nearby": {},
        "Breaker": {},
        "Limits": [{"Name": "users", "Per": "user", "Rate": 1_000_000, "Scope": "global"}],
    });
    let mut http = Http::open(target).await.map_err(|cause| cause.to_string())?;
    for service in (0..SIZE.services).map(catalog::service) {
        let path = format!("/v1/traffic/rules/{service}");
        asked(&mut http, "PUT", &path, rules.to_string().as_bytes()).await?;
    }
    let (last, began) = (catalog::service(SIZE.services - 1), Instant::now());
    let path = format!("/v1/traffic/explain/{last}");
    while !String::from_utf8_lossy(&asked(&mut http, "GET", &path, b"").await?).contains("canary") {
        if began.elapsed() > PATIENCE {
            return Err("the agent does not apply the traffic rules".to_owned());
        }
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}
