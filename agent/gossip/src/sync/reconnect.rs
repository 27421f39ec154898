//! Tries to reach failed members.
//!
//! Each round sends a datagram to each of a few failed members. If one of them answers, it was
//! probably cut off together with other members. In this case, a broadcast, called a heal wave,
//! makes all members try to reach more of the failed ones.

use std::time::Duration;

use model::NodeId;
use model::gossip::members::MemberState;

use crate::context::CoreContext;
use crate::planted::{Bug, planted};
use crate::pool::PoolKind;
use crate::sync::TableSync;
use crate::sync::dial::SyncReason;
use crate::timers::TimerAction;
use crate::wire::envelope::ExtensionKind;
use crate::wire::identity::Id;
use crate::wire::question::LivenessQuestion;
use crate::wire::{Malformed, WireReader};

/// Maximum number of failed members that a node tries to reach in an ordinary round.
const TRIES_MAX: usize = 4;
/// Number of failed members that each node tries to reach per round while failed members are
/// returning.
const HEAL_TRIES: usize = 2;
const HEAL_EVERY: Duration = Duration::from_secs(1);
const HEAL_FOR: Duration = Duration::from_secs(30);
/// Interval at which this node contacts one of the failed members over a stream, in case datagrams
/// do not pass, as long as these members answer. Serf's value.
const STREAM_EVERY: Duration = Duration::from_secs(30);

impl TableSync {
    /// Handles a packet from a member that was marked as failed. Compares member tables with it,
    /// and starts to look for other members that may have returned too.
    pub(crate) fn heard_from_gone(&mut self, ctx: &mut CoreContext, node: &NodeId) {
        if !self.is_healing(ctx) {
            let wave = ctx.lamport.tick();
            self.start_heal(ctx, wave);
        }
        self.sync_with(ctx, node, SyncReason::Reconnect);
    }

    fn is_healing(&self, ctx: &CoreContext) -> bool {
        self.heal_until.is_some_and(|until| ctx.now < until)
    }

    /// Takes part in a heal wave, in which all members try to reach more of the failed ones. Passes
    /// the broadcast on once.
    fn start_heal(&mut self, ctx: &mut CoreContext, wave: u64) {
        if planted(Bug::HealWaveOff) {
            return;
        }
        metrics::counter!("serf.heal").increment(1);
        self.last_heal = wave;
        self.heal_until = Some(ctx.now + HEAL_FOR);
        self.schedule_reconnect(ctx, Duration::ZERO);
        let node = ctx.config.node_id;
        ctx.broadcast(ExtensionKind::Heal, node, wave.to_be_bytes().to_vec());
    }

    /// Handles a heal wave: another member has noticed that failed members are returning.
    pub(crate) fn on_heal(&mut self, ctx: &mut CoreContext, body: &[u8]) -> Result<(), Malformed> {
        let wave = WireReader(body).u64()?;
        ctx.lamport.witness(wave);
        if wave > self.last_heal && !self.is_healing(ctx) {
            self.start_heal(ctx, wave);
        }
        Ok(())
    }

    /// Tries to reach some of the failed members.
    pub(crate) fn on_reconnect_due(&mut self, ctx: &mut CoreContext) {
        if ctx.now < self.next_round {
            return; // the round was rescheduled, and this timer is outdated
        }
        if planted(Bug::WanReconnectOff) && ctx.config.pool == PoolKind::Wan {
            return;
        }
        if ctx.table.len() <= ctx.others() + 1 {
            // No member is gone. Return early, to avoid walking through a large table every other
            // second.
            return self.schedule_reconnect(ctx, pause(None));
        }
        let failed = ctx.table.iter().filter(|(_, entry)| entry.state() == MemberState::Failed);
        let mut failed: Vec<(Duration, NodeId)> =
            failed.map(|(node, entry)| (ctx.now.saturating_sub(entry.since()), *node)).collect();
        let youngest = failed.iter().map(|(age, _)| *age).min();
        ctx.rng.shuffle(&mut failed);
        // All members together make about one attempt per failed member and round.
        let share = failed.len() as f64 / (ctx.others() + 1) as f64;
        let healing = self.is_healing(ctx);
        let tries = match healing {
            true => HEAL_TRIES,
            false => TRIES_MAX.min(share as usize + usize::from(ctx.rng.unit() < share.fract())),
        };
        for (_, node) in failed.iter().take(tries) {
            if ctx.now >= self.next_stream {
                self.next_stream = ctx.now + STREAM_EVERY;
                self.contact(ctx, node, SyncReason::Reconnect);
            }
            knock(ctx, node);
        }
        self.schedule_reconnect(ctx, if healing { HEAL_EVERY } else { pause(youngest) });
    }

    /// Lets the next round open another stream. A member that has restarted behind a partition drops this
    /// node's datagrams, so only a stream finds it.
    pub(super) fn on_reconnect_unanswered(&mut self, ctx: &CoreContext) {
        self.next_stream = ctx.now;
    }

    /// Schedules the next round. Timers that were set for earlier schedules are ignored.
    pub(crate) fn schedule_reconnect(&mut self, ctx: &mut CoreContext, after: Duration) {
        self.next_round = ctx.now + after;
        ctx.timers.push(self.next_round, TimerAction::Reconnect);
    }
}

/// Returns whether the sender of a packet is a member that was marked as failed and has not
/// restarted since. If a member has restarted, its return does not show that other members are
/// returning too.
pub(crate) fn is_gone(ctx: &CoreContext, sender: &Id) -> bool {
    ctx.table
        .get(&sender.node)
        .is_some_and(|entry| entry.state() == MemberState::Failed && entry.id().same_run(sender))
}

/// Tells a member that this node considers it down. If the member is alive, it refutes and answers.
fn knock(ctx: &mut CoreContext, node: &NodeId) {
    let entry = ctx.table.other(node);
    if let Some((id, recency)) = entry.map(|entry| (entry.id(), entry.recency())) {
        let suspected = Some(recency.incarnation);
        let question = LivenessQuestion { nonce: ctx.rng.u64() as u32, suspected };
        ctx.send_extra(id, ExtensionKind::Check, question.encode().to_vec());
    }
}

/// Returns the pause between rounds, which depends on the time since the latest failure. The pause
/// is short at first, because a partition may heal soon. Later it is 30 s, as in serf.
fn pause(youngest: Option<Duration>) -> Duration {
    match youngest.map(|age| age.as_secs()) {
        Some(0..300) => Duration::from_secs(2),
        Some(300..3_600) => Duration::from_secs(10),
        Some(_) => Duration::from_secs(30),
        // No member has failed. Check often, which costs nothing, so that the first failed member
        // is contacted soon.
        None => Duration::from_secs(2),
    }
}
