//! Reads public keys from the servers that publish them, and the configuration of OpenID Connect
//! providers.
//!
//! Their documents are kept for a while, and errors for a shorter time. Otherwise, each attempt to
//! log in would cause a request, and anyone can try to log in.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::text::duration::quote;
use model::text::url::without_password;
use reqwest::Url;
use rt::SharedRequests;
use serde_json::Value;

use super::http::{HttpClient, RequestError, authorities, get_with_redirects, parse_url};
use super::keys::{PublicKeys, UNKNOWN_KEY};
use super::signature::SignedToken;
use crate::problems;

/// Time for which published keys and endpoints are used before they are read again. If that fails,
/// they remain in use, as in Consul.
const AGE_MAX: Duration = Duration::from_secs(600);
/// Minimum time between two reads of the same keys. If no known key fits a token, the keys are read
/// again before [`AGE_MAX`], because the server may have published new ones.
const READ_PAUSE: Duration = Duration::from_secs(10);
/// Time after a failed read in which further logins get the same error, without a request.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// Time after a failed read in which old keys and endpoints are used without a request. So few
/// logins wait for a provider that does not respond.
const OUTAGE_PAUSE: Duration = Duration::from_secs(60);
/// Maximum number of providers whose keys, endpoints or errors are kept.
const PROVIDERS_MAX: usize = 64;
/// Maximum number of servers that are asked at once.
const REQUESTS_MAX: usize = 256;

/// The documents of each provider, from its last successful read.
static KNOWN: Mutex<ByProvider<ProviderMetadata>> = Mutex::new(BTreeMap::new());
/// The error of the last failed read of each provider.
static FAILED: Mutex<ByProvider<String>> = Mutex::new(BTreeMap::new());
static REQUESTS: SharedRequests<KeyProvider, Result<ProviderMetadata, String>> =
    SharedRequests::new(REQUESTS_MAX);

/// A value for each provider, with the time of reading in Unix milliseconds.
type ByProvider<T> = BTreeMap<KeyProvider, (u64, T)>;

/// The documents that a provider publishes.
#[derive(Clone)]
struct ProviderMetadata {
    keys: PublicKeys,
    endpoints: Arc<OidcEndpoints>,
}

/// The endpoints of an OpenID Connect provider (OpenID Connect Discovery 1.0, section 3). The
/// address of an endpoint is empty if the provider does not have it. [`KeyProvider::endpoint`] checks
/// the addresses.
#[derive(Debug, Default)]
pub(super) struct OidcEndpoints {
    /// Page on which users log in.
    pub(super) authorization: String,
    /// Exchanges codes for tokens.
    pub(super) token: String,
    /// Has further claims about a user.
    pub(super) userinfo: String,
    /// Whether `token` first gets the client's secret in the body of a request, not in its header.
    pub(super) wants_secret_in_body: bool,
}

impl OidcEndpoints {
    fn of_json(configuration: &Value) -> Self {
        let text = |key: &str| configuration[key].as_str().unwrap_or_default().to_owned();
        let methods = configuration["token_endpoint_auth_methods_supported"].as_array();
        let supports = |name: &str| methods.is_some_and(|all| all.iter().any(|one| one == name));
        Self {
            authorization: text("authorization_endpoint"),
            token: text("token_endpoint"),
            userinfo: text("userinfo_endpoint"),
            wants_secret_in_body: supports("client_secret_post")
                && !supports("client_secret_basic"),
        }
    }
}

/// A server that publishes keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct KeyProvider {
    pub(super) url: String,
    /// Trusted certificates in PEM format; empty for those of the operating system.
    pub(super) authority: String,
    /// Whether `url` is the issuer of an OpenID Connect provider, whose configuration says where
    /// the keys are. Otherwise `url` is the address of the keys.
    pub(super) discovery: bool,
}

impl KeyProvider {
    /// Checks URL and certificates. The arguments are the names of these settings.
    pub(super) fn check(&self, url_key: &str, authority_key: &str) -> Result<(), String> {
        parse_url(&self.url).map_err(|why| format!("error checking {url_key}: {why}"))?;
        if !self.authority.is_empty() {
            authorities(&self.authority)
                .map_err(|why| format!("error checking {authority_key}: {why}"))?;
        }
        Ok(())
    }

    /// Verifies the signature of a token with the provider's keys, and, if the provider uses OpenID
    /// Connect, that it names this issuer and an expiry. Returns the content of the token. `method`
    /// is the auth method of the login, for the log. `now_ms` is Unix time in milliseconds.
    pub(super) async fn verify(
        &self,
        method: &Name,
        token: &SignedToken,
        now_ms: u64,
    ) -> Result<Value, String> {
        let verified = self.verify_signature(method, token, now_ms).await;
        let claims = verified.map_err(|why| format!("error verifying token: {why}"))?;
        let claims = claims.ok_or(UNKNOWN_KEY)?;
        let issuer = claims["iss"].as_str().unwrap_or_default();
        if self.discovery && issuer != self.url {
            return Err(format!(
                "error validating signature: id token issued by a different provider, expected {} \
                 got {}",
                quote(&without_password(&self.url)),
                quote(issuer)
            ));
        }
        if self.discovery && !claims["exp"].as_f64().is_some_and(|expiry| expiry >= 1.0) {
            return Err("error validating signature: token is expired: it has no exp".to_owned());
        }
        Ok(claims)
    }

    /// Verifies the signature of a token, and returns its content, or `None` if no key has signed
    /// it. First reads the keys if they are unknown or old, or if no known key has signed the
    /// token.
    async fn verify_signature(
        &self,
        method: &Name,
        token: &SignedToken,
        now_ms: u64,
    ) -> Result<Option<Value>, String> {
        let found = self.current(method, now_ms).await?.keys.verify(token);
        if found.is_some() || self.known(now_ms).is_some_and(|(age, _)| age < READ_PAUSE) {
            return Ok(found);
        }
        Ok(self.read(method, now_ms).await?.keys.verify(token))
    }

    /// Returns the provider's endpoints. Reads them if they are unknown or old. `method` is the auth
    /// method of the login, for the log.
    pub(super) async fn endpoints(
        &self,
        method: &Name,
        now_ms: u64,
    ) -> Result<Arc<OidcEndpoints>, String> {
        Ok(self.current(method, now_ms).await?.endpoints)
    }

    /// Returns what is known about the provider, after reading it again if it is old.
    async fn current(&self, method: &Name, now_ms: u64) -> Result<ProviderMetadata, String> {
        match self.known(now_ms) {
            Some((age, known)) if age < AGE_MAX || self.has_failed_lately(now_ms) => Ok(known),
            Some((_, known)) => Ok(self.read(method, now_ms).await.unwrap_or(known)),
            None => self.read(method, now_ms).await,
        }
    }

    fn has_failed_lately(&self, now_ms: u64) -> bool {
        let failed_ms = rt::lock(&FAILED).get(self).map(|(at_ms, _)| *at_ms);
        failed_ms.is_some_and(|at_ms| now_ms.abs_diff(at_ms) < rt::millis(OUTAGE_PAUSE))
    }

    /// Returns the result of the last successful read, and its age.
    fn known(&self, now_ms: u64) -> Option<(Duration, ProviderMetadata)> {
        let (read_ms, published) = rt::lock(&KNOWN).get(self).cloned()?;
        Some((Duration::from_millis(now_ms.saturating_sub(read_ms)), published))
    }

    /// Reads the provider's keys and endpoints again. Concurrent logins share one request, even if
    /// they use different auth methods. The log then names only the first method.
    async fn read(&self, method: &Name, now_ms: u64) -> Result<ProviderMetadata, String> {
        let failed = rt::lock(&FAILED).get(self).cloned();
        // If the clock was set back, the time of the failure is in the future.
        let is_recent = |at_ms| now_ms.abs_diff(at_ms) < rt::millis(FAILURE_PAUSE);
        if let Some((_, why)) = failed.filter(|(at_ms, _)| is_recent(*at_ms)) {
            return Err(why);
        }
        let (provider, method) = (self.clone(), Name::clone(method));
        let read = || async move { provider.read_alone(&method, now_ms).await };
        let published = REQUESTS.join(self.clone(), || Box::pin(read()));
        published.ok_or("too many logins at once")?.await
    }

    /// Requests what the provider publishes, and keeps the result for later logins.
    async fn read_alone(self, method: &Name, now_ms: u64) -> Result<ProviderMetadata, String> {
        let read = self.request(method).await;
        problems::LOGIN_KEYS.note(method, &read);
        match &read {
            Ok(published) => keep(&KNOWN, self, now_ms, published.clone()),
            Err(why) => {
                if self.known(now_ms).is_some() && !self.has_failed_lately(now_ms) {
                    tracing::warn!(auth_method = %method, %why,
                        "cannot read the keys of this auth method's provider; logins use the keys \
                         that it published last");
                }
                keep(&FAILED, self, now_ms, why.clone());
            }
        }
        read
    }

    async fn request(&self, method: &Name) -> Result<ProviderMetadata, String> {
        if !self.discovery {
            let keys = PublicKeys::of_json(&self.get(parse_url(&self.url)?, "").await?, method)?;
            return Ok(ProviderMetadata { keys, endpoints: Arc::default() });
        }
        let at = format!("{}/.well-known/openid-configuration", self.url.trim_end_matches('/'));
        let configuration = self.get(parse_url(&at)?, "").await?;
        let issuer = configuration["issuer"].as_str().unwrap_or_default();
        if issuer != self.url {
            // The error goes to anyone who tries to log in, so it does not name the servers.
            tracing::warn!(expected = %without_password(&self.url), %issuer,
                "login failed: the provider's issuer differs from OIDCDiscoveryURL of the auth \
                 method; set OIDCDiscoveryURL to the provider's issuer");
            return Err("issuer did not match the issuer returned by provider".to_owned());
        }
        let keys = configuration["jwks_uri"].as_str().unwrap_or_default();
        let keys = self.get(self.endpoint("jwks_uri", keys)?, "").await?;
        let endpoints = Arc::new(OidcEndpoints::of_json(&configuration));
        Ok(ProviderMetadata { keys: PublicKeys::of_json(&keys, method)?, endpoints })
    }

    /// Checks the address of an endpoint. `name` is its key in the provider's configuration.
    pub(super) fn endpoint(&self, name: &str, address: &str) -> Result<Url, String> {
        let url =
            parse_url(address).map_err(|why| format!("the provider's {name} is invalid: {why}"))?;
        // Many providers have endpoints on other hosts. Such endpoints must use HTTPS, because
        // forged keys would allow any login, and because some endpoints receive secrets.
        let is_own = parse_url(&self.url).is_ok_and(|own| own.origin() == url.origin());
        match is_own || url.scheme() == "https" {
            true => Ok(url),
            false => Err(format!("the provider's {name} must begin with https://")),
        }
    }

    /// Sends a GET to an endpoint and returns the JSON of the response. `bearer` is a token for the
    /// endpoint; empty if it needs none.
    pub(super) async fn get(&self, url: Url, bearer: &str) -> Result<Value, String> {
        get_with_redirects(url, &self.authority, bearer).await
    }

    /// Sends a form to an endpoint and returns the JSON of the response. See
    /// [`HttpClient::post_form`].
    pub(super) async fn post_form(
        &self,
        url: Url,
        fields: &[(&str, &str)],
        credentials: Option<(&str, &str)>,
    ) -> Result<Value, RequestError> {
        HttpClient::new(&url, &self.authority).await?.post_form(url, fields, credentials).await
    }
}

/// Keeps a value for a provider. If there are too many, drops the oldest one.
fn keep<T>(kept: &Mutex<ByProvider<T>>, provider: KeyProvider, now_ms: u64, value: T) {
    let mut kept = rt::lock(kept);
    if kept.len() >= PROVIDERS_MAX && !kept.contains_key(&provider) {
        let oldest = kept.iter().min_by_key(|(_, (read_ms, _))| *read_ms);
        if let Some(oldest) = oldest.map(|(provider, _)| provider.clone()) {
            kept.remove(&oldest);
        }
    }
    kept.insert(provider, (now_ms, value));
}
