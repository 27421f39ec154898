//! A reader's conclusions from gossip about one node.

use std::sync::Arc;
use std::time::Duration;

use model::gossip::members::{Member, MemberState};
use model::instance::names::NODE_PREFIX;
use model::instance::owners::{CLIENTS_MOVE_TIME, CLOCK_SKEW};

use super::{NEVER, RoleContext, SETTLE_MAX};
use crate::planted::{Bug, planted};
use crate::report::{NodeLiveness, OwnerState};
use crate::roster::{has_restarted, is_peer};

/// A failure that has lasted this long is still believed after this agent has become isolated.
/// Later failures may have been the first signs of the isolation, unless another member has confirmed them.
const CERTAIN_AFTER: Duration = Duration::from_secs(15);

/// Time in which gossip usually detects a silent member. It needs longer if many fail at once.
const USUAL_SILENCE: Duration = Duration::from_secs(4);

/// A node that has instances of a topic, or had some.
#[derive(Debug, Clone, Default)]
pub(super) struct NodeEntry {
    /// The member with the node's name, as last seen.
    pub(super) member: Option<Arc<Member>>,
    pub(super) presence: NodeLiveness,
    pub(super) clients: OwnerState,
    /// Whether gossip has never known the node, although its agent has had the time to join. It has then
    /// died before all live members started.
    pub(super) is_missing: bool,
    /// Until when the known rows of the node are left out, unless its agent speaks.
    pub(super) withheld_until: Option<Duration>,
    /// Until when a member that is back after its failure still counts as failed, unless it has
    /// spoken again. Its programs may have ended meanwhile.
    pub(super) returned_until: Option<Duration>,
    /// Since when gossip does not have the member as alive, whether or not that is believed.
    unseen_since: Option<Duration>,
    /// The generation of the member, or `None` while it is absent; and when that has been so for
    /// [`CLIENTS_MOVE_TIME`]. It can have begun before this agent's clock.
    run: Option<(Option<u64>, Duration)>,
}

impl NodeEntry {
    /// Follows gossip. Returns the time at which the entry changes even if the members do not.
    pub(super) fn refresh(&mut self, ctx: &RoleContext, name: &str) -> Duration {
        let member = ctx.roster.by_name(name);
        let awaited = member.and_then(|it| ctx.awaited_until(it.id));
        let is_unseen =
            member.is_none_or(|it| !matches!(it.state, MemberState::Alive | MemberState::Leaving));
        self.unseen_since = is_unseen.then(|| self.unseen_since.unwrap_or(ctx.now));
        let is_old = self.unseen_since.is_some_and(|since| since + CERTAIN_AFTER <= ctx.now);
        let is_certain =
            self.is_absent() && (is_old || member.is_some_and(|it| ctx.roster.is_confirmed(it.id)));
        let reunion_end = Some(ctx.reunion_end).filter(|end| ctx.now < *end);
        // An agent that is cut off marks one member after the other as failed, until it is isolated.
        let is_doubtful = ctx.is_isolated() && !is_certain
            || (ctx.deaf_since.is_some() || reunion_end.is_some()) && !self.is_absent();
        let was_failed = self.presence == NodeLiveness::Failed || self.is_missing;
        if was_failed && member.is_some_and(|it| is_peer(it)) {
            self.returned_until = Some(ctx.now + SETTLE_MAX);
        }
        self.presence = match member.map(|member| member.state) {
            Some(MemberState::Alive | MemberState::Leaving) => NodeLiveness::Alive,
            Some(MemberState::Left) => NodeLiveness::Gone,
            _ if is_doubtful || awaited.is_some() || planted(Bug::FailuresIgnored) => {
                NodeLiveness::Unknown
            }
            Some(MemberState::Failed) => NodeLiveness::Failed,
            None if self.member.is_some() => NodeLiveness::Gone,
            None => NodeLiveness::Unknown,
        };
        let last_generation = self.member.as_ref().map(|it| it.generation);
        if let Some(member) = member {
            self.member = Some(Arc::clone(member));
        }
        let clients_due = self.refresh_clients(ctx, name, last_generation);
        let missing_due = self.refresh_missing(ctx);
        let dues = awaited.into_iter().chain(reunion_end).chain(missing_due);
        dues.fold(clients_due, Duration::min)
    }

    /// Decides about `is_missing`. Returns when it will become true.
    fn refresh_missing(&mut self, ctx: &RoleContext) -> Option<Duration> {
        let is_unknown = self.member.is_none() && !ctx.roster.is_isolated();
        let due = self.run.filter(|_| is_unknown).map(|(_, end)| end);
        self.is_missing =
            self.member.is_none() && self.is_missing || due.is_some_and(|due| due <= ctx.now);
        due.filter(|due| ctx.now < *due)
    }

    fn is_absent(&self) -> bool {
        matches!(self.presence, NodeLiveness::Failed | NodeLiveness::Gone)
    }

    /// Decides what it means if the node does not speak for an instance that it owns. Returns when that
    /// changes.
    fn refresh_clients(
        &mut self,
        ctx: &RoleContext,
        name: &str,
        last_generation: Option<u64>,
    ) -> Duration {
        let member = ctx.roster.by_name(name);
        // The last server must tell dead clients from live ones, although it is isolated.
        let is_out_of_sight = member.is_none_or(|it| it.state == MemberState::Failed);
        // Gossip needs a minute to find failures while this server hears no member at all.
        let is_stopped = member.is_some_and(|it| ctx.is_stopped(name, it.generation));
        // A server that has restarted alone may be cut off from the client agents, though not from the servers.
        let may_be_server = ctx.stopped_servers.is_empty() || ctx.stopped_servers.contains(name);
        let is_server = member.map_or(may_be_server && !ctx.may_be_cut_off, |it| it.is_server());
        let is_absent = self.is_absent()
            || is_stopped
            || is_out_of_sight
                && (ctx.is_server() && is_server || member.is_none() && !ctx.roster.is_isolated());
        let is_alive = self.presence == NodeLiveness::Alive && !is_stopped;
        let generation = member.filter(|_| is_alive).map(|it| it.generation);
        if !ctx.has_members() || name.starts_with(NODE_PREFIX) || !is_absent && generation.is_none()
        {
            (self.clients, self.run) = (OwnerState::Unknown, None);
            return NEVER;
        }
        let end = self.run.filter(|(old, _)| *old == generation).map(|(_, end)| end);
        let end = end.unwrap_or_else(|| {
            let left =
                CLIENTS_MOVE_TIME.saturating_sub(run_age(ctx, member, is_absent, last_generation));
            // The statements need a moment: the owner's own, or those of the servers that its clients have moved
            // to. The reader has no old statement of an owner that it sees for the first time.
            let needs_statements = match is_absent {
                true => member.is_none_or(|it| it.is_server()),
                false => last_generation.is_some(),
            };
            ctx.now + if needs_statements { left.max(SETTLE_MAX) } else { left }
        });
        self.run = Some((generation, end));
        // Programs that use the servers have nowhere to go while all of these are down.
        let needs_server = is_absent && self.member.as_ref().is_none_or(|it| it.is_server());
        let due = match needs_server {
            true => ctx.live_server_since.map_or(NEVER, |since| end.max(since + CLIENTS_MOVE_TIME)),
            false => end,
        };
        let due = due.max(ctx.refused_until);
        let next;
        (self.clients, next) = match (is_absent, due <= ctx.now) {
            (true, true) => (OwnerState::Lost, NEVER),
            (true, false) if self.clients == OwnerState::Lost => (OwnerState::Lost, NEVER),
            (false, true) => (OwnerState::Settled, NEVER),
            (_, false) => (OwnerState::Unknown, due),
        };
        next
    }
}

/// Returns for how long a member has certainly been running or absent, when a reader first finds it so.
/// `last_generation` is the one that the reader has seen before, if any.
fn run_age(
    ctx: &RoleContext,
    member: Option<&Arc<Member>>,
    is_absent: bool,
    last_generation: Option<u64>,
) -> Duration {
    let is_first_look = last_generation.is_none();
    let is_same_run = |generation: u64| {
        last_generation
            .is_some_and(|last| !has_restarted(last.min(generation), last.max(generation)))
    };
    // The clients of a server may have left it while it was out of sight, and need time to return.
    let has_kept_clients = member.is_some_and(|it| !it.is_server() && is_same_run(it.generation));
    match member.map(|it| (it.id, it.generation)) {
        Some((id, _)) if id == ctx.own => ctx.now - ctx.started.unwrap_or(ctx.now),
        Some((id, _)) if is_absent => {
            // The clients of a process that has ended do not wait for its restart, as the reader has.
            let is_counted = is_first_look || ctx.roster.awaited.contains(&id);
            let failed_since = ctx.failed_since.get(&id).copied().filter(|_| is_counted);
            let failed_time = ctx.now - failed_since.unwrap_or(ctx.now);
            failed_time + ctx.roster.silence(id).saturating_sub(USUAL_SILENCE)
        }
        // A generation is at least the wall time at which the run has started.
        Some((_, generation)) if is_first_look || has_kept_clients => {
            Duration::from_millis(ctx.wall_ms.saturating_sub(generation)).saturating_sub(CLOCK_SKEW)
        }
        _ => Duration::ZERO,
    }
}
