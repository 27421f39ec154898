//! Lets clients wait for a lock in the order of their arrival, at whichever agent.
//!
//! Each waiter has a key, whose lease its agent renews. It waits only for the key ahead of its own, so
//! a release wakes one client. That client then asks for the lock again.

use std::sync::Arc;
use std::time::Duration;

use model::row::KvV1;
use model::rpc::RpcError;
use tokio::sync::oneshot;

use super::keys::LockKeys;

/// Time for which a waiter keeps its place after its connection or its agent has gone.
const PLACE_TTL: Duration = Duration::from_secs(10);

/// Gets a message when a waiter should ask for its lock again. Dropping it ends the renewals of its place.
pub(crate) type TurnReceiver = oneshot::Receiver<()>;

/// Puts the client into the queue, unless it has a `place` there. Returns the lease of its key, or `None`
/// if the key has changed meanwhile.
pub(super) async fn enter(keys: &LockKeys, place: Option<&KvV1>) -> Result<Option<u64>, RpcError> {
    if let Some(place) = place
        && let Some(lease) = keys.renew(place).await?
    {
        return Ok(Some(lease));
    }

    let address = keys.sender.address.map(|address| address.to_string()).unwrap_or_default();
    keys.put_with_lease(&keys.place, place, address.into(), rt::millis(PLACE_TTL)).await
}

/// Keeps the client's place until its turn has come, for at most `wait`.
pub(super) fn follow(keys: LockKeys, lease: u64, wait: Duration) -> TurnReceiver {
    let (mut sender, receiver) = oneshot::channel();
    let context = Arc::clone(&keys.access.context);
    context.tasks.spawn_until_stop("Nacos lock waiter", async move {
        let _renewals = keys.keep(lease, PLACE_TTL);
        tokio::select! {
            () = sender.closed() => return,
            () = tokio::time::sleep(wait) => return,
            () = outlast_outages(&keys) => {}
        }
        // Sending fails only if the client has just stopped waiting.
        let _ = sender.send(());
    });
    receiver
}

/// Waits for the client's turn, or for an error that its next request will get too.
async fn outlast_outages(keys: &LockKeys) {
    while let Err(error) = until_turn(keys).await {
        keys.access.pause_after(&keys.sender, &error).await;
        if !error.kind().is_temporary() {
            return;
        }
    }
}

/// Waits until the lock is free for the client, or the client has lost its place.
async fn until_turn(keys: &LockKeys) -> Result<(), RpcError> {
    loop {
        let rows = keys.read(true).await?;
        let Some(place) = rows.place else { return Ok(()) };

        let ahead = if rows.is_first { rows.lock } else { keys.ahead_of(&place).await? };
        match ahead {
            Some(row) => keys.until_deleted(&row).await?,
            None if rows.is_first => return Ok(()),
            // The other waiters have left between the two reads.
            None => {}
        }
    }
}
