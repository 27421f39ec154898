//! Receives a snapshot from another server, verifies it and installs it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::backend::ByteStream;
use model::rpc::RpcError;
use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;

use super::inbound::{RaftRequestHandler, broken, convert, off};
use crate::problems;
use crate::raft::encoding::{SnapshotAnswerV1, SnapshotOpenV1, message};
use crate::raft::storage::log::ThreadMode;
use crate::raft::storage::snapshot::{IncomingSnapshot, SnapshotAnnouncement, SnapshotStore};
use crate::raft::types::{SnapshotMeta, TypeConfig, Vote};
use crate::raft::{errors, metrics};

/// Interval at which the data of interrupted transfers is checked. Data that already existed at the
/// previous check is removed, so it is kept for one to two intervals. A server that is unreachable
/// for longer needs a newer snapshot anyway.
const KEPT_TIME: Duration = Duration::from_secs(300);

/// Periodically removes the partial snapshots of transfers that were not resumed.
pub(in crate::raft) async fn sweep(snapshots: SnapshotStore, stepping: ThreadMode) {
    loop {
        tokio::time::sleep(KEPT_TIME).await;
        let swept = {
            let snapshots = snapshots.clone();
            off(stepping, move || snapshots.sweep()).await.and_then(|swept| swept.map_err(broken))
        };
        problems::SNAPSHOT_SWEEP.note("", &swept);
        if let Err(cause) = swept {
            tracing::warn!(%cause,
                "cannot delete the files of an interrupted snapshot transfer; retrying later");
        }
    }
}

/// The next step of a transfer.
enum ReceiveStep {
    Open { inbound: RaftRequestHandler, first: Bytes, incoming: ByteStream },
    Receive { inbound: RaftRequestHandler, accepted: Box<AcceptedSnapshot>, incoming: ByteStream },
    End,
}

/// A snapshot that was accepted and is being received.
struct AcceptedSnapshot {
    vote: Vote,
    meta: SnapshotMeta,
    sink: IncomingSnapshot,
}

impl RaftRequestHandler {
    /// Receives, verifies and installs a snapshot. The first response tells the sender how many
    /// bytes of the snapshot this server already has.
    pub(crate) fn snapshot(self, first: Bytes, incoming: ByteStream) -> ByteStream {
        let steps = stream::try_unfold(ReceiveStep::Open { inbound: self, first, incoming }, step);
        Box::pin(steps)
    }

    /// Accepts the snapshot, unless this server has voted for a newer leader. In that case, returns
    /// the vote for the newer leader.
    async fn open(&self, first: Bytes) -> Result<Result<Box<AcceptedSnapshot>, Vote>, RpcError> {
        let first = self.lineage.admit(&first).await?;
        let open: SnapshotOpenV1 = self.read(&first).map_err(RpcError::from)?;
        let vote = Vote::from(open.vote);
        let meta: SnapshotMeta = convert(open.meta).map_err(RpcError::from)?;
        let ours = metrics::look(&self.raft, |metrics| metrics.vote);
        if ours > vote {
            return Ok(Err(ours));
        }
        if meta.last_log_id.is_none_or(|last| last.leader_id.term > vote.leader_id.term) {
            let text = "the snapshot is empty or newer than its sender's term".to_owned();
            return Err(RpcError::Protocol(text));
        }
        self.lineage.check_ids(vote, meta.last_log_id)?;
        let number = self.snapshots_received.fetch_add(1, Ordering::Relaxed);
        let snapshots = self.snapshots.clone();
        let (bytes, outline) = (open.bytes, open.outline);
        let announced = SnapshotAnnouncement { meta: meta.clone(), bytes, outline };
        let sink = self
            .off(move || snapshots.begin(announced, &format!("received-{number}")))
            .await?
            .map_err(broken)?;
        if sink.held() > 0 {
            tracing::info!(
                received = sink.held(),
                bytes,
                "resuming the interrupted transfer of a snapshot to this server"
            );
        }
        Ok(Ok(Box::new(AcceptedSnapshot { vote, meta, sink })))
    }

    /// Receives and installs the snapshot. If the transfer is interrupted, the received bytes are
    /// kept for the next transfer.
    async fn receive(
        self,
        accepted: Box<AcceptedSnapshot>,
        mut incoming: ByteStream,
    ) -> Result<SnapshotResponse<TypeConfig>, RpcError> {
        let AcceptedSnapshot { vote, meta, mut sink } = *accepted;
        while let Some(block) = incoming.next().await {
            let block = block?;
            let pushed: Result<IncomingSnapshot, _> =
                self.off(move || sink.push(&block).map(|()| sink)).await?;
            sink = pushed.map_err(broken)?;
            // Receiving a snapshot can take longer than an election timeout. The received data
            // therefore counts as contact with the leader.
            self.contact.record_contact();
        }
        let snapshots = self.snapshots.clone();
        let stored = self.off(move || snapshots.verify(sink)).await?.map_err(broken)?;
        if stored.meta != meta {
            let text = "the snapshot is not the one that was announced".to_owned();
            return Err(RpcError::Protocol(text));
        }
        let snapshot = Snapshot { meta, snapshot: stored.clone() };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        // openraft rejects the snapshot if this server has newer data by now. In that case,
        // dropping the snapshot here frees the memory of a whole state.
        if self.stepping == ThreadMode::Threads {
            self.off(|| drop(stored)).await?;
        }
        installed.map_err(|fatal| errors::of_fatal(&fatal))
    }
}

async fn step(step: ReceiveStep) -> Result<Option<(Bytes, ReceiveStep)>, RpcError> {
    let (answer, next) = match step {
        ReceiveStep::Open { inbound, first, incoming } => match inbound.open(first).await? {
            Ok(accepted) => {
                let held = SnapshotAnswerV1::Held(accepted.sink.held());
                (held, ReceiveStep::Receive { inbound, accepted, incoming })
            }
            Err(newer) => (SnapshotAnswerV1::Installed((&newer).into()), ReceiveStep::End),
        },
        ReceiveStep::Receive { inbound, accepted, incoming } => {
            let installed = inbound.receive(accepted, incoming).await?;
            (SnapshotAnswerV1::from(&installed), ReceiveStep::End)
        }
        ReceiveStep::End => return Ok(None),
    };
    Ok(Some((message(&answer), next)))
}
