//! How many calls the limits allow, on virtual time.

use std::sync::Arc;
use std::time::Duration;

use model::rpc::RpcError;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{TestServers, labels, scope};
use crate::traffic::{QuotaDecision, Traffic};

/// Starts agents that know these limits.
async fn start(count: u64, limits: Value) -> (TestServers, Vec<Arc<Traffic>>) {
    let servers = TestServers::new();
    servers.put_rules(&json!({"Limits": limits}));
    let agents: Vec<_> = (0..count).map(|seed| servers.agent(seed)).collect();
    for agent in &agents {
        assert_eq!(agent.take_quota(&scope(), "web", &[], 1), None, "it has no rules yet");
        agent.rules(&scope(), &"web".into()).await;
    }
    (servers, agents)
}

fn take(agent: &Traffic, caller: &str, count: u32) -> QuotaDecision {
    agent.take_quota(&scope(), "web", &labels(caller), count).expect("rules")
}

/// Lets each agent ask for its number of calls in each second. Returns the calls that each allows.
async fn load(agents: &[Arc<Traffic>], demands: &[u32], seconds: u32) -> Vec<u32> {
    let mut allowed = vec![0; agents.len()];
    for step in 0..seconds * 100 {
        for (at, (agent, demand)) in agents.iter().zip(demands.iter().cycle()).enumerate() {
            let step = step + at as u32;
            for _ in step * demand / 100..(step + 1) * demand / 100 {
                allowed[at] += u32::from(matches!(take(agent, "", 1), QuotaDecision::Allowed(_)));
            }
        }
        sleep(Duration::from_millis(10)).await;
    }
    allowed
}

#[track_caller]
fn assert_near(allowed: &[u32], wanted: u32, percent: u32) {
    let sum: u32 = allowed.iter().sum();
    assert!(sum.abs_diff(wanted) * 100 <= wanted * percent, "{allowed:?} instead of {wanted}");
}

fn global(rate: u32) -> Value {
    json!({"Name": "all", "Rate": rate, "Scope": "global"})
}

#[tokio::test(start_paused = true)]
async fn all_matching_limits_must_allow_a_call_and_a_refusal_uses_nothing() {
    let orders = json!({"Name": "orders", "When": {"path": "/o"}, "Per": "user", "Rate": 2, "Period": "10s"});
    let all = json!({"Name": "all", "When": {"path": ["/o", "/p"]}, "Rate": 5, "Period": "1m"});
    let (servers, agents) = start(1, json!([orders, all])).await;
    let left = |count| QuotaDecision::Allowed(Some(count));
    let refused =
        |limit: &str, seconds| QuotaDecision::Refused(limit.into(), Duration::from_secs(seconds));
    for (caller, count, wanted) in [
        ("path=/o user=ann", 2, left(0)),
        ("path=/o user=ann", 1, refused("orders", 5)),
        ("path=/o user=bob", 3, refused("orders", 5)),
        ("path=/o user=bob", 1, left(1)),
        ("path=/p", 0, left(2)),
        ("path=/p", 2, left(0)),
        ("path=/o user=ann", 1, refused("all", 12)),
        ("path=/q", 1_000, QuotaDecision::Allowed(None)),
    ] {
        assert_eq!(take(&agents[0], caller, count), wanted, "{count} for {caller}");
    }
    sleep(Duration::from_secs(13)).await;
    assert_eq!(take(&agents[0], "path=/o user=ann", 1), left(0));
    assert_eq!(servers.fake.request_count(), 2, "only the reads of the rules");
}

#[tokio::test(start_paused = true)]
async fn three_agents_keep_a_global_limit_across_an_election() {
    let (servers, agents) = start(3, global(100)).await;
    load(&agents, &[200], 3).await;
    let steady = load(&agents, &[200], 10).await;
    assert_near(&steady, 1_000, 2);
    assert!(steady.iter().all(|own| (250..420).contains(own)), "{steady:?}");

    servers.change(|state| state.error = Some(RpcError::NoLeader));
    let leaderless = load(&agents, &[200], 2).await;
    servers.change(|state| (state.error, state.buckets) = (None, Default::default()));
    let afterwards = load(&agents, &[200], 3).await;
    assert_near(&leaderless, 200, 20);
    assert_near(&[leaderless, afterwards].concat(), 500, 10);
}

#[tokio::test(start_paused = true)]
async fn the_limit_holds_however_the_calls_are_spread() {
    // Columns: agents, the limit, their calls in each second, and the calls in twenty seconds.
    for (count, rate, demands, wanted) in [
        (1, 100, &[300][..], 2_000),
        (3, 100, &[300, 10, 0], 2_000),
        (3, 100, &[70, 10, 10], 1_800),
        (30, 50, &[5], 1_000),
        (3, 2, &[100], 40),
    ] {
        let (_servers, agents) = start(count, global(rate)).await;
        load(&agents, demands, 5).await;
        assert_near(&load(&agents, demands, 20).await, wanted, 5);
    }
}

#[tokio::test(start_paused = true)]
async fn rare_calls_count_together_also_under_a_new_leader() {
    let limit =
        json!({"Name": "logins", "Per": "user", "Rate": 5, "Period": "24h", "Scope": "global"});
    let (servers, agents) = start(2, limit).await;
    let mut allowed = String::new();
    for (step, at) in [0, 1, 1, 1, 1, 1, 1].into_iter().enumerate() {
        let decision = take(&agents[at], "user=ann", 1);
        allowed.push(if matches!(decision, QuotaDecision::Allowed(_)) { '+' } else { '-' });
        sleep(Duration::from_secs(900)).await;
        if step == 2 {
            servers.change(|state| state.buckets.clear());
        }
    }
    assert_eq!(allowed, "+++++--");
    assert_eq!(take(&agents[0], "user=bob", 1), QuotaDecision::Allowed(Some(4)));
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_the_fallback_applies_or_everything_is_allowed() {
    for (fallback, wanted) in [(json!(30), 300), (Value::Null, 2_000)] {
        let mut limit = global(100);
        limit["Fallback"] = fallback;
        let (servers, agents) = start(1, limit).await;
        servers.change(|state| state.error = Some(RpcError::NoServers));
        load(&agents, &[200], 7).await;
        assert_near(&load(&agents, &[200], 10).await, wanted, 1);
        servers.change(|state| state.error = None);
        load(&agents, &[200], 4).await;
        assert_near(&load(&agents, &[200], 10).await, 1_000, 5);
    }
}
