//! One service of the target: the copies that it has, those that it needs, and the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::Name;
use model::row::InstanceStatusV1;
use tokio::time::Instant;

use super::CopyScope;
use crate::services::connector::Coverage;
use crate::services::record::{CopyMark, Instance, ServiceChange};

/// Everything that is known about one service of the target.
#[derive(Default)]
pub(super) struct ServiceState {
    /// The copies that each service of the source asks for; `None` while they are unknown.
    pub(super) wanted: Vec<(Name, Option<Vec<Instance>>)>,
    /// The instances that the target has reported last.
    pub(super) present: Vec<Instance>,
    pub(super) is_unknown: bool,
    /// Whether the source has had originals for it since this process began.
    pub(super) was_wanted: bool,
    /// Writes that the target does not show yet, with the time until which they are believed.
    pub(super) unseen: BTreeMap<Name, (Option<Instance>, Instant)>,
    /// Copies whose originals may only be missing because the source has restarted.
    pub(super) held: BTreeSet<Name>,
    pub(super) is_queued: bool,
    pub(super) is_being_written: bool,
    /// The last pause after a failed write, and its end.
    pub(super) retry: Option<(Duration, Instant)>,
}

impl ServiceState {
    pub(super) fn wanted(&self) -> impl Iterator<Item = &Instance> {
        self.wanted.iter().flat_map(|(_, copies)| copies.iter().flatten())
    }

    pub(super) fn is_source_known(&self) -> bool {
        self.wanted.iter().all(|(_, copies)| copies.is_some())
    }

    pub(super) fn copies(&self, owner: &str) -> BTreeMap<&Name, &Instance> {
        let own = self.present.iter().filter(|it| it.is_copy_of(owner));
        let mut copies: BTreeMap<_, _> = own.map(|it| (&it.id, it)).collect();
        for (id, (written, _)) in &self.unseen {
            match written {
                Some(copy) => copies.insert(id, copy),
                None => copies.remove(id),
            };
        }
        copies
    }

    /// Like [`ServiceState::copies`], but only those inside the scope.
    pub(super) fn own_copies(
        &self,
        service: &str,
        mark: &CopyMark,
        scope: &CopyScope<'_>,
    ) -> BTreeMap<&Name, &Instance> {
        let mut copies = self.copies(&mark.owner);
        copies.retain(|_, copy| scope.coverage(service, self.was_wanted, copy) == Coverage::Inside);
        copies
    }

    /// Returns the owners of exports that have the name of this sync, but another id.
    pub(super) fn namesakes(&self, mark: &CopyMark) -> BTreeSet<Name> {
        let name = |owner: &'_ str| owner.split_once('.').map(|(name, _)| name.to_owned());
        let owners = self.present.iter().filter_map(|it| Some(&it.mark.as_ref()?.owner));
        let others = owners.filter(|owner| **owner != mark.owner);
        others.filter(|it| name(it).is_some() && name(it) == name(&mark.owner)).cloned().collect()
    }

    pub(super) fn forget_seen(&mut self, owner: &str, now: Instant) {
        let own = self.present.iter().filter(|it| it.is_copy_of(owner));
        let own: BTreeMap<_, _> = own.map(|it| (&it.id, it)).collect();
        self.unseen
            .retain(|id, (copy, until)| now < *until && own.get(id).copied() != copy.as_ref());
    }

    pub(super) fn plan(
        &self,
        service: &Name,
        mark: &CopyMark,
        scope: &CopyScope<'_>,
    ) -> ServiceChange {
        let others = || self.present.iter().filter(|it| !it.is_copy_of(&mark.owner));
        let taken: BTreeSet<&Name> = others().map(|it| &it.id).collect();
        // A program that moves, or registers with both systems, needs no copy. But what it has
        // left behind must not hide it.
        let mut originals = BTreeMap::new();
        for it in others().filter(|it| it.mark.is_none()) {
            *originals.entry((&it.address, it.port)).or_insert(true) &= it.status.is_failure();
        }
        let mut wanted: BTreeMap<&Name, &Instance> = BTreeMap::new();
        for copy in self.wanted().filter(|copy| !taken.contains(&copy.id)) {
            let is_up = copy.status == InstanceStatusV1::Up;
            if originals.get(&(&copy.address, copy.port)).is_none_or(|failed| *failed && is_up) {
                let chosen = wanted.entry(&copy.id).or_insert(copy);
                if is_up && chosen.status != InstanceStatusV1::Up {
                    *chosen = copy;
                }
            }
        }
        let (mut put, mut remove, mut keep) = (Vec::new(), Vec::new(), Vec::new());
        let mut copies = self.copies(&mark.owner);
        for (id, copy) in wanted {
            if copies.remove(id) == Some(copy) { &mut keep } else { &mut put }.push(copy.clone());
        }
        for (id, copy) in copies {
            let stays = self.held.contains(id)
                || !self.is_source_known()
                || scope.coverage(service, self.was_wanted, copy) != Coverage::Inside;
            if stays { &mut keep } else { &mut remove }.push(copy.clone());
        }
        ServiceChange { service: Name::clone(service), mark: mark.clone(), put, remove, keep }
    }
}
