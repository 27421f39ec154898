//! Keeps the instances with a client lease when a snapshot is restored. Their clients are still
//! running, and those of Nacos would not notice that an instance is missing.
//!
//! The leases of etcd are those of the snapshot, like the keys. ZooKeeper's sessions end.

use model::Name;
use model::row::{
    ClientLeaseV1, InstanceDetailsV1, InstanceKeyV1, NodeV1, RegistrationVersionV1, ServiceV1,
};

use crate::apply::ApplyContext;
use crate::state::Space;
use crate::table::registration_of;

impl ApplyContext<'_> {
    /// Copies the leases of instances from `before`, with their instances, into the restored
    /// tables. Removes the instances that such a lease has lost since the snapshot.
    pub(in crate::apply) fn keep_leased_instances(&mut self, before: &Space) {
        let clients = &before.clients;
        for lease in clients.leases.iter().filter(|lease| lease.key.kind.has_instances()) {
            for key in self.instances_of_lease(lease.key) {
                if clients.details.get(&key).is_none() {
                    self.remove_service(&key.node, &key.id);
                }
            }
            self.put_client_lease(ClientLeaseV1::clone(lease));
            clients.details.of_lease(lease.key).for_each(|key| self.keep_instance(before, key));
        }
    }

    /// Copies the details of an instance without a lease from an earlier state, if it has any. `node` and
    /// `id` are in lower case.
    pub(in crate::apply) fn recover_details(&mut self, source: &Space, node: &Name, id: &Name) {
        let key = InstanceKeyV1 { node: Name::clone(node), id: Name::clone(id) };
        let Some(details) = source.clients.details.get(&key) else { return };

        let modify_index = self.index;
        if let Some(version) = source.clients.versions.get(&registration_of(details)) {
            self.put_version(RegistrationVersionV1 { modify_index, ..(**version).clone() });
        }
        self.put_details(InstanceDetailsV1 {
            create_index: modify_index,
            modify_index,
            ..(**details).clone()
        });
    }

    fn keep_instance(&mut self, before: &Space, key: &InstanceKeyV1) {
        let InstanceKeyV1 { node, id } = key;
        let (Some(node_row), Some(service), Some(details)) = (
            before.nodes.get(node),
            before.services.get(node, id),
            before.clients.details.get(key),
        ) else {
            return;
        };
        if self.space.nodes.get(node).is_none() {
            // Another node of the snapshot may have the id.
            self.put_node(NodeV1 { id: None, ..NodeV1::clone(node_row) });
        }
        if let Some(version) = before.clients.versions.get(&registration_of(details)) {
            self.put_version(RegistrationVersionV1::clone(version));
        }
        self.put_service(ServiceV1::clone(service));
        let restored = self.space.checks.of_instance(node, id).cloned().collect();
        self.replace_checks(node, restored, before.checks.of_instance(node, id).cloned().collect());
        self.put_details(InstanceDetailsV1::clone(details));
    }
}
