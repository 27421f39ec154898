//! Limits the requests that wait for changes. They may take only a part of the connections, and of the
//! streams of an HTTP/2 connection, so that a client can always renew its session.
//!
//! All programs of a machine have the same address. So once the part for waiters is used up, half of the
//! remaining connections are a reserve for the tokens that hold few.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, Weak};

use model::Name;
use model::rpc::RpcError;

use crate::shared_limit::SharedLimit;

/// Maximum number of concurrent streams of an HTTP/2 connection. It is high because a refused waiter
/// fails, whereas many clients open another connection only when all streams are in use.
pub const STREAMS_MAX: u32 = 16_384;

/// Each limit, divided by this number, is reserved for requests that do not wait.
const RESERVED_PART: usize = 16;

/// The client of a waiting request.
#[derive(Debug, Clone, Default)]
pub struct Waiter {
    /// `None` for a client of a Unix socket.
    pub address: Option<IpAddr>,
    /// The namespace of the request.
    pub namespace: Name,
    /// The secret of its token; empty if it has none.
    pub token: Name,
}

/// Held by a request while it waits. The waiters of a connection share one permit.
pub type WaiterPermit = Arc<CountedConnection>;

/// Admits the waiting requests of one connection.
#[derive(Debug)]
pub struct WaiterLimit {
    connections_max: usize,
    counts: Arc<Mutex<WaitingConnections>>,
    /// The permit of this connection. It has one strong reference for each waiter.
    permit: Mutex<Weak<CountedConnection>>,
}

/// Counts the agent's connections that have at least one waiter.
#[derive(Debug, Default)]
struct WaitingConnections {
    all: SharedLimit,
    /// Has only the addresses with such connections.
    by_address: BTreeMap<IpAddr, SharedLimit>,
}

/// A connection that counts for its first waiter until it is dropped.
#[derive(Debug)]
pub struct CountedConnection {
    counts: Arc<Mutex<WaitingConnections>>,
    waiter: Waiter,
}

impl WaiterLimit {
    /// `connections_max` is the limit for all connections, with and without waiters.
    pub fn new(connections_max: usize) -> Self {
        Self { connections_max, counts: Arc::default(), permit: Mutex::default() }
    }

    /// Returns the limit of one connection, which shares the counts of this one.
    pub fn for_new_connection(&self) -> Self {
        Self { counts: Arc::clone(&self.counts), permit: Mutex::default(), ..*self }
    }

    /// Returns `None` if too many requests wait. `per_client_max` is the limit for all connections of
    /// one address, which a reload can change.
    pub fn admit(&self, mut waiter: Waiter, per_client_max: usize) -> Option<WaiterPermit> {
        let mut shared = rt::lock(&self.permit);
        if shared.strong_count() >= waiting_part(STREAMS_MAX as usize) {
            return None;
        }
        if let Some(permit) = shared.upgrade() {
            return Some(permit);
        }

        waiter.address = waiter.address.map(|address| address.to_canonical());
        rt::lock(&self.counts).add(&waiter, self.connections_max, per_client_max).ok()?;

        let permit = Arc::new(CountedConnection { counts: Arc::clone(&self.counts), waiter });
        *shared = Arc::downgrade(&permit);
        Some(permit)
    }
}

impl WaitingConnections {
    fn add(&mut self, waiter: &Waiter, all_max: usize, address_max: usize) -> Result<(), RpcError> {
        let Waiter { address, namespace, token } = waiter;
        let check = |counts: &mut SharedLimit, name: &str, limit: usize| {
            let reserve = limit / RESERVED_PART / 2;
            counts.check_with_reserve(name, waiting_part(limit), reserve, namespace, token)
        };

        check(&mut self.all, "waiting requests", all_max)?;
        if let Some(of_address) = address.and_then(|address| self.by_address.get_mut(&address)) {
            check(of_address, "waiting requests of one address", address_max)?;
        }

        self.all.add(namespace, token);
        if let Some(address) = address {
            self.by_address.entry(*address).or_default().add(namespace, token);
        }
        Ok(())
    }

    fn remove(&mut self, Waiter { address, namespace, token }: &Waiter) {
        self.all.remove(namespace, token);

        if let Some(address) = address
            && let Some(of_address) = self.by_address.get_mut(address)
            && of_address.remove(namespace, token) == 0
        {
            self.by_address.remove(address);
        }
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        rt::lock(&self.counts).remove(&self.waiter);
    }
}

fn waiting_part(limit: usize) -> usize {
    limit - limit / RESERVED_PART
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_leave_streams_and_connections_for_other_requests() {
        let first = WaiterLimit::new(32);
        let admit = |limit: &WaiterLimit| limit.admit(Waiter::default(), usize::MAX);
        let streams: Vec<_> = std::iter::from_fn(|| admit(&first)).collect();
        assert_eq!(streams.len(), 15_360);

        let connect = || admit(&first.for_new_connection());
        let others: Vec<_> = std::iter::from_fn(connect).collect();
        assert_eq!(others.len(), 29, "the first connection counts once");

        drop(streams);
        assert!(connect().is_some());
    }

    #[test]
    fn one_token_leaves_a_reserve_for_the_others() {
        let address = Some(IpAddr::from([127, 0, 0, 1]));
        for (all_max, address_max) in [(10_000, usize::MAX), (usize::MAX, 10_000)] {
            let limit = WaiterLimit::new(all_max);
            let fill = |token: &str| -> Vec<_> {
                let waiter = Waiter { address, token: token.into(), ..Waiter::default() };
                let connect = || limit.for_new_connection().admit(waiter.clone(), address_max);
                std::iter::from_fn(connect).collect()
            };

            let held = ["pay", "shop", "mail", "late"].map(fill);
            assert_eq!(held.each_ref().map(Vec::len), [9_375, 292, 20, 0]);

            drop(held);
            assert!(rt::lock(&limit.counts).by_address.is_empty());
        }
    }
}
