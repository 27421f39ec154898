//! Examples of messages and log entries for client leases and the instances of Nacos and Eureka.

use std::sync::Arc;

use model::catalog::delta::{ListDelta, ListOrder, ListRows, ListVersion};
use model::catalog::node_copy::{NamespacePresence, NodeCopies};
use model::catalog::summary::{CatalogSummary, ServiceSummary, SummaryScope};
use model::client_lease::{
    ClientLeaseCommandV1, LeaseDisconnect, LeaseOp, LeaseReply, LeaseStatus, RenewalResult,
};
use model::command::Command;
use model::instance::{
    CatalogInstance, CatalogRegistration, InstanceChangeV1, InstanceCommandV1, InstanceCommandV2,
    InstanceEditV1, InstanceLeaseV1, InstanceOp, InstanceRead, InstanceRegistrationV1,
    InstanceReply, InstanceStatementV1, NewInstanceV1, StatementContentV1, names,
};
use model::row::{
    ClientKindV1, ClientLeaseV1, InstanceDetailsV1, InstanceKeyV1, InstanceOverrideV1,
    InstanceStatusV1, InstanceWeightV1, LeaseKeyV1, RegistrationSubjectV1, ServiceSettingsV1,
};
use model::rpc::{Body, Instance, Op};
use model::{AclId, LogIndex};

const LEASE: LeaseKeyV1 = LeaseKeyV1 { kind: ClientKindV1::Eureka, id: 300 };
const OWNER: Option<AclId> = Some(AclId([7; 16]));

fn key() -> InstanceKeyV1 {
    InstanceKeyV1 { node: "n".into(), id: "i".into() }
}

fn settings() -> ServiceSettingsV1 {
    ServiceSettingsV1 {
        name: "web".into(),
        protection_threshold: "0.5".into(),
        record: "r".into(),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
    }
}

/// The registration also records the rules for names, which must not change either.
fn changes() -> Vec<InstanceChangeV1> {
    let new = NewInstanceV1::new(names::instance_id("web", "Host"), "FD00::1".into(), 80);
    let (tags, metadata) = (vec!["t".into()], super::map());
    let new = NewInstanceV1 { tags, metadata, record: "r".into(), version: 4, ..new };
    let lease = InstanceLeaseV1 { id: names::lease_id("Web", "Host"), ttl_ms: 1_000, grace_ms: 2 };
    let service = names::grouped_name("G", &names::application_name("WEB"));
    let edits = vec![
        InstanceEditV1::Status(InstanceStatusV1::Down),
        InstanceEditV1::AddMetadata(super::map()),
        InstanceEditV1::RaiseVersion(5),
        InstanceEditV1::OverrideStatus(Some(InstanceStatusV1::Unknown)),
        InstanceEditV1::OverrideWeight(InstanceWeightV1::new(0.5)),
        InstanceEditV1::AddOverrideMetadata(super::map()),
        InstanceEditV1::RemoveOverrideMetadata(Some(vec!["k".into()])),
    ];
    let registration = InstanceRegistrationV1 { service, lease: Some(lease), instances: vec![new] };
    vec![
        InstanceChangeV1::Register(registration),
        InstanceChangeV1::Deregister(key()),
        InstanceChangeV1::EndLease(6),
        InstanceChangeV1::Edit(key(), edits),
        InstanceChangeV1::PutSettings(settings()),
        InstanceChangeV1::DeleteSettings("web".into()),
    ]
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let list = LeaseOp::List { kind: Some(ClientKindV1::Nacos), after: Some(LEASE), limit: 9 };
    vec![
        ("client lease grant", LeaseOp::Grant { id: Some(1), ttl_ms: 2 }.into()),
        ("client lease revoke", LeaseOp::Revoke(LEASE).into()),
        ("client lease renew", LeaseOp::Renew(ClientKindV1::Etcd, vec![1, 300]).into()),
        ("client lease inspect", LeaseOp::Inspect { key: LEASE, with_attached: true }.into()),
        (
            "client lease disconnect",
            LeaseOp::Disconnect(
                ClientKindV1::Nacos,
                vec![LeaseDisconnect { id: 1, grace_ms: 300 }],
            )
            .into(),
        ),
        ("client lease list", list.into()),
        ("instances of a service", InstanceRead::Service("web".into()).into()),
        ("node copies", Op::NodeCopies { node: "n1".into(), rows_of: Some("shop".into()) }),
        ("kv export", Op::KvExport { prefix: "app/".into() }),
        ("catalog summary", Op::CatalogSummary(SummaryScope::Neighbours("web".into()))),
        ("instances service names", InstanceRead::ServiceNames.into()),
        ("instances page", InstanceRead::Page(Some(key())).into()),
        ("instances selected", InstanceRead::Selected(vec![key()]).into()),
        ("instances of a lease", InstanceRead::OfLease(LEASE).into()),
        ("instances write", InstanceOp::Write(None, changes()).into()),
        ("instances state", InstanceOp::State(LEASE.kind, statements(), vec![None]).into()),
        (
            "instances state silence",
            InstanceOp::State(LEASE.kind, vec![silence()], vec![None]).into(),
        ),
        (
            "instances changed for an owner",
            InstanceRead::ChangedFor { owner: "n1".into(), after: LogIndex(3) }.into(),
        ),
    ]
}

fn silence() -> InstanceStatementV1 {
    let (content, owner) = (StatementContentV1::Unheard(3), Some("n1".into()));
    InstanceStatementV1 { service: "web".into(), content, owner, age_ms: Some(4) }
}

fn statements() -> Vec<InstanceStatementV1> {
    let contents = [
        StatementContentV1::Change(InstanceChangeV1::EndLease(1)),
        StatementContentV1::Heard(2),
        StatementContentV1::RemoveLeased(key()),
    ];
    let statement = |content| InstanceStatementV1 {
        service: "web".into(),
        content,
        owner: Some("n1".into()),
        age_ms: Some(3),
    };
    contents.map(statement).into()
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let (create_index, modify_index) = (LogIndex(3), LogIndex(300));
    let row = Arc::new(ClientLeaseV1 {
        key: LEASE,
        ttl_ms: 1,
        grace_ms: 2,
        is_overdue: true,
        owner: OWNER,
        create_index,
        modify_index,
    });
    let status =
        LeaseStatus { row, remaining_ms: 4, keys: vec!["k".into()], instances: vec![key()] };
    let overrides = InstanceOverrideV1 {
        status: Some(InstanceStatusV1::OutOfService),
        weight: Some(InstanceWeightV1(1)),
        metadata: super::map(),
    };
    let details = InstanceDetailsV1 {
        key: key(),
        service: "web".into(),
        kind: ClientKindV1::Nacos,
        lease: Some(5),
        status: InstanceStatusV1::Starting,
        weight: InstanceWeightV1::ONE,
        metadata: super::map(),
        record: "r".into(),
        version: 6,
        overrides: Some(Box::new(overrides)),
        registered_ms: 7,
        updated_ms: 8,
        create_index,
        modify_index,
    };
    let rows = Instance { node: Arc::default(), service: Arc::default(), checks: Vec::new() };
    let instances = InstanceReply {
        instances: vec![CatalogInstance { rows, details: Some(Arc::new(details)) }],
        settings: Some(Arc::new(settings())),
        names: vec!["web".into()],
        next: Some(key()),
    };
    let renewed = vec![RenewalResult::Renewed(1), RenewalResult::Unknown, RenewalResult::Denied];
    let subjects = [RegistrationSubjectV1::Instance(key()), RegistrationSubjectV1::Lease(LEASE)];
    let registration = |subject| CatalogRegistration {
        service: "web".into(),
        subject,
        index: LogIndex(1),
        lease: Some(InstanceLeaseV1 { id: 2, ttl_ms: 3, grace_ms: 4 }),
        instances: Vec::new(),
    };
    let list_delta = ListDelta {
        version: ListVersion { index: model::LogIndex(300), context: 7 },
        changed: Some(vec![model::row::InstanceKeyV1 { node: "n1".into(), id: "web1".into() }]),
        rows: ListRows::Checks(Vec::new()),
        order: ListOrder::Given(vec![1, 0]),
    };
    let (removed, added) = (vec!["a".into()], vec!["b".into()]);
    let children = model::znode::ChildrenDelta { removed, added, stat: Default::default() };
    let children = ListDelta { rows: ListRows::Children(children), ..list_delta.clone() };
    let summary = CatalogSummary {
        services: vec![ServiceSummary { name: "web".into(), proxies: 2, ..Default::default() }],
        upstreams: vec![("web".into(), "db".into())],
        nodes: vec![("n1".into(), 300)],
        failing: Vec::new(),
    };
    vec![
        ("children delta", Body::ListDelta(Box::new(children))),
        ("list delta", Body::ListDelta(Box::new(list_delta))),
        ("kv export", Body::KvExport(300)),
        (
            "node copies",
            Body::NodeCopies(Box::new(NodeCopies {
                namespaces: vec!["shop".into()],
                presence: NamespacePresence::Deleted,
                ..NodeCopies::default()
            })),
        ),
        ("catalog summary", Body::CatalogSummary(Box::new(summary))),
        ("client lease granted", LeaseReply::Granted(Some(1)).into()),
        ("client lease revoked", LeaseReply::Revoked(true).into()),
        ("client leases renewed", LeaseReply::Renewed(renewed).into()),
        ("client lease", LeaseReply::Lease(Some(status.clone())).into()),
        ("client leases", LeaseReply::Leases(vec![status]).into()),
        ("instances with details", instances.into()),
        ("registrations", Body::Registrations(subjects.map(registration).into())),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let lease = |command| Command::ClientLeaseV1(Box::new(command));
    let instances = InstanceCommandV1 { kind: Some(LEASE.kind), owner: OWNER, changes: changes() };
    let alias = names::nacos_second_key(&names::nacos_key("Web", "::1", 80), true);
    let changes =
        vec![InstanceChangeV1::PrepareOverride(alias, vec![InstanceEditV1::OverrideWeight(None)])];
    let prepared = InstanceCommandV1 { kind: Some(ClientKindV1::Nacos), owner: None, changes };
    let stated =
        InstanceCommandV2 { kind: Some(LEASE.kind), accessor: OWNER, statements: statements() };
    let polaris =
        InstanceCommandV1 { kind: Some(ClientKindV1::Polaris), owner: None, changes: Vec::new() };
    vec![
        (
            "client lease grant",
            lease(ClientLeaseCommandV1::Grant { id: 1, ttl_ms: 2, owner: OWNER }),
        ),
        ("client lease revoke", lease(ClientLeaseCommandV1::Revoke(LEASE))),
        ("client lease expire", lease(ClientLeaseCommandV1::Expire(vec![(LEASE, LogIndex(4))]))),
        (
            "client lease mark kept",
            lease(ClientLeaseCommandV1::MarkKept(vec![(LEASE, LogIndex(3))])),
        ),
        ("client lease revive", lease(ClientLeaseCommandV1::Revive(vec![LEASE]))),
        ("instances", Command::InstancesV1(Box::new(instances))),
        ("instances prepare override", Command::InstancesV1(Box::new(prepared))),
        ("instances of Polaris", Command::InstancesV1(Box::new(polaris))),
        ("statements about instances", Command::InstancesV2(Box::new(stated))),
    ]
}
