//! Gets grants from the servers for the tokens that can register services on this agent, and keeps
//! them on disk. The format of the file is described in the README of the crate `peers`.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::contact::{ContactPhase, ContactStatus};
use cluster::record;
use futures_util::future::join_all;
use model::NodeId;
use model::acl::{AclRead, GrantReply, GrantRequest};
use model::backend::Backend;
use model::rpc::{Consistency, Op, Request, RpcError};
use peers::PeerHandle;
use rt::Rng;

use super::PeerDependencies;
use super::grant_store::{GrantSigner, GrantStore, StoredGrants, TokenScope};
use crate::problems;

/// Name of the file in the data directory.
pub(crate) const FILE: &str = "peer-grants";

/// Maximum number of requests that are sent together. After the failure of a server, its clients can
/// bring a thousand tokens.
const ROUND_REQUESTS_MAX: usize = 64;

/// Pause between two rounds of requests.
const ROUND_GAP: Duration = Duration::from_millis(50);

/// Minimum time between two looks at the services, whose checks may change all the time.
const SERVICES_GAP: Duration = Duration::from_millis(500);

/// Gives `peers` the credentials of the last run, or a new key. Returns them for [`run`].
pub(super) async fn restore(peers: &PeerHandle, path: Option<PathBuf>, rng: &Rng) -> StoredGrants {
    let saved = load(path).await.unwrap_or_else(|| {
        let mut secret = [0; 32];
        secret[..16].copy_from_slice(&rng.bytes16());
        secret[16..].copy_from_slice(&rng.bytes16());
        StoredGrants::new(secret)
    });
    peers.set_credentials(saved.credentials());
    saved
}

/// Keeps the credentials of `peers` current until the future is dropped.
pub(super) async fn run(
    peers: Arc<PeerHandle>,
    sources: PeerDependencies,
    node: NodeId,
    mut saved: StoredGrants,
    path: Option<PathBuf>,
    trusts_peers: bool,
) {
    let PeerDependencies { backend, contact, local, authorizer, clock, rng, .. } = sources;
    let wanted = GrantRequest { node, agent_key: saved.credentials().agent_key() };
    let mut store = GrantStore::new(saved.clone());
    let mut local_changes = local.of_default().changed();
    let mut has_warned = false;
    let mut agent_tokens = authorizer.tokens().subscribe();
    loop {
        local_changes.mark_unchanged();
        let next_look = clock.now() + SERVICES_GAP;
        store.set_own(local.registration_tokens(), clock.now());
        let signer = available_signer(&contact.status());
        let signer_changed = || contact.until(move |status| available_signer(status) != signer);
        store.set_signer(signer, clock.now());

        let scopes = store.due(clock.now(), ROUND_REQUESTS_MAX);
        if !scopes.is_empty() {
            let asking =
                join_all(scopes.iter().map(|scope| ask(&*backend, signer, scope, &wanted)));
            let answers = tokio::select! {
                answers = asking => answers,
                _ = signer_changed() => continue,
            };
            for (scope, answer) in scopes.iter().zip(answers) {
                if let Err(error @ RpcError::Rejected(_)) = &answer
                    && !std::mem::replace(&mut has_warned, true)
                {
                    tracing::warn!(%error, "cannot get grants: while no server can be reached, other \
                        agents believe new instances of this one only with discovery.trust_peers");
                }
                // Outages and deleted tokens of clients are no problems of this task.
                if !trusts_peers && matches!(answer, Ok(_) | Err(RpcError::Rejected(_))) {
                    problems::GRANTS.note("", &answer);
                }
                store.on_answer(scope, answer, (clock.now(), clock.wall_ms()), rng.unit());
            }
            if store.stored != saved {
                saved = store.stored.clone();
                peers.set_credentials(saved.credentials());
                if let Some(path) = &path {
                    record::save(path.clone(), record::encode(&saved)).await;
                }
            }
        }

        tokio::time::sleep(ROUND_GAP).await;
        let next = store.next().map(|(_, due)| due);
        let time = async {
            match next {
                Some(next) => clock.sleep_until(next).await,
                None => pending().await,
            }
        };
        let services_changed = async {
            let _ = local_changes.changed().await;
            clock.sleep_until(next_look).await;
        };
        tokio::select! {
            scopes = authorizer.writers().take() => {
                for scope in scopes {
                    store.add(scope, clock.now());
                }
            }
            () = services_changed => {}
            // Another task passes the new tokens to the services.
            Ok(()) = agent_tokens.changed() => tokio::time::sleep(ROUND_GAP).await,
            _ = signer_changed() => {}
            () = time => {}
        }
    }
}

/// Servers that wait for a restore know none of the tokens, and have another key.
pub(super) fn may_ask(status: &ContactStatus) -> bool {
    status.link.leader_known && status.phase != ContactPhase::Replaced
}

fn available_signer(status: &ContactStatus) -> GrantSigner {
    if may_ask(status) {
        GrantSigner::Leader
    } else if status.link.connected && status.phase.is_outage() {
        GrantSigner::LeaderlessServer
    } else {
        GrantSigner::Nobody
    }
}

async fn ask(
    backend: &dyn Backend,
    signer: GrantSigner,
    scope: &TokenScope,
    wanted: &GrantRequest,
) -> Result<GrantReply, RpcError> {
    let (token, namespace) = scope.clone();
    let op = Op::AclRead(AclRead::Grants(Box::new(wanted.clone())));
    let consistency =
        if signer == GrantSigner::Leader { Consistency::Default } else { Consistency::Stale };
    let request = Request { token, namespace, consistency, ..Request::new(op) };
    backend.ask(request).await?.body.try_into()
}

async fn load(path: Option<PathBuf>) -> Option<StoredGrants> {
    record::load(path?).await
}
