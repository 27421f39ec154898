//! The three roles of an agent, and what they share.
//!
//! | module | contents |
//! |---|---|
//! | `owner` | sends statements about this agent's instances to their directories |
//! | `directory` | stores statements, passes them on to readers, and asks silent owners |
//! | `reader` | subscribes to topics, and collects their statements |
//! | `presence` | what a reader concludes from gossip about one node |
//!
//! Each role keeps an entry for each topic, with the time at which the entry next needs attention.
//! An event only changes the entry and makes it due. The role's `on_time` then sends what is needed.

pub(crate) mod directory;
pub(crate) mod owner;
mod presence;
pub(crate) mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use model::{Name, NodeId};
use rt::{Backoff, Rng};

use crate::evidence::{GrantKeys, VerifiedStatement};
use crate::mode::DiscoveryMode;
use crate::planted::{Bug, planted};
use crate::roster::MemberRing;
use crate::topic::Topic;
use crate::wire::{Forwarding, MessagePart, Outbox, Statement};

/// A deadline that never comes.
pub(crate) const NEVER: Duration = Duration::MAX;

/// How long a statement or a subscription lasts at a directory unless it is renewed.
const LEASE: Duration = Duration::from_secs(60);

/// Maximum number of topics in each role.
const TOPICS_MAX: usize = 65_536;

/// Time after which a subscription counts as settled, whatever it has received. The reader waits as
/// long for the owner of rows that it learns of later.
const SETTLE_MAX: Duration = Duration::from_millis(2_500);

/// Maximum size of the statements that a directory stores, and of those of a reader, in bytes.
const STORED_BYTES_MAX: usize = 128 << 20;

/// Time to wait for a response. It begins to grow after three retries.
const RETRY: Backoff = Backoff::from_millis(400, 5_000);

/// Number of attempts without a response after which a request also goes through other agents.
const DIRECT_ATTEMPTS: u32 = 2;

/// Time after an outage in which gossip finds the other members, and their statements arrive.
pub(crate) const RETURN_TIME: Duration = Duration::from_secs(5);

/// The state that all roles need.
#[derive(Debug)]
pub(crate) struct RoleContext {
    pub(crate) own: NodeId,
    pub(crate) now: Duration,
    pub(crate) wall_ms: u64,
    /// The first time that the core was given.
    pub(crate) started: Option<Duration>,
    pub(crate) mode: DiscoveryMode,
    /// When the mode last changed.
    pub(crate) mode_since: Duration,
    /// When the latest outage has begun; [`NEVER`] before the first one.
    pub(crate) outage_since: Duration,
    /// Until when this agent is probably connecting to the first server that has returned.
    pub(crate) connect_end: Duration,
    /// Since when this agent receives no gossip, and so no statements either.
    pub(crate) deaf_since: Option<Duration>,
    /// Until when the statements may still be those from before it was deaf.
    pub(crate) outdated_until: Duration,
    /// Whether this is a server in an outage, and the other servers may have a leader.
    pub(crate) may_be_cut_off: bool,
    /// Whether this is a client agent in an outage that reaches no server.
    pub(crate) has_no_server: bool,
    /// Until when the silence of owners proves nothing, although this agent has found other members again.
    pub(crate) doubt_end: Option<Duration>,
    /// Until when gossip may still find the members that it has marked failed while this agent was isolated.
    pub(crate) reunion_end: Duration,
    pub(crate) roster: Arc<MemberRing>,
    /// The names of the other servers in lower case, if this is a server and none of them runs.
    pub(crate) stopped_servers: BTreeSet<Name>,
    /// When these last changed.
    pub(crate) stopped_since: Duration,
    /// Since when some server is alive, so that the clients of dead ones have somewhere to go.
    pub(crate) live_server_since: Option<Duration>,
    /// Until when a client that this agent has refused may come again.
    pub(crate) refused_until: Duration,
    /// Since when each failed member has been so, without a time in which this client agent was isolated.
    pub(crate) failed_since: BTreeMap<NodeId, Duration>,
    /// For failed members that are probably back soon: until when their services stay in use.
    pub(crate) awaited: BTreeMap<NodeId, Duration>,
    pub(crate) needs_evidence: bool,
    pub(crate) credentials: GrantKeys,
    pub(crate) outbox: Outbox,
    pub(crate) forwarding: Forwarding,
    pub(crate) rng: Rng,
}

/// Says when to send a request that has no response yet.
#[derive(Debug, Clone, Copy)]
struct Retry {
    due: Duration,
    attempts: u32,
}

impl RoleContext {
    fn claims(&self, topic: &Topic, statement: &Statement) -> Option<VerifiedStatement> {
        let verifier = self.needs_evidence.then_some(&self.credentials);
        VerifiedStatement::of(topic, statement, verifier, self.wall_ms)
    }

    /// Whether the driver has passed on the members since the core became active.
    pub(crate) fn has_members(&self) -> bool {
        self.roster.by_id(self.own).is_some()
    }

    pub(crate) fn is_server(&self) -> bool {
        self.roster.by_id(self.own).is_some_and(|own| own.is_server())
    }

    /// Whether clients may be talking to agents that this one cannot hear.
    pub(crate) fn may_miss_clients(&self) -> bool {
        match self.mode {
            // A server that has restarted alone knows nothing of the client agents.
            DiscoveryMode::Outage if self.is_server() => {
                self.may_be_cut_off || self.roster.may_be_cut_off() || self.roster.is_alone()
            }
            DiscoveryMode::Outage => self.roster.may_be_cut_off(),
            // After a partition, the leader is often back before gossip has found the members.
            DiscoveryMode::Returning => self.roster.is_isolated(),
            DiscoveryMode::Normal => false,
        }
    }

    /// Whether this is a server in an outage whose clients may also use a server that it cannot hear.
    pub(crate) fn may_miss_servers(&self) -> bool {
        let may_others_run = self.is_server() && self.stopped_servers.is_empty();
        self.may_be_cut_off
            || self.mode == DiscoveryMode::Outage && may_others_run && self.may_miss_clients()
    }

    /// Whether this run of a server has refused connections. A generation is at least the wall time at which
    /// its run has started.
    fn is_stopped(&self, name: &str, generation: u64) -> bool {
        let since_ms = self.wall_ms.saturating_sub(rt::millis(self.now - self.stopped_since));
        self.mode == DiscoveryMode::Outage
            && self.stopped_servers.contains(name)
            && generation < since_ms
    }

    /// Whether a leader is back, but the other members may not have spoken yet.
    fn is_just_back(&self) -> bool {
        self.mode == DiscoveryMode::Returning && self.now < self.mode_since + RETURN_TIME
    }

    /// Returns until when the services of a failed member stay in use, if they still do.
    fn awaited_until(&self, id: NodeId) -> Option<Duration> {
        self.awaited.get(&id).copied().filter(|end| self.now < *end)
    }

    /// Whether the statements of others are older than what this deaf agent has had from a leader.
    pub(crate) fn has_only_catalog(&self) -> bool {
        let has_lasted = |since: Duration| self.now >= since.max(self.mode_since) + RETURN_TIME;
        self.now < self.outdated_until
            || self.mode != DiscoveryMode::Outage && self.deaf_since.is_some_and(has_lasted)
    }

    /// Whether this agent must suspect its own network, rather than the members that have failed. It
    /// knows that the servers are out of reach before gossip has tried each of them.
    fn is_isolated(&self) -> bool {
        let reaches_nobody =
            (self.may_be_cut_off || self.has_no_server) && !self.roster.has_live_client(self.own);
        self.roster.is_isolated() || reaches_nobody && !planted(Bug::IsolationIgnored)
    }

    /// Whether a request is due, and the budget of this turn allows it.
    fn may_send(&self, retry: Retry) -> bool {
        retry.due <= self.now && self.outbox.has_room()
    }

    /// Sends a part that needs a response, and schedules the next attempt.
    fn request(&mut self, to: NodeId, part: &MessagePart, retry: &mut Retry) {
        if retry.attempts >= DIRECT_ATTEMPTS {
            self.forwarding.on_unanswered(to);
        }
        retry.on_sent(self.now, self.outbox.push(to, part));
    }
}

impl Retry {
    fn at(due: Duration) -> Self {
        Self { due, attempts: 0 }
    }

    /// Schedules the next attempt after a request of this size. Allows for 4 MB/s.
    fn on_sent(&mut self, now: Duration, bytes: usize) {
        let pause = RETRY.nth(self.attempts.saturating_sub(2));
        let pause = if planted(Bug::NoRetries) { LEASE } else { pause };
        self.due = now + pause + Duration::from_micros(bytes as u64 / 4);
        self.attempts = self.attempts.saturating_add(1);
    }
}

/// Returns the keys whose times have come, the one that has waited longest first.
fn due_first<'a, K: Clone + Ord + 'a>(
    times: impl Iterator<Item = (&'a K, Duration)>,
    now: Duration,
) -> Vec<K> {
    let due = times.filter(|(_, due)| *due <= now);
    let mut due: Vec<(Duration, &K)> = due.map(|(key, due)| (due, key)).collect();
    due.sort_by_key(|(due, _)| *due);
    due.into_iter().map(|(_, key)| key.clone()).collect()
}
