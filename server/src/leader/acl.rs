//! Creates the policies and tokens that every cluster has, and deletes expired tokens.
//!
//! The primary datacenter owns the built-in objects. The other datacenters have copies of them.
//! When tokens expire, each datacenter deletes its local tokens, and the primary one also deletes
//! the global tokens.
//!
//! The token of `initial_management` is created only once, so that it can be deleted. A promoted
//! datacenter never creates it: its settings may have a secret that was revoked, or that nobody was meant to use.

use std::time::Duration;

use model::acl::{
    ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, GLOBAL_MANAGEMENT, builtin_policies, secret_hash,
};
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command};
use model::row::{AclPolicyV1, AclTokenV1, SecretV1};
use model::rpc::RpcError;
use model::{AclId, LogIndex};
use state::AclTables;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::LeaderContext;
use crate::acl::empty_token;

/// Pause before another attempt to create the built-in objects.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Pause after a rejection, which will persist for a while.
const REJECTION_PAUSE: Duration = Duration::from_secs(10);
/// Interval at which expired tokens are deleted. They are invalid from the moment they expire.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of tokens that one log entry deletes.
const BATCH_MAX: usize = 4_096;

pub(super) async fn run(context: LeaderContext, is_primary: bool) {
    if !context.config.acl.enabled {
        return;
    }
    if !is_primary {
        return delete_expired(&context, false).await;
    }

    let epoch = create_builtin(&context).await;
    tokio::join!(record_secret(&context, epoch), delete_expired(&context, true));
}

/// Records the secret of `initial_management`, whose token has existed in this epoch.
async fn record_secret(context: &LeaderContext, epoch: u64) {
    let secret = &context.config.acl.initial_management.0;
    if secret.is_empty() || context.consensus.state().acl().has_had_secret(secret) {
        return;
    }

    let command = Command::AclV1(AclCommandV1::RecordSecret { hash: secret_hash(secret), epoch });
    while context.propose("acl", command.clone()).await.is_err() {
        sleep(RETRY_PAUSE).await;
    }
    tracing::info!("initial_management recorded; if its token is deleted, it stays deleted");
}

async fn delete_expired(context: &LeaderContext, is_primary: bool) {
    let mut rounds = interval(EXPIRY_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let keys = expired(&context.consensus.state().acl(), context.clock.wall_ms(), is_primary);
        if keys.is_empty() {
            continue;
        }
        let number = keys.len();
        let command = Command::AclV1(AclCommandV1::Delete(keys));
        match context.propose("acl-expiry", command).await {
            Ok(_) => tracing::debug!(number, "expired tokens deleted"),
            Err(error) => tracing::debug!(%error, "cannot delete expired tokens; retrying"),
        }
    }
}

/// Returns the keys of expired tokens, at most [`BATCH_MAX`].
fn expired(tables: &AclTables, now_ms: u64, is_primary: bool) -> Vec<AclKeyV1> {
    let tokens = tables.expired_tokens(now_ms).filter(|token| is_primary || token.local);
    tokens.take(BATCH_MAX).map(|token| AclKeyV1::Token(token.accessor)).collect()
}

/// Creates the missing built-in objects. Retries until all of them exist. Returns the epoch of the
/// state that had them.
async fn create_builtin(context: &LeaderContext) -> u64 {
    let secret = &context.config.acl.initial_management;
    if !secret.0.is_empty() && secret.0.parse::<AclId>().is_err() {
        tracing::warn!(
            "the configured token initial_management is not a UUID, so it may be easy to guess"
        );
    }
    loop {
        let state = context.consensus.state();
        let id = AclId::from_random(context.rng.bytes16());
        let Some(command) = next_command(&state.acl(), secret, id, context.clock.wall_ms()) else {
            return state.epoch();
        };
        drop(state);
        match context.propose("acl", Command::AclV1(command)).await {
            Ok(_) => {}
            Err(RpcError::Rejected(reason)) => {
                tracing::warn!(%reason,
                    "cannot create the built-in policies and tokens for ACLs yet; retrying");
                sleep(REJECTION_PAUSE).await;
            }
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

/// Returns the next command that is needed to create the built-in objects, or `None` if all of them
/// exist. `secret` is the secret of the token in the setting `initial_management`, or empty. `id`
/// is the id for this token.
fn next_command(
    tables: &AclTables,
    secret: &SecretV1,
    id: AclId,
    now_ms: u64,
) -> Option<AclCommandV1> {
    let policies = builtin_policies().into_iter().filter_map(|policy| repaired(policy, tables));
    let mut rows: Vec<_> = policies.map(|policy| AclRowV1::Policy(Box::new(policy))).collect();
    if tables.token(ANONYMOUS_ACCESSOR).is_none() {
        rows.push(AclRowV1::Token(Box::new(AclTokenV1 {
            secret: SecretV1(ANONYMOUS_SECRET.into()),
            description: "Anonymous Token".into(),
            created_ms: now_ms,
            ..empty_token(ANONYMOUS_ACCESSOR)
        })));
    }
    if !rows.is_empty() {
        return Some(AclCommandV1::Put(rows, AclPutModeV1::Any));
    }
    let is_promoted =
        tables.global().row().is_some_and(|row| row.choice.is_some() && row.has_copied());
    let is_done = secret.0.is_empty()
        || is_promoted
        || tables.has_had_secret(&secret.0)
        || (tables.token_by_secret(&secret.0).is_some()
            && tables.bootstrap_index() > LogIndex::ZERO);
    (!is_done).then(|| AclCommandV1::Bootstrap {
        token: Box::new(AclTokenV1 {
            secret: secret.clone(),
            description: "Initial Management Token".into(),
            policies: vec![GLOBAL_MANAGEMENT],
            created_ms: now_ms,
            ..empty_token(id)
        }),
        reset: AclCommandV1::INITIAL_MANAGEMENT,
    })
}

/// Returns the built-in policy if it is missing or has other rules, for example those of an older
/// release. An existing policy keeps its name and description, which operators can change.
fn repaired(policy: AclPolicyV1, tables: &AclTables) -> Option<AclPolicyV1> {
    let Some(stored) = tables.policy(policy.id) else { return Some(policy) };
    let is_right = stored.rules == policy.rules && stored.datacenters == policy.datacenters;
    let (name, description) = (stored.name.clone(), stored.description.clone());
    (!is_right).then_some(AclPolicyV1 { name, description, ..policy })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::command::{EnvelopeV1, Outcome};
    use state::State;

    use super::*;
    use crate::endpoint::fake::envelope;

    /// Creates all missing built-in objects. Returns the number of commands that this needed.
    fn complete(state: &mut State, secret: &str) -> usize {
        let secret = SecretV1(secret.into());
        let mut count = 0;
        while let Some(command) = next_command(&state.acl(), &secret, AclId([9; 16]), 1_000) {
            apply(state, command);
            count += 1;
            assert!(count < 10, "there is always another command");
        }
        count
    }

    fn apply(state: &mut State, command: AclCommandV1) {
        let index = LogIndex(state.applied().0 + 1);
        let envelope = EnvelopeV1 { cluster_time_ms: index.0, ..envelope(Command::AclV1(command)) };
        let done = state::apply(state, &[(index, envelope)]);
        assert!(matches!(done[0].0, Outcome::Done), "{:?}", done[0].0);
    }

    #[test]
    fn built_in_objects_are_created_once_and_repaired() {
        let mut state = State::default();
        assert_eq!(complete(&mut state, ""), 1);
        assert_eq!(complete(&mut state, ""), 0);
        assert_eq!(state.acl().bootstrap_index(), LogIndex::ZERO);
        assert_eq!((state.acl().policies().len(), state.acl().tokens().len()), (2, 1));

        let stored = state.acl().policy(GLOBAL_MANAGEMENT).expect("created");
        let changed = AclPolicyV1 { name: "admin".into(), rules: "".into(), ..(*stored).clone() };
        let rows = vec![AclRowV1::Policy(Box::new(changed))];
        apply(&mut state, AclCommandV1::Put(rows, AclPutModeV1::Any));
        assert_eq!(complete(&mut state, ""), 1);
        let repaired = state.acl().policy(GLOBAL_MANAGEMENT).expect("still there");
        assert_eq!((&*repaired.name, &repaired.rules), ("admin", &stored.rules));
    }

    #[test]
    fn creating_the_configured_token_counts_as_the_bootstrap() {
        let mut state = State::default();
        assert_eq!(complete(&mut state, "secret"), 2);
        assert_eq!(complete(&mut state, "secret"), 0);
        let first = state.acl().bootstrap_index();
        assert!(first > LogIndex::ZERO);
        let token = state.acl().token_by_secret("secret").expect("created");
        assert_eq!(token.policies, [GLOBAL_MANAGEMENT]);
    }

    #[test]
    fn recorded_secret_is_not_created_again() {
        let mut state = State::default();
        complete(&mut state, "secret");
        apply(&mut state, AclCommandV1::RecordSecret { hash: secret_hash("secret"), epoch: 0 });
        apply(&mut state, AclCommandV1::Delete(vec![AclKeyV1::Token(AclId([9; 16]))]));

        assert_eq!(complete(&mut state, "secret"), 0);
        assert_eq!(complete(&mut state, "another"), 1);
    }

    #[test]
    fn secondary_datacenters_delete_only_their_own_expired_tokens() {
        let mut state = State::default();
        let token = |number: u8, local, expires_ms| {
            AclRowV1::Token(Box::new(AclTokenV1 {
                secret: SecretV1(number.to_string().into()),
                local,
                expires_ms,
                ..empty_token(AclId([number; 16]))
            }))
        };
        let rows =
            vec![token(1, true, 5), token(2, false, 5), token(3, true, 50), token(4, true, 0)];
        apply(&mut state, AclCommandV1::Put(rows, AclPutModeV1::Any));
        let tables = Arc::new(state).acl();
        let key = |number: u8| AclKeyV1::Token(AclId([number; 16]));
        assert_eq!(expired(&tables, 10, true), [key(1), key(2)]);
        assert_eq!(expired(&tables, 10, false), [key(1)]);
        assert_eq!(expired(&tables, 4, true), []);
    }
}
