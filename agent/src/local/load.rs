//! Creates the registries of a node at its start, and what they share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::DEFAULT_NAMESPACE;
use rt::{Clock, Rng, Tasks};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::merge::namespaces_in_files;
use super::node::NodeTemplate;
use super::state::{LocalSettings, LocalState};
use super::store::{self, RegistrationStore};
use super::{LocalError, LocalRegistry};
use crate::config::CheckTls;
use crate::config::Config;
use crate::definition::SidecarPorts;

/// The queue of the clients that wait for a push to the catalog.
pub(crate) type SyncWaiters = mpsc::Receiver<oneshot::Sender<()>>;

/// A registry whose tasks have not started yet.
pub(crate) type NewRegistry = (Arc<LocalRegistry>, SyncWaiters);

/// What the registries of all namespaces have in common.
#[derive(Debug)]
pub(super) struct NodeContext {
    pub(super) store: Option<RegistrationStore>,
    pub(super) changed: watch::Sender<u64>,
    /// Number of [`SyncPause`](super::SyncPause) guards.
    pub(super) paused: watch::Sender<usize>,
    /// Number of the attempts at a full comparison in `default`.
    pub(super) comparisons: watch::Sender<u64>,
    /// Notified when the leader refuses a change for lack of disk space.
    pub(super) catalog_full: Notify,
    pub(super) clock: Clock,
    pub(super) rng: Rng,
    pub(super) hold: Duration,
    pub(super) node_id: model::NodeId,
    pub(super) has_acls: bool,
    pub(super) enable_script_checks: bool,
    pub(super) enable_local_script_checks: bool,
    pub(super) sidecar_ports: SidecarPorts,
    pub(super) template: NodeTemplate,
    pub(super) check_tls: Mutex<Arc<CheckTls>>,
}

/// Loads the stored definitions and those of the configuration files. Returns the registry of `default`,
/// and those of the other namespaces that have any.
pub(crate) async fn load(
    config: &Config,
    clock: Clock,
    rng: Rng,
    tasks: &Tasks,
) -> Result<(NewRegistry, Vec<NewRegistry>), LocalError> {
    let (store, mut stored) = match &config.data_dir {
        None => (None, BTreeMap::new()),
        Some(folder) => {
            let (open, stored) = store::open(folder.join("local.redb")).await?;
            (Some(open.start(tasks)), stored)
        }
    };
    let shared = Arc::new(NodeContext {
        store,
        changed: watch::Sender::new(0),
        paused: watch::Sender::new(0),
        comparisons: watch::Sender::new(0),
        catalog_full: Notify::new(),
        clock,
        rng,
        hold: config.rpc_hold_timeout,
        node_id: config.node_id,
        has_acls: config.acl.enabled,
        enable_script_checks: config.enable_script_checks,
        enable_local_script_checks: config.enable_local_script_checks,
        sidecar_ports: config.sidecar_ports.clone(),
        template: NodeTemplate::of(config),
        check_tls: Mutex::new(Arc::clone(&config.reloadable.check_tls)),
    });

    let rules = LocalSettings {
        server: config.server,
        check_update_interval: config.check_update_interval,
        output_bytes_max: config.check_output_bytes_max,
        discard_output: config.reloadable.discard_check_output,
    };
    let mut state = LocalState::new(shared.template.row(&config.reloadable), rules);
    state.tokens = config.reloadable.tokens.clone();
    let (default, waiters) = LocalRegistry::new(DEFAULT_NAMESPACE.into(), state, shared);
    default.fill(config, stored.remove(DEFAULT_NAMESPACE).unwrap_or_default())?;

    for namespace in namespaces_in_files(&config.reloadable) {
        stored.entry(namespace).or_default();
    }
    let mut others = Vec::new();
    for (namespace, contents) in stored {
        let (registry, waiters) = default.sibling(&namespace);
        registry.fill(config, contents).map_err(|error| error.in_files_of(&namespace))?;
        others.push((registry, waiters));
    }
    Ok(((default, waiters), others))
}
