//! The locks of Nacos 3. A lock is a key with a client lease that is never renewed.
//!
//! As in Nacos, a lock has no owner: it outlasts its connection, and any client can release it.

use adapter::Sender;
use bytes::Bytes;
use model::api::input::BodyValue;
use model::client_lease::{LeaseOp, LeaseReply, TTL_MS};
use model::range::{
    ComparedFieldV1, ComparisonV1, KeyRangeV1, PutLeaseV1, RangeDeleteV1, RangePutV1, RangeStepV1,
    RangeTxnOutcomeV1, RangeTxnV1, RelationV1, StepResultV1,
};
use model::row::LeaseKeyV1;
use model::rpc::{Body, Op, RpcError};

use crate::access::ClusterAccess;
use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;

/// The key of a lock is this text followed by its name.
const KEY_PREFIX: &str = "nacos/locks/";

/// Maximum size of the name of a lock, in bytes.
const NAME_BYTES_MAX: usize = 512;

/// Time for which a lock is held if its client names none, in milliseconds, as in Nacos.
const HOLD_DEFAULT_MS: u64 = 30_000;

/// Longest time for which a lock is held, in milliseconds, as in Nacos.
const HOLD_MAX_MS: u64 = 1_800_000;

/// Carries out a `LockOperationRequest`. Returns whether it has acquired or released the lock.
pub(crate) async fn operate(
    access: &ClusterAccess,
    sender: &Sender,
    request: &BodyValue<'_>,
) -> NacosResult<bool> {
    let fields = RequestFields::Json(&request["lockInstance"]);
    let name = fields.required("key")?;
    if name.len() > NAME_BYTES_MAX {
        return Err(NacosError::illegal("key", "at most 512 bytes"));
    }
    if fields.required("lockType")? != "NACOS_LOCK" {
        return Err(NacosError::illegal("lockType", "NACOS_LOCK"));
    }
    access.require_servers()?;
    let lock = NamedLock { access, sender, key: format!("{KEY_PREFIX}{name}").into() };
    match request["lockOperationEnum"].as_str() {
        Some("ACQUIRE") => {
            let given = fields.number::<i64>("expiredTime")?.and_then(|ms| u64::try_from(ms).ok());
            let ttl_ms = given.unwrap_or(HOLD_DEFAULT_MS).clamp(*TTL_MS.start(), HOLD_MAX_MS);
            Ok(lock.acquire(ttl_ms).await?)
        }
        Some("RELEASE") => Ok(lock.release().await?),
        _ => Err(NacosError::illegal("lockOperationEnum", "ACQUIRE or RELEASE")),
    }
}

/// A lock, with the client that uses it.
struct NamedLock<'a> {
    access: &'a ClusterAccess,
    sender: &'a Sender,
    key: Bytes,
}

impl NamedLock<'_> {
    async fn acquire(&self, ttl_ms: u64) -> Result<bool, RpcError> {
        // Clients wait for a lock by asking in a loop, which must not write to the log.
        if !self.run_if_free(Vec::new()).await? {
            return Ok(false);
        }
        let granted = self.ask(LeaseOp::Grant { id: None, ttl_ms }.into()).await?;
        let LeaseReply::Granted(Some(lease)) = LeaseReply::try_from(granted)? else {
            return Err(RpcError::unexpected_reply());
        };
        let holder = self.sender.address.map(|address| address.to_string()).unwrap_or_default();
        let mut put = RangePutV1::new(self.key.clone(), holder);
        put.lease = PutLeaseV1::Attach(lease);
        let acquired = self.run_if_free(vec![RangeStepV1::Put(put)]).await;
        if acquired != Ok(true) {
            self.revoke(lease).await;
        }
        acquired
    }

    async fn release(&self) -> Result<bool, RpcError> {
        let range = KeyRangeV1::key(self.key.clone());
        let delete = RangeStepV1::Delete(RangeDeleteV1 { range, returns_previous: true });
        let mut outcome = self.run(RangeTxnV1::of(delete)).await?;
        let Some(StepResultV1::Delete { previous, .. }) = outcome.results.pop() else {
            return Err(RpcError::unexpected_reply());
        };
        if let Some(lease) = previous.first().and_then(|row| row.lease) {
            self.revoke(lease).await;
        }
        Ok(!previous.is_empty())
    }

    /// Runs the steps unless the lock is held. Returns whether it was free.
    async fn run_if_free(&self, success: Vec<RangeStepV1>) -> Result<bool, RpcError> {
        let comparisons = vec![ComparisonV1 {
            range: KeyRangeV1::key(self.key.clone()),
            relation: RelationV1::Equal,
            field: ComparedFieldV1::CreateIndex(0),
        }];
        Ok(self.run(RangeTxnV1 { comparisons, success, failure: Vec::new() }).await?.succeeded)
    }

    /// Ends a lease that is no longer needed. If that fails, it expires.
    async fn revoke(&self, lease: u64) {
        let _ = self.ask(LeaseOp::Revoke(LeaseKeyV1::etcd(lease)).into()).await;
    }

    async fn run(&self, txn: RangeTxnV1) -> Result<RangeTxnOutcomeV1, RpcError> {
        self.ask(Op::RangeTxn(Box::new(txn))).await?.try_into()
    }

    async fn ask(&self, op: Op) -> Result<Body, RpcError> {
        Ok(self.access.context.ask(self.sender, op).await?.body)
    }
}
