//! Deliberate bugs that the simulator in `tests/sim` must find. Each of them could result from a
//! careless change. They only have an effect in builds with the feature `planted`. There, each
//! thread selects at most one bug.

/// A deliberate bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A server responds to a vote request before it has saved its vote.
    VoteNotSaved,
    /// An unreachable follower counts as if it had stored the entries sent to it.
    CommitWithoutQuorum,
    /// A leader answers default reads without checking that it still holds its lease.
    LeaseNotChecked,
    /// The leader's lease grows with its own `raft_multiplier`, although other servers may have
    /// shorter timeouts.
    LeaseScaled,
    /// The log reports entries as stored before they are synced to disk.
    CallbackBeforeSync,
    /// A retried write is applied again.
    AppliedTwice,
    /// A truncation of the log is written to disk after the appends that follow it, instead of
    /// before them.
    TruncateNotOrdered,
    /// A snapshot lacks the last log entry that it claims to cover.
    SnapshotWithoutLast,
    /// A restarted server drops the log entries after the committed index.
    RestartForgets,
    /// Followers answer consistent reads from their own state.
    StaleAsConsistent,
    /// Sessions end after half their TTL.
    SessionEndedEarly,
    /// Restoring an archive replaces the tables without notifying blocking queries or the leader's
    /// tasks.
    RestoreWithoutEpoch,
    /// A snapshot gets its final name before its content is synced.
    SnapshotNotSynced,
    /// A snapshot's directory is renamed, but the new name is not synced to disk.
    SnapshotNameNotSynced,
    /// A server's monotonic clock stops while its process is paused. A leader therefore continues
    /// to answer reads after its lease has expired.
    TimeStandsStill,
    /// A server with an empty log takes part in Raft at once, although it may have lost a log with
    /// votes and entries.
    EmptyTakesPart,
    /// Servers do not bring the other servers of their datacenter into the WAN pool.
    FloodJoinOff,
    /// New commits overwrite those in the journal that redb has not stored yet.
    JournalReusedEarly,
    /// A leader that cannot commit a release replies with the result of a dry run.
    ReleaseNotCommitted,
    /// A server that is behind answers a read of files at once, although the client knows a newer
    /// index.
    NotBeforeIgnored,
    /// The first file of a batch gets a log entry of its own.
    BatchSplit,
    /// A waiting read of changes takes the index up to which it is complete for the next one to read.
    StreamSkipsEntry,
    /// A waiting read of changes continues at the revision of its server, even if that is behind.
    StreamRewound,
    /// The leader evaluates the comparisons of a transaction on ranges before it proposes it.
    ComparedBeforeLog,
    /// A renewal of a client lease is confirmed, but does not restart its timer.
    RenewalIgnored,
    /// A session that should wait for a lock only tries to acquire it.
    WaiterNotQueued,
    /// A sequential znode gets the number of its siblings, and not that of all creations so far.
    SequenceFromChildren,
    /// A follower keeps its waiters as long as it hears the leader, however far its log is behind.
    LagIgnored,
    /// A server accepts Raft's messages from a server with another lineage.
    LineageIgnored,
    /// A server follows a leader that lacks entries which it has applied.
    DivergenceIgnored,
}

rt::bug_switch!(Bug);

/// Wraps `work` so that it runs with the deliberate bug of the current thread, even if another
/// thread calls it.
#[cfg(feature = "sim")]
pub(crate) fn with_same_bug<T>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl FnOnce() -> T + Send + 'static {
    #[cfg(feature = "planted")]
    let bug = SELECTED.get();
    move || {
        #[cfg(feature = "planted")]
        plant(bug);
        work()
    }
}
