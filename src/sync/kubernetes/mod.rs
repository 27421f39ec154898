//! The connector for `kubernetes://`.
//!
//! | module | contents |
//! |---|---|
//! | `client` | finds the cluster and its credentials, and explains errors |
//! | `watch` | turns watches of the API server into events |
//! | `objects` | the parts of Services, EndpointSlices and Nodes that the sync keeps in memory |
//! | `store` | the current objects, and the services that an event changes |
//! | `import` | translates a Service into instances |
//! | `export` | translates copies into EndpointSlices, and back |
//! | `writer` | writes a Service and its EndpointSlices |
//!
//! Only `client`, `watch` and `writer` do I/O.

mod client;
mod export;
mod import;
mod objects;
mod store;
#[cfg(test)]
mod tests;
mod watch;
mod writer;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;

use cli::console::flags::{Flag, Kind, flag};
use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use kube::{Client, Config};
use model::Name;
use model::instance::names::dns_label;
use tokio::sync::Notify;

use self::import::ImportSettings;
use self::store::ObjectStore;
use self::watch::ClusterEvent;
use self::writer::ServiceWriter;
use crate::address::CREDENTIAL_FLAGS;
use crate::services::connector::{ConnectOptions, Connector, ConnectorScheme, Observer};
use crate::services::record::{Instance, ServiceChange};

pub(crate) const SCHEME: ConnectorScheme =
    ConnectorScheme { name: "kubernetes", flags: FLAGS, connect };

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

struct KubernetesConnector {
    /// Read once, so that `kubectl config use-context` cannot turn a running sync elsewhere.
    config: Config,
    /// The client of the latest watch.
    client: RefCell<Option<Client>>,
    store: RefCell<ObjectStore>,
    store_changed: Notify,
}

fn connect(options: &ConnectOptions<'_>) -> Result<Box<dyn Connector>, String> {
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
    let config = options.muster.run(client::load_config(context))?;
    let home: Name = config.default_namespace.as_str().into();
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
        config,
        client: RefCell::default(),
        store: RefCell::new(ObjectStore::new(settings)),
        store_changed: Notify::new(),
    }))
}

impl KubernetesConnector {
    async fn follow(&self, observer: &dyn Observer) -> Result<Infallible, String> {
        let client = client::create(self.config.clone()).await?;
        // Writes that are under way use the old objects until the new ones are complete.
        let mut store = ObjectStore::new(self.store.borrow().settings.clone());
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
        let all = all.collect();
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

impl Connector for KubernetesConnector {
    fn origin(&self) -> String {
        format!("kubernetes://{}", self.config.cluster_url.host().unwrap_or_default())
    }

    fn watch<'a>(
        &'a self,
        observer: &'a dyn Observer,
    ) -> LocalBoxFuture<'a, Result<Infallible, String>> {
        Box::pin(self.follow(observer))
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
