//! Checks that were given the same id (no I/O).
//!
//! The catalog holds one check under each id of a node, and an instance that loses its check counts as
//! healthy. So a check whose id is taken gets another one, such as `ping:web-2`, and its *given id* names
//! both. No check ever changes its id, because that would end the sessions that depend on it.

use std::collections::{BTreeMap, BTreeSet};

use model::Name;
use model::row::CheckV1;
use model::text::duration::quote;
use serde::{Deserialize, Serialize};

use super::state::LocalState;
use super::store::RowEdit;

/// A check that shares its given id, or once did. It is stored, so that the checks of files get the same ids
/// after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedCheck {
    given: Name,
    /// Id of its service; empty for the node.
    owner: Name,
    /// A check that was added later has a higher number.
    order: u64,
}

/// All such checks. While the agent starts, this also reserves the ids of those that are not loaded yet.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedIds {
    by_id: BTreeMap<Name, SharedCheck>,
    /// Given id, owner and id.
    by_given: BTreeSet<(Name, Name, Name)>,
    last_order: u64,
}

impl SharedIds {
    pub(super) fn insert(&mut self, id: Name, check: SharedCheck) {
        self.last_order = self.last_order.max(check.order);
        self.by_given.insert((check.given.clone(), check.owner.clone(), id.clone()));
        self.by_id.insert(id, check);
    }

    pub(super) fn remove(&mut self, id: &Name) {
        if let Some(check) = self.by_id.remove(id) {
            self.by_given.remove(&(check.given, check.owner, Name::clone(id)));
        }
    }

    /// Adds a check as the newest one, unless it is known. Returns the edit that stores it.
    pub(super) fn add(&mut self, id: &Name, given: &Name, owner: &Name) -> RowEdit {
        let check = self.by_id.get(id).cloned().unwrap_or_else(|| SharedCheck {
            given: Name::clone(given),
            owner: Name::clone(owner),
            order: self.last_order.saturating_add(1),
        });
        self.insert(Name::clone(id), check.clone());
        RowEdit::PutShared(Name::clone(id), check)
    }

    /// Returns the id that the check with this id was given.
    pub(super) fn given<'a>(&'a self, id: &'a Name) -> &'a Name {
        self.by_id.get(id).map_or(id, |check| &check.given)
    }

    /// Describes one id that several checks share now.
    pub(super) fn problem(&self) -> Option<String> {
        let mut pairs = self.by_given.iter().zip(self.by_given.iter().skip(1));
        let ((given, one, _), (_, other, _)) = pairs.find(|(one, other)| one.0 == other.0)?;
        let named =
            |owner: &str| if owner.is_empty() { "the node".to_owned() } else { quote(owner) };
        Some(format!("checks of {} and {} have the id {}", named(one), named(other), quote(given)))
    }

    /// Returns owner and id of the checks with this given id, beginning at the owner `from`.
    fn group<'a>(
        &'a self,
        given: &'a str,
        from: &str,
    ) -> impl Iterator<Item = (&'a Name, &'a Name)> {
        // Nearly all agents have no such check, and each report for a TTL check asks.
        let first =
            (!self.by_given.is_empty()).then(|| (given.into(), from.into(), Name::default()));
        let rest = first.into_iter().flat_map(|first| self.by_given.range(first..));
        rest.take_while(move |(found, ..)| **found == *given).map(|(_, owner, id)| (owner, id))
    }
}

impl LocalState {
    /// Returns the ids of the checks that a client means by this id, the newest last.
    pub(super) fn ids_named<'a>(&'a self, given: &'a str) -> Vec<&'a Name> {
        let mut ids: Vec<&Name> = self.shared_ids.group(given, "").map(|(_, id)| id).collect();
        let exact = self.checks.get_key_value(given).map(|(id, _)| id);
        ids.extend(exact.filter(|id| !ids.contains(id)));

        ids.sort_by_key(|id| self.shared_ids.by_id.get(*id).map(|check| check.order));
        ids
    }

    /// Returns the id of the check that a definition replaces. `rank` says how many earlier definitions of the
    /// same registration have its id and its owner.
    pub(super) fn replaced_id(&self, check: &CheckV1, rank: usize) -> Option<Name> {
        let group = self.shared_ids.group(&check.id, &check.service_id);
        let own = group.take_while(|(owner, _)| **owner == check.service_id);
        let mut ids: Vec<&Name> = own.map(|(_, id)| id).collect();
        ids.extend((self.owner_of(&check.id) == Some(&check.service_id)).then_some(&check.id));

        // This is the order in which they were chosen.
        ids.sort_by_key(|id| (id.len(), *id));
        ids.dedup();
        ids.get(rank).map(|id| Name::clone(id))
    }

    /// Returns the id under which a definition is registered. `taken` has those of the earlier definitions of
    /// the same registration.
    pub(super) fn id_for(&self, check: &CheckV1, rank: usize, taken: &BTreeSet<Name>) -> Name {
        if let Some(id) = self.replaced_id(check, rank).filter(|id| !taken.contains(id)) {
            return id;
        }
        let is_free = |id: &Name| self.owner_of(id).is_none() && !taken.contains(id);
        if is_free(&check.id) {
            return Name::clone(&check.id);
        }

        let owner = if check.service_id.is_empty() { "node" } else { &check.service_id };
        let mut id = Name::from(format!("{}:{owner}", check.id));
        let mut number = 1;
        while !is_free(&id) || self.checks.holder(&id).is_some() {
            number += 1;
            id = format!("{}:{owner}:{number}", check.id).into();
        }
        id
    }

    /// Records the given id of a check that was just registered, if other checks have it too.
    pub(super) fn note_given_id(&mut self, id: &Name, given: &Name) -> Vec<RowEdit> {
        if id == given && self.shared_ids.group(given, "").next().is_none() {
            return Vec::new();
        }
        if !self.shared_ids.by_id.contains_key(id) {
            tracing::warn!(namespace = self.logged_namespace.as_deref(), check = %given,
                registered_as = %id, "several checks have this ID; give each an ID of its own");
        }

        let mut edits = Vec::new();
        for id in [given, id] {
            if let Some(entry) = self.checks.get(id) {
                edits.push(self.shared_ids.add(id, given, &entry.row.service_id));
            }
        }
        edits
    }

    /// Frees the ids that are still reserved after the start. Returns the edits that store the others again.
    pub(super) fn end_reservations(&mut self) -> Vec<RowEdit> {
        let mut edits = Vec::new();
        for (id, check) in self.shared_ids.by_id.clone() {
            if self.checks.contains_key(&id) {
                edits.push(RowEdit::PutShared(id, check));
            } else {
                self.shared_ids.remove(&id);
                edits.push(RowEdit::DropCheck(id));
            }
        }
        edits
    }

    fn owner_of(&self, id: &str) -> Option<&Name> {
        let reserved = || self.shared_ids.by_id.get(id).map(|check| &check.owner);
        self.checks.get(id).map(|entry| &entry.row.service_id).or_else(reserved)
    }
}

/// Counts the definitions with the same id and owner in one registration.
#[derive(Debug, Default)]
pub(super) struct CheckRanks(BTreeMap<(Name, Name), usize>);

impl CheckRanks {
    /// Returns how many such definitions came before this one.
    pub(super) fn next(&mut self, check: &CheckV1) -> usize {
        let count = self.0.entry((check.id.clone(), check.service_id.clone())).or_default();
        std::mem::replace(count, *count + 1)
    }

    /// Continues after the definitions of another registration.
    pub(super) fn continue_after(&mut self, other: Self) {
        self.0.extend(other.0);
    }
}
