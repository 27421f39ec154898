//! Observes the probes that the SWIM library makes. Adjusts how often they run, and derives
//! round-trip times and this node's own health from them. Ends a probe if the member answered on a
//! path that the library does not see, such as TCP.

use std::collections::BTreeSet;
use std::time::Duration;

use model::NodeId;

use crate::context::CoreContext;
use crate::failure::FailureDetector;
use crate::members::codec;
use crate::members::entry::MemberEntry;
use crate::members::swim::Timer;
use crate::members::swim_output::SwimNotification;
use crate::planted::{Bug, planted};
use crate::timers::TimerAction;
use crate::wire::envelope::ExtensionKind;
use crate::wire::identity::{Incarnation, MemberSlot};
use crate::wire::{Malformed, WireReader, dropped};

/// If a timer fires with more than this delay, this process was stalled: it was suspended, or got
/// no processor time.
pub(crate) const LATE: Duration = Duration::from_millis(300);
/// Minimum time to wait for a direct answer, even if the member's usual round-trip time is very
/// short.
const TIMEOUT_MIN: Duration = Duration::from_millis(50);
/// While this node makes this many probes for other members, it still makes further probes, but
/// sends no nack if they fail.
const HELPED_MAX: usize = 1_024;

/// The probe that the SWIM library is making now.
#[derive(Debug)]
pub(crate) struct CurrentProbe {
    node: NodeId,
    slot: MemberSlot,
    number: u8,
    sent: Duration,
    answered: bool,
    helpers: u8,
    /// Number of nacks. A helper sends a nack if it got no answer from the member either. Nacks
    /// show that this node's own network connection works.
    nacks: u8,
    /// Whether the probe got more time because this process was stalled.
    prolonged: bool,
}

/// Probes that this node makes for other members. Each probe is identified by the member that asked
/// for it and by its probe number.
#[derive(Debug, Default)]
pub(crate) struct IndirectProbes(BTreeSet<(NodeId, u8)>);

/// Returns how long to wait for a direct answer from a member. `rtt` is the member's usual
/// round-trip time. The result is at most `most`.
fn time_to_answer(rtt: Option<Duration>, most: Duration) -> Duration {
    rtt.map_or(most, |rtt| (rtt * 3).max(TIMEOUT_MIN).min(most))
}

impl FailureDetector {
    /// Handles the timer with which the SWIM library ends a probe and starts the next one. The
    /// timer was due at `at`. `differs` says whether the last member-table digest that we received
    /// differed from ours.
    pub(crate) fn on_probe_timer(
        &mut self,
        ctx: &mut CoreContext,
        at: Duration,
        timer: Timer<MemberSlot>,
        differs: bool,
    ) {
        if ctx.now > at + LATE && self.prolong_probe(ctx) {
            let more = self.health.stretch(ctx.config.timing.probe_timeout * 2);
            return ctx.schedule(more, TimerAction::Swim(timer));
        }
        self.judge_probe(ctx);
        self.probe_somebody(ctx, timer, differs);
    }

    /// Schedules a timer that the SWIM library asked for. For most kinds of timers, our own delay
    /// replaces the library's.
    pub(crate) fn schedule(
        &mut self,
        ctx: &mut CoreContext,
        timer: Timer<MemberSlot>,
        after: Duration,
    ) {
        let timing = &ctx.config.timing;
        let after = match &timer {
            // Our own checks decide when a suspected member is down. The SWIM library's timer would
            // always wait equally long, however many members confirm the suspicion.
            Timer::ChangeSuspectToDown { member_id, incarnation, .. }
                if !planted(Bug::FocaJudges) =>
            {
                return self.on_probe_failed(ctx, *member_id, *incarnation);
            }
            Timer::ProbeRandomMember(_) => self.health.stretch(timing.probe_period),
            Timer::SendIndirectProbe { probed_id, .. } => {
                let probed = ctx.table.id(*probed_id).and_then(|id| ctx.table.other(&id.node));
                let rtt = probed.and_then(|entry| entry.peer.rtt());
                self.health.stretch(time_to_answer(rtt, timing.probe_timeout))
            }
            Timer::PeriodicGossip(_) => timing.gossip_period,
            _ => after,
        };
        ctx.schedule(after, TimerAction::Swim(timer));
    }

    /// Handles a packet that the SWIM library sent or received for a probe.
    pub(crate) fn on_probe_note(&mut self, ctx: &mut CoreContext, note: SwimNotification) {
        match note {
            SwimNotification::Pinged(slot, number) => {
                let node = ctx.table.id(slot).map(|id| id.node);
                self.probe = node.map(|node| CurrentProbe {
                    node,
                    slot,
                    number,
                    sent: ctx.now,
                    answered: false,
                    helpers: 0,
                    nacks: 0,
                    prolonged: false,
                });
            }
            SwimNotification::AskedHelper => {
                if let Some(probe) = &mut self.probe {
                    probe.helpers = probe.helpers.saturating_add(1);
                }
            }
            SwimNotification::Acked(slot, number) => {
                self.on_probe_answered(ctx, slot, number, true)
            }
            SwimNotification::Forwarded(slot, number) => {
                self.on_probe_answered(ctx, slot, number, false)
            }
            SwimNotification::HelpWanted { origin, target, number } => {
                self.help(ctx, origin, target, number)
            }
            SwimNotification::Helped { origin, number } => {
                if let Some(origin) = ctx.table.id(origin) {
                    self.helping.0.remove(&(origin.node, number));
                }
            }
            SwimNotification::Up(_)
            | SwimNotification::Down(_)
            | SwimNotification::Renamed(_)
            | SwimNotification::Rejoined(_) => {}
        }
    }

    /// Handles the answer to a probe. `direct` says whether the member itself sent the answer.
    /// Otherwise, a helper forwarded it.
    fn on_probe_answered(
        &mut self,
        ctx: &mut CoreContext,
        slot: MemberSlot,
        number: u8,
        direct: bool,
    ) {
        let asked = |probe: &&mut CurrentProbe| {
            (probe.slot, probe.number) == (slot, number) && !probe.answered
        };
        let Some(probe) = self.probe.as_mut().filter(asked) else { return };
        probe.answered = true;
        let (node, rtt) = (probe.node, ctx.now.saturating_sub(probe.sent));
        metrics::histogram!("memberlist.probeNode").record(rtt.as_secs_f64());
        // An answer that was late because this process was stalled does not show the real
        // round-trip time.
        if direct
            && !probe.prolonged
            && let Some(peer) = ctx.table.peer_mut(&node)
        {
            peer.note_rtt(rtt);
        }
        self.on_answer_of(ctx, &node);
    }

    /// Starts a check of the probed member if it did not answer directly in time.
    pub(crate) fn check_probed(&mut self, ctx: &mut CoreContext) {
        if let Some(probe) = self.probe.as_ref().filter(|probe| !probe.answered) {
            metrics::counter!("memberlist.degraded.timeout").increment(1);
            let (node, sent) = (probe.node, probe.sent);
            self.start_check_since(ctx, &node, sent);
        }
    }

    /// Moves the start of the open probe to a later time, because this process was stalled for the
    /// time `by` and could not receive an answer.
    pub(super) fn shift_probe(&mut self, by: Duration) {
        if let Some(probe) = &mut self.probe {
            probe.sent += by;
        }
    }

    /// Gives the open probe more time after this process was stalled, and asks the probed member
    /// again. Returns false if there is no open probe, or if the probe already got more time.
    fn prolong_probe(&mut self, ctx: &mut CoreContext) -> bool {
        let open = |probe: &&mut CurrentProbe| !probe.answered && !probe.prolonged;
        let Some(probe) = self.probe.as_mut().filter(open) else { return false };
        probe.prolonged = true;
        let node = probe.node;
        self.start_check(ctx, &node);
        true
    }

    /// Updates this node's health score with the result of the probe that ends now.
    fn judge_probe(&mut self, ctx: &mut CoreContext) {
        let Some(probe) = &self.probe else { return };
        if probe.answered {
            self.health.good();
        } else {
            metrics::counter!("memberlist.degraded.probe").increment(1);
            let took = ctx.now.saturating_sub(probe.sent);
            metrics::histogram!("memberlist.probeNode").record(took.as_secs_f64());
            let missing = probe.helpers.saturating_sub(probe.nacks);
            let node = probe.node;
            self.health.bad(if probe.helpers == 0 { 1 } else { missing });
            if self.is_isolated(ctx) {
                self.close_probe(ctx, &node);
            }
        }
        self.probe = None;
    }

    /// Makes the SWIM library treat its open probe of this member as answered. Used if the member
    /// is alive, or if this node cannot know whether the member is alive.
    pub(super) fn close_probe(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        let open = |probe: &&mut CurrentProbe| probe.node == *node && !probe.answered;
        let Some(probe) = self.probe.as_mut().filter(open) else { return };
        probe.answered = true;
        let live = ctx.table.other(node).filter(|entry| entry.is_live());
        if let Some((id, incarnation)) = live.map(MemberEntry::run) {
            let ack = codec::ack(&id, incarnation, probe.number);
            ctx.with_swim(|swim, output| swim.receive(&ack, output));
        }
    }

    /// Handles a failed probe, after which the SWIM library considers the member suspect.
    fn on_probe_failed(
        &mut self,
        ctx: &mut CoreContext,
        slot: MemberSlot,
        incarnation: Incarnation,
    ) {
        let id = ctx.table.id(slot).filter(|id| ctx.table.slot(id) == Some(slot));
        if let Some(id) = id {
            self.on_suspect(ctx, &id, incarnation);
        }
    }

    /// Records that the SWIM library probes `target` on behalf of the member `origin`. If `target`
    /// does not answer, this node sends a nack to `origin`.
    fn help(&mut self, ctx: &mut CoreContext, origin: MemberSlot, target: MemberSlot, number: u8) {
        let origin = ctx.table.id(origin).filter(|_| target != MemberSlot::NOBODY);
        let Some(origin) = origin else { return };
        if self.helping.0.len() >= HELPED_MAX {
            return dropped("too many helped probes");
        }
        if self.helping.0.insert((origin.node, number)) {
            // Send the nack before the asking member's own timeout (Lifeguard §IV.A).
            let after = ctx.config.timing.probe_timeout * 4 / 5;
            ctx.schedule(after, TimerAction::Nack(origin.node, number));
        }
    }

    /// Sends a nack to the member `origin`, because the member that this node probed for `origin`
    /// did not answer.
    pub(crate) fn on_nack_due(&mut self, ctx: &mut CoreContext, origin: &NodeId, number: u8) {
        if self.helping.0.remove(&(*origin, number)) {
            ctx.send_to_member(origin, ExtensionKind::Nack, vec![number]);
        }
    }

    /// Handles a nack: a helper got no answer from the probed member either. So this node's own
    /// connection is not the problem.
    pub(crate) fn on_nack(&mut self, body: &[u8]) -> Result<(), Malformed> {
        let number = WireReader(body).u8()?;
        match &mut self.probe {
            Some(probe) if probe.number == number && !probe.answered => {
                probe.nacks = probe.nacks.saturating_add(1).min(probe.helpers);
            }
            _ => dropped("late nack"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{Sim, node_id};

    #[test]
    fn nearby_members_have_less_time_to_answer() {
        let ms = Duration::from_millis;
        for (rtt, time) in [(None, 300), (Some(1), 50), (Some(40), 120), (Some(900), 300)] {
            assert_eq!(time_to_answer(rtt.map(ms), ms(300)), ms(time), "{rtt:?}");
        }
    }

    #[test]
    fn nacks_of_helpers_improve_the_health_score() {
        // Columns: number of nacks after three helpers were asked, and the resulting health score.
        for (nacks, score) in [(0, 3), (1, 2), (3, 0), (9, 0)] {
            let mut sim = Sim::joined(1, 8);
            let found = sim.with(0, |core, _| {
                let (failure, ctx) = (&mut core.failure, &mut core.context);
                let slot = ctx.table.get(&node_id(5)).expect("a member").peer.slot;
                failure.on_probe_note(ctx, SwimNotification::Pinged(slot, 200));
                (0..3).for_each(|_| failure.on_probe_note(ctx, SwimNotification::AskedHelper));
                (0..nacks).for_each(|_| failure.on_nack(&[200]).expect("well-formed"));
                failure.judge_probe(ctx);
                failure.health.score()
            });
            assert_eq!(found, score, "{nacks} of 3");
        }
    }
}
