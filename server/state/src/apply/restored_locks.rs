//! Settles the locks when a snapshot is restored into a cluster that has sessions of its own.
//!
//! Programs act on the locks that they have now, whatever the snapshot says. So a session ends if the
//! restore would take a lock from it or give it one. Its program learns of that by its next renewal,
//! and the lock-delay gives it time to stop.

use std::collections::BTreeSet;

use bytes::Bytes;
use model::SessionId;

use super::ApplyContext;
use super::lock_delay::{lasting_delays, lock_delay_ms};
use crate::state::Space;

impl ApplyContext<'_> {
    /// Ends the restored sessions whose locks differ from those in `before`, the tables before the
    /// restore. `now_ms` is the cluster time of `before`.
    pub(super) fn end_sessions_with_other_locks(&mut self, before: &Space, now_ms: u64) {
        let restored = &*self.space;
        let losers = changed_locks(before, restored).map(|(session, _)| *session);
        // A session that only the snapshot has may still run, as after the loss of all servers. It
        // keeps its locks unless another program may be using one of them.
        let winners = changed_locks(restored, before).filter(|(session, key)| {
            before.sessions.get(*session).is_some()
                || holder(before, key).is_some()
                || before.lock_delays.active(key, now_ms)
        });
        let ended: BTreeSet<SessionId> = losers.chain(winners.map(|(id, _)| *id)).collect();

        ended.into_iter().for_each(|session| self.end_session(session));
    }

    /// Takes over the running delays of marked sessions from `before`, and starts those of the locks that
    /// such sessions lose.
    pub(super) fn inherit_marked_delays(&mut self, before: &Space) {
        let rows = lasting_delays(before, changed_locks(before, self.space), self.now_ms);
        rows.into_iter().for_each(|row| self.put_marked_delay(row));
    }

    /// Takes the sessions that exist in `before` out of the queues that they have left since the
    /// snapshot. They would otherwise get a lock for which their programs no longer wait.
    pub(super) fn leave_former_queues(&mut self, before: &Space) {
        let waiters = &self.space.lock_waiters;
        let rows = waiters.keys().filter_map(|key| waiters.queue(key)).flat_map(|it| it.values());
        let former = rows.filter(|row| {
            before.sessions.get(row.session).is_some()
                && before.lock_waiters.get(&row.key, row.session).is_none()
        });
        let former: Vec<_> = former.cloned().collect();

        for row in former {
            self.leave_queue(&row.key, row.session);
        }
    }
}

/// Returns the lock-delays that the tables `restored` must take over from `before`, each with its end:
/// those that are running, and those of the locks that their holders lose.
pub(super) fn inherited_delays(before: &Space, restored: &Space, now_ms: u64) -> Vec<(Bytes, u64)> {
    let started = changed_locks(before, restored).filter_map(|(session, key)| {
        let delay_ms = lock_delay_ms(before.sessions.get(*session)?);
        Some((key.clone(), now_ms.saturating_add(delay_ms)))
    });
    let all = before.lock_delays.rows().into_iter().chain(started);
    all.filter(|(_, until_ms)| *until_ms > now_ms).collect()
}

/// Returns the locks of `one` that have another holder in `other`, or none.
fn changed_locks<'a>(
    one: &'a Space,
    other: &'a Space,
) -> impl Iterator<Item = &'a (SessionId, Bytes)> {
    one.kv.held().filter(|(session, key)| holder(other, key) != Some(*session))
}

fn holder(space: &Space, key: &[u8]) -> Option<SessionId> {
    space.kv.get(key)?.session()
}
