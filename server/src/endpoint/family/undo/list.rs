//! Lists what can be taken back, and the scheduled snapshots of all servers.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use model::acl::{Access, Resource};
use model::rpc::{Request, RpcError};
use model::undo::{
    KeyGap, KeyGaps, SavedFile, SavedSnapshot, SnapshotList, UndoEventV1, UndoKindV1, UndoOverview,
    UndoRoom,
};
use model::{LogIndex, Name};
use state::{DeletionCost, State};

use super::files::ClusterFiles;
use crate::acl::UndoCaller;
use crate::backups;
use crate::endpoint::Endpoint;
use crate::endpoint::family::diagnosis::on_thread;
use crate::undo::FileKind;

/// Maximum number of listed events that have no undo file.
const RECENT_EVENTS_MAX: usize = 100;
/// Maximum number of listed gaps.
const GAPS_MAX: usize = 100;
/// Maximum wait for the undo file of the one event that a request asks for. Until the file is complete,
/// nobody knows whether it fits.
const FILE_WAIT_MAX: Duration = Duration::from_secs(20);

impl Endpoint {
    /// Returns the events that the caller may take back, or only the one with this index.
    pub(super) async fn overview(
        &self,
        request: &Request,
        caller: UndoCaller,
        only: Option<LogIndex>,
    ) -> Result<UndoOverview, RpcError> {
        let state = self.parts.consensus.state();
        let now_ms = self.parts.clock.wall_ms();
        let reader = caller.clone();
        let current = Arc::clone(&state);
        let mut overview = on_thread(move || of_state(&current, &reader, only, now_ms)).await?;

        let undo = state.undo();
        // The history drops an entry with a file first. So only its file is worth a promise.
        let needs_file = |index: &LogIndex| {
            undo.filed_events().any(|filed| filed.index == *index)
                && (only.is_some() || undo.recent_event(*index).is_none())
        };
        let filed: Vec<_> = overview.events.iter().map(|it| it.index).filter(needs_file).collect();
        if only.is_none() || !filed.is_empty() {
            self.wait_for_files(FILE_WAIT_MAX, |index| Some(index) == only).await;
            let files = self.cluster_files(request, &caller).await?;
            let is_missing =
                |index: &LogIndex| files.holders(&SavedFile::Undo(*index)).next().is_none();
            overview.unavailable = filed.into_iter().filter(is_missing).collect();
            overview.snapshots_since_ms =
                snapshots(&files).last().map(|(oldest, _)| oldest.wall_ms);
            overview.unreachable = files.unreachable;
        }

        if caller.require_management().is_ok() {
            let folder = self.undo_folder();
            let room = on_thread(move || folder.room(FileKind::Undo(UndoKindV1::Restore))).await?;
            overview.has_data = !backups::is_empty(&state);
            overview.lacks_room = overview.has_data
                && undo.is_on()
                && room.is_ok_and(|room| room < state.data_bytes());
            overview.servers =
                self.parts.consensus.configuration().1.iter().map(|it| it.id).collect();
        }
        Ok(overview)
    }

    /// Tells whether this server could keep the keys with a prefix, or else the whole namespace.
    pub(super) async fn room(
        &self,
        namespace: &Name,
        prefix: Option<Bytes>,
    ) -> Result<UndoRoom, RpcError> {
        let state = self.parts.consensus.state();
        let folder = self.undo_folder();
        let namespace = Name::clone(namespace);

        let exceeds =
            move |kind, bytes| folder.room(FileKind::Undo(kind)).is_ok_and(|room| room < bytes);
        let is_lacking = move || match prefix {
            _ if !state.undo().is_on() => false,
            None => exceeds(UndoKindV1::Namespace, state.namespace_part(&namespace).data_bytes()),
            Some(prefix) => match state.undo().deletion_cost(&namespace, &prefix) {
                DeletionCost::Fits => false,
                DeletionCost::ExceedsHistory => true,
                DeletionCost::File(bytes) => exceeds(UndoKindV1::Keys, bytes),
            },
        };
        Ok(UndoRoom { is_lacking: on_thread(is_lacking).await? })
    }

    pub(super) async fn list_snapshots(
        &self,
        request: &Request,
        caller: &UndoCaller,
    ) -> Result<SnapshotList, RpcError> {
        let files = self.cluster_files(request, caller).await?;
        Ok(SnapshotList { snapshots: snapshots(&files), unreachable: files.unreachable })
    }
}

/// Returns the part of the overview that needs no files.
fn of_state(
    state: &State,
    caller: &UndoCaller,
    only: Option<LogIndex>,
    now_ms: u64,
) -> UndoOverview {
    let undo = state.undo();
    let is_shown = |event: &UndoEventV1| {
        only.is_none_or(|index| index == event.index) && caller.require_event(event, state).is_ok()
    };

    let mut events = match only {
        Some(index) => Vec::from_iter(undo.recent_event(index)),
        None => undo.recent_deletions(),
    };
    events.sort_by_key(|event| Reverse(event.index));
    let recent = events.into_iter().filter(is_shown).take(RECENT_EVENTS_MAX);
    let mut events: Vec<_> =
        recent.chain(undo.filed_events().filter(|it| is_shown(it)).cloned()).collect();
    events.sort_by_key(|event| Reverse(event.index));
    events.dedup_by_key(|event| event.index);

    let keys_since_ms = undo.keys_since_ms(now_ms);
    let is_visible = |name: &Name| caller.subject.as_ref().is_ok_and(|it| it.sees_namespace(name));
    let shorter =
        undo.dropped_changes().filter(|(name, ms)| *ms > keys_since_ms && is_visible(name));
    UndoOverview {
        is_enabled: undo.is_on(),
        events,
        keys_since_ms,
        shorter_histories: shorter.map(|(name, since_ms)| (Name::clone(name), since_ms)).collect(),
        files_since_ms: undo.files_since_ms(now_ms),
        ..UndoOverview::default()
    }
}

/// Returns the gaps of the keys that the caller may write.
pub(super) fn gaps(state: &State, caller: &UndoCaller) -> KeyGaps {
    let Ok(subject) = &caller.subject else { return KeyGaps::default() };

    let mut found = Vec::new();
    for namespace in state.namespaces() {
        let there = subject.clone().in_namespace(namespace);
        let gaps = state.undo().gaps(namespace);
        let gaps = gaps.filter(|(key, ..)| there.allows(Resource::Key, Access::Write, key));
        found.extend(gaps.map(|(key, is_prefix, ms)| (Reverse(ms), namespace, key, is_prefix)));
    }
    found.sort_unstable();

    let newest =
        found.iter().take(GAPS_MAX).map(|&(Reverse(since_ms), namespace, key, is_prefix)| KeyGap {
            namespace: Name::clone(namespace),
            key: Bytes::copy_from_slice(key),
            is_prefix,
            since_ms,
        });
    KeyGaps { newest: newest.collect(), count: found.len() as u64 }
}

/// Returns the snapshots, newest first, each with the servers that have it.
fn snapshots(files: &ClusterFiles) -> Vec<(SavedSnapshot, Vec<Name>)> {
    let all = files.servers.iter().flat_map(|server| {
        server.files.snapshots.iter().map(|snapshot| (snapshot, Name::clone(&server.name)))
    });
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(snapshot, _)| Reverse((snapshot.wall_ms, snapshot.index)));

    // Servers may share the folder of a configured schedule.
    let copies = all.chunk_by(|(one, _), (next, _)| one.name == next.name);
    let servers = |copies: &[(_, Name)]| copies.iter().map(|(_, name)| Name::clone(name)).collect();
    copies.map(|copies| (copies[0].0.clone(), servers(copies))).collect()
}
