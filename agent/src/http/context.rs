//! Dependencies of the HTTP handlers, and the permissions that routes require.

use std::sync::Arc;

use cluster::acl::Authorizer;
use cluster::appconfig::FileFollower;
use cluster::feed::ChangeFeed;
use cluster::pacing::ListPacer;
use cluster::traffic::Traffic;
use cluster::view::View;
use model::acl::{Access, Resource};
use model::backend::{Backend, BackendControl};
use model::catalog::protection::HealthyThreshold;
use model::gossip::members::Membership;
use rt::{Clock, Rng};
use tokio::sync::{mpsc, oneshot, watch};

use super::LogSource;
use crate::config::{Config, ReloadableSettings};
use crate::telemetry::Telemetry;

/// Dependencies of all handlers. A handler is a closure, so it can capture anything else that it
/// needs, such as this node's services. Routes with such handlers are passed to [`super::start`].
pub struct ApiContext {
    /// Settings that stay the same until the process ends.
    pub config: Arc<Config>,
    /// Settings that a reload can change.
    pub reloadable: watch::Receiver<Arc<ReloadableSettings>>,
    /// Sends operations to the servers.
    pub backend: Arc<dyn Backend>,
    /// Reports the statistics of the RPC client or the server.
    pub backend_control: Arc<dyn BackendControl>,
    /// The agent's cache of recent answers, which it keeps current.
    pub view: Arc<View>,
    /// Paces the clients that wait for whole lists.
    pub pacer: Arc<ListPacer>,
    /// Follows configuration files for clients that wait for changes.
    pub files: Arc<FileFollower>,
    /// Delivers every change of keys or of the catalog.
    pub feed: Arc<ChangeFeed>,
    /// The certificates of services.
    pub leaves: Arc<crate::leaves::Leaves>,
    /// Applies traffic rules.
    pub traffic: Arc<Traffic>,
    /// Gossip: members of the cluster.
    pub gossip: Arc<dyn Membership>,
    /// Commands to the whole agent.
    pub control: mpsc::Sender<AgentCommand>,
    /// Resolves tokens for endpoints that the agent answers itself.
    pub authorizer: Arc<Authorizer>,
    /// Source of the time.
    pub clock: Clock,
    /// Source of random numbers, such as the jitter of waits.
    pub rng: Rng,
    /// Metrics of the process.
    pub metrics: Arc<Telemetry>,
    /// The log of this process.
    pub log: Arc<dyn LogSource>,
}

impl ApiContext {
    /// Returns the protection threshold for services without a threshold of their own.
    pub(crate) fn protection_threshold(&self) -> HealthyThreshold {
        self.reloadable.borrow().protection_threshold
    }
}

/// A command to the whole agent. Its result is sent when the command has been carried out.
#[derive(Debug)]
pub enum AgentCommand {
    /// Leave the cluster and stop.
    Leave(oneshot::Sender<Result<(), String>>),
    /// Read the configuration again. The result lists the changed settings that need a restart.
    Reload(oneshot::Sender<Result<Vec<&'static str>, String>>),
}

/// Permission that a route requires of the caller's token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoutePermission {
    /// No permission is needed.
    Open,
    /// The server that handles the request checks the token, for each object.
    ByServer,
    /// The handler checks the token, because the permission depends on the object.
    ByHandler,
    /// `agent:read` on this node.
    AgentRead,
    /// `agent:read` on this node, or a rule for the agent `:metrics`.
    MetricsRead,
    /// `agent:write` on this node.
    AgentWrite,
    /// `operator:read`.
    OperatorRead,
    /// `operator:write`.
    OperatorWrite,
    /// `keyring:read`.
    KeyringRead,
    /// `keyring:write`.
    KeyringWrite,
    /// `node:write` on this node.
    NodeWrite,
}

impl RoutePermission {
    /// Whether the caller has a narrower permission that is enough too.
    ///
    /// `agent:read` also opens the log and the settings. The rule for metrics alone is a reserved name, and
    /// not a resource, so that every release can parse its policy. A prefix or a default policy would
    /// also match the shorter name. They do not count, because they must not overrule a denial of this node.
    pub(super) fn has_substitute(self, caller: &cluster::acl::Caller) -> bool {
        let reads = |name| caller.allows(Resource::Agent, Access::Read, name);
        matches!(self, Self::MetricsRead) && reads(":metrics") && !reads(":metric")
    }

    /// Returns the access that the agent must check before it runs the handler. `node` is the name
    /// of this node. Returns `None` if no permission is needed, or if the handler or the servers
    /// check it.
    pub(crate) fn access(self, node: &str) -> Option<(Resource, Access, Option<&str>)> {
        Some(match self {
            RoutePermission::Open | RoutePermission::ByServer | RoutePermission::ByHandler => {
                return None;
            }
            RoutePermission::AgentRead | RoutePermission::MetricsRead => {
                (Resource::Agent, Access::Read, Some(node))
            }
            RoutePermission::AgentWrite => (Resource::Agent, Access::Write, Some(node)),
            RoutePermission::OperatorRead => (Resource::Operator, Access::Read, None),
            RoutePermission::OperatorWrite => (Resource::Operator, Access::Write, None),
            RoutePermission::KeyringRead => (Resource::Keyring, Access::Read, None),
            RoutePermission::KeyringWrite => (Resource::Keyring, Access::Write, None),
            RoutePermission::NodeWrite => (Resource::Node, Access::Write, Some(node)),
        })
    }
}
