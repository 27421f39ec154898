//! A registered service and a registered check.

use std::sync::Arc;

use model::Name;
use model::row::{CheckV1, ServiceV1, Status};
use tokio::time::Instant;

use super::status::ttl::TtlCheck;
use crate::definition::{CheckDefinition, ContainerId};

/// The origin of a definition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefinitionSource {
    /// A configuration file. The definition is kept only in memory. At start and at reload, it
    /// replaces a stored definition with the same id.
    File,
    /// A client over HTTP. The definition is stored on disk before the response is sent.
    Api,
    /// A container. The definition is stored on disk, but nothing waits for that.
    Container(ContainerId),
}

/// A registered service.
#[derive(Debug, Clone)]
pub(crate) struct ServiceEntry {
    pub(crate) row: Arc<ServiceV1>,
    pub(crate) token: String,
    pub(crate) source: DefinitionSource,
    /// True if the service was registered as the sidecar of another one, and is removed with it.
    pub(crate) is_sidecar: bool,
    /// When the service was first registered on this agent, or restored at its start.
    pub(crate) added: Instant,
    /// True if the servers have refused the last write of the service because of its token.
    pub(crate) is_denied: bool,
    /// True while the service is withheld from the catalog, because its namespace is not certain.
    pub(crate) awaits_home: bool,
    /// True while the catalog must lack the service, see [`super::dormancy`].
    pub(crate) is_dormant: bool,
    /// True if a dormant service has returned with its namespace, and its checks have not passed since.
    pub(crate) awaits_pass: bool,
    /// The tags of the definition. With `enable_tag_override`, the row has those of the catalog.
    pub(crate) defined_tags: Vec<Name>,
}

/// A registered check.
#[derive(Debug, Clone)]
pub(crate) struct CheckEntry {
    pub(crate) definition: Arc<CheckDefinition>,
    /// The row of the definition, with the current status and output of the check.
    pub(crate) row: Arc<CheckV1>,
    pub(crate) source: DefinitionSource,
    /// Number of the registration. A new registration of the check gets a new number, so that
    /// results of an earlier registration can be ignored.
    pub(crate) generation: u64,
    pub(crate) ttl: Option<TtlCheck>,
    /// When the check became critical; `None` while it is not.
    pub(crate) critical_since: Option<Instant>,
    /// Time at which a changed output is sent to the catalog if the status stays the same. If the
    /// check is written earlier for another reason, that write includes the output.
    pub(crate) deferred: Option<Instant>,
    /// True while a new check is withheld from the catalog: until its first result, or until the
    /// time in `deferred`.
    pub(crate) withheld: bool,
    /// True if the status was restored when the agent started, and no client has reported a new
    /// status since.
    pub(crate) restored: bool,
    /// True if the check does not run, because script checks were disabled after a client had
    /// registered it.
    pub(crate) forbidden: bool,
    /// True until a new or changed check has its first result, which the catalog gets at once.
    pub(crate) awaits_result: bool,
    /// True while the status is that of another probe, which this check had before.
    pub(crate) has_new_target: bool,
}

impl CheckEntry {
    /// Returns whether a new registration equals this one, so that the check can continue to run as
    /// before. Always false for a TTL check, because each registration restarts its timer.
    pub(super) fn equals(&self, definition: &CheckDefinition, source: DefinitionSource) -> bool {
        self.ttl.is_none() && self.source == source && *self.definition == *definition
    }
}

/// A registered check, as passed to the task that runs the checks.
#[derive(Debug, Clone)]
pub(crate) struct CheckJob {
    pub(crate) generation: u64,
    pub(crate) definition: Arc<CheckDefinition>,
    pub(crate) source: DefinitionSource,
    /// When a TTL check expires; `None` for other checks.
    pub(crate) deadline: Option<Instant>,
    pub(crate) status: Status,
    /// See [`CheckEntry::restored`].
    pub(crate) restored: bool,
    /// See [`CheckEntry::has_new_target`].
    pub(crate) has_new_target: bool,
}
