//! Rules for names. They decide which rows a client finds again, so they must never change.

use sha2::{Digest as _, Sha256};

use crate::id::Name;

/// The group of Nacos whose services have their plain names in the catalog.
pub const DEFAULT_GROUP: &str = "DEFAULT_GROUP";

/// Begins the id of the check with which `muster migrate` mirrors the status of an instance. The notes
/// of the check can have the record of the instance's protocol.
pub const MIRROR_CHECK: &str = "mirror:";

/// Stands between any other group and the name of a service.
const GROUP_SEPARATOR: &str = "@@";

/// Returns the name of the node for the instances with this address, such as `external-10-0-0-1`.
pub fn node_name(address: &str) -> Name {
    let label = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    "external-".chars().chain(address.chars().map(label)).collect::<String>().into()
}

/// Returns the catalog's name for a service of Nacos. An empty group is the default one.
pub fn grouped_name(group: &str, service: &str) -> Name {
    match group {
        "" | DEFAULT_GROUP => service.into(),
        group => [group, GROUP_SEPARATOR, service].concat().into(),
    }
}

/// Returns the group and the name that a service of the catalog has in Nacos.
pub fn group_and_name(service: &str) -> (&str, &str) {
    service.split_once(GROUP_SEPARATOR).unwrap_or((DEFAULT_GROUP, service))
}

/// Returns the catalog's name for an application of Eureka.
pub fn application_name(application: &str) -> Name {
    application.to_lowercase().into()
}

/// Returns the catalog's id for an instance whose own id is unique only within its service. The id
/// stays as it is if the name of the service is one of its parts, as in `host:orders:8080`.
pub fn instance_id(service: &str, id: &str) -> Name {
    match id.split(':').any(|part| part.eq_ignore_ascii_case(service)) {
        true => id.into(),
        false => format!("{id}:{service}").into(),
    }
}

/// Returns the id of the lease of a single instance, from the texts by which its heartbeats name
/// it. So every agent can renew the lease without a read.
pub fn lease_id(service: &str, instance: &str) -> u64 {
    let mut hash = Sha256::new();
    for part in [service.to_lowercase().as_str(), instance] {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.finalize().iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte))
}
