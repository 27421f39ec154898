//! The settings of an auth method of type `oidc`, and the requests to its provider.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::text::duration::quote;
use reqwest::Url;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::pending::PendingLogin;
use crate::acl::login::attributes::LoginAttributes;
use crate::acl::login::claims;
use crate::acl::login::provider::{KeyProvider, OidcEndpoints};
use crate::acl::login::settings::AuthMethodSettings;
use crate::acl::login::token_rules::TokenRules;

/// Settings without which a method is refused.
const REQUIRED: [&str; 4] =
    ["OIDCDiscoveryURL", "OIDCClientID", "OIDCClientSecret", "AllowedRedirectURIs"];
/// Settings that only the type `jwt` has.
const OF_JWT: [&str; 4] = ["JWKSURL", "JWKSCACert", "JWTValidationPubKeys", "BoundIssuer"];

pub(crate) struct OidcMethod {
    provider: KeyProvider,
    rules: TokenRules,
    /// The id with which Muster is registered at the provider.
    client_id: String,
    client_secret: String,
    scopes: Vec<String>,
    acr_values: Vec<String>,
    /// Addresses to which the provider may send users back.
    redirect_uris: Vec<String>,
    /// Whether to use PKCE (RFC 7636).
    uses_pkce: bool,
}

impl OidcMethod {
    pub(crate) fn parse(config: &str) -> Result<Self, String> {
        let mut settings = AuthMethodSettings::parse(config)?;
        if let Some(missing) = REQUIRED.iter().find(|key| !settings.is_set(key)) {
            return Err(format!("'{missing}' must be set for type \"oidc\""));
        }
        settings.refuse(&OF_JWT, "oidc")?;
        let method = Self {
            provider: KeyProvider {
                url: settings.text("OIDCDiscoveryURL")?,
                authority: settings.text("OIDCDiscoveryCACert")?,
                discovery: true,
            },
            rules: TokenRules::parse(&mut settings, true)?,
            client_id: settings.text("OIDCClientID")?,
            client_secret: settings.text("OIDCClientSecret")?,
            scopes: settings.texts("OIDCScopes")?,
            acr_values: settings.texts("OIDCACRValues")?,
            redirect_uris: settings.texts("AllowedRedirectURIs")?,
            uses_pkce: settings.flag_or("OIDCClientUsePKCE", true)?,
        };
        // Accept this setting, but ignore it: the log would contain personal data and tokens.
        settings.flag("VerboseOIDCLogging")?;
        settings.finish()?;
        method.provider.check("OIDCDiscoveryURL", "OIDCDiscoveryCACert")?;
        let invalid = method.redirect_uris.iter().find(|address| Url::parse(address).is_err());
        match invalid {
            Some(address) => Err(format!("Invalid AllowedRedirectURIs provided: [{address}]")),
            None => Ok(method),
        }
    }

    /// Returns the attributes of an imaginary login, with which new binding rules are checked.
    pub(crate) fn sample(&self) -> LoginAttributes {
        self.rules.sample()
    }

    /// Checks that the provider may send a user to this address.
    pub(super) fn check_redirect(&self, address: &str) -> Result<(), String> {
        if address.is_empty() {
            return Err("missing redirect_uri".to_owned());
        }
        let wanted = comparable(address);
        match self.redirect_uris.iter().any(|allowed| comparable(allowed) == wanted) {
            true => Ok(()),
            false => Err(format!("unauthorized redirect_uri: {address}")),
        }
    }

    /// Returns the address at which the user logs in. `state` identifies the login.
    pub(super) async fn login_url(
        &self,
        state: &str,
        login: &PendingLogin,
        now_ms: u64,
    ) -> Result<String, String> {
        let endpoints = self.provider.endpoints(&login.method, now_ms).await?;
        let mut url = self.provider.endpoint("authorization_endpoint", &endpoints.authorization)?;
        let mut scopes = vec!["openid"];
        scopes.extend(self.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid"));
        url.query_pairs_mut()
            .append_pair("client_id", &self.client_id)
            .append_pair("nonce", &login.nonce.0)
            .append_pair("redirect_uri", &login.redirect_uri)
            .append_pair("response_type", "code")
            .append_pair("scope", &scopes.join(" "))
            .append_pair("state", state);
        if !self.acr_values.is_empty() {
            url.query_pairs_mut().append_pair("acr_values", &self.acr_values.join(" "));
        }
        if self.uses_pkce {
            let hash = Sha256::digest(login.verifier.0.as_bytes());
            url.query_pairs_mut()
                .append_pair("code_challenge", &URL_SAFE_NO_PAD.encode(hash))
                .append_pair("code_challenge_method", "S256");
        }
        Ok(url.into())
    }

    /// Returns what the provider says about the user who came back with this code.
    pub(super) async fn attributes(
        &self,
        login: &PendingLogin,
        code: &str,
        now_ms: u64,
    ) -> Result<LoginAttributes, String> {
        let failed =
            |why: String| format!("Provider login failed: Error exchanging oidc code: {why}");
        let endpoints = self.provider.endpoints(&login.method, now_ms).await.map_err(failed)?;
        let tokens = self.exchange(&endpoints, login, code).await.map_err(failed)?;
        let claims = self.claims(&endpoints, &tokens, login, now_ms).await;
        let attributes = claims.and_then(|claims| {
            let attributes = self.rules.attributes(&claims)?;
            Ok(match (claims["iss"].as_str(), claims["sub"].as_str()) {
                (Some(issuer), Some(subject)) => attributes.identified_as(issuer, subject),
                _ => attributes,
            })
        });
        attributes.map_err(|why| format!("Token verification failed: {why}"))
    }

    /// Returns the claims of the ID token. If necessary, adds claims from the userinfo endpoint.
    async fn claims(
        &self,
        endpoints: &OidcEndpoints,
        tokens: &Value,
        login: &PendingLogin,
        now_ms: u64,
    ) -> Result<Value, String> {
        let mut claims = self.verify(&tokens["id_token"], login, now_ms).await?;
        if self.rules.misses_claims(&claims) && !endpoints.userinfo.is_empty() {
            // As in Consul, the login continues if this fails.
            if let Err(why) = self.add_userinfo(&mut claims, endpoints, tokens).await {
                tracing::warn!(auth_method = %login.method, %why,
                    "login: cannot read further claims from the provider's userinfo endpoint; \
                     continuing without them");
            }
        }
        Ok(claims)
    }

    /// Exchanges the code for tokens (OpenID Connect Core 1.0, section 3.1.3).
    async fn exchange(
        &self,
        endpoints: &OidcEndpoints,
        login: &PendingLogin,
        code: &str,
    ) -> Result<Value, String> {
        let url = self.provider.endpoint("token_endpoint", &endpoints.token)?;
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &*login.redirect_uri),
        ];
        if self.uses_pkce {
            fields.push(("code_verifier", &*login.verifier.0));
        }
        let (id, secret) = (self.client_id.as_str(), self.client_secret.as_str());
        let with_secret = [&fields[..], &[("client_id", id), ("client_secret", secret)]].concat();
        let post = async |is_in_body: bool| match is_in_body {
            true => self.provider.post_form(url.clone(), &with_secret, None).await,
            false => self.provider.post_form(url.clone(), &fields, Some((id, secret))).await,
        };

        // The provider lists what it supports, but may allow this client only one of the two methods.
        match post(endpoints.wants_secret_in_body).await {
            Err(error) if error.refuses_client => Ok(post(!endpoints.wants_secret_in_body).await?),
            result => Ok(result?),
        }
    }

    /// Verifies an ID token (OpenID Connect Core 1.0, section 3.1.3.7), and returns its claims.
    async fn verify(
        &self,
        token: &Value,
        login: &PendingLogin,
        now_ms: u64,
    ) -> Result<Value, String> {
        let token = token.as_str().ok_or("No id_token found in response.")?;
        let token = self.rules.token(token)?;
        let claims = self.provider.verify(&login.method, &token, now_ms).await?;
        let audiences = claims::audiences(&claims["aud"]);
        if !audiences.contains(&self.client_id.as_str()) {
            let found: Vec<String> = audiences.into_iter().map(quote).collect();
            return Err(format!(
                "error validating signature: oidc: expected audience {} got [{}]",
                quote(&self.client_id),
                found.join(" ")
            ));
        }
        // The token may have been issued to another client, although it lists our client as an
        // audience.
        let party = &claims["azp"];
        let may_lack_party = party.is_null() && audiences.len() == 1;
        if !may_lack_party && party.as_str() != Some(self.client_id.as_str()) {
            return Err("the authorized party of the ID token (azp) is another client".to_owned());
        }
        self.rules.check(&claims, now_ms)?;
        if claims["nonce"].as_str() != Some(&*login.nonce.0) {
            return Err("Invalid ID token nonce.".to_owned());
        }
        Ok(claims)
    }

    /// Adds the claims that the ID token lacks (OpenID Connect Core 1.0, section 5.3).
    async fn add_userinfo(
        &self,
        claims: &mut Value,
        endpoints: &OidcEndpoints,
        tokens: &Value,
    ) -> Result<(), String> {
        let url = self.provider.endpoint("userinfo_endpoint", &endpoints.userinfo)?;
        let bearer = tokens["access_token"].as_str().ok_or("there is no access token")?;
        let info = self.provider.get(url, bearer).await?;
        if !info["sub"].is_string() || info["sub"] != claims["sub"] {
            return Err("the response is about another user".to_owned());
        }
        if let (Value::Object(claims), Value::Object(info)) = (claims, info) {
            for (name, value) in info {
                claims.entry(name).or_insert(value);
            }
        }
        Ok(())
    }
}

/// Returns an address in a form in which it can be compared. Removes the port of a loopback address,
/// because programs may listen on any free port (RFC 8252, section 7.3).
///
/// Everything else must be written as in the settings. Other spellings of the same address can be
/// megabytes long, and the provider could understand them differently.
fn comparable(address: &str) -> String {
    without_loopback_port(address).unwrap_or_else(|| address.to_owned())
}

/// Removes the port of a loopback address. Returns `None` if the address has no port or is not a
/// loopback address.
fn without_loopback_port(address: &str) -> Option<String> {
    let (scheme, rest) = address.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (host, port) = authority.rsplit_once(':')?;
    let is_loopback = matches!(host, "localhost" | "127.0.0.1" | "[::1]");
    let is_port = (1..=5).contains(&port.len()) && port.bytes().all(|c| c.is_ascii_digit());
    (is_loopback && is_port).then(|| format!("{scheme}://{host}{path}"))
}
