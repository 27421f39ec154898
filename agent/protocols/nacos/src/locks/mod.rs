//! The locks of Nacos 3. A lock is a key with a client lease, which only its client renews.
//!
//! An agent stores nothing about a holder. So a lock outlasts connections and agents, and its owner can
//! renew and release it anywhere.
//!
//! | module | contents |
//! |---|---|
//! | `request` | the fields of a request (no I/O) |
//! | `holder` | decides what a request does to a lock (no I/O) |
//! | `keys` | reads and writes the keys of a lock |
//! | `queue` | the clients that wait for a lock |

mod holder;
mod keys;
mod queue;
mod request;

use std::sync::Arc;

use adapter::Sender;
use model::row::KvV1;
use model::rpc::RpcError;

use self::holder::{LockChange, LockHolder};
use self::keys::LockKeys;
pub(crate) use self::queue::TurnReceiver;
pub(crate) use self::request::{LockOperation, LockRequest};
use crate::access::ClusterAccess;
use crate::error::{NacosError, NacosResult};

/// Maximum number of times that a request starts again, because another one has changed its lock.
const ATTEMPTS_MAX: usize = 16;

/// The result of a request.
pub(crate) enum LockOutcome {
    /// It has succeeded, and the client holds the lock this many times.
    Done(u32),
    /// The client is in the queue.
    Waiting(TurnReceiver),
    /// It had no effect, for this reason.
    Refused(&'static str),
}

/// Carries out a request.
pub(crate) async fn operate(
    access: &Arc<ClusterAccess>,
    sender: &Sender,
    request: &LockRequest,
) -> NacosResult<LockOutcome> {
    for _ in 0..ATTEMPTS_MAX {
        match attempt(LockKeys::new(access, sender, request), request).await {
            Ok(Some(outcome)) => return Ok(outcome),
            Ok(None) => {}
            // After one failure, the client would never renew again, and not tell its application. No lease
            // expires without a leader, so the next renewal can still keep the lock.
            Err(error) if error.kind().is_outage() && request.is_automatic_renewal() => {
                return Ok(LockOutcome::Done(1));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(NacosError::unavailable("the lock has changed too often during this request"))
}

/// Returns `None` if a key has changed between its read and its write. A refusal writes nothing, because
/// clients may ask in a loop.
async fn attempt(keys: LockKeys, request: &LockRequest) -> Result<Option<LockOutcome>, RpcError> {
    keys.access.require_servers()?;
    let rows = keys.read(request.uses_queue()).await?;
    let holder = rows.lock.as_ref().map(|row| LockHolder::parse(&row.value));

    let count = match (LockChange::of(request, holder.as_ref(), rows.is_first), &rows.lock) {
        (LockChange::Refuse(reason), _) => return Ok(Some(LockOutcome::Refused(reason))),
        (LockChange::Wait, _) => {
            let lease = queue::enter(&keys, rows.place.as_deref()).await?;
            let turn =
                lease.map(|lease| queue::follow(keys, lease, request.wait.unwrap_or_default()));
            return Ok(turn.map(LockOutcome::Waiting));
        }
        (LockChange::Hold(new), row) => {
            hold(&keys, row.as_deref().zip(holder), &new).await?.then_some(new.count)
        }
        (LockChange::Unwind(new), Some(row)) => {
            keys.replace(row, new.encode(keys.sender.address)).await?.then_some(new.count)
        }
        (LockChange::Free, Some(row)) => keys.delete(row).await?.then_some(0),
        (LockChange::Unwind(_) | LockChange::Free, None) | (LockChange::Withdraw, _) => Some(0),
    };

    let Some(count) = count else { return Ok(None) };
    keys.revoke(rows.place.and_then(|place| place.lease)).await;
    Ok(Some(LockOutcome::Done(count)))
}

/// Stores a holder and restarts its time, unless the lock has changed. Returns whether it had not.
async fn hold(
    keys: &LockKeys,
    old: Option<(&KvV1, LockHolder)>,
    new: &LockHolder,
) -> Result<bool, RpcError> {
    let value = new.encode(keys.sender.address);
    if let Some((row, holder)) = &old
        && holder.ttl_ms == new.ttl_ms
        && keys.renew(row).await?.is_some()
    {
        return Ok(holder == new || keys.replace(row, value).await?);
    }

    let row = old.map(|(row, _)| row);
    Ok(keys.put_with_lease(&keys.lock, row, value, new.ttl_ms).await?.is_some())
}
