//! Settings, tokens and outage policies for tests.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::acl::{AclIdentity, AgentTokens};
use model::backend::Backend;
use model::id::{AclId, LogIndex};
use model::row::AclPolicyV1;
use rt::{Clock, Rng, Tasks};
use tokio::time::sleep;

use super::FakeMembership;
use crate::acl::{Authorizer, TokenStore};
use crate::appconfig::FileFollower;
use crate::contact::Contact;
use crate::dismissal::ClientDismissal;
use crate::feed::ChangeFeed;
use crate::handles::Cluster;
use crate::last_known::{FILE, OutagePolicy};
use crate::leases::{InstanceRegistrar, InstanceWriter, LeaseKeeper};
use crate::settings::{AclSettings, ClusterSettings, LastKnownSettings};
use crate::traffic::Traffic;
use crate::view::View;

/// Returns the settings of the server `n1`.
pub fn settings() -> ClusterSettings {
    ClusterSettings {
        node_name: "n1".into(),
        datacenter: "dc1".into(),
        translate_wan_addrs: false,
        server: true,
        data_dir: None,
        last_known_good_max_age: Duration::from_secs(72 * 3600),
        last_known: LastKnownSettings::default(),
        acl: AclSettings::default(),
    }
}

/// Returns what a server says about a token with these rules.
pub fn identity(accessor: AclId, rules: &str) -> AclIdentity {
    let policy = AclPolicyV1 {
        id: accessor,
        name: "p".into(),
        description: "".into(),
        rules: rules.into(),
        datacenters: Vec::new(),
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    };
    let policies = vec![Arc::new(policy)];
    AclIdentity { accessor, policies, default_allow: false, expires_ms: 0, local: false }
}

/// Returns the policy of an agent with these settings.
pub fn policy(backend: Arc<dyn Backend>, config: &ClusterSettings, tasks: &Tasks) -> OutagePolicy {
    let clock = Clock::system();
    let tokens = Arc::new(TokenStore::open(AgentTokens::default(), None));
    let contact = Contact::start(Arc::clone(&backend), clock.clone(), tasks);
    let authorizer = Authorizer::new(
        config,
        tokens,
        Arc::clone(&backend),
        contact.clone(),
        clock.clone(),
        tasks,
    );
    OutagePolicy::start(config, backend, contact, FakeMembership::alone(), authorizer, clock, tasks)
}

/// Returns the access of the server `n1` to `backend`.
pub fn cluster(backend: Arc<dyn Backend>, tasks: &Tasks) -> Cluster {
    let (config, clock, servers) = (settings(), Clock::system(), || Arc::clone(&backend));
    let tokens = Arc::new(TokenStore::open(AgentTokens::default(), None));
    let view = View::new(servers(), clock.clone(), Rng::from_seed(1), tasks);
    let contact = view.contact().clone();
    let authorizer = Authorizer::new(
        &config,
        Arc::clone(&tokens),
        servers(),
        contact.clone(),
        clock.clone(),
        tasks,
    );
    let files = FileFollower::start(&config, Arc::clone(&view), servers(), tokens, clock, tasks);
    let leases = LeaseKeeper::new(Arc::clone(&backend), contact.clone(), Clock::system(), tasks);
    let instances =
        InstanceRegistrar::start("n1".into(), InstanceWriter::new(Arc::clone(&leases)), None);
    let feed = ChangeFeed::new(servers(), Rng::from_seed(2), tasks);
    Cluster {
        traffic: traffic(&view, servers(), tasks),
        backend,
        is_server: true,
        dismissal: ClientDismissal::new(contact.clone(), true),
        contact,
        view,
        authorizer,
        files,
        feed,
        leases,
        instances,
        recent_writes: Arc::default(),
        protection_threshold: tokio::sync::watch::channel(Default::default()).1,
        pacer: crate::pacing::ListPacer::new(Clock::system()),
    }
}

/// Returns the traffic rules of an agent without access control.
pub fn traffic(view: &Arc<View>, backend: Arc<dyn Backend>, tasks: &Tasks) -> Arc<Traffic> {
    Traffic::new(&settings(), view, backend, &Clock::system(), &Rng::from_seed(3), tasks)
}

/// Waits until an agent that is stopping has closed its file in this folder.
pub async fn until_closed(folder: &Path) {
    while redb::Database::open(folder.join(FILE)).is_err() {
        sleep(Duration::from_millis(2)).await;
    }
}
