//! A client agent's view between fake servers and fake peers, for tests of reads in an outage.
//!
//! Use it with tokio's paused time. An outage of minutes then takes milliseconds.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::acl::AgentTokens;
use model::row::Status;
use rt::{Clock, Rng, Tasks};
use tokio::sync::watch;

use super::catalog::DATACENTER;
use super::{FakeCatalog, FakeMembership, FakePeers, ServerHealth, settings};
use crate::acl::{Authorizer, TokenStore};
use crate::contact::Contact;
use crate::last_known::OutagePolicy;
use crate::merge::PeerSource;
use crate::settings::{AclSettings, ClusterSettings};
use crate::view::View;

/// Number of client agents.
const AGENTS: u8 = 4;

/// The client agents `n1` to `n4` and their servers.
pub struct FakeDatacenter {
    /// The view of `n1`.
    pub view: Arc<View>,
    /// The servers. A change here alone is one that an agent has not made.
    pub catalog: FakeCatalog,
    /// The client agents. A change here alone is one that has not reached the servers.
    pub peers: Arc<FakePeers>,
    /// Dropping them stops the agents.
    pub tasks: Tasks,
}

impl FakeDatacenter {
    /// Starts a datacenter without access control. `n1` stores its answers in `data_dir`.
    pub async fn start(data_dir: &Path) -> Self {
        Self::with_rules(data_dir, None).await
    }

    /// Like [`FakeDatacenter::start`]. With `rules`, access control is on, and each token has them.
    pub async fn with_rules(data_dir: &Path, rules: Option<&str>) -> Self {
        let acl = AclSettings { enabled: rules.is_some(), ..AclSettings::default() };
        let data_dir = Some(data_dir.to_owned());
        let config = ClusterSettings { server: false, data_dir, acl, ..settings() };
        let catalog = FakeCatalog::new(rules.unwrap_or_default());
        let backend = || catalog.servers.backend();
        let clock = Clock::system;
        let tasks = Tasks::new();

        let contact = Contact::start(backend(), clock(), &tasks);
        let tokens = Arc::new(TokenStore::open(AgentTokens::default(), None));
        let authorizer =
            Authorizer::new(&config, tokens, backend(), contact.clone(), clock(), &tasks);
        let policy = OutagePolicy::start(
            &config,
            backend(),
            contact.clone(),
            FakeMembership::alone(),
            Arc::clone(&authorizer),
            clock(),
            &tasks,
        );

        let peers = FakePeers::start(AGENTS, &contact, &tasks);
        let source = PeerSource::start(
            &config,
            (peers.own_handle(), &contact),
            DATACENTER.into(),
            authorizer,
            watch::channel(Default::default()).1,
            clock(),
            &tasks,
        );
        let source = source.await;

        let rng = Rng::from_seed(1);
        let view = View::with_settings(policy.into(), backend(), contact, clock(), rng, &tasks);
        view.use_peers(source);

        Self { view, catalog, peers, tasks }
    }

    /// Registers a passing instance such as `web-1` at an agent, and in the catalog.
    pub fn register(&self, node: u8, id: &str) {
        self.peers.register(node, id, Status::Passing);
        self.catalog.register("", node, id, Status::Passing);
    }

    /// Makes the servers fail, and returns once the outage has begun and the peers have spoken.
    pub async fn begin_outage(&self, health: ServerHealth) {
        self.catalog.set_health(health);
        self.view.contact().until(|status| status.phase.is_outage()).await;
        self.settle().await;
    }

    /// Waits until a change has reached all agents.
    pub async fn settle(&self) {
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
}
