//! Lets concurrent callers with the same question share one request.

use std::collections::BTreeMap;
use std::sync::Mutex;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, WeakShared};

use crate::lock;

/// A request whose result several callers await. It ends early if all of them have given up.
pub type SharedRequest<T> = Shared<BoxFuture<'static, T>>;

/// The running requests, by key.
pub struct SharedRequests<K, T: Clone> {
    /// Maximum number of requests that run at once.
    most: usize,
    /// May also contain requests that have ended.
    running: Mutex<BTreeMap<K, WeakShared<BoxFuture<'static, T>>>>,
}

impl<K: Ord, T: Clone> SharedRequests<K, T> {
    /// Creates an empty list for at most this many requests at once.
    pub const fn new(most: usize) -> Self {
        Self { most, running: Mutex::new(BTreeMap::new()) }
    }

    /// Returns the running request with this key. If there is none, starts one with `start`.
    /// Returns `None` if too many other requests are running.
    pub fn join(
        &self,
        key: K,
        start: impl FnOnce() -> BoxFuture<'static, T>,
    ) -> Option<SharedRequest<T>> {
        let is_running = |request: &SharedRequest<T>| request.peek().is_none();
        let mut running = lock(&self.running);
        let known = running.get(&key).and_then(WeakShared::upgrade);
        if let Some(request) = known.filter(is_running) {
            return Some(request);
        }
        if running.len() >= self.most {
            running.retain(|_, request| request.upgrade().as_ref().is_some_and(is_running));
        }
        if running.len() >= self.most {
            return None;
        }
        let request = start().shared();
        if let Some(weak) = request.downgrade() {
            running.insert(key, weak);
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use futures_util::future::{join, join_all};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_a_request_and_later_ones_start_another() {
        let requests = SharedRequests::new(8);
        let started = AtomicU32::new(0);
        let ask = |key: u32| {
            let request = requests.join(key, || {
                let number = started.fetch_add(1, Ordering::SeqCst);
                Box::pin(tokio::time::sleep(SECOND).map(move |()| number))
            });
            request.expect("few run")
        };
        assert_eq!(join(ask(7), ask(7)).await, (0, 0));
        // The result of a request that has ended is not used again.
        let first = ask(7);
        assert_eq!(first.clone().await, 1);
        assert_eq!(join(ask(7), ask(8)).await, (2, 3));
        drop(first);
    }

    #[tokio::test(start_paused = true)]
    async fn number_of_running_requests_is_limited() {
        let requests = SharedRequests::new(8);
        let ask = |key: u32| requests.join(key, || Box::pin(tokio::time::sleep(SECOND)));
        let running: Vec<_> = (0..10).filter_map(ask).collect();
        assert_eq!(running.len(), 8);
        assert!(ask(0).is_some(), "it is shared");
        join_all(running).await;
        assert!(ask(10).is_some());
    }
}
