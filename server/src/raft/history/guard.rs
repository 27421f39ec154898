//! Lets Raft's messages pass only between servers with the same history.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use model::NodeId;
use model::rpc::RpcError;
use model::wire::{self, WireKind};
use openraft::EntryPayload;
use openraft::storage::RaftLogReader as _;
use rt::Clock;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::record::contradicts;
use super::{HistoryV1, RECOVERY_TERM_GAP, StoredHistoryV1, stamp};
use crate::planted::{Bug, planted};
use crate::raft::replication::inbound::broken;
use crate::raft::storage::log::LogHandle;
use crate::raft::types::{LogId, Vote};
use crate::watched::{ValueReceiver, ValueSender};

/// Time for which a server with an empty log keeps a history that it has adopted. The first entries of
/// that history may be on their way into the log, while a second cluster adds the server too.
const ADOPTION_HOLD: Duration = Duration::from_secs(2);

/// Whether a server's data may be used, from what it knows about the histories of other servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) enum HistoryStanding {
    /// Nothing speaks against the data.
    Member,
    /// The server has had no leader since its start, and sees one with another history. It answers no
    /// reads, but its own cluster may still return.
    Stranger,
    /// A recovery has left the server out.
    Replaced,
    /// A recovery has listed the server, but continues without entries that it has applied.
    Diverged,
}

impl HistoryStanding {
    /// Whether the server may vote, lead and store entries.
    pub(in crate::raft) fn takes_part(self) -> bool {
        matches!(self, Self::Member | Self::Stranger)
    }
}

/// Compares the history of each incoming message with that of this server's log.
#[derive(Clone)]
pub(in crate::raft) struct HistoryGuard {
    us: NodeId,
    log: LogHandle,
    clock: Clock,
    standing: ValueSender<HistoryStanding>,
    /// When this server last adopted a history because its log was empty.
    adopted: Arc<Mutex<Option<Instant>>>,
    /// Starts the next round of the survey.
    pub(super) doubt: Arc<Notify>,
}

impl HistoryGuard {
    pub(in crate::raft) fn new(us: NodeId, log: LogHandle, clock: Clock) -> Self {
        let standing = match log.history().replaced_by {
            Some(_) => HistoryStanding::Replaced,
            None => HistoryStanding::Member,
        };
        let standing = ValueSender::new(standing);
        Self { us, log, clock, standing, adopted: Arc::default(), doubt: Arc::default() }
    }

    pub(in crate::raft) fn id(&self) -> Option<net::HistoryId> {
        self.log.history().own.as_ref().map(HistoryV1::id)
    }

    pub(in crate::raft) fn standing(&self) -> HistoryStanding {
        self.standing.get()
    }

    pub(in crate::raft) fn watch_standing(&self) -> ValueReceiver<HistoryStanding> {
        self.standing.watch()
    }

    /// Compares this server's history with that of the others soon.
    pub(in crate::raft) fn survey_soon(&self) {
        self.doubt.notify_one();
    }

    /// Returns a message without its stamp. Fails if the sender's history is not this server's, and this
    /// server may not adopt it.
    pub(in crate::raft) async fn admit(&self, stamped: &Bytes) -> Result<Bytes, RpcError> {
        let (theirs, message) = stamp::split(stamped)?;
        let is_same = || self.log.history().id() == theirs.as_ref().map(HistoryV1::id);
        if planted(Bug::HistoryIgnored) || is_same() && self.standing().takes_part() {
            return Ok(message);
        }

        let receiver = wire::decode_start::<NodeId>(WireKind::RaftMessage, &message);
        if !receiver.is_ok_and(|(to, _)| to == self.us) {
            // The caller refuses it for that reason.
            return Ok(message);
        }

        if self.is_empty() {
            self.adopt_as_empty(theirs.clone()).await.map_err(broken)?;
        } else if let Some(theirs) = &theirs {
            self.adopt_if_entitled(theirs).await.map_err(broken)?;
        }
        if is_same() && self.standing().takes_part() {
            return Ok(message);
        }

        self.survey_soon();
        Err(RpcError::Protocol(format!("server {} has the log of another history", self.us)))
    }

    /// Fails if a leader's log has one of these entries, and so cannot have the one that this server has
    /// applied last. Only a recovery can cause that, if the servers in its file had different logs.
    pub(in crate::raft) fn check_entries(
        &self,
        leader: Vote,
        entries: impl IntoIterator<Item = LogId>,
        applied: Option<LogId>,
    ) -> Result<(), RpcError> {
        let term = leader.leader_id.term;
        let Some(applied) = applied.filter(|_| term >= RECOVERY_TERM_GAP) else { return Ok(()) };
        if !entries.into_iter().any(|entry| contradicts(entry, applied)) {
            return Ok(());
        }
        // A former leader may lack committed entries. Raft refuses it anyway.
        if self.log.vote().is_some_and(|own| own.leader_id.term > term) {
            return Ok(());
        }

        self.standing.set_if_new(HistoryStanding::Diverged);
        self.survey_soon();
        Err(RpcError::Protocol(format!("server {} has applied other entries", self.us)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.log.bounds().last_log_id.is_none()
    }

    async fn adopt_as_empty(&self, theirs: Option<HistoryV1>) -> io::Result<()> {
        {
            let now = self.clock.now();
            let mut adopted = rt::lock(&self.adopted);
            if adopted.is_some_and(|time| now < time + ADOPTION_HOLD) {
                return Ok(());
            }
            *adopted = Some(now);
        }
        self.adopt(theirs).await
    }

    /// Adopts another server's history if this server's own log shows that it belongs to it.
    pub(super) async fn adopt_if_entitled(&self, theirs: &HistoryV1) -> io::Result<()> {
        if self.log.history().own.is_none()
            && let Some(first) = self.history_from_entry(theirs.first_entry).await?
            && first.id() == theirs.first_id()
        {
            self.adopt_first(first).await?;
        }

        let stored = self.log.history();
        if stored.own.as_ref().is_some_and(|own| theirs.continues_with(self.us, own)) {
            tracing::warn!(history = %theirs.id(),
                "another server was recovered with a peers.json that lists this one; joining it");
            self.adopt(Some(theirs.clone())).await?;
        }
        Ok(())
    }

    async fn history_from_entry(&self, index: u64) -> io::Result<Option<HistoryV1>> {
        let entries = self.log.reader().try_get_log_entries(index..=index).await?;
        Ok(entries.first().and_then(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(HistoryV1::first(index, &command.0)),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }))
    }

    /// Adopts a history, unless this server has got one meanwhile.
    pub(super) async fn adopt_first(&self, history: HistoryV1) -> io::Result<()> {
        match self.log.history().own {
            None => self.adopt(Some(history)).await,
            Some(_) => Ok(()),
        }
    }

    async fn adopt(&self, history: Option<HistoryV1>) -> io::Result<()> {
        let storing = self.log.store_history(StoredHistoryV1::of(history));
        self.standing.set_if_new(HistoryStanding::Member);
        storing.await
    }

    /// Ends this server's part in Raft, also after a restart, until it is recovered or reset.
    pub(super) async fn on_replaced(&self, by: &HistoryV1) -> io::Result<()> {
        let stored = self.log.history();
        if stored.replaced_by.as_ref().is_some_and(|known| !by.replaces(known)) {
            return Ok(());
        }

        self.standing.set_if_new(HistoryStanding::Replaced);
        let replaced = StoredHistoryV1 { own: stored.own.clone(), replaced_by: Some(by.clone()) };
        self.log.store_history(replaced).await
    }

    pub(super) fn set_stranger(&self, is_stranger: bool) {
        let standing =
            if is_stranger { HistoryStanding::Stranger } else { HistoryStanding::Member };
        if self.standing().takes_part() {
            self.standing.set_if_new(standing);
        }
    }
}
