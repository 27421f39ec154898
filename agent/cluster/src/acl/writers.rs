//! The tokens with which clients of this agent may register services. The agent gets grants for
//! them, so that its peers believe such registrations while no server can be reached.

use std::collections::BTreeSet;
use std::sync::Mutex;

use model::Name;
use tokio::sync::Notify;

use super::known::{ENTRIES_MAX, SECRET_BYTES_MAX};

/// Collects tokens with their namespaces, and hands out each pair once.
#[derive(Debug, Default)]
pub struct WriterTokens {
    state: Mutex<WriterState>,
    added: Notify,
}

#[derive(Debug, Default)]
struct WriterState {
    seen: BTreeSet<(Name, Name)>,
    /// The pairs that have not been handed out.
    new: BTreeSet<(Name, Name)>,
}

impl WriterTokens {
    /// Records that a client uses a token to register services in a namespace.
    pub fn note(&self, secret: &Name, namespace: &Name) {
        let mut state = rt::lock(&self.state);
        if state.seen.len() >= ENTRIES_MAX {
            state.seen.clear();
        }
        let pair = (Name::clone(secret), Name::clone(namespace));
        let has_room = state.new.len() < ENTRIES_MAX && secret.len() <= SECRET_BYTES_MAX;
        if has_room && state.seen.insert(pair.clone()) {
            state.new.insert(pair);
            self.added.notify_one();
        }
    }

    /// Hands out the pairs of a token again, because its policies have changed.
    pub(super) fn on_new_permissions(&self, secret: &Name) {
        let state = &mut *rt::lock(&self.state);
        let from_here = state.seen.range((Name::clone(secret), Name::default())..);
        for pair in from_here.take_while(|(known, _)| known == secret) {
            state.new.insert(pair.clone());
            self.added.notify_one();
        }
    }

    /// Waits for new pairs of a token and a namespace. Loses none if it is cancelled.
    pub async fn take(&self) -> BTreeSet<(Name, Name)> {
        self.added.notified().await;
        std::mem::take(&mut rt::lock(&self.state).new)
    }
}
