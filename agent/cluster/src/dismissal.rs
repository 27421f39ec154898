//! A server that may be cut off sends each client away, once in each round.
//!
//! Such a server cannot tell whether the other servers are down or only out of its reach, but its clients
//! can: they have the list of all servers. So it refuses one request of each, and the client tries the
//! others. A client that comes back has found nothing better, and is served until the next round, by which
//! time the other servers may have got a majority. The rounds of a client begin with its first request.
//!
//! A client behind a load balancer also comes back by chance. It is sent away at every second heartbeat,
//! so that a leader on the other side gets enough of them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::instance::names::lease_id;
use model::rpc::RpcError;
use tokio::time::{sleep, timeout};

use crate::contact::{Contact, ContactStatus};

/// A client that has stayed away for this long has used another server, and is sent away again. Clients
/// of Eureka send a request every 30 s.
const ABSENCE_MAX: Duration = Duration::from_secs(120);

/// The same for a client whose connection was closed. It tries the other servers at once, each for 3 s.
const RECONNECT_MAX: Duration = Duration::from_secs(20);
/// Length of the first round. Each further one is twice as long as the one before, up to [`ROUND_MAX`].
const FIRST_ROUND: Duration = Duration::from_secs(30);

/// Maximum length of a round.
const ROUND_MAX: Duration = Duration::from_secs(240);

/// Time for which a new connection is served first, so that its program can start.
const CONNECTION_GRACE: Duration = Duration::from_secs(10);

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
    First,
    Second,
    EverySecond,
    /// Like `First`, for a client with a lasting connection.
    Connection,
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
    /// The time of its first request, at which its first round begins.
    first: Duration,
    /// The time of its latest request.
    latest: Duration,
    /// Whether that request was refused.
    was_refused: bool,
    /// The end of the round in which it was last sent away.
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
        is_roaming: impl FnOnce() -> bool,
    ) -> Result<(), RpcError> {
        if self.is_starting() {
            return Err(RpcError::NoLeader);
        }
        self.admit(|| {
            ((client, lease), if is_roaming() { Refusal::EverySecond } else { Refusal::First })
        })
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
    pub async fn until_dismissed(&self, client: IpAddr, sign_of_life: impl Future<Output = ()>) {
        let key = (Some(client), 0);
        let is_due = || self.admit(|| (key, Refusal::Connection)).is_err();
        let status = self.contact.status();
        if is_due() {
            sleep(CONNECTION_GRACE).await;
        } else if status.may_be_cut_off() {
            let first = rt::lock(&self.clients).seen.get(&key).map(|seen| seen.first);
            let now = self.contact.elapsed(status.since);
            let served_time = round_end(first.unwrap_or_default(), now + CONNECTION_GRACE) - now;
            _ = timeout(served_time, self.contact.until(|status| !status.phase.is_lost())).await;
        }
        self.contact.until(ContactStatus::may_be_cut_off).await;
        sign_of_life.await;
        // A leader may be back by now.
        self.contact.until(ContactStatus::may_be_cut_off).await;
        // The next connection from this address is that of a client which has come back.
        is_due();
    }

    /// Whether this server has just started, and has yet to find out whether it is cut off.
    pub(crate) fn is_starting(&self) -> bool {
        if !self.is_server || self.contact.has_leader() {
            return false;
        }
        let status = self.contact.status();
        !status.has_had_leader && !status.phase.is_lost()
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
        let known = self.seen.get(&key).filter(|known| {
            let was_closed = known.was_refused && refusal == Refusal::Connection;
            now < known.latest + if was_closed { RECONNECT_MAX } else { ABSENCE_MAX }
        });
        let served_until = known.map_or(Duration::ZERO, |known| known.served_until);
        let is_refused = known.map_or(refusal != Refusal::Second, |known| {
            !known.was_refused && (now >= served_until || refusal == Refusal::EverySecond)
        });
        let first = known.map_or(now, |known| known.first);
        let served_until = if is_refused { round_end(first, now) } else { served_until };
        let seen = SeenClient { first, latest: now, was_refused: is_refused, served_until };
        self.seen.insert(key, seen);
        is_refused
    }
}

/// Returns the end of the round that has this time, for a client whose rounds have begun at `first`.
fn round_end(first: Duration, time: Duration) -> Duration {
    let (mut end, mut length) = (first + FIRST_ROUND, FIRST_ROUND);
    while end <= time {
        length = ROUND_MAX.min(length * 2);
        end += length;
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_double_up_to_four_minutes() {
        let first = Duration::from_secs(1_000);
        let ends = std::iter::successors(Some(first), |end| Some(round_end(first, *end)));
        let seconds: Vec<_> = ends.take(7).map(|end| (end - first).as_secs()).collect();
        assert_eq!(seconds, [0, 30, 90, 210, 450, 690, 930]);
    }

    #[test]
    fn client_that_comes_back_is_served() {
        let mut clients = SeenClients::default();
        use Refusal::{Connection, EverySecond, First, Second};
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
            (1, 58, 4, First, false),
            (1, 59, 4, First, true),
            (1, 64, 4, First, false),
            (1, 118, 4, First, false),
            (1, 119, 4, First, true),
            (1, 215, 1, First, true),
            (1, 220, 1, First, false),
            (1, 245, 1, First, true),
            (1, 250, 1, First, false),
            (1, 305, 1, First, true),
            (1, 310, 1, First, false),
            (1, 424, 1, First, false),
            (1, 425, 1, First, true),
            (2, 0, 1, First, true),
            (2, 0, 2, Connection, true),
            (2, 25, 2, Connection, true),
            (2, 41, 2, Connection, false),
        ] {
            let (outage, now) = (Duration::from_secs(outage), Duration::from_secs(second));
            let found = clients.dismisses(outage, now, (None, client), refusal);
            assert_eq!(found, is_refused, "client {client} at {second} s");
        }
    }
}
