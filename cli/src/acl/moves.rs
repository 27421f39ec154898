//! Asks the agent what an edit would do to the namespaces of tokens. A program whose token moves loses its
//! services, keys and locks, and one of its locks can get a second holder.
//!
//! The agent has the rules. It needs `acl:read` for them; without that, only the servers check an edit. They
//! refuse it while a lock is held in the old namespace, unless the request has a confirmation.

use client::{ApiResult, BlockingClient};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{input, out};
use model::DEFAULT_NAMESPACE;
use model::acl::{HomePolicy, MOVE_TOKENS};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::show::Token;
use super::{Failure, accounts, permissions};

/// The flag of the commands whose edits can move tokens.
pub(super) const YES: Flag =
    flag("yes", Kind::Bool, "Go on if tokens move to a namespace in which they may lock.");

/// The query of a request whose edit may move tokens.
const CONFIRMATION: &[(&str, &str)] = &[(MOVE_TOKENS, "")];

/// What an edit does to the namespaces of tokens.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct EditPreview {
    moves: Vec<TokenMove>,
    /// Whether a limit has left tokens out.
    is_partial: bool,
    /// Name of the policy with the mark that a new account should get; empty if there is none.
    home_policy: String,
    /// Whether the user has agreed to moves.
    #[serde(skip)]
    is_confirmed: bool,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TokenMove {
    from: String,
    to: String,
    is_marked: bool,
    needs_confirmation: bool,
    tokens: Vec<Token>,
}

/// Describes an edit of the object with this id. `object` is what will be written, and null for a deletion.
pub(super) fn edit(kind: &str, id: &str, object: Value) -> Value {
    json!({"Kind": kind, "ID": id, "Object": object})
}

/// Returns the query for an edit without a preview: the confirmation, if [`YES`] is given.
pub(super) fn query_of(given: &ParsedArgs) -> &'static [(&'static str, &'static str)] {
    if given.is(YES.name) { CONFIRMATION } else { &[] }
}

/// Adds a team's mark to a new token or user, if it is an account of that team's programs.
pub(super) fn add_home_policy(
    agent: &BlockingClient,
    kind: &str,
    account: &mut Map<String, Value>,
) -> Result<(), Failure> {
    if !account.contains_key("Roles") {
        return Ok(());
    }

    let name = EditPreview::ask(agent, &[edit(kind, "", account.clone().into())])?.home_policy;
    if !name.is_empty() {
        permissions::append(account, vec![("Policies", vec![json!({"Name": name})])]);
    }
    Ok(())
}

impl EditPreview {
    /// Returns the effect of an edit, once it may be carried out. If it needs a confirmation, asks on the
    /// terminal. Without one, it then fails unless [`YES`] is given.
    pub(super) fn confirmed(
        agent: &BlockingClient,
        given: &ParsedArgs,
        edit: Value,
    ) -> Result<Self, Failure> {
        if given.is(YES.name) {
            return Ok(Self::for_warning(agent, &[edit]));
        }

        let preview = Self::ask(agent, &[edit])?;
        let risky = Vec::from_iter(preview.moves.iter().filter(|it| it.needs_confirmation));
        if risky.is_empty() {
            return Ok(preview);
        }

        risky.into_iter().for_each(|it| out::error(it.risk()));
        if !input::is_interactive() {
            return Err("nothing was changed; to move the tokens, repeat this with -yes".into());
        }
        if input::user_declines("Move them?") {
            return Err("nothing was changed".into());
        }
        Ok(Self { is_confirmed: true, ..preview })
    }

    /// Returns the effect of edits that nothing may hold up. It is empty if the agent cannot tell.
    pub(super) fn for_warning(agent: &BlockingClient, edits: &[Value]) -> Self {
        Self { is_confirmed: true, ..Self::ask(agent, edits).unwrap_or_default() }
    }

    /// Returns the query that passes the user's confirmation on to the servers, if there is one.
    pub(super) fn query(&self) -> &'static [(&'static str, &'static str)] {
        if self.is_confirmed { CONFIRMATION } else { &[] }
    }

    /// Leaves out the tokens that are about to be deleted.
    pub(super) fn without_tokens(mut self, is_deleted: impl Fn(&Token) -> bool) -> Self {
        self.moves.retain_mut(|it| {
            it.tokens.retain(|token| !is_deleted(token));
            !it.tokens.is_empty()
        });
        self
    }

    /// Prints a warning for each move. Call this after the edit has succeeded.
    pub(super) fn warn(self) {
        self.moves.iter().for_each(|it| out::error(it.warning()));
        if self.is_partial {
            out::error("warning: too many tokens to check whether all keep their namespace");
        }
    }

    /// Fails only in an outage. After a refusal the preview is empty: the agent is Consul's, the token may
    /// not read, or the edit is invalid, which its own request reports better.
    fn ask(agent: &BlockingClient, edits: &[Value]) -> ApiResult<Self> {
        let body = Some(json!(edits).to_string().into_bytes());
        let answer = agent.call(Method::POST, "/v1/internal/acl/preview", &[], body);
        match answer.and_then(|response| response.json()) {
            Err(error) if !error.is_outage() => Ok(Self::default()),
            result => result,
        }
    }
}

impl TokenMove {
    fn risk(&self) -> String {
        format!(
            "This moves requests that name no namespace from {} to {} for: {}. A program that holds a \
             lock in {0} does not keep others from taking it in {1}. {}.",
            self.from,
            self.to,
            self.token_list(),
            if self.is_marked { "Stop the programs first".to_owned() } else { self.cure() }
        )
    }

    fn warning(&self) -> String {
        let Self { from, to, .. } = self;
        format!(
            "warning: requests that name no namespace move from {from} to {to} for: {}. Restart the \
             programs with these tokens, because their services, keys and locks stay in {from}. {}.",
            self.token_list(),
            self.cure()
        )
    }

    fn cure(&self) -> String {
        if self.is_marked {
            return "The mark home = true now keeps them there".to_owned();
        }

        let team = if self.from == DEFAULT_NAMESPACE { &self.to } else { &self.from };
        format!(
            "The mark home = true keeps a token in its namespace, whatever its rights; a team has it \
             in a policy such as {}",
            HomePolicy { namespace: team }.name()
        )
    }

    fn token_list(&self) -> String {
        accounts::short_list(&Vec::from_iter(self.tokens.iter().map(accounts::describe_token)))
    }
}
