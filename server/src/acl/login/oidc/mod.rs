//! Logins at an OpenID Connect provider (Consul API docs, /v1/acl/oidc).
//!
//! 1. The client asks for the address at which the user logs in. The server remembers the login.
//! 2. The provider sends the user's browser back to the client, with a code.
//! 3. The client sends the code to the server. The server exchanges it at the provider for an ID
//!    token, which is a JSON Web Token with claims about the user. Then the server creates an ACL
//!    token.
//!
//! | module | purpose |
//! |---|---|
//! | `method` | the auth method `oidc`: its settings, and the requests to its provider |
//! | `pending` | the logins that have begun |

mod method;
mod pending;
#[cfg(test)]
mod tests;

use std::sync::Mutex;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::Name;
use model::acl::{OidcCallback, OidcStart};
use model::row::{AclAuthMethodV1, NameMap, SecretV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use rt::{Clock, Rate, RateLimit, Rng};
use tokio::time::timeout;

pub(super) use self::method::OidcMethod;
pub(crate) use self::pending::LoginClient;
use self::pending::{PendingLogin, PendingLogins};
use super::LoginAttributes;
use crate::acl::rejected;

/// Maximum time for all requests that one step sends to the provider. Agents wait a few seconds
/// longer, so that they receive the error.
const PROVIDER_MAX: Duration = Duration::from_secs(15);
/// Maximum size of the data that a client can store in a pending login, in bytes.
const CLIENT_BYTES_MAX: usize = 4 << 10;
/// Maximum number of entries of `Meta` in a pending login. An entry needs more than 100 bytes of
/// memory, even if its texts are short.
const META_MAX: usize = 64;

/// Maximum rate at which codes are sent to providers. Anyone can begin a login and end it with an
/// invalid code, and a provider may lock Muster out after many invalid codes.
const CODES: Rate = Rate { per_second: 10.0, burst: 50.0 };

/// The logins that this server has begun as the leader. They are lost when another server becomes
/// the leader, and their users must begin again.
pub(crate) struct OidcLogins {
    pending: Mutex<PendingLogins>,
    codes: RateLimit,
}

impl Default for OidcLogins {
    fn default() -> Self {
        Self { pending: Mutex::default(), codes: RateLimit::new(CODES) }
    }
}

impl OidcLogins {
    /// Begins a login. Returns the address that the user must open in a browser.
    pub(crate) async fn begin(
        &self,
        method: &AclAuthMethodV1,
        start: &OidcStart,
        client: LoginClient,
        rng: &Rng,
        now_ms: u64,
    ) -> Result<SecretV1, RpcError> {
        let oidc = parse(method)?;
        oidc.check_redirect(&start.redirect_uri).map_err(rejected)?;
        let meta: usize = start.meta.iter().map(|(key, value)| key.len() + value.len()).sum();
        if start.client_nonce.0.len() + meta > CLIENT_BYTES_MAX {
            let text = format!("ClientNonce and Meta have more than {CLIENT_BYTES_MAX} bytes");
            return Err(rejected(text));
        }
        if start.meta.len() > META_MAX {
            return Err(rejected(format!("Meta has more than {META_MAX} entries")));
        }
        let random = || Name::from(URL_SAFE_NO_PAD.encode([rng.bytes16(), rng.bytes16()].concat()));
        let state = random();
        let login = PendingLogin {
            method: Name::clone(&method.name),
            redirect_uri: Name::clone(&start.redirect_uri),
            nonce: SecretV1(random()),
            verifier: SecretV1(random()),
            client_nonce: start.client_nonce.clone(),
            meta: start.meta.clone(),
        };
        let url = in_time(oidc.login_url(&state, &login, now_ms)).await;
        let url = url.map_err(|why| rejected(format!("Error while generating AuthURL: {why}")))?;
        rt::lock(&self.pending).add(state, login, client, now_ms);
        Ok(SecretV1(url.into()))
    }

    /// Ends a login. Returns what is known about the user, and the data for the description of the
    /// token.
    pub(crate) async fn finish(
        &self,
        method: &AclAuthMethodV1,
        callback: &OidcCallback,
        clock: &Clock,
    ) -> Result<(LoginAttributes, NameMap), RpcError> {
        let oidc = parse(method)?;
        let failed = |why| rejected(format!("Provider login failed: {why}"));
        if callback.code.0.is_empty() {
            return Err(failed("OAuth code parameter not provided"));
        }
        let login = self.take(&callback.state.0, clock)?;
        let login = login.filter(|login| login.method == method.name);
        let mut login = login.ok_or_else(|| failed("Expired or missing OAuth state."))?;
        if login.client_nonce != callback.client_nonce {
            return Err(failed("ClientNonce differs from the one at the beginning of the login"));
        }
        let attributes = oidc.attributes(&login, &callback.code.0, clock.wall_ms());
        let attributes = in_time(attributes).await;
        let attributes = attributes.map_err(rejected)?.of(&method.name);
        login.meta.extend(callback.meta.clone());
        Ok((attributes, login.meta))
    }

    /// Removes a pending login and returns it, so that the caller can send the code to the
    /// provider. If this would exceed the rate [`CODES`], returns an error instead. In that case,
    /// the login stays pending, and the request is tried again after a pause.
    fn take(&self, state: &str, clock: &Clock) -> Result<Option<PendingLogin>, RpcError> {
        let mut pending = rt::lock(&self.pending);
        if pending.contains(state) && !self.codes.admit(clock) {
            return Err(RpcError::leader_limited());
        }
        Ok(pending.take(state, clock.wall_ms()))
    }
}

fn parse(method: &AclAuthMethodV1) -> Result<OidcMethod, RpcError> {
    if &*method.kind != "oidc" {
        let (name, kind) = (quote(&method.name), quote(&method.kind));
        return Err(rejected(format!("auth method {name} has the type {kind}, not \"oidc\"")));
    }
    OidcMethod::parse(&method.config.0).map_err(rejected)
}

/// Limits the time for the requests of one step.
async fn in_time<T>(step: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let done = timeout(PROVIDER_MAX, step).await;
    done.unwrap_or_else(|_| Err("the provider did not respond in time".to_owned()))
}
