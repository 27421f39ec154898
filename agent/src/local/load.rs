//! Creates the registries of a node at its start, and what they share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::namespace::NamespaceDeletion;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};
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

/// The registries of a node at its start.
pub(crate) struct LoadedRegistries {
    pub(crate) default: NewRegistry,
    /// Those of the other namespaces that have any definition.
    pub(crate) others: Vec<NewRegistry>,
    pub(crate) dormant: BTreeMap<DormantKey, Arc<LocalRegistry>>,
}

/// Identifies the services that one deletion of a namespace has left. Those of earlier deletions sort first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DormantKey {
    pub(crate) deletion: NamespaceDeletion,
    pub(crate) namespace: Name,
}

impl DormantKey {
    /// Returns the name under which the file has these services. No namespace can have it.
    pub(super) fn stored_name(&self) -> Name {
        format!("{}@{}@{}", self.namespace, self.deletion.created.0, self.deletion.wall_ms).into()
    }

    fn of_stored_name(name: &str) -> Option<Self> {
        let (namespace, rest) = name.split_once('@')?;
        let (created, wall_ms) = rest.split_once('@')?;
        let created = LogIndex(created.parse().ok()?);

        let deletion = NamespaceDeletion { wall_ms: wall_ms.parse().ok()?, created };
        Some(Self { deletion, namespace: namespace.into() })
    }
}

/// What the registries of all namespaces have in common.
#[derive(Debug)]
pub(super) struct NodeContext {
    pub(super) store: Option<RegistrationStore>,
    pub(super) changed: watch::Sender<u64>,
    /// Number of [`SyncPause`](super::SyncPause) guards.
    pub(super) paused: watch::Sender<usize>,
    /// Whether the agent has begun to stop.
    pub(super) is_stopping: std::sync::atomic::AtomicBool,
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

/// Loads the stored definitions and those of the configuration files.
pub(crate) async fn load(
    config: &Config,
    clock: Clock,
    rng: Rng,
    tasks: &Tasks,
) -> Result<LoadedRegistries, LocalError> {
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
        is_stopping: false.into(),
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
    let name = Name::from(DEFAULT_NAMESPACE);
    let (default, waiters) = LocalRegistry::new(Name::clone(&name), &name, state, shared);
    default.fill(config, stored.remove(DEFAULT_NAMESPACE).unwrap_or_default())?;

    for namespace in namespaces_in_files(&config.reloadable) {
        stored.entry(namespace).or_default();
    }
    let mut others = Vec::new();
    let mut dormant = BTreeMap::new();
    for (namespace, contents) in stored {
        if let Some(key) = DormantKey::of_stored_name(&namespace) {
            let registry = default.dormant_sibling(&key);
            registry.fill(config, contents).map_err(|error| error.in_files_of(&key.namespace))?;
            dormant.insert(key, registry);
            continue;
        }

        let (registry, waiters) = default.sibling(&namespace);
        registry.fill(config, contents).map_err(|error| error.in_files_of(&namespace))?;
        others.push((registry, waiters));
    }
    Ok(LoadedRegistries { default: (default, waiters), others, dormant })
}
