//! Adapts the tables of a snapshot to the cluster into which it is restored.
//!
//! All blocking reads wake after a restore, so no step returns its list of changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::command::EnvelopeV1;
use model::{DEFAULT_NAMESPACE, LogIndex, Name};

use super::ApplyContext;
use super::live_nodes::NodeTrust;
use super::lock_delay::return_delays;
use super::restored_locks::inherited_delays;
use super::znodes::end_restored_sessions;
use crate::intern::Interner;
use crate::state::{Space, State};
use crate::table::DroppedChanges;
use crate::versions;

/// The log entry that completes a restore.
pub(crate) struct RestoreEntry<'a> {
    pub(crate) envelope: &'a EnvelopeV1,
    pub(crate) index: LogIndex,
    /// The state version before the restore.
    pub(crate) version: u32,
    /// The cluster time of the snapshot, in milliseconds.
    pub(crate) then_ms: u64,
    /// The cluster time of the entry, in milliseconds.
    pub(crate) now_ms: u64,
}

impl State {
    /// Gives the namespaces that a restore has brought back the lock-delays that were kept for their names.
    pub(crate) fn return_kept_delays(&mut self) {
        let kept = self.space(DEFAULT_NAMESPACE).marked_delays.iter();
        let names = kept.filter_map(|row| row.kept_for.clone());
        let names: BTreeSet<Name> = names.filter(|name| self.has_namespace(name)).collect();

        for name in names {
            return_delays(self, &name);
        }
    }
}

impl RestoreEntry<'_> {
    /// Adds to the snapshot's tables in `restored` what must outlast the restore of the state `before`.
    pub(crate) fn merge(&self, restored: &mut State, before: &State) {
        for (name, space) in &before.spaces {
            // `default` always stays, so that its blocking reads also see a higher index.
            let is_default = &**name == DEFAULT_NAMESPACE;
            if is_default || self.is_in_use(space) {
                let namespace = space.namespace.clone().filter(|_| !is_default);
                let empty = || Space { namespace, ..Space::default() }.into();
                restored.spaces.entry(name.clone()).or_insert_with(empty);
            }
        }

        let mut names: Vec<_> = restored.spaces.keys().cloned().collect();
        // `default` comes first, because the others copy its nodes.
        names.sort_by_key(|name| &**name != DEFAULT_NAMESPACE);
        for name in names {
            let default = restored.spaces.get(DEFAULT_NAMESPACE).cloned().unwrap_or_default();
            let default = (&*name != DEFAULT_NAMESPACE).then_some(&*default);
            let before = before.spaces.get(&name).map(|before| &**before);
            if let Some(space) = restored.spaces.get_mut(&name) {
                self.merge_space(Arc::make_mut(space), before, default, &restored.names);
            }
        }
    }

    /// Whether a namespace stays although the snapshot lacks it. It then keeps only the rows that are
    /// the reason: services with leases or of agents, and lock-delays.
    fn is_in_use(&self, space: &Space) -> bool {
        let trust = NodeTrust::new(self.version, false);
        let has_leases = space.leases.iter().any(|lease| lease.ttl_ms > 0);
        let has_agents = (space.node_copies.keys())
            .any(|node| space.has_registrations_on(node) && trust.is_confirmed(space, node));
        let has_delays = || {
            self.version >= versions::RESTORE_SETTLES_LOCKS
                && !inherited_delays(space, &Space::default(), self.now_ms).is_empty()
        };

        has_leases || has_agents || space.clients.leases.has_instances() || has_delays()
    }

    /// Merges one namespace. `default` has the merged tables of `default`, unless this is that namespace.
    fn merge_space(
        &self,
        space: &mut Space,
        before: Option<&Space>,
        default: Option<&Space>,
        names: &Interner,
    ) {
        let archived = space.clone();
        let trust = NodeTrust::new(self.version, default.is_none());
        let with_locks = before.filter(|_| self.version >= versions::RESTORE_SETTLES_LOCKS);

        end_restored_sessions(space, names, self.index, self.then_ms);
        if let Some(before) = before.filter(|_| self.version >= versions::RESTORE_KEEPS_LIVE_NODES)
        {
            self.step(space, names, |work| {
                work.keep_live_nodes(before, trust);
                work.keep_leased_instances(before);
                work.end_empty_leases();
                work.remove_vacated();
            });
        }
        if default.is_none() && self.version >= versions::RESTORE_MARKS_NODES {
            self.step(space, names, |work| work.mark_unconfirmed_nodes(before, trust));
        }
        if default.is_none() {
            // A restore may be the very work for which the datacenter was drained.
            let drain = before.and_then(|before| before.traffic.drain.clone());
            if drain != space.traffic.drain {
                self.step(space, names, |work| work.replace_drain(drain));
            }
        }
        if let Some(default) = default.filter(|_| !space.node_copies.is_empty()) {
            self.step(space, names, |work| work.restore_copies(default, before, self.version));
        }
        if let Some(before) = with_locks {
            self.step(space, names, |work| {
                work.end_sessions_with_other_locks(before, self.now_ms);
                work.leave_former_queues(before);
                work.end_empty_leases();
                work.remove_vacated();
                work.remove_unused_copies();
            });
        }

        space.restored(self.index, self.then_ms, self.now_ms);
        if let Some(before) = with_locks {
            for (key, until_ms) in inherited_delays(before, space, self.now_ms) {
                let until_ms = until_ms.max(space.lock_delays.until_ms(&key));
                space.lock_delays.put(key, until_ms);
            }
            ApplyContext::new(space, names, Name::default(), self.index, self.now_ms)
                .inherit_marked_delays(before);
        }
        if self.version >= versions::DROPPED_CHANGES {
            space.set_dropped_changes(DroppedChanges::after_restore(before, &archived, space));
        }
    }

    /// Changes the restored tables, which still have the cluster time of the snapshot.
    fn step(
        &self,
        space: &mut Space,
        names: &Interner,
        change: impl FnOnce(&mut ApplyContext<'_>),
    ) {
        let mut work = ApplyContext::new(space, names, Name::default(), self.index, self.then_ms);
        change(&mut work);
        // Sessions may have ended, and deleted their keys.
        work.release_bound_keys(self.envelope, self.version);
    }
}
