//! Translates instances to and from those of the catalog (no I/O).

use std::sync::Arc;
use std::time::Duration;

use model::Name;
use model::instance::names::{MIRROR_CHECK, application_name, instance_id, lease_id};
use model::instance::{CatalogInstance, InstanceLeaseV1, InstanceRegistrationV1, NewInstanceV1};
use model::row::{ClientKindV1, InstanceKeyV1, InstanceStatusV1};

use crate::codec::read_record;
use crate::foreign;
use crate::instance::{Instance, app_name};

/// Says who has put an instance into the catalog. Of instances with the same id, the last kind wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum InstanceOrigin {
    /// `muster migrate` mirrors it from an Eureka server.
    Mirror,
    /// A client of another protocol has registered it.
    Other,
    /// A client of Eureka has registered it.
    Eureka,
}

/// An instance of the catalog as Eureka's clients see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedInstance {
    /// Its key in the catalog, in lower case.
    pub(crate) key: InstanceKeyV1,
    pub(crate) origin: InstanceOrigin,
    /// The status that its client gave.
    pub(crate) own_status: InstanceStatusV1,
    /// Whether only an agent has accepted it, so that the leader may have no lease for it.
    pub(crate) is_provisional: bool,
    pub(crate) instance: Arc<Instance>,
}

impl ListedInstance {
    pub(crate) fn new(found: &CatalogInstance) -> Self {
        let details = found.details_of(ClientKindV1::Eureka);
        let (origin, mut instance) = match details.and_then(|it| read_record(&it.record)) {
            Some(instance) => {
                (InstanceOrigin::Eureka, Instance { metadata: found.metadata(), ..instance })
            }
            None => match mirrored(found) {
                Some(instance) => (InstanceOrigin::Mirror, instance),
                None => (InstanceOrigin::Other, foreign::describe(found)),
            },
        };
        // These fields can also be changed through Consul's API.
        if origin != InstanceOrigin::Other {
            instance.app = app_name(found.service());
        }
        if origin != InstanceOrigin::Other && *found.address() != instance.host {
            instance.address = found.address().clone();
        }
        match instance.is_only_secure() {
            _ if found.port() == instance.main_port() => {}
            true => instance.secure_port.number = found.port().into(),
            false => instance.port.number = found.port().into(),
        }
        let (all, derived) = (instance.metadata.into_iter(), &instance.derived_metadata);
        instance.metadata = all.filter(|(key, value)| derived.get(&**key) != Some(value)).collect();
        let own_status = details.map_or_else(|| found.status(), |details| details.status);
        // In Eureka, an instance's report of its failure comes before an override.
        instance.status = if own_status.is_failure() { own_status } else { found.status() };
        if let Some(details) = &found.details {
            instance.overridden_status = details.overridden_status();
            (instance.registered_ms, instance.updated_ms) =
                (details.registered_ms, details.updated_ms);
        }
        instance.dirty_ms = details.map_or(instance.updated_ms, |details| details.version);
        let key = found.key().folded();
        let is_provisional = found.is_provisional();
        Self { key, origin, own_status, is_provisional, instance: Arc::new(instance) }
    }

    /// Whether a renewal must be refused, so that the client sends its record again. `dirty_ms` is
    /// the time of the client's record.
    pub(crate) fn is_outdated(&self, dirty_ms: u64) -> bool {
        self.instance.status == InstanceStatusV1::Unknown || self.instance.dirty_ms < dirty_ms
    }
}

/// Returns the record that the check of a mirror has in its notes.
fn mirrored(found: &CatalogInstance) -> Option<Instance> {
    let check = found.rows.checks.iter().find(|check| check.id.starts_with(MIRROR_CHECK))?;
    read_record(check.notes.as_bytes())
}

/// Returns the registration of an instance, and its key in lower case. After its lease has run out,
/// the instance is critical for the time `grace`. `is_taken` says whether another instance has a key.
pub(crate) fn registration(
    mut instance: Instance,
    address: Name,
    grace: Duration,
    is_taken: impl Fn(&InstanceKeyV1) -> bool,
) -> (InstanceKeyV1, InstanceRegistrationV1) {
    instance.derive_metadata();
    let (service, record) = (application_name(&instance.app), instance.record(false).into());
    let lease = InstanceLeaseV1 {
        id: lease_id(&service, &instance.id),
        // Eureka waits twice the duration, and its users' settings depend on that.
        ttl_ms: 2 * u64::from(instance.duration_secs) * 1_000,
        grace_ms: rt::millis(grace),
    };
    let id = instance_id(&service, &instance.id);
    let mut base = NewInstanceV1::new(id, address, instance.main_port());
    // Eureka distinguishes upper and lower case in ids, and the catalog does not.
    if is_taken(&base.key.folded()) {
        base.key.id = format!("{}:{:016x}", base.key.id, lease.id).into();
    }
    let key = base.key.folded();
    let Instance { status, metadata, dirty_ms: version, .. } = instance;
    let tags = adapter::tags_in_metadata(&metadata);
    let instances = vec![NewInstanceV1 { status, tags, metadata, record, version, ..base }];
    (key, InstanceRegistrationV1 { service, lease: Some(lease), instances })
}
