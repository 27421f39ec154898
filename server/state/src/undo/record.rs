//! Notes what a log entry has done, and hands the data of large losses to the server.

use std::sync::Arc;

use bytes::Bytes;
use model::acl::secret_hash;
use model::command::{Command, EnvelopeV1, NamespaceCommandV1};
use model::undo::{FILES_PER_KIND_MAX, UndoEventV1, UndoKindV1};
use model::{AclId, DEFAULT_NAMESPACE, Name};

use super::{
    FiledEventV1, KeyChangeV1, LogPointV1, LostData, RemovedTokenV1, UndoRecords, filed_keys,
};
use crate::change::{Change, Table};
use crate::retained::{ClockMarkV1, RetainedChange as _, RetainedLogs};
use crate::state::State;
use crate::table::LoggedChange as _;
use crate::versions;

/// Size in bytes above which the keys that one entry deletes get an undo file. It must never change.
pub(super) const FILED_BYTES: u64 = if cfg!(test) { 4 << 10 } else { 1 << 20 };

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

    /// Notes the times of the current entry, for undo and the timeline.
    pub(crate) fn mark_time(&mut self, wall_ms: u64) {
        let at = LogPointV1 { index: self.applied, wall_ms };
        let mark = ClockMarkV1 { at, cluster_ms: self.cluster_time_ms };
        if self.version < versions::NOISY_YIELD_FIRST || !self.undo.clock.needs(&mark) {
            return;
        }

        if !self.undo.clock.has_begun() {
            self.begin_pasts_of_earlier_namespaces(at);
        }
        Arc::make_mut(&mut self.undo).clock.add(mark);
    }

    /// Gives a beginning to the namespaces that were created before [`versions::NOISY_YIELD_FIRST`], but after
    /// the records began. The first thing that is known of each has to stand for its creation.
    fn begin_pasts_of_earlier_namespaces(&mut self, now: LogPointV1) {
        Arc::make_mut(&mut self.timeline).forget_dropped_indexes();

        for name in self.namespaces().cloned().collect::<Vec<_>>() {
            let created = self.namespace_created(&name);
            let Some(index) = created.filter(|index| *index > self.undo.head.keys_begin.index)
            else {
                continue;
            };

            let change = self.undo.log(&name).and_then(|log| log.changes().first()).map(|it| it.at);
            let known = change.into_iter().chain(self.timeline.first_event(&name)).min();
            let begin = LogPointV1 { index, ..known.unwrap_or(now) };
            Arc::make_mut(&mut self.timeline).set_begin(&name, begin);
            if self.undo.is_on() {
                Arc::make_mut(&mut self.undo).logs.edit(&name, |log| log.begin = Some(begin));
            }
        }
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

        if let Some(name) = self.created_namespace(changes) {
            Arc::make_mut(&mut self.undo).begin_namespace(name, now);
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

    /// Returns the namespace that an entry has created, if the state version records that.
    pub(crate) fn created_namespace<'a>(&self, changes: &'a [Change]) -> Option<&'a Name> {
        let own = changes.iter().find(|change| change.table == Table::Namespaces)?;
        // `default` gets its row with its first settings.
        let is_new = own.before.is_none() && &*own.namespace != DEFAULT_NAMESPACE;
        (is_new && self.version >= versions::NOISY_YIELD_FIRST).then_some(&own.namespace)
    }

    /// Takes the data of the events that have got an undo file since the last call. The caller saves it.
    pub fn take_lost_data(&mut self) -> Vec<(UndoEventV1, LostData)> {
        std::mem::take(&mut self.lost_data)
    }

    fn record_keys(&mut self, envelope: &EnvelopeV1, changes: &[Change]) {
        let records = Arc::make_mut(&mut self.undo);
        let bytes_before = records.bytes();
        for of_namespace in changes.chunk_by(|one, next| one.namespace == next.namespace) {
            records.push(of_namespace, envelope.wall_ms);
        }
        let bytes = records.bytes() - bytes_before;

        // An entry that cannot be kept must not take the others with it.
        if bytes > records.head.settings.history_bytes_max
            && self.version >= versions::NOISY_YIELD_FIRST
        {
            records.drop_entry(&envelope.namespace, self.applied);
        }
        if changes.len() > 1 && bytes > FILED_BYTES {
            self.file_keys(envelope, changes);
        }
        Arc::make_mut(&mut self.undo).trim(self.version);
    }

    /// Gives a large entry an undo file, because the history drops it first.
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
        if self.version >= versions::NOISY_YIELD_FIRST {
            records.begin_namespace(name, now);
        }
        if records.log(name).is_some_and(|log| log.gaps.len() == 0) {
            records.logs.remove(name);
        }

        let event = event(UndoKindV1::Namespace, name, now, before.space(name).kv.count());
        let data = LostData::of_state(before.namespace_part(name));
        self.file(FiledEventV1 { event, removed_token: None }, data);
    }

    fn record_restore(&mut self, before: State, actor: &str, now: LogPointV1) {
        let tokens = self.acl().tokens();
        let hashes: Vec<_> = tokens.iter().map(|token| secret_hash(&token.secret.0)).collect();
        let is_missing = |token: &RemovedTokenV1| !hashes.contains(&token.secret_hash);

        let records = Arc::make_mut(&mut self.undo);
        records.head.keys_begin = now;
        match self.version >= versions::NOISY_YIELD_FIRST {
            true => records.edit_all_logs(|log, files| log.begin_at(now, files)),
            false => records.logs = RetainedLogs::default(),
        }
        // A token that is back can be deleted on purpose.
        for filed in records.filed.iter_mut() {
            Arc::make_mut(filed).removed_token = filed.removed_token.filter(is_missing);
        }
        self.forget_deleted_logs();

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
        let changes = changes.iter().filter_map(|change| KeyChangeV1::of(change, wall_ms));
        self.logs.edit(&first.namespace, |log| changes.for_each(|change| log.push(change)));
    }

    /// Drops the changes of a namespace's name, so that its past begins with this entry.
    fn begin_namespace(&mut self, name: &Name, now: LogPointV1) {
        self.logs.edit(name, |log| log.begin_at(now, &filed_keys(&self.filed, name)));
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
