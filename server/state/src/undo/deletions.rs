//! What undo knows about the deletions of namespaces, in addition to their events.

use std::sync::Arc;

use imbl::OrdMap;
use model::LogIndex;
use model::namespace::NamespaceDeletion;
use model::undo::{UndoEventV1, UndoKindV1};
use serde::{Deserialize, Serialize};

use crate::state::State;

/// The details of one filed event of the kind [`UndoKindV1::Namespace`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NamespaceDeletionV1 {
    /// Index of the event.
    pub(crate) index: LogIndex,
    /// Create index of the namespace. `None` if the entry has deleted only the objects of a team.
    pub(crate) created: Option<LogIndex>,
    /// Whether the objects of the team have returned. They do so once, because they may be revoked afterwards.
    pub(crate) has_returned: bool,
}

/// The details by the index of their event. Those whose event is no longer filed do not count.
#[derive(Debug, Clone, Default)]
pub(crate) struct NamespaceDeletions(OrdMap<LogIndex, NamespaceDeletionV1>);

impl NamespaceDeletions {
    pub(super) fn items(&self) -> impl Iterator<Item = NamespaceDeletionV1> + Send + use<> {
        self.0.clone().into_iter().map(|(_, deletion)| deletion)
    }

    pub(super) fn load(&mut self, deletion: NamespaceDeletionV1) {
        self.0.insert(deletion.index, deletion);
    }
}

impl State {
    /// Stores the details of a filed event, and drops those that have lost theirs.
    pub(crate) fn put_deletion(&mut self, deletion: NamespaceDeletionV1) {
        let known = &self.undo.deletions.0;
        let kept = self.undo().filed_events().filter_map(|event| known.get(&event.index).copied());
        let kept = kept.map(|it| (it.index, it)).collect();

        let deletions = &mut Arc::make_mut(&mut self.undo).deletions;
        deletions.0 = kept;
        deletions.load(deletion);
    }

    /// Returns the filed deletions of namespaces and teams with this name, oldest first.
    pub(crate) fn deletions_of(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (&UndoEventV1, NamespaceDeletionV1)> {
        let events = self.undo().filed_events().filter(move |event| *event.namespace == *name);
        events.filter_map(|event| Some((event, *self.undo.deletions.0.get(&event.index)?)))
    }

    /// Returns the deletions of namespaces with this name that can be undone, each with its index.
    pub(crate) fn undoable_deletions(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (LogIndex, NamespaceDeletion)> {
        self.deletions_of(name).filter_map(|(event, deletion)| {
            let created = deletion.created?;
            Some((event.index, NamespaceDeletion { wall_ms: event.wall_ms, created }))
        })
    }

    /// Whether an event has happened in the namespace that now has the name, and not in another one.
    pub fn is_of_present_namespace(&self, event: &UndoEventV1) -> bool {
        let Some(created) = self.namespace_created(&event.namespace) else { return false };
        let is_next_deletion = |later: &&UndoEventV1| {
            later.kind == UndoKindV1::Namespace
                && later.namespace == event.namespace
                && later.index > event.index
        };

        match self.undo().filed_events().find(is_next_deletion) {
            Some(next) => {
                self.undo.deletions.0.get(&next.index).is_some_and(|it| it.created == Some(created))
            }
            None => created <= event.index,
        }
    }
}
