//! Commands that concern the whole cluster and belong to no namespace. Their changes wake no
//! blocking reads, except for those of the authority of services, which is stored in `default`.

use std::sync::Arc;

use model::LogIndex;
use model::command::{AutopilotCommandV1, Outcome};
use model::row::{AutopilotV1, ConnectCaV1, ConnectRootV1, ServiceCaV1};
use model::wire::{self, WireKind};

use super::ApplyContext;
use crate::change::{Change, Changes, Table};
use crate::hash::RunningHash;
use crate::state::State;

/// Raises the version of the replicated state's format. The version never falls, because the log
/// may already contain commands that need it.
pub(super) fn raise(state: &mut State, version: u32) -> (Outcome, Changes) {
    state.version = state.version().max(version);
    (Outcome::Done, Vec::new())
}

pub(super) fn autopilot(
    state: &mut State,
    index: LogIndex,
    command: &AutopilotCommandV1,
) -> (Outcome, Changes) {
    let before = state.autopilot.as_deref();
    let (row, holds) = match command {
        AutopilotCommandV1::Set(row) => (row, true),
        // Index 0 never matches here. For other objects it means "create the object if it does not
        // exist", but this command only replaces an existing configuration.
        AutopilotCommandV1::Cas(row, wanted) => {
            (row, before.is_some_and(|before| before.modify_index == *wanted))
        }
        AutopilotCommandV1::Seed(row) => (row, before.is_none()),
    };
    if holds {
        let create_index = before.map_or(index, |before| before.create_index);
        let row = AutopilotV1 { create_index, modify_index: index, ..row.clone() };
        state.autopilot = Some(Arc::new(row));
    }
    (Outcome::Bool(holds), Vec::new())
}

/// Stores the certificate authority, unless there is one already. An existing authority is never
/// replaced, because the certificates that it signed would become invalid.
pub(super) fn connect(
    state: &mut State,
    index: LogIndex,
    made: &ConnectCaV1,
) -> (Outcome, Changes) {
    let holds = state.connect.is_none();
    if holds {
        let row = ConnectCaV1 { create_index: index, modify_index: index, ..made.clone() };
        state.connect = Some(Arc::new(row));
    }
    (Outcome::Bool(holds), Vec::new())
}

/// Replaces the certificates of the first root, unless it has changed after the index `seen`.
pub(super) fn renew(
    state: &mut State,
    index: LogIndex,
    seen: LogIndex,
    roots: &[ConnectRootV1],
) -> (Outcome, Changes) {
    let Some(row) = state.connect.as_mut().filter(|row| row.modify_index == seen) else {
        return (Outcome::Bool(false), Vec::new());
    };
    let row = Arc::make_mut(row);
    row.roots = roots.to_vec();
    row.modify_index = index;

    // Reads of the roots watch this table. While it has no row, they show the first root.
    let wake = state.service_ca().is_none().then(|| Change {
        namespace: model::DEFAULT_NAMESPACE.into(),
        index,
        table: Table::ServiceCa,
        before: None,
        after: None,
        raised: None,
    });
    (Outcome::Bool(true), wake.into_iter().collect())
}

impl ApplyContext<'_> {
    /// Stores the authority of services, unless the stored one has another modify index.
    pub(super) fn service_ca(&mut self, row: &ServiceCaV1) -> Outcome {
        let old = self.space.service_ca.as_ref();
        let (create_index, modified) =
            old.map_or((self.index, LogIndex::ZERO), |old| (old.create_index, old.modify_index));
        if modified != row.modify_index {
            return Outcome::Bool(false);
        }
        let row = Arc::new(ServiceCaV1 { create_index, modify_index: self.index, ..row.clone() });
        let before = self.space.service_ca.replace(Arc::clone(&row));
        self.changed(before, Some(row));
        Outcome::Bool(true)
    }
}

/// Adds the current cluster-wide rows to the hash.
pub(super) fn hash(state: &State, hash: &mut RunningHash) {
    hash.number(state.version.into());
    if let Some(row) = &state.autopilot {
        hash.bytes(&wire::encode(WireKind::SnapshotBlock, &**row));
    }
    if let Some(row) = &state.connect {
        hash.bytes(&wire::encode(WireKind::SnapshotBlock, &**row));
    }
    // The index counts only once it is set, because the hashes of stored logs were made that way.
    if state.acl_bootstrap > LogIndex::ZERO {
        hash.number(state.acl_bootstrap.0);
    }
    state.configured_secrets.iter().for_each(|secret| hash.bytes(secret));
}
