//! Lets a server follow all services during an outage, also those that nobody has asked it about.
//!
//! Its clients may have no other agent, and expect it to know each service. If it is cut off later, it
//! can no longer learn what has changed since the outage began.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{DEFAULT_NAMESPACE, Name};
use peers::{DiscoveryMode, DiscoverySubject, PeerHandle};
use tokio::time::{sleep, timeout};

/// A shorter outage is only an election, after which the catalog has all changes.
const OUTAGE_MIN: Duration = Duration::from_secs(2);

/// Maximum number of services that are followed without a question. Each costs three requests every 15 s.
const SERVICES_MAX: usize = 1_024;

/// Shortest time between two looks at the names of the services.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// Runs until the agent stops.
pub(super) async fn follow_in_outages(peers: Arc<PeerHandle>) {
    let mut modes = peers.modes();
    loop {
        _ = modes.wait_for(|mode| *mode == DiscoveryMode::Outage).await;
        let ending = modes.wait_for(|mode| *mode != DiscoveryMode::Outage);
        if timeout(OUTAGE_MIN, ending).await.is_ok() {
            continue;
        }
        tokio::select! {
            biased;
            _ = modes.wait_for(|mode| *mode == DiscoveryMode::Normal) => {}
            () = follow(&peers) => {}
        }
    }
}

/// Subscribes to each service of the default namespace that peers name.
async fn follow(peers: &Arc<PeerHandle>) {
    let namespace = Name::from(DEFAULT_NAMESPACE);
    let Some(names) = peers.subscribe(DiscoverySubject::service_names(&namespace)) else { return };
    let (mut changes, mut followed) = (names.changes(), BTreeMap::new());
    loop {
        for (name, _) in names.report([]).merge_names(&[]) {
            if followed.len() < SERVICES_MAX {
                let subject = DiscoverySubject::service(&namespace, &name);
                followed.entry(name).or_insert_with(|| peers.subscribe(subject));
            }
        }
        sleep(LOOK_PAUSE).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
}
