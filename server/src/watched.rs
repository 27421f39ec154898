//! Values whose changes can be watched.
//!
//! Borrowing the value of a watch channel takes a read lock. A task that holds this lock must not
//! take it a second time. If a writer has begun to wait for the lock in between, the task and the
//! writer block each other forever. Therefore this module returns only copies, never a borrowed
//! value. The module `raft::metrics` passes the borrowed value to a plain function instead. Such a
//! function captures no variables, so it cannot take any lock.
//!
//! [`ValueReceiver::get`] takes no lock at all. Every request calls it several times, and a lock that all
//! requests share would slow them down.
//!
//! Only this module and `raft::metrics` may use watch channels. `tests/tidy/` checks this.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use model::acl::AgentTokens;
use model::row::ConfigEntryV1;
use tokio::sync::watch;

/// Error of a receiver whose sender was dropped. The value will not change any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the watched value has ended")]
pub struct SenderDropped;

/// The sending side of a watched value.
#[derive(Clone)]
pub(crate) struct ValueSender<T> {
    sender: watch::Sender<T>,
    /// A copy of the value. It only changes while the channel is locked, so both are always equal
    /// for those that take the lock.
    copy: Arc<ArcSwap<T>>,
}

impl<T: Clone> ValueSender<T> {
    /// Creates a watched value.
    pub(crate) fn new(first: T) -> Self {
        let copy = Arc::new(ArcSwap::from_pointee(first.clone()));
        Self { sender: watch::Sender::new(first), copy }
    }

    /// Returns a new receiver of the value.
    pub(crate) fn watch(&self) -> ValueReceiver<T> {
        ValueReceiver { receiver: self.sender.subscribe(), copy: Some(Arc::clone(&self.copy)) }
    }

    /// Whether any receiver exists.
    pub(crate) fn has_receivers(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Replaces the value and notifies all receivers.
    pub(crate) fn set(&self, new: T) {
        self.sender.send_modify(|known| {
            self.copy.store(Arc::new(new.clone()));
            *known = new;
        });
    }

    /// Changes the value in place and notifies all receivers.
    #[cfg(test)]
    pub(crate) fn modify(&self, change: impl FnOnce(&mut T)) {
        self.sender.send_modify(|known| {
            change(known);
            self.copy.store(Arc::new(known.clone()));
        });
    }

    /// Returns the current value.
    pub(crate) fn get(&self) -> T {
        T::clone(&self.copy.load())
    }
}

#[cfg(test)]
impl ValueSender<Vec<ConfigEntryV1>> {
    /// Returns this value as a source of config entries.
    pub(crate) fn entry_source(&self) -> ConfigEntrySource {
        ConfigEntrySource(self.sender.subscribe())
    }
}

impl<T: Clone + PartialEq> ValueSender<T> {
    /// Replaces the value and notifies all receivers, unless the new value equals the old one.
    pub(crate) fn set_if_new(&self, new: T) {
        self.sender.send_if_modified(|known| {
            let changed = *known != new;
            if changed {
                self.copy.store(Arc::new(new.clone()));
                *known = new;
            }
            changed
        });
    }
}

impl<T: Clone + Default> Default for ValueSender<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: fmt::Debug> fmt::Debug for ValueSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ValueSender").finish_non_exhaustive()
    }
}

/// The receiving side of a watched value.
#[derive(Clone)]
pub struct ValueReceiver<T> {
    receiver: watch::Receiver<T>,
    /// See [`ValueSender`]. `None` if another crate sends the value.
    copy: Option<Arc<ArcSwap<T>>>,
}

impl<T: Clone> ValueReceiver<T> {
    /// Returns the current value.
    pub fn get(&self) -> T {
        match &self.copy {
            Some(copy) => T::clone(&copy.load()),
            None => self.receiver.borrow().clone(),
        }
    }

    /// Returns the current value and marks it as seen, so that [`ValueReceiver::changed`] waits for the
    /// next value.
    pub fn get_new(&mut self) -> T {
        self.receiver.borrow_and_update().clone()
    }

    /// Waits until the value satisfies a condition, and returns the value.
    ///
    /// # Errors
    /// The sender was dropped, so there will be no further value.
    pub async fn until(&mut self, mut wanted: impl FnMut(&T) -> bool) -> Result<T, SenderDropped> {
        loop {
            let now = self.get_new();
            if wanted(&now) {
                return Ok(now);
            }
            self.changed().await?;
        }
    }
}

impl<T> ValueReceiver<T> {
    /// Waits until the value has changed since it was last marked as seen.
    ///
    /// # Errors
    /// The sender was dropped, so there will be no further change.
    pub async fn changed(&mut self) -> Result<(), SenderDropped> {
        self.receiver.changed().await.map_err(|_| SenderDropped)
    }
}

impl<T> fmt::Debug for ValueReceiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ValueReceiver").finish_non_exhaustive()
    }
}

/// The current tokens of the agent in this process.
#[derive(Debug, Clone)]
pub struct TokenSource(pub watch::Receiver<AgentTokens>);

impl TokenSource {
    /// Returns the current tokens.
    pub(crate) fn get(&self) -> AgentTokens {
        self.0.borrow().clone()
    }

    /// Creates a source in which only the replication token is set.
    #[cfg(test)]
    pub(crate) fn with_replication_token(secret: &str) -> Self {
        let replication = model::row::SecretV1(secret.into());
        Self(watch::channel(AgentTokens { replication, ..AgentTokens::default() }).1)
    }
}

impl Default for TokenSource {
    fn default() -> Self {
        Self(watch::channel(AgentTokens::default()).1)
    }
}

/// The config entries from the agent's settings. They can change when the agent reloads its
/// settings. Their indexes are zero.
#[derive(Debug, Clone)]
pub struct ConfigEntrySource(pub watch::Receiver<Vec<ConfigEntryV1>>);

impl ConfigEntrySource {
    /// Returns a receiver of the entries.
    pub(crate) fn watch(&self) -> ValueReceiver<Vec<ConfigEntryV1>> {
        ValueReceiver { receiver: self.0.clone(), copy: None }
    }
}

impl Default for ConfigEntrySource {
    fn default() -> Self {
        Self(watch::channel(Vec::new()).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_change_is_reported_once_and_an_equal_value_never() {
        let changing = ValueSender::new(1);
        let mut watched = changing.watch();
        assert_eq!(watched.get_new(), 1);
        changing.set_if_new(1);
        assert!(futures_util::poll!(Box::pin(watched.changed())).is_pending());
        changing.set(1);
        assert_eq!(watched.changed().await, Ok(()));
        changing.modify(|now| *now += 1);
        assert_eq!((watched.get(), changing.get()), (2, 2));
        assert_eq!(watched.until(|now| *now == 2).await, Ok(2));
        let waiting = watched.clone();
        drop(changing);
        let (mut waiting, never) = (waiting, |now: &i32| *now == 3);
        assert_eq!(waiting.until(never).await, Err(SenderDropped));
    }

    #[tokio::test]
    async fn reading_a_value_while_waiting_for_it_causes_no_deadlock() {
        let changing = ValueSender::new(0);
        let (mut outer, inner) = (changing.watch(), changing.watch());
        let seen = outer.until(|now| {
            // A writer changes the value between two reads. If the first read had borrowed the
            // value, this would be a deadlock.
            changing.modify(|now| *now += 1);
            inner.get() > *now
        });
        assert_eq!(seen.await, Ok(0));
    }
}
