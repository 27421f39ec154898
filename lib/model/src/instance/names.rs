//! Rules for names. They decide which rows a client finds again, so they must never change.

use sha2::{Digest as _, Sha256};

use crate::hash::short_hash;
use crate::id::Name;
use crate::row::InstanceKeyV1;

/// The group of Nacos whose services have their plain names in the catalog.
pub const DEFAULT_GROUP: &str = "DEFAULT_GROUP";

/// Begins the id of the check with which `muster migrate` mirrors the status of an instance. The notes
/// of the check can have the record of the instance's protocol.
pub const MIRROR_CHECK: &str = "mirror:";

/// Begins the name of the node of an instance that a client of another protocol has registered.
pub const NODE_PREFIX: &str = "external-";

/// Begins the id in each [`nacos_alias`].
pub const NACOS_ALIAS_PREFIX: &str = "nacos-";

/// Stands between any other group and the name of a service.
const GROUP_SEPARATOR: &str = "@@";

/// Returns the name of the node for the instances with this address, such as `external-10-0-0-1`.
pub fn node_name(address: &str) -> Name {
    let mut name = String::with_capacity(NODE_PREFIX.len() + address.len());
    name.push_str(NODE_PREFIX);
    name.extend(label_letters(address));
    name.into()
}

/// Whether `node` is the [`node_name`] of this address.
pub fn is_node_of(node: &str, address: &str) -> bool {
    node.strip_prefix(NODE_PREFIX).is_some_and(|label| label.chars().eq(label_letters(address)))
}

/// Returns a text in lower case, with hyphens for all but the letters and digits of ASCII.
fn label_letters(text: &str) -> impl Iterator<Item = char> {
    text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' })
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
    short_hash(hash)
}

/// Returns the usual key of an instance of Nacos.
pub fn nacos_key(service: &str, address: &str, port: u16) -> InstanceKeyV1 {
    InstanceKeyV1 { node: node_name(address), id: nacos_id(service, address, port) }
}

/// Returns the id in a [`nacos_key`]. It differs from those of Eureka, because a program that moves
/// between the two registers with both.
pub fn nacos_id(service: &str, address: &str, port: u16) -> Name {
    ["nacos", address, &port.to_string(), service].join(":").into()
}

/// Returns another key for an instance of Nacos whose key is taken. Each `number` gives a different
/// one, and so does each spelling of the service.
pub fn nacos_alias(key: &InstanceKeyV1, number: u64) -> InstanceKeyV1 {
    let rest = key.id.split_once(':').map_or(&*key.id, |(_, rest)| rest);
    let hash = lease_id(&number.to_string(), &key.id) >> 16;
    let id = format!("{NACOS_ALIAS_PREFIX}{hash:012x}:{rest}");
    InstanceKeyV1 { node: Name::clone(&key.node), id: id.into() }
}

/// Returns the key that the leader gives an instance of Nacos if its own belongs to a persistent
/// instance, or to another spelling of the service.
pub fn nacos_second_key(key: &InstanceKeyV1, has_lease: bool) -> InstanceKeyV1 {
    nacos_alias(key, u64::from(has_lease))
}

/// Returns the service in a key from [`nacos_key`] or [`nacos_alias`].
pub fn nacos_service<'a>(node: &str, id: &'a str) -> Option<&'a str> {
    let (_, rest) = id.strip_prefix("nacos")?.split_once(':')?;
    // Addresses and services can contain colons, but the node tells the length of the address.
    let rest = rest.get(node.strip_prefix(NODE_PREFIX)?.len()..)?;
    Some(rest.strip_prefix(':')?.split_once(':')?.1)
}

/// Returns a name as a label for DNS of at most `room` bytes, with hyphens for all but letters and
/// digits. A long name keeps its end, where Java has the class, and gets a checksum.
pub fn dns_label(name: &str, room: usize) -> String {
    let mut label: String = label_letters(name).collect();
    if label.len() > room {
        let hash = format!("-{:08x}", lease_id("", name) >> 32);
        let kept = room.saturating_sub(hash.len());
        label = format!("{}{hash}", &label[label.len() - kept..]);
    }
    label.trim_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_key_of_nacos_names_its_service(service in "[aA1:é]{1,9}", address in "[1.:]{1,9}") {
            let key = nacos_key(&service, &address, 1);
            for key in [nacos_alias(&key, 7), key] {
                prop_assert_eq!(nacos_service(&key.node, &key.id), Some(&*service));
            }
        }
    }
}
