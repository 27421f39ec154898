//! Reads of the global objects with their versions, and of what replication holds back.

use std::sync::Arc;

use model::command::{AclCommandV1, AclKeyV1, AclRowV1, Command};
use model::primary::{GlobalObject, ObjectList};
use model::row::{
    ChangeStampV1, CopyRecordV1, HeldDifferenceV1, HoldReasonV1, ObjectGroupV1, ObjectKeyV1,
    ObjectVersionV1, OwnPeriodV1, PrimaryStateV1, SeenChangesV1,
};
use model::{AclId, DEFAULT_NAMESPACE, LogIndex};

use super::AclTables;
use crate::change::Table;
use crate::fold::fold;
use crate::state::{Space, State};
use crate::watch::{WatchKey, WatchedData};

/// The global objects of a state, and its part in replication.
#[derive(Debug, Clone, Copy)]
pub struct GlobalTables<'a>(pub(crate) &'a Space);

impl State {
    /// Returns the global objects.
    pub fn global(&self) -> GlobalTables<'_> {
        GlobalTables(self.space(DEFAULT_NAMESPACE))
    }
}

impl AclTables {
    /// Returns the global objects of the same state.
    pub fn global(&self) -> GlobalTables<'_> {
        GlobalTables(&self.space)
    }
}

fn tables_of(group: ObjectGroupV1) -> &'static [Table] {
    match group {
        ObjectGroupV1::Policies => &[Table::AclPolicies, Table::AclRoles],
        ObjectGroupV1::Tokens => &[Table::AclTokens, Table::AclUsers],
        ObjectGroupV1::Entries => &[Table::ConfigEntries],
    }
}

impl<'a> GlobalTables<'a> {
    /// Returns the keys that a change of [`Self::row`] or of these groups wakes.
    pub fn watch_keys(groups: &[ObjectGroupV1]) -> Vec<WatchKey> {
        let tables =
            groups.iter().flat_map(|group| tables_of(*group)).chain([&Table::PrimaryState]);
        let key = |table: &Table| WatchKey {
            namespace: DEFAULT_NAMESPACE.into(),
            watched: WatchedData::Table(*table),
        };
        tables.map(key).collect()
    }

    /// Returns this datacenter's part in replication.
    pub fn row(self) -> Option<&'a PrimaryStateV1> {
        self.0.primary.row.as_deref()
    }

    /// Returns the index of the last change of [`Self::list`].
    pub fn index(self, groups: &[ObjectGroupV1]) -> LogIndex {
        let tables = groups.iter().flat_map(|group| tables_of(*group));
        let own = self.0.indexes.table(Table::PrimaryState);
        tables.map(|table| self.0.indexes.table(*table)).fold(own, LogIndex::max)
    }

    /// Returns the last change of a group within a period of this datacenter, if there was one.
    pub(crate) fn last_change(
        self,
        group: ObjectGroupV1,
        period: &OwnPeriodV1,
    ) -> Option<ChangeStampV1> {
        let last = tables_of(group).iter().map(|table| self.0.indexes.table(*table)).max()?;
        let index = period.until.map_or(last, |until| until.min(last));
        (index > period.after).then_some(ChangeStampV1 { period: period.id, index })
    }

    /// Returns the changes of a group that this datacenter has made or copied.
    pub fn seen(self, group: ObjectGroupV1) -> SeenChangesV1 {
        let Some(row) = self.row() else { return SeenChangesV1::default() };
        let mut seen = row.group(group).seen.clone();
        if let Some(last) = row.open_period().and_then(|open| self.last_change(group, open)) {
            seen.add(last);
        }
        seen
    }

    /// Returns the objects of a group.
    pub fn objects(self, group: ObjectGroupV1) -> Vec<GlobalObject> {
        let acl = &self.0.acl;
        match group {
            ObjectGroupV1::Policies => {
                let policies = acl.policies.iter().cloned().map(GlobalObject::Policy);
                policies.chain(acl.roles.iter().cloned().map(GlobalObject::Role)).collect()
            }
            ObjectGroupV1::Tokens => {
                let users = acl.users.iter().cloned().map(GlobalObject::User);
                let tokens = acl.tokens.iter().filter(|token| !token.local);
                users.chain(tokens.cloned().map(GlobalObject::Token)).collect()
            }
            ObjectGroupV1::Entries => {
                super::config_entry::all(self.0).into_iter().map(GlobalObject::Entry).collect()
            }
        }
    }

    /// Like [`Self::list`], for another datacenter. The objects that have returned in an earlier primary datacenter
    /// count as declined, so that a datacenter which has them holds their deletion back.
    pub fn offer(self, groups: &[ObjectGroupV1]) -> ObjectList {
        let returning = self.held().filter(|(key, held)| {
            held.reason == HoldReasonV1::Returning && groups.contains(&key.group())
        });

        let mut list = self.list(groups);
        list.declined.extend(returning.map(|(key, held)| (key.clone(), held.created)));
        list
    }

    /// Returns the objects of these groups, with all that is needed to compare them with another datacenter's.
    pub fn list(self, groups: &[ObjectGroupV1]) -> ObjectList {
        let objects = groups.iter().flat_map(|group| self.objects(*group));
        let with_version = |object: GlobalObject| {
            let version = self.version(&object);
            (object, version)
        };
        let declined = |record: &Arc<CopyRecordV1>| Some((record.key.clone(), record.declined?));

        ObjectList {
            seen: groups.iter().map(|group| (*group, self.seen(*group))).collect(),
            declined: self.records(groups).filter_map(declined).collect(),
            objects: objects.map(with_version).collect(),
        }
    }

    /// Returns the version of an object of this state.
    pub fn version(self, object: &GlobalObject) -> ObjectVersionV1 {
        let record = self.0.primary.record(&object.key());
        let (since, recorded) =
            record.and_then(|record| Some((record.index, record.version?))).unwrap_or_default();
        let own = |index: LogIndex| self.row().filter(|_| index > since)?.own_stamp(index);

        let [created, modified] = object.indexes().map(own);
        ObjectVersionV1 {
            created: created.unwrap_or(recorded.created),
            modified: modified.unwrap_or(recorded.modified),
        }
    }

    /// Returns the records of these groups.
    pub fn records(self, groups: &[ObjectGroupV1]) -> impl Iterator<Item = &'a Arc<CopyRecordV1>> {
        self.0.primary.records().filter(|record| groups.contains(&record.key.group()))
    }

    /// Returns the differences that are held back, except for objects that were only here and are gone.
    pub fn held(self) -> impl Iterator<Item = (&'a ObjectKeyV1, &'a HeldDifferenceV1)> {
        let all = self.0.primary.held().filter_map(|it| Some((&it.key, it.held.as_ref()?)));
        all.filter(move |(key, held)| held.reason != HoldReasonV1::OnlyHere || self.contains(key))
    }

    /// Whether this datacenter has an object that the primary one has never had.
    pub fn is_only_here(self, key: &ObjectKeyV1) -> bool {
        let held = self.0.primary.record(key).and_then(|record| record.held.as_ref());
        let is_unknown = held.is_some_and(|held| match held.reason {
            HoldReasonV1::OnlyHere => true,
            // The name of an entry is its key, so one record is about the objects of both sides.
            HoldReasonV1::NameTaken => matches!(key, ObjectKeyV1::Entry(..)),
            HoldReasonV1::OlderVersion | HoldReasonV1::Returning | HoldReasonV1::Linked => false,
        });
        is_unknown && self.contains(key)
    }

    /// Whether a secret has returned in the primary datacenter, after it was revoked here.
    pub fn refuses(self, secret_hash: &[u8; 32]) -> bool {
        self.0.primary.refuses(secret_hash)
    }

    /// Whether this datacenter has already seen the end of a token's version, whose secret it does not have.
    pub fn has_outlived(self, accessor: AclId, version: ObjectVersionV1) -> bool {
        let key = ObjectKeyV1::Token(accessor);
        let change = if self.contains(&key) { version.modified } else { version.created };
        let is_declined = self.0.primary.record(&key).is_some_and(|it| it.declined == Some(change));

        !is_declined && self.seen(ObjectGroupV1::Tokens).contains(change)
    }

    /// Whether a command stores or deletes a global object.
    pub fn is_changed_by(self, command: &Command) -> bool {
        let is_global_row = |row: &AclRowV1| match row {
            AclRowV1::Token(token) => !token.local,
            AclRowV1::Policy(_) | AclRowV1::Role(_) | AclRowV1::User(_) => true,
            AclRowV1::AuthMethod(_) | AclRowV1::BindingRule(_) => false,
        };
        let acl = &self.0.acl;
        let is_global_key = |key: &AclKeyV1| match key {
            AclKeyV1::Token(accessor) => acl.tokens.get(*accessor).is_some_and(|it| !it.local),
            AclKeyV1::Policy(_) | AclKeyV1::Role(_) | AclKeyV1::User(_) => true,
            AclKeyV1::AuthMethod(name) => {
                let method = acl.auth_methods.get(&fold(name));
                method.is_some_and(|method| &*method.token_locality == "global")
            }
            AclKeyV1::BindingRule(_) => false,
        };

        match command {
            Command::AclV1(AclCommandV1::Put(rows, _)) => rows.iter().any(is_global_row),
            Command::AclV1(AclCommandV1::Delete(keys)) => keys.iter().any(is_global_key),
            Command::AclV1(AclCommandV1::Bootstrap { .. }) | Command::ConfigEntryV1(_) => true,
            _ => false,
        }
    }

    fn contains(self, key: &ObjectKeyV1) -> bool {
        let acl = &self.0.acl;
        match key {
            ObjectKeyV1::Policy(id) => acl.policies.get(*id).is_some(),
            ObjectKeyV1::Role(id) => acl.roles.get(*id).is_some(),
            ObjectKeyV1::User(id) => acl.users.get(*id).is_some(),
            ObjectKeyV1::Token(id) => acl.tokens.get(*id).is_some_and(|token| !token.local),
            ObjectKeyV1::Entry(kind, name) => self.0.config_entries.get(kind, name).is_some(),
        }
    }
}
