//! The commands of one round of replication.
//!
//! A leader may fail between any two of them, so their order matters. Deletions come before their records are
//! removed, and new objects after their records. The changes count as seen only with the last command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::acl::secret_hash;
use model::command::{
    AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, ConfigEntryCommandV1, ConfigEntryKeyV1,
};
use model::primary::{GlobalObject, ObjectList, PrimaryCommandV1};
use model::row::{
    AclTokenV1, CopyRecordV1, CopyRoundV1, GroupProgressV1, HeldDifferenceV1, HoldReasonV1,
    ObjectGroupV1, ObjectKeyV1, ObjectVersionV1, SeenChangesV1,
};
use model::wire::encoded_length;
use model::{LogIndex, Name};
use state::State;

use super::comparison::{BreakPolicy, ComparedObject, Comparison, Verdict};
use super::object::{UniqueName, label, unique_names};

/// Target size of a command in bytes.
const COMMAND_BYTES_MAX: usize = 256 << 10;
/// Maximum number of deletions or records in one command. Each has less than 1 KiB.
const KEYS_MAX: usize = 1_024;

/// What a secondary datacenter changes after it has read the objects of the primary one.
#[derive(Debug, Default)]
pub(crate) struct ReplicationRound {
    deleted: Vec<ObjectKeyV1>,
    /// The records that change before the objects are stored.
    records: Vec<CopyRecordV1>,
    /// The objects to store, in batches that fit into one command.
    stored: Vec<Vec<GlobalObject>>,
    /// The records that change afterwards.
    later_records: Vec<CopyRecordV1>,
    /// The progress of each group. Empty if none has changed.
    progress: Vec<(ObjectGroupV1, GroupProgressV1)>,
    /// The labels of the objects that are deleted.
    pub(crate) deleted_labels: Vec<Name>,
    /// Number of differences that were not held back before.
    pub(crate) newly_held: usize,
    /// Whether an object of this datacenter is deleted or replaced.
    pub(crate) overwrites: bool,
}

impl ReplicationRound {
    pub(crate) fn new(
        state: &State,
        theirs: &ObjectList,
        policy: BreakPolicy,
        now_ms: u64,
    ) -> Self {
        let tables = state.global();
        let groups: Vec<_> = theirs.seen.iter().map(|(group, _)| *group).collect();
        let ours = tables.list(&groups);
        let mut local = Vec::new();
        if groups.contains(&ObjectGroupV1::Tokens) {
            local.extend(state.acl().tokens().into_iter().filter(|token| token.local));
        }
        let mut comparison = Comparison::new(&ours, theirs, &local, policy, now_ms);

        let mut old: BTreeMap<_, _> = tables.records(&groups).map(|it| (&it.key, &**it)).collect();
        let declined = theirs.declined.iter().map(|(key, _)| key);
        for key in old.keys().copied().chain(declined) {
            let absent = ComparedObject { ours: None, theirs: None, verdict: Verdict::Keep };
            comparison.objects.entry(key.clone()).or_insert(absent);
        }

        let mut round = Self::default();
        let mut stored = BTreeMap::new();
        for (key, compared) in &comparison.objects {
            let old = old.remove(key);
            let mut record = record_of(key, compared, &comparison, policy);
            let was_held = old.and_then(|old| old.held.as_ref());
            round.newly_held += usize::from(record.held.is_some() && was_held.is_none());

            match &compared.verdict {
                Verdict::Keep | Verdict::Hold(_) => {}
                Verdict::Delete => {
                    round.deleted.push(key.clone());
                    round.deleted_labels.extend(compared.ours.map(|(object, _)| label(object)));
                    round.overwrites = true;
                }
                Verdict::Store(object) => {
                    let refused = was_held.filter(|_| policy == BreakPolicy::Hold);
                    let object = keep_secret(object, compared, refused, &mut record);
                    stored.insert(key.clone(), object);
                    round.overwrites |= compared.ours.is_some();
                    // Until the object is stored, it must not count as seen.
                    if let Some(declined) = old.and_then(|old| old.declined) {
                        round.later_records.push(record.clone());
                        record.declined = Some(declined);
                    }
                }
            }

            let version = compared.ours.map(|(_, version)| *version);
            let current = match old {
                Some(old) => CopyRecordV1 { version: version.or(old.version), ..old.clone() },
                None => CopyRecordV1 { version, ..CopyRecordV1::empty(key.clone()) },
            };
            if record != (CopyRecordV1 { index: LogIndex::ZERO, ..current }) {
                round.records.push(record);
            }
        }

        round.stored = batches(stored, &ours);
        round.progress = progress(state, &ours, theirs, policy, now_ms);
        round
    }

    /// Returns the commands for the objects and for what this datacenter remembers about them.
    pub(crate) fn commands(&self) -> Vec<Command> {
        let records = |records: &[CopyRecordV1]| {
            let chunks = records.chunks(KEYS_MAX);
            chunks.map(|chunk| PrimaryCommandV1::Records(chunk.to_vec()).into()).collect::<Vec<_>>()
        };

        let mut commands: Vec<_> = self.deletions().collect();
        commands.extend(records(&self.records));
        commands.extend(self.puts());
        commands.extend(records(&self.later_records));
        if !self.progress.is_empty() {
            commands.push(PrimaryCommandV1::Copied(self.progress.clone()).into());
        }
        commands
    }

    /// Returns the commands for the objects alone, which the previous release knows.
    pub(crate) fn object_commands(&self) -> Vec<Command> {
        self.deletions().chain(self.puts()).collect()
    }

    fn deletions(&self) -> impl Iterator<Item = Command> {
        self.deleted.chunks(KEYS_MAX).flat_map(|keys| {
            let mut acl = Vec::new();
            let mut deleted = Vec::new();
            for key in keys.iter().cloned() {
                match key {
                    ObjectKeyV1::Policy(id) => acl.push(AclKeyV1::Policy(id)),
                    ObjectKeyV1::Role(id) => acl.push(AclKeyV1::Role(id)),
                    ObjectKeyV1::User(id) => acl.push(AclKeyV1::User(id)),
                    ObjectKeyV1::Token(id) => acl.push(AclKeyV1::Token(id)),
                    ObjectKeyV1::Entry(kind, name) => deleted.push(ConfigEntryKeyV1 { kind, name }),
                }
            }

            let acl = (!acl.is_empty()).then_some(AclCommandV1::Delete(acl));
            let entries = (!deleted.is_empty())
                .then_some(ConfigEntryCommandV1::Copy { deleted, stored: Vec::new() });
            acl.map(Command::AclV1).into_iter().chain(entries.map(Command::ConfigEntryV1))
        })
    }

    fn puts(&self) -> impl Iterator<Item = Command> {
        self.stored.iter().flat_map(|batch| {
            let mut acl = Vec::new();
            let mut stored = Vec::new();
            for object in batch {
                match object {
                    GlobalObject::Policy(row) => {
                        acl.push(AclRowV1::Policy(Box::new((**row).clone())))
                    }
                    GlobalObject::Role(row) => acl.push(AclRowV1::Role(Box::new((**row).clone()))),
                    GlobalObject::User(row) => acl.push(AclRowV1::User(Box::new((**row).clone()))),
                    GlobalObject::Token(row) => {
                        acl.push(AclRowV1::Token(Box::new((**row).clone())))
                    }
                    GlobalObject::Entry(row) => stored.push((**row).clone()),
                }
            }

            let acl = (!acl.is_empty()).then_some(AclCommandV1::Put(acl, AclPutModeV1::Any));
            let entries = (!stored.is_empty())
                .then_some(ConfigEntryCommandV1::Copy { deleted: Vec::new(), stored });
            acl.map(Command::AclV1).into_iter().chain(entries.map(Command::ConfigEntryV1))
        })
    }
}

/// Returns what this datacenter remembers about a key after the round.
fn record_of(
    key: &ObjectKeyV1,
    compared: &ComparedObject<'_>,
    comparison: &Comparison<'_>,
    policy: BreakPolicy,
) -> CopyRecordV1 {
    let ComparedObject { ours, theirs, verdict } = compared;
    let Comparison { we, they, .. } = comparison;

    // We are about to count all that they have seen, so only what neither side has seen stays declined.
    let ours_declined = we.declined.get(key).filter(|change| !they.has_seen(key, **change));
    let theirs_declined = they.declined.get(key);
    let declined = match policy {
        BreakPolicy::Hold => ours_declined.or(theirs_declined.filter(|it| !we.has_seen(key, **it))),
        BreakPolicy::Accept => theirs_declined,
    };
    let mut record =
        CopyRecordV1 { declined: declined.copied(), ..CopyRecordV1::empty(key.clone()) };

    let reason = match verdict {
        Verdict::Hold(reason) => *reason,
        Verdict::Delete => return record,
        Verdict::Keep | Verdict::Store(_) => {
            return CopyRecordV1 {
                version: theirs.or(*ours).map(|(_, version)| *version),
                ..record
            };
        }
    };

    record.version = ours.map(|(_, version)| *version);
    let ObjectVersionV1 { created, modified } = theirs.map(|(_, it)| *it).unwrap_or_default();
    let mut refused_secret = None;
    match reason {
        HoldReasonV1::NameTaken | HoldReasonV1::Linked => {
            let is_same_object = record.version.is_some_and(|own| own.created == created);
            record.declined = Some(if is_same_object { modified } else { created });
        }
        HoldReasonV1::Returning | HoldReasonV1::OlderVersion => {
            let own = ours.and_then(|(object, _)| secret_of(object));
            let secret = theirs.and_then(|(object, _)| secret_of(object));
            refused_secret = secret.filter(|_| secret != own).map(secret_hash);
        }
        HoldReasonV1::OnlyHere => {}
    }

    let label = theirs.or(*ours).map(|(object, _)| label(object)).unwrap_or_default();
    record.held = Some(HeldDifferenceV1 { reason, label, created, refused_secret });
    record
}

fn secret_of(object: &GlobalObject) -> Option<&str> {
    match object {
        GlobalObject::Token(token) => Some(&token.secret.0),
        _ => None,
    }
}

/// Returns the object to store. An edit of a token's older version arrives, but without the secret that a new
/// password has replaced. `was_held` is the difference before the round, and stays in `record` in that case.
fn keep_secret(
    object: &GlobalObject,
    compared: &ComparedObject<'_>,
    was_held: Option<&HeldDifferenceV1>,
    record: &mut CopyRecordV1,
) -> GlobalObject {
    if let GlobalObject::Token(new) = object
        && let Some((GlobalObject::Token(own), _)) = compared.ours
        && was_held.is_some_and(|held| held.refused_secret == Some(secret_hash(&new.secret.0)))
    {
        record.held = was_held.cloned();
        let token = AclTokenV1 { secret: own.secret.clone(), ..AclTokenV1::clone(new) };
        return GlobalObject::Token(Arc::new(token));
    }
    object.clone()
}

/// Distributes objects among commands of limited size.
///
/// An object follows those to which it links, so a new token never lacks a policy. If it takes over the name
/// of another object, that is renamed in the same command or in an earlier one. One command can even swap two
/// names, because it replaces all of its objects at once.
fn batches(
    mut changed: BTreeMap<ObjectKeyV1, GlobalObject>,
    ours: &ObjectList,
) -> Vec<Vec<GlobalObject>> {
    let mut holders: BTreeMap<UniqueName, ObjectKeyV1> = BTreeMap::new();
    for (object, _) in ours.objects.iter().filter(|(object, _)| changed.contains_key(&object.key()))
    {
        holders.extend(unique_names(object).into_iter().map(|name| (name, object.key())));
    }

    // A sign-in would end at once if it arrived before the new secret of its user.
    let is_sign_in = |key: &ObjectKeyV1| matches!(changed.get(key), Some(GlobalObject::Token(token)) if token.signed_in_user().is_some());
    let mut keys: Vec<ObjectKeyV1> = changed.keys().cloned().collect();
    keys.sort_by_cached_key(is_sign_in);

    let mut batches: Vec<Vec<GlobalObject>> = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for key in keys {
        let mut pending = Vec::from_iter(changed.remove(&key));
        while let Some(object) = pending.pop() {
            let names = unique_names(&object);
            pending.extend(names.iter().filter_map(|name| changed.remove(holders.get(name)?)));
            bytes += encoded_length(&object);
            batch.push(object);
        }
        if bytes >= COMMAND_BYTES_MAX {
            batches.push(std::mem::take(&mut batch));
            bytes = 0;
        }
    }
    batches.extend((!batch.is_empty()).then_some(batch));
    batches
}

/// Returns the progress of the groups after a round, or nothing if it is stored already.
fn progress(
    state: &State,
    ours: &ObjectList,
    theirs: &ObjectList,
    policy: BreakPolicy,
    now_ms: u64,
) -> Vec<(ObjectGroupV1, GroupProgressV1)> {
    let row = state.global().row();
    let choice = row.and_then(|row| row.choice.as_ref()).map_or(0, |choice| choice.number);
    let copied = Some(CopyRoundV1 { choice, time_ms: now_ms });

    let mut all = Vec::new();
    let mut has_changed = false;
    for ((group, own), (_, other)) in ours.seen.iter().zip(&theirs.seen) {
        let mut seen =
            if policy == BreakPolicy::Hold { own.clone() } else { SeenChangesV1::default() };
        other.0.iter().for_each(|change| seen.add(*change));
        if seen.0.len() > SeenChangesV1::PERIODS_MAX {
            let ours = ours.objects.iter().flat_map(|(_, it)| [it.created, it.modified]);
            let used: BTreeSet<_> =
                ours.chain(other.0.iter().copied()).map(|it| it.period).collect();
            seen.trim(|period| used.contains(&period));
        }

        let last = row.and_then(|row| row.group(*group).copied);
        has_changed |= seen != *own || last.is_none_or(|last| last.choice != choice);
        all.push((*group, GroupProgressV1 { seen, copied }));
    }
    if has_changed { all } else { Vec::new() }
}
