//! Settings of the Vault from which templates get secrets.

use std::time::Duration;

use model::row::SecretV1;
use tls::ClientTls;
use url::Url;

/// The block `vault`, completed by the variables `VAULT_*`.
#[derive(Debug)]
pub struct VaultClientSettings {
    /// The server. The scheme is `https`, `http` or `unix`.
    pub address: Url,
    /// Vault's namespace; empty for none.
    pub namespace: String,
    /// The header `User-Agent`.
    pub user_agent: String,
    /// Authorities, and the certificate to show.
    pub tls: ClientTls,
    /// Whether every certificate of the server is accepted.
    pub skips_verification: bool,
    /// The token, or what is exchanged for one.
    pub credential: VaultCredential,
    /// How the credential becomes a token.
    pub login: VaultLogin,
    /// Whether the token is renewed.
    pub renews_token: bool,
    /// When secrets are requested again.
    pub timing: VaultTiming,
    /// The variables that tell commands how to reach this Vault. The token is not among them.
    pub variables: Vec<(&'static str, String)>,
}

/// The origin of the text with which the agent authenticates.
#[derive(Debug)]
pub enum VaultCredential {
    /// The text itself. It is empty if a proxy adds the token.
    Text(SecretV1),
    /// The path of a file, whose content can change.
    File(String),
}

/// The way from a [`VaultCredential`] to a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VaultLogin {
    /// The credential is the token.
    Direct,
    /// The credential wraps the token, and works only once.
    Unwrap,
    /// The credential is the JWT of a service account.
    Kubernetes {
        /// Path of the auth method, below `auth/`.
        mount: String,
        /// The role to log in with.
        role: String,
    },
}

/// The times of requests to Vault.
#[derive(Debug, Clone, Copy)]
pub struct VaultTiming {
    /// The lifetime of a secret that has none of its own.
    pub default_lease: Duration,
    /// The part of its lifetime after which a secret that cannot be renewed is replaced; below 1.
    pub threshold: f64,
    /// Pause after a failure. It doubles with each further one.
    pub retry_min: Duration,
    /// The longest such pause.
    pub retry_max: Duration,
}

impl Default for VaultTiming {
    fn default() -> Self {
        Self {
            default_lease: Duration::from_secs(300),
            threshold: 0.9,
            retry_min: Duration::from_millis(250),
            retry_max: Duration::from_secs(60),
        }
    }
}
