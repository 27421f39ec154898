//! Sends requests to Vault (Vault API docs: "KV secrets engine", "/sys/leases" and "Token auth method").

use std::collections::BTreeSet;
use std::time::Duration;

use model::row::SecretV1;
use model::text::network::is_this_machine;
use reqwest::header::HeaderValue;
use reqwest::{Client, Method, StatusCode, redirect};
use serde_json::{Value, json};
use template::VaultErrorKind::{Missing, Outage, Refused};
use template::{VaultError, VaultOperation, VaultRequest};
use tls::http::{ResponseBodyError, client_builder, innermost_cause, limited_body};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::lease::lease_duration;
use crate::config::VaultClientSettings;

const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Pauses after the status 412, with which a standby says that it lacks a recent write.
const CATCH_UP_PAUSES: [Duration; 3] =
    [Duration::from_millis(100), Duration::from_millis(400), Duration::from_secs(1)];

const NO_SECRET: &str = "the secret does not exist";

/// Limits the connections that are open at once. Further requests wait.
static CONNECTIONS: Semaphore = Semaphore::const_new(32);

/// A client for a few requests in a row. It keeps no connection afterwards.
pub(super) struct VaultClient<'a> {
    http: Client,
    settings: &'a VaultClientSettings,
    _permit: Option<SemaphorePermit<'static>>,
}

impl<'a> VaultClient<'a> {
    pub(super) async fn new(settings: &'a VaultClientSettings) -> Result<Self, VaultError> {
        let _permit = CONNECTIONS.acquire().await.ok();
        let address = &settings.address;
        let is_secure = address.scheme() == "https";
        let mut builder = match is_secure {
            true => {
                let tls = settings.tls.settings(settings.skips_verification).await;
                let tls = tls.map_err(|cause| Outage.because(cause))?;
                client_builder(Some(&tls))
            }
            false => client_builder(None),
        };
        if address.scheme() == "unix" {
            builder = rt::with_unix_socket!(builder, address.path())
                .map_err(|cause| Outage.because(cause.to_string()))?;
        }
        if address.host_str().is_none_or(is_this_machine) {
            builder = builder.no_proxy();
        }
        // A standby server can redirect to the active one.
        let builder = builder.redirect(redirect::Policy::limited(2)).https_only(is_secure);
        let builder = builder.connect_timeout(CONNECT_TIME_MAX).timeout(REQUEST_TIME_MAX);
        let http = builder.user_agent(&settings.user_agent).build().map_err(unreachable)?;
        Ok(Self { http, settings, _permit })
    }

    /// Runs the request of a template.
    pub(super) async fn secret(
        &self,
        token: &SecretV1,
        request: &VaultRequest,
    ) -> Result<Value, VaultError> {
        let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
        let mount = match self.read(token, &format!("sys/internal/ui/mounts/{path}"), "").await {
            Err(error) if error.kind == Outage => return Err(error),
            mount => mount.unwrap_or_default(),
        };
        let is_list = request.operation == VaultOperation::List;
        let versioned = versioned_path(path, &mount["data"], &self.settings.namespace, is_list);
        let path = versioned.as_deref().unwrap_or(path);
        match request.operation {
            VaultOperation::Read => self.read(token, path, query).await,
            VaultOperation::List => match self.read(token, path, "list=true").await {
                // An empty folder has no message, unlike a path without an engine.
                Err(error) if error.kind == Missing && error.detail.is_empty() => Ok(Value::Null),
                listed => listed,
            },
            VaultOperation::Write | VaultOperation::Certificate => {
                let data: Value =
                    request.parameters.iter().map(|(name, it)| (name, &*it.0)).collect();
                let body = if versioned.is_some() { json!({"data": data}) } else { data };
                self.write(token, path, body).await.map_err(|error| without_values(error, request))
            }
        }
    }

    /// Renews the lease or the token in a response, and returns the time that Vault grants.
    pub(super) async fn renew(
        &self,
        token: &SecretV1,
        response: &Value,
    ) -> Result<Duration, VaultError> {
        let renewal = match response["auth"]["client_token"].as_str() {
            Some(own) => self.renew_token(&SecretV1(own.into())).await,
            None => {
                let body = json!({"lease_id": response["lease_id"], "increment": response["lease_duration"]});
                self.write(token, "sys/leases/renew", body).await
            }
        };
        // Vault's message could quote the secret.
        renewal.map(|it| lease_duration(&it)).map_err(|error| error.kind.because(error.summary))
    }

    pub(super) async fn renew_token(&self, token: &SecretV1) -> Result<Value, VaultError> {
        self.write(token, "auth/token/renew-self", json!({})).await
    }

    /// Returns `None` for a token that never ends.
    pub(super) async fn token_time_left(
        &self,
        token: &SecretV1,
    ) -> Result<Option<Duration>, VaultError> {
        let data = self.read(token, "auth/token/lookup-self", "").await?["data"].take();
        let seconds = data["ttl"].as_u64().filter(|_| data["expire_time"].is_string());
        Ok(seconds.map(|seconds| Duration::from_secs(seconds.min(u32::MAX.into()))))
    }

    pub(super) async fn write(
        &self,
        token: &SecretV1,
        path: &str,
        body: Value,
    ) -> Result<Value, VaultError> {
        self.send(token, path, "", Some(body)).await
    }

    async fn read(&self, token: &SecretV1, path: &str, query: &str) -> Result<Value, VaultError> {
        let response = self.send(token, path, query, None).await?;
        if response.is_null() { Err(Missing.because(NO_SECRET)) } else { Ok(response) }
    }

    /// Sends a request, and repeats it while a standby catches up.
    async fn send(
        &self,
        token: &SecretV1,
        path: &str,
        query: &str,
        body: Option<Value>,
    ) -> Result<Value, VaultError> {
        let mut pauses = CATCH_UP_PAUSES.into_iter();
        loop {
            let (status, response) = self.send_once(token, path, query, body.as_ref()).await?;
            match pauses.next().filter(|_| status == StatusCode::PRECONDITION_FAILED) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return parsed(status, &response),
            }
        }
    }

    async fn send_once(
        &self,
        token: &SecretV1,
        path: &str,
        query: &str,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Vec<u8>), VaultError> {
        let VaultClientSettings { address, namespace, .. } = self.settings;
        let base = if address.scheme() == "unix" { "http://localhost" } else { address.as_str() };
        let mark = if query.is_empty() { "" } else { "?" };
        let url =
            format!("{}/v1/{path}{mark}{query}", base.trim_end_matches('/')).replace('#', "%23");
        let method = if body.is_some() { Method::PUT } else { Method::GET };
        let mut request = self.http.request(method, url).header("X-Vault-Request", "true");
        for (name, text) in [("X-Vault-Token", &*token.0), ("X-Vault-Namespace", namespace)] {
            let invalid = |_| Refused.because(format!("{name} would have invalid characters"));
            let mut value = HeaderValue::from_str(text).map_err(invalid)?;
            value.set_sensitive(true);
            if !value.is_empty() {
                request = request.header(name, value);
            }
        }
        if let Some(body) = body {
            request = request.body(body.to_string());
        }
        let mut response = request.send().await.map_err(unreachable)?;
        match limited_body(&mut response, RESPONSE_BYTES_MAX).await {
            Ok(body) => Ok((response.status(), body)),
            Err(ResponseBodyError::Broken(error)) => Err(unreachable(error)),
            Err(ResponseBodyError::TooLarge) => {
                let most = RESPONSE_BYTES_MAX >> 20;
                Err(Refused.because(format!("Vault's response has more than {most} MiB")))
            }
        }
    }
}

fn parsed(status: StatusCode, body: &[u8]) -> Result<Value, VaultError> {
    match status {
        StatusCode::NO_CONTENT => Ok(Value::Null),
        status if status.is_success() => serde_json::from_slice(body)
            .ok()
            .filter(Value::is_object)
            .ok_or_else(|| Outage.because("Vault's response is no JSON object")),
        status => Err(failure(status, body)),
    }
}

/// Returns the path with `data/` or `metadata/`, if its mount is version 2 of the key-value engine.
fn versioned_path(path: &str, mount: &Value, namespace: &str, is_list: bool) -> Option<String> {
    if mount["type"] != "kv" || mount["options"]["version"] != "2" {
        return None;
    }
    let (folder, full) = (format!("{path}/"), mount["path"].as_str()?);
    let relative = full.strip_prefix(&format!("{}/", namespace.trim_matches('/'))).unwrap_or(full);
    let mount = [full, relative].into_iter().find(|mount| folder.starts_with(mount))?;
    let rest = folder[mount.len()..].trim_end_matches('/');
    let added = match (is_list, rest.split_once('/')) {
        (true, _) if rest == "metadata" => "",
        (_, Some(("metadata", _))) | (false, Some(("data" | "subkeys", _))) => "",
        (true, _) => "metadata/",
        (false, _) => "data/",
    };
    Some(format!("{mount}{added}{rest}"))
}

fn failure(status: StatusCode, body: &[u8]) -> VaultError {
    let parsed: Value = serde_json::from_slice(body).unwrap_or_default();
    let errors = parsed["errors"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let detail = errors.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
    let answered = format!("Vault has answered {status}");
    let error = match status.as_u16() {
        503 if detail.contains("sealed") => return Outage.because("Vault is sealed"),
        // A proxy without a server behind it can also answer 404.
        404 if parsed.is_object() => Missing.because(NO_SECRET),
        400..=403 | 405 | 413 => Refused.because(answered),
        _ => Outage.because(answered),
    };
    VaultError { detail, ..error }
}

/// Removes each word from Vault's message that also occurs in the value of a parameter.
fn without_values(error: VaultError, request: &VaultRequest) -> VaultError {
    let is_mark = |c: char| !c.is_alphanumeric();
    let hidden: BTreeSet<String> = request
        .parameters
        .values()
        .flat_map(|it| it.0.split(is_mark))
        .map(str::to_lowercase)
        .collect();
    let quotes = |word: &str| {
        word.split(is_mark).any(|it| !it.is_empty() && hidden.contains(&it.to_lowercase()))
    };
    let words = error.detail.split(' ').map(|word| if quotes(word) { "(hidden)" } else { word });
    VaultError { detail: words.collect::<Vec<_>>().join(" "), ..error }
}

/// Names the innermost cause. The outer errors contain the URL, which can be made of secrets.
fn unreachable(error: reqwest::Error) -> VaultError {
    let error = error.without_url();

    let cause = match error.is_redirect() {
        true => "it redirects too often, or away from HTTPS".to_owned(),
        false => tls::explain_server(&error).unwrap_or_else(|| innermost_cause(&error).to_string()),
    };
    Outage.because(format!("cannot reach Vault: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_version_2_get_their_prefix_once() {
        let mount = json!({"type": "kv", "path": "team/kv/", "options": {"version": "2"}});
        for (path, is_list, expected) in [
            ("kv/a/b", false, "kv/data/a/b"),
            ("team/kv/data/a", false, "team/kv/data/a"),
            ("kv/data", false, "kv/data/data"),
            ("kv/metadata/a", false, "kv/metadata/a"),
            ("kv", true, "kv/metadata/"),
            ("kv/metadata", true, "kv/metadata"),
            ("kv/data/a", true, "kv/metadata/data/a"),
        ] {
            assert_eq!(versioned_path(path, &mount, "team", is_list).as_deref(), Some(expected));
        }
        assert_eq!(versioned_path("kv/a", &json!({"type": "kv", "path": "kv/"}), "", false), None);
    }

    #[test]
    fn only_vault_itself_can_say_that_a_secret_is_missing() {
        assert_eq!(failure(StatusCode::NOT_FOUND, br#"{"errors": []}"#).kind, Missing);
        assert_eq!(failure(StatusCode::NOT_FOUND, b"page not found").kind, Outage);
    }

    #[test]
    fn messages_lose_the_values_of_parameters() {
        let parameters = [("a".to_owned(), SecretV1("Hunter2,x".into()))].into();
        let request =
            VaultRequest { operation: VaultOperation::Write, path: "a".into(), parameters };
        let error =
            failure(StatusCode::BAD_REQUEST, br#"{"errors": ["'hunter2' is\n unexpected"]}"#);
        assert_eq!(without_values(error, &request).detail, "(hidden) is unexpected");
    }
}
