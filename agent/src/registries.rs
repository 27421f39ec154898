//! The services and checks of this node in all namespaces.
//!
//! Each namespace has its own [`LocalRegistry`], with its own tasks for checks and anti-entropy. So ids,
//! alias checks and limits of one team never meet those of another. Only the registry of `default` writes
//! the node itself.

mod dormant;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use model::backend::Backend;
use model::catalog::node_copy;
use model::gossip::members::Membership;
use model::namespace::NAMESPACES_MAX;
use model::row::CheckV1;
use model::rpc::RpcError;
use model::{DEFAULT_NAMESPACE, Name};
use peers::LocalOffer;
use rt::{Clock, Rng, Tasks};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::checks::{self, ProbeFiles};
use crate::config::{Config, ReloadableSettings};
use crate::file_shares::OpenFileLimits;
use crate::local::{
    self, CHECKS_MAX, CatalogSyncer, DormantKey, LoadedRegistries, LocalError, LocalRegistry,
    NAMESPACE_PART, SERVICES_MAX, SyncWaiters,
};

/// The registries of this node.
pub struct LocalRegistries {
    default: Arc<LocalRegistry>,
    /// A registry stays until its namespace is gone.
    others: Mutex<BTreeMap<Name, RunningRegistry>>,
    /// The services of deleted namespaces, see [`dormant`].
    dormant: Mutex<BTreeMap<DormantKey, Arc<LocalRegistry>>>,
    /// Notified when `others` gets a registry.
    opened: Notify,
    backend: Arc<dyn Backend>,
    gossip: Arc<dyn Membership>,
    docker_host: String,
    files: ProbeFiles,
    /// Other namespaces have their own files, so that their checks never delay those of the node.
    files_of_others: ProbeFiles,
    /// Notified after a registration that awaits the home of its token.
    pub(crate) placement_wanted: Notify,
    tasks: Tasks,
}

/// A registry with its tasks.
struct RunningRegistry {
    registry: Arc<LocalRegistry>,
    /// Ends the tasks.
    closed: CancellationToken,
}

impl LocalRegistries {
    /// Loads this node's services and checks, then starts the checks and anti-entropy.
    pub(crate) async fn start(
        config: &Config,
        backend: Arc<dyn Backend>,
        gossip: Arc<dyn Membership>,
        clock: Clock,
        rng: Rng,
        tasks: &Tasks,
    ) -> Result<Arc<Self>, LocalError> {
        let LoadedRegistries { default: (default, waiters), others, dormant } =
            local::load(config, clock, rng, tasks).await?;
        let files = OpenFileLimits::of_process().checks;
        let this = Arc::new(Self {
            default: Arc::clone(&default),
            others: Mutex::default(),
            dormant: Mutex::new(dormant),
            opened: Notify::new(),
            backend,
            gossip,
            docker_host: config.docker_host.clone(),
            files: ProbeFiles::new(files),
            files_of_others: ProbeFiles::new(files / 2).divided_by(NAMESPACE_PART / 2),
            placement_wanted: Notify::new(),
            tasks: tasks.clone(),
        });

        for (registry, waiters) in others {
            let mut running = rt::lock(&this.others);
            running.insert(Name::clone(registry.namespace()), this.start_tasks(registry, waiters));
        }
        this.start_tasks(default, waiters);
        Ok(this)
    }

    /// Returns the registry of `default`, which also has the node and its own checks.
    pub fn of_default(&self) -> &Arc<LocalRegistry> {
        &self.default
    }

    /// Returns the registry of a namespace, if this agent has had anything there.
    pub(crate) fn get(&self, namespace: &str) -> Option<Arc<LocalRegistry>> {
        if namespace == DEFAULT_NAMESPACE {
            return Some(Arc::clone(&self.default));
        }
        rt::lock(&self.others).get(namespace).map(|running| Arc::clone(&running.registry))
    }

    /// Returns a registry without contents or tasks, which stands in for one that is not open.
    pub(crate) fn empty(&self, namespace: &Name) -> Arc<LocalRegistry> {
        self.default.sibling(namespace).0
    }

    /// Returns all registries, beginning with that of `default`.
    pub(crate) fn all(&self) -> Vec<Arc<LocalRegistry>> {
        let others = rt::lock(&self.others);
        std::iter::once(&self.default)
            .chain(others.values().map(|it| &it.registry))
            .cloned()
            .collect()
    }

    /// Returns the registry of a namespace, and starts it if necessary.
    pub(crate) fn open(
        self: &Arc<Self>,
        namespace: &Name,
    ) -> Result<Arc<LocalRegistry>, LocalError> {
        if &**namespace == DEFAULT_NAMESPACE {
            return Ok(Arc::clone(&self.default));
        }

        let mut others = rt::lock(&self.others);
        if let Some(running) = others.get(namespace) {
            return Ok(Arc::clone(&running.registry));
        }
        if others.len() >= NAMESPACES_MAX {
            return Err(LocalError::Full {
                what: "namespaces with services",
                limit: NAMESPACES_MAX,
            });
        }

        let (registry, waiters) = self.default.sibling(namespace);
        others.insert(Name::clone(namespace), self.start_tasks(Arc::clone(&registry), waiters));
        self.opened.notify_one();
        Ok(registry)
    }

    /// Fails if a namespace may add nothing, because all except `default` together have as much as
    /// `default` may have alone.
    pub(crate) fn require_room(&self, namespace: &str) -> Result<(), LocalError> {
        if namespace == DEFAULT_NAMESPACE {
            return Ok(());
        }

        let mut services = 0;
        let mut checks = 0;
        for (own_services, own_checks) in
            rt::lock(&self.others).values().map(|it| it.registry.counts())
        {
            services += own_services;
            checks += own_checks;
        }
        if services >= SERVICES_MAX {
            return Err(LocalError::Full {
                what: "services outside of default",
                limit: SERVICES_MAX,
            });
        }
        if checks >= CHECKS_MAX {
            return Err(LocalError::Full { what: "checks outside of default", limit: CHECKS_MAX });
        }
        Ok(())
    }

    fn start_tasks(
        self: &Arc<Self>,
        registry: Arc<LocalRegistry>,
        waiters: SyncWaiters,
    ) -> RunningRegistry {
        let files =
            if registry.is_default() { self.files.clone() } else { self.files_of_others.clone() };
        let backend = Arc::clone(&self.backend);
        // The checks come first, because they pause anti-entropy until their first results.
        let checks = checks::run(Arc::clone(&registry), backend, &self.docker_host, files);
        let closed = CancellationToken::new();
        self.tasks
            .spawn_until_stop("checks", closed.clone().run_until_cancelled_owned(checks).map(drop));

        let backend = Arc::clone(&self.backend);
        let gossip = Arc::clone(&self.gossip);
        let syncer = CatalogSyncer::new(Arc::clone(&registry), backend, gossip, waiters);
        let this = Arc::clone(self);
        let running = RunningRegistry { registry: Arc::clone(&registry), closed: closed.clone() };
        self.tasks.spawn_until_stop("anti-entropy", async move {
            closed.run_until_cancelled(syncer.run()).await;
            // If the services were set aside, the namespace may have another registry by now.
            rt::lock(&this.others).retain(|_, it| !Arc::ptr_eq(&it.registry, &registry));
            closed.cancel();
        });
        running
    }

    /// After each full comparison in `default`, opens the namespaces in which only the catalog has services
    /// of this node. Their anti-entropy then removes those.
    pub(crate) async fn follow_catalog(self: Arc<Self>) {
        let mut comparisons = self.default.comparisons();
        while comparisons.changed().await.is_ok() {
            // Anti-entropy reports it if the servers do not answer, or refuse the agent's token.
            let found = self.default.read_copies(&*self.backend).await.unwrap_or_default();
            for namespace in &found.namespaces {
                _ = self.open(namespace);
            }

            // The node may have been removed from the catalog, together with all its copies.
            let is_lost = |it: &Arc<LocalRegistry>| {
                !it.is_default() && !it.is_empty() && !found.namespaces.contains(it.namespace())
            };
            self.all().into_iter().filter(is_lost).for_each(|registry| registry.compare_now());
        }
    }

    /// Applies changed configuration files. If one definition is refused, nothing changes.
    pub(crate) async fn reload(
        self: &Arc<Self>,
        new: &ReloadableSettings,
    ) -> Result<(), LocalError> {
        let named = local::namespaces_in_files(new);
        for namespace in &named {
            let registry = self.get(namespace).unwrap_or_else(|| self.empty(namespace));
            registry.check_reload(new).map_err(|error| error.in_files_of(namespace))?;
        }

        // Anti-entropy would close a new registry that is still empty.
        let _paused = self.default.pause();
        for namespace in &named {
            self.open(namespace)?;
        }
        for registry in self.all() {
            match registry.reload(new).await {
                Err(LocalError::MissingNamespace(_)) => {}
                reloaded => reloaded?,
            }
        }
        for (_, registry) in self.dormant_registries() {
            // The files are valid, so only a conflict with a dormant definition can fail this.
            _ = registry.reload(new).await;
        }
        Ok(())
    }

    /// Returns the checks of a registry, and those of the node that count there too.
    pub(crate) fn checks_in(&self, registry: &LocalRegistry) -> Vec<Arc<CheckV1>> {
        let mut checks = registry.checks();
        if !registry.is_default() {
            let of_node = self.default.checks().into_iter().filter(|it| it.service_id.is_empty());
            checks.extend(of_node.map(|check| Arc::new(node_copy::check(&check))));
        }
        checks
    }

    /// Like [`LocalRegistry::offer`], for all namespaces.
    pub(crate) fn offers(&self) -> Option<(Vec<LocalOffer>, bool)> {
        let mut offers = Vec::new();
        let mut is_incomplete = false;
        for registry in self.all() {
            let (offer, lacks_check) = registry.offer()?;
            offers.push(offer);
            is_incomplete |= lacks_check;
        }
        Some((offers, is_incomplete))
    }

    /// Like [`LocalRegistry::registration_tokens`], by token and namespace.
    pub(crate) fn registration_tokens(&self) -> BTreeMap<(Name, Name), BTreeSet<Name>> {
        let mut all = BTreeMap::new();
        for registry in self.all() {
            for (token, services) in registry.registration_tokens() {
                all.insert((token, Name::clone(registry.namespace())), services);
            }
        }
        all
    }

    /// Returns why the catalog lacks changes of this agent in any namespace.
    pub(crate) fn last_sync_error(&self) -> Option<RpcError> {
        self.all().iter().find_map(|registry| registry.last_sync_error())
    }
}
