//! Errors that can occur when this node's services and checks are changed.

use model::DEFAULT_NAMESPACE;
use model::text::duration::quote;

use super::store::StoreError;
use crate::definition::NoSidecarPort;

/// Why a change to this node's services and checks was refused. If Consul has the same error, the
/// text is Consul's.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// No service with this id is registered on this agent.
    #[error(
        "Unknown service ID {}. Ensure that the service ID is passed, not the service name.",
        quote(.0)
    )]
    UnknownService(String),
    /// The service with this id is not the one that the condition of a registration names.
    #[error("the service {} has changed since it was read", quote(.0))]
    Changed(String),
    /// No check with this id is registered on this agent.
    #[error(
        "Unknown check ID {}. Ensure that the check ID is passed, not the check name.",
        quote(.0)
    )]
    UnknownCheck(String),
    /// The service of a check is not registered on this agent.
    #[error("ServiceID {} does not exist", quote(.0))]
    MissingService(String),
    /// The id differs only in case from the id of a registered service or check.
    #[error(
        "{what} ID {} differs only in case from {}, which is registered on this agent; the catalog \
         cannot hold both",
        quote(.id),
        quote(.holder)
    )]
    SameId {
        /// `Service` or `Check`.
        what: &'static str,
        /// The refused id.
        id: String,
        /// The id that is already registered.
        holder: String,
    },
    /// A container asks for the id of a service or check that is not its own.
    #[error("the {what} ID {} is already in use on this node", quote(.id))]
    Taken {
        /// `service` or `check`.
        what: &'static str,
        /// The refused id.
        id: String,
    },
    /// A status was reported for a check that is not a TTL check.
    #[error("CheckID {} does not have associated TTL", quote(.0))]
    NotTtl(String),
    /// Script checks registered over HTTP are disabled.
    #[error(
        "Scripts are disabled on this agent from remote calls; to enable, configure \
         'enable_script_checks' to true"
    )]
    ScriptsDisabledRemote,
    /// Script checks from configuration files are disabled.
    #[error(
        "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or \
         'enable_local_script_checks' to true"
    )]
    ScriptsDisabled,
    /// A new name, id or address has a forbidden character.
    #[error("{0}")]
    Characters(String),
    /// Only the namespace `default` allows this.
    #[error("{0} can be registered only in the namespace \"default\"")]
    OnlyInDefault(String),
    /// The namespace has just been found missing.
    #[error("Namespace {} does not exist", quote(.0))]
    MissingNamespace(String),
    /// The agent has reached its limit of services or checks.
    #[error("this agent already has {limit} {what}, which is the maximum; deregister some first")]
    Full {
        /// `services` or `checks`.
        what: &'static str,
        /// The maximum.
        limit: usize,
    },
    /// A sidecar has no port, and the agent has none to give to it.
    #[error(transparent)]
    NoPort(#[from] NoSidecarPort),
    /// A definition in a configuration file is invalid.
    #[error("{what}: {cause}")]
    File {
        /// The kind and id of the definition.
        what: String,
        /// Why it is invalid.
        #[source]
        cause: Box<LocalError>,
    },
    /// The definitions on disk could not be read or written.
    #[error("{0}")]
    Store(#[from] StoreError),
    /// The agent is stopping.
    #[error("the agent is stopping")]
    Stopping,
}

impl LocalError {
    /// Names the namespace in an error about the definitions of files, unless it is `default`.
    pub(crate) fn in_files_of(self, namespace: &str) -> Self {
        if namespace == DEFAULT_NAMESPACE {
            return self;
        }
        Self::File { what: format!("namespace {}", quote(namespace)), cause: Box::new(self) }
    }
}
