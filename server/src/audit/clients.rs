//! Names the operations on client leases and on the instances of Nacos and Eureka.

use std::borrow::Cow;
use std::net::IpAddr;

use model::client_lease::LeaseOp;
use model::instance::{
    CHANGES_MAX, InstanceChangeV1, InstanceOp, InstanceRead, StatementContentV1,
};
use model::row::{ClientKindV1, InstanceKeyV1, LeaseKeyV1};
use model::rpc::{Op, Request};
use state::State;

use super::operation::{AuditedOperation, combine, object};

pub(super) fn describe_lease(op: &LeaseOp) -> AuditedOperation {
    match op {
        // The reply has the id.
        LeaseOp::Grant { .. } => ("client-lease.grant", Vec::new()),
        LeaseOp::Revoke(key) => ("client-lease.revoke", vec![lease(*key)]),
        LeaseOp::Renew(..) => ("client-lease.renew", Vec::new()),
        LeaseOp::Disconnect(kind, reports) => {
            let keys = reports.iter().map(|it| LeaseKeyV1 { kind: *kind, id: it.id });
            ("client-lease.revoke", keys.map(lease).collect())
        }
        LeaseOp::Inspect { key, .. } => ("client-lease.read", vec![lease(*key)]),
        LeaseOp::List { .. } => ("client-lease.read", Vec::new()),
    }
}

pub(super) fn describe_instances(op: &InstanceOp) -> AuditedOperation {
    match op {
        InstanceOp::Read { read: InstanceRead::Service(name), .. } => {
            ("catalog.read", vec![object("service", &**name)])
        }
        InstanceOp::Read { .. } => ("catalog.read", Vec::new()),
        op => {
            let (kind, changes, _) = changes_of(op);
            let changes = changes.iter().flatten();
            combine("instance.sync", changes.map(|change| describe_change(kind, change)))
        }
    }
}

/// The name of a part of a request that gets no line. Like a renewal, it changes no instance.
pub(super) const HEARTBEAT: &str = "instance.heartbeat";

/// The change that each part of a write makes; `None` for a [`HEARTBEAT`].
type Changes<'a> = Vec<Option<Cow<'a, InstanceChangeV1>>>;

/// Returns the protocol of a write, its changes, and their clients.
fn changes_of(op: &InstanceOp) -> (Option<ClientKindV1>, Changes<'_>, &[Option<IpAddr>]) {
    let (kind, changes, clients) = match op {
        InstanceOp::Read { .. } => return (None, Vec::new(), &[]),
        InstanceOp::Write(kind, changes) => (*kind, changes, &[][..]),
        InstanceOp::RetiredWriteFor(never) => match *never {},
        InstanceOp::State(kind, statements, clients) => {
            let changes = statements.iter().map(|statement| match &statement.content {
                StatementContentV1::Change(change) => Some(Cow::Borrowed(change)),
                StatementContentV1::Heard(_) | StatementContentV1::Unheard(_) => None,
                StatementContentV1::RemoveLeased(key) => {
                    Some(Cow::Owned(InstanceChangeV1::Deregister(key.clone())))
                }
            });
            return (Some(*kind), changes.collect(), clients);
        }
    };
    (kind, changes.iter().map(Cow::Borrowed).map(Some).collect(), clients)
}

/// Describes each change of instances in a request, with its client. `state` is that before the write,
/// and has the services and instances that a removal does not name itself.
pub(super) fn describe_each(
    request: &Request,
    state: &State,
) -> Vec<(AuditedOperation, Option<IpAddr>)> {
    let Op::ClientInstances(op) = &request.op else { return Vec::new() };
    let (kind, changes, clients) = changes_of(op);
    let each = changes.iter().take(CHANGES_MAX).enumerate().map(|(position, change)| {
        let Some(change) = change.as_deref() else { return ((HEARTBEAT, Vec::new()), None) };
        let removed = match (change, kind) {
            (InstanceChangeV1::EndLease(id), Some(kind)) => {
                let rows =
                    state.clients(&request.namespace).instances_of(LeaseKeyV1 { kind, id: *id });
                rows.take(super::OBJECTS_MAX).cloned().collect()
            }
            (InstanceChangeV1::Deregister(key), _) => {
                Vec::from_iter(state.service(&request.namespace, &key.node, &key.id))
            }
            _ => Vec::new(),
        };
        let (name, objects) = describe_change(kind, change);
        let removed = removed.iter().map(|row| {
            let key = InstanceKeyV1 { node: row.node.clone(), id: row.id.clone() };
            (name, vec![object("service", &*row.name), instance(&key)])
        });
        let client = clients.get(position).copied().unwrap_or(request.client);
        (combine(name, removed.chain([(name, objects)])), client)
    });
    each.collect()
}

fn describe_change(kind: Option<ClientKindV1>, change: &InstanceChangeV1) -> AuditedOperation {
    match change {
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
    }
}

pub(super) fn lease(key: LeaseKeyV1) -> String {
    object("client-lease", format!("{}/{:x}", key.kind.name(), key.id))
}

fn instance(key: &InstanceKeyV1) -> String {
    object("instance", format!("{}/{}", key.node, key.id))
}
