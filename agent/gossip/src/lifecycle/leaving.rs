//! Leaving the cluster, and handling the leave intents of other members.

use std::time::Duration;

use model::NodeId;
use model::gossip::members::{MemberState, MembershipError};

use crate::context::{CoreContext, DriverAction};
use crate::lifecycle::MemberLifecycle;
use crate::members::entry::MemberEntry;
use crate::planted::{Bug, planted};
use crate::timers::TimerAction;
use crate::wire::Malformed;
use crate::wire::envelope::ExtensionKind;
use crate::wire::identity::Id;
use crate::wire::record::LeaveIntent;

/// The progress of this node's own leave.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaveProgress {
    /// When the SWIM library declares this node down. Until then, the leave intent spreads to the
    /// other members.
    down_at: Duration,
    /// When the process may stop.
    end: Duration,
    down: bool,
}

impl MemberLifecycle {
    /// Starts to leave the cluster. Broadcasts a leave intent, later declares this node down, and
    /// keeps gossiping both until [`DriverAction::Left`].
    pub(crate) fn leave(&mut self, ctx: &mut CoreContext) {
        if self.leaving.is_some() {
            return;
        }
        let own = ctx.own();
        let linger = ctx.config.timing.leave_linger;
        let linger = if ctx.others() == 0 { Duration::ZERO } else { linger };
        let (down_at, end) = (ctx.now + linger / 3, ctx.now + linger);
        self.leaving = Some(LeaveProgress { down_at, end, down: false });
        ctx.leaving = true;
        let intent = LeaveIntent {
            node: own.node,
            generation: own.generation,
            ltime: ctx.lamport.tick(),
            by_itself: true,
            prune: false,
        };
        ctx.table.update(&own.node, |entry| {
            entry.set_intent(intent);
            entry.set_state(MemberState::Leaving);
        });
        spread_intent(ctx, &intent);
        self.saved.save(ctx, true);
        self.on_leave_due(ctx);
    }

    /// Takes the next step of leaving.
    pub(crate) fn on_leave_due(&mut self, ctx: &mut CoreContext) {
        let Some(leaving) = &mut self.leaving else { return };
        if ctx.now >= leaving.down_at && !leaving.down {
            leaving.down = true;
            // From this call on, the SWIM library answers no packets.
            ctx.table.own_down = true;
            ctx.with_swim(|swim, output| swim.leave(output));
        }
        if ctx.now >= leaving.end {
            let node = ctx.config.node_id;
            ctx.table.update(&node, |entry| entry.set_state(MemberState::Left));
            ctx.effects.push_back(DriverAction::Left);
            return;
        }
        // The SWIM library stops its own timers when this node leaves, but queued updates still
        // have to be sent.
        ctx.gossip();
        ctx.schedule(ctx.config.timing.gossip_period, TimerAction::Leave);
    }

    /// Declares that a failed member has left, because an operator has requested it.
    pub(crate) fn force_leave(
        &mut self,
        ctx: &mut CoreContext,
        name: &str,
        prune: bool,
    ) -> Result<(), MembershipError> {
        let entry = ctx.table.by_name(name);
        let entry = entry.ok_or_else(|| MembershipError::UnknownMember(name.to_owned()))?;
        let Id { node, generation, .. } = entry.id();
        if node != ctx.config.node_id {
            let ltime = ctx.lamport.tick();
            self.take_intent(ctx, LeaveIntent { node, generation, ltime, by_itself: false, prune });
        }
        Ok(())
    }

    /// Handles a leave intent from a packet. A leave intent announces that a node leaves on
    /// purpose.
    pub(crate) fn on_intent(
        &mut self,
        ctx: &mut CoreContext,
        body: &[u8],
    ) -> Result<(), Malformed> {
        self.take_intent(ctx, LeaveIntent::decode(body)?);
        Ok(())
    }

    /// Handles a leave intent, which the leaving member itself or an operator has sent. If the
    /// intent is new, passes it on to other members. The node and the Lamport time identify an
    /// intent.
    pub(crate) fn take_intent(&mut self, ctx: &mut CoreContext, intent: LeaveIntent) {
        ctx.lamport.witness(intent.ltime);
        if intent.node == ctx.config.node_id {
            // The leave intent is about this node, although this node is not leaving. Continue with
            // a higher generation, to which the intent does not apply.
            if intent.generation >= ctx.own().generation {
                self.renew(ctx, intent.generation);
            }
            return;
        }
        let now = ctx.now;
        let taken = ctx.table.update(&intent.node, |entry| {
            let stale = intent.generation < entry.id().generation;
            let known = entry.intent().is_some_and(|known| known.ltime >= intent.ltime);
            if stale || known {
                return None;
            }
            entry.set_intent(intent);
            match entry.state() {
                MemberState::Alive if intent.by_itself => {
                    entry.set_state(MemberState::Leaving);
                }
                MemberState::Failed => entry.set_left(now),
                MemberState::Alive | MemberState::Leaving | MemberState::Left => {}
            }
            Some(entry.is_live())
        });
        let Some(Some(live)) = taken else { return };
        spread_intent(ctx, &intent);
        if intent.prune && !live {
            prune(ctx, intent);
        }
    }
}

/// Repeats the forced leave of a member that is up again. It was cut off and has missed the intent, so
/// it would count as leaving for ever. With the intent, it takes a new generation.
pub(super) fn repeat_forced_leave(ctx: &mut CoreContext, node: &NodeId) {
    let leaving = ctx.table.get(node).filter(|entry| entry.leaves());
    if let Some(intent) = leaving.and_then(MemberEntry::intent).copied().filter(|it| !it.by_itself)
    {
        spread_intent(ctx, &intent);
    }
}

fn spread_intent(ctx: &mut CoreContext, intent: &LeaveIntent) {
    if !planted(Bug::LeavesUnsaid) {
        ctx.broadcast(ExtensionKind::Intent, intent.node, intent.encode());
    }
}

/// Removes a member from the table at an operator's request. Also remembers the removal, so that
/// outdated news does not bring the member back.
fn prune(ctx: &mut CoreContext, intent: LeaveIntent) {
    if let Some(id) = ctx.table.get(&intent.node).map(MemberEntry::id) {
        ctx.table.removed.add(intent);
        ctx.forget(&id);
    }
}
