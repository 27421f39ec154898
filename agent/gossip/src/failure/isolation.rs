//! Detects that this node is isolated: it receives nothing from any member, or no member answers it.
//!
//! In that case, the fault is most likely on this machine: its network card, a firewall, or a lack
//! of processor time. Missing answers say nothing about the other members. So an isolated node
//! suspects no member and reports no findings. As soon as packets arrive again, it discards the
//! evidence gathered so far.
//!
//! memberlist has no such rule. There, a stalled node suspects healthy members.

use std::time::Duration;

use crate::context::{CoreContext, CoreRequest};
use crate::failure::{FailureDetector, checking};
use crate::members::swim::{State, Update};
use crate::planted::{Bug, planted};
use crate::wire::failure_reason::{FailureEvidence, FailureReason};

/// Size of the smallest pool in which a node can consider itself isolated. In a smaller pool, it is
/// too likely that all other members have really failed together.
pub(super) const MEMBERS_MIN: usize = 5;
/// Size of the largest small pool. If most members of a small pool die together, the few survivors
/// hardly hear from each other, so they look for further evidence. In a larger pool, this is not
/// necessary: enough survivors send packets. A node that still hears nothing has a problem of its
/// own.
const SMALL_MAX: usize = 16;
/// How long an isolated node continues to report the other members as alive.
const HOLD_MAX: Duration = Duration::from_secs(60);
/// Time without any packet after which an isolated node tests whether the members still know it.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3);
/// Number of unanswered tests after which a node concludes that its own packets get lost.
const UNANSWERED_TESTS_MAX: u32 = 8;

/// Whether the pool is small, see [`SMALL_MAX`].
pub(super) fn is_small(ctx: &CoreContext) -> bool {
    ctx.others() < SMALL_MAX
}

fn may_be_isolated(ctx: &CoreContext) -> bool {
    ctx.others() + 1 >= MEMBERS_MIN && !planted(Bug::SilenceIgnored)
}

impl FailureDetector {
    /// Whether this node is isolated, so that missing answers prove nothing.
    pub(super) fn is_isolated(&self, ctx: &CoreContext) -> bool {
        self.receives_nothing(ctx) || self.gets_no_answers(ctx)
    }

    fn receives_nothing(&self, ctx: &CoreContext) -> bool {
        may_be_isolated(ctx) && ctx.now.saturating_sub(self.heard) > ctx.config.timing.silence
    }

    fn gets_no_answers(&self, ctx: &CoreContext) -> bool {
        may_be_isolated(ctx) && self.unanswered_tests >= UNANSWERED_TESTS_MAX
    }

    /// Asks a member for a sign of life if nothing has arrived for a while, or no answer. Called while
    /// another member is checked, which has been silent since `checked_since`.
    ///
    /// The answer shows that this node can receive, so the silence of the checked member counts.
    /// Without this test, the survivors would consider themselves isolated after most members of a
    /// small pool have died together, because they hear so little from each other.
    pub(super) fn test_reception(&mut self, ctx: &mut CoreContext, checked_since: Duration) {
        let (pause, silence) = (ctx.config.timing.question_pause(), ctx.config.timing.silence);
        let is_quiet = is_small(ctx) && ctx.now >= self.heard + pause;
        let is_unanswered =
            self.gets_no_answers(ctx) || ctx.now >= self.answered.max(checked_since) + silence;
        if ctx.now < self.tested + pause || !is_quiet && !is_unanswered {
            return;
        }
        self.tested = ctx.now;
        self.unanswered_tests = self.unanswered_tests.saturating_add(1);
        // A member that was heard recently is most likely alive.
        let latest = ctx.table.live_others().max_by_key(|entry| entry.peer.heard);
        if let Some(id) = latest.map(|entry| entry.id()) {
            checking::ask_for_life(ctx, id);
        }
    }

    /// Whether datagrams have stopped, although a neighbour sends one in each probe period. This is
    /// true well before other members can mark this node as failed. A node whose own datagrams are lost
    /// still receives some, but no answers.
    pub(crate) fn is_deaf(&self, ctx: &CoreContext, now: Duration) -> bool {
        let silence = now.saturating_sub(self.datagram_heard);
        let is_unanswered =
            self.unanswered_tests >= UNANSWERED_TESTS_MAX && !self.checks.is_empty();
        ctx.others() > 0 && silence > ctx.config.timing.probe_period * 3 / 2 || is_unanswered
    }

    /// Records that a datagram arrived from a member.
    pub(crate) fn note_datagram(&mut self, ctx: &mut CoreContext) {
        self.datagram_heard = ctx.now;
        self.note_received(ctx);
    }

    /// Records that something arrived from a member.
    pub(crate) fn note_received(&mut self, ctx: &mut CoreContext) {
        if self.receives_nothing(ctx) {
            metrics::counter!("memberlist.silence").increment(1);
            self.restart_checks(ctx);
        }
        self.heard = ctx.now;
    }

    /// Records that a member has answered a question of this node.
    pub(super) fn note_answer(&mut self, ctx: &mut CoreContext) {
        if self.gets_no_answers(ctx) {
            self.restart_checks(ctx);
        }
        (self.answered, self.unanswered_tests) = (ctx.now, 0);
        self.stream_only.clear();
    }

    /// Compares member tables with a random member while nothing arrives. If all members have restarted
    /// in this node's absence, they drop its packets, and only such an exchange makes it known again.
    pub(super) fn compare_if_forgotten(&self, ctx: &mut CoreContext) {
        if self.receives_nothing(ctx) && ctx.now >= self.heard + FORGOTTEN_AFTER {
            let pick = ctx.rng.below(ctx.others() as u64) as usize;
            let member = ctx.table.live_others().nth(pick).map(|entry| entry.id().node);
            ctx.requests.extend(member.map(CoreRequest::Compare));
        }
    }

    /// Marks all other members as failed after [`HOLD_MAX`] of isolation. Does not broadcast the
    /// failures, because any member that received the broadcast would be alive. The members return
    /// through a stream exchange, as after every partition.
    pub(super) fn fail_all_members(&mut self, ctx: &mut CoreContext) {
        let silence = ctx.now.saturating_sub(self.heard);
        if !self.receives_nothing(ctx) || silence < HOLD_MAX {
            return;
        }
        tracing::warn!(
            duration = ?silence,
            port = ctx.config.advertise.port(),
            "no gossip received for too long: this node now treats all other members as failed. Is \
             the port open for UDP?"
        );
        let own = ctx.config.node_id;
        let gone = ctx.table.live_others().map(|entry| {
            let (id, incarnation) = entry.run();
            Update::new(id, incarnation, State::Down)
        });
        let gone: Vec<_> = gone.collect();
        let why = FailureReason { by: own, evidence: FailureEvidence::Isolated(silence) };
        ctx.apply_because(Some(why), gone, false);
        self.heard = ctx.now;
    }
}
