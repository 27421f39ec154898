//! Numbers the writes of this process. Servers use the numbers to apply a write only once, even if
//! it is sent several times.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use model::NodeId;
use model::command::{OPEN_RETRIES_MAX, RetryV1};
use model::rpc::RpcError;

/// Keeps track of the writes that this process has in progress.
///
/// Each time a write is sent, it carries a stamp (`RetryV1`). The stamp contains the write's number
/// and the number of the oldest write in progress. The state machine keeps the outcomes of all
/// writes from that number on.
///
/// Invariant: while a write is in progress, no stamp has an `oldest_open` above the write's number.
/// So if the write was applied, the state machine still has its outcome.
#[derive(Debug)]
pub struct RetryLedger {
    origin: NodeId,
    open: Mutex<OpenWrites>,
}

#[derive(Debug, Default)]
struct OpenWrites {
    last: u64,
    seqs: BTreeSet<u64>,
}

impl RetryLedger {
    /// Creates an empty ledger. `origin` identifies this process. It must be a new id at each
    /// start, because the numbers of the writes start at 1 again.
    pub fn new(origin: NodeId) -> Self {
        Self { origin, open: Mutex::default() }
    }

    /// Assigns a number to a new write. The write counts as in progress until the returned guard is
    /// dropped. Fails with `Busy` if the new number would be [`OPEN_RETRIES_MAX`] or more above
    /// that of the oldest write in progress.
    pub fn open(self: &Arc<Self>) -> Result<OpenWriteGuard, RpcError> {
        let mut open = rt::lock(&self.open);
        // Limit the range of the numbers, not the number of writes in progress. The state machine
        // keeps the outcomes of all writes since the oldest one in progress, even of completed
        // writes.
        let oldest = open.seqs.first().copied().unwrap_or(open.last + 1);
        if open.last + 1 - oldest >= OPEN_RETRIES_MAX as u64 {
            metrics::counter!("muster.rpc.open_writes_exceeded").increment(1);
            return Err(RpcError::Busy);
        }
        open.last += 1;
        let seq = open.last;
        open.seqs.insert(seq);
        Ok(OpenWriteGuard { ledger: Arc::clone(self), seq })
    }

    fn oldest_open(&self, seq: u64) -> u64 {
        let open = rt::lock(&self.open);
        open.seqs.first().copied().unwrap_or(seq)
    }
}

/// Guard of a write in progress. Drop the guard when the write's outcome is not needed any more.
#[derive(Debug)]
pub struct OpenWriteGuard {
    ledger: Arc<RetryLedger>,
    seq: u64,
}

impl OpenWriteGuard {
    /// Returns the numbers by which servers recognise a repeated write. Call this again each time
    /// the write is sent.
    pub fn stamp(&self) -> RetryV1 {
        RetryV1 {
            origin: self.ledger.origin,
            seq: self.seq,
            oldest_open: self.ledger.oldest_open(self.seq),
        }
    }
}

impl Drop for OpenWriteGuard {
    fn drop(&mut self) {
        let mut open = rt::lock(&self.ledger.open);
        open.seqs.remove(&self.seq);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ledger() -> Arc<RetryLedger> {
        Arc::new(RetryLedger::new(NodeId([7; 16])))
    }

    #[test]
    fn the_oldest_open_write_is_known_in_any_order_of_completion() {
        let ledger = ledger();
        let mut open: Vec<_> = (0..4).map(|_| Some(ledger.open().expect("room"))).collect();
        let newest = |open: &Vec<Option<OpenWriteGuard>>| {
            open.iter().flatten().next_back().map(|retry| retry.stamp())
        };
        // Columns: index of the write to complete, and the `oldest_open` that the newest write then
        // reports.
        for (close, oldest) in [(1, 1), (0, 3), (2, 4)] {
            open[close] = None;
            let stamp = newest(&open).expect("the last one is open");
            assert_eq!((stamp.seq, stamp.oldest_open), (4, oldest));
            assert_eq!(stamp.origin, NodeId([7; 16]));
        }
        drop(open);
        let next = ledger.open().expect("room").stamp();
        assert_eq!((next.seq, next.oldest_open), (5, 5));
    }

    #[test]
    fn new_writes_are_refused_while_the_oldest_open_one_is_too_far_behind() {
        let ledger = ledger();
        let first = ledger.open().expect("room");
        let mut others = Vec::new();
        for _ in 1..OPEN_RETRIES_MAX {
            others.push(ledger.open().expect("room"));
        }
        assert_eq!(ledger.open().map(drop), Err(RpcError::Busy));
        // The first write is still in progress, so the state machine must keep the outcomes of all
        // writes since the first one.
        others.clear();
        assert_eq!(ledger.open().map(drop), Err(RpcError::Busy));
        drop(first);
        assert_eq!(ledger.open().expect("room").stamp().seq, OPEN_RETRIES_MAX as u64 + 1);
    }
}
