//! Reads and names the accounts of a cluster: its users, and the tokens that belong to no user.

use std::collections::BTreeMap;

use client::{ApiClient, ApiResult, BlockingClient};
use model::text::duration::quote;
use model::text::shortened;
use reqwest::Method;
use serde::de::DeserializeOwned;

use super::show::{Token, User};

/// Maximum number of names in a warning.
const NAMED_MAX: usize = 20;

/// Reads objects of access control, which belong to no namespace.
pub(super) struct AclReader<'a> {
    agent: &'a BlockingClient,
    client: ApiClient,
}

/// A token, and its user if it has one.
#[derive(Debug, Clone, Default)]
pub(super) struct Account {
    pub(super) user: Option<String>,
    pub(super) token: Token,
}

impl<'a> AclReader<'a> {
    pub(super) fn new(agent: &'a BlockingClient) -> Self {
        let mut client = ApiClient::clone(agent);
        client.leave_namespace();
        Self { agent, client }
    }

    /// Reads an object or a list.
    pub(super) fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> ApiResult<T> {
        self.agent.run(self.client.request(Method::GET, path).query(query))?.json()
    }

    /// Reads an object, if it exists.
    pub(super) fn find<T: DeserializeOwned>(&self, path: &str) -> ApiResult<Option<T>> {
        self.agent.run(self.client.request(Method::GET, path))?.optional()
    }

    pub(super) fn token(&self, accessor: &str, query: &[(&str, &str)]) -> ApiResult<Token> {
        self.get(&client::path("/v1/acl/token", accessor), query)
    }

    pub(super) fn tokens(&self, filter: &[(&str, &str)]) -> ApiResult<Vec<Token>> {
        self.get("/v1/acl/tokens", filter)
    }

    pub(super) fn users(&self) -> ApiResult<Vec<User>> {
        self.get("/v1/acl/users", &[])
    }

    /// Returns all accounts, first the users.
    pub(super) fn accounts(&self) -> ApiResult<Vec<Account>> {
        let users = self.users()?;
        let tokens = self.tokens(&[])?;

        let mut others: BTreeMap<_, _> =
            tokens.into_iter().map(|token| (token.accessor.clone(), token)).collect();
        let mut accounts = Vec::new();
        for User { name, token } in users {
            others.remove(&token.accessor);
            accounts.push(Account { user: Some(name), token });
        }

        accounts.extend(others.into_values().map(|token| Account { user: None, token }));
        Ok(accounts)
    }
}

impl Account {
    /// Returns a text such as `user ann`.
    pub(super) fn describe(&self) -> String {
        match &self.user {
            Some(name) => format!("user {name}"),
            None => describe_token(&self.token),
        }
    }
}

/// Names a token by its accessor id and its description.
pub(super) fn describe_token(token: &Token) -> String {
    match token.description.as_str() {
        "" => format!("token {}", token.accessor),
        description => format!("token {} {}", token.accessor, quote(&shortened(description))),
    }
}

/// Joins the first names with commas, and counts the others.
pub(super) fn short_list(names: &[String]) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((shown, more @ [_, ..])) => format!("{} and {} more", shown.join(", "), more.len()),
        _ => names.join(", "),
    }
}
