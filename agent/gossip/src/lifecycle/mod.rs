//! How nodes enter and leave a pool.
//!
//! | file | purpose |
//! |---|---|
//! | `claims` | which nodes may join: conflicts over names and ids |
//! | `holders` | whether the holder of a wanted name or id is alive |
//! | `refute` | refutations and new identities of this node, when others consider it down |
//! | `leaving` | our own leave, and the leave intents of other members |
//! | `reap` | the removal of members that are gone |
//! | `saving` | what the next start needs to find the cluster |

mod claims;
mod holders;
mod leaving;
pub(crate) mod reap;
pub(crate) mod refute;
mod saving;

use std::collections::BTreeMap;
use std::time::Duration;

use model::NodeId;

use self::claims::NameConflicts;
use self::leaving::LeaveProgress;
use self::saving::SavedPeers;
use crate::context::CoreContext;

/// The part of the core that decides who is a member, this node included.
#[derive(Debug, Default)]
pub(crate) struct MemberLifecycle {
    pub(crate) claims: NameConflicts,
    /// The progress of this node's own leave.
    leaving: Option<LeaveProgress>,
    pub(crate) saved: SavedPeers,
    /// The members that recently sent a TurnUndead message, which says that they consider this node
    /// down. Each member is stored with the time of its message.
    votes: BTreeMap<NodeId, Duration>,
    /// When this node last refuted because of a TurnUndead message.
    refuted: Option<Duration>,
    /// When this node last took a new identity.
    renewed: Option<Duration>,
}

impl MemberLifecycle {
    /// Starts the timers of this part of the core.
    pub(crate) fn start(&mut self, ctx: &mut CoreContext) {
        ctx.schedule(reap::SWEEP_EVERY, crate::timers::TimerAction::Sweep);
        self.saved.start(ctx);
    }

    /// Records that a member is up. It was unknown or down before.
    pub(crate) fn on_member_up(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        self.votes.remove(node);
        self.saved.address = Some(ctx.own().addr);
        self.saved.save_soon(ctx);
        leaving::repeat_forced_leave(ctx, node);
    }
}
