//! Starts the parts of an agent, with one method for each.

use std::sync::Arc;

use cluster::acl::Authorizer;
use cluster::appconfig::FileFollower;
use cluster::contact::Contact;
use cluster::feed::ChangeFeed;
use cluster::last_known::{OutagePolicy, start_rechecks};
use cluster::leases::{InstanceRegistrar, InstanceWriter, LeaseKeeper};
use cluster::merge::PeerSource;
use cluster::pacing::ListPacer;
use cluster::traffic::Traffic;
use cluster::view::{PermissionWatch, View, ViewSettings};
use cluster::{ClientDismissal, Cluster};
use model::catalog::protection::HealthyThreshold;
use model::gossip::members::Membership;
use peers::PeerHandle;
use rt::{ConnectionLimit, Tasks};
use tokio::sync::watch;

use super::backends::AgentBackends;
use super::{Agent, AgentDependencies};
use crate::config::{Config, DnsSettings, ReloadableSettings};
use crate::containers::Containers;
use crate::dns::{self, DirectDns, DnsDependencies, DnsSockets, DnsZone};
use crate::http::ApiContext;
use crate::leaves::Leaves;
use crate::local::LocalError;
use crate::peer_driver::{self, PeerDependencies};
use crate::placement;
use crate::problem_reports::{ProblemReporter, SelfExamination};
use crate::registries::LocalRegistries;
use crate::templates::{self, TemplateDependencies, TemplateStatuses};

/// The settings, connections and channels that the parts of a starting agent share.
pub(super) struct AgentStartup<'a> {
    pub(super) outside: AgentDependencies,
    pub(super) backends: AgentBackends,
    config: Arc<Config>,
    contact: Contact,
    reloadable: watch::Sender<Arc<ReloadableSettings>>,
    dns: watch::Sender<Arc<DnsSettings>>,
    protection_threshold: watch::Sender<HealthyThreshold>,
    template_pause: watch::Sender<bool>,
    tasks: &'a Tasks,
}

/// The parts that answer reads, in any protocol.
pub(super) struct ReadPath {
    authorizer: Arc<Authorizer>,
    view: Arc<View>,
    traffic: Arc<Traffic>,
    /// The protocol between agents, unless the settings turn it off.
    pub(super) peers: Option<Arc<PeerHandle>>,
}

impl<'a> AgentStartup<'a> {
    /// Wraps the backend, and begins to follow the contact with the servers.
    pub(super) fn new(config: Config, outside: AgentDependencies, tasks: &'a Tasks) -> Self {
        let contact = Contact::start(Arc::clone(&outside.backend), outside.clock.clone(), tasks);
        let backends = AgentBackends::new(&config, &outside, &contact);

        Self {
            reloadable: watch::Sender::new(Arc::new(config.reloadable.clone())),
            dns: watch::Sender::new(Arc::new(config.reloadable.dns.clone())),
            protection_threshold: watch::Sender::new(config.reloadable.protection_threshold),
            template_pause: watch::Sender::new(false),
            config: Arc::new(config),
            outside,
            backends,
            contact,
            tasks,
        }
    }

    /// Starts this node's services and checks.
    pub(super) async fn start_local(&self) -> Result<Arc<LocalRegistries>, LocalError> {
        let backend = Arc::clone(&self.backends.for_node);
        let clock = self.outside.clock.clone();
        let rng = self.outside.rng.clone();
        let local = LocalRegistries::start(
            &self.config,
            backend,
            self.membership(),
            clock,
            rng,
            self.tasks,
        )
        .await?;

        self.tasks.spawn_until_stop("namespaces of this node", Arc::clone(&local).follow_catalog());
        self.tasks.spawn_until_stop("deleted namespaces", Arc::clone(&local).follow_namespaces());
        Ok(local)
    }

    /// Starts to look up the namespaces of the services and checks that clients register in an outage.
    pub(super) fn start_placement(&self, local: &Arc<LocalRegistries>, reads: &ReadPath) {
        let authorizer = Arc::clone(&reads.authorizer);
        let placing = placement::run(Arc::clone(local), authorizer, self.contact.clone());
        self.tasks.spawn_until_stop("placement", placing);
    }

    pub(super) fn start_containers(&self, local: &Arc<LocalRegistries>) -> Containers {
        Containers::start(&self.config, local.of_default(), &self.outside.clock, self.tasks)
    }

    /// Starts the authorizer, the view with its sources for outages, and the traffic rules.
    pub(super) async fn start_reads(&self) -> ReadPath {
        let AgentDependencies { clock, rng, .. } = &self.outside;
        let settings = self.config.cluster();

        let authorizer = self.start_authorizer();
        let plain = Arc::clone(&self.backends.plain);
        authorizer.follow_namespaces(plain, self.config.data_dir.as_deref()).await;

        let peers = peer_driver::create(&self.config, &self.contact, clock, rng);
        let view = self.start_view(&authorizer);

        if let Some(peers) = &peers {
            view.use_peers(self.start_peer_source(peers, &authorizer).await);
        }
        if let Some(last_known) = view.last_known() {
            start_rechecks(last_known, &settings, self.tasks).await;
            self.backends.guard.protect(&authorizer, self.contact.clone());
        }
        if let Some(last_known) = view.last_known_of_any() {
            last_known.follow_erasures(&settings, self.tasks);
        }

        let backend = Arc::clone(&self.backends.plain);
        let traffic = Traffic::new(&settings, &view, backend, clock, rng, self.tasks);
        traffic.set_node_labels(&self.config.reloadable.node_meta);

        ReadPath { authorizer, view, traffic, peers }
    }

    fn start_authorizer(&self) -> Arc<Authorizer> {
        let AgentDependencies { tokens, clock, .. } = &self.outside;
        let contact = match &self.backends.for_token_contact {
            // Questions about tokens have a way to the servers that all other requests lack.
            Some(backend) => Contact::start(Arc::clone(backend), clock.clone(), self.tasks),
            None => self.contact.clone(),
        };

        Authorizer::new(
            &self.config.cluster(),
            Arc::clone(tokens),
            Arc::clone(&self.backends.for_tokens),
            contact,
            clock.clone(),
            self.tasks,
        )
    }

    fn start_view(&self, authorizer: &Arc<Authorizer>) -> Arc<View> {
        let AgentDependencies { clock, rng, .. } = &self.outside;
        let AgentBackends { plain, for_clients, .. } = &self.backends;
        let settings = self.config.cluster();

        let policy = OutagePolicy::start(
            &settings,
            Arc::clone(plain),
            self.contact.clone(),
            self.membership(),
            Arc::clone(authorizer),
            clock.clone(),
            self.tasks,
        );
        let permissions = PermissionWatch::new(&settings, Arc::clone(plain), self.tasks);

        View::with_settings(
            ViewSettings { policy, permissions, is_server: settings.server },
            Arc::clone(for_clients),
            self.contact.clone(),
            clock.clone(),
            rng.clone(),
            self.tasks,
        )
    }

    async fn start_peer_source(
        &self,
        peers: &Arc<PeerHandle>,
        authorizer: &Arc<Authorizer>,
    ) -> Arc<PeerSource> {
        PeerSource::start(
            &self.config.cluster(),
            (Arc::clone(peers), &self.contact),
            self.config.datacenter.as_str().into(),
            Arc::clone(authorizer),
            self.protection_threshold.subscribe(),
            self.outside.clock.clone(),
            self.tasks,
        )
        .await
    }

    pub(super) fn start_dns(
        &self,
        sockets: DnsSockets,
        reads: &ReadPath,
    ) -> Result<DirectDns, dns::StartError> {
        let zone = DnsZone {
            domain: self.config.domain.clone(),
            alt_domain: self.config.alt_domain.clone(),
            datacenter: self.config.datacenter.clone(),
            node_name: self.config.node_name.clone(),
            translate_wan_addrs: self.config.federation.translate_wan_addrs,
        };

        let sources = DnsDependencies {
            zone,
            settings: self.dns.subscribe(),
            protection_threshold: self.protection_threshold.subscribe(),
            traffic: Arc::clone(&reads.traffic),
            tokens: self.outside.tokens.subscribe(),
            view: Arc::clone(&reads.view),
            clock: self.outside.clock.clone(),
            rng: self.outside.rng.clone(),
        };
        dns::start(sockets, sources, self.tasks)
    }

    /// Starts the store for the certificates of services, with those of the last run.
    pub(super) async fn start_leaves(&self, reads: &ReadPath) -> Arc<Leaves> {
        let leaves = Leaves::new(
            Arc::clone(&self.backends.for_clients),
            Arc::clone(&reads.view),
            self.outside.clock.clone(),
            self.outside.rng.clone(),
            self.tasks,
        );

        if let Some(data_dir) = &self.config.data_dir {
            leaves.restore(data_dir).await;
        }
        leaves
    }

    /// Starts the templates. If this node had left, they pause until its services are listed again.
    pub(super) fn start_templates(
        &self,
        reads: &ReadPath,
        local: &Arc<LocalRegistries>,
        leaves: &Arc<Leaves>,
        cluster: &Cluster,
    ) -> TemplateStatuses {
        let has_services = local.all().iter().any(|registry| !registry.services().is_empty());
        let is_returning = self.outside.gossip.has_left_before() && has_services;
        self.template_pause.send_replace(is_returning);
        let is_paused = self.template_pause.subscribe();
        if is_returning {
            let pause = self.template_pause.clone();
            let contact = self.contact.clone();
            let ending = templates::pause::end_when_listed(pause, Arc::clone(local), contact);
            self.tasks.spawn_until_stop("template pause", ending);
        }

        let sources = TemplateDependencies {
            is_paused,
            subscribers: Arc::clone(&cluster.files.subscribers),
            leaves: Arc::clone(leaves),
            config: Arc::clone(&self.config),
            settings: self.reloadable.subscribe(),
            tokens: self.outside.tokens.subscribe(),
            view: Arc::clone(&reads.view),
            authorizer: Arc::clone(&reads.authorizer),
            clock: self.outside.clock.clone(),
        };
        templates::start(sources, self.tasks)
    }

    /// Starts the remaining parts that adapters use: configuration files, leases, feeds and instances.
    pub(super) async fn start_cluster(&self, reads: &ReadPath) -> Cluster {
        let Self { config, backends, contact, tasks, .. } = self;
        let AgentDependencies { tokens, clock, rng, .. } = &self.outside;
        let backend = &backends.for_clients;

        let files = FileFollower::start(
            &config.cluster(),
            Arc::clone(&reads.view),
            Arc::clone(&backends.plain),
            Arc::clone(tokens),
            clock.clone(),
            tasks,
        );
        let leases = LeaseKeeper::new(Arc::clone(backend), contact.clone(), clock.clone(), tasks);

        let cluster = Cluster {
            backend: Arc::clone(backend),
            is_server: config.server,
            contact: contact.clone(),
            dismissal: ClientDismissal::new(contact.clone(), config.server),
            view: Arc::clone(&reads.view),
            authorizer: Arc::clone(&reads.authorizer),
            files,
            feed: ChangeFeed::new(Arc::clone(backend), rng.clone(), tasks),
            recent_writes: backends.limited.recent_writes(),
            pacer: ListPacer::new(clock.clone()),
            protection_threshold: self.protection_threshold.subscribe(),
            traffic: Arc::clone(&reads.traffic),
            instances: InstanceRegistrar::start(
                config.node_name.as_str().into(),
                InstanceWriter::new(Arc::clone(&leases)),
                reads.view.peers().cloned(),
            ),
            leases,
        };

        if let Some(data_dir) = &config.data_dir {
            cluster.instances.restore(data_dir).await;
        }
        cluster
    }

    pub(super) async fn start_peer_driver(
        &self,
        peers: Arc<PeerHandle>,
        cluster: &Cluster,
        local: &Arc<LocalRegistries>,
    ) {
        let sources = PeerDependencies {
            gossip: Arc::clone(&self.outside.gossip),
            backend: Arc::clone(&self.backends.for_node),
            backend_control: Arc::clone(&self.outside.backend_control),
            contact: self.contact.clone(),
            local: Arc::clone(local),
            instances: Arc::clone(&cluster.instances),
            authorizer: Arc::clone(&cluster.authorizer),
            clock: self.outside.clock.clone(),
            rng: self.outside.rng.clone(),
        };
        peer_driver::start(&self.config, peers, sources, self.tasks).await;
    }

    /// Starts the tasks that find this agent's problems and tell the leader about them.
    pub(super) fn start_problem_reports(&self, cluster: &Cluster) {
        let reporter = ProblemReporter {
            subscribers: Arc::clone(&cluster.files.subscribers),
            node: self.config.node_name.as_str().into(),
            node_id: self.config.node_id,
            is_server: self.config.server,
            gossip: Arc::clone(&self.outside.gossip),
            backend: Arc::clone(&self.backends.plain),
            contact: self.contact.clone(),
            tokens: Arc::clone(&self.outside.tokens),
            clock: self.outside.clock.clone(),
            rng: self.outside.rng.clone(),
        };
        self.tasks.spawn_until_stop("problem reports", reporter.run());

        if !self.config.server {
            let examination = SelfExamination {
                data_dir: self.config.data_dir.clone(),
                facts: self.outside.facts.clone(),
                backend_control: Arc::clone(&self.outside.backend_control),
                gossip: self.membership(),
            };
            self.tasks.spawn_until_stop("self-examination", examination.run());
        }
    }

    /// Collects the parts that the handlers of the HTTP API use.
    pub(super) fn api_context(&self, cluster: &Cluster, leaves: Arc<Leaves>) -> ApiContext {
        ApiContext {
            config: Arc::clone(&self.config),
            reloadable: self.reloadable.subscribe(),
            backend: Arc::clone(&self.backends.for_clients),
            backend_control: Arc::clone(&self.outside.backend_control),
            view: Arc::clone(&cluster.view),
            pacer: Arc::clone(&cluster.pacer),
            files: Arc::clone(&cluster.files),
            feed: Arc::clone(&cluster.feed),
            leaves,
            traffic: Arc::clone(&cluster.traffic),
            gossip: self.membership(),
            control: self.outside.control.clone(),
            authorizer: Arc::clone(&cluster.authorizer),
            clock: self.outside.clock.clone(),
            rng: self.outside.rng.clone(),
            metrics: Arc::clone(&self.outside.metrics),
            log: Arc::clone(&self.outside.log),
        }
    }

    pub(super) fn into_agent(
        self,
        local: Arc<LocalRegistries>,
        cluster: Cluster,
        direct_dns: DirectDns,
        http_connections: ConnectionLimit,
    ) -> Agent {
        Agent {
            config: self.config,
            local,
            cluster,
            reloadable: self.reloadable,
            dns: self.dns,
            direct_dns,
            protection_threshold: self.protection_threshold,
            template_pause: self.template_pause,
            tokens: self.outside.tokens,
            gossip: self.outside.gossip,
            servers: self.backends.limited,
            http_connections,
            clock: self.outside.clock,
            rng: self.outside.rng,
        }
    }

    fn membership(&self) -> Arc<dyn Membership> {
        Arc::clone(&self.outside.gossip) as _
    }
}
