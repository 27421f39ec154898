//! The connector for `kubernetes://`.
//!
//! | module | contents |
//! |---|---|
//! | `config`, `client` | finds the cluster and its credentials; creates clients and explains their errors |
//! | `watch` | turns watches of the API server into events |
//! | `objects` | the parts of Services, EndpointSlices and Nodes that the sync keeps in memory |
//! | `store` | the current objects, and the services that an event changes |
//! | `import` | translates a Service into instances |
//! | `export` | translates copies into EndpointSlices, and back |
//! | `writer` | writes a Service and its EndpointSlices |
//!
//! Only `config`, `client`, `watch` and `writer` do I/O.

mod client;
mod config;
mod export;
mod import;
mod objects;
mod store;
#[cfg(test)]
mod tests;
mod watch;
mod writer;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cmdline::flags::{Flag, Kind, flag};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use kube::Client;
use model::Name;
use model::instance::names::dns_label;
use tokio::sync::Notify;
use tokio::time::sleep;

use self::config::ClusterConfig;
use self::import::{ImportSettings, NAMESPACE_KEY};
use self::store::ObjectStore;
use self::watch::ClusterEvent;
use self::writer::ServiceWriter;
use crate::address::CREDENTIAL_FLAGS;
use crate::services::connector::{
    ConnectOptions, Connector, ConnectorScheme, Coverage, InstanceSource, Observer,
};
use crate::services::record::{Instance, ObservedInstances, ServiceChange};
use crate::services::removes_copies;

pub(crate) const SCHEME: ConnectorScheme = ConnectorScheme {
    name: "kubernetes",
    flags: FLAGS,
    connect: |options| Box::pin(connect(options)),
};

const FLAGS: &[Flag] = &[
    flag(
        "kube-namespace",
        Kind::List,
        "Namespace of Kubernetes to import, or * for all. Default: that of the context.",
    ),
    flag("kube-merge", Kind::Bool, "Import equal names of different namespaces as one service."),
    flag(
        "kube-external",
        Kind::Bool,
        "Import the addresses of load balancers and node ports instead of those of pods.",
    ),
];

/// Pause between two looks at the namespaces that the account may not read.
const REFUSAL_INTERVAL: Duration = Duration::from_secs(5);

/// The namespaces that the account may not read, each with the API server's reason.
type RefusedNamespaces = BTreeMap<Name, String>;

struct KubernetesConnector {
    config: RefCell<ClusterConfig>,
    settings: ImportSettings,
    refused: RefCell<RefusedNamespaces>,
    /// The client of the latest watch.
    client: RefCell<Option<Client>>,
    store: RefCell<ObjectStore>,
    store_changed: Notify,
}

async fn connect(options: ConnectOptions<'_>) -> Result<Box<dyn Connector>, String> {
    let given = options.given;
    let context = options.address.strip_prefix("kubernetes://");
    let context = context.ok_or("the address must be kubernetes:// or kubernetes://CONTEXT")?;
    if let Some(flag) = CREDENTIAL_FLAGS.iter().find(|flag| given.get(flag.name).is_some()) {
        return Err(format!("-{} cannot be used: KUBECONFIG has the credentials", flag.name));
    }
    let mut namespaces: BTreeSet<Name> = BTreeSet::new();
    for namespace in given.list("kube-namespace") {
        if namespace.is_empty() || (namespace != "*" && dns_label(namespace, 63) != *namespace) {
            return Err(format!("-kube-namespace needs one namespace or *, not {namespace:?}"));
        }
        namespaces.insert(namespace.as_str().into());
    }
    let config = ClusterConfig::load(context).await?;
    let home: Name = config.config.default_namespace.as_str().into();
    if namespaces.is_empty() {
        namespaces.insert(home.clone());
    }
    let settings = ImportSettings {
        home,
        namespaces: Some(namespaces).filter(|namespaces| !namespaces.contains("*")),
        merges: given.is("kube-merge"),
        is_external: given.is("kube-external"),
    };
    Ok(Box::new(KubernetesConnector {
        config: RefCell::new(config),
        refused: RefCell::default(),
        client: RefCell::default(),
        store: RefCell::new(ObjectStore::new(settings.clone(), removes_copies(given))),
        settings,
        store_changed: Notify::new(),
    }))
}

impl KubernetesConnector {
    async fn follow(&self, observer: &dyn Observer) -> Result<!, String> {
        let old = self.config.borrow().clone();
        let config = old.reloaded().await;
        self.config.replace(config.clone());
        let client = client::create(config.config).await?;
        loop {
            let refused = self.refused_namespaces(&client, observer.is_target()).await?;
            tokio::select! {
                Err(why) = self.follow_readable(client.clone(), &refused, observer) => return Err(why),
                result = wait_until_one_is_readable(&client, &refused) => result?,
            }
        }
    }

    /// Returns the namespaces to go without. If the sync cannot do without one, or none would be left,
    /// it returns none, so that the watches fail with the reason.
    async fn refused_namespaces(
        &self,
        client: &Client,
        exports: bool,
    ) -> Result<RefusedNamespaces, String> {
        let mut refused = RefusedNamespaces::new();
        let chosen = self.settings.namespaces.clone().unwrap_or_default();
        for namespace in chosen.iter().filter(|it| !exports || **it != self.settings.home) {
            if let Some(why) = client::refusal(client, namespace).await? {
                refused.insert(namespace.clone(), why);
            }
        }
        if !exports && refused.len() == chosen.len() {
            refused.clear();
        }
        Ok(refused)
    }

    async fn follow_readable(
        &self,
        client: Client,
        refused: &RefusedNamespaces,
        observer: &dyn Observer,
    ) -> Result<!, String> {
        let mut settings = self.settings.clone();
        if let Some(namespaces) = &mut settings.namespaces {
            namespaces.retain(|namespace| !refused.contains_key(namespace));
        }
        // Writes that are under way use the old objects until the new ones are complete.
        let mut store = ObjectStore::new(settings, self.store.borrow().is_cleanup);
        let mut events = watch::watches(&client, &store.settings, observer.is_target());
        let mut missing_lists = events.len();
        let mut next = async || events.next().await.unwrap_or(Err("the watch has ended".into()));
        while missing_lists > 0 {
            match next().await? {
                ClusterEvent::Listed => missing_lists -= 1,
                event => drop(store.apply(event)),
            }
        }
        let observe = |store: &ObjectStore, name: &str| store.observe(name, observer.wants(name));
        let all = store.names().into_iter().map(|name| (name.clone(), observe(&store, &name)));
        let mut all: BTreeMap<_, _> = all.collect();
        let problems =
            refused.iter().map(|(name, why)| format!("cannot import the namespace {name}: {why}"));
        all.insert(
            "".into(),
            ObservedInstances { instances: Some(Vec::new()), problems: problems.collect() },
        );
        self.refused.replace(refused.clone());
        self.store.replace(store);
        self.client.replace(Some(client));
        observer.list(all);
        loop {
            self.store_changed.notify_waiters();
            let event = next().await?;
            let changed = self.store.borrow_mut().apply(event);
            for name in changed {
                let observation = observe(&self.store.borrow(), &name);
                observer.update(name, observation);
            }
        }
    }
}

async fn wait_until_one_is_readable(
    client: &Client,
    refused: &RefusedNamespaces,
) -> Result<(), String> {
    loop {
        sleep(REFUSAL_INTERVAL).await;
        for namespace in refused.keys() {
            if client::refusal(client, namespace).await?.is_none() {
                return Ok(());
            }
        }
    }
}

impl InstanceSource for KubernetesConnector {
    fn origin(&self) -> String {
        format!(
            "kubernetes://{}",
            self.config.borrow().config.cluster_url.host().unwrap_or_default()
        )
    }

    fn watch<'a>(&'a self, observer: &'a dyn Observer) -> LocalBoxFuture<'a, Result<!, String>> {
        Box::pin(self.follow(observer))
    }

    fn coverage(&self, copy: &Instance) -> Coverage {
        let Some(namespace) = copy.metadata.get(NAMESPACE_KEY) else { return Coverage::Inside };
        if self.refused.borrow().contains_key(namespace) {
            Coverage::Unreadable
        } else if self.settings.namespaces.as_ref().is_some_and(|all| !all.contains(namespace)) {
            Coverage::Outside
        } else {
            Coverage::Inside
        }
    }
}

impl Connector for KubernetesConnector {
    fn source_id(&self) -> Option<String> {
        Some(self.config.borrow().cluster_id())
    }

    fn service_name(&self, name: &str) -> Name {
        export::service_name(name)
    }

    fn stored_form(&self, _service: &str, copy: Instance) -> Result<Option<Instance>, String> {
        export::stored_form(&copy).map(Some)
    }

    fn write<'a>(&'a self, change: &'a ServiceChange) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let client = self.client.borrow().clone().ok_or("Kubernetes has not been read yet")?;
            ServiceWriter::new(client, &self.store, &self.store_changed, change).write().await
        })
    }
}
