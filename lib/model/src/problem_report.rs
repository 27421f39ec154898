//! How the problems of agents reach the leader, which keeps them in memory for `muster doctor`.
//!
//! A report has only the identifiers of failing work. Errors stay on their machines, so that no secret,
//! output of a check or hidden name can travel.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::gossip::members::Members;
use crate::id::{Name, NodeId};

/// Name of the gossip tag of an agent that cannot send its report. The value is [`TOKEN_REFUSED`] or
/// [`SERVERS_UNREACHABLE`].
pub const UNREPORTED_TAG: &str = "cannot";
/// The task of an agent whose token the servers refuse.
pub const TOKEN_REFUSED: &str = "use-token";
/// The task of an agent that cannot connect to any server.
pub const SERVERS_UNREACHABLE: &str = "reach-servers";
/// The task of an agent whose machine has lost an address.
pub const ADDRESS_LOST: &str = "own-address";
/// An agent does not set a value of [`UNREPORTED_TAG`] that this many members already have.
pub const TAGGED_MAX: usize = 50;

/// Maximum number of problems in a report.
pub const REPORTED_MAX: usize = 64;
/// Maximum length of a task's identifier, in bytes.
const TASK_BYTES_MAX: usize = 32;

/// Time between two equal reports of an agent, in a datacenter of up to [`INTERVAL_MEMBERS`] members.
const INTERVAL: Duration = Duration::from_secs(15);
const INTERVAL_MEMBERS: usize = 1_000;

/// Returns the time between two equal reports. It grows with the datacenter, so that the leader gets at
/// most 67 repeated reports per second.
pub fn report_interval(members: &Members) -> Duration {
    INTERVAL.mul_f64((members.list.len() as f64 / INTERVAL_MEMBERS as f64).max(1.0))
}

/// All current problems of an agent. It replaces the agent's last report.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProblemReport {
    /// Name of the agent's node.
    pub node: Name,
    /// Id of that node.
    pub id: NodeId,
    /// At most [`REPORTED_MAX`] problems.
    pub problems: Vec<ReportedProblem>,
}

/// A kind of work that fails on an agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ReportedProblem {
    /// Identifies the work, such as `reload`. It can be one of a later release.
    pub task: Name,
    /// Whether it is a failure, and not only a warning.
    pub is_severe: bool,
}

impl ReportedProblem {
    /// Whether the task is a short identifier of lower-case letters, digits and hyphens.
    pub fn is_valid(&self) -> bool {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        (1..=TASK_BYTES_MAX).contains(&self.task.len()) && self.task.bytes().all(is_allowed)
    }
}

/// What the leader knows about the problems of the nodes that a token may read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentProblems {
    /// The nodes with each problem, the worst problem first.
    pub groups: Vec<(ReportedProblem, NodeSample)>,
    /// Number of live client agents.
    pub client_count: u64,
    /// Only keeps its place in the encoding.
    pub unused: NodeSample,
    /// Why problems may be missing.
    pub gap: Option<ReportGap>,
}

/// Reasons for which the leader may lack reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportGap {
    /// Not all agents have repeated their reports since the election.
    NewLeader,
    /// There are more problems than the leader keeps or lists.
    TooMany,
}

/// A number of nodes, and the names of the first ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSample {
    /// Number of all.
    pub count: u64,
    /// At most [`NodeSample::NAMED_MAX`] names.
    pub names: Vec<Name>,
}

impl NodeSample {
    /// Maximum number of nodes that are named.
    pub const NAMED_MAX: usize = 10;

    /// Counts a node.
    pub fn add(&mut self, name: &Name) {
        self.count += 1;
        if self.names.len() < Self::NAMED_MAX {
            self.names.push(Name::clone(name));
        }
    }
}
