//! What a restart during an outage must not lose (no I/O).
//!
//! Each of the two files has one record, [`SavedInstances`]. The first is written after each change, so it
//! must stay small. If the table is large, the second has all that clients send again by themselves.

use model::instance::owners::CHANGE_AGE_MAX_MS;
use model::instance::{CatalogInstance, InstanceChangeV1, InstanceLeaseV1};
use model::row::{ClientKindV1, InstanceKeyV1, LeaseKeyV1, RegistrationSubjectV1};
use model::{Name, wire};
use serde::{Deserialize, Serialize};

use super::Moment;
use super::changes::{ClientChange, entry_key};
use super::entry::{CatalogNeed, ClientLiveness, LeaseWatch, OwnedRegistration};
use super::table::{BYTES_MAX, OwnedTable, ServiceKey};
use crate::leases::{ChangeTarget, ClientScope};

/// Names of the files in the data directory.
pub(crate) const FILE: &str = "provisional-instances";
pub(crate) const SECOND_FILE: &str = "provisional-leases";

/// Maximum size of a file, in bytes. A change is smaller than its registration, but also has the token.
pub(super) const FILE_BYTES_MAX: usize = 2 * BYTES_MAX;

/// Size of the table in bytes up to which the first file has everything.
const SMALL_TABLE_BYTES: usize = 256 << 10;

/// Size in bytes from which the second file takes no further registrations. Their clients repeat them.
const SECOND_BYTES_MAX: usize = 64 << 20;

/// Age of the file up to which the next run writes saved instances without waiting for their heartbeats,
/// in milliseconds. A shorter TTL replaces it.
const HEARD_AGE_MAX_MS: u64 = 30_000;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct SavedInstances {
    changes: Vec<SavedChange>,
    leases: Vec<SavedLease>,
    saved_ms: u64,
}

/// A change that the catalog lacks.
#[derive(Serialize, Deserialize)]
pub(super) struct SavedChange {
    pub(super) scope: ClientScope,
    pub(super) change: InstanceChangeV1,
    pub(super) service: Name,
    replaced: Vec<InstanceKeyV1>,
    pub(super) accepted_ms: u64,
}

/// A lease whose client this agent has heard. It has no token, because the next heartbeat brings one.
#[derive(Serialize, Deserialize)]
struct SavedLease {
    service: ServiceKey,
    kind: ClientKindV1,
    terms: InstanceLeaseV1,
    rows: Vec<CatalogInstance>,
    is_silent: bool,
}

/// The kinds of unwritten changes. Clients repeat only the last kind if this agent loses it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChangeKind {
    /// The change concerns a single instance without a lease.
    Single,
    /// The change removes instances of a lease, or may register the successors of removed instances.
    Replacing,
    /// The change is a registration that its client sends again.
    Repeated,
}

impl SavedInstances {
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.leases.is_empty()
    }
}

impl OwnedTable {
    /// Returns the content of the first file.
    pub(super) fn to_save(&self, saved_ms: u64) -> SavedInstances {
        let is_small = self.is_small();
        let changes =
            self.changes_to_save(|kind| is_small || kind != ChangeKind::Repeated, usize::MAX);
        let leases = if is_small { self.leases_to_save(usize::MAX) } else { Vec::new() };
        SavedInstances { changes, leases, saved_ms }
    }

    /// Returns the content of the second file.
    pub(super) fn to_save_second(&self, saved_ms: u64) -> SavedInstances {
        if self.is_small() {
            return SavedInstances::default();
        }
        let changes = self.changes_to_save(|kind| kind == ChangeKind::Repeated, SECOND_BYTES_MAX);
        let room = SECOND_BYTES_MAX.saturating_sub(wire::encoded_length(&changes));
        SavedInstances { changes, leases: self.leases_to_save(room), saved_ms }
    }

    /// Whether the first file has everything.
    pub(super) fn is_small(&self) -> bool {
        self.bytes() <= SMALL_TABLE_BYTES
    }

    /// Returns the unwritten changes of single instances, the oldest first. No client repeats these, and no
    /// lease undoes their loss.
    pub(super) fn to_back_up(&self) -> Vec<SavedChange> {
        self.changes_to_save(|kind| kind == ChangeKind::Single, usize::MAX)
    }

    /// Returns as many leases as fit into `room` bytes, while peers rely on them.
    fn leases_to_save(&self, mut room: usize) -> Vec<SavedLease> {
        let mut leases = Vec::new();
        for (service, entries) in self.services.iter().filter(|_| self.is_speaking) {
            for entry in entries.values().filter(|entry| !entry.rows.is_empty()) {
                // Once there is a leader, rows that it has never had must not return.
                let is_decided = self.watch != LeaseWatch::Interrupted && entry.is_abandoned();
                let fits = !matches!(entry.liveness, ClientLiveness::Dormant)
                    && !is_decided
                    && entry.bytes <= room;
                let Some(terms) = entry.terms.filter(|_| fits) else { continue };
                leases.push(SavedLease {
                    service: service.clone(),
                    kind: entry.kind,
                    terms,
                    rows: entry.rows.clone(),
                    is_silent: entry.is_silent(),
                });
                room -= entry.bytes;
            }
        }
        leases
    }

    /// Returns as many changes as fit into `room` bytes. Leaves out those whose tokens need not be stored,
    /// because their clients will send heartbeats.
    fn changes_to_save(
        &self,
        is_wanted: impl Fn(ChangeKind) -> bool,
        mut room: usize,
    ) -> Vec<SavedChange> {
        let mut saved = Vec::new();
        for ((namespace, _), entries) in self.services.iter().filter(|_| self.unwritten() > 0) {
            let unwritten = || entries.iter().filter(|(_, entry)| entry.is_unwritten());
            // The successors of removed instances must not come later than the removals.
            let is_shrinking = unwritten()
                .any(|(_, it)| it.accepted.as_ref().is_some_and(|it| !it.removed.is_empty()));
            for (subject, entry) in unwritten() {
                let comes_again =
                    !matches!(entry.liveness, ClientLiveness::Unneeded) && !is_shrinking;
                let kind = match subject {
                    RegistrationSubjectV1::Instance(_) => ChangeKind::Single,
                    _ if comes_again => ChangeKind::Repeated,
                    _ => ChangeKind::Replacing,
                };
                if !is_wanted(kind) || entry.bytes > room {
                    continue;
                }
                let (Some(accepted), Some(change), Some(token)) =
                    (&entry.accepted, entry.change(subject), entry.token.clone())
                else {
                    continue;
                };
                if entry.is_running() && (token.is_empty() || !comes_again) {
                    room -= entry.bytes;
                    saved.push(SavedChange {
                        scope: ClientScope {
                            kind: entry.kind,
                            namespace: Name::clone(namespace),
                            token,
                        },
                        change,
                        service: Name::clone(&accepted.service),
                        replaced: accepted.removed.clone(),
                        accepted_ms: accepted.accepted_ms,
                    });
                }
            }
        }
        saved.sort_by_key(|change| change.accepted_ms);
        saved
    }

    /// Continues the outage in which a file was saved. The clients get one TTL to return. Returns whether
    /// the file has leases. `token` stands for their tokens, if any token will do.
    pub(super) fn restore(
        &mut self,
        saved: SavedInstances,
        token: Option<&Name>,
        now: Moment,
    ) -> bool {
        let age_ms = now.wall_ms.saturating_sub(saved.saved_ms);
        if age_ms >= CHANGE_AGE_MAX_MS {
            return false;
        }
        let has_leases = !saved.leases.is_empty();
        for SavedLease { service, kind, terms, rows, is_silent } in saved.leases {
            let mut entry =
                OwnedRegistration::new(kind, token.cloned(), Name::clone(&service.1), now.instant);
            (entry.terms, entry.rows) = (Some(terms), rows);
            // A leader may have been elected while this agent was down.
            (entry.need, entry.is_awaited) = (Some(CatalogNeed::Confirmation), true);
            entry.liveness = if is_silent { ClientLiveness::Silent } else { ClientLiveness::Away };
            if is_silent {
                // The silence has lasted for a TTL already, and the next leader must learn of it at once.
                entry.heard = now.instant.checked_sub(entry.ttl()).unwrap_or(now.instant);
            }
            let subject = RegistrationSubjectV1::Lease(LeaseKeyV1 { kind, id: terms.id });
            self.insert((service, subject), entry);
            self.watch = LeaseWatch::Resumed(now.instant);
        }
        for SavedChange { scope, change, service, replaced, accepted_ms } in saved.changes {
            let Some(key) = entry_key(&scope, &service, &change) else { continue };
            let target = ChangeTarget { service, replaced, connection: None };
            let made = ClientChange { key: &key, scope: &scope, change: &change, target: &target };
            if self.accept(&made, Moment { wall_ms: accepted_ms, ..now }).is_ok() {
                self.update(&key, |entry| {
                    // The file does not say whether the catalog has had the removed instances.
                    let is_leased = matches!(key.1, RegistrationSubjectV1::Lease(_));
                    if let Some(accepted) = entry.accepted.as_mut().filter(|_| is_leased) {
                        accepted.taken_over_ms = Some(accepted_ms);
                    }
                    if matches!(entry.liveness, ClientLiveness::Beating)
                        && age_ms > HEARD_AGE_MAX_MS.min(rt::millis(entry.ttl()))
                    {
                        entry.liveness = ClientLiveness::Away;
                    }
                    true
                });
            }
        }
        has_leases
    }
}
