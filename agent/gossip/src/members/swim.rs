//! The interface of the SWIM core for the rest of gossip: the struct [`Swim`], and the types for
//! updates, states, incarnations and timers.
//!
//! The library foca implements the SWIM core. Only three other modules depend on foca's traits:
//! `codec` for its bytes, `identity` for its identities, and `swim_output` for its callbacks.

use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::{Foca, NoCustomBroadcast, PeriodicParams};
pub(crate) use foca::{Member as Update, State, Timer};
use rt::StdRng;

use crate::members::codec::SwimCodec;
use crate::members::swim_output::SwimOutput;
use crate::timing::Timing;
use crate::wire::identity::MemberSlot;

/// Maximum size of the SWIM library's message in a datagram, in bytes. The rest of the datagram is
/// for headers and broadcasts.
const PACKET: usize = 1_000;
/// Number of members that are asked to probe a member that does not answer (SWIM §4.1; Consul's
/// value).
const HELPERS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(2);

/// Probes members one after the other, and spreads updates about them (SWIM §3, §4). Each call adds
/// actions to its [`SwimOutput`], which the caller must carry out.
pub(crate) struct Swim {
    foca: Foca<MemberSlot, SwimCodec, StdRng, NoCustomBroadcast>,
    config: foca::Config,
    /// The last arguments of [`Swim::tune`].
    tuned: (usize, u32),
}

// Ignore the errors of the SWIM library here. An error only means that a call changed nothing,
// because the member was unknown, the timer was outdated, or this node had left.
impl Swim {
    /// Creates a SWIM core that knows only this node.
    pub(crate) fn new(own: MemberSlot, timing: &Timing, rng: StdRng, codec: SwimCodec) -> Self {
        let config = foca::Config {
            probe_period: timing.probe_period,
            probe_rtt: timing.probe_timeout,
            num_indirect_probes: HELPERS,
            max_transmissions: NonZeroU8::MIN.saturating_add(3),
            // Has no effect, because `checking` decides when a suspected member is down.
            suspect_to_down_after: Duration::from_secs(1),
            // Disabled, because our own code removes members, joins and reconnects.
            remove_down_after: None,
            periodic_announce: None,
            periodic_announce_to_down_members: None,
            max_packet_size: NonZeroUsize::new(PACKET).unwrap_or(NonZeroUsize::MIN),
            notify_down_members: true,
            periodic_gossip: Some(PeriodicParams {
                frequency: timing.gossip_period,
                num_members: at_least_one(timing.gossip_fanout),
            }),
        };
        let foca = Foca::new(own, config.clone(), rng, codec);
        Self { foca, config, tuned: (0, 0) }
    }

    /// Handles a packet from another node. Returns false if the packet is malformed or not
    /// addressed to this node.
    pub(crate) fn receive(&mut self, packet: &[u8], output: &mut SwimOutput) -> bool {
        self.foca.handle_data(packet, output).is_ok()
    }

    /// Handles a timer that is due.
    pub(crate) fn fire(&mut self, timer: Timer<MemberSlot>, output: &mut SwimOutput) {
        let _ = self.foca.handle_timer(timer, output);
    }

    /// Sends updates to a few random members now.
    pub(crate) fn gossip(&mut self, output: &mut SwimOutput) {
        let _ = self.foca.gossip(output);
    }

    /// Sends a heartbeat to this member.
    pub(crate) fn announce(&mut self, to: MemberSlot, output: &mut SwimOutput) {
        let _ = self.foca.announce(to, output);
    }

    /// Applies updates that did not arrive in a packet. If `spread` is true, also queues the
    /// updates for gossip.
    pub(crate) fn apply(
        &mut self,
        updates: Vec<Update<MemberSlot>>,
        spread: bool,
        output: &mut SwimOutput,
    ) {
        let _ = self.foca.apply_many(updates.into_iter(), spread, output);
    }

    /// Removes a member that is down.
    pub(crate) fn forget(&mut self, member: MemberSlot, output: &mut SwimOutput) {
        let _ = self.foca.handle_timer(Timer::RemoveDown(member), output);
    }

    /// Changes this node's own identity.
    pub(crate) fn rename(&mut self, to: MemberSlot, output: &mut SwimOutput) {
        let _ = self.foca.change_identity(to, output);
    }

    /// Declares this node down. From then on, the core answers no packets.
    pub(crate) fn leave(&mut self, output: &mut SwimOutput) {
        let _ = self.foca.leave_cluster(output);
    }

    /// Sets how many members each round of gossip reaches, and in how many packets each update is
    /// sent.
    pub(crate) fn tune(&mut self, fanout: usize, sendings: u32) {
        if std::mem::replace(&mut self.tuned, (fanout, sendings)) == (fanout, sendings) {
            return;
        }
        let sendings = u8::try_from(sendings).unwrap_or(u8::MAX);
        self.config.max_transmissions = NonZeroU8::new(sendings).unwrap_or(NonZeroU8::MIN);
        if let Some(gossip) = &mut self.config.periodic_gossip {
            gossip.num_members = at_least_one(fanout);
        }
        let _ = self.foca.set_config(self.config.clone());
    }

    /// Number of other active members.
    pub(crate) fn others(&self) -> usize {
        self.foca.num_members()
    }

    /// Number of updates that are still queued.
    pub(crate) fn backlog(&self) -> usize {
        self.foca.updates_backlog()
    }
}

fn at_least_one(number: usize) -> NonZeroUsize {
    NonZeroUsize::new(number).unwrap_or(NonZeroUsize::MIN)
}
