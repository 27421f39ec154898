//! Matches the results of calls with the instances that were called.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use model::rpc::Instance;
use model::text::network::plain_host;
use model::traffic::CallReport;

/// Finds the instances that reports are about, by their [`plain_host`] and port.
pub(super) fn find_targets<'a>(
    reports: &[&CallReport],
    instances: &'a [Instance],
) -> BTreeMap<(Cow<'a, str>, u16), &'a Instance> {
    let wanted: BTreeSet<_> = reports.iter().map(|it| (plain_host(&it.address), it.port)).collect();
    let mut found = BTreeMap::new();
    for instance in instances {
        let (node, service) = (&*instance.node, &*instance.service);
        let of_node = node.tagged_addresses.iter().flatten().map(|(_, address)| address);
        let of_node = of_node.chain([&node.address]).filter(|_| service.address.is_empty());
        let plain = of_node.chain([&service.address]).flat_map(|address| {
            let ports = service.ports().map(|named| named.port).chain([service.port]);
            ports.map(move |port| (&**address, port))
        });
        let tagged = service.addresses().map(|(_, tagged)| {
            (&*tagged.address, if tagged.port == 0 { service.port } else { tagged.port })
        });
        let targets = plain.chain(tagged).map(|(address, port)| (plain_host(address), port));
        for target in targets.filter(|target| wanted.contains(target)) {
            found.entry(target).or_insert(instance);
        }
    }
    found
}
