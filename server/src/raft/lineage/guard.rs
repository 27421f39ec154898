//! Lets Raft's messages pass only between servers with the same lineage.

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

use super::{LineageRecordV1, StoredLineageV1, stamp};
use crate::planted::{Bug, planted};
use crate::raft::replication::inbound::broken;
use crate::raft::storage::log::LogHandle;
use crate::watched::{ValueReceiver, ValueSender};

/// Time for which a server with an empty log keeps a lineage that it has adopted. The first entries of
/// that lineage may be on their way into the log, while a second cluster adds the server too.
const ADOPTION_HOLD: Duration = Duration::from_secs(2);

/// Whether a server's data may be used, from what it knows about the lineages of other servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) enum LineageStanding {
    /// Nothing speaks against the data.
    Member,
    /// The server has had no leader since its start, and sees one with another lineage. It answers no
    /// reads, but its own cluster may still return.
    Stranger,
    /// A recovery has left the server out.
    Replaced,
    /// A working majority of its lineage lacks entries that the server has applied.
    Diverged,
}

impl LineageStanding {
    /// Whether the server may vote, lead and store entries.
    pub(in crate::raft) fn takes_part(self) -> bool {
        matches!(self, Self::Member | Self::Stranger)
    }
}

/// Compares the lineage of each incoming message with that of this server's log.
#[derive(Clone)]
pub(in crate::raft) struct LineageGuard {
    pub(super) us: NodeId,
    pub(super) log: LogHandle,
    clock: Clock,
    pub(super) standing: ValueSender<LineageStanding>,
    /// When this server last adopted a lineage because its log was empty.
    adopted: Arc<Mutex<Option<Instant>>>,
    /// The last leader whose entries have contradicted this log, with its term.
    pub(super) refused_leader: Arc<Mutex<Option<(NodeId, u64)>>>,
    /// Starts the next round of the survey.
    pub(super) doubt: Arc<Notify>,
}

impl LineageGuard {
    pub(in crate::raft) fn new(us: NodeId, log: LogHandle, clock: Clock) -> Self {
        let stored = log.lineage();
        let diverged_in = log.terms().diverged_in;
        let standing = match stored.replaced_by {
            Some(_) => LineageStanding::Replaced,
            None if diverged_in.is_some() && diverged_in == stored.id() => {
                LineageStanding::Diverged
            }
            None => LineageStanding::Member,
        };

        Self {
            us,
            log,
            clock,
            standing: ValueSender::new(standing),
            adopted: Arc::default(),
            refused_leader: Arc::default(),
            doubt: Arc::default(),
        }
    }

    pub(in crate::raft) fn id(&self) -> Option<net::LineageId> {
        self.log.lineage().own.as_ref().map(LineageRecordV1::id)
    }

    pub(in crate::raft) fn standing(&self) -> LineageStanding {
        self.standing.get()
    }

    pub(in crate::raft) fn watch_standing(&self) -> ValueReceiver<LineageStanding> {
        self.standing.watch()
    }

    /// Compares this server's lineage with that of the others soon.
    pub(in crate::raft) fn survey_soon(&self) {
        self.doubt.notify_one();
    }

    /// Returns a message without its stamp. Fails if the sender's lineage is not this server's, and this
    /// server may not adopt it, or if their logs contradict each other.
    pub(in crate::raft) async fn admit(&self, stamped: &Bytes) -> Result<Bytes, RpcError> {
        let (stamp, message) = stamp::split(stamped)?;
        if planted(Bug::LineageIgnored) {
            return Ok(message);
        }

        let is_same = || self.id() == stamp.lineage.as_ref().map(LineageRecordV1::id);
        let is_admitted = || is_same() && self.standing().takes_part();
        if !is_admitted() {
            let receiver = wire::decode_start::<NodeId>(WireKind::RaftMessage, &message);
            if !receiver.is_ok_and(|(to, _)| to == self.us) {
                // The caller refuses it for that reason.
                return Ok(message);
            }
            self.adopt_if_possible(stamp.lineage.as_ref()).await.map_err(broken)?;
        }
        if !is_admitted() {
            self.survey_soon();
            let text = format!("server {} has the log of another history", self.us);
            return Err(RpcError::Protocol(text));
        }

        if let Some(terms) = &stamp.terms {
            self.check_terms(terms).await?;
        }
        Ok(message)
    }

    async fn adopt_if_possible(&self, theirs: Option<&LineageRecordV1>) -> io::Result<()> {
        match theirs {
            _ if self.is_empty() => self.adopt_as_empty(theirs.cloned()).await,
            Some(theirs) => self.adopt_if_entitled(theirs).await,
            None => Ok(()),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.log.bounds().last_log_id.is_none()
    }

    async fn adopt_as_empty(&self, theirs: Option<LineageRecordV1>) -> io::Result<()> {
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

    /// Adopts another server's lineage if this server's own log shows that it belongs to it.
    pub(super) async fn adopt_if_entitled(&self, theirs: &LineageRecordV1) -> io::Result<()> {
        if self.log.lineage().own.is_none()
            && let Some(first) = self.lineage_from_entry(theirs.first_entry).await?
            && first.id() == theirs.first_id()
        {
            self.adopt_first(first).await?;
        }

        let stored = self.log.lineage();
        if stored.own.as_ref().is_some_and(|own| theirs.continues_with(self.us, own)) {
            tracing::warn!(lineage = %theirs.id(),
                "another server was recovered with a peers.json that lists this one; joining it");
            self.adopt(Some(theirs.clone())).await?;
        }
        Ok(())
    }

    async fn lineage_from_entry(&self, index: u64) -> io::Result<Option<LineageRecordV1>> {
        let entries = self.log.reader().try_get_log_entries(index..=index).await?;
        Ok(entries.first().and_then(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(LineageRecordV1::first(index, &command.0)),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }))
    }

    /// Adopts a lineage, unless this server has got one meanwhile.
    pub(super) async fn adopt_first(&self, lineage: LineageRecordV1) -> io::Result<()> {
        match self.log.lineage().own {
            None => self.adopt(Some(lineage)).await,
            Some(_) => Ok(()),
        }
    }

    async fn adopt(&self, lineage: Option<LineageRecordV1>) -> io::Result<()> {
        let storing = self.log.store_lineage(StoredLineageV1::of(lineage));
        self.standing.set_if_new(LineageStanding::Member);
        storing.await
    }

    /// Ends this server's part in Raft, also after a restart, until it is recovered or reset.
    pub(super) async fn on_replaced(&self, by: &LineageRecordV1) -> io::Result<()> {
        let stored = self.log.lineage();
        if stored.replaced_by.as_ref().is_some_and(|known| !by.replaces(known)) {
            return Ok(());
        }

        self.standing.set_if_new(LineageStanding::Replaced);
        let replaced = StoredLineageV1 { own: stored.own.clone(), replaced_by: Some(by.clone()) };
        self.log.store_lineage(replaced).await
    }

    pub(super) fn set_stranger(&self, is_stranger: bool) {
        let standing =
            if is_stranger { LineageStanding::Stranger } else { LineageStanding::Member };
        if self.standing().takes_part() {
            self.standing.set_if_new(standing);
        }
    }
}
