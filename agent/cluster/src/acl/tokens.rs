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

use super::file;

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

/// The current tokens of the agent.
///
/// A token that was set over HTTP takes precedence over the configured one. If such tokens are
/// stored on disk, they keep this precedence after reloads and restarts. Otherwise, the configured
/// token applies again after a restart, or after a reload that changes the configured token. An
/// empty token that was set over HTTP replaces the configured one only until the next reload or
/// restart.
#[derive(Debug)]
pub struct TokenStore {
    current: watch::Sender<AgentTokens>,
    /// Whether there is a default token. Requests check this first, because reading `current` takes
    /// a lock.
    has_default: AtomicBool,
    sources: Mutex<TokenSources>,
    /// File for the tokens that were set over HTTP. `None` if they are not stored.
    path: Option<PathBuf>,
}

#[derive(Debug, Default)]
struct TokenSources {
    configured: AgentTokens,
    /// Tokens that were set over HTTP.
    set: BTreeMap<TokenKind, SecretV1>,
}

impl TokenSources {
    fn combined(&self) -> AgentTokens {
        let mut tokens = self.configured.clone();
        for (kind, secret) in &self.set {
            kind.of(&mut tokens).clone_from(secret);
        }
        tokens
    }
}

impl TokenStore {
    /// Creates a store with the configured tokens, and with those that earlier runs have stored in
    /// `data_dir`. `data_dir` is `None` if tokens that are set over HTTP are not stored. Blocks the
    /// thread.
    pub fn open(configured: AgentTokens, data_dir: Option<PathBuf>) -> Self {
        let path = data_dir.map(|folder| folder.join(FILE));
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
        };
        rt::lock(&store.sources).set = set.unwrap_or_default();
        store.configure(configured);
        store
    }

    /// Replaces the configured tokens, after a reload.
    pub fn configure(&self, mut new: AgentTokens) {
        let mut sources = rt::lock(&self.sources);
        let TokenSources { configured, set } = &mut *sources;
        // An empty token replaces the configured one only until the next reload.
        set.retain(|_, secret| !secret.0.is_empty());
        if self.path.is_none() {
            set.retain(|kind, _| kind.of(&mut new) == kind.of(configured));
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
        sources.set.insert(kind, secret);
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
