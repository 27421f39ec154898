//! The known state of the cluster: the agent's last responses, and the changes between them.

use std::collections::BTreeMap;

use client::agent::{AgentDescription, AgentIdentity, Member};
use client::health::{Check, NodeHealth};
use client::{ApiClient, ApiError, ApiRequest, ApiResult, SessionEntry, parse};
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::changes::{ChangedObject, ObservedChange, ObservedState, RecentChanges};
use crate::doctor::{self, DoctorReport};

/// One of the kinds of data that `top` reads from the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DataSource {
    Agent,
    Members,
    Servers,
    Catalog,
    Sessions,
    Metrics,
    Findings,
}

impl DataSource {
    pub(super) const ALL: [Self; 7] = [
        Self::Agent,
        Self::Members,
        Self::Servers,
        Self::Catalog,
        Self::Sessions,
        Self::Metrics,
        Self::Findings,
    ];

    pub(super) fn request(self, agent: &ApiClient) -> ApiRequest<'_> {
        let get = |path| agent.request(Method::GET, path);
        match self {
            Self::Agent => agent.agent_self().into_request(),
            Self::Members => agent.members().into_request(),
            Self::Servers => get("/v1/operator/autopilot/state"),
            Self::Catalog => agent.health_of_nodes().into_request(),
            Self::Sessions => agent.sessions().into_request(),
            Self::Metrics => get("/v1/agent/metrics"),
            Self::Findings => get(doctor::CLUSTER),
        }
    }

    /// Returns whether a request can wait for a change.
    pub(super) fn can_wait(self) -> bool {
        matches!(self, Self::Catalog | Self::Sessions)
    }

    /// Name in error messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Members => "members",
            Self::Servers => "servers",
            Self::Catalog => "services",
            Self::Sessions => "sessions",
            Self::Metrics => "requests",
            Self::Findings => "findings",
        }
    }
}

/// The servers as the leader sees them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Autopilot {
    pub(super) failure_tolerance: u64,
    pub(super) servers: Option<BTreeMap<String, Server>>,
}

impl Autopilot {
    pub(super) fn servers(&self) -> impl Iterator<Item = &Server> {
        self.servers.iter().flat_map(BTreeMap::values)
    }

    pub(super) fn leader(&self) -> Option<&Server> {
        self.servers().find(|server| server.status == "leader")
    }

    /// Returns how many of the leader's log entries a server does not have yet.
    pub(super) fn behind(&self, server: &Server) -> Option<u64> {
        Some(self.leader()?.last_index.saturating_sub(server.last_index))
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Server {
    pub(super) name: String,
    pub(super) healthy: bool,
    /// `leader`, `voter` or `non-voter`.
    pub(super) status: String,
    pub(super) last_contact: String,
    last_index: u64,
}

/// Returns the first non-empty line of a check's output.
pub(super) fn reason(check: &Check) -> &str {
    check.output.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default()
}

/// The agent's metrics of the last 10 s.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Metrics {
    pub(super) gauges: Vec<Gauge>,
    pub(super) counters: Vec<MetricValues>,
    pub(super) samples: Vec<MetricValues>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Gauge {
    pub(super) name: String,
    pub(super) value: f64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MetricValues {
    pub(super) name: String,
    pub(super) count: u64,
    pub(super) mean: f64,
    pub(super) max: f64,
    pub(super) labels: BTreeMap<String, String>,
}

/// The last responses, and what changed.
#[derive(Debug, Default)]
pub(super) struct ClusterFacts {
    pub(super) agent: AgentIdentity,
    /// The datacenter that is shown, if it is not the agent's.
    pub(super) elsewhere: Option<String>,
    /// The namespace that is shown, unless it is `default`.
    pub(super) chosen_namespace: Option<String>,
    pub(super) doctor: DoctorReport,
    pub(super) members: Vec<Member>,
    pub(super) servers: Autopilot,
    pub(super) nodes: Vec<NodeHealth>,
    pub(super) sessions: Vec<SessionEntry>,
    pub(super) metrics: Metrics,
    pub(super) changes: RecentChanges,
    /// Why a source could not be read the last time.
    pub(super) errors: BTreeMap<DataSource, ApiError>,
}

impl ClusterFacts {
    /// Takes over a response, or the reason why there is none. Older data is kept after an error.
    pub(super) fn on_answer(&mut self, source: DataSource, answer: ApiResult<&[u8]>, now: Instant) {
        match answer.and_then(|body| self.replace(source, body, now).map_err(ApiError::Malformed)) {
            Ok(()) => _ = self.errors.remove(&source),
            Err(error) => {
                if source == DataSource::Servers && matches!(error, ApiError::NoLeader(_)) {
                    self.servers = Autopilot::default();
                    self.changes.observe(source, leader(&self.servers), now);
                }
                self.errors.insert(source, error);
            }
        }
    }

    /// Returns whether the leader is unknown because the list of servers could not be read. Returns
    /// false if the servers have answered that they have no leader.
    pub(super) fn leader_is_unknown(&self) -> bool {
        self.errors
            .get(&DataSource::Servers)
            .is_some_and(|error| !matches!(error, ApiError::NoLeader(_)))
    }

    fn replace(&mut self, source: DataSource, body: &[u8], now: Instant) -> Result<(), String> {
        match source {
            DataSource::Agent => self.agent = parse::<AgentDescription>(body)?.config,
            DataSource::Members => {
                self.members = list(body)?;
                self.keep_shown_members();
                self.changes.observe(source, members(&self.members), now);
            }
            DataSource::Servers => {
                self.servers = parse(body)?;
                self.changes.observe(source, leader(&self.servers), now);
            }
            DataSource::Catalog => {
                self.nodes = list(body)?;
                self.changes.observe(source, catalog(&self.nodes), now);
            }
            DataSource::Sessions => self.sessions = list(body)?,
            DataSource::Metrics => self.metrics = parse(body)?,
            DataSource::Findings => self.doctor = parse(body)?,
        }
        Ok(())
    }

    /// Keeps only the members of the datacenter that is shown. Does nothing if this is the agent's
    /// datacenter. For another datacenter, the agent has listed the servers of all datacenters, and
    /// has appended to each name the datacenter of the server.
    fn keep_shown_members(&mut self) {
        let Some(datacenter) = &self.elsewhere else { return };
        self.members.retain(|member| member.tags.get("dc") == Some(datacenter));
        let suffix = format!(".{datacenter}");
        for member in &mut self.members {
            if let Some(name) = member.name.strip_suffix(&suffix) {
                member.name = name.to_owned();
            }
        }
    }

    /// Returns the datacenter that is shown.
    pub(super) fn datacenter(&self) -> &str {
        self.elsewhere.as_deref().unwrap_or(&self.agent.datacenter)
    }

    /// Returns the namespace whose services are shown.
    pub(super) fn namespace(&self) -> &str {
        self.chosen_namespace.as_deref().unwrap_or(model::DEFAULT_NAMESPACE)
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = &ObservedChange> {
        self.changes.newest_first()
    }
}

/// Parses a list, which can be `null`.
fn list<T: DeserializeOwned>(body: &[u8]) -> Result<Vec<T>, String> {
    Ok(parse::<Option<Vec<T>>>(body)?.unwrap_or_default())
}

fn members(members: &[Member]) -> BTreeMap<ChangedObject, ObservedState> {
    let observed = |member: &Member| ObservedState {
        what: format!("member {}", member.name),
        state: member.status().to_owned(),
        ..ObservedState::default()
    };
    members.iter().map(|one| (ChangedObject::Member(one.name.clone()), observed(one))).collect()
}

fn leader(servers: &Autopilot) -> BTreeMap<ChangedObject, ObservedState> {
    let name = servers.leader().map_or("none", |server| server.name.as_str());
    let observed = ObservedState {
        what: "leader".to_owned(),
        state: name.to_owned(),
        ..ObservedState::default()
    };
    BTreeMap::from([(ChangedObject::Leader, observed)])
}

fn catalog(nodes: &[NodeHealth]) -> BTreeMap<ChangedObject, ObservedState> {
    let mut all = BTreeMap::new();
    for node in nodes {
        let name = node.node.name.to_string();
        for instance in &node.services {
            let observed = ObservedState {
                what: format!("{} on {name}", instance.name),
                state: "registered".to_owned(),
                index: instance.modify_index,
                ..ObservedState::default()
            };
            all.insert(ChangedObject::Instance(name.clone(), instance.id.to_string()), observed);
        }
        for check in &node.checks {
            let what = match &*check.service_name {
                "" => format!("node {name}: {}", check.name),
                service => format!("{service} on {name}: {}", check.name),
            };
            let reason = if &*check.status == "passing" { "" } else { reason(check) };
            let observed = ObservedState {
                what,
                state: check.status.to_string(),
                reason: reason.to_owned(),
                index: check.modify_index,
            };
            all.insert(ChangedObject::Check(name.clone(), check.id.to_string()), observed);
        }
    }
    all
}
