//! The result of the lookup of a token's namespace, and the notice that a token has moved to another one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use model::Name;
use model::acl::TokenHome;
use model::rpc::RpcError;
use tokio::sync::watch;

/// What an agent knows about the namespace for a token's requests that name none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HomeLookup {
    /// The servers have said so, now or before an outage.
    Known(Arc<TokenHome>),
    /// The token does not exist in this datacenter.
    InvalidToken,
    /// The token could not be checked, for this reason. It may belong to any namespace, so nothing that
    /// lasts may happen in its name: no write at the servers, no rendered file, no choice of a command.
    /// For the rest, see [`Authorizer::may_serve_without_home`](super::Authorizer::may_serve_without_home).
    Unavailable(RpcError),
}

/// The current namespaces of the tokens that have waiting reads, by their secrets.
#[derive(Default)]
pub(super) struct WatchedHomes(Mutex<BTreeMap<Name, watch::Sender<Name>>>);

/// Waits until a token's requests go to another namespace.
pub struct HomeWatch(watch::Receiver<Name>);

impl WatchedHomes {
    /// Follows a token whose requests go to `namespace` now. Also returns whether it was not followed yet.
    pub(super) fn subscribe(&self, secret: &Name, namespace: &Name) -> (HomeWatch, bool) {
        let mut tokens = rt::lock(&self.0);
        if let Some(sender) = tokens.get(secret) {
            return (HomeWatch(sender.subscribe()), false);
        }

        let (sender, receiver) = watch::channel(Name::clone(namespace));
        tokens.insert(Name::clone(secret), sender);
        (HomeWatch(receiver), true)
    }

    /// Records the namespace of a token, as its latest permissions choose it.
    pub(super) fn publish(&self, secret: &Name, namespace: &str) {
        if let Some(sender) = rt::lock(&self.0).get(secret)
            && **sender.borrow() != *namespace
        {
            sender.send_replace(namespace.into());
        }
    }

    /// Forgets a token if no read follows it any more. Returns whether it has done so.
    pub(super) fn remove_if_unused(&self, secret: &Name) -> bool {
        let mut tokens = rt::lock(&self.0);
        let is_unused = tokens.get(secret).is_none_or(watch::Sender::is_closed);
        if is_unused {
            tokens.remove(secret);
        }
        is_unused
    }
}

impl HomeWatch {
    /// Returns the token's namespace as soon as it is not `namespace`.
    pub async fn moved_from(&mut self, namespace: &str) -> Name {
        let moved = self.0.wait_for(|current| **current != *namespace).await;
        match moved.map(|current| Name::clone(&current)) {
            Ok(current) => current,
            // The agent is stopping.
            Err(_) => std::future::pending().await,
        }
    }
}
