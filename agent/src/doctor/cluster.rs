//! Judges whether the cluster is healthy and safe.

use std::collections::{BTreeMap, BTreeSet};

use cluster::problems::SERVER_REQUESTS;
use model::Name;
use model::diagnosis::{
    AgentFacts, BackupFacts, BackupPause, ClusterSurvey, NodeProblem, ServerFacts, ServiceSample,
    SurveyedServer,
};
use model::primary::PrimaryOverview;
use model::problem_report::AgentProblems;
use model::row::Status;
use model::rpc::RpcError;
use model::text::date::rfc3339;
use model::text::duration::GoDuration;

use super::agents::{ReportingAgent, is_dev, judge_agents};
use super::failover::{DrainEvidence, judge_drain};
use super::finding::{Finding, listed};
use super::gossip::{GossipEvidence, judge_gossip};
use super::kinds::*;
use super::primary::judge_primary;
use super::reports::judge_reports;
use super::trials::{AgentTrials, judge_trials};

/// A disk is low below this many times its reserve, which is 1 GiB with the default reserve.
const LOW_RESERVES: u64 = 8;
/// The same for small disks, whose reserve is a tenth of their size.
const LOW_RESERVES_IF_SMALL: u64 = 2;
const USUAL_RESERVE: u64 = 128 << 20;
/// Maximum number of failed members, and of templates, that are named.
const NAMED_MAX: usize = 10;

/// All that the token may know about the cluster.
pub(crate) struct ClusterEvidence {
    pub(crate) survey: Result<ClusterSurvey, RpcError>,
    /// The facts of this agent, or why the token may not have them. `None` if the question is about
    /// another datacenter.
    pub(crate) local: Option<Result<LocalEvidence, String>>,
    /// The client agents that gossip has marked as failed.
    pub(crate) failed_members: Vec<Name>,
    /// Name and address for gossip of the nodes that only gossip cannot reach.
    pub(crate) blocked_nodes: Vec<(Name, Name)>,
    /// Empty if the token may not have it.
    pub(crate) gossip: GossipEvidence,
    pub(crate) trials: AgentTrials,
    /// The work that fails on the servers and on this agent.
    pub(crate) problems: Vec<NodeProblem>,
    /// What agents have reported to the leader, or why that is unknown. `None` if it was not asked for.
    pub(crate) reports: Option<Result<AgentProblems, String>>,
    /// `None` unless the datacenter is known to be drained.
    pub(crate) drain: Option<DrainEvidence>,
    /// `None` without a leader or the permission.
    pub(crate) primary: Option<PrimaryOverview>,
}

impl ClusterEvidence {
    /// Returns evidence that has only what the servers know.
    pub(crate) fn new(survey: Result<ClusterSurvey, RpcError>, gossip: GossipEvidence) -> Self {
        Self {
            survey,
            local: None,
            failed_members: Vec::new(),
            blocked_nodes: Vec::new(),
            gossip,
            trials: AgentTrials::default(),
            problems: Vec::new(),
            reports: None,
            drain: None,
            primary: None,
        }
    }
}

/// The facts of the agent that was asked.
pub(crate) struct LocalEvidence {
    pub(crate) node: Name,
    pub(crate) is_server: bool,
    pub(crate) facts: AgentFacts,
    /// Destination and error of each template that is not current.
    pub(crate) templates: Vec<(String, String)>,
}

/// A server that has reported its facts.
type ReportingServer<'a> = (&'a Name, &'a ServerFacts);

/// Returns all findings. A finding says that something is fine only if all servers have reported.
pub(crate) fn judge_cluster(evidence: &ClusterEvidence) -> Vec<Finding> {
    let mut found = Vec::from_iter(evidence.drain.as_ref().map(judge_drain));
    evidence.primary.iter().for_each(|overview| judge_primary(overview, &mut found));
    let mut servers: Vec<&SurveyedServer> = Vec::new();
    match &evidence.survey {
        Ok(survey) => {
            found.extend((!survey.has_leader).then(|| NO_LEADER.found()));
            found.extend(survey.servers.is_none().then(|| SERVERS_HIDDEN.found()));
            servers.extend(survey.servers.iter().flatten());
            servers.sort_by_key(|server| &server.name);
            quorum(&servers, survey.has_leader, &mut found);
            let is_known = survey.has_leader && survey.servers.is_some();
            judge_gossip(&evidence.gossip, is_known.then_some(&servers), &mut found);
            services(survey, &mut found);
        }
        Err(error) => found.extend(without_survey(error, &evidence.trials)),
    }
    let reports: Vec<ReportingServer<'_>> = servers
        .iter()
        .filter_map(|server| Some((&server.name, &**server.facts.as_ref()?.as_ref().ok()?)))
        .collect();
    let is_complete = !reports.is_empty() && reports.len() == servers.len();
    disks(&reports, is_complete, &mut found);
    master_keys(&reports, is_complete, &mut found);
    backups(&reports, is_complete, &mut found);

    let mut agents: Vec<ReportingAgent<'_>> = reports
        .iter()
        .map(|&(node, facts)| ReportingAgent { node, is_server: true, facts: &facts.agent })
        .collect();
    match &evidence.local {
        Some(Ok(local)) => {
            let LocalEvidence { node, is_server, facts, .. } = local;
            if agents.iter().all(|agent| agent.node != &**node) {
                agents.push(ReportingAgent { node, is_server: *is_server, facts });
            }
            templates(local, &mut found);
        }
        Some(Err(_)) if evidence.trials.is_unverified => {
            found.push(AGENT_UNVERIFIED.with("reason", "no server can verify the token"));
        }
        Some(Err(reason)) => found.push(AGENT_UNKNOWN.with("reason", reason)),
        None => {}
    }
    judge_agents(&agents, is_complete, &mut found);
    members(evidence, &mut found);
    judge_trials(&evidence.trials, &mut found);
    problems(evidence, &mut found);
    if let Some(reports) = &evidence.reports {
        let local = evidence.local.as_ref().and_then(|local| local.as_ref().ok());
        judge_reports(reports, local.map(|local| &*local.node), &mut found);
    }
    found
}

fn problems(evidence: &ClusterEvidence, found: &mut Vec<Finding>) {
    // Other findings report an outage.
    let has_leader = evidence.survey.as_ref().is_ok_and(|survey| survey.has_leader);
    for it in evidence.problems.iter().filter(|it| has_leader || &*it.task != SERVER_REQUESTS.task)
    {
        let kind = if it.is_severe { &TASK_FAILING } else { &TASK_RETRYING };
        let finding = kind
            .with("node", &it.node)
            .with("task", &it.task)
            .with("action", &it.action)
            .with("since", rfc3339(it.since_ms - it.since_ms % 1_000))
            .with("error", &it.error)
            .with("remedy", &it.remedy);
        found.push(finding);
    }
}

fn members(evidence: &ClusterEvidence, found: &mut Vec<Finding>) {
    let blocked = &evidence.blocked_nodes;
    for (node, address) in blocked.iter().take(NAMED_MAX) {
        found.push(GOSSIP_BLOCKED.with("node", node).with("address", address));
    }
    let is_down = |name: &&Name| blocked.iter().all(|(node, _)| node != *name);
    let failed: Vec<&Name> = evidence.failed_members.iter().filter(is_down).collect();
    if !failed.is_empty() {
        let nodes = listed(failed.iter().take(NAMED_MAX));
        found.push(MEMBERS_FAILED.with("count", failed.len()).with("nodes", nodes));
    }
}

fn without_survey(error: &RpcError, trials: &AgentTrials) -> Vec<Finding> {
    let unknown = |reason: &str| CLUSTER_UNKNOWN.with("reason", reason);
    if error.kind().is_unanswered() {
        let kind = if trials.join_error.is_some() { &NO_SERVERS_UNJOINED } else { &NO_SERVERS };
        vec![kind.with("error", error), unknown("no server answers")]
    } else {
        vec![unknown(&error.to_string())]
    }
}

fn quorum(servers: &[&SurveyedServer], has_leader: bool, found: &mut Vec<Finding>) {
    let reports = || servers.iter().filter_map(|server| server.facts.as_ref()?.as_ref().ok());
    let behind: BTreeSet<_> = reports().flat_map(|facts| &facts.unhealthy_servers).collect();
    for server in servers {
        let name = &server.name;
        let unknown = |reason: &str| SERVER_UNKNOWN.with("server", name).with("reason", reason);
        match &server.facts {
            None => found.extend([SERVER_DOWN.with("server", name), unknown("it is down")]),
            // This is the error for a connection that cannot be opened.
            Some(Err(RpcError::NoLeader)) => found.push(unknown("it cannot be reached")),
            Some(Err(error)) => found.push(unknown(&error.to_string())),
            Some(Ok(_)) if behind.contains(&server.id) => {
                found.push(SERVER_BEHIND.with("server", name));
            }
            Some(Ok(_)) => {}
        }
    }
    let count = |test: &dyn Fn(&SurveyedServer) -> bool| {
        servers.iter().filter(|server| server.is_voter && test(server)).count()
    };
    let (voters, alive) = (count(&|_| true), count(&|server| server.facts.is_some()));
    let sound = count(&|it| matches!(it.facts, Some(Ok(_))) && !behind.contains(&it.id));
    let needed = voters / 2 + 1;
    if !has_leader || voters == 0 || reports().any(|facts| is_dev(&facts.agent)) {
        return;
    }
    if alive <= needed && alive < voters {
        found.push(QUORUM_AT_RISK.with("alive", alive).with("voters", voters));
    } else if voters == needed {
        found.push(FEW_SERVERS.with("voters", voters));
    } else if sound > needed {
        found.push(QUORUM_OK.with("tolerance", sound - needed).with("voters", voters));
    }
}

fn services(survey: &ClusterSurvey, found: &mut Vec<Finding>) {
    let before = found.len();
    for health in &survey.namespaces {
        let both = [(&SERVICES_DOWN, &health.down), (&SERVICES_DEGRADED, &health.degraded)];
        for (kind, ServiceSample { count, names }) in both.into_iter().filter(|it| it.1.count > 0) {
            let more = (*count > names.len() as u64).then_some("…");
            let names = listed(names.iter().map(|name| &**name).chain(more));
            let finding = kind.with("namespace", &health.name).with("count", count);
            found.push(finding.with("services", names));
        }
    }
    for sync in &survey.syncs {
        let kind = if sync.status == Status::Critical { &SYNC_FAILING } else { &SYNC_INCOMPLETE };
        found.push(kind.with("sync", &sync.name));
    }
    found.extend((!survey.has_leader || !survey.is_caught_up).then(|| SERVICES_OUTDATED.found()));
    found.extend((!survey.reads_all_services).then(|| SERVICES_HIDDEN.found()));
    if found.len() == before {
        found.push(SERVICES_OK.found());
    }
}

fn disks(reports: &[ReportingServer<'_>], is_complete: bool, found: &mut Vec<Finding>) {
    let before = found.len();
    for (name, facts) in reports {
        match &facts.disk {
            Some(Ok(disk)) => {
                let is_small = disk.reserve < USUAL_RESERVE;
                let times = if is_small { LOW_RESERVES_IF_SMALL } else { LOW_RESERVES };
                let kind = if disk.free <= disk.reserve { &DISK_FULL } else { &DISK_LOW };
                if disk.free <= disk.reserve.saturating_mul(times) {
                    let finding = kind.with("server", name).with("free", disk.free >> 20);
                    found.push(finding.with("reserve", disk.reserve >> 20));
                }
            }
            Some(Err(error)) => found.push(DISK_UNKNOWN.with("server", name).with("reason", error)),
            None => {}
        }
    }
    if is_complete && found.len() == before && reports.iter().all(|it| it.1.disk.is_some()) {
        found.push(DISKS_OK.found());
    }
}

fn master_keys(reports: &[ReportingServer<'_>], is_complete: bool, found: &mut Vec<Finding>) {
    let mut lacking: BTreeMap<&Name, Vec<&Name>> = BTreeMap::new();
    for &(name, facts) in reports {
        for key in &facts.missing_master_keys {
            lacking.entry(key).or_default().push(name);
        }
    }
    found.extend((is_complete && lacking.is_empty()).then(|| MASTER_KEYS_OK.found()));
    for (key, nodes) in lacking {
        found.push(MASTER_KEY_MISSING.with("key", key).with("nodes", listed(nodes)));
    }
}

/// Each leader writes to its own folder, so the newest snapshot may be on any server.
fn backups(reports: &[ReportingServer<'_>], is_complete: bool, found: &mut Vec<Finding>) {
    let scheduled: Vec<(&Name, &BackupFacts)> =
        reports.iter().filter_map(|&(name, facts)| Some((name, facts.backups.as_ref()?))).collect();
    if scheduled.is_empty() {
        found.extend(is_complete.then(|| BACKUPS_OFF.found()));
        return;
    }
    for (name, facts) in &scheduled {
        if facts.pause == Some(BackupPause::AwaitsRestore) {
            found.push(BACKUP_AWAITS_RESTORE.with("server", name));
        } else if let Some(error) = &facts.error {
            found.push(BACKUP_FAILING.with("server", name).with("error", error));
        }
    }
    let interval_ms = scheduled.iter().map(|(_, facts)| facts.interval_ms).max().unwrap_or(0);
    let own = scheduled.iter().filter(|(_, it)| it.pause != Some(BackupPause::AwaitsRestore));
    let newest = own.filter_map(|&(name, facts)| Some((facts.age_ms?, name))).min();
    let is_empty = scheduled.iter().all(|(_, facts)| facts.pause == Some(BackupPause::Empty));
    let shown = |ms: u64| GoDuration::from_millis(ms - ms % 1_000);
    found.extend(match newest {
        Some((age_ms, name)) if age_ms <= interval_ms.saturating_mul(2) => {
            Some(BACKUP_OK.with("age", shown(age_ms)).with("server", name))
        }
        // A server that has not reported may have a newer one.
        _ if !is_complete => None,
        _ if is_empty => Some(BACKUP_EMPTY.found()),
        Some((age_ms, _)) => {
            Some(BACKUP_OLD.with("age", shown(age_ms)).with("interval", shown(interval_ms)))
        }
        None => Some(BACKUP_NONE.found()),
    });
}

fn templates(local: &LocalEvidence, found: &mut Vec<Finding>) {
    found.extend(local.templates.is_empty().then(|| TEMPLATES_OK.with("node", &local.node)));
    for (file, error) in local.templates.iter().take(NAMED_MAX) {
        found.push(
            TEMPLATE_FAILING.with("file", file).with("node", &local.node).with("error", error),
        );
    }
}
