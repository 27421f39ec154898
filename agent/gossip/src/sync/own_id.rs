//! Keeps this node from taking the id of a running node, and notices when its own id is taken.
//!
//! A node that starts at another address than its last run has moved, or runs on a copy of a data
//! directory. A single member that accepts it would spread its new run to all others. So at first, its
//! exchanges are only *questions*: they have a hello, but no entries. After a member has accepted a question,
//! the node also asks its old address, and the members that have refused it. It joins if neither they nor
//! any other member refuse it within the time of a probe.

use std::net::SocketAddr;
use std::time::Duration;

use model::NodeId;

use crate::context::CoreContext;
use crate::problems;
use crate::timers::TimerAction;

/// Time after a refusal for which a node without members accepts no exchange. It is above the default
/// pause between two attempts to join.
const REFUSED_FOR: Duration = Duration::from_secs(60);
/// Maximum number of refusing nodes that are asked again before a decision.
const REFUSERS_MAX: usize = 8;
/// Minimum time between two errors in the log about a lost id.
const LOG_EVERY: Duration = Duration::from_secs(60);

/// An address, and the node that must answer there.
pub(super) type JoinTarget = (SocketAddr, Option<NodeId>);

/// What the members have said about this node's id.
#[derive(Debug, Default)]
pub(crate) struct OwnIdClaim {
    /// Whether this node must ask before it joins.
    must_ask: bool,
    /// The address at which an earlier run was a member, if it is known.
    old_address: Option<SocketAddr>,
    /// The nodes whose latest answer to a question is a refusal, in the order of their first refusals.
    refusers: Vec<JoinTarget>,
    /// When a question was last refused.
    refused_at: Option<Duration>,
    /// The attempts to join whose questions were accepted, by token. They wait until `decision_at`.
    accepted: Vec<(u64, JoinTarget)>,
    decision_at: Duration,
    /// Whether this run has had other members.
    was_member: bool,
    /// The latest refusal of this node's id since it has become a member.
    objection: Option<String>,
    /// When this node last logged that another process has its id.
    pub(crate) lost_at: Option<Duration>,
}

impl OwnIdClaim {
    /// Makes this node ask before it joins, because its last run may have had another address.
    pub(crate) fn ask_first(&mut self, old_address: Option<SocketAddr>) {
        (self.must_ask, self.old_address) = (true, old_address);
    }

    /// Whether an attempt to join begins with a question.
    pub(super) fn must_ask(&self) -> bool {
        self.must_ask
    }

    /// Whether a member has recently refused this node, which has not been admitted since.
    pub(crate) fn is_refused(&self, now: Duration) -> bool {
        self.must_ask && self.refused_at.is_some_and(|at| now < at + REFUSED_FOR)
    }

    /// Number of attempts to join that wait for the decision.
    pub(super) fn waiting(&self) -> usize {
        self.accepted.len()
    }

    /// Records that this node knows another member.
    pub(crate) fn on_member_up(&mut self) {
        if !self.was_member {
            problems::DUPLICATE_MEMBER.succeed("");
        }
        (self.must_ask, self.was_member) = (false, true);
    }

    /// Makes an attempt wait for the decision. Returns the nodes that must be asked before that.
    pub(super) fn on_accepted(
        &mut self,
        ctx: &mut CoreContext,
        token: u64,
        target: JoinTarget,
    ) -> Vec<JoinTarget> {
        self.refusers.retain(|refuser| *refuser != target);
        self.accepted.push((token, target));
        if self.accepted.len() > 1 {
            return Vec::new();
        }

        self.decision_at = ctx.now + ctx.config.timing.probe_timeout;
        ctx.timers.push(self.decision_at, TimerAction::JoinDecision);

        let original = self.old_address.map(|address| (address, Some(ctx.config.node_id)));
        let original = original.filter(|original| !self.refusers.contains(original));
        self.refusers.iter().copied().chain(original).collect()
    }

    /// Records that a node has refused a question. Returns the tokens of the attempts that fail with it.
    pub(super) fn on_refused(&mut self, now: Duration, by: JoinTarget) -> Vec<u64> {
        self.refused_at = Some(now);
        if !self.refusers.contains(&by) && self.refusers.len() < REFUSERS_MAX {
            self.refusers.push(by);
        }

        self.accepted.drain(..).map(|(token, _)| token).collect()
    }

    /// Returns the attempts that may now join.
    pub(super) fn on_decision_due(&mut self, now: Duration) -> Vec<(u64, JoinTarget)> {
        if now >= self.decision_at { std::mem::take(&mut self.accepted) } else { Vec::new() }
    }

    /// Records that a member has refused an exchange because another process has this node's id. If this
    /// node has been admitted, that member may only have missed its move. So the verdict then waits until
    /// silence would be noticed.
    pub(super) fn on_objection(&mut self, ctx: &mut CoreContext, text: &str) {
        if !self.was_member {
            problems::DUPLICATE_MEMBER.fail("", text);
        } else if self.objection.replace(text.to_owned()).is_none() {
            ctx.schedule(ctx.config.timing.probe_period * 2, TimerAction::IdVerdict);
        }
    }

    /// Reports the loss of the id if the members have stopped sending datagrams to this address.
    pub(crate) fn on_verdict_due(&mut self, ctx: &CoreContext, is_deaf: bool) {
        let Some(reason) = self.objection.take().filter(|_| is_deaf || ctx.others() == 0) else {
            return;
        };

        problems::DUPLICATE_MEMBER.fail("", &reason);
        if self.lost_at.is_none_or(|at| ctx.now >= at + LOG_EVERY) {
            self.lost_at = Some(ctx.now);
            tracing::error!(%reason,
                "another process has taken this node's id, so this agent is no longer a member; find \
                 out which of the two is the original, and stop the other one");
        }
    }
}
