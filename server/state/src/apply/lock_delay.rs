//! Starts lock-delays, and carries those of marked sessions over the deletion of their namespace.
//!
//! The program of a marked session runs on for up to its lock-delay after it has last seen itself as the
//! holder. So until then, no other session may get a key of that name in a namespace of that name.

use std::sync::Arc;

use bytes::Bytes;
use model::row::{MarkedDelayV1, SessionV1};
use model::{DEFAULT_NAMESPACE, Name, SessionId};

use super::ApplyContext;
use crate::change::Changes;
use crate::state::{Space, State};

/// Maximum effective lock-delay in milliseconds. As in Consul, a session can be created with a
/// longer lock-delay, but the delay is shortened to this maximum when it starts.
const LOCK_DELAY_MS_MAX: u64 = 60_000;

impl ApplyContext<'_> {
    /// Starts the lock-delay of a key that a session has lost other than by releasing it.
    pub(super) fn start_lock_delay(&mut self, key: &[u8], session: &SessionV1) {
        let delay_ms = lock_delay_ms(session);
        if delay_ms == 0 {
            return;
        }

        let until_ms = self.now_ms.saturating_add(delay_ms);
        if self.space.session_marks.contains_key(&session.id) {
            self.put_marked_delay(marked_delay(key, until_ms));
        } else if !self.space.marked_delays.is_active(key, until_ms) {
            self.space.lock_delays.put(Bytes::copy_from_slice(key), until_ms);
        }
    }

    /// Stores the delay of a marked session, unless the key has a longer one.
    pub(super) fn put_marked_delay(&mut self, row: MarkedDelayV1) {
        if self.space.marked_delays.get(&row).is_some_and(|it| it.until_ms >= row.until_ms) {
            return;
        }
        if row.kept_for.is_none() && self.space.lock_delays.until_ms(&row.key) < row.until_ms {
            self.space.lock_delays.put(row.key.clone(), row.until_ms);
        }

        let row = Arc::new(row);
        let before = self.space.marked_delays.put(Arc::clone(&row));
        self.changed(before, Some(row));
    }
}

/// Returns the time in milliseconds for which the keys that a session has lost cannot be locked.
pub(super) fn lock_delay_ms(session: &SessionV1) -> u64 {
    // Round up, so that a short delay does not become zero.
    session.lock_delay_ns.div_ceil(1_000_000).min(LOCK_DELAY_MS_MAX)
}

/// Returns the marked delays that must outlast the tables `space`: those that are running, and those that
/// begin because the locks `lost` end.
pub(super) fn lasting_delays<'a>(
    space: &'a Space,
    lost: impl Iterator<Item = &'a (SessionId, Bytes)>,
    now_ms: u64,
) -> Vec<MarkedDelayV1> {
    let marked = lost.filter(|(session, _)| space.session_marks.contains_key(session));
    let started = marked.filter_map(|(session, key)| {
        let delay_ms = lock_delay_ms(space.sessions.get(*session)?);
        Some(marked_delay(key, now_ms.saturating_add(delay_ms)))
    });

    let running = space.marked_delays.iter().map(|row| (**row).clone());
    running.chain(started).filter(|row| row.until_ms > now_ms).collect()
}

/// Lets `default` keep the marked delays of a namespace that was just deleted with the tables `space`.
pub(super) fn keep_delays(state: &mut State, name: &Name, space: &Space) -> Changes {
    let rows = lasting_delays(space, space.kv.held(), state.cluster_time_ms);
    put_all(state, &DEFAULT_NAMESPACE.into(), rows, Some(name))
}

/// Gives a namespace that exists again the delays that `default` has kept for its name.
pub(super) fn return_delays(state: &mut State, name: &Name) -> Changes {
    let Some(default) = state.spaces.get_mut(DEFAULT_NAMESPACE) else { return Vec::new() };
    let rows = Arc::make_mut(default).marked_delays.take_kept_for(name);
    put_all(state, name, rows.into_iter().map(Arc::unwrap_or_clone).collect(), None)
}

fn put_all(
    state: &mut State,
    namespace: &Name,
    rows: Vec<MarkedDelayV1>,
    kept_for: Option<&Name>,
) -> Changes {
    let Some(space) = state.spaces.get_mut(namespace).map(Arc::make_mut) else { return Vec::new() };
    let namespace = Name::clone(namespace);
    let now_ms = state.cluster_time_ms;

    let mut work = ApplyContext::new(space, &state.names, namespace, state.applied, now_ms);
    for row in rows {
        work.put_marked_delay(MarkedDelayV1 { kept_for: kept_for.cloned(), ..row });
    }
    work.changes
}

fn marked_delay(key: &[u8], until_ms: u64) -> MarkedDelayV1 {
    // Copy the key, because it may be a slice of a much larger buffer.
    let key = Bytes::copy_from_slice(key);
    MarkedDelayV1 { kept_for: None, key, until_ms, extensions: Vec::new() }
}
