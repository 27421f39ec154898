//! Refuses an edit that moves a token to another namespace while it may hold a lock in its old one. The
//! next client with that token would get a lock of the same name, so two would hold it.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::acl::{
    ANONYMOUS_ACCESSOR, Access, AclIdentity, HomeChange, MOVE_TOKENS, ParsedPolicyCache, Resource,
    TokenRights,
};
use model::command::{
    AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, EnvelopeV1, NamespaceCommandV1,
};
use model::row::{AclPolicyV1, AclTokenV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::text::shortened;
use model::{AclId, DEFAULT_NAMESPACE, LogIndex, Name};
use state::{AclTables, State};

use super::expansion::TokenExpansion;
use super::{AclSubject, clear_foreign_rules, is_expired, rejected};
use crate::config::Config;

/// Tries an edit on a copy of the state, and compares the tokens before and after it.
pub(crate) struct MoveCheck {
    state: Arc<State>,
    config: Arc<Config>,
    command: Command,
    tokens: ConcernedTokens,
}

/// The tokens whose policies an edit can change.
enum ConcernedTokens {
    All,
    These(Vec<AclId>),
}

/// A token that an edit would move away from a lock.
pub(crate) struct BlockedMove {
    /// A text such as `the user "ann"`.
    token: String,
    from: Name,
    to: Name,
    key: Vec<u8>,
}

impl MoveCheck {
    /// Returns `None` if the command can move no token, or if no key is locked.
    pub(crate) fn new(command: &Command, state: Arc<State>, config: &Arc<Config>) -> Option<Self> {
        let tokens = ConcernedTokens::of(command)?;
        let has_locks = state.namespaces().any(|it| state.locked_keys(it).next().is_some());

        has_locks.then(|| Self {
            state,
            config: Arc::clone(config),
            command: command.clone(),
            tokens,
        })
    }

    /// Returns the first move that needs a confirmation. This can compile the policies of all tokens.
    pub(crate) fn run(self, now_ms: u64) -> Option<BlockedMove> {
        let before = self.state.acl();
        let after = self.edited_tables();
        let tokens = match &self.tokens {
            ConcernedTokens::All => before.tokens(),
            ConcernedTokens::These(ids) => ids.iter().filter_map(|id| before.token(*id)).collect(),
        };
        let ids =
            |policies: &[Arc<AclPolicyV1>]| BTreeSet::from_iter(policies.iter().map(|it| it.id));

        let cache = ParsedPolicyCache::default();
        let mut compared = BTreeSet::new();
        // The cache keeps a parsed policy only while it is in use, and most tokens share the edited one.
        let mut in_use = None;
        for token in tokens {
            // The anonymous token never has a home.
            let is_exempt = token.accessor == ANONYMOUS_ACCESSOR || is_expired(&token, now_ms);
            let Some(edited) = after.token(token.accessor).filter(|_| !is_exempt) else { continue };

            let old = TokenExpansion::of(&token, &before).policies;
            let new = TokenExpansion::of(&edited, &after).policies;
            if old == new || !compared.insert((ids(&old), ids(&new))) {
                continue;
            }

            // A token with unreadable rules can do nothing.
            let rights = self.rights(&token, old, &cache).zip(self.rights(&token, new, &cache));
            let Some(rights) = rights else { continue };
            let (old, new) = &*in_use.insert(rights);
            if let Some(change) = HomeChange::between(old, new)
                && let Some(key) = change.endangered_lock(self.state.locked_keys(&change.from))
            {
                let token = describe(&token, &before);
                return Some(BlockedMove {
                    token,
                    from: change.from,
                    to: change.to,
                    key: key.into(),
                });
            }
        }
        None
    }

    /// Returns the tables after the edit. They are unchanged if the state rejects it.
    fn edited_tables(&self) -> AclTables {
        let mut copy = State::clone(&self.state);
        let position = LogIndex(copy.log_position(copy.applied()).0 + 1);
        let envelope = EnvelopeV1 {
            namespace: DEFAULT_NAMESPACE.into(),
            retry: None,
            actor: Name::default(),
            reason: Name::default(),
            cluster_time_ms: copy.cluster_time_ms(),
            wall_ms: 0,
            command: self.command.clone(),
        };

        state::apply(&mut copy, &[(position, envelope)]);
        copy.acl()
    }

    /// Returns what the agents of this datacenter would derive for a token with these policies.
    fn rights(
        &self,
        token: &AclTokenV1,
        mut policies: Vec<Arc<AclPolicyV1>>,
        cache: &ParsedPolicyCache,
    ) -> Option<TokenRights> {
        clear_foreign_rules(&mut policies, &self.config.datacenter);
        let identity = AclIdentity {
            accessor: token.accessor,
            policies,
            default_allow: self.config.acl.default_allow,
            expires_ms: token.expires_ms,
            local: token.local,
        };
        TokenRights::of(identity, cache).ok()
    }
}

impl ConcernedTokens {
    /// Returns `None` if there are none. A token that is created or deleted does not move.
    fn of(command: &Command) -> Option<Self> {
        match command {
            Command::IfIndexV1(_, command) => Self::of(command),
            Command::AclV1(AclCommandV1::Put(rows, mode)) if *mode != AclPutModeV1::Create => {
                let mut tokens = Vec::new();
                for row in rows {
                    match row {
                        AclRowV1::Policy(_) | AclRowV1::Role(_) => return Some(Self::All),
                        AclRowV1::Token(token) => tokens.push(token.accessor),
                        AclRowV1::User(_) | AclRowV1::AuthMethod(_) | AclRowV1::BindingRule(_) => {}
                    }
                }
                (!tokens.is_empty()).then_some(Self::These(tokens))
            }
            Command::AclV1(AclCommandV1::Delete(keys)) => Self::of_deletion(keys),
            Command::NamespaceV1(command) => match &**command {
                NamespaceCommandV1::DeleteTeam(_, keys) => Self::of_deletion(keys),
                _ => None,
            },
            _ => None,
        }
    }

    fn of_deletion(keys: &[AclKeyV1]) -> Option<Self> {
        let is_linked = |key| matches!(key, &AclKeyV1::Policy(_) | &AclKeyV1::Role(_));
        keys.iter().any(is_linked).then_some(Self::All)
    }
}

impl BlockedMove {
    /// Returns the error for the caller. It names the key only if the caller may read it.
    pub(crate) fn refusal(&self, caller: &AclSubject) -> RpcError {
        let Self { token, from, to, key } = self;
        let may_read =
            caller.in_default().in_namespace(from).allows(Resource::Key, Access::Read, key);
        let key = match may_read {
            true => format!("the key {}", quote(&shortened(&String::from_utf8_lossy(key)))),
            false => "a key".to_owned(),
        };

        // Agents of all releases give this beginning the status 400.
        rejected(format!(
            "Bad request: this edit moves {token} from the namespace \"{from}\" to \"{to}\" while \
             {key} that it may write is locked in \"{from}\", so the lock could get a second holder. \
             To keep its namespace, give it a policy with namespace \"{from}\" {{ home = true }}. To \
             move it, repeat the request with ?{MOVE_TOKENS}, or the command with -yes"
        ))
    }
}

/// Names a token. The owner of a team, who may not read tokens, only edits those of users.
fn describe(token: &AclTokenV1, tables: &AclTables) -> String {
    match tables.user_of(token.accessor) {
        Some(user) => format!("the token of the user {}", quote(&user.name)),
        None => format!("the token {}", token.accessor),
    }
}
