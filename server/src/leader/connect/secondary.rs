//! Copies the roots of the primary datacenter, and keeps an intermediate that one of them has signed. This begins
//! when the leader starts, because the primary datacenter may be gone at the first request.

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::connect::{CaRoots, ConnectOp, ConnectReply, SignedCertificate};
use model::row::{ConnectRootV1, IntermediateCaV1, SecretV1, ServiceCaV1};
use model::rpc::{Op, RpcError, RpcResult};
use model::{LogIndex, Name};
use tokio::time::sleep;

use crate::acl::rejected;
use crate::config::{ConnectCaSettings, NO_CONNECT};
use crate::leader::LeaderContext;
use crate::leader::primary::origin::CopyOrigin;
use crate::leader::primary::{PAUSE_MIN, RETRY};
use crate::primary::BreakPolicy;
use crate::problems;

/// Maximum wait of a blocking read, and so the time between two looks at the intermediate's age.
const WAIT: Duration = Duration::from_secs(300);
/// Minimum time between two rounds.
const ROUND_GAP: Duration = Duration::from_millis(250);

pub(super) async fn run(context: &LeaderContext, connect: &ConnectCaSettings, primary: &Name) {
    let rounds = &context.duties.replication.authority;
    let mut retry = RETRY.retry(&problems::CA_REPLICATION);
    loop {
        let copied = rounds.serve(|policy| copy(context, connect, primary, policy)).await;
        sleep(ROUND_GAP).await;
        match copied {
            Ok(index) => {
                retry.succeed();
                let change = ask(context, primary, ConnectOp::Roots, index);
                if let Some(Err(_)) = rounds.unless_requested(change).await {
                    sleep(PAUSE_MIN).await;
                }
            }
            Err(error)
                if error == rejected(NO_CONNECT)
                    && context.consensus.state().service_ca().is_none() =>
            {
                retry.withdraw();
                rounds.unless_requested(sleep(WAIT)).await;
            }
            Err(error) => {
                if !retry.is_failing() {
                    tracing::warn!(%primary, %error,
                        "cannot get the roots or an intermediate certificate from the primary \
                         datacenter with the replication token; retrying");
                }
                rounds.unless_requested(sleep(retry.fail(&error))).await;
            }
        }
    }
}

/// Brings the authority up to date. Returns the index of the primary datacenter's roots.
async fn copy(
    context: &LeaderContext,
    connect: &ConnectCaSettings,
    primary: &Name,
    policy: BreakPolicy,
) -> Result<LogIndex, RpcError> {
    let reply = ask(context, primary, ConnectOp::Roots, LogIndex::ZERO).await?;
    let Some(ConnectReply::Roots(roots)) = reply.body.connect() else {
        return Err(RpcError::unexpected_reply());
    };
    let stored = context.consensus.state().service_ca_or_first(&connect.config.settings);
    let stored = stored.ok_or(RpcError::NotReady)?;

    let is_held = policy == BreakPolicy::Hold
        && is_break(context, primary, &stored, roots, reply.meta.index)?;
    let was_held = context.duties.replication.holds_authority.swap(is_held, Ordering::SeqCst);
    if is_held && !was_held {
        tracing::warn!(%primary,
            "keeping the roots, because the primary datacenter has another certificate authority \
             now; see `muster operator primary`");
    }
    if is_held {
        return Ok(reply.meta.index);
    }

    let now_ms = context.clock.wall_ms();
    let mut authority = ServiceCaV1::clone(&stored);
    // A former primary datacenter is about to lose the key of its root, and goes on signing under that.
    let is_shared = |root: &ConnectRootV1| roots.trusted.roots.iter().any(|it| it.id == root.id);
    let was_primary = stored.active_root().is_some_and(is_shared)
        || context.role(&context.consensus.state()).has_been_primary();
    if was_primary && stored.intermediate.is_none() {
        authority.intermediate = own_intermediate(&stored, now_ms).ok();
    }
    let chain = roots.chain.iter().filter(|pem| !tls::authority::is_intermediate(pem));
    authority.copy_roots(&CaRoots { chain: chain.cloned().collect(), ..roots.clone() }, now_ms);

    // While the primary datacenter signs with an intermediate itself, it cannot sign one under that root.
    let is_promoted = roots.chain.first().is_some_and(|pem| tls::authority::is_intermediate(pem));
    let is_current = |own: &IntermediateCaV1| {
        let is_trusted = || roots.trusted.roots.iter().any(|root| root.id == own.root_id);
        now_ms < own.renewal_ms
            && (own.root_id == roots.signing_root || is_promoted && is_trusted())
    };
    let mut renewal = Ok(());
    if !authority.intermediate.as_ref().is_some_and(is_current) {
        renewal =
            intermediate(context, primary).await.map(|new| authority.intermediate = Some(new));
    }

    // Store new roots even without a new intermediate: the services of other datacenters use them.
    if authority != *stored {
        super::store(context, authority).await?;
    }
    renewal.map(|()| reply.meta.index)
}

/// Whether the roots are those of another authority than the one from which this datacenter has its certificates.
/// Fails instead while the primary datacenter has servers of 0.6.0.
fn is_break(
    context: &LeaderContext,
    primary: &Name,
    stored: &ServiceCaV1,
    roots: &CaRoots,
    index: LogIndex,
) -> Result<bool, RpcError> {
    // A datacenter that joins gives up its own authority, because no other one trusts that.
    if stored.active_root().is_none_or(|root| !root.key_pem.0.is_empty()) {
        return Ok(false);
    }
    if context.role(&context.consensus.state()).relies_on_versions() {
        return Ok(stored.cluster_id != roots.trusted.cluster_id);
    }

    let origin = CopyOrigin::new(primary, Some(&roots.trusted), index);
    origin.require_known("roots", |id| stored.roots.iter().any(|own| own.root.id == *id))?;
    Ok(false)
}

/// Signs an intermediate with the key of this datacenter's own root.
fn own_intermediate(authority: &ServiceCaV1, now_ms: u64) -> Result<IntermediateCaV1, String> {
    let (key_pem, csr) = tls::authority::signing_request()?;
    let signed = tls::authority::sign_intermediate(authority, &csr, now_ms)?;
    Ok(intermediate_of(&signed, key_pem))
}

async fn intermediate(
    context: &LeaderContext,
    primary: &Name,
) -> Result<IntermediateCaV1, RpcError> {
    let (key_pem, csr) = tls::authority::signing_request().map_err(rejected)?;
    let datacenter = context.config.datacenter.as_str().into();
    let op = ConnectOp::SignIntermediate { datacenter, csr: csr.into() };
    let reply = ask(context, primary, op, LogIndex::ZERO).await?;
    let signed = SignedCertificate::try_from(reply.body)?;
    tracing::info!(%primary, root = %signed.root_id, "got a new intermediate certificate");
    Ok(intermediate_of(&signed, key_pem))
}

fn intermediate_of(signed: &SignedCertificate, key_pem: SecretV1) -> IntermediateCaV1 {
    IntermediateCaV1 {
        root_id: Name::clone(&signed.root_id),
        cert_pem: Name::clone(&signed.cert_pem),
        key_pem,
        renewal_ms: signed.not_before_ms.midpoint(signed.not_after_ms),
    }
}

/// Asks the primary datacenter. A read first waits for a change after the index `after`.
async fn ask(context: &LeaderContext, primary: &Name, op: ConnectOp, after: LogIndex) -> RpcResult {
    context.ask_primary(primary, Op::from(op), after, WAIT).await
}
