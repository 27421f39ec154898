//! Warns if an edit moves tokens to another namespace, because their programs then lose their services,
//! keys and locks.
//!
//! It reads the rules of the tokens before and after the edit, which needs `acl:read`. A failed read
//! causes no warning, and never fails the edit.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::acl::{AclIdentity, HomePolicy, ParsedPolicyCache, TokenHome};
use model::row::AclPolicyV1;
use model::{AclId, DEFAULT_NAMESPACE, LogIndex, Name};

use super::accounts::{self, AclReader};
use super::show::{Policy, Token};
use crate::client::BlockingClient;
use crate::console::out;

/// Maximum number of different sets of permissions that are compared. Each costs two requests.
const GROUPS_MAX: usize = 100;
/// Maximum number of roles of one policy whose tokens are compared. Each costs one request.
const ROLES_MAX: usize = 50;

/// The object that a command is about to change.
#[derive(Debug, Clone, Copy)]
pub(super) enum Edited<'a> {
    /// The token with this accessor id.
    Token(&'a str),
    /// The user with this name.
    User(&'a str),
    /// The role with this id.
    Role(&'a str),
    /// The policy with this id.
    Policy(&'a str),
}

/// Tokens with the same permissions, and their namespace before the edit.
struct TokenGroup {
    tokens: Vec<Token>,
    namespace: String,
}

/// The namespaces of the tokens that an edit concerns, before this edit.
pub(super) struct MoveCheck<'a> {
    reader: AclReader<'a>,
    groups: Vec<TokenGroup>,
    /// Whether a limit has left tokens out.
    is_partial: bool,
}

/// Carries out an edit. If it succeeds and moves tokens, prints a warning.
pub(super) fn warn_of_moves<T, E>(
    agent: &BlockingClient,
    edited: Edited<'_>,
    edit: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let reader = AclReader::new(agent);
    let (tokens, is_partial) = tokens_of(&reader, edited);
    let mut check = MoveCheck::new(reader, tokens);
    check.is_partial |= is_partial;

    edit().inspect(|_| check.warn())
}

/// Returns the tokens that have an object, and whether a limit has left some out.
fn tokens_of(reader: &AclReader<'_>, edited: Edited<'_>) -> (Vec<Token>, bool) {
    let list = |kind, id: &str| reader.tokens(&[(kind, id)]).unwrap_or_default();
    match edited {
        Edited::Token(accessor) => (Vec::from_iter(reader.token(accessor, &[])), false),
        Edited::User(name) => (Vec::from_iter(reader.user(name).map(|user| user.token)), false),
        Edited::Role(id) => (list("role", id), false),
        Edited::Policy(id) => {
            let roles = reader.roles_with(id).unwrap_or_default();
            let of_roles = roles.iter().take(ROLES_MAX).flat_map(|role| list("role", &role.id));
            let mut tokens: Vec<Token> = of_roles.chain(list("policy", id)).collect();

            tokens.sort_by(|a, b| a.accessor.cmp(&b.accessor));
            tokens.dedup_by(|a, b| a.accessor == b.accessor);
            (tokens, roles.len() > ROLES_MAX)
        }
    }
}

impl<'a> MoveCheck<'a> {
    /// Notes the present namespaces of these tokens.
    pub(super) fn new(reader: AclReader<'a>, tokens: Vec<Token>) -> Self {
        let mut by_permissions: BTreeMap<_, Vec<Token>> = BTreeMap::new();
        for token in tokens {
            by_permissions.entry(token.permissions.clone()).or_default().push(token);
        }

        let is_partial = by_permissions.len() > GROUPS_MAX;
        let groups = by_permissions.into_values().take(GROUPS_MAX).filter_map(|tokens| {
            let namespace = read_home(&reader, tokens.first()?)?.namespace().to_owned();
            Some(TokenGroup { tokens, namespace })
        });
        Self { groups: groups.collect(), reader, is_partial }
    }

    /// Prints a warning for each pair of namespaces between which tokens have moved since.
    pub(super) fn warn(self) {
        let mut moves: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for TokenGroup { tokens, namespace: from } in self.groups {
            let home = tokens.first().and_then(|token| read_home(&self.reader, token));
            if let Some(home) = home.filter(|home| home.namespace() != from) {
                let is_marked = matches!(home, TokenHome::Marked(_));
                let moved =
                    moves.entry((from, home.namespace().to_owned(), is_marked)).or_default();
                moved.extend(tokens.iter().map(accounts::describe_token));
            }
        }

        for ((from, to, is_marked), tokens) in moves {
            out::error(warning(&from, &to, is_marked, &tokens));
        }
        if self.is_partial {
            out::error("warning: too many tokens to check whether all keep their namespace");
        }
    }
}

fn warning(from: &str, to: &str, is_marked: bool, tokens: &[String]) -> String {
    let team = if from == DEFAULT_NAMESPACE { to } else { from };
    let cure = match is_marked {
        true => "The mark home = true now keeps them there".to_owned(),
        false => format!(
            "The mark home = true keeps a token in its namespace, whatever its rights; a team has it \
             in a policy such as {}",
            HomePolicy { namespace: team }.name()
        ),
    };
    format!(
        "warning: requests that name no namespace move from {from} to {to} for: {}. Restart the \
         programs with these tokens, because their services, keys and locks stay in {from}. {cure}.",
        accounts::short_list(tokens)
    )
}

fn read_home(reader: &AclReader<'_>, token: &Token) -> Option<TokenHome> {
    home_of(&reader.token(&token.accessor, &[("expanded", "")]).ok()?)
}

/// Returns the namespace of an expanded token, as agents choose it. `None` if its rules are not valid.
pub(super) fn home_of(token: &Token) -> Option<TokenHome> {
    let mut identity = AclIdentity {
        accessor: token.accessor.parse().ok()?,
        policies: token.expanded_policies.iter().map(policy_row).collect(),
        default_allow: token.default_policy == "allow",
        expires_ms: 0,
        local: false,
    };

    let authority = ParsedPolicyCache::default().compile(&mut identity).ok()?;
    Some(TokenHome::of(&identity, &authority))
}

fn policy_row(policy: &Policy) -> Arc<AclPolicyV1> {
    Arc::new(AclPolicyV1 {
        id: policy.id.parse().unwrap_or(AclId([0; 16])),
        name: policy.name.as_str().into(),
        description: Name::default(),
        rules: policy.rules.as_str().into(),
        datacenters: policy.datacenters.iter().map(|name| name.as_str().into()).collect(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    })
}
