//! The state of the cluster in a few lines.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::facts::{ClusterFacts, DataSource};
use super::findings;
use super::table::shown_number;
use super::tables::{HTTP, SLOW, health, per_second};
use super::text::{TextStyle, clean};

const DNS: &str = ".dns.questions";
const RPC: &str = ".rpc.request";
const LOCKS: &str = ".state.locks";

/// The numbers above the tables.
pub(super) struct ClusterSummary<'a> {
    facts: &'a ClusterFacts,
    /// Members by status.
    members: BTreeMap<&'static str, u64>,
    instances: u64,
    passing: u64,
    warning: u64,
    critical: u64,
    /// Number of keys that are locked by a session. `None` if the agent is not a server.
    locks: Option<u64>,
    http: f64,
    dns: f64,
    rpc: f64,
    /// Slow HTTP requests in the last interval.
    slow: u64,
}

/// A title, and the parts of the text that follows the title.
pub(super) type SummaryLine = (&'static str, Vec<(String, TextStyle)>);

impl<'a> ClusterSummary<'a> {
    pub(super) fn new(facts: &'a ClusterFacts) -> Self {
        let mut members: BTreeMap<&'static str, u64> = BTreeMap::new();
        for member in &facts.members {
            *members.entry(member.status()).or_default() += 1;
        }
        let services = health(facts);
        let (mut instances, mut passing, mut warning, mut critical) = (0, 0, 0, 0);
        for service in services.values() {
            instances += service.passing + service.warning + service.critical;
            // A service is as healthy as its worst instance.
            let counted = match (service.critical, service.warning) {
                (0, 0) => &mut passing,
                (0, _) => &mut warning,
                _ => &mut critical,
            };
            *counted += 1;
        }
        let metrics = &facts.metrics;
        let locks = metrics.gauges.iter().find(|gauge| gauge.name.ends_with(LOCKS));
        let slow = metrics.counters.iter().filter(|one| one.name.ends_with(SLOW));
        Self {
            facts,
            members,
            instances,
            passing,
            warning,
            critical,
            locks: locks.map(|gauge| gauge.value as u64),
            http: per_second(&metrics.samples, HTTP),
            dns: per_second(&metrics.counters, DNS),
            rpc: per_second(&metrics.counters, RPC),
            slow: slow.map(|one| one.count).sum(),
        }
    }

    pub(super) fn lines(&self) -> Vec<SummaryLine> {
        vec![
            ("Members", self.members()),
            ("Leader", self.leader()),
            ("Services", self.services()),
            ("Namespace", self.namespaces()),
            ("Sessions", self.sessions()),
            ("Requests", self.requests()),
            ("Backup", findings::backup(self.facts)),
            ("Findings", findings::counts(self.facts)),
        ]
    }

    fn members(&self) -> Vec<(String, TextStyle)> {
        let tone = |status| match status {
            "alive" => TextStyle::Good,
            "failed" => TextStyle::Critical,
            "leaving" => TextStyle::Warning,
            _ => TextStyle::Faint,
        };
        let part =
            |(status, number): (&&'static str, &u64)| (format!("{number} {status}"), tone(*status));
        self.members.iter().map(part).collect()
    }

    fn leader(&self) -> Vec<(String, TextStyle)> {
        let servers = &self.facts.servers;
        let mut parts = match servers.leader() {
            Some(leader) => vec![(clean(&leader.name), TextStyle::Good)],
            None if self.facts.leader_is_unknown() => {
                return vec![("unknown".to_owned(), TextStyle::Warning)];
            }
            None => vec![("none".to_owned(), TextStyle::Critical)],
        };
        let all = servers.servers().count();
        let healthy = servers.servers().filter(|server| server.healthy).count();
        let tone = if healthy == all { TextStyle::Good } else { TextStyle::Warning };
        parts.push((format!("{healthy} of {all} servers healthy"), tone));
        parts.push((format!("{} can fail", servers.failure_tolerance), TextStyle::Plain));
        let behind = servers.servers().filter_map(|one| Some((servers.behind(one)?, one)));
        if let Some((entries, server)) = behind.max_by_key(|(entries, _)| *entries)
            && entries > 0
        {
            let text = format!("{} is {entries} entries behind", clean(&server.name));
            parts.push((text, TextStyle::Plain));
        }
        parts
    }

    fn services(&self) -> Vec<(String, TextStyle)> {
        let mut parts = vec![(format!("{} passing", self.passing), TextStyle::Good)];
        for (number, status, tone) in [
            (self.warning, "warning", TextStyle::Warning),
            (self.critical, "critical", TextStyle::Critical),
        ] {
            let tone = if number > 0 { tone } else { TextStyle::Plain };
            parts.push((format!("{number} {status}"), tone));
        }
        parts.push((format!("{} instances", self.instances), TextStyle::Plain));
        parts
    }

    fn namespaces(&self) -> Vec<(String, TextStyle)> {
        let shown = (format!("{} is shown", clean(self.facts.namespace())), TextStyle::Plain);
        std::iter::once(shown).chain(findings::other_namespaces(self.facts)).collect()
    }

    fn sessions(&self) -> Vec<(String, TextStyle)> {
        let mut parts = vec![(self.facts.sessions.len().to_string(), TextStyle::Plain)];
        if let Some(locks) = self.locks {
            parts.push((format!("{locks} locked keys"), TextStyle::Plain));
        }
        parts
    }

    fn requests(&self) -> Vec<(String, TextStyle)> {
        let rate = |rate, what| (format!("{}/s {what}", shown_number(rate)), TextStyle::Plain);
        let mut parts = vec![rate(self.http, "HTTP"), rate(self.dns, "DNS")];
        // Only servers receive requests of other agents.
        if self.rpc > 0.0 {
            parts.push(rate(self.rpc, "RPC"));
        }
        let tone = if self.slow > 0 { TextStyle::Warning } else { TextStyle::Plain };
        parts.push((format!("{} slow", self.slow), tone));
        parts
    }

    pub(super) fn json(&self) -> Value {
        let servers = &self.facts.servers;
        json!({
            "Datacenter": self.facts.datacenter(),
            "Namespace": self.facts.namespace(),
            "Agent": self.facts.agent.node_name,
            "Leader": servers.leader().map(|leader| &leader.name),
            "FailureTolerance": servers.failure_tolerance,
            "Members": self.members,
            "Services": {
                "Passing": self.passing,
                "Warning": self.warning,
                "Critical": self.critical,
            },
            "Instances": self.instances,
            "Sessions": self.facts.sessions.len(),
            "LockedKeys": self.locks,
            "PerSecond": {"HTTP": self.http, "DNS": self.dns, "RPC": self.rpc},
            "SlowRequests": self.slow,
        })
    }
}

/// Returns what could not be read, as text for a terminal. Equal errors are named once.
pub(super) fn problems(facts: &ClusterFacts) -> Vec<String> {
    let mut sources: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (source, error) in &facts.errors {
        sources.entry(error.to_string()).or_default().push(source.name());
    }
    let text = |(error, sources): (String, Vec<&str>)| {
        let some = sources.len() < DataSource::ALL.len();
        let prefix = if some { format!("{}: ", sources.join(", ")) } else { String::new() };
        format!("{prefix}{}", clean(&error))
    };
    sources.into_iter().map(text).collect()
}
