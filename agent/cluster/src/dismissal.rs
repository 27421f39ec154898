//! A server that may be cut off sends each client away, once in each round.
//!
//! Such a server cannot tell whether the other servers are down or only out of its reach, but its clients
//! can: they have the list of all servers. So it refuses one request of each, and the client tries the
//! others. A client that comes back is served for one round. It is short, because the other servers may get
//! a majority at any time, and because a load balancer also brings clients back by chance.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::instance::names::lease_id;
use model::rpc::RpcError;
use tokio::time::sleep;

use crate::contact::{Contact, ContactStatus};

/// Time for which a client that has come back is served. Several rounds fit into the lease of a connection.
const ROUND: Duration = Duration::from_secs(10);

/// Maximum number of clients that are told apart. Further ones are served.
const CLIENTS_MAX: usize = 262_144;

/// Decides which requests a server refuses so that their clients try other servers.
pub struct ClientDismissal {
    contact: Contact,
    is_server: bool,
    clients: Mutex<SeenClients>,
}

/// A client's address, and a hash of what it asks for. Several programs can share an address.
type ClientKey = (Option<IpAddr>, u64);

/// Which requests of a client are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    /// The first one, and then one in each round.
    First,
    /// The same, but the client gets one answer before.
    Second,
    /// For heartbeats, of which a leader on the other side must get enough.
    EverySecond,
}

/// The clients of one outage (no I/O). Times are durations since its start.
#[derive(Default)]
struct SeenClients {
    /// The start of the outage, as its contact has it.
    outage: Duration,
    seen: BTreeMap<ClientKey, SeenClient>,
}

#[derive(Debug, Clone, Copy)]
struct SeenClient {
    /// Whether its latest request was refused.
    was_refused: bool,
    /// The end of the round that has begun when it came back.
    served_until: Duration,
}

impl ClientDismissal {
    /// Creates the value. It does nothing on a client agent.
    pub fn new(contact: Contact, is_server: bool) -> Arc<Self> {
        Arc::new(Self { contact, is_server, clients: Mutex::default() })
    }

    /// Fails if the client of a heartbeat should try other servers.
    pub(crate) fn admit_heartbeat(
        &self,
        client: Option<IpAddr>,
        lease: u64,
    ) -> Result<(), RpcError> {
        if self.is_starting() {
            return Err(RpcError::NoLeader);
        }
        self.admit(|| ((client, lease), Refusal::EverySecond))
    }

    /// Fails if a client that reads instances or files should try other servers. Unless it is known to have an
    /// earlier answer, it gets one first, so that the refusal fails none of its calls.
    pub fn admit_read(
        &self,
        client: Option<IpAddr>,
        subject: &str,
        has_answer: bool,
    ) -> Result<(), RpcError> {
        let refusal = if has_answer { Refusal::First } else { Refusal::Second };
        self.admit(|| ((client, lease_id("", subject)), refusal))
    }

    /// Returns when a connection that opens now should be closed, so that its client tries other servers.
    /// That also waits for `sign_of_life`.
    pub async fn until_dismissed(&self, sign_of_life: impl Future<Output = ()>) {
        if self.is_active() {
            sleep(ROUND).await;
        }
        self.contact.until(ContactStatus::may_be_cut_off).await;
        sign_of_life.await;
        // A leader may be back by now.
        self.contact.until(ContactStatus::may_be_cut_off).await;
        metrics::counter!("muster.clients.dismissed").increment(1);
    }

    /// Whether clients are sent away now. An adapter must then close the connection of a refused request,
    /// because a load balancer would bring each retry on it back here.
    pub fn is_active(&self) -> bool {
        !self.contact.has_leader() && self.contact.status().may_be_cut_off()
    }

    /// Whether this server has just started, and has yet to find out whether it is cut off.
    pub(crate) fn is_starting(&self) -> bool {
        if !self.is_server || self.contact.has_leader() {
            return false;
        }
        let status = self.contact.status();
        !status.has_had_leader && !status.phase.is_outage()
    }

    fn admit(&self, client: impl FnOnce() -> (ClientKey, Refusal)) -> Result<(), RpcError> {
        if self.contact.has_leader() {
            return Ok(());
        }
        let status = self.contact.status();
        let now = self.contact.elapsed(status.since);
        if status.may_be_cut_off()
            && let (key, refusal) = client()
            && rt::lock(&self.clients).dismisses(status.since, now, key, refusal)
        {
            metrics::counter!("muster.clients.dismissed").increment(1);
            return Err(RpcError::NoLeader);
        }
        Ok(())
    }
}

impl SeenClients {
    /// Records a request, and returns whether it is refused.
    fn dismisses(
        &mut self,
        outage: Duration,
        now: Duration,
        key: ClientKey,
        refusal: Refusal,
    ) -> bool {
        if self.outage != outage {
            *self = Self { outage, seen: BTreeMap::new() };
        }
        if self.seen.len() >= CLIENTS_MAX && !self.seen.contains_key(&key) {
            return false;
        }

        let Some(seen) = self.seen.get_mut(&key) else {
            let was_refused = refusal != Refusal::Second;
            self.seen.insert(key, SeenClient { was_refused, served_until: now });
            return was_refused;
        };
        if seen.was_refused {
            *seen = SeenClient { was_refused: false, served_until: now + ROUND };
        } else {
            seen.was_refused = now >= seen.served_until || refusal == Refusal::EverySecond;
        }
        seen.was_refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_that_comes_back_is_served() {
        let mut clients = SeenClients::default();
        use Refusal::{EverySecond, First, Second};
        // Columns: the outage, the second within it, the client, its rule, the result.
        for (outage, second, client, refusal, is_refused) in [
            (1, 0, 1, First, true),
            (1, 5, 1, First, false),
            (1, 5, 2, Second, false),
            (1, 6, 2, Second, true),
            (1, 7, 2, Second, false),
            (1, 10, 3, EverySecond, true),
            (1, 15, 3, EverySecond, false),
            (1, 20, 3, EverySecond, true),
            (1, 29, 4, First, true),
            (1, 35, 4, First, false),
            (1, 44, 4, First, false),
            (1, 45, 4, First, true),
            (1, 75, 4, First, false),
            (1, 85, 4, First, true),
            (2, 0, 4, First, true),
        ] {
            let (outage, now) = (Duration::from_secs(outage), Duration::from_secs(second));
            let found = clients.dismisses(outage, now, (None, client), refusal);
            assert_eq!(found, is_refused, "client {client} at {second} s");
        }
    }
}
