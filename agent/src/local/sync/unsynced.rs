//! Tracks the changes of this node that have not reached the catalog yet.
//!
//! Each service or check has at most one such change, because a later change replaces an earlier
//! one. The write is built only when it is sent, from the state of this node at that time. So
//! nothing is lost when a service is removed and registered again between two writes.

use std::collections::BTreeMap;
use std::time::Duration;

use model::Name;
use model::text::case::fold;
use tokio::time::Instant;

/// The agent learns within this time that a service was deregistered everywhere, unless the event
/// is lost. If a client registers the service again in this time, the agent cannot know which of
/// the two requests came last. In that case, it keeps the service, because the program that
/// registered it is alive.
const LEARNING_TIME: Duration = Duration::from_secs(3);

/// Something of which the catalog has a copy: the node, a service or a check. Ids are in lower
/// case, because the catalog ignores case.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SyncTarget {
    Node,
    Service(Name),
    Check(Name),
}

impl SyncTarget {
    pub(crate) fn service(id: &Name) -> Self {
        SyncTarget::Service(fold(id))
    }

    pub(crate) fn check(id: &Name) -> Self {
        SyncTarget::Check(fold(id))
    }
}

/// How to remove a target from the catalog after it was removed from this node.
#[derive(Debug, Clone)]
pub(crate) struct CatalogRemoval {
    pub(crate) id: Name,
    pub(crate) token: String,
    /// For a check: the service that it belongs to in the catalog. Removing the service removes the
    /// check too.
    pub(crate) with: Option<SyncTarget>,
    /// For a service: the checks that are removed with it, each with its version.
    pub(crate) checks: Vec<(SyncTarget, u64)>,
}

/// A change that has not reached the catalog yet.
#[derive(Debug, Clone)]
pub(crate) struct UnsyncedChange {
    /// Version of the local state when the target last changed.
    pub(crate) version: u64,
    /// `None` if the target exists on this node and must be registered.
    pub(crate) removal: Option<CatalogRemoval>,
}

/// The last registration of a service by a client or a configuration file.
#[derive(Debug, Clone, Copy)]
struct Claim {
    at: Instant,
    /// True if no server could be reached at the time of the registration, or if the catalog did
    /// not have the registration yet. In that case, the registration counts as newer than a
    /// deregistration of which the agent learns later.
    is_newer: bool,
}

/// Targets that must be pushed.
#[derive(Debug, Clone, Default)]
pub(crate) struct UnsyncedTargets {
    changes: BTreeMap<SyncTarget, UnsyncedChange>,
    /// Services that were registered on this node since the catalog was last known to be up to
    /// date. See [`super::everywhere`].
    claimed: BTreeMap<SyncTarget, Claim>,
    /// True while the servers cannot be reached. In that time, the agent does not notice changes of
    /// the catalog.
    offline: bool,
}

impl UnsyncedTargets {
    pub(crate) fn get(&self, target: &SyncTarget) -> Option<&UnsyncedChange> {
        self.changes.get(target)
    }

    pub(crate) fn contains(&self, target: &SyncTarget) -> bool {
        self.changes.contains_key(target)
    }

    /// Whether a check must be pushed whose id begins with this text in lower case.
    pub(crate) fn has_check_from(&self, prefix: &str) -> bool {
        let first = self.changes.range(SyncTarget::Check(prefix.into())..).next();
        matches!(first, Some((SyncTarget::Check(id), _)) if id.starts_with(prefix))
    }

    /// Iterates in the order of [`SyncTarget`]: services before checks.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&SyncTarget, &UnsyncedChange)> {
        self.changes.iter()
    }

    /// Marks a target to be registered.
    pub(crate) fn register(&mut self, target: SyncTarget, version: u64) {
        self.changes.insert(target, UnsyncedChange { version, removal: None });
    }

    /// Records whether the servers can be reached.
    pub(crate) fn set_offline(&mut self, offline: bool) {
        self.offline = offline;
    }

    /// Records that a service was just registered by a client, or read from a configuration file.
    pub(crate) fn claim(&mut self, service: &Name, now: Instant) {
        let target = SyncTarget::service(service);
        let before = self.claimed.get(&target).is_some_and(|claim| claim.is_newer);
        let is_newer = before || self.offline || self.contains(&target);
        self.claimed.insert(target, Claim { at: now, is_newer });
    }

    /// Whether this service was registered on this node after the catalog has begun to refuse it,
    /// as far as this agent knows.
    pub(crate) fn is_claimed(&self, service: &Name, now: Instant) -> bool {
        let claim = self.claimed.get(&SyncTarget::service(service));
        claim.is_some_and(|claim| claim.is_newer || now - claim.at < LEARNING_TIME)
    }

    /// Forgets that this service was registered.
    pub(crate) fn unclaim(&mut self, service: &Name) {
        self.claimed.remove(&SyncTarget::service(service));
    }

    /// Marks a target to be removed.
    pub(crate) fn remove(&mut self, target: SyncTarget, version: u64, removal: CatalogRemoval) {
        if let Some(service) = &removal.with
            && let Some(owner) =
                self.changes.get_mut(service).and_then(|owner| owner.removal.as_mut())
        {
            owner.checks.push((target.clone(), version));
        }
        self.claimed.remove(&target);
        self.changes.insert(target, UnsyncedChange { version, removal: Some(removal) });
    }

    /// Returns whether a check will be removed together with its service. `removal` is the removal
    /// of the check.
    pub(crate) fn goes_with_service(&self, removal: &CatalogRemoval) -> bool {
        let service = removal.with.as_ref().and_then(|service| self.changes.get(service));
        service.is_some_and(|service| service.removal.is_some())
    }

    /// Clears a target after a push, unless it has changed since this version.
    pub(crate) fn settle(&mut self, target: &SyncTarget, version: u64) {
        if self.changes.get(target).is_some_and(|change| change.version == version) {
            self.clear(target);
        }
    }

    /// Removes a target from this list, after the catalog's copy was found to equal the local one.
    pub(crate) fn clear(&mut self, target: &SyncTarget) {
        self.changes.remove(target);
        self.claimed.remove(target);
    }
}
