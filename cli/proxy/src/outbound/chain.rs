//! Reads from a discovery chain where connections go (no I/O).
//!
//! The proxy does not see HTTP requests. So it takes the last route of a router, which matches all
//! requests, and a splitter divides connections instead of requests.

use std::time::Duration;

use model::text::duration::GoDuration;
use serde_json::Value;

use crate::api::{list, text};

/// Maximum number of targets in the chain of one upstream. Each needs a connection to the agent.
const TARGETS_MAX: usize = 64;

/// Identifies the instances of a target.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TargetKey {
    pub(super) service: String,
    /// Empty for the local one, with the failover of the service's traffic rules.
    pub(super) datacenter: String,
    /// The filter expression of a subset, or empty.
    pub(super) filter: String,
}

/// A resolver of a chain, with its share of the connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ChainBranch {
    /// In hundredths of a percent.
    pub(super) weight: u64,
    pub(super) connect_timeout: Duration,
    /// The target, followed by those for a failover.
    pub(super) targets: Vec<TargetKey>,
}

/// Returns the branches of a chain that get connections. `is_named` says whether the upstream names the
/// datacenter of the chain.
pub(super) fn branches(chain: &Value, is_named: bool) -> Result<Vec<ChainBranch>, String> {
    let node = |key: &Value| &chain["Nodes"][text(key)];
    let mut start = node(&chain["StartNode"]);
    if let Some(route) = list(&start["Routes"]).last() {
        start = node(&route["NextNode"]);
    }
    let mut branches = Vec::new();
    for split in list(&start["Splits"]) {
        let percent = split["Weight"].as_f64().unwrap_or_default().clamp(0.0, 100.0);
        branches.push(branch(
            chain,
            node(&split["NextNode"]),
            (percent * 100.0).round() as u64,
            is_named,
        )?);
    }
    if branches.is_empty() {
        branches.push(branch(chain, start, 10_000, is_named)?);
    }
    branches.retain(|branch| branch.weight > 0);
    let mut targets: Vec<_> = branches.iter().flat_map(|branch| &branch.targets).collect();
    targets.sort_unstable();
    targets.dedup();
    if targets.len() > TARGETS_MAX {
        return Err(format!("the chain has more than {TARGETS_MAX} targets"));
    }
    Ok(branches)
}

fn branch(chain: &Value, node: &Value, weight: u64, is_named: bool) -> Result<ChainBranch, String> {
    let resolver = &node["Resolver"];
    let timeout = GoDuration::parse(text(&resolver["ConnectTimeout"]));
    let connect_timeout = timeout.map_err(|_| "the chain does not end with a resolver")?.to_std();
    let ids = [&resolver["Target"]].into_iter().chain(list(&resolver["Failover"]["Targets"]));
    // A resolver that chooses datacenters wins over the traffic rules.
    let is_fixed = is_named || resolver["Failover"].is_object() || resolver["Redirected"] == true;
    let datacenter = |target: &Value| match is_fixed || target["Datacenter"] != chain["Datacenter"]
    {
        true => text(&target["Datacenter"]).to_owned(),
        false => String::new(),
    };
    let targets = ids
        .map(|id| &chain["Targets"][text(id)])
        // Targets of cluster peers have no datacenter, and cannot be reached.
        .filter(|target| target["Datacenter"].is_string())
        .map(|target| TargetKey {
            service: text(&target["Service"]).to_owned(),
            datacenter: datacenter(target),
            filter: text(&target["Subset"]["Filter"]).to_owned(),
        });
    Ok(ChainBranch { weight, connect_timeout, targets: targets.collect() })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::config_entry::{ChainOverrides, ChainRequest, ConfigEntry, compile_chain};
    use serde_json::json;

    use super::*;

    /// Compiles the chain of `db`, and describes its branches.
    fn described(entries: &[Value]) -> Result<Vec<String>, String> {
        let row = |entry| {
            let entry = ConfigEntry::decode(entry).expect("decoded").checked().expect("valid");
            Arc::new(entry.to_row().expect("small"))
        };
        let rows: Vec<_> = entries.iter().map(row).collect();
        let overrides = &ChainOverrides::default();
        let request =
            ChainRequest { service: "db", datacenter: "dc1", trust_domain: "t", overrides };
        let branches = branches(&compile_chain(&rows, request).expect("a chain"), false)?;
        let describe = |branch: &ChainBranch| {
            let targets = branch.targets.iter();
            let targets =
                targets.map(|to| format!(" {}@{}[{}]", to.service, to.datacenter, to.filter));
            format!("{} {:?}{}", branch.weight, branch.connect_timeout, targets.collect::<String>())
        };
        Ok(branches.iter().map(describe).collect())
    }

    #[test]
    fn connections_take_the_last_route_and_the_splits() {
        assert_eq!(described(&[]).expect("valid"), ["10000 5s db@[]"]);
        let pinned =
            json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Datacenter": "dc1"}});
        assert_eq!(described(&[pinned]).expect("valid"), ["10000 5s db@dc1[]"]);
        let entries = [
            json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
            json!({"Kind": "service-router", "Name": "db",
                "Routes": [{"Destination": {"Service": "admin"}}]}),
            json!({"Kind": "service-splitter", "Name": "db", "Splits": [
                {"Weight": 99.5, "ServiceSubset": "v1"},
                {"Weight": 0.5, "Service": "new"},
                {"Weight": 0, "Service": "old"},
            ]}),
            json!({"Kind": "service-resolver", "Name": "db", "ConnectTimeout": "2s",
                "Subsets": {"v1": {"Filter": "a in Service.Tags"}},
                "Failover": {"*": {"Datacenters": ["dc2"]}}}),
        ];
        let first = "9950 2s db@dc1[a in Service.Tags] db@dc2[a in Service.Tags]";
        assert_eq!(described(&entries).expect("valid"), [first, "50 5s new@[]"]);
    }

    #[test]
    fn unusable_chains_have_no_targets_or_are_refused() {
        let peer = json!({"Kind": "service-resolver", "Name": "db", "Redirect": {"Peer": "p"}});
        assert_eq!(described(&[peer]).expect("valid"), ["10000 5s"]);
        let all: Vec<String> = (2..66).map(|number| format!("dc{number}")).collect();
        let wide = json!({"Kind": "service-resolver", "Name": "db",
            "Failover": {"*": {"Datacenters": all}}});
        assert_eq!(described(&[wide]), Err("the chain has more than 64 targets".to_owned()));
        assert!(branches(&json!([1]), false).is_err());
    }
}
