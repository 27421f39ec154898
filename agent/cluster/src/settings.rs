//! The settings of an agent that concern its access to the servers.

use std::path::PathBuf;
use std::time::Duration;

use model::Name;
use model::acl::DownPolicy;

/// Time between two checks of a token on a server, where a check needs no network.
const SERVER_RECHECK: Duration = Duration::from_secs(1);

/// Shortest time between two checks of a token, however short `acl.token_ttl` is.
const RECHECK_MIN: Duration = Duration::from_millis(250);

/// Settings for permissions and for answers during an outage. They cannot change while the process
/// runs.
#[derive(Debug, Clone)]
pub struct ClusterSettings {
    /// Name of the node.
    pub node_name: String,
    /// Name of the datacenter, in lower case.
    pub datacenter: Name,
    /// Whether instances of other datacenters are called at their addresses for the WAN.
    pub translate_wan_addrs: bool,
    /// Whether this process also runs a server.
    pub server: bool,
    /// Data directory; `None` if the agent stores nothing on disk.
    pub data_dir: Option<PathBuf>,
    /// Maximum age of the stored answers that a client agent returns while no server can be
    /// reached. 0 if the agent stores none.
    pub last_known_good_max_age: Duration,
    /// The answers that a client agent stores for the time in which no server can be reached.
    pub last_known: LastKnownSettings,
    /// Settings of access control.
    pub acl: AclSettings,
}

impl ClusterSettings {
    /// Returns the time between two checks of a token whose clients wait for changes.
    pub(crate) fn token_recheck_interval(&self) -> Duration {
        match self.server {
            true => SERVER_RECHECK,
            // The last third of the time is left for reading the rows again.
            false => (self.acl.token_ttl / 3 * 2).max(RECHECK_MIN),
        }
    }
}

/// The answers that a client agent stores for the time in which no server can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastKnownSettings {
    /// Limits for the answers about services and nodes.
    pub discovery: AnswerLimits,
    /// Limits for configuration files, and for the keys that templates read.
    pub configuration: AnswerLimits,
    /// Whether the contents of secret files are written to disk.
    pub cache_secrets: bool,
}

/// Limits for one kind of stored answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AnswerLimits {
    /// Maximum number of answers.
    pub answers: usize,
    /// Maximum size of all answers on disk together, in bytes.
    pub bytes: usize,
}

impl Default for LastKnownSettings {
    fn default() -> Self {
        Self {
            discovery: AnswerLimits { answers: 4_096, bytes: 32 << 20 },
            configuration: AnswerLimits { answers: 16_384, bytes: 64 << 20 },
            cache_secrets: false,
        }
    }
}

/// Settings of access control that concern all agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AclSettings {
    /// Whether requests need permissions.
    pub enabled: bool,
    /// Whether everything without a rule is allowed (`default_policy`). Client agents apply this
    /// themselves only while no server responds. All agents report it to clients.
    pub default_allow: bool,
    /// How a client agent decides about tokens while no server responds.
    pub down_policy: DownPolicy,
    /// How long a client agent uses what it knows about a token before it asks the servers again.
    pub token_ttl: Duration,
    /// The setting `enable_token_persistence`. Tokens that were set over HTTP are stored on disk unless it
    /// is false. If it is true, they also outlast changes of the configured ones.
    pub persist_tokens: Option<bool>,
    /// Whether taking quota needs `service:write`.
    pub strict_service_permissions: bool,
}

impl Default for AclSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            default_allow: true,
            down_policy: DownPolicy::ExtendCache,
            token_ttl: Duration::from_secs(30),
            persist_tokens: None,
            strict_service_permissions: true,
        }
    }
}
