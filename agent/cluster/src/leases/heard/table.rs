//! The leases whose clients this agent hears, by service (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::Name;
use model::instance::{CatalogInstance, InstanceChangeV1, InstanceLeaseV1};
use model::row::{ClientKindV1, LeaseKeyV1};
use peers::{ClientOffer, RemovedInstance};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use super::lease::{ClientLiveness, HeardLease, OutageTimes, has_override};
use crate::leases::ClientScope;
use crate::leases::provisional::{ServiceKey, is_same, rows, service_key};

/// Maximum size of all leases in bytes, and maximum number of their services. The agent does not
/// speak for further ones.
const BYTES_MAX: usize = 128 << 20;
const SERVICES_MAX: usize = 16_384;

/// The heard leases of all services.
#[derive(Default)]
pub(in crate::leases) struct HeardLeases {
    pub(super) services: BTreeMap<ServiceKey, ServiceLeases>,
    /// Set during an outage and just after it. Peers learn of the leases only then.
    pub(super) outage: Option<OutageTimes>,
    /// The services that need a task.
    pub(super) added: Vec<(ServiceKey, watch::Receiver<u64>)>,
    /// The services whose offers may have changed.
    pub(in crate::leases) changed: BTreeSet<ServiceKey>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct ServiceLeases {
    pub(super) leases: BTreeMap<LeaseKeyV1, HeardLease>,
    /// Rises whenever the service must be read again.
    version: watch::Sender<u64>,
}

/// A lease in the form for the disk. It has no token, because the next heartbeat brings one.
#[derive(Serialize, Deserialize)]
pub(in crate::leases) struct SavedLease {
    service: ServiceKey,
    kind: ClientKindV1,
    terms: InstanceLeaseV1,
    rows: Vec<CatalogInstance>,
    is_silent: bool,
}

impl HeardLeases {
    /// Records a registration that the leader or this agent has accepted. `now` is the time, also in
    /// Unix milliseconds.
    pub(in crate::leases) fn on_registered(
        &mut self,
        scope: &ClientScope,
        change: &InstanceChangeV1,
        is_held: bool,
        (now, wall_ms): (Instant, u64),
    ) {
        let InstanceChangeV1::Register(new) = change else { return };
        let Some(terms) = new.lease.filter(|_| !new.instances.is_empty()) else { return };
        let service = service_key(scope, &new.service);
        let key = LeaseKeyV1 { kind: scope.kind, id: terms.id };
        // A registration does not undo what an operator has set.
        let old = self.get(&service, key).into_iter().flat_map(|old| &old.rows);
        let mut kept: BTreeMap<_, _> =
            old.filter(|row| has_override(row)).map(|row| (row.key(), row.clone())).collect();
        let all = new.instances.iter();
        let all =
            all.map(|it| kept.remove(&it.key).unwrap_or_else(|| rows(key.kind, new, it, wall_ms)));
        let mut lease = HeardLease::new(Some(scope.token.clone()), new.lease, all.collect(), now);
        if is_held {
            lease.state = ClientLiveness::Connected;
        }
        self.insert(service, key, lease);
    }

    /// Forgets the leases that a change ends.
    pub(in crate::leases) fn on_removal(
        &mut self,
        service: &ServiceKey,
        kind: ClientKindV1,
        change: &InstanceChangeV1,
    ) {
        let id = match change {
            InstanceChangeV1::EndLease(id) => Some(*id),
            InstanceChangeV1::Register(new) if new.instances.is_empty() => {
                new.lease.map(|it| it.id)
            }
            InstanceChangeV1::Deregister(gone) => {
                return self.retain(service, |key, lease| {
                    key.kind != kind || !lease.rows.iter().any(|row| is_same(&row.key(), gone))
                });
            }
            _ => None,
        };
        if let Some((id, found)) = id.zip(self.services.get_mut(service)) {
            found.leases.remove(&LeaseKeyV1 { kind, id });
            self.touch(service);
        }
    }

    /// Records a heartbeat. Returns the TTL if this agent can speak for the lease. `may_write` says
    /// whether the token is known to have the permission; if not, it must be the previous one.
    pub(in crate::leases) fn on_heartbeat(
        &mut self,
        service: &ServiceKey,
        key: LeaseKeyV1,
        (token, may_write): (&Name, bool),
        now: Instant,
    ) -> Option<Duration> {
        let Some(lease) = self.get(service, key) else {
            if may_write {
                let lease = HeardLease::new(Some(Name::clone(token)), None, Vec::new(), now);
                self.insert(service.clone(), key, lease);
            }
            return None;
        };
        if lease.token.as_ref() != Some(token) {
            lease.token = Some(may_write.then(|| Name::clone(token))?);
        }
        lease.heard = now;
        let ttl = (lease.terms.is_some() && !lease.is_overdue()).then(|| lease.ttl());
        if std::mem::replace(&mut lease.state, ClientLiveness::Beating) != ClientLiveness::Beating {
            self.touch(service);
        }
        ttl
    }

    /// Takes over the rows of a read that began when the service had this version.
    pub(super) fn on_read(&mut self, service: &ServiceKey, version: u64, all: &[CatalogInstance]) {
        let mut by_lease = BTreeMap::<_, Vec<_>>::new();
        for row in all {
            by_lease
                .entry(row.details.as_ref().and_then(|it| it.lease_key()))
                .or_default()
                .push(row);
        }
        let may_be_lost = self.outage.is_some_and(OutageTimes::may_lose_leases);
        self.retain(service, |key, lease| {
            // The rows of peers may still have a silent instance when the leader's no longer do.
            if lease.version <= version && !lease.is_unconfirmed && !lease.is_silent() {
                let Some(rows) = by_lease.remove(&Some(*key)) else { return may_be_lost };
                lease.set_rows(rows.into_iter().cloned().collect());
            }
            true
        });
    }

    /// Follows the time, and the outage if there is one.
    pub(super) fn on_time(&mut self, now: Instant, outage: Option<OutageTimes>) {
        if std::mem::replace(&mut self.outage, outage).is_some() != outage.is_some() {
            self.changed.extend(self.services.keys().cloned());
        }
        self.bytes = 0;
        self.services.retain(|name, service| {
            service.leases.retain(|_, lease| {
                let (state, was_unconfirmed) = (lease.state, lease.is_unconfirmed);
                let stays = lease.on_time(now, outage);
                if outage.is_some() && (!stays || lease.state != state) {
                    self.changed.insert(name.clone());
                }
                if was_unconfirmed && !lease.is_unconfirmed {
                    lease.version = raise(&service.version);
                }
                self.bytes += lease.bytes;
                stays
            });
            !service.leases.is_empty()
        });
    }

    /// Lets the leader's rows of a lease count again, and has them read.
    pub(super) fn confirm(&mut self, service: &ServiceKey, key: LeaseKeyV1) {
        if let Some(service) = self.services.get_mut(service)
            && let Some(lease) = service.leases.get_mut(&key)
        {
            (lease.is_unconfirmed, lease.version) = (false, raise(&service.version));
        }
    }

    /// Lets the lease of a closed connection run out, because its client is moving.
    pub(in crate::leases) fn release(
        &mut self,
        service: &ServiceKey,
        key: LeaseKeyV1,
        now: Instant,
    ) {
        if let Some(lease) = self.get(service, key) {
            (lease.state, lease.token, lease.heard) = (ClientLiveness::Beating, None, now);
        }
    }

    /// Adds what this agent hears to the offer of its provisional changes.
    pub(in crate::leases) fn add_to(&self, service: &ServiceKey, offer: &mut ClientOffer) {
        let Some(found) = self.services.get(service).filter(|_| self.outage.is_some()) else {
            return;
        };
        let offered: BTreeSet<_> = offer.instances.iter().map(CatalogInstance::key).collect();
        for lease in found.leases.values() {
            if lease.is_silent() {
                offer.removed.extend(lease.rows.iter().map(RemovedInstance::silent));
            } else if lease.is_running() {
                let adds =
                    |row: &&CatalogInstance| has_override(row) || !offered.contains(&row.key());
                let list = match lease.state {
                    ClientLiveness::Doubtful => &mut offer.doubtful,
                    _ => &mut offer.instances,
                };
                list.extend(lease.rows.iter().filter(adds).cloned());
            }
        }
    }

    /// Returns what a restart must not lose, as far as it fits into `room` bytes.
    pub(in crate::leases) fn to_save(&self, mut room: usize) -> Vec<SavedLease> {
        let mut saved = Vec::new();
        for (service, found) in self.services.iter().filter(|_| self.outage.is_some()) {
            for (key, lease) in &found.leases {
                let is_saved = lease.state != ClientLiveness::Dormant && lease.bytes <= room;
                let Some(terms) = lease.terms.filter(|_| is_saved) else { continue };
                let (service, rows, is_silent) =
                    (service.clone(), lease.rows.clone(), lease.is_silent());
                saved.push(SavedLease { service, kind: key.kind, terms, rows, is_silent });
                room -= lease.bytes;
            }
        }
        saved
    }

    /// Continues the outage in which leases were saved. Their clients get one TTL to return.
    pub(in crate::leases) fn restore(&mut self, saved: Vec<SavedLease>, now: Instant) {
        for SavedLease { service, kind, terms, rows, is_silent } in saved {
            self.outage = Some(OutageTimes::new(now));
            let mut lease = HeardLease::new(None, Some(terms), rows, now);
            if is_silent {
                lease.state = ClientLiveness::Silent(None);
            }
            lease.is_unconfirmed = !is_silent;
            self.insert(service, LeaseKeyV1 { kind, id: terms.id }, lease);
        }
    }

    /// Returns the running leases that have had no heartbeat since they were restored or released.
    pub(super) fn unheard(&self) -> impl Iterator<Item = (&ServiceKey, Vec<LeaseKeyV1>)> {
        self.services.iter().map(|(name, service)| {
            let all = service.leases.iter().filter(|(_, it)| it.token.is_none() && it.is_running());
            (name, all.map(|(key, _)| *key).collect())
        })
    }

    /// Whether the driver has work that it does not know of.
    pub(in crate::leases) fn has_new_services(&self) -> bool {
        !self.added.is_empty()
    }

    pub(super) fn get(&mut self, service: &ServiceKey, key: LeaseKeyV1) -> Option<&mut HeardLease> {
        self.services.get_mut(service)?.leases.get_mut(&key)
    }

    /// Returns the wanted leases of a service whose tokens are known, the one heard latest last.
    pub(super) fn select(
        &self,
        service: &ServiceKey,
        is_wanted: fn(&HeardLease) -> bool,
    ) -> Vec<(LeaseKeyV1, ClientScope)> {
        let leases = self.services.get(service).into_iter().flat_map(|it| &it.leases);
        let mut wanted: Vec<_> = leases.filter(|(_, lease)| is_wanted(lease)).collect();
        wanted.sort_by_key(|(_, lease)| lease.heard);
        let scoped = wanted.into_iter().filter_map(|(key, lease)| {
            let (namespace, token) = (Name::clone(&service.0), lease.token.clone()?);
            Some((*key, ClientScope { kind: key.kind, namespace, token }))
        });
        scoped.collect()
    }

    pub(super) fn retain(
        &mut self,
        service: &ServiceKey,
        stays: impl FnMut(&LeaseKeyV1, &mut HeardLease) -> bool,
    ) {
        if let Some(found) = self.services.get_mut(service) {
            found.leases.retain(stays);
            self.touch(service);
        }
    }

    /// Records that the offer of a service may have changed.
    pub(super) fn touch(&mut self, service: &ServiceKey) {
        if self.outage.is_some() {
            self.changed.insert(service.clone());
        }
    }

    fn insert(&mut self, name: ServiceKey, key: LeaseKeyV1, mut lease: HeardLease) {
        self.touch(&name);
        let has_room = match self.services.get_mut(&name) {
            Some(service) => {
                let old = service.leases.remove(&key);
                self.bytes = self.bytes.saturating_sub(old.map_or(0, |old| old.bytes));
                true
            }
            None => self.services.len() < SERVICES_MAX,
        };
        if !has_room || self.bytes + lease.bytes > BYTES_MAX {
            return;
        }
        let service = self.services.entry(name).or_insert_with_key(|name| {
            let service = ServiceLeases::default();
            self.added.push((name.clone(), service.version.subscribe()));
            service
        });
        self.bytes += lease.bytes;
        lease.version = raise(&service.version);
        service.leases.insert(key, lease);
    }
}

fn raise(version: &watch::Sender<u64>) -> u64 {
    version.send_modify(|number| *number += 1);
    *version.borrow()
}
