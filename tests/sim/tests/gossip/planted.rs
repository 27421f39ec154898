//! Tests that the simulation finds each planted bug. The table in README.md shows which scenario
//! finds a bug, and after how many runs.

use std::fmt::Debug;
use std::panic::catch_unwind;

use gossip::planted::{Bug, plant};

use crate::{calm, datacenters, detection, healing, joining, say, sealed};

/// Maximum number of runs in which a bug must be found.
const RUNS_MAX: u64 = 10;

/// Runs the scenario with the bug until a run fails, and then repeats that run without the bug. The
/// repeated run must succeed. Otherwise, the failure had another cause than the bug.
fn find(bug: Bug, scenario: fn(u64)) {
    find_with(plant, bug, scenario);
}

/// Like [`find`], for a bug of any crate. `plant` selects the bug.
pub(crate) fn find_with<B: Copy + Debug>(plant: fn(Option<B>), bug: B, scenario: fn(u64)) {
    for seed in 1..=RUNS_MAX {
        plant(Some(bug));
        let run = catch_unwind(|| scenario(seed));
        plant(None);
        if let Err(panic) = run {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            let what: String = text.lines().next().unwrap_or_default().chars().take(100).collect();
            say(&format!("| {bug:?} | {seed} | {what} |"));
            return scenario(seed);
        }
    }
    panic!("{bug:?} was not found by {RUNS_MAX} runs");
}

#[test]
fn suspects_that_focas_timer_marks_failed() {
    find(Bug::FocaJudges, calm::naps);
}

#[test]
fn outdated_down_updates_that_are_believed() {
    find(Bug::StaleDownBelieved, calm::half_deaf);
}

#[test]
fn own_pauses_that_count_as_silence_of_others() {
    find(Bug::LagIgnored, calm::pauses);
}

#[test]
fn isolated_members_that_mark_others_failed() {
    find(Bug::SilenceIgnored, calm::long_stalls);
}

#[test]
fn a_digest_that_is_ignored() {
    find(Bug::DigestIgnored, joining::many);
}

#[test]
fn confirmations_that_do_not_count() {
    find(Bug::ConfirmationsIgnored, detection::twenty);
}

#[test]
fn a_suspected_member_that_does_not_refute() {
    find(Bug::NeverRefutes, calm::naps_of_two);
}

#[test]
fn a_departure_that_is_not_announced() {
    find(Bug::LeavesUnsaid, calm::departures);
}

#[test]
fn a_partition_that_heals_only_by_chance() {
    find(Bug::HealWaveOff, healing::by_datagrams);
}

#[test]
fn one_accusation_that_changes_an_identity() {
    find(Bug::OneVoiceRenews, calm::hermit);
}

#[test]
fn one_refused_packet_that_marks_a_member_failed() {
    find(Bug::RefusalIsProof, calm::restarts);
}

#[test]
fn a_replayed_datagram_that_is_accepted() {
    find(Bug::ReplayTaken, sealed::played_back);
}

#[test]
fn a_nonce_that_is_used_twice() {
    find(Bug::NonceReused, sealed::nonces);
}

#[test]
fn a_wan_pool_that_does_not_reconnect() {
    find(Bug::WanReconnectOff, datacenters::minutes);
}

#[test]
fn servers_that_are_not_added_to_the_wan_pool() {
    let bug = server::planted::Bug::FloodJoinOff;
    find_with(server::planted::plant, bug, datacenters::one_address);
}
