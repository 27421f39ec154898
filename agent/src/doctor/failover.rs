//! Judges which calls of a service leave the datacenter, and whether the other datacenters can take them.

use model::Name;
use model::instance::checker::PortState;
use model::row::DatacenterDrainV1;
use model::text::date::rfc3339;
use model::text::duration::GoDuration;
use model::traffic::remote::TargetState;

use super::finding::Finding;
use super::kinds::*;

/// Where the calls of one caller go. The default stands for a service without rules about other datacenters.
#[derive(Default)]
pub(crate) struct FailoverEvidence {
    pub(crate) source: FailoverSource,
    /// Whether this datacenter is drained.
    pub(crate) is_drained: bool,
    /// The calls that other datacenters get now.
    pub(crate) remote_calls: Vec<RemoteCalls>,
    /// The datacenters that the rules name, whether they get calls or not.
    pub(crate) trials: Vec<TargetTrial>,
}

/// Says whether a service has its own failover, or uses the default of its namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum FailoverSource {
    #[default]
    None,
    Service,
    Namespace,
}

/// The calls that one other datacenter gets.
pub(crate) struct RemoteCalls {
    pub(crate) datacenter: Name,
    /// True if groups that name the datacenter account for all of them.
    pub(crate) is_by_group: bool,
    /// From 0 to 1.
    pub(crate) share: f64,
    pub(crate) instances: usize,
}

/// The result of trying a datacenter as a target.
pub(crate) struct TargetTrial {
    pub(crate) datacenter: Name,
    pub(crate) outcome: TrialOutcome,
}

/// How far the trial of a target has come.
pub(crate) enum TrialOutcome {
    /// The servers of this datacenter have not answered, for this reason.
    Unread(String),
    /// The datacenter takes no calls.
    Closed(TargetState),
    /// It has this number of instances, and none is usable.
    NoneUsable(usize),
    /// The agent may not connect to any usable instance. This is the address of the first.
    NotTried(String),
    /// The agent has tried to connect to one of the usable instances.
    Tried { address: String, port: PortState, usable: usize },
}

/// The drain of the datacenter that a diagnosis of the cluster is about.
pub(crate) struct DrainEvidence {
    pub(crate) datacenter: Name,
    pub(crate) drain: DatacenterDrainV1,
    pub(crate) now_ms: u64,
}

impl FailoverEvidence {
    /// Returns the number of instances in other datacenters that get calls.
    pub(super) fn borrowed(&self) -> usize {
        self.remote_calls.iter().map(|calls| calls.instances).sum()
    }
}

/// `route` is the name of the caller's route, and `included` the number of local instances that get calls.
pub(super) fn judge_failover(
    evidence: &FailoverEvidence,
    route: &str,
    included: usize,
    found: &mut Vec<Finding>,
) {
    for calls in &evidence.remote_calls {
        let finding = if calls.is_by_group {
            CALLS_SHIFTED.with("route", route)
        } else if evidence.is_drained {
            CALLS_DRAINED.found()
        } else {
            CALLS_FAILED_OVER.found()
        };
        let finding = finding.with("datacenter", &calls.datacenter).with("count", calls.instances);
        found.push(finding.with("share", format!("{:.1}%", calls.share * 100.0)));
    }

    if evidence.is_drained && included > 0 {
        found.push(match evidence.source {
            FailoverSource::None => DRAIN_IGNORED.found(),
            FailoverSource::Service | FailoverSource::Namespace => DRAIN_INCOMPLETE.found(),
        });
    }

    let judged = |trial: &TargetTrial| {
        judge_trial(&trial.outcome, evidence.source).with("datacenter", &trial.datacenter)
    };
    found.extend(evidence.trials.iter().map(judged));
}

fn judge_trial(outcome: &TrialOutcome, source: FailoverSource) -> Finding {
    match outcome {
        TrialOutcome::Unread(reason) => TARGET_UNREAD.with("reason", reason),
        TrialOutcome::Closed(TargetState::Drained) => TARGET_DRAINED.found(),
        TrialOutcome::Closed(TargetState::Unknown) => TARGET_UNKNOWN.found(),
        TrialOutcome::Closed(TargetState::Refused(reason)) => TARGET_REFUSES.with("reason", reason),
        TrialOutcome::Closed(TargetState::Silent | TargetState::Open) => TARGET_SILENT.found(),
        // The default of a namespace is also meant for services that run in one datacenter only.
        TrialOutcome::NoneUsable(0) if source == FailoverSource::Namespace => {
            TARGET_SKIPPED.found()
        }
        TrialOutcome::NoneUsable(0) => TARGET_EMPTY.found(),
        TrialOutcome::NoneUsable(all) => TARGET_UNUSABLE.with("all", all),
        TrialOutcome::NotTried(address) => TARGET_NOT_TRIED.with("address", address),
        TrialOutcome::Tried { address, port, usable } => {
            let finding = match port {
                PortState::Accepting => TARGET_OK.found(),
                PortState::Refusing => TARGET_UNREACHABLE.with("error", "connection refused"),
                PortState::Silent => TARGET_UNREACHABLE.with("error", "no answer"),
            };
            finding.with("address", address).with("count", usable)
        }
    }
}

pub(super) fn judge_drain(evidence: &DrainEvidence) -> Finding {
    let DatacenterDrainV1 { reason, since_ms } = &evidence.drain;
    let age_ms = evidence.now_ms.saturating_sub(*since_ms);

    DATACENTER_DRAINED
        .with("datacenter", &evidence.datacenter)
        .with("age", GoDuration::from_millis(age_ms - age_ms % 1_000))
        .with("since", rfc3339(*since_ms))
        .with("reason", if reason.is_empty() { "-" } else { reason })
}
