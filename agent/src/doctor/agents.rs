//! Judges the facts that every agent has: version, settings, gossip keys, certificates and limits.

use std::collections::{BTreeMap, BTreeSet};

use model::diagnosis::{
    AgentFacts, ExpiringCertificate, FIRST_ROOT, RENEWED_FIRST_ROOT, SERVICES_ROOT,
};
use model::text::date::rfc3339;

use super::finding::{Finding, FindingKind, listed};
use super::kinds::*;

const TLS: &str = "tls.internal_rpc.";
/// Clocks may differ by this many milliseconds. The facts themselves can be some seconds old.
const CLOCK_DIFFERENCE_MAX_MS: u64 = 30_000;

/// A server, or the agent that was asked.
pub(super) struct ReportingAgent<'a> {
    pub(super) node: &'a str,
    pub(super) is_server: bool,
    pub(super) facts: &'a AgentFacts,
}

impl ReportingAgent<'_> {
    fn setting(&self, name: &str) -> Option<&str> {
        self.facts.settings.get(name).map(|value| &**value)
    }

    fn is_off(&self, name: &str) -> bool {
        self.setting(name) == Some("false")
    }

    fn enforces_key(&self) -> bool {
        let is_lax =
            self.is_off("encrypt_verify_incoming") || self.is_off("encrypt_verify_outgoing");
        !self.facts.gossip_keys.is_empty() && !is_lax
    }
}

pub(super) fn is_dev(facts: &AgentFacts) -> bool {
    facts.settings.get("-dev").is_some_and(|value| &**value == "true")
}

/// Adds the findings about these agents. `is_complete` says whether all servers are among them.
pub(super) fn judge_agents(
    agents: &[ReportingAgent<'_>],
    is_complete: bool,
    found: &mut Vec<Finding>,
) {
    let version = agents.first().map_or("", |agent| &*agent.facts.version);
    let versions = differences(agents.iter().map(|it| (it.node, &*it.facts.version)));
    let versions = versions.map(|values| VERSIONS_DIFFER.with("values", values));
    for (problems, fine) in [
        (Vec::from_iter(versions), VERSIONS_OK.with("version", version)),
        (settings(agents), SETTINGS_OK.found()),
        (security(agents), SECURITY_OK.found()),
        (certificates(agents), CERTIFICATES_OK.found()),
        (limits(agents), LIMITS_OK.found()),
    ] {
        found.extend((is_complete && problems.is_empty()).then_some(fine));
        found.extend(problems);
    }
    found.extend(clocks(agents));
}

/// Compares each clock with the one in the middle of the servers' clocks.
fn clocks(agents: &[ReportingAgent<'_>]) -> Vec<Finding> {
    let mut servers: Vec<_> = agents.iter().filter(|agent| agent.is_server).collect();
    servers.sort_by_key(|server| server.facts.now_ms);
    let Some(middle) = servers.get(servers.len() / 2) else { return Vec::new() };
    let differing = |agent: &ReportingAgent<'_>| {
        let difference_ms = agent.facts.now_ms.abs_diff(middle.facts.now_ms);
        let finding = CLOCK_DIFFERS.with("node", agent.node).with("other", middle.node);
        (difference_ms > CLOCK_DIFFERENCE_MAX_MS)
            .then(|| finding.with("seconds", difference_ms / 1_000))
    };
    agents.iter().filter_map(differing).collect()
}

/// Takes pairs of node and value. If the values differ, returns each with its nodes.
fn differences<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Option<String> {
    let mut nodes: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (node, value) in pairs {
        nodes.entry(value).or_default().push(node);
    }
    let parts = nodes.iter().map(|(value, nodes)| format!("{value:?} ({})", listed(nodes)));
    (nodes.len() > 1).then(|| listed(parts))
}

fn settings(agents: &[ReportingAgent<'_>]) -> Vec<Finding> {
    let names: BTreeSet<&str> =
        agents.iter().flat_map(|it| it.facts.settings.keys()).map(|name| &**name).collect();
    let differing = |name: &str| {
        // Of a client agent's settings, only this one must be that of the servers.
        let bound = agents.iter().filter(|it| it.is_server || name == "acl.enabled");
        let values = differences(bound.filter_map(|it| Some((it.node, it.setting(name)?))))?;
        Some(SETTING_DIFFERS.with("setting", name).with("values", values))
    };
    names.into_iter().filter_map(differing).collect()
}

fn security(agents: &[ReportingAgent<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut check = |kind: &'static FindingKind, test: &dyn Fn(&ReportingAgent<'_>) -> bool| {
        let nodes = listed(agents.iter().filter(|agent| test(agent)).map(|agent| agent.node));
        found.extend((!nodes.is_empty()).then(|| kind.with("nodes", nodes)));
    };
    check(&ACLS_OFF, &|it| it.is_off("acl.enabled"));
    check(&ACLS_ALLOW, &|it| {
        it.is_server
            && !it.is_off("acl.enabled")
            && it.setting("acl.default_policy") == Some("allow")
    });
    check(&HTTP_EXPOSED, &|it| it.facts.has_exposed_http);
    // This finding stands for the following ones, which every such agent would have.
    check(&DEV_MODE, &|it| is_dev(it.facts));
    check(&GOSSIP_PLAIN, &|it| !is_dev(it.facts) && !it.enforces_key());
    let primary: BTreeSet<&u32> =
        agents.iter().filter_map(|it| it.facts.gossip_keys.first()).collect();
    check(&GOSSIP_ROTATION, &|it| it.facts.gossip_keys.len() > 1 || primary.len() > 1);
    check(&AUDIT_OFF, &|it| !is_dev(it.facts) && it.is_off("audit.enabled"));

    let mut lacking: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    // Without ACLs, members may change everything anyway, so certificates add nothing to the key.
    let needs_tls = |it: &ReportingAgent<'_>| !(it.enforces_key() && it.is_off("acl.enabled"));
    for agent in agents.iter().filter(|agent| !is_dev(agent.facts) && needs_tls(agent)) {
        // Client agents accept no RPC connections.
        let incoming = agent.is_server.then_some("verify_incoming");
        let needed = incoming.into_iter().chain(["verify_outgoing", "verify_server_hostname"]);
        let off = listed(needed.filter(|name| agent.is_off(&format!("{TLS}{name}"))));
        if !off.is_empty() {
            lacking.entry(off).or_default().push(agent.node);
        }
    }
    for (settings, nodes) in lacking {
        found.push(TLS_INCOMPLETE.with("nodes", listed(nodes)).with("settings", settings));
    }
    found
}

fn certificates(agents: &[ReportingAgent<'_>]) -> Vec<Finding> {
    let mut holders: BTreeMap<_, (&FindingKind, BTreeSet<&str>)> = BTreeMap::new();
    for agent in agents {
        for it in &agent.facts.expiring_certificates {
            let kind = certificate_kind(it, agent.facts.now_ms);
            let certificate = (it.ends_ms, it.begins_ms, &it.place, kind.code);
            holders.entry(certificate).or_insert((kind, BTreeSet::new())).1.insert(agent.node);
        }
    }
    let mut found = Vec::new();
    for ((ends_ms, begins_ms, place, _), (kind, nodes)) in holders {
        let finding = kind.with("place", place).with("nodes", listed(nodes));
        found.push(finding.with("begins", rfc3339(begins_ms)).with("ends", rfc3339(ends_ms)));
    }
    found
}

fn certificate_kind(certificate: &ExpiringCertificate, now_ms: u64) -> &'static FindingKind {
    let is_valid = (certificate.begins_ms..=certificate.ends_ms).contains(&now_ms);
    match (&*certificate.place, is_valid) {
        (RENEWED_FIRST_ROOT, _) if certificate.is_near_end_for_root(now_ms) => &ROOT_RENEWED,
        (RENEWED_FIRST_ROOT, _) => &ROOT_RENEWED_EARLY,
        (FIRST_ROOT, true) => &FIRST_ROOT_ENDS,
        (FIRST_ROOT, false) => &FIRST_ROOT_ENDED,
        (SERVICES_ROOT, true) => &SERVICES_ROOT_ENDS,
        (SERVICES_ROOT, false) => &SERVICES_ROOT_ENDED,
        (_, true) => &CERTIFICATE_EXPIRES,
        (_, false) => &CERTIFICATE_INVALID,
    }
}

fn limits(agents: &[ReportingAgent<'_>]) -> Vec<Finding> {
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    for agent in agents {
        for usage in agent.facts.limits.iter().filter(|usage| usage.is_high()) {
            let finding = match (&*usage.limit, &*usage.namespace) {
                ("open-files", _) => OPEN_FILES_HIGH.with("node", agent.node),
                // All servers report the limits of the data that they share.
                shared if !seen.insert(shared) => continue,
                ("appconfig-bytes", namespace) => BUDGET_HIGH.with("namespace", namespace),
                (limit, "") => LIMIT_HIGH.with("limit", limit),
                (limit, namespace) => LIMIT_HIGH.with("limit", format!("{limit} ({namespace})")),
            };
            found.push(finding.with("used", usage.used).with("max", usage.max));
        }
    }
    found
}
