//! Files a deleted namespace, together with the objects of access control that were deleted with it.

use std::sync::Arc;

use model::undo::{UndoEventV1, UndoKindV1};
use model::{DEFAULT_NAMESPACE, Name};

use super::record::event;
use super::{FiledEventV1, LogPointV1, LostData, NamespaceDeletionV1};
use crate::change::{Change, Table};
use crate::state::{Space, State};
use crate::versions;

const TEAM_TABLES: [Table; 4] =
    [Table::AclUsers, Table::AclRoles, Table::AclPolicies, Table::AclTokens];

impl State {
    /// Files the entry with these changes. `before` lacks the namespace if only the objects were left.
    pub(super) fn file_namespace(
        &mut self,
        name: &Name,
        before: &State,
        changes: &[Change],
        now: LogPointV1,
    ) {
        let created = before.namespace_created(name);
        let mut part = match created {
            Some(_) => before.namespace_part(name),
            None => State { applied: now.index, ..State::default() },
        };

        let mut objects = Space::default();
        objects.indexes.raise_all(now.index);
        let deleted = changes.iter().filter(|change| TEAM_TABLES.contains(&change.table));
        for row in deleted.filter_map(|change| change.before.clone()) {
            row.put(&mut objects);
        }
        // A user and its token count once.
        let acl = &objects.acl;
        let count = acl.tokens.count() + acl.roles.iter().count() + acl.policies.iter().count();
        if count > 0 {
            part.spaces.insert(DEFAULT_NAMESPACE.into(), Arc::new(objects));
        }

        let event = event(UndoKindV1::Namespace, name, now, before.space(name).kv.count());
        let event = UndoEventV1 { written_keys: count as u64, ..event };
        self.file(FiledEventV1 { event, removed_token: None }, LostData::of_state(part));
        if self.version >= versions::WHOLE_NAMESPACES {
            self.put_deletion(NamespaceDeletionV1 {
                index: now.index,
                created,
                has_returned: false,
            });
        }
    }

    /// Whether this content of an undo file has users, roles, policies or tokens.
    pub fn has_team_objects(&self) -> bool {
        let space = self.space(DEFAULT_NAMESPACE);
        TEAM_TABLES.iter().any(|table| table.rows(space).next().is_some())
    }
}
