//! Compares the objects of a secondary datacenter with those of the primary one.
//!
//! A secondary datacenter applies changes, and never a break in the primary's past. It needs no notice of the
//! break, because each side says which changes it has seen:
//!
//! | object | a change, if | otherwise |
//! |---|---|---|
//! | only ours | they have seen its creation, so they have deleted it | only here |
//! | only theirs | we have not seen its creation | returning |
//! | both, with different contents | we have not seen their last change | older version |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::LogIndex;
use model::primary::{GlobalObject, ObjectList};
use model::row::{
    AclTokenV1, ChangeStampV1, HoldReasonV1, ObjectGroupV1, ObjectKeyV1, ObjectVersionV1, PeriodId,
};

use super::object::{UniqueName, has_same_content, is_builtin, links, unique_names};

/// What a round of replication does with the differences that a break has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BreakPolicy {
    Hold,
    /// The side of the primary datacenter wins.
    Accept,
}

/// What happens to one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It stays as it is, and is no difference.
    Keep,
    Store(GlobalObject),
    Delete,
    Hold(HoldReasonV1),
}

/// An object with its version.
pub(super) type VersionedObject = (GlobalObject, ObjectVersionV1);

/// Both sides of one key.
pub(super) struct ComparedObject<'a> {
    pub(super) ours: Option<&'a VersionedObject>,
    pub(super) theirs: Option<&'a VersionedObject>,
    pub(super) verdict: Verdict,
}

/// The changes that one side has seen.
pub(super) struct SeenIndex<'a> {
    last: BTreeMap<(ObjectGroupV1, PeriodId), LogIndex>,
    pub(super) declined: BTreeMap<&'a ObjectKeyV1, ChangeStampV1>,
}

/// The objects of both datacenters, with a verdict on each.
pub(super) struct Comparison<'a> {
    pub(super) objects: BTreeMap<ObjectKeyV1, ComparedObject<'a>>,
    pub(super) we: SeenIndex<'a>,
    pub(super) they: SeenIndex<'a>,
}

impl<'a> SeenIndex<'a> {
    fn new(list: &'a ObjectList) -> Self {
        let last = list.seen.iter().flat_map(|(group, seen)| {
            seen.0.iter().map(|change| ((*group, change.period), change.index))
        });
        let declined = list.declined.iter().map(|(key, change)| (key, *change));
        Self { last: last.collect(), declined: declined.collect() }
    }

    pub(super) fn has_seen(&self, key: &ObjectKeyV1, change: ChangeStampV1) -> bool {
        self.last.get(&(key.group(), change.period)).is_some_and(|last| *last >= change.index)
            && self.declined.get(key) != Some(&change)
    }
}

impl<'a> Comparison<'a> {
    /// Compares two lists of the same groups. `local` has our local tokens, which are never replaced.
    pub(super) fn new(
        ours: &'a ObjectList,
        theirs: &'a ObjectList,
        local: &[Arc<AclTokenV1>],
        policy: BreakPolicy,
        now_ms: u64,
    ) -> Self {
        let mut sides: BTreeMap<ObjectKeyV1, [Option<&VersionedObject>; 2]> = BTreeMap::new();
        for (side, list) in [ours, theirs].into_iter().enumerate() {
            for object in &list.objects {
                sides.entry(object.0.key()).or_default()[side] = Some(object);
            }
        }

        let mut comparison = Self {
            objects: BTreeMap::new(),
            we: SeenIndex::new(ours),
            they: SeenIndex::new(theirs),
        };
        for (key, [ours, theirs]) in sides {
            let verdict = match (ours, theirs) {
                (Some(_), None) if is_builtin(&key) => Verdict::Keep,
                (Some((ours, _)), Some((theirs, _))) if has_same_content(ours, theirs) => {
                    Verdict::Keep
                }
                _ if policy == BreakPolicy::Hold => comparison.judge(&key, ours, theirs, now_ms),
                _ => theirs.map_or(Verdict::Delete, |(object, _)| Verdict::Store(object.clone())),
            };
            comparison.objects.insert(key, ComparedObject { ours, theirs, verdict });
        }

        comparison.hold_taken_names(local);
        comparison.hold_linked();
        comparison
    }

    /// Returns the verdict on an object in which the sides differ.
    fn judge(
        &self,
        key: &ObjectKeyV1,
        ours: Option<&VersionedObject>,
        theirs: Option<&VersionedObject>,
        now_ms: u64,
    ) -> Verdict {
        let they_know = |(_, version): &VersionedObject| self.they.has_seen(key, version.created);
        let Some((object, version)) = theirs else {
            let is_over = ours.is_some_and(|ours| they_know(ours) || has_expired(&ours.0, now_ms));
            return if is_over { Verdict::Delete } else { Verdict::Hold(HoldReasonV1::OnlyHere) };
        };

        let we_know = self.we.has_seen(key, version.created);
        match ours {
            None if we_know => Verdict::Hold(HoldReasonV1::Returning),
            None => Verdict::Store(object.clone()),
            Some((_, own)) if own.created == version.created => {
                if self.we.has_seen(key, version.modified) {
                    return Verdict::Hold(HoldReasonV1::OlderVersion);
                }
                Verdict::Store(object.clone())
            }
            // Two objects have the same key, so one side has replaced the other's, or never had it.
            Some(_) if we_know => Verdict::Hold(HoldReasonV1::OlderVersion),
            Some(ours) if they_know(ours) => Verdict::Store(object.clone()),
            Some(_) => Verdict::Hold(HoldReasonV1::NameTaken),
        }
    }

    /// Holds back each object that needs a name of one that stays. An object that is held back keeps its
    /// old name, which may hold back a further one.
    fn hold_taken_names(&mut self, local: &[Arc<AclTokenV1>]) {
        let mut wanted: BTreeMap<UniqueName, ObjectKeyV1> = BTreeMap::new();
        for (key, compared) in &self.objects {
            if let Verdict::Store(object) = &compared.verdict {
                wanted.extend(unique_names(object).into_iter().map(|name| (name, key.clone())));
            }
        }
        if wanted.is_empty() {
            return;
        }

        let stays =
            |it: &&ComparedObject<'_>| matches!(it.verdict, Verdict::Keep | Verdict::Hold(_));
        let staying = self.objects.values().filter(stays).filter_map(|it| Some(it.ours?.0.clone()));
        let mut staying: Vec<_> =
            staying.chain(local.iter().cloned().map(GlobalObject::Token)).collect();

        while let Some(object) = staying.pop() {
            for key in unique_names(&object).iter().filter_map(|name| wanted.remove(name)) {
                let Some(compared) = self.objects.get_mut(&key) else { continue };
                compared.verdict = Verdict::Hold(HoldReasonV1::NameTaken);
                staying.extend(compared.ours.map(|(own, _)| own.clone()));
            }
        }
    }

    /// Holds back each new object that links to one which is missing because of a name. An object that we have
    /// takes all its changes, because they may take permissions away.
    fn hold_linked(&mut self) {
        loop {
            let is_missing = |compared: &ComparedObject<'_>| {
                let is_held = matches!(
                    compared.verdict,
                    Verdict::Hold(HoldReasonV1::NameTaken | HoldReasonV1::Linked)
                );
                is_held && compared.ours.is_none()
            };
            let missing = self.objects.iter().filter(|(_, compared)| is_missing(compared));
            let missing: BTreeSet<ObjectKeyV1> = missing.map(|(key, _)| key.clone()).collect();

            let mut has_changed = false;
            for compared in self.objects.values_mut().filter(|it| it.ours.is_none()) {
                if let Verdict::Store(object) = &compared.verdict
                    && links(object).iter().any(|link| missing.contains(link))
                {
                    compared.verdict = Verdict::Hold(HoldReasonV1::Linked);
                    has_changed = true;
                }
            }
            if !has_changed {
                return;
            }
        }
    }
}

fn has_expired(object: &GlobalObject, now_ms: u64) -> bool {
    matches!(object, GlobalObject::Token(token) if (1..=now_ms).contains(&token.expires_ms))
}
