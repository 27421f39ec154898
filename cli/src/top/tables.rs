//! The tables that `top` shows.

use std::collections::BTreeMap;

use client::SessionEntry;
use client::agent::Member;
use client::health::Check;
use model::text::duration::GoDuration;
use tokio::time::Instant;

use super::facts::{ClusterFacts, MetricValues, Server, reason};
use super::table::{Cell, Column, Row, Table, number, text};
use super::text::TextStyle;

/// Length of the interval to which the agent's metrics belong, in seconds.
const INTERVAL: f64 = 10.0;

/// One of the tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Services,
    Members,
    Requests,
    Sessions,
    Changes,
    Findings,
}

impl Tab {
    pub(super) const ALL: [Self; 6] = [
        Self::Services,
        Self::Members,
        Self::Requests,
        Self::Sessions,
        Self::Changes,
        Self::Findings,
    ];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Services => "Services",
            Self::Members => "Members",
            Self::Requests => "Requests",
            Self::Sessions => "Sessions",
            Self::Changes => "Changes",
            Self::Findings => "Findings",
        }
    }

    /// Returns the table. Its most important rows come first.
    pub(super) fn table(self, facts: &ClusterFacts, now: Instant) -> Table {
        match self {
            Self::Services => services(facts),
            Self::Members => members(facts),
            Self::Requests => requests(facts),
            Self::Sessions => sessions(facts),
            Self::Changes => changes(facts, now),
            Self::Findings => super::findings::table(facts),
        }
    }
}

/// Health of an instance, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Health {
    #[default]
    Passing,
    Warning,
    Critical,
}

impl Health {
    fn of(check: &Check) -> Self {
        match &*check.status {
            "passing" => Health::Passing,
            "warning" => Health::Warning,
            _ => Health::Critical,
        }
    }

    fn tone(self) -> TextStyle {
        match self {
            Health::Passing => TextStyle::Plain,
            Health::Warning => TextStyle::Warning,
            Health::Critical => TextStyle::Critical,
        }
    }
}

/// A service with the health of its instances.
#[derive(Debug, Default)]
pub(super) struct ServiceHealth {
    pub(super) passing: u64,
    pub(super) warning: u64,
    pub(super) critical: u64,
    worst: Health,
    /// Why the worst instance is not passing.
    reason: String,
}

impl ServiceHealth {
    fn add(&mut self, health: Health, node: &str, reason: &str) {
        match health {
            Health::Passing => self.passing += 1,
            Health::Warning => self.warning += 1,
            Health::Critical => self.critical += 1,
        }
        if health > self.worst {
            self.worst = health;
            self.reason = format!("{node}: {reason}");
        }
    }
}

/// Returns all services by name. A failed check of a node affects all service instances on the
/// node.
pub(super) fn health(facts: &ClusterFacts) -> BTreeMap<&str, ServiceHealth> {
    let mut services: BTreeMap<&str, ServiceHealth> = BTreeMap::new();
    for node in &facts.nodes {
        // The worst check of each instance, by the instance's id. Ids are compared without regard
        // to case. The empty id stands for the node.
        let mut worst: BTreeMap<String, &Check> = BTreeMap::new();
        for check in &node.checks {
            let worst = worst.entry(check.service_id.to_ascii_lowercase()).or_insert(check);
            if Health::of(check) > Health::of(worst) {
                *worst = check;
            }
        }
        for instance in &node.services {
            let own = worst.get(&instance.id.to_ascii_lowercase());
            let found = [own, worst.get("")].into_iter().flatten();
            let found = found.max_by_key(|check| Health::of(check));
            let (health, reason) =
                found.map_or((Health::Passing, ""), |check| (Health::of(check), reason(check)));
            services.entry(&instance.name).or_default().add(health, &node.node.name, reason);
        }
    }
    services
}

fn services(facts: &ClusterFacts) -> Table {
    const COLUMNS: &[Column] = &[
        text("Service"),
        number("Instances"),
        number("Passing"),
        number("Warning"),
        number("Critical"),
        text("Reason"),
    ];
    let mut found: Vec<(&str, ServiceHealth)> = health(facts).into_iter().collect();
    found.sort_by_key(|(_, service)| std::cmp::Reverse(service.worst));
    let row = |(name, service): (&str, ServiceHealth)| {
        let ServiceHealth { passing, warning, critical, worst, reason } = service;
        let counts = [passing + warning + critical, passing, warning, critical].map(Cell::from);
        let cells = [Cell::from(name)].into_iter().chain(counts).chain([reason.as_str().into()]);
        Row { cells: cells.collect(), tone: worst.tone() }
    };
    Table { columns: COLUMNS, rows: found.into_iter().map(row).collect() }
}

fn members(facts: &ClusterFacts) -> Table {
    const COLUMNS: &[Column] = &[
        text("Node"),
        text("Status"),
        text("Type"),
        text("Address"),
        text("Version"),
        number("Behind"),
        number("Contact ms"),
    ];
    let servers: BTreeMap<&str, &Server> =
        facts.servers.servers().map(|server| (server.name.as_str(), server)).collect();
    let rank = |member: &Member| match member.status() {
        "failed" => 0,
        "leaving" => 1,
        "alive" if member.is_server() => 2,
        "alive" => 3,
        _ => 4,
    };
    let mut found: Vec<&Member> = facts.members.iter().collect();
    found.sort_by(|a, b| (rank(a), &a.name).cmp(&(rank(b), &b.name)));
    let row = |member: &Member| {
        let server = servers.get(member.name.as_str()).copied();
        let kind = match server {
            Some(server) => server.status.as_str(),
            None if member.is_server() => "server",
            None => "client",
        };
        let build = member.tag("build");
        // In a member's tag `build`, Muster writes Consul's version, a colon and its own version.
        let version = build.split(':').find(|part| !part.is_empty());
        let version = build.split(':').nth(1).filter(|own| !own.is_empty()).or(version);
        let tone = match member.status() {
            "alive" if server.is_none_or(|server| server.healthy) => TextStyle::Plain,
            "alive" | "leaving" => TextStyle::Warning,
            "failed" => TextStyle::Critical,
            _ => TextStyle::Faint,
        };
        Row {
            cells: vec![
                member.name.as_str().into(),
                member.status().into(),
                kind.into(),
                member.address.as_str().into(),
                version.into(),
                server.and_then(|server| facts.servers.behind(server)).into(),
                server.and_then(contact_ms).into(),
            ],
            tone,
        }
    };
    Table { columns: COLUMNS, rows: found.into_iter().map(row).collect() }
}

/// Returns how long ago a server has heard from the leader, in milliseconds.
fn contact_ms(server: &Server) -> Option<u64> {
    let ns = GoDuration::parse(&server.last_contact).ok()?.0;
    Some(u64::try_from(ns).ok()? / 1_000_000)
}

/// Adds up the requests per second of all metrics whose names end with `ending`. In JSON, the names
/// of metrics begin with a prefix that operators can choose.
pub(super) fn per_second(values: &[MetricValues], ending: &str) -> f64 {
    let counts = values.iter().filter(|one| one.name.ends_with(ending)).map(|one| one.count);
    counts.sum::<u64>() as f64 / INTERVAL
}

pub(super) const HTTP: &str = ".api.http";
pub(super) const SLOW: &str = ".http.slow";

fn requests(facts: &ClusterFacts) -> Table {
    const COLUMNS: &[Column] = &[
        text("Request"),
        number("Per second"),
        number("Slow"),
        number("Mean ms"),
        number("Longest ms"),
    ];
    let metrics = &facts.metrics;
    let slow: BTreeMap<_, u64> = metrics
        .counters
        .iter()
        .filter(|one| one.name.ends_with(SLOW))
        .map(|one| (&one.labels, one.count))
        .collect();
    let mut rows: Vec<(u64, u64, Row)> = Vec::new();
    for one in metrics.samples.iter().filter(|one| one.name.ends_with(HTTP) && one.count > 0) {
        let slow = slow.get(&one.labels).copied().unwrap_or(0);
        let label = |name: &str| one.labels.get(name).map_or("", String::as_str);
        // The metric has `v1_kv_` for `/v1/kv/`.
        let request = format!("{} /{}", label("method"), label("path").replace('_', "/"));
        // If a request took more than a second, but the agent counts no slow request, the request
        // has waited for a change. Its time says nothing about the speed of the agent.
        let waited = slow == 0 && one.max > 1_000.0;
        let time = |ms: f64| if waited { Cell::None } else { Cell::Number(ms) };
        let cells = vec![
            request.as_str().into(),
            Cell::Number(one.count as f64 / INTERVAL),
            slow.into(),
            time(one.mean),
            time(one.max),
        ];
        let tone = if slow > 0 { TextStyle::Warning } else { TextStyle::Plain };
        rows.push((slow, one.count, Row { cells, tone }));
    }
    rows.sort_by_key(|(slow, count, _)| std::cmp::Reverse((*slow, *count)));
    Table { columns: COLUMNS, rows: rows.into_iter().map(|(.., row)| row).collect() }
}

fn sessions(facts: &ClusterFacts) -> Table {
    const COLUMNS: &[Column] =
        &[text("Session"), text("Name"), text("Node"), text("TTL"), text("Behavior")];
    let mut found: Vec<_> = facts.sessions.iter().collect();
    found.sort_by_key(|session| (&session.node, &session.name, &session.id));
    let row = |session: &SessionEntry| {
        let cells = [&session.id, &session.name, &session.node, &session.ttl, &session.behavior];
        Row { cells: cells.map(|text| text.as_str().into()).to_vec(), tone: TextStyle::Plain }
    };
    Table { columns: COLUMNS, rows: found.into_iter().map(row).collect() }
}

fn changes(facts: &ClusterFacts, now: Instant) -> Table {
    const COLUMNS: &[Column] =
        &[text("Ago"), text("What"), text("Before"), text("Now"), text("Reason")];
    let row = |change: &super::changes::ObservedChange| {
        let seconds = |at| now.saturating_duration_since(at).as_secs().max(1);
        let tone = match change.now.as_str() {
            "critical" | "failed" | "none" => TextStyle::Critical,
            "warning" | "leaving" => TextStyle::Warning,
            _ => TextStyle::Plain,
        };
        Row {
            cells: vec![
                change.at.map_or(Cell::None, |at| Cell::Age(seconds(at))),
                change.what.as_str().into(),
                change.before.as_deref().into(),
                change.now.as_str().into(),
                change.reason.as_str().into(),
            ],
            tone,
        }
    };
    Table { columns: COLUMNS, rows: facts.changes().map(row).collect() }
}
