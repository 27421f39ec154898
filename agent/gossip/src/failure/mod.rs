//! Failure detection: probes, suspicion, and the evidence that marks a member as failed.
//!
//! | file | purpose |
//! |---|---|
//! | `probing`, `pace` | the SWIM library's random probes: their results, and how often they run |
//! | `watch` | heartbeats between neighbours |
//! | `checking` | asks a single member until it answers or is marked as failed |
//! | `confirm` | asks other members whether a silent member answers them |
//! | `refusal` | closed ports as evidence |
//! | `stream_ping` | pings over TCP |
//! | `isolation`, `health` | whether this node itself is the problem |
//! | `reason` | why a member was marked as failed |

pub(crate) mod checking;
pub(crate) mod confirm;
pub(crate) mod health;
mod isolation;
mod pace;
mod probing;
pub(crate) mod reason;
mod refusal;
pub(crate) mod stream_ping;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::NodeId;

use self::checking::LivenessCheck;
use self::health::LocalHealth;
use self::pace::ProbeSchedule;
pub(crate) use self::probing::LATE;
use self::probing::{CurrentProbe, IndirectProbes};
use self::watch::NeighbourWatch;

/// The part of the core that detects failures.
pub(crate) struct FailureDetector {
    /// The members that are being checked.
    pub(crate) checks: BTreeMap<NodeId, LivenessCheck>,
    pub(crate) health: LocalHealth,
    /// The probe that the SWIM library is making now.
    probe: Option<CurrentProbe>,
    helping: IndirectProbes,
    watch: NeighbourWatch,
    pace: ProbeSchedule,
    /// When we last received anything from a member.
    heard: Duration,
    /// When we last received a datagram from a member.
    datagram_heard: Duration,
    /// When this node last tested whether it can receive anything.
    tested: Duration,
    /// When a member last answered a question of this node.
    answered: Duration,
    /// Number of tests since that answer.
    unanswered_tests: u32,
    /// Some of the members that have answered only over streams since the last answer in a datagram.
    stream_only: BTreeSet<NodeId>,
    /// When the log last warned that a member answers only over streams.
    warned: Option<Duration>,
    /// When we last compared member tables with a member that answers only over streams.
    compared: Option<Duration>,
}

impl FailureDetector {
    pub(crate) fn new(now: Duration) -> Self {
        Self {
            checks: BTreeMap::new(),
            health: LocalHealth::default(),
            probe: None,
            helping: IndirectProbes::default(),
            watch: NeighbourWatch::default(),
            pace: ProbeSchedule::default(),
            heard: now,
            datagram_heard: now,
            tested: now,
            answered: now,
            unanswered_tests: 0,
            stream_only: BTreeSet::new(),
            warned: None,
            compared: None,
        }
    }
}
