//! Each member watches one neighbour: the next member in the order of node ids.
//!
//! SWIM probes random members, so several seconds can pass before a dead member is probed.
//! Therefore, each member also sends a heartbeat once per probe period to the member that watches
//! it. If the heartbeats stop, the watching member asks its neighbour whether it is alive.
//!
//! This costs one datagram per member and period. If the neighbour stops sending, the question is
//! sent at most 1.125 periods after the neighbour's last packet.

use std::time::Duration;

use model::NodeId;

use crate::context::CoreContext;
use crate::failure::{FailureDetector, checking};
use crate::members::entry::MemberEntry;
use crate::timers::TimerAction;

/// How long this node stops watching a neighbour whose packets reach other members but not this
/// node. Random probes still cover the neighbour.
const EXCUSED_FOR: Duration = Duration::from_secs(10);

/// The neighbour that this node watches.
#[derive(Debug, Default)]
pub(crate) struct NeighbourWatch {
    of: Option<NodeId>,
    /// The neighbour's silence counts only from this time on.
    since: Duration,
}

impl NeighbourWatch {
    /// Ignores the neighbour's silence for a while, because other members receive its packets.
    pub(crate) fn excuse(&mut self, node: &NodeId, now: Duration) {
        if self.of.as_ref() == Some(node) {
            self.since = now + EXCUSED_FOR;
        }
    }
}

impl FailureDetector {
    /// Runs once per probe period. Sends our heartbeat, compares the member tables if others may have
    /// forgotten this node, and marks the other members as failed if it has been isolated for too long.
    pub(crate) fn on_life_due(&mut self, ctx: &mut CoreContext) {
        ctx.schedule(ctx.config.timing.probe_period, TimerAction::Life);
        show_life(ctx);
        self.compare_if_forgotten(ctx);
        self.fail_all_members(ctx);
    }

    /// Starts a check of the neighbour that this node watches, if the neighbour has been silent for
    /// too long.
    pub(crate) fn on_watch_due(&mut self, ctx: &mut CoreContext) {
        let timeout = self.health.stretch(ctx.config.timing.watch_timeout());
        let neighbour = ctx.table.live_after(&ctx.config.node_id);
        let watched = neighbour.map(|entry| (entry.id().node, entry.peer.heard));
        let node = watched.map(|(node, _)| node);
        if node != self.watch.of {
            self.watch = NeighbourWatch { of: node, since: ctx.now };
        }
        let mut next = ctx.now + ctx.config.timing.probe_period;
        if let Some((node, heard)) = watched {
            let due = heard.max(self.watch.since) + timeout;
            if due > ctx.now {
                next = due;
            } else {
                self.start_check(ctx, &node);
            }
        }
        ctx.timers.push(next, TimerAction::NeighbourWatch);
    }
}

/// Sends a heartbeat to the member that watches us.
fn show_life(ctx: &mut CoreContext) {
    // No heartbeats are needed in a pool of two, where both members probe each other all the time.
    if ctx.others() < 2 || ctx.leaving {
        return;
    }
    let Some(watcher) = ctx.table.live_before(&ctx.config.node_id).map(MemberEntry::id) else {
        return;
    };
    let slot = ctx.table.slot(&watcher);
    if !ctx.table.is_known_to(&watcher.node) {
        // Send a question instead of a heartbeat. The answer shows that the member knows our
        // identity. Until then, our packets must contain the full identity.
        checking::ask_for_life(ctx, watcher);
    } else if let Some(slot) = slot {
        ctx.with_swim(|swim, output| swim.announce(slot, output));
    }
}
