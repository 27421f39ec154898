//! Notes what a log entry has done, and hands the data of large losses to the server.

use std::sync::Arc;

use bytes::Bytes;
use model::acl::secret_hash;
use model::command::{Command, EnvelopeV1, NamespaceCommandV1};
use model::undo::{FILES_PER_KIND_MAX, UndoEventV1, UndoKindV1};
use model::{AclId, DEFAULT_NAMESPACE, Name};

use super::{FiledEventV1, KeyChangeV1, LogPointV1, LostData, RemovedTokenV1, UndoRecords};
use crate::change::{Change, Table};
use crate::state::State;
use crate::table::LoggedChange as _;
use crate::versions;

/// Size in bytes above which the keys that one entry deletes get an undo file. It must never change.
const FILED_BYTES: u64 = if cfg!(test) { 4 << 10 } else { 1 << 20 };

/// Time in milliseconds for which a token may undo the restore that has removed it. It must never change.
const REMOVED_TOKEN_MS: u64 = 60 * 60 * 1_000;

impl State {
    /// Returns a copy of the state, if this entry may drop tables without listing their rows.
    pub(crate) fn copy_for_undo(&self, envelope: &EnvelopeV1) -> Option<Box<State>> {
        let drops_tables = match &envelope.command {
            Command::NamespaceV1(command) => matches!(**command, NamespaceCommandV1::Delete(_)),
            command => matches!(command, Command::RestoreCommitV1(_)),
        };
        (drops_tables && self.undo.is_on()).then(|| Box::new(self.for_archive()))
    }

    /// Notes the entry that was just applied. `before` is from [`State::copy_for_undo`].
    pub(crate) fn record_for_undo(
        &mut self,
        envelope: &EnvelopeV1,
        changes: &[Change],
        before: Option<Box<State>>,
    ) {
        let now = LogPointV1 { index: self.applied, wall_ms: envelope.wall_ms };
        if !self.undo.is_on() {
            if self.version >= versions::UNDO && self.undo.head.keys_begin == LogPointV1::default()
            {
                Arc::make_mut(&mut self.undo).begin(now);
            }
            return;
        }

        match (before, &envelope.command) {
            (Some(before), Command::NamespaceV1(command)) if !changes.is_empty() => {
                self.record_deleted_namespace(command.name(), &before, now);
            }
            (Some(before), _) if before.epoch != self.epoch => {
                self.record_restore(*before, &envelope.actor, now);
            }
            _ if changes.iter().any(|change| change.table == Table::Kv) => {
                self.record_keys(envelope, changes);
            }
            _ => {}
        }
    }

    /// Takes the data of the events that have got an undo file since the last call. The caller saves it.
    pub fn take_lost_data(&mut self) -> Vec<(UndoEventV1, LostData)> {
        std::mem::take(&mut self.lost_data)
    }

    fn record_keys(&mut self, envelope: &EnvelopeV1, changes: &[Change]) {
        let records = Arc::make_mut(&mut self.undo);
        let bytes_before = records.bytes;
        for of_namespace in changes.chunk_by(|one, next| one.namespace == next.namespace) {
            records.push(of_namespace, envelope.wall_ms);
        }
        let is_large = changes.len() > 1 && records.bytes - bytes_before > FILED_BYTES;
        records.trim();

        if is_large {
            self.file_keys(envelope, changes);
        }
    }

    /// Gives a large entry an undo file, because the history may soon drop it.
    fn file_keys(&mut self, envelope: &EnvelopeV1, changes: &[Change]) {
        let own = changes.iter().filter(|change| change.namespace == envelope.namespace);
        let changes: Vec<_> = own.filter_map(|it| KeyChangeV1::of(it, envelope.wall_ms)).collect();
        // Programs overwrite keys and end leases all day.
        let is_undo = matches!(envelope.command, Command::UndoV1(_));
        let lost = changes.iter().filter(|change| {
            change.before().is_some() && (is_undo || change.is_deletion()) && !change.is_of_lock()
        });
        if lost.map(KeyChangeV1::bytes).sum::<u64>() <= FILED_BYTES {
            return;
        }

        let Some(event) = keys_event(&envelope.namespace, &changes) else { return };
        let data = LostData::of_keys(&event, changes);
        self.file(FiledEventV1 { event, removed_token: None }, data);
    }

    fn record_deleted_namespace(&mut self, name: &Name, before: &State, now: LogPointV1) {
        let records = Arc::make_mut(&mut self.undo);
        // Another team may get the name.
        records.bytes -= records.logs.remove(name).map_or(0, |log| log.bytes());

        let event = event(UndoKindV1::Namespace, name, now, before.space(name).kv.count());
        let data = LostData::of_state(before.namespace_part(name));
        self.file(FiledEventV1 { event, removed_token: None }, data);
    }

    fn record_restore(&mut self, before: State, actor: &str, now: LogPointV1) {
        let tokens = self.acl().tokens();
        let hashes: Vec<_> = tokens.iter().map(|token| secret_hash(&token.secret.0)).collect();
        let is_missing = |token: &RemovedTokenV1| !hashes.contains(&token.secret_hash);

        let records = Arc::make_mut(&mut self.undo);
        records.begin_keys(now);
        // A token that is back can be deleted on purpose.
        for filed in records.filed.iter_mut() {
            Arc::make_mut(filed).removed_token = filed.removed_token.filter(is_missing);
        }

        let removed_token = restoring_token(&before, actor, now.wall_ms).filter(is_missing);
        let event = event(UndoKindV1::Restore, &DEFAULT_NAMESPACE.into(), now, before.sizes().keys);
        self.file(FiledEventV1 { event, removed_token }, LostData::of_state(before));
    }

    pub(super) fn file(&mut self, filed: FiledEventV1, data: LostData) {
        let all = &mut Arc::make_mut(&mut self.undo).filed;
        let is_same_kind = |other: &Arc<FiledEventV1>| other.event.kind == filed.event.kind;
        if all.iter().filter(|other| is_same_kind(other)).count() >= FILES_PER_KIND_MAX
            && let Some(oldest) = all.iter().position(is_same_kind)
        {
            all.remove(oldest);
        }

        self.lost_data.push((filed.event.clone(), data));
        all.push_back(Arc::new(filed));
    }
}

impl UndoRecords {
    /// Appends those of these changes that are of keys. All are of one namespace.
    fn push(&mut self, changes: &[Change], wall_ms: u64) {
        let Some(first) = changes.iter().find(|change| change.table == Table::Kv) else { return };
        let log = match self.logs.get_mut(&first.namespace) {
            Some(log) => log,
            None => self.logs.entry(Name::clone(&first.namespace)).or_default(),
        };

        let log = Arc::make_mut(log);
        for change in changes.iter().filter_map(|change| KeyChangeV1::of(change, wall_ms)) {
            self.bytes += change.bytes();
            log.changes.push(change);
        }
    }
}

fn restoring_token(before: &State, actor: &str, now_ms: u64) -> Option<RemovedTokenV1> {
    let token = before.acl().token(actor.parse::<AclId>().ok()?)?;
    let expires_ms = if token.expires_ms > 0 { token.expires_ms } else { u64::MAX };

    let until_ms = now_ms.saturating_add(REMOVED_TOKEN_MS).min(expires_ms);
    Some(RemovedTokenV1 { secret_hash: secret_hash(&token.secret.0), until_ms })
}

fn event(kind: UndoKindV1, namespace: &Name, at: LogPointV1, deleted_keys: usize) -> UndoEventV1 {
    UndoEventV1 {
        index: at.index,
        wall_ms: at.wall_ms,
        kind,
        namespace: Name::clone(namespace),
        prefix: Bytes::new(),
        deleted_keys: deleted_keys as u64,
        written_keys: 0,
    }
}

/// Describes the changes of one entry. Returns `None` if there are none.
pub(super) fn keys_event<'a>(
    namespace: &Name,
    changes: impl IntoIterator<Item = &'a KeyChangeV1>,
) -> Option<UndoEventV1> {
    let mut changes = changes.into_iter().peekable();
    let first = *changes.peek()?;
    let mut found = event(UndoKindV1::Keys, namespace, first.at, 0);

    let mut prefix = first.key();
    for change in changes {
        let common = prefix.iter().zip(change.key()).take_while(|(one, other)| one == other);
        prefix = &prefix[..common.count()];
        found.deleted_keys += u64::from(change.is_deletion());
        found.written_keys += u64::from(!change.is_deletion());
    }
    Some(UndoEventV1 { prefix: Bytes::copy_from_slice(prefix), ..found })
}
