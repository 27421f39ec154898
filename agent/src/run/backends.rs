//! The wrappers around an agent's backend, and which part of the agent uses which.

use std::sync::Arc;

use cluster::acl::RestoreGuard;
use cluster::contact::Contact;
use cluster::{DeltaBackend, IndexCheckBackend, LimitedBackend};
use model::backend::Backend;

use super::AgentDependencies;
use crate::config::Config;
use crate::token_backend::TokenBackend;

/// The backends of an agent. All lead to the same servers, through different wrappers.
pub(super) struct AgentBackends {
    /// The backend that only checks indexes, for the agent's background work: the outage policy,
    /// permissions, traffic rules, subscribers of files, remote execution and coordinates.
    pub(super) plain: Arc<dyn Backend>,
    /// For this node's services and checks, and the peer driver. It has the guard, but no limits.
    pub(super) for_node: Arc<dyn Backend>,
    /// For HTTP, the adapters, the view, feeds, leases and certificates of services. It has the guard
    /// and the limits, and receives lists as deltas.
    pub(super) for_clients: Arc<dyn Backend>,
    /// For the authorizer. It is like `for_clients`, but also works without a certificate.
    pub(super) for_tokens: Arc<dyn Backend>,
    /// For the authorizer's own contact, if the agent gets its certificate from the servers. It is
    /// `for_tokens` without the guard.
    pub(super) for_token_contact: Option<Arc<dyn Backend>>,
    /// The wrapper with the limits for clients, which a reload changes.
    pub(super) limited: Arc<LimitedBackend>,
    /// The guard against servers that wait for a restore. It applies only on client agents.
    pub(super) guard: RestoreGuard,
}

impl AgentBackends {
    pub(super) fn new(config: &Config, outside: &AgentDependencies, contact: &Contact) -> Self {
        let AgentDependencies { backend, certificate_pool, gossip, clock, rng, .. } = outside;

        let plain: Arc<dyn Backend> =
            IndexCheckBackend::new(Arc::clone(backend), contact.clone(), rng.clone());
        let with_deltas = DeltaBackend::new(Arc::clone(&plain), clock.clone(), rng.clone());
        let limited = LimitedBackend::new(with_deltas, config.reloadable.rpc_limits, clock.clone());
        let regular = Arc::clone(&limited) as Arc<dyn Backend>;
        let for_token_contact = certificate_pool.clone().map(|pool| {
            let regular = Arc::clone(&regular);
            let gossip = Arc::clone(gossip) as _;
            Arc::new(TokenBackend { regular, pool, gossip, rng: rng.clone() }) as Arc<dyn Backend>
        });

        let guard = RestoreGuard::default();
        let guarded = |backend: &Arc<dyn Backend>| {
            let backend = Arc::clone(backend);
            if config.server { backend } else { guard.around(backend) }
        };

        Self {
            for_node: guarded(&plain),
            for_clients: guarded(&regular),
            for_tokens: guarded(for_token_contact.as_ref().unwrap_or(&regular)),
            for_token_contact,
            plain,
            limited,
            guard,
        }
    }
}
