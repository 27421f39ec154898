//! Tests that the simulator finds each planted bug. The seeds are tried in order. README.md shows
//! how many are needed.

use std::fmt::Debug;

use sim::{Bug, Faults, Report, Scenario, ZooKeeperBug, run};

/// Maximum number of runs in which a bug must be found.
const RUNS_MAX: u64 = 80;

fn find(bug: Bug, scenario: impl Fn(u64) -> Scenario) -> Report {
    search(&bug, "", &|seed| Scenario { bug: Some(bug), ..scenario(seed) })
}

/// Returns the first run whose failure begins with a line that contains `text`.
fn search(bug: &dyn Debug, text: &str, scenario: &dyn Fn(u64) -> Scenario) -> Report {
    for seed in 1..=RUNS_MAX {
        let report = run(scenario(seed));
        crate::seeds::keep(&report);
        let first = report.failure.as_ref().and_then(|what| what.lines().next());
        if let Some(first) = first.filter(|first| first.contains(text)) {
            #[expect(clippy::print_stdout, reason = "prints measurements for people")]
            {
                println!("| {bug:?} | {seed} | {:.0} | {first} |", report.time.as_secs_f64());
            }
            return report;
        }
    }
    panic!("{bug:?} was not found by {RUNS_MAX} seeds");
}

#[test]
fn a_vote_that_is_not_saved() {
    find(Bug::VoteNotSaved, Scenario::new);
}

#[test]
fn a_commit_without_a_quorum() {
    find(Bug::CommitWithoutQuorum, Scenario::new);
}

#[test]
fn a_lease_that_is_not_checked() {
    find(Bug::LeaseNotChecked, Scenario::new);
}

#[test]
fn a_lease_that_assumes_equal_timeouts_on_all_servers() {
    find(Bug::LeaseScaled, Scenario::multipliers);
}

#[test]
fn a_callback_before_the_sync() {
    find(Bug::CallbackBeforeSync, Scenario::blackouts);
}

#[test]
fn a_retried_write_that_is_applied_again() {
    find(Bug::AppliedTwice, Scenario::new);
}

#[test]
fn a_truncation_that_is_written_after_later_appends() {
    find(Bug::TruncateNotOrdered, Scenario::new);
}

#[test]
fn a_journal_that_is_overwritten_early() {
    find(Bug::JournalReusedEarly, Scenario::new);
}

#[test]
fn a_snapshot_without_its_last_entry() {
    find(Bug::SnapshotWithoutLast, Scenario::new);
}

#[test]
fn a_restart_that_forgets_committed_entries() {
    find(Bug::RestartForgets, Scenario::new);
}

#[test]
fn a_stale_read_answered_as_consistent() {
    find(Bug::StaleAsConsistent, Scenario::new);
}

#[test]
fn a_session_that_ends_early() {
    find(Bug::SessionEndedEarly, Scenario::new);
}

#[test]
fn a_snapshot_that_is_not_synced() {
    find(Bug::SnapshotNotSynced, Scenario::snapshots);
}

#[test]
fn a_snapshot_whose_name_is_not_synced() {
    find(Bug::SnapshotNameNotSynced, Scenario::snapshots);
}

#[test]
fn a_clock_that_stops_while_its_process_is_paused() {
    find(Bug::TimeStandsStill, Scenario::dozers);
}

#[test]
fn a_restore_that_does_not_wake_blocking_reads() {
    find(Bug::RestoreWithoutEpoch, Scenario::restores);
}

#[test]
fn a_server_with_an_empty_log_that_takes_part() {
    find(Bug::EmptyTakesPart, Scenario::wipes);
}

#[test]
fn divergence_ignored() {
    find(Bug::DivergenceIgnored, Scenario::images);
}

#[test]
fn lineage_ignored() {
    find(Bug::LineageIgnored, Scenario::strangers);
}

/// Like [`find`], and requires that the invariant with this text has found the bug.
fn find_by(invariant: &str, bug: Bug, scenario: fn(u64) -> Scenario) {
    let failure = find(bug, scenario).failure.unwrap_or_default();
    assert!(failure.lines().next().is_some_and(|line| line.contains(invariant)), "{failure}");
}

#[test]
fn a_release_that_is_acknowledged_without_a_commit() {
    find_by("a release is lost", Bug::ReleaseNotCommitted, Scenario::releases);
}

#[test]
fn a_read_of_files_that_does_not_wait_for_a_known_index() {
    find_by("a client goes back to an older release", Bug::NotBeforeIgnored, Scenario::releases);
}

#[test]
fn a_batch_of_files_in_two_log_entries() {
    find_by("a batch is seen in part", Bug::BatchSplit, Scenario::releases);
}

#[test]
fn a_waiting_stream_that_skips_the_next_entry() {
    find_by("a stream misses", Bug::StreamSkipsEntry, Scenario::revisions);
}

#[test]
fn a_stream_that_goes_back_on_a_server_that_is_behind() {
    find_by("a stream repeats", Bug::StreamRewound, Scenario::revisions);
}

#[test]
fn a_comparison_before_the_proposal() {
    find_by("is not linearizable", Bug::ComparedBeforeLog, Scenario::revisions);
}

#[test]
fn a_renewal_that_does_not_extend_its_lease() {
    find_by("ended early", Bug::RenewalIgnored, Scenario::revisions);
}

#[test]
fn a_waiter_that_is_not_queued() {
    find_by("is not linearizable", Bug::WaiterNotQueued, Scenario::revisions);
}

#[test]
fn a_lagging_follower_that_keeps_its_waiters() {
    find_by("a waiter is late", Bug::LagIgnored, Scenario::laggards);
}

/// Requires that the check with this text finds a bug of the adapter. In some runs, another check is
/// faster.
fn find_in_adapter(check: &str, bug: ZooKeeperBug) {
    // Servers are cut off for longer than the timeout of a session.
    let (faults, pause_ms) = (Faults { isolate: 1, heal: 1, ..Faults::NONE }, (4_000, 7_000));
    let base =
        |seed| Scenario { voters: 3, spares: 0, faults, pause_ms, ..Scenario::zookeeper(seed) };
    search(&bug, check, &|seed| Scenario { zookeeper_bug: Some(bug), ..base(seed) });
}

#[test]
fn a_read_of_a_znode_that_overtakes_a_write() {
    find_in_adapter("requests are out of order", ZooKeeperBug::ReadOvertakesWrite);
}

#[test]
fn a_reply_that_overtakes_the_event_of_a_znode() {
    find_in_adapter("an event comes too late", ZooKeeperBug::ReplyOvertakesEvent);
}

#[test]
fn a_new_connection_that_reads_old_znodes() {
    find_in_adapter("a client goes back in time", ZooKeeperBug::PastAfterReconnect);
}

#[test]
fn a_session_of_znodes_whose_renewal_is_assumed() {
    find_in_adapter("has expired while its client was connected", ZooKeeperBug::RenewalAssumed);
}

#[test]
fn a_sequence_number_that_is_used_again() {
    find_by("two clients hold one lock", Bug::SequenceFromChildren, Scenario::zookeeper);
}
