//! Lets one search run at a time, so that searches never take more than one processor.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::rpc::RpcError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of searches that wait. Further ones are refused.
const WAITING_MAX: usize = 64;
/// The same for the searches from one address.
const WAITING_OF_CLIENT_MAX: usize = 8;
/// Time after which a waiting search is refused.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The searches that wait for their turn.
pub(crate) struct SearchQueue {
    turn: Arc<Semaphore>,
    /// The client's address of each waiting search.
    waiting: Mutex<Vec<Option<IpAddr>>>,
}

/// Takes a search out of the queue when it is dropped.
struct WaitingSearch<'a>(&'a SearchQueue, Option<IpAddr>);

impl Default for SearchQueue {
    fn default() -> Self {
        Self { turn: Arc::new(Semaphore::new(1)), waiting: Mutex::default() }
    }
}

impl SearchQueue {
    /// Waits until a search may run. The next one runs when the permit is dropped.
    pub(crate) async fn turn(
        &self,
        client: Option<IpAddr>,
    ) -> Result<OwnedSemaphorePermit, RpcError> {
        let _waiting = self.enter(client).ok_or(RpcError::Busy)?;
        let permit = tokio::time::timeout(WAIT_MAX, Arc::clone(&self.turn).acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or(RpcError::Busy)
    }

    fn enter(&self, client: Option<IpAddr>) -> Option<WaitingSearch<'_>> {
        let mut waiting = rt::lock(&self.waiting);
        let own = waiting.iter().filter(|other| **other == client).count();
        (waiting.len() < WAITING_MAX && own < WAITING_OF_CLIENT_MAX).then(|| {
            waiting.push(client);
            WaitingSearch(self, client)
        })
    }
}

impl Drop for WaitingSearch<'_> {
    fn drop(&mut self) {
        let mut waiting = rt::lock(&self.0.waiting);
        if let Some(place) = waiting.iter().position(|client| *client == self.1) {
            waiting.swap_remove(place);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn one_client_cannot_fill_the_queue() {
        let queue = SearchQueue::default();
        let enter = |client: u8| queue.enter(Some(Ipv4Addr::new(10, 0, 0, client).into()));
        let of_one: Vec<_> = std::iter::from_fn(|| enter(0)).take(100).collect();
        let of_others: Vec<_> = (1..100).filter_map(enter).collect();
        assert_eq!(of_one.len(), WAITING_OF_CLIENT_MAX);
        assert_eq!(of_one.len() + of_others.len(), WAITING_MAX);
        drop(of_one);
        assert!(enter(0).is_some());
    }
}
