//! The connector for a catalog with Consul's API: Muster itself, and `consul://`.
//!
//! Copies are services of nodes such as `10-0-0-7-via-old`, one for each address. They have no
//! lease, so a sync that stops takes nothing away.
//!
//! | module | contents |
//! |---|---|
//! | `rows` | translates between instances and the objects of the API, without I/O |
//! | `watch`, `write` | follows the catalog; changes it with transactions |

mod rows;
mod watch;
mod write;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use client::ApiClient;
use cmdline::flags::{Kind, flag};
use futures_util::future::LocalBoxFuture;
use tokio::sync::Notify;

pub(crate) use self::rows::{CopyLayout, node_and_id};
use super::connector::{ConnectOptions, Connector, ConnectorScheme, InstanceSource, Observer};
use super::record::{Instance, ServiceChange};
use crate::address::{TOKEN_ADVICE, about_source, public_form};
use crate::driver::SyncDriver;

pub(super) const SCHEME: ConnectorScheme = ConnectorScheme {
    name: "consul",
    flags: &[super::FROM_NAMESPACE, flag("from-datacenter", Kind::Value, "Datacenter of Consul.")],
    connect: |options| Box::pin(connect(options)),
};

async fn connect(options: ConnectOptions<'_>) -> Result<Box<dyn Connector>, String> {
    let address = options.server(SCHEME.name, 8500)?;
    let agent = address.cluster_client(options.given, "Consul", options.muster).await?;
    let places =
        ["from-datacenter", "from-namespace"].iter().filter_map(|flag| options.given.get(flag));
    let origin =
        places.fold(public_form(options.address), |origin, place| format!("{origin} {place}"));
    Ok(Box::new(CatalogConnector::new("Consul", agent, origin, CopyLayout::Sync)))
}

/// Reads and writes one namespace of a catalog.
pub(crate) struct CatalogConnector<'a> {
    /// `Muster` or `Consul`, for messages.
    name: &'static str,
    agent: ApiClient,
    origin: String,
    layout: CopyLayout,
    /// The sync whose lock is a condition of all writes.
    driver: Option<&'a SyncDriver>,
    /// The nodes that are being written. Services share them, and a node goes with its last service.
    busy_nodes: RefCell<BTreeSet<String>>,
    nodes_freed: Notify,
}

impl<'a> CatalogConnector<'a> {
    fn new(name: &'static str, agent: ApiClient, origin: String, layout: CopyLayout) -> Self {
        let (busy_nodes, nodes_freed) = (RefCell::default(), Notify::new());
        Self { name, agent, origin, layout, driver: None, busy_nodes, nodes_freed }
    }

    /// Creates the connector for the cluster in which a sync runs.
    pub(super) fn of_sync(driver: &'a SyncDriver) -> Self {
        Self { driver: Some(driver), ..Self::of_muster(driver.muster.clone(), CopyLayout::Sync) }
    }

    /// Creates a connector for Muster.
    pub(crate) fn of_muster(agent: ApiClient, layout: CopyLayout) -> Self {
        // Not the agent's address: a process that takes over may use another one.
        let origin =
            format!("muster/{}", agent.pinned_namespace().unwrap_or(model::DEFAULT_NAMESPACE));
        Self::new("Muster", agent, origin, layout)
    }

    /// Fails if there is no token, and the catalog hides instances from such a reader. Its responses
    /// say so only to readers with a token.
    async fn require_anonymous_reads(&self) -> Result<(), String> {
        if self.agent.has_token() {
            return Ok(());
        }

        for resource in ["service", "node"] {
            if self.agent.is_read_denied(resource, "", &[]).await? {
                let advice = if self.name == "Muster" { "see -token" } else { TOKEN_ADVICE };
                return Err(format!("{}; {advice}", watch::FILTERED));
            }
        }
        Ok(())
    }

    fn explain(&self, error: String) -> String {
        if self.name == "Muster" {
            format!("Muster: {error}")
        } else {
            about_source(self.name, &error)
        }
    }
}

impl InstanceSource for CatalogConnector<'_> {
    fn origin(&self) -> String {
        self.origin.clone()
    }

    fn watch<'a>(&'a self, observer: &'a dyn Observer) -> LocalBoxFuture<'a, Result<!, String>> {
        Box::pin(async move {
            self.require_anonymous_reads().await.map_err(|it| self.explain(it))?;
            watch::follow(&self.agent, observer).await.map_err(|it| self.explain(it))
        })
    }
}

impl Connector for CatalogConnector<'_> {
    fn stored_form(&self, service: &str, copy: Instance) -> Result<Option<Instance>, String> {
        self.layout.stored_form(service, copy).map(Some)
    }

    fn write<'a>(&'a self, change: &'a ServiceChange) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move { write::apply(self, change).await.map_err(|it| self.explain(it)) })
    }

    fn lag(&self) -> Duration {
        Duration::from_secs(30)
    }

    fn unseen_writes_max(&self) -> usize {
        64
    }
}
