//! The keys of one lock, and their client leases.

use std::sync::Arc;
use std::time::Duration;

use adapter::Sender;
use bytes::Bytes;
use cluster::leases::{ClientScope, HeldLease};
use model::client_lease::{LeaseOp, LeaseReply, RenewalResult};
use model::range::{
    ComparedFieldV1, ComparisonV1, IndexBoundsV1, KeyRangeV1, PutLeaseV1, RangeDeleteV1,
    RangePutV1, RangeReadV1, RangeStepV1, RangeTxnOutcomeV1, RangeTxnV1, RelationV1, SortFieldV1,
    StepResultV1,
};
use model::row::{ClientKindV1, KvV1, LeaseKeyV1};
use model::rpc::{Body, Op, Request, RpcError};

use super::request::{LockRequest, QUEUE_MARK};
use crate::access::ClusterAccess;

/// The key of a lock is this text followed by its name.
const KEY_PREFIX: &str = "nacos/locks/";

/// Time after which a read that waits for the end of a key is repeated, in milliseconds.
const WAIT_MS: u64 = 60_000;

/// The keys of a lock, with the client that uses them.
pub(super) struct LockKeys {
    pub(super) access: Arc<ClusterAccess>,
    pub(super) sender: Sender,
    /// The key of the holder.
    pub(super) lock: Bytes,
    /// The key of this client while it waits.
    pub(super) place: Bytes,
    /// The keys of all waiters.
    queue: KeyRangeV1,
}

/// The rows of a lock at one moment.
pub(super) struct LockRows {
    pub(super) lock: Option<Arc<KvV1>>,
    /// The row of this client in the queue.
    pub(super) place: Option<Arc<KvV1>>,
    /// Whether no other client waits ahead of this one.
    pub(super) is_first: bool,
}

impl LockKeys {
    pub(super) fn new(access: &Arc<ClusterAccess>, sender: &Sender, request: &LockRequest) -> Self {
        let lock = format!("{KEY_PREFIX}{}", request.name);
        let queue = format!("{lock}{QUEUE_MARK}/");
        Self {
            access: Arc::clone(access),
            sender: sender.clone(),
            lock: lock.into(),
            place: format!("{queue}{}", request.waiter()).into(),
            queue: KeyRangeV1::prefix(queue),
        }
    }

    /// Reads the lock. Without `with_queue`, it appears to have no waiters.
    pub(super) async fn read(&self, with_queue: bool) -> Result<LockRows, RpcError> {
        let mut reads = vec![RangeReadV1::new(KeyRangeV1::key(self.lock.clone()))];
        if with_queue {
            reads.push(RangeReadV1::new(KeyRangeV1::key(self.place.clone())));
            reads.push(self.oldest_waiter());
        }

        let mut rows = self.first_rows(reads).await?.into_iter();
        let lock = rows.next().flatten();
        let place = rows.next().flatten();
        let is_first = rows.next().flatten().is_none_or(|oldest| oldest.key == self.place);
        Ok(LockRows { lock, place, is_first })
    }

    /// Returns the waiter directly ahead of this one.
    pub(super) async fn ahead_of(&self, place: &KvV1) -> Result<Option<Arc<KvV1>>, RpcError> {
        let created = IndexBoundsV1 { min: 0, max: place.create_index.0.cast_signed() - 1 };
        let read = RangeReadV1 { descending: true, created, ..self.oldest_waiter() };
        Ok(self.first_rows(vec![read]).await?.pop().flatten())
    }

    /// Waits until this row has been deleted.
    pub(super) async fn until_deleted(&self, row: &KvV1) -> Result<(), RpcError> {
        let context = &self.access.context;
        let mut min_index = row.modify_index;
        loop {
            let read = context.request(&self.sender, Op::KvGet { key: row.key.clone() });
            let reply = context.send(Request { min_index, wait_ms: WAIT_MS, ..read }).await?;
            min_index = reply.meta.index;

            let current: Option<Arc<KvV1>> = reply.body.try_into()?;
            if current.is_none_or(|current| current.create_index != row.create_index) {
                return Ok(());
            }
        }
    }

    /// Stores a key with a new lease, unless it has changed since `old` was read. Returns that lease.
    pub(super) async fn put_with_lease(
        &self,
        key: &Bytes,
        old: Option<&KvV1>,
        value: Vec<u8>,
        ttl_ms: u64,
    ) -> Result<Option<u64>, RpcError> {
        let granted = self.ask(LeaseOp::Grant { id: None, ttl_ms }.into()).await?;
        let LeaseReply::Granted(Some(lease)) = LeaseReply::try_from(granted)? else {
            return Err(RpcError::unexpected_reply());
        };

        let put =
            RangePutV1 { lease: PutLeaseV1::Attach(lease), ..RangePutV1::new(key.clone(), value) };
        let result = self.run_if_unchanged(key, old, RangeStepV1::Put(put)).await;
        match &result {
            Ok(true) => self.revoke(old.and_then(|old| old.lease)).await,
            // The key may have the new lease by now, and its earlier hold would end with it.
            Err(_) if old.is_some() => {}
            Ok(false) | Err(_) => self.revoke(Some(lease)).await,
        }
        Ok(result?.then_some(lease))
    }

    /// Gives a row another value, unless it has changed. Returns whether it had not.
    pub(super) async fn replace(&self, old: &KvV1, value: Vec<u8>) -> Result<bool, RpcError> {
        let put = RangePutV1 { lease: PutLeaseV1::Keep, ..RangePutV1::new(old.key.clone(), value) };
        self.run_if_unchanged(&old.key, Some(old), RangeStepV1::Put(put)).await
    }

    /// Deletes a row and its lease, unless it has changed. Returns whether it had not.
    pub(super) async fn delete(&self, old: &KvV1) -> Result<bool, RpcError> {
        let range = KeyRangeV1::key(old.key.clone());
        let delete = RangeStepV1::Delete(RangeDeleteV1 { range, returns_previous: false });
        let is_deleted = self.run_if_unchanged(&old.key, Some(old), delete).await?;
        self.revoke(old.lease.filter(|_| is_deleted)).await;
        Ok(is_deleted)
    }

    /// Restarts the time of a row's lease, which writes nothing. Returns the lease if that has worked.
    pub(super) async fn renew(&self, row: &KvV1) -> Result<Option<u64>, RpcError> {
        let Some(lease) = row.lease else { return Ok(None) };
        let renewal = self.access.context.agent.cluster.leases.renew(&self.scope(), lease).await?;
        Ok(matches!(renewal.result, RenewalResult::Renewed(_)).then_some(lease))
    }

    /// Renews a lease for as long as the result exists.
    pub(super) fn keep(&self, lease: u64, ttl: Duration) -> HeldLease {
        self.access.context.agent.cluster.leases.hold(self.scope(), lease, ttl)
    }

    /// Ends a lease with its key. If that fails, it expires.
    pub(super) async fn revoke(&self, lease: Option<u64>) {
        if let Some(lease) = lease {
            let _ = self.ask(LeaseOp::Revoke(LeaseKeyV1::etcd(lease)).into()).await;
        }
    }

    fn scope(&self) -> ClientScope {
        let Sender { namespace, token, .. } = self.sender.clone();
        ClientScope { kind: ClientKindV1::Etcd, namespace, token }
    }

    fn oldest_waiter(&self) -> RangeReadV1 {
        RangeReadV1 {
            limit: 1,
            sort: SortFieldV1::CreateIndex,
            ..RangeReadV1::new(self.queue.clone())
        }
    }

    /// Returns the first row of each read.
    async fn first_rows(
        &self,
        reads: Vec<RangeReadV1>,
    ) -> Result<Vec<Option<Arc<KvV1>>>, RpcError> {
        let success = reads.into_iter().map(RangeStepV1::Read).collect();
        let outcome = self.run(RangeTxnV1 { success, ..RangeTxnV1::default() }).await?;
        let rows = outcome.results.into_iter().map(|result| match result {
            StepResultV1::Read(found) => Ok(found.rows.into_iter().next()),
            _ => Err(RpcError::unexpected_reply()),
        });
        rows.collect()
    }

    async fn run_if_unchanged(
        &self,
        key: &Bytes,
        old: Option<&KvV1>,
        step: RangeStepV1,
    ) -> Result<bool, RpcError> {
        let comparisons = vec![ComparisonV1 {
            range: KeyRangeV1::key(key.clone()),
            relation: RelationV1::Equal,
            field: ComparedFieldV1::ModifyIndex(
                old.map_or(0, |old| old.modify_index.0.cast_signed()),
            ),
        }];
        let txn = RangeTxnV1 { comparisons, ..RangeTxnV1::of(step) };
        Ok(self.run(txn).await?.succeeded)
    }

    async fn run(&self, txn: RangeTxnV1) -> Result<RangeTxnOutcomeV1, RpcError> {
        self.ask(Op::RangeTxn(Box::new(txn))).await?.try_into()
    }

    async fn ask(&self, op: Op) -> Result<Body, RpcError> {
        Ok(self.access.context.ask(&self.sender, op).await?.body)
    }
}
