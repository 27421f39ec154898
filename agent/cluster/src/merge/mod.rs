//! Corrects the last rows of the servers with what other agents say, while no server with a leader
//! can be reached and for a short time afterwards. The crate `peers` has the protocol.
//!
//! | module | contents |
//! |---|---|
//! | `rows` | merges the body of each kind of read, and leaves out what its token may not read |
//! | `check_lists`, `asked_services` | correct lists of checks, for the services that clients have asked about |
//! | `answer_reader` | chooses between these two kinds of merge |
//! | `query` | runs a prepared query on merged rows |
//! | `corrections`, `correction_store` | what peers have changed, for a restart during the outage |
//!
//! The view keeps the merged answers (`view::overlay`), so its readers need no code for this.

mod answer_reader;
mod asked_services;
mod check_lists;
mod correction_store;
mod corrections;
mod query;
mod rows;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::acl::DownPolicy;
use model::catalog::protection::HealthyThreshold;
use model::instance::{CatalogInstance, owners};
use model::row::Status;
use model::rpc::{Body, Instance, Op, RpcError};
use model::{LogIndex, Name};
use peers::{DiscoverySubject, InstanceSummary, PeerHandle, PeerReport, node_status};
use rt::{Clock, Tasks};
use tokio::sync::watch;

pub use peers::DiscoveryMode;

pub(crate) use self::answer_reader::AnswerReader;
use self::asked_services::AskedServices;
use self::correction_store::CorrectionStore;
pub(crate) use self::correction_store::FILE as CORRECTIONS_FILE;
pub(crate) use self::query::{QueryRerun, definition_for, keep_listed};
pub use self::rows::unconfirmed_age;
pub(crate) use self::rows::{MergedBody, is_empty, is_mergeable};
use crate::acl::{AclError, Authorizer, Caller};
use crate::contact::Contact;
use crate::settings::ClusterSettings;

/// The other agents as a source of answers.
pub struct PeerSource {
    pub(crate) peers: Arc<PeerHandle>,
    pub(crate) datacenter: Name,
    node: Name,
    authorizer: Arc<Authorizer>,
    has_acls: bool,
    asked: Arc<AskedServices>,
    protection_threshold: watch::Receiver<HealthyThreshold>,
    /// `None` if the agent stores nothing for an outage.
    corrections: Option<Arc<CorrectionStore>>,
}

/// Follows what peers say about one service, one node, or the names of all services.
pub struct PeerReader {
    subscription: peers::Subscription,
    subject: DiscoverySubject,
    peers: Arc<PeerHandle>,
    corrections: Option<Arc<CorrectionStore>>,
    /// False if the known rows are made from checks, and say too little for the agent's next run.
    saves_corrections: bool,
}

impl PeerSource {
    /// Creates the source, and starts to show its mode in the log and the metrics.
    /// `protection_threshold` is that of services without one of their own.
    pub async fn start(
        config: &ClusterSettings,
        (peers, contact): (Arc<PeerHandle>, &Contact),
        datacenter: Name,
        authorizer: Arc<Authorizer>,
        protection_threshold: watch::Receiver<HealthyThreshold>,
        clock: Clock,
        tasks: &Tasks,
    ) -> Arc<Self> {
        tasks.spawn_until_stop("discovery mode", show_modes(peers.modes()));
        let is_denied = config.acl.enabled && config.acl.down_policy == DownPolicy::Deny;
        let corrections = match config.data_dir.as_ref().map(|it| it.join(correction_store::FILE)) {
            Some(path) if is_denied || config.last_known_good_max_age.is_zero() => {
                rt::disk::discard(path).await;
                None
            }
            Some(path) => {
                Some(CorrectionStore::open(path, Arc::clone(&peers), contact, clock, tasks).await)
            }
            None => None,
        };
        let has_acls = config.acl.enabled;
        Arc::new(Self {
            peers,
            datacenter,
            node: config.node_name.as_str().into(),
            authorizer,
            has_acls,
            asked: Arc::new(AskedServices::new()),
            protection_threshold,
            corrections,
        })
    }

    /// Whether the agent has just restarted in an outage, so that the servers' rows alone would be
    /// older than its last answers.
    pub(crate) fn is_resuming(&self) -> bool {
        self.corrections.as_ref().is_some_and(|store| store.is_resuming())
    }

    /// Returns where the agent gets its answers from.
    #[inline]
    pub fn mode(&self) -> DiscoveryMode {
        self.peers.mode()
    }

    /// Returns as soon as the mode is a wanted one.
    pub async fn until(&self, is_wanted: fn(DiscoveryMode) -> bool) {
        // Cannot fail, because the sender belongs to `self.peers`.
        _ = self.peers.modes().wait_for(|mode| is_wanted(*mode)).await;
    }

    /// Follows the instances of a service. `None` if the agent follows too many.
    pub fn follow_service(&self, namespace: &Name, service: &str) -> Option<PeerReader> {
        self.follow(DiscoverySubject::service(namespace, service))
    }

    /// Follows the names of all services. `None` if the agent follows too many.
    pub fn follow_names(&self, namespace: &Name) -> Option<PeerReader> {
        self.follow(DiscoverySubject::service_names(namespace))
    }

    pub(crate) fn follow(&self, subject: DiscoverySubject) -> Option<PeerReader> {
        if let Some(service) = subject.service_in(subject.namespace()) {
            self.asked.note(subject.namespace(), &service);
        }
        PeerReader::new(&self.peers, subject, self.corrections.clone())
    }

    /// Records a read that is not cached, so that lists of checks follow its service in the next outage.
    pub fn note_read(&self, op: &Op, namespace: &Name) {
        if let Op::HealthService { service, .. }
        | Op::ServiceNodes { service, .. }
        | Op::HealthChecks { service, .. } = op.unordered()
        {
            self.asked.note(namespace, service);
        }
    }

    /// Returns what a token may do in a namespace. `Ok(None)` if that is not known now; the token
    /// then sees no instance that the servers have not shown it.
    pub async fn caller(
        &self,
        token: &Name,
        namespace: &Name,
    ) -> Result<Option<Arc<Caller>>, RpcError> {
        match self.authorizer.resolve(token).await {
            Ok(caller) => Ok(Some(caller.in_namespace(namespace))),
            Err(AclError::Rpc(RpcError::AclNotFound)) => Err(RpcError::AclNotFound),
            Err(_) => Ok(None),
        }
    }

    /// Whether the servers' answer has an instance on this agent's node, and takes that node for failed.
    pub(crate) fn is_taken_for_failed(&self, body: &Body) -> bool {
        let is_failed = |rows: &Instance| {
            rows.node.name == self.node && node_status(rows) == Some(Status::Critical)
        };
        match body {
            Body::Instances(all) => all.any_on_node(&self.node, is_failed),
            Body::ClientInstances(reply) => reply.instances.iter().any(|it| is_failed(&it.rows)),
            _ => false,
        }
    }

    /// Returns the token with which this agent writes its own node.
    pub(crate) fn agent_token(&self) -> Name {
        self.authorizer.tokens().current().for_agent().0.clone()
    }

    pub(crate) fn has_acls(&self) -> bool {
        self.has_acls
    }

    /// Records that a client registers instances with a token, so that the agent gets grants for it.
    pub(crate) fn note_writer(&self, token: &Name, namespace: &Name) {
        self.authorizer.writers().note(token, namespace);
    }

    pub(crate) fn protection_threshold(&self) -> HealthyThreshold {
        *self.protection_threshold.borrow()
    }
}

async fn show_modes(mut modes: watch::Receiver<DiscoveryMode>) {
    let gauge = metrics::gauge!("muster.peers.mode");
    gauge.set(0.0);
    while modes.changed().await.is_ok() {
        let mode = *modes.borrow_and_update();
        gauge.set(mode as u8);
        match mode {
            DiscoveryMode::Outage => {
                tracing::info!("discovery: asking other agents, because no leader can be reached");
            }
            DiscoveryMode::Returning => tracing::info!(
                "discovery: correcting the answers of the servers until their catalog is current"
            ),
            DiscoveryMode::Normal => tracing::info!("discovery: using only the servers again"),
        }
    }
}

impl PeerReader {
    fn new(
        peers: &Arc<PeerHandle>,
        subject: DiscoverySubject,
        corrections: Option<Arc<CorrectionStore>>,
    ) -> Option<Self> {
        let subscription = peers.subscribe(subject.clone())?;
        let peers = Arc::clone(peers);
        Some(Self { subscription, subject, peers, corrections, saves_corrections: true })
    }

    /// Returns a receiver that is notified whenever peers say something new from now on.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.subscription.changes()
    }

    /// Returns the current instances of the service and its proxies, as far as they are `known` or
    /// the caller may read them. Also returns whether waiting longer would add none. The known rows
    /// have all changes up to `known_index`, and `known_age` is their [`unconfirmed_age`].
    pub fn instances(
        &self,
        known: &[CatalogInstance],
        known_index: LogIndex,
        known_age: Option<Duration>,
        caller: Option<&Caller>,
    ) -> (Vec<CatalogInstance>, bool) {
        let mut merger = rows::RowMerger::new(self, known_index, caller);
        merger.known_age = known_age;
        (merger.instances(known, true), merger.report.is_settled)
    }

    /// Returns the names of the services that peers have, and whether waiting longer would add none.
    /// The caller must not show them to clients.
    pub fn names(&self) -> (Vec<Name>, bool) {
        let report = self.subscription.report([]);
        let listed = report.merge_names(&[]).into_iter().map(|(name, _)| name);
        let inherited =
            self.corrections.iter().flat_map(|it| it.services(self.subject.namespace()));
        (listed.chain(inherited).collect(), report.is_settled)
    }

    /// Whether the agent's last run has seen instances of the subject end in this outage.
    pub(crate) fn has_inherited_removals(&self) -> bool {
        self.corrections.as_ref().is_some_and(|it| it.has_inherited_removals(&self.subject))
    }

    /// Applies the corrections of the agent's last run.
    fn inherit<'a>(&self, known: &'a [CatalogInstance]) -> Cow<'a, [CatalogInstance]> {
        self.corrections.as_ref().map_or(Cow::Borrowed(known), |it| it.apply(&self.subject, known))
    }

    /// Returns the report and the current instances, for any token. Keeps them for the next run.
    fn correct(
        &self,
        known: &[CatalogInstance],
        known_index: LogIndex,
    ) -> (PeerReport, Vec<CatalogInstance>) {
        let base = self.inherit(known);
        let nodes = base.iter().map(|instance| &instance.rows.node.name);
        let owners: BTreeSet<&str> =
            base.iter().chain(known).flat_map(|it| owners::of(&it.rows)).collect();
        let owners: Vec<Name> = owners.into_iter().map(Name::from).collect();
        let mut report = self.subscription.report(nodes.chain(&owners));
        report.known_index = known_index;
        let store =
            self.corrections.as_ref().filter(|_| self.peers.mode() != DiscoveryMode::Normal);
        if let Some(store) = store {
            store.pass_removals(&self.subject, &report, known);
        }
        let merged = report.merge(&base);
        tracing::trace!(subject = %self.subject, %known_index, known = %InstanceSummary(&base), %report,
            merged = %InstanceSummary(&merged), "instances merged with the reports of other agents");
        if let Some(store) = store.filter(|_| self.saves_corrections) {
            store.on_merge(&self.subject, &report, known, &merged);
        }
        (report, merged)
    }
}
