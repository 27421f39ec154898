//! Copies the roots of the primary datacenter, and keeps an intermediate that the active one has
//! signed. This begins when the leader starts, because the primary datacenter may be gone at the first request.

use std::sync::Mutex;
use std::time::Duration;

use model::connect::{ConnectOp, ConnectReply, SignedCertificate};
use model::row::{IntermediateCaV1, ServiceCaV1};
use model::rpc::{Op, RpcError, RpcResult};
use model::{LogIndex, Name};
use tokio::time::sleep;

use crate::acl::rejected;
use crate::config::{ConnectCaSettings, NO_CONNECT};
use crate::leader::acl::replication::origin::CopyOrigin;
use crate::leader::acl::replication::{PAUSE_MIN, RETRY};
use crate::leader::{LeaderContext, ReplicationRounds};
use crate::problems;

/// Maximum wait of a blocking read, and so the time between two looks at the intermediate's age.
const WAIT: Duration = Duration::from_secs(300);
/// Minimum time between two rounds.
const ROUND_GAP: Duration = Duration::from_millis(250);

/// Lets requests hurry the copying, and learn why it fails.
#[derive(Debug, Default)]
pub(crate) struct CaReplication {
    rounds: ReplicationRounds,
    failure: Mutex<Option<RpcError>>,
}

impl CaReplication {
    /// Waits for a round, but no longer than `limit`. Returns the error of the last one.
    pub(crate) async fn catch_up(&self, limit: Duration) -> Option<RpcError> {
        self.rounds.catch_up(limit).await;
        rt::lock(&self.failure).clone()
    }
}

pub(super) async fn run(context: &LeaderContext, connect: &ConnectCaSettings, primary: &Name) {
    let CaReplication { rounds, failure } = &context.duties.authority;
    let mut retry = RETRY.retry(&problems::CA_REPLICATION);
    loop {
        let round = async {
            let copied = copy(context, connect, primary).await;
            *rt::lock(failure) = copied.clone().err();
            copied
        };
        let copied = rounds.serve(round).await;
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
) -> Result<LogIndex, RpcError> {
    let reply = ask(context, primary, ConnectOp::Roots, LogIndex::ZERO).await?;
    let Some(ConnectReply::Roots(roots)) = reply.body.connect() else {
        return Err(RpcError::unexpected_reply());
    };
    let stored = context.consensus.state().service_ca_or_first(&connect.config.settings);
    let stored = stored.ok_or(RpcError::NotReady)?;
    // Only the roots of this datacenter have their key.
    if stored.active_root().is_some_and(|root| root.key_pem.0.is_empty()) {
        let origin = CopyOrigin::new(primary, Some(&roots.trusted), reply.meta.index);
        origin.require_known("roots", |id| stored.roots.iter().any(|own| own.root.id == *id))?;
    }

    let mut authority = ServiceCaV1::clone(&stored);
    authority.copy_roots(roots);
    let now_ms = context.clock.wall_ms();
    let is_current =
        |own: &IntermediateCaV1| own.root_id == roots.signing_root && now_ms < own.renewal_ms;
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
    Ok(IntermediateCaV1 {
        root_id: Name::clone(&signed.root_id),
        cert_pem: Name::clone(&signed.cert_pem),
        key_pem,
        renewal_ms: signed.not_before_ms.midpoint(signed.not_after_ms),
    })
}

/// Asks the primary datacenter. A read first waits for a change after the index `after`.
async fn ask(context: &LeaderContext, primary: &Name, op: ConnectOp, after: LogIndex) -> RpcResult {
    let wait = if after == LogIndex::ZERO { Duration::ZERO } else { WAIT };
    context.ask_primary(primary, Op::from(op), after, wait).await
}
