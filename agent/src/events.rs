//! Keeps the most recent user events that this node has received, for HTTP clients that list or
//! watch them. They are in memory only, so the list is empty after a restart.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::leases::InstanceRegistrar;
use gossip::DeliveredEvent;
use model::Name;
use model::gossip::event::{GossipEvent, UserEvent};
use model::gossip::members::Membership;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::watch;

use crate::registries::LocalRegistries;
use crate::remote_exec::RemoteExec;

/// Maximum number of events kept, as in Consul.
const KEPT: usize = 256;

/// An event and its Lamport time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredEvent {
    /// Lamport time at which the event was fired.
    pub ltime: u64,
    /// The event.
    pub event: UserEvent,
}

/// How often an agent that receives no gossip assumes that it has missed an election.
const MISSED_ELECTION_EVERY: Duration = Duration::from_secs(5);

/// The most recent user events that this node has received. They are kept in memory only.
#[derive(Debug, Default)]
pub struct RecentUserEvents {
    ring: Mutex<VecDeque<Arc<StoredEvent>>>,
    /// Number of events received since the start.
    heard: watch::Sender<u64>,
}

impl RecentUserEvents {
    /// Returns the kept events in the order of their arrival. If `name` is not empty, returns only
    /// the events with this name.
    pub fn list(&self, name: &str) -> Vec<Arc<StoredEvent>> {
        let wanted = |kept: &&Arc<StoredEvent>| name.is_empty() || *kept.event.name == *name;
        rt::lock(&self.ring).iter().filter(wanted).cloned().collect()
    }

    /// Returns a receiver that is notified of every new event.
    pub fn heard(&self) -> watch::Receiver<u64> {
        self.heard.subscribe()
    }

    /// Stores an event unless it was received before. An event can arrive twice, because its sender
    /// may have sent it through two servers.
    pub(crate) fn keep(&self, kept: StoredEvent) -> bool {
        {
            let mut ring = rt::lock(&self.ring);
            if ring.iter().any(|other| other.event.id == kept.event.id) {
                return false;
            }
            if ring.len() >= KEPT {
                ring.pop_front();
            }
            ring.push_back(Arc::new(kept));
        }
        self.heard.send_modify(|count| *count += 1);
        true
    }

    /// Receives events from gossip until gossip stops. `exec` is `None` if this node runs no
    /// programs for `muster exec`.
    pub(crate) async fn run(
        self: Arc<Self>,
        mut gossip: broadcast::Receiver<DeliveredEvent>,
        node: String,
        local: Arc<LocalRegistries>,
        instances: Arc<InstanceRegistrar>,
        exec: Option<RemoteExec>,
    ) {
        loop {
            match gossip.recv().await {
                Ok(heard) => self.on_heard(heard, &node, &local, &instances, exec.as_ref()),
                Err(RecvError::Lagged(count)) => {
                    metrics::counter!("serf.events.dropped", "reason" => "agent").increment(count);
                    tracing::warn!(
                        count,
                        "gossip events lost: this agent is overloaded and did not read them in time"
                    );
                }
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn on_heard(
        &self,
        heard: DeliveredEvent,
        node: &str,
        local: &LocalRegistries,
        instances: &InstanceRegistrar,
        exec: Option<&RemoteExec>,
    ) {
        let event = match heard.event {
            GossipEvent::NewLeader(server) => {
                tracing::info!(%server, "new leader elected");
                instances.on_new_leader();
                return local.all().iter().for_each(|registry| registry.on_new_leader());
            }
            GossipEvent::CompareServices(name) => {
                return compare_if_named(&[name], node, local);
            }
            GossipEvent::CompareServicesOfNodes(names) => {
                return compare_if_named(&names, node, local);
            }
            GossipEvent::User(event) => event,
        };
        let (id, name) = (event.id, event.name.clone());
        if event.is_internal() {
            match exec {
                Some(exec) if event.is_for(node, &local.of_default().services()) => {
                    exec.on_event(&event)
                }
                Some(_) => {}
                None => tracing::info!(%name, %id,
                    "remote execution ignored: it is disabled on this agent (disable_remote_exec)"),
            }
        } else if event.is_for(node, &local.of_default().services())
            && self.keep(StoredEvent { ltime: heard.ltime, event })
        {
            tracing::debug!(%name, %id, "user event received");
        }
    }
}

fn compare_if_named(names: &[Name], node: &str, local: &LocalRegistries) {
    if names.iter().any(|name| name.eq_ignore_ascii_case(node)) {
        local.all().iter().for_each(|registry| registry.compare_now());
    }
}

/// Stands in for the news of a new leader while this agent receives no gossip.
pub(crate) async fn assume_elections(
    gossip: Arc<dyn Membership>,
    instances: Arc<InstanceRegistrar>,
) {
    loop {
        gossip.deafness().await;
        tokio::time::sleep(MISSED_ELECTION_EVERY).await;
        instances.on_new_leader();
    }
}

#[cfg(test)]
mod tests {
    use model::EventId;

    use super::*;

    fn kept(n: u64) -> StoredEvent {
        let event = UserEvent {
            id: EventId(u128::from(n).to_be_bytes()),
            name: if n.is_multiple_of(2) { "even" } else { "odd" }.into(),
            payload: bytes::Bytes::new(),
            node_filter: "".into(),
            service_filter: "".into(),
            tag_filter: "".into(),
        };
        StoredEvent { ltime: n, event }
    }

    #[test]
    fn the_newest_events_are_kept_without_duplicates() {
        let events = RecentUserEvents::default();
        let seen = events.heard();
        for n in 0..300 {
            assert!(events.keep(kept(n)));
            assert!(
                !events.keep(StoredEvent { ltime: 999, ..kept(n) }),
                "told by another server too"
            );
        }
        let times =
            |name: &str| -> Vec<u64> { events.list(name).iter().map(|kept| kept.ltime).collect() };
        assert_eq!(times(""), (44..300).collect::<Vec<_>>());
        assert_eq!(times("odd"), (45..300).step_by(2).collect::<Vec<_>>());
        assert!(times("none").is_empty());
        assert_eq!(*seen.borrow(), 300);
    }
}
