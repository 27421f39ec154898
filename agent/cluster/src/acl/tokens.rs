//! The tokens that the agent uses: those of the configuration, and those that were set over HTTP.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use model::Name;
use model::acl::AgentTokens;
use model::row::SecretV1;
use tokio::sync::watch;

use super::file::{self, SetToken, fingerprint};

/// Name of the file with the tokens that were set over HTTP. It is in the data directory.
const FILE: &str = "acl-tokens.json";

/// A token of the agent that can be set over HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "see the fields of `AgentTokens`")]
pub enum TokenKind {
    Default,
    Agent,
    AgentRecovery,
    Replication,
    ConfigFileServiceRegistration,
    Dns,
}

impl TokenKind {
    const ALL: [Self; 6] = [
        Self::Default,
        Self::Agent,
        Self::AgentRecovery,
        Self::Replication,
        Self::ConfigFileServiceRegistration,
        Self::Dns,
    ];

    /// Returns the token with this name. Also accepts the names of older releases of Consul.
    pub fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "default" | "acl_token" => Self::Default,
            "agent" | "acl_agent_token" => Self::Agent,
            "agent_recovery" | "agent_master" | "acl_agent_master_token" => Self::AgentRecovery,
            "replication" | "acl_replication_token" => Self::Replication,
            "config_file_service_registration" => Self::ConfigFileServiceRegistration,
            "dns" | "dns_token" => Self::Dns,
            _ => return None,
        })
    }

    /// Returns the name of the token in paths, files and settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Agent => "agent",
            Self::AgentRecovery => "agent_recovery",
            Self::Replication => "replication",
            Self::ConfigFileServiceRegistration => "config_file_service_registration",
            Self::Dns => "dns",
        }
    }

    fn of(self, tokens: &mut AgentTokens) -> &mut SecretV1 {
        match self {
            Self::Default => &mut tokens.default,
            Self::Agent => &mut tokens.agent,
            Self::AgentRecovery => &mut tokens.agent_recovery,
            Self::Replication => &mut tokens.replication,
            Self::ConfigFileServiceRegistration => &mut tokens.config_file_service_registration,
            Self::Dns => &mut tokens.dns,
        }
    }
}

/// Error: a token that was set over HTTP is in use, but could not be stored on disk.
#[derive(Debug, thiserror::Error)]
#[error("the token is in use, but it could not be stored and will be lost at the next start: {0}")]
pub struct TokenError(#[from] io::Error);

/// Where the tokens that were set over HTTP are stored.
#[derive(Debug)]
pub struct TokenStorage {
    /// The agent's data directory.
    pub data_dir: PathBuf,
    /// Whether such a token stays in use when the configured one changes.
    pub outlasts_configuration: bool,
}

/// The current tokens of the agent.
///
/// A token that was set over HTTP takes precedence over the configured one, until that changes. It
/// outlasts a restart if there is a [`TokenStorage`]. An empty token that was set over HTTP replaces the
/// configured one only until the next reload or restart.
#[derive(Debug)]
pub struct TokenStore {
    current: watch::Sender<AgentTokens>,
    /// Whether there is a default token. Requests check this first, because reading `current` takes
    /// a lock.
    has_default: AtomicBool,
    sources: Mutex<TokenSources>,
    /// File for the tokens that were set over HTTP. `None` if they are not stored.
    path: Option<PathBuf>,
    /// See [`TokenStorage::outlasts_configuration`].
    outlasts_configuration: bool,
}

#[derive(Debug, Default)]
struct TokenSources {
    configured: AgentTokens,
    /// Tokens that were set over HTTP.
    set: BTreeMap<TokenKind, SetToken>,
}

impl TokenSources {
    fn combined(&self) -> AgentTokens {
        let mut tokens = self.configured.clone();
        for (kind, token) in &self.set {
            kind.of(&mut tokens).clone_from(&token.secret);
        }
        tokens
    }
}

impl TokenStore {
    /// Creates a store with the configured tokens, and with those that earlier runs have stored. Blocks
    /// the thread.
    pub fn open(configured: AgentTokens, storage: Option<TokenStorage>) -> Self {
        let outlasts_configuration = storage.as_ref().is_some_and(|it| it.outlasts_configuration);
        let path = storage.map(|it| it.data_dir.join(FILE));
        let stored = path.as_deref().map(file::read).transpose();
        // A damaged file does not prevent the start: without it, the agent can still serve its
        // node.
        let set = stored.unwrap_or_else(|error| {
            tracing::warn!(file = FILE, %error,
                "cannot read the ACL tokens that were set over HTTP: using only the tokens in the \
                 configuration; set the others again");
            None
        });
        let store = Self {
            current: watch::Sender::default(),
            has_default: AtomicBool::new(false),
            sources: Mutex::default(),
            path,
            outlasts_configuration,
        };
        rt::lock(&store.sources).set = set.unwrap_or_default();
        store.configure(configured);
        store
    }

    /// Replaces the configured tokens, after a reload. Writes to disk if that ends a stored token.
    pub fn configure(&self, mut new: AgentTokens) {
        let mut sources = rt::lock(&self.sources);
        let TokenSources { configured, set } = &mut *sources;
        // An empty token replaces the configured one only until the next reload.
        set.retain(|_, token| !token.secret.0.is_empty());

        let count = set.len();
        set.retain(|kind, token| {
            self.outlasts_configuration || token.replaces == Some(fingerprint(kind.of(&mut new)))
        });
        if set.len() < count
            && let Some(Err(error)) = self.path.as_deref().map(|path| file::write(path, set))
        {
            tracing::warn!(file = FILE, %error, "cannot remove ACL tokens that are no longer used");
        }

        for kind in TokenKind::ALL.into_iter().filter(|kind| set.contains_key(kind)) {
            if !kind.of(&mut new).0.is_empty() {
                tracing::warn!(
                    token = kind.name(),
                    "this ACL token is both configured and set over HTTP; using the one set over \
                     HTTP"
                );
            }
        }
        *configured = new;
        self.publish(&sources);
    }

    /// Sets a token, which then takes precedence over the configured one. With an empty secret, the
    /// agent has no such token. Blocks the thread while it writes to disk.
    pub fn set(&self, kind: TokenKind, secret: SecretV1) -> Result<(), TokenError> {
        let mut sources = rt::lock(&self.sources);
        let replaces = Some(fingerprint(kind.of(&mut sources.configured)));
        sources.set.insert(kind, SetToken { secret, replaces });
        self.publish(&sources);
        match &self.path {
            Some(path) => Ok(file::write(path, &sources.set)?),
            None => Ok(()),
        }
    }

    /// Returns a receiver that always has the current tokens.
    pub fn subscribe(&self) -> watch::Receiver<AgentTokens> {
        self.current.subscribe()
    }

    /// Returns the current tokens.
    pub fn current(&self) -> AgentTokens {
        self.current.borrow().clone()
    }

    /// Returns the default token, which applies to requests without a token. `None` if it is not
    /// set.
    #[inline]
    pub fn default_token(&self) -> Option<Name> {
        if !self.has_default.load(Ordering::Acquire) {
            return None;
        }
        Some(Name::clone(&self.current.borrow().default.0)).filter(|secret| !secret.is_empty())
    }

    /// Whether this is the recovery token. The time for the comparison does not depend on the
    /// number of equal characters, so clients cannot guess the token step by step.
    pub(super) fn is_recovery(&self, secret: &str) -> bool {
        let current = self.current.borrow();
        let (own, given) = (current.agent_recovery.0.as_bytes(), secret.as_bytes());
        let differences = own.iter().zip(given).fold(0, |sum, (a, b)| sum | (a ^ b));
        !own.is_empty() && own.len() == given.len() && std::hint::black_box(differences) == 0
    }

    fn publish(&self, sources: &TokenSources) {
        let tokens = sources.combined();
        let has_default = !tokens.default.0.is_empty();
        self.current.send_if_modified(|current| {
            let changed = *current != tokens;
            *current = tokens;
            changed
        });
        self.has_default.store(has_default, Ordering::Release);
    }
}
