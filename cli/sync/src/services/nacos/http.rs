//! Requests to a Nacos server, with its logins and its lists in pages.

use std::cell::RefCell;
use std::collections::BTreeMap;

use client::{ApiClient, ApiResponse, Credential, escape};
use cmdline::flags::ParsedArgs;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::address::{SourceAddress, about_source, source_client};
use crate::services::connector::{READ_MAX, WRITE_MAX};

/// Name of the system in messages.
pub(crate) const NAME: &str = "Nacos";
/// Each release has at least one of these routes.
const LOGIN_PATHS: [&str; 2] = ["/v1/auth/login", "/v3/auth/user/login"];

pub(crate) type Pairs<'a> = [(&'a str, &'a str)];

/// Where a route has the parts of a page, as JSON pointers.
pub(crate) struct PageLayout {
    pub(crate) items: &'static str,
    pub(crate) count: &'static str,
}

/// The pages of all routes of version 3.
pub(crate) const V3_PAGE: PageLayout =
    PageLayout { items: "/data/pageItems", count: "/data/totalCount" };

/// A connection to one Nacos server.
pub(crate) struct NacosHttp {
    /// The URL below which the API is.
    pub(crate) url: String,
    agent: ApiClient,
    login: Option<(String, Credential)>,
    access_token: RefCell<Credential>,
}

impl NacosHttp {
    /// If the address has no user, `-from-token` is an access token.
    pub(crate) async fn new(given: &ParsedArgs, address: &SourceAddress) -> Result<Self, String> {
        let (url, login) = (address.base_or("/nacos"), address.login.clone());
        let mut agent = source_client(given, NAME, &url).await?;
        agent.leave_namespace();
        agent.add_header("Content-Type", "application/x-www-form-urlencoded".to_owned());
        let token = agent.replace_token(Credential::default());
        let access_token =
            RefCell::new(if login.is_none() { token } else { Credential::default() });
        Ok(Self { url, agent, login, access_token })
    }

    /// Reads all pages of a list. The fields `names` identify an item. Fails if items may be missing.
    pub(crate) async fn all_pages(
        &self,
        path: &str,
        query: &Pairs<'_>,
        layout: &PageLayout,
        names: &[&str],
    ) -> Result<Vec<Value>, String> {
        let (mut all, mut number, mut expected) = (BTreeMap::new(), 0, None);
        loop {
            number += 1;
            let page =
                self.json(path, &[query, &[("pageNo", &*number.to_string())]].concat()).await?;
            let items = array(path, &page, layout.items)?;
            let (before, total) = (all.len(), page.pointer(layout.count).and_then(Value::as_u64));
            for item in items {
                let key: Vec<String> = names.iter().map(|name| item[name].to_string()).collect();
                all.insert(key, item.clone());
            }
            let is_unchanged = *expected.get_or_insert(total) == total;
            // A single page is complete even if two of its items have the same names.
            let is_whole = before == 0 && total == Some(items.len() as u64);
            if is_whole || is_unchanged && total == Some(all.len() as u64) {
                return Ok(all.into_values().collect());
            }
            if !is_unchanged || all.len() == before {
                return Err(format!("{NAME}: the list {path} has changed while it was read"));
            }
        }
    }

    /// Reads JSON. The result is null for any other text.
    pub(crate) async fn json(&self, path: &str, query: &Pairs<'_>) -> Result<Value, String> {
        body_of(path, self.get(path, query).await?)
    }

    /// Reads an object. Nacos reports a missing one with the status 404, or with an empty body.
    pub(crate) async fn find(
        &self,
        path: &str,
        query: &Pairs<'_>,
    ) -> Result<Option<Value>, String> {
        let response = self.get(path, query).await?;
        match response.status {
            StatusCode::NOT_FOUND => Ok(None),
            StatusCode::OK if response.body.is_empty() => Ok(None),
            _ => body_of(path, response).map(Some),
        }
    }

    pub(crate) async fn get(&self, path: &str, query: &Pairs<'_>) -> Result<ApiResponse, String> {
        self.send(Method::GET, path, query, &[]).await
    }

    /// Sends a request, after a login if that is needed.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        query: &Pairs<'_>,
        form: &Pairs<'_>,
    ) -> Result<ApiResponse, String> {
        let sent = self.access_token.borrow().value();
        if sent.is_some() || self.login.is_none() {
            let response =
                self.send_with(sent.as_deref(), (method.clone(), path), query, form).await?;
            // Access tokens expire after some hours.
            if response.status != StatusCode::FORBIDDEN {
                return Ok(response);
            }
            self.access_token.borrow().reload();
            if self.login.is_none() && self.access_token.borrow().value() == sent {
                return Ok(response);
            }
        }
        if let Some((user, password)) = &self.login {
            self.access_token.replace(self.log_in(user, password).await?);
        }
        let token = self.access_token.borrow().value();
        self.send_with(token.as_deref(), (method, path), query, form).await
    }

    async fn log_in(&self, user: &str, password: &Credential) -> Result<Credential, String> {
        password.reload();
        let form = [("username", user), ("password", &password.value().unwrap_or_default())];
        let mut status = StatusCode::NOT_FOUND;
        for path in LOGIN_PATHS {
            let response = self.send_with(None, (Method::POST, path), &[], &form).await?;
            let answer: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            if let Some(token) = answer["accessToken"].as_str() {
                return Ok(Credential::fixed(token));
            }
            status = response.status;
            if !matches!(status, StatusCode::NOT_FOUND | StatusCode::GONE) {
                break;
            }
        }
        Err(format!("{NAME}: cannot log in as {user}: the status is {status}"))
    }

    async fn send_with(
        &self,
        token: Option<&str>,
        (method, path): (Method, &str),
        query: &Pairs<'_>,
        form: &Pairs<'_>,
    ) -> Result<ApiResponse, String> {
        let pairs: Vec<String> =
            form.iter().map(|(key, value)| format!("{key}={}", escape(value))).collect();
        let is_read = method == Method::GET;
        let body = (!is_read).then(|| pairs.join("&").into_bytes());
        let request = self.agent.request(method, path).query(query).bearer(token).body(body);
        let response = request.within(if is_read { READ_MAX } else { WRITE_MAX }).await;
        response.map_err(|error| about_source(NAME, &error.to_string()))
    }
}

/// Like [`accepted`], and parses the body. The result is null if it is not JSON.
pub(crate) fn body_of(path: &str, response: ApiResponse) -> Result<Value, String> {
    Ok(serde_json::from_slice(&accepted(path, response)?.body).unwrap_or_default())
}

/// Returns the list at a JSON pointer. A missing one must never be taken for an empty one.
pub(crate) fn array<'a>(
    path: &str,
    answer: &'a Value,
    pointer: &str,
) -> Result<&'a [Value], String> {
    let missing = || format!("{NAME}: the answer to {path} has no list {:?}", &pointer[1..]);
    answer.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).ok_or_else(missing)
}

/// Fails unless the status is 200.
pub(crate) fn accepted(path: &str, response: ApiResponse) -> Result<ApiResponse, String> {
    let advice = match response.status.as_u16() {
        200 => return Ok(response),
        // Nacos 3 answers 410 for version 1, which is tried if version 3 refuses the user.
        401 | 403 | 410 => {
            "; name an administrator, as in nacos://USER@HOST with -from-token-file".to_owned()
        }
        404 => "; check the address".to_owned(),
        400 => format!(
            ": {}",
            String::from_utf8_lossy(&response.body).chars().take(200).collect::<String>()
        ),
        _ => String::new(),
    };
    Err(format!("{NAME}: {path} has the status {}{advice}", response.status))
}
