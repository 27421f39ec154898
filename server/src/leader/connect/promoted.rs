//! Gives a promoted datacenter a root of its own, because the key of a root is never copied.
//!
//! The old root cannot cross-sign the new one. So the new root is only trusted at first, and all datacenters go
//! on signing with their intermediates. It becomes the active root when all reachable ones have trusted it for
//! the lifetime of a service's certificate. By then, every service has loaded it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::Name;
use model::connect::{CaConfig, ConnectOp, ConnectReply};
use model::primary::PrimaryCommandV1;
use model::row::ServiceCaV1;
use model::rpc::{Consistency, Request, RpcError};
use tokio::time::sleep;

use super::store;
use crate::acl::rejected;
use crate::leader::LeaderContext;
use crate::problems;

/// Time between two steps, while some datacenter does not trust the new root.
const STEP: Duration = Duration::from_secs(2);
/// Time between two steps once all do.
const STEP_TRUSTED: Duration = Duration::from_secs(60);

/// Returns when this datacenter has the key of the active root.
pub(super) async fn run(context: &LeaderContext) {
    let mut problem = problems::CA_CREATION.handle();
    loop {
        let lacks_key =
            |it: &Arc<ServiceCaV1>| it.active_root().is_some_and(|root| root.key_pem.0.is_empty());
        let Some(authority) = context.consensus.state().service_ca().filter(lacks_key) else {
            return;
        };

        let pause = step(context, ServiceCaV1::clone(&authority)).await;
        problem.set(pause.as_ref().err());
        sleep(pause.unwrap_or(STEP)).await;
    }
}

/// Takes the next step, and returns the time until another.
async fn step(context: &LeaderContext, mut authority: ServiceCaV1) -> Result<Duration, RpcError> {
    let now_ms = context.clock.wall_ms();
    let Some(root) = authority.next_root().cloned() else {
        let config = CaConfig { settings: authority.settings.clone(), ..CaConfig::default() };
        let id = Name::clone(&authority.cluster_id);
        let create = move || tls::authority::first_root(&id, &config, now_ms);
        let root = rt::spawn_blocking(create).await.map_err(|_| RpcError::Leaving)?;
        authority.add_next_root(root.map_err(rejected)?);
        store(context, authority).await?;
        tracing::info!("added a root, because this datacenter has become the primary one");
        return Ok(Duration::ZERO);
    };

    let ttl_ms = authority.settings.leaf_ttl_ms;
    let since_ms = trusted_since(context, &authority, &root.id, now_ms).await?;
    let end_ms = authority.intermediate.as_ref().and_then(tls::authority::intermediate_end_ms);
    // Certificates end with their intermediate, so that must not run out meanwhile.
    let last_ms = end_ms.map_or(0, |end_ms| end_ms.saturating_sub(ttl_ms));
    let due_ms = since_ms.map_or(last_ms, |since_ms| last_ms.min(since_ms.saturating_add(ttl_ms)));
    if now_ms < due_ms {
        let longest = if since_ms.is_some() { STEP_TRUSTED } else { STEP };
        return Ok(Duration::from_millis(due_ms - now_ms).clamp(STEP, longest));
    }

    let id = Name::clone(&root.id);
    authority.rotate(root, None, now_ms.saturating_add(ttl_ms.saturating_mul(2)));
    store(context, authority).await?;
    tracing::info!(root = %id, "the root of this datacenter has become the active one");
    Ok(Duration::ZERO)
}

/// Returns since when all reachable datacenters trust a root, in Unix milliseconds. The time is stored, so that
/// elections do not restart the wait.
async fn trusted_since(
    context: &LeaderContext,
    authority: &ServiceCaV1,
    root: &Name,
    now_ms: u64,
) -> Result<Option<u64>, RpcError> {
    let request =
        Request { consistency: Consistency::Stale, ..Request::new(ConnectOp::Roots.into()) };
    let datacenters = context.datacenters.nearest_first();
    let answers =
        join_all(datacenters.iter().map(|it| context.datacenters.ask(it, request.clone())));
    let is_behind = answers.await.iter().flatten().any(|reply| {
        matches!(reply.body.connect(), Some(ConnectReply::Roots(theirs))
            if theirs.trusted.cluster_id == authority.cluster_id
                && theirs.trusted.roots.iter().all(|trusted| trusted.id != *root))
    });

    let row = context.consensus.state().global().row().map(|row| row.trusted_root.clone());
    // Without a row, the settings have made this datacenter the primary one, and none has copied from it yet.
    let Some(stored) = row else {
        return Ok(authority.next_root().map(|it| it.not_before_ms).filter(|_| !is_behind));
    };
    let stored_ms = stored.as_ref().filter(|(id, _)| id == root).map(|(_, since_ms)| *since_ms);
    let since_ms = (!is_behind).then(|| stored_ms.unwrap_or(now_ms));
    if since_ms != stored_ms {
        let trusted = since_ms.map(|since_ms| (Name::clone(root), since_ms));
        context.propose("connect", PrimaryCommandV1::TrustedRoot(trusted).into()).await?;
    }
    Ok(since_ms)
}
