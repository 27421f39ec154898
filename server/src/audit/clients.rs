//! Names the operations on client leases and on the instances of Nacos and Eureka.

use model::client_lease::LeaseOp;
use model::instance::{InstanceChangeV1, InstanceOp, InstanceRead};
use model::row::{InstanceKeyV1, LeaseKeyV1};

use super::operation::{Description, combine, object};

pub(super) fn describe_lease(op: &LeaseOp) -> Description {
    match op {
        // The reply has the id.
        LeaseOp::Grant { .. } => ("client-lease.grant", Vec::new()),
        LeaseOp::Revoke(key) => ("client-lease.revoke", vec![lease(*key)]),
        LeaseOp::Renew(..) => ("client-lease.renew", Vec::new()),
        LeaseOp::Inspect { key, .. } => ("client-lease.read", vec![lease(*key)]),
        LeaseOp::List { .. } => ("client-lease.read", Vec::new()),
    }
}

pub(super) fn describe_instances(op: &InstanceOp) -> Description {
    let (kind, changes) = match op {
        InstanceOp::Read { read: InstanceRead::Service(name), .. } => {
            return ("catalog.read", vec![object("service", &**name)]);
        }
        InstanceOp::Read { .. } => return ("catalog.read", Vec::new()),
        InstanceOp::Write(kind, changes) => (*kind, changes),
    };
    let each = changes.iter().map(|change| match change {
        InstanceChangeV1::Register(new) => {
            let instances = new.instances.iter().take(super::OBJECTS_MAX);
            let objects = std::iter::once(object("service", &*new.service));
            let objects = objects.chain(instances.map(|it| instance(&it.key))).collect();
            (
                if new.instances.is_empty() { "instance.deregister" } else { "instance.register" },
                objects,
            )
        }
        InstanceChangeV1::Deregister(key) => ("instance.deregister", vec![instance(key)]),
        InstanceChangeV1::EndLease(id) => {
            let key = kind.map(|kind| LeaseKeyV1 { kind, id: *id });
            ("instance.deregister", Vec::from_iter(key.map(lease)))
        }
        InstanceChangeV1::Edit(key, _) | InstanceChangeV1::PrepareOverride(key, _) => {
            ("instance.edit", vec![instance(key)])
        }
        InstanceChangeV1::PutSettings(row) => {
            ("service.write", vec![object("service", &*row.name)])
        }
        InstanceChangeV1::DeleteSettings(name) => {
            ("service.delete", vec![object("service", &**name)])
        }
    });
    combine("instance.sync", each)
}

pub(super) fn lease(key: LeaseKeyV1) -> String {
    object("client-lease", format!("{}/{:x}", key.kind.name(), key.id))
}

fn instance(key: &InstanceKeyV1) -> String {
    object("instance", format!("{}/{}", key.node, key.id))
}
