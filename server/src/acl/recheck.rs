//! Tells an agent which of the tokens and namespaces that it knows have changed.

use std::collections::{BTreeMap, BTreeSet};

use model::acl::{
    ANONYMOUS_ACCESSOR, RECHECK_ITEMS_MAX, RecheckReply, RecheckRequest, TokenFingerprint,
    TokenVerdict,
};
use model::rpc::{Body, Op, RpcError};
use model::{DEFAULT_NAMESPACE, LogIndex, Name, wire};

use super::rejected;
use super::resolver::TokenResolver;
use crate::consensus::Consensus;

/// Size in bytes from which a reply takes no further permissions. The next request gets them.
const CHANGED_BYTES_MAX: usize = 1 << 20;

pub(crate) async fn recheck(
    request: &RecheckRequest,
    resolver: &TokenResolver,
    consensus: &dyn Consensus,
) -> Result<RecheckReply, RpcError> {
    if request.tokens.len().max(request.namespaces.len()) > RECHECK_ITEMS_MAX {
        return Err(rejected("too many tokens or namespaces"));
    }
    let gone = gone_in_primary(request, resolver, consensus).await.unwrap_or_default();
    let state = consensus.state();
    let mut subjects = BTreeMap::from([(ANONYMOUS_ACCESSOR, resolver.resolve("").await?)]);
    let (tables, mut tokens, mut bytes) = (state.acl(), Vec::new(), 0);
    for known in &request.tokens {
        let subject = match tables.secret_with_hash(known.accessor, &known.secret_hash) {
            _ if known.accessor == ANONYMOUS_ACCESSOR => Ok(subjects[&ANONYMOUS_ACCESSOR].clone()),
            Some(secret) => resolver.resolve(&secret.0).await,
            _ if gone.contains(&known.secret_hash) => Err(RpcError::AclNotFound),
            _ if tables.global().refuses(&known.secret_hash) => Err(RpcError::AclNotFound),
            _ if resolver.remote().is_some() => Err(RpcError::NotReady),
            _ => Err(RpcError::AclNotFound),
        };
        tokens.push(match subject.as_ref().map(|subject| subject.identity()) {
            Ok(Some(now)) if TokenFingerprint::new(known.secret_hash, now) == *known => {
                TokenVerdict::Unchanged
            }
            Ok(Some(now)) if bytes < CHANGED_BYTES_MAX => {
                bytes += wire::encoded_length(now);
                TokenVerdict::Changed(now.clone())
            }
            Err(RpcError::AclNotFound) => TokenVerdict::Gone,
            Ok(_) | Err(_) => TokenVerdict::Undecided,
        });
        subjects.extend(subject.map(|subject| (known.accessor, subject)));
    }
    let mut created = BTreeMap::new();
    if !request.namespaces.is_empty()
        && let Some(found) = state::query(&state, DEFAULT_NAMESPACE, &Op::Namespaces { name: None })
        && let Body::Namespaces(rows) = found.body
    {
        created.extend(rows.iter().map(|row| (Name::clone(&row.name), row.create_index)));
    }
    let unseen = tokens.contains(&TokenVerdict::Undecided).then_some(LogIndex::ZERO);
    let creation = |name: &Name| {
        let seen =
            created.get(name).filter(|_| subjects.values().any(|it| it.sees_namespace(name)));
        seen.copied().or(unseen)
    };
    Ok(RecheckReply {
        cluster_id: state.connect().map(|authority| Name::clone(&authority.cluster_id)),
        refuses_registrations: consensus.refuses_registrations(),
        namespaces: request.namespaces.iter().map(creation).collect(),
        tokens,
    })
}

/// In a secondary datacenter, returns the hashes of the secrets that exist neither here nor in the
/// primary one.
async fn gone_in_primary(
    request: &RecheckRequest,
    resolver: &TokenResolver,
    consensus: &dyn Consensus,
) -> Option<BTreeSet<[u8; 32]>> {
    let (remote, tables) = (resolver.remote()?, consensus.state().acl());
    let is_missing = |known: &TokenFingerprint| {
        known.accessor != ANONYMOUS_ACCESSOR
            && tables.secret_with_hash(known.accessor, &known.secret_hash).is_none()
    };
    let missing: Vec<_> = request.tokens.iter().copied().filter(is_missing).collect();
    if missing.is_empty() { None } else { remote.gone(missing).await }
}
