//! Switches openraft's timers for heartbeats and elections on and off.
//!
//! - A server whose disk is full sends no heartbeats and starts no election, so that another one leads.
//! - Neither does a server that stays out with its data (module `lineage`).
//! - A server starts no election before it may vote (module `readmission`).
//! - A leader without other servers needs no heartbeats, which would only keep it from sleeping.
//! - A leader without a quorum pauses its heartbeats (see [`RaftTiming::pauses_heartbeats`]).

use std::time::Duration;

use openraft::{Instant as _, ServerState};

use super::is_alone;
use crate::raft::Core;
use crate::raft::metrics::{RaftMetrics, RoleMetrics};
use crate::raft::replication::inbound::RaftRequestHandler;
use crate::raft::timing::RaftTiming;

/// What the timers depend on in openraft's metrics.
struct TimerInputs {
    /// Whether this server leads others. They may only be learners, but without heartbeats they would
    /// not know the leader.
    leads_others: bool,
    term: u64,
    /// Time since a quorum has answered this leader. `None` if none has yet.
    without_quorum: Option<Duration>,
}

impl TimerInputs {
    fn of(metrics: &RaftMetrics) -> Self {
        let configuration = &metrics.membership_config;
        let has_others = configuration.nodes().any(|(id, _)| *id != metrics.id);
        let without_quorum = if is_alone(configuration, &metrics.id) {
            Some(Duration::ZERO)
        } else {
            metrics.last_quorum_acked.as_deref().map(|acked| acked.elapsed())
        };

        let leads_others = has_others && metrics.state == ServerState::Leader;
        Self { leads_others, term: metrics.current_term, without_quorum }
    }
}

/// Runs until openraft's core ends.
pub(in crate::raft) async fn run(inbound: RaftRequestHandler, timing: RaftTiming) {
    let RaftRequestHandler { raft: core, log, clock, pauses, lineage, .. } = inbound;
    let delays = log.delays();
    let mut is_full = log.watch_full();
    let mut standing = lineage.watch_standing();
    let mut metrics = RoleMetrics::of(&core);
    // The last term in which this server has led, and when that began.
    let mut led_term = 0;
    let mut elected = clock.now();

    loop {
        let now = clock.now();
        let TimerInputs { leads_others, term, without_quorum } = metrics.look_new(TimerInputs::of);
        if leads_others && term != led_term {
            led_term = term;
            elected = now;
        }

        let has_space = !is_full.get_new();
        let is_able = standing.get_new().takes_part() && has_space;
        let campaigns = log.campaigns();
        set_timers(&core, is_able && leads_others, is_able && campaigns);

        let without_quorum = without_quorum.unwrap_or(now.saturating_duration_since(elected));
        let timing = timing.with_flush_time(delays.flush_time().max(pauses.voters_flush_time()));
        pauses.set_heartbeats_paused(leads_others && timing.pauses_heartbeats(without_quorum));

        // The quorum cannot count as lost before this time.
        let pause = timing.election_max().saturating_sub(without_quorum);
        let next_look = now + pause.max(RaftTiming::HEARTBEAT_PAUSE);
        let changed = async {
            // Any new entry may be the last one that this server needs in order to campaign.
            if campaigns { metrics.changed().await } else { metrics.any_changed().await }
        };
        tokio::select! {
            biased;
            changed = changed => if changed.is_err() { return },
            Ok(()) = is_full.changed() => {}
            Ok(()) = standing.changed() => {}
            () = clock.sleep_until(next_look), if leads_others => {}
        }
    }
}

/// Sets only the switches that differ, because each call wakes the core and changes its metrics.
fn set_timers(core: &Core, heartbeats: bool, elections: bool) {
    let switches = core.runtime_config();
    if switches.is_heartbeat_enabled() != heartbeats {
        switches.heartbeat(heartbeats);
    }
    if switches.is_elect_enabled() != elections {
        switches.elect(elections);
    }
}
