//! The instances that clients see, their recent changes and their hash (no I/O).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use model::row::{InstanceKeyV1, InstanceStatusV1};
use model::traffic::remote::DATACENTER_KEY;
use model::{LogIndex, Name};
use tokio::time::Instant;

use crate::catalog::{InstanceOrigin, ListedInstance};
use crate::codec::DeltaAction;
use crate::instance::{Instance, STATUSES};

/// Number of deletions in the delta from which they may leave it early.
const MANY_DELETIONS: usize = 1_024;

/// Typical memory of an instance with its texts and its entries in the maps, in bytes.
const INSTANCE_BYTES: usize = 1_500;

/// The instances that a request asks for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InstanceFilter {
    All,
    /// Those that have changed recently.
    Delta,
    App(Name),
    /// Those with this virtual address, and whether it is one of the secure port.
    Vip(Name, bool),
}

/// The contents of a response.
pub(super) struct InstanceListing {
    pub(super) version: String,
    pub(super) hash: String,
    /// Ordered by application and id.
    pub(super) instances: Vec<(Arc<Instance>, DeltaAction)>,
}

/// The name of an application, and the id of one of its instances.
type InstanceName = (Name, Name);

/// Number of instances for each of [`STATUSES`].
#[derive(Default)]
struct StatusCounts([u64; 5]);

impl StatusCounts {
    fn add(&mut self, status: InstanceStatusV1, amount: i64) {
        for (_, count) in STATUSES.iter().zip(&mut self.0).filter(|(own, _)| **own == status) {
            *count = count.saturating_add_signed(amount);
        }
    }

    /// Returns the text with which clients check their copies, such as `DOWN_1_UP_3_`.
    fn hash(&self) -> String {
        let mut hash = String::new();
        for (status, count) in STATUSES.into_iter().zip(self.0).filter(|(_, count)| *count > 0) {
            let _ = write!(hash, "{}_{count}_", status.name());
        }
        hash
    }
}

/// A copy of the catalog in Eureka's form.
#[derive(Default)]
pub(crate) struct Registry {
    names: BTreeMap<InstanceKeyV1, InstanceName>,
    /// The instances by application and id. While one moves, the catalog has several with the same
    /// id. Clients see the last of them.
    apps: BTreeMap<Name, BTreeMap<Name, Vec<ListedInstance>>>,
    /// The virtual addresses of both ports.
    vips: BTreeSet<(Name, InstanceName)>,
    counts: StatusCounts,
    /// The applications that have left a drained datacenter, each with the local instances that are really up.
    drained: BTreeMap<Name, BTreeSet<InstanceKeyV1>>,
    /// The last change of each instance that has changed recently.
    recent: BTreeMap<InstanceName, (Arc<Instance>, DeltaAction, Instant)>,
    /// Rises with each change, and is at least the index of that change.
    version: u64,
    /// Rises whenever a listing may have changed.
    generation: u64,
    /// Whether all instances were loaded once.
    pub(super) is_loaded: bool,
}

impl Registry {
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    /// Returns the estimated memory of the instances in bytes, with the deleted ones in the delta.
    pub(super) fn memory(&self) -> usize {
        (self.len() + self.deletions()) * INSTANCE_BYTES
    }

    fn deletions(&self) -> usize {
        self.recent.values().filter(|(_, action, _)| *action == DeltaAction::Deleted).count()
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn get(&self, app: &str, id: &str) -> Option<&ListedInstance> {
        self.apps.get(app)?.get(id)?.last()
    }

    /// Returns the instance with this id of any application.
    pub(crate) fn find(&self, id: &str) -> Option<&ListedInstance> {
        self.apps.values().find_map(|instances| instances.get(id)?.last())
    }

    /// Whether a key belongs to an instance of the application with another id than this one.
    pub(crate) fn is_taken(&self, key: &InstanceKeyV1, app: &str, id: &str) -> bool {
        let other = self.names.get(key).filter(|name| &*name.0 == app && &*name.1 != id);
        other
            .and_then(|(app, id)| self.get(app, id))
            .is_some_and(|it| it.origin == InstanceOrigin::Eureka)
    }

    pub(crate) fn has_app(&self, app: &str) -> bool {
        self.apps.contains_key(app)
    }

    /// Whether an instance of the application has this virtual address.
    pub(crate) fn has_vip(&self, app: &str, vip: &str) -> bool {
        let first = (Name::from(vip), (Name::from(app), Name::default()));
        self.vips.range(first..).next().is_some_and(|(own, name)| &**own == vip && &*name.0 == app)
    }

    /// Stores an instance that was read at this index.
    pub(super) fn put(&mut self, mut new: ListedInstance, index: LogIndex, now: Instant) {
        if let Some(up) = self.drained.get_mut(&new.instance.app) {
            up.remove(&new.key);
            let is_local = !new.instance.metadata.contains_key(DATACENTER_KEY);
            if is_local && new.instance.status == InstanceStatusV1::Up {
                up.insert(new.key.clone());
                Arc::make_mut(&mut new.instance).status = InstanceStatusV1::OutOfService;
            }
        }

        let name = (Name::clone(&new.instance.app), Name::clone(&new.instance.id));
        if self.names.get(&new.key).is_some_and(|old| *old != name) {
            self.remove(&new.key, index, now);
        }
        let key = new.key.clone();
        self.names.insert(key.clone(), name.clone());
        self.replace(name, &key, Some(new), index, now);
    }

    /// Shows the local instances of an application that are up as out of service, or ends that.
    pub(super) fn set_drained(&mut self, app: &Name, is_drained: bool, now: Instant) {
        let up = self.drained.remove(app).unwrap_or_default();
        if is_drained {
            self.drained.insert(Name::clone(app), BTreeSet::new());
        }

        let all = self.apps.get(app).into_iter().flat_map(BTreeMap::values).flatten();
        for mut listed in Vec::from_iter(all.cloned()) {
            if up.contains(&listed.key) {
                Arc::make_mut(&mut listed.instance).status = InstanceStatusV1::Up;
            }
            self.put(listed, LogIndex::ZERO, now);
        }
    }

    pub(super) fn remove(&mut self, key: &InstanceKeyV1, index: LogIndex, now: Instant) {
        if let Some(name) = self.names.remove(key) {
            self.replace(name, key, None, index, now);
        }
    }

    fn replace(
        &mut self,
        name: InstanceName,
        key: &InstanceKeyV1,
        new: Option<ListedInstance>,
        index: LogIndex,
        now: Instant,
    ) {
        let of_app = self.apps.entry(Name::clone(&name.0)).or_default();
        let all = of_app.entry(Name::clone(&name.1)).or_insert_with(|| Vec::with_capacity(1));
        let before = all.last().map(|listed| Arc::clone(&listed.instance));
        all.retain(|listed| listed.key != *key);
        all.extend(new);
        all.sort_by_key(|it| (it.origin, it.instance.updated_ms, it.key.clone()));
        let after = all.last().map(|listed| Arc::clone(&listed.instance));
        if after.is_none() {
            of_app.remove(&name.1);
            if of_app.is_empty() {
                self.apps.remove(&name.0);
            }
        }
        if before == after {
            return;
        }

        let keeps_vips =
            before.as_ref().zip(after.as_ref()).is_some_and(|(old, new)| old.texts == new.texts);
        for (instance, amount) in [(&before, -1), (&after, 1)] {
            let Some(instance) = instance else { continue };
            self.counts.add(instance.status, amount);
            if keeps_vips {
                continue;
            }
            for vip in instance.vips(false).chain(instance.vips(true)) {
                let entry = (Name::from(vip), name.clone());
                _ = if amount > 0 { self.vips.insert(entry) } else { self.vips.remove(&entry) };
            }
        }

        // One client ignores the addition of an instance that it knows. It may know those of the
        // first load, and one that was deleted a moment ago.
        let is_new = before.is_none() && self.is_loaded && !self.recent.contains_key(&name);
        let action = match after {
            None => DeltaAction::Deleted,
            Some(_) if is_new => DeltaAction::Added,
            Some(_) => DeltaAction::Modified,
        };
        self.recent.extend(after.or(before).map(|instance| (name, (instance, action, now))));
        self.version = index.0.max(self.version + 1);
        self.generation += 1;
    }

    /// Removes the changes from the delta that are older than `retention`.
    ///
    /// Many deletions, which outnumber the instances, stay only for a third of that time. A client that
    /// misses one finds another hash, and fetches the whole registry, which is smaller than such a delta.
    pub(super) fn forget_changes(&mut self, now: Instant, retention: Duration) {
        let are_many = self.deletions() > self.len().max(MANY_DELETIONS);

        let count = self.recent.len();
        self.recent.retain(|_, (_, action, at)| {
            let leaves_early = are_many && *action == DeltaAction::Deleted;
            now - *at <= if leaves_early { retention / 3 } else { retention }
        });
        self.generation += u64::from(self.recent.len() < count);
    }

    pub(super) fn listing(&self, selection: &InstanceFilter) -> InstanceListing {
        let added = |listed: &ListedInstance| (Arc::clone(&listed.instance), DeltaAction::Added);
        let visible = |all: &Vec<ListedInstance>| all.last().map(added);
        let instances: Vec<_> = match selection {
            InstanceFilter::All => {
                self.apps.values().flat_map(BTreeMap::values).filter_map(visible).collect()
            }
            InstanceFilter::App(app) => self
                .apps
                .get(app)
                .into_iter()
                .flat_map(BTreeMap::values)
                .filter_map(visible)
                .collect(),
            InstanceFilter::Delta => self
                .recent
                .values()
                .map(|(instance, action, _)| (Arc::clone(instance), *action))
                .collect(),
            InstanceFilter::Vip(vip, is_secure) => {
                let first = (Name::clone(vip), InstanceName::default());
                let names = self.vips.range(first..).take_while(|(other, _)| other == vip);
                let found = names.filter_map(|(_, (app, id))| self.get(app, id));
                let has_vip =
                    |it: &&ListedInstance| it.instance.vips(*is_secure).any(|own| own == &**vip);
                let (instances, mut counts): (Vec<_>, _) =
                    (found.filter(has_vip).map(added).collect(), StatusCounts::default());
                instances.iter().for_each(|(instance, _)| counts.add(instance.status, 1));
                return InstanceListing {
                    version: "-1".to_owned(),
                    hash: counts.hash(),
                    instances,
                };
            }
        };
        InstanceListing { version: self.version.to_string(), hash: self.counts.hash(), instances }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn key_on(node: impl ToString) -> InstanceKeyV1 {
        InstanceKeyV1 { node: node.to_string().into(), id: "i".into() }
    }

    fn listed(node: u8, id: u8, status: InstanceStatusV1) -> ListedInstance {
        let app = if id.is_multiple_of(2) { "A" } else { "B" };
        let mut instance =
            Instance::new(id.to_string().into(), app.into(), node.to_string().into());
        (instance.status, instance.texts[0]) = (status, Some(format!("all,v{id}").into()));
        let key = key_on(node);
        ListedInstance {
            key,
            origin: InstanceOrigin::Eureka,
            own_status: status,
            is_provisional: false,
            instance: instance.into(),
        }
    }

    fn shown(registry: &Registry, selection: &InstanceFilter) -> String {
        let InstanceListing { version, hash, instances } = registry.listing(selection);
        let instances = instances.iter().map(|(it, action)| format!(" {}:{action:?}", it.id));
        format!("{version} {hash}{}", instances.collect::<String>())
    }

    #[test]
    fn many_deletions_leave_the_delta_early() {
        let start = rt::Clock::system().now();
        let retention = Duration::from_secs(180);
        for (jobs, kept) in [(MANY_DELETIONS, MANY_DELETIONS), (MANY_DELETIONS + 1, 0)] {
            let mut registry = Registry::default();
            registry.put(listed(1, 1, InstanceStatusV1::Up), LogIndex(5), start);
            for number in 0..jobs {
                let mut job = listed(2, 2, InstanceStatusV1::Up);
                Arc::make_mut(&mut job.instance).id = format!("job-{number}").into();
                registry.put(job.clone(), LogIndex(5), start);
                registry.remove(&job.key, LogIndex(5), start);
            }

            registry.forget_changes(start + retention / 3, retention);
            assert_eq!(registry.listing(&InstanceFilter::Delta).instances.len(), 1 + jobs);
            registry.forget_changes(start + retention / 2, retention);
            assert_eq!(registry.listing(&InstanceFilter::Delta).instances.len(), 1 + kept);
        }
    }

    #[test]
    fn the_delta_has_the_last_action_of_each_instance_for_a_while() {
        let (mut registry, start) = (Registry::default(), rt::Clock::system().now());
        let later = start + Duration::from_secs(9);
        registry.put(listed(1, 1, InstanceStatusV1::Up), LogIndex(5), start);
        registry.is_loaded = true;
        registry.put(listed(2, 2, InstanceStatusV1::Down), LogIndex(5), later);
        registry.put(listed(2, 2, InstanceStatusV1::Down), LogIndex(9), later);
        assert_eq!(shown(&registry, &InstanceFilter::Delta), "6 DOWN_1_UP_1_ 2:Added 1:Modified");
        assert_eq!(shown(&registry, &InstanceFilter::Vip("v1".into(), false)), "-1 UP_1_ 1:Added");
        assert_eq!(shown(&registry, &InstanceFilter::Vip("v1".into(), true)), "-1 ");
        registry.remove(&key_on(2), LogIndex(20), later);
        registry.forget_changes(later, Duration::ZERO);
        assert_eq!(shown(&registry, &InstanceFilter::Delta), "20 UP_1_ 2:Deleted");
    }

    proptest! {
        #[test]
        fn a_client_that_applies_deltas_has_the_registry_and_its_hash(
            steps in prop::collection::vec((0..4_u8, 0..4_u8, 0..7_usize), 0..40),
        ) {
            let (mut registry, mut now) = (Registry::default(), rt::Clock::system().now());
            let mut client = BTreeMap::new();
            for (node, id, status) in steps {
                now += Duration::from_secs(1);
                match STATUSES.get(status) {
                    Some(status) => registry.put(listed(node, id, *status), LogIndex(1), now),
                    None => registry.remove(&key_on(node), LogIndex(1), now),
                }
                registry.forget_changes(now, Duration::ZERO);
                let delta = registry.listing(&InstanceFilter::Delta);
                for (instance, action) in delta.instances {
                    let name = (instance.app.clone(), instance.id.clone());
                    client.remove(&name);
                    client.extend((action != DeltaAction::Deleted).then_some((name, instance)));
                }
                let mut counts = StatusCounts::default();
                client.values().for_each(|instance| counts.add(instance.status, 1));
                prop_assert_eq!(counts.hash(), delta.hash);
                for selection in [InstanceFilter::All, InstanceFilter::Vip("all".into(), false)] {
                    let all = registry.listing(&selection).instances;
                    prop_assert!(all.iter().map(|(instance, _)| instance).eq(client.values()));
                }
            }
        }
    }
}
