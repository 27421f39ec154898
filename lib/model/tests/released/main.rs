//! Tests compatibility with released versions. This release must decode the messages and log
//! entries of all earlier releases. It must also encode them in the same way, because old and new
//! releases run together during an upgrade.
//!
//! `UPDATE=1` adds new kinds to `messages.txt`. Existing lines never change.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use model::catalog::overview::{CatalogHealth, FullNode, StatusCounts};
use model::command::{
    Command, DeregisterEverywhereV1, DeregisterV1, EnvelopeV1, KvCommandV1, KvPutV1,
    LeaseCommandV1, PreparedQueryCommandV1, RegisterV1, Rejection, RetryV1,
};
use model::gossip::event::UserEvent;
use model::query::{QueryExecution, QueryOutcome, QueryWrite, RemoteExecution};
use model::row::{
    AutopilotV1, CheckV1, CoordinateV1, KvV1, NameMap, NodeCoordinateV1, NodeV1, PreparedQueryV1,
    QueryFailoverV1, QueryServiceV1, QueryTargetV1, QueryTemplateV1, SecretV1, ServiceV1,
    SessionBehavior, SessionV1, Status, WeightsV1,
};
use model::rpc::{
    AddressOwner, AgentCertificate, AutopilotWrite, Body, CatalogLease, CatalogUsage,
    CertificateRequest, CheckStateFilter, Consistency, CoordinateMap, CoordinateUpdate, Instance,
    KvWrite, LockHolders, LockedKey, Meta, NewLease, NewSession, Op, Registration, Reply, Request,
    RpcError, RpcResult, TxnOp,
};
use model::txn::{CatalogVerbV1, KvTxnV1, KvVerbV1, TxnOpV1};
use model::wire::{WireKind, decode, encode};
use model::{AclId, EventId, LeaseId, LogIndex, Name, NodeId, QueryId, SessionId};

mod acl;
mod appconfig;
mod clients;
mod config_entry;
mod connect;
mod diagnosis;
mod namespace;
mod primary;
mod range;
mod timeline;
mod traffic;
mod undo;
mod users;
mod znodes;

const LIMIT: usize = 1 << 16;

fn map() -> NameMap {
    [("k".into(), "v".into())].into()
}

fn node() -> NodeV1 {
    NodeV1 {
        name: "n1".into(),
        id: Some(NodeId([7; 16])),
        address: "10.0.0.1".into(),
        tagged_addresses: Some(map()),
        create_index: LogIndex(3),
        modify_index: LogIndex(300),
        ..NodeV1::default()
    }
}

fn service() -> ServiceV1 {
    ServiceV1 {
        node: "n1".into(),
        id: "web-1".into(),
        name: "web".into(),
        tags: vec!["a".into()],
        address: "10.0.0.2".into(),
        port: 8080,
        meta: Some(map()),
        weights: WeightsV1 { passing: 10, warning: 2 },
        enable_tag_override: true,
        create_index: LogIndex(4),
        modify_index: LogIndex(5),
        ..ServiceV1::default()
    }
}

fn check() -> CheckV1 {
    CheckV1 {
        node: "n1".into(),
        id: "c".into(),
        name: "alive".into(),
        status: Status::Warning,
        output: "out".into(),
        service_id: "web-1".into(),
        service_name: "web".into(),
        service_tags: vec!["a".into()],
        kind: "http".into(),
        interval: "10s".into(),
        timeout: "1s".into(),
        definition_json: Some("{}".into()),
        create_index: LogIndex(6),
        modify_index: LogIndex(7),
        ..CheckV1::default()
    }
}

fn coordinate() -> NodeCoordinateV1 {
    let coordinate = CoordinateV1 { position: [0.5; 8], error: 1.5, adjustment: 0.0, height: 0.1 };
    NodeCoordinateV1 { node: "n1".into(), segment: "".into(), coordinate }
}

fn prepared_query() -> PreparedQueryV1 {
    PreparedQueryV1 {
        id: QueryId([4; 16]),
        name: "geo".into(),
        session: Some(SessionId([3; 16])),
        token: SecretV1("secret".into()),
        template: QueryTemplateV1 {
            kind: "name_prefix_match".into(),
            regexp: "^geo-(.*)$".into(),
            remove_empty_tags: true,
        },
        service: QueryServiceV1 {
            service: "${match(1)}".into(),
            failover: QueryFailoverV1 {
                nearest_n: 300,
                datacenters: Some(vec!["dc2".into()]),
                targets: Some(vec![QueryTargetV1 { peer: "p".into(), datacenter: "dc3".into() }]),
            },
            only_passing: true,
            ignore_check_ids: Some(vec!["c".into()]),
            near: "_agent".into(),
            tags: Some(vec!["!a".into()]),
            node_meta: Some(map()),
            service_meta: None,
            connect: false,
            peer: "".into(),
        },
        dns_ttl: "10s".into(),
        create_index: LogIndex(8),
        modify_index: LogIndex(900),
    }
}

fn registration() -> Registration {
    Registration {
        node: node(),
        skip_node_update: true,
        services: vec![service()],
        checks: vec![check()],
    }
}

fn ops() -> Vec<(&'static str, Op)> {
    let (meta, tags): (NameMap, Vec<Name>) = (map(), vec!["a".into()]);
    let key = || b"k\xff"[..].into();
    let session = NewSession {
        name: "s".into(),
        node: "n1".into(),
        lock_delay_ns: 15,
        behavior: "delete".into(),
        ttl: "10s".into(),
        node_checks: Some(vec!["serfHealth".into()]),
        service_checks: Some(vec![("c".into(), "".into())]),
        checks: vec!["c".into()],
    };
    let txn = KvTxnV1 {
        verb: KvVerbV1::DeleteTree,
        key: key(),
        value: key(),
        flags: 1,
        index: LogIndex(2),
        session: "".into(),
    };
    let execution = QueryExecution {
        query: "geo-db".into(),
        limit: 3,
        connect: true,
        near: "_ip".into(),
        agent: "n1".into(),
        source_dc: "dc1".into(),
    };
    let service = prepared_query().service;
    let remote = RemoteExecution { service, dns_ttl: "10s".into(), limit: 3 };
    vec![
        ("kv get", Op::KvGet { key: key() }),
        ("kv list", Op::KvList { prefix: key() }),
        ("kv keys", Op::KvKeys { prefix: key(), separator: b"/"[..].into() }),
        ("session get", Op::SessionGet { id: "x".into() }),
        ("session list", Op::SessionList),
        ("sessions of node", Op::SessionsOfNode { node: "n1".into() }),
        ("nodes", Op::Nodes { meta: meta.clone() }),
        ("services", Op::Services { meta: meta.clone() }),
        ("all instances", Op::AllInstances { meta: meta.clone() }),
        (
            "service nodes",
            Op::ServiceNodes {
                service: "web".into(),
                tags: tags.clone(),
                meta: meta.clone(),
                connect: true,
            },
        ),
        ("node services", Op::NodeServices { node: "n1".into() }),
        (
            "health service",
            Op::HealthService { service: "web".into(), tags, meta: meta.clone(), connect: false },
        ),
        ("health node", Op::HealthNode { node: "n1".into() }),
        ("health checks", Op::HealthChecks { service: "web".into(), meta: meta.clone() }),
        (
            "health state",
            Op::HealthState { state: Some(CheckStateFilter::Only(Status::Critical)), meta },
        ),
        ("status leader", Op::StatusLeader),
        ("status peers", Op::StatusPeers),
        ("server status", Op::ServerStatus),
        ("datacenters", Op::Datacenters),
        ("raft configuration", Op::RaftConfiguration),
        ("register", Op::Register(Box::new(registration()))),
        (
            "deregister",
            Op::Deregister { node: "n1".into(), service_id: Some("w".into()), check_id: None },
        ),
        ("kv", Op::Kv(KvWrite::DeleteCas { key: key(), index: LogIndex(9) })),
        ("session create", Op::SessionCreate(session.clone())),
        ("marked session create", Op::MarkedSessionCreate(session)),
        ("session destroy", Op::SessionDestroy { id: "x".into() }),
        ("session renew", Op::SessionRenew { id: "x".into() }),
        ("transfer leader", Op::TransferLeader { to: Some(NodeId([1; 16])) }),
        ("remove peer", Op::RemovePeer { id: NodeId([1; 16]) }),
        ("autopilot configuration", Op::AutopilotConfiguration),
        ("autopilot state", Op::AutopilotState),
        (
            "autopilot configure",
            Op::AutopilotConfigure {
                configuration: Box::new(AutopilotWrite(AutopilotV1::default())),
                cas: Some(LogIndex(1)),
            },
        ),
        ("snapshot save", Op::SnapshotSave),
        ("snapshot restore", Op::SnapshotRestore),
        ("txn", Op::Txn(vec![TxnOp::Do(TxnOpV1::Kv(txn)), TxnOp::Wrong(true, "no".into())])),
        ("connect roots", Op::ConnectRoots),
        ("coordinates", Op::Coordinates),
        ("coordinates of node", Op::CoordinatesOfNode { node: "n1".into() }),
        ("coordinate maps", Op::CoordinateMaps),
        (
            "coordinate update",
            Op::CoordinateUpdate(Box::new(CoordinateUpdate { row: coordinate(), soon: true })),
        ),
        ("nearest", Op::Nearest { to: "n1".into(), op: Box::new(Op::SessionList) }),
        ("event fire", Op::EventFire(Box::new(event()))),
        ("usage", Op::Usage),
        (
            "agent writes",
            Op::AgentWrites { id: NodeId([7; 16]), ops: vec![Op::Register(registration().into())] },
        ),
        ("address owner", Op::AddressOwner { address: [10, 0, 0, 1].into() }),
        ("prepared queries", Op::PreparedQueries),
        ("prepared query", Op::PreparedQuery { id: "x".into() }),
        (
            "prepared query write",
            Op::PreparedQueryWrite(QueryWrite::Update(prepared_query()).into()),
        ),
        ("prepared query execute", Op::PreparedQueryExecute(execution.into())),
        ("prepared query explain", Op::PreparedQueryExplain { query: "geo-db".into() }),
        ("prepared query remote", Op::PreparedQueryRemote(remote.into())),
        ("agent certificate", Op::AgentCertificate(certificate_request().into())),
        (
            "lease create",
            Op::LeaseCreate(Box::new(NewLease { ttl_ms: 30_000, registration: registration() })),
        ),
        ("lease renew", Op::LeaseRenew { id: "x".into() }),
        ("lease revoke", Op::LeaseRevoke { id: "x".into() }),
        (
            "deregister everywhere",
            Op::DeregisterEverywhere { node: "n1".into(), service_id: "web-1".into() },
        ),
        ("full nodes", Op::FullNodes { node: Some("n1".into()) }),
        ("catalog health", Op::CatalogHealth),
        ("locked keys", Op::LockedKeys { holders: LockHolders::All, limit: 300 }),
        (
            "locked keys of session",
            Op::LockedKeys { holders: LockHolders::Session(SessionId([3; 16])), limit: 300 },
        ),
        (
            "locked keys of node",
            Op::LockedKeys { holders: LockHolders::Node("n1".into()), limit: 300 },
        ),
    ]
}

fn filtered() -> Op {
    let nodes = Op::Nearest { to: "n1".into(), op: Box::new(Op::Nodes { meta: map() }) };
    let read = model::catalog::filtered::FilteredRead::new(&nodes, "Node == n2", "dc1");
    Op::Filtered(Box::new(read.expect("supported")))
}

fn certificate_request() -> CertificateRequest {
    CertificateRequest {
        node: "n1".into(),
        csr: b"csr"[..].into(),
        dns_names: vec!["a.example".into()],
        addresses: vec![[10, 0, 0, 1].into()],
    }
}

fn event() -> UserEvent {
    UserEvent {
        id: EventId([5; 16]),
        name: "deploy".into(),
        payload: b"v2"[..].into(),
        node_filter: "".into(),
        service_filter: "web".into(),
        tag_filter: "".into(),
    }
}

fn bodies() -> Vec<(&'static str, Body)> {
    let key = KvV1 {
        key: b"k"[..].into(),
        value: b"v"[..].into(),
        flags: 1,
        lock_index: 2,
        session: Some(SessionId([3; 16])),
        version: 4,
        lease: None,
        create_index: LogIndex(5),
        modify_index: LogIndex(6),
    };
    let session = NewSession {
        name: "".into(),
        node: "n1".into(),
        lock_delay_ns: 1,
        behavior: "".into(),
        ttl: "".into(),
        node_checks: None,
        service_checks: None,
        checks: vec![],
    };
    let session = session.into_row(SessionId([3; 16]), 10, SessionBehavior::Delete);
    let instance = Instance {
        node: Arc::new(node()),
        service: Arc::new(service()),
        checks: vec![Arc::new(check())],
    };
    let outcome = QueryOutcome {
        service: "web".into(),
        instances: vec![instance.clone()],
        dns_ttl: "10s".into(),
        datacenter: "dc2".into(),
        peer: "".into(),
        failovers: 1,
        protected: false,
    };
    let certificate = AgentCertificate {
        cert_pem: "cert".into(),
        not_before_ms: 1,
        not_after_ms: 2,
        roots: vec!["root".into()],
    };
    let full_node = FullNode {
        node: Arc::new(node()),
        services: vec![Arc::new(service())],
        checks: vec![Arc::new(check())],
    };
    let counts = StatusCounts { passing: 300, warning: 2, critical: 1 };
    let health = CatalogHealth {
        nodes: counts,
        services: vec![("web".into(), counts)],
        checks: vec![("alive".into(), counts)],
    };
    let locked = LockedKey { key: b"k\xff"[..].into(), session: SessionId([3; 16]) };
    let map = CoordinateMap { datacenter: "dc1".into(), servers: vec![coordinate()] };
    let refused = RpcError::Rejected(Rejection::Other("no".into()));
    vec![
        ("kv entry", Body::KvEntry(Some(Arc::new(key.clone())))),
        ("kv entries", Body::KvEntries(vec![Arc::new(key)])),
        ("keys", Body::Keys(vec![b"k"[..].into()])),
        ("sessions", Body::Sessions(vec![Arc::new(session)])),
        ("nodes", Body::Nodes(vec![Arc::new(node())])),
        ("services", Body::Services(vec![("web".into(), vec!["a".into(), "b".into()])])),
        ("instances", Body::Instances([instance].into())),
        ("node", Body::Node(Some((Arc::new(node()), vec![Arc::new(service())])))),
        ("checks", Body::Checks(vec![Arc::new(check())])),
        ("address", Body::Address("10.0.0.1:8300".into())),
        ("server status", Body::ServerStatus(Box::default())),
        ("names", Body::Names(vec!["dc1".into()])),
        ("raft servers", Body::RaftServers { index: 1, servers: vec![] }),
        ("done", Body::Done),
        ("bool", Body::Bool(true)),
        ("session", Body::Session(SessionId([3; 16]))),
        ("batch", Body::Batch(vec![Ok(Body::Done), Err(refused)])),
        ("autopilot", Body::Autopilot(Some(Arc::new(AutopilotV1::default())))),
        ("autopilot state", Body::AutopilotState(None)),
        ("txn", Body::Txn(Ok(vec![]))),
        ("connect roots", Body::ConnectRoots(None)),
        ("coordinates", Body::Coordinates(vec![Arc::new(coordinate())])),
        ("coordinate maps", Body::CoordinateMaps(vec![map])),
        ("usage", Body::Usage(CatalogUsage { nodes: 1, ..CatalogUsage::default() })),
        ("address owner", Body::AddressOwner(Some(AddressOwner::Service("web".into())))),
        ("prepared queries", Body::PreparedQueries(vec![Arc::new(prepared_query())])),
        ("prepared query id", Body::PreparedQueryId(QueryId([4; 16]))),
        ("prepared query outcome", Body::PreparedQueryOutcome(outcome.into())),
        ("agent certificate", Body::AgentCertificate(certificate.into())),
        ("lease", Body::Lease(CatalogLease { id: LeaseId([6; 16]), ttl_ms: 30_000 })),
        ("full nodes", Body::FullNodes(vec![full_node])),
        ("catalog health", Body::CatalogHealth(health.into())),
        ("locked keys", Body::LockedKeys(vec![locked])),
    ]
}

fn commands() -> Vec<(&'static str, Command)> {
    let Registration { node, skip_node_update, services, checks } = registration();
    let register = RegisterV1 { node: node.clone(), skip_node_update, services, checks };
    let gone = DeregisterV1 { node: "n1".into(), service_id: None, check_id: Some("c".into()) };
    let put = KvPutV1 { key: b"k"[..].into(), value: b"v"[..].into(), flags: 1 };
    let lease = LeaseCommandV1::Create {
        id: LeaseId([6; 16]),
        ttl_ms: 30_000,
        owner: Some(AclId([2; 16])),
        register: Box::new(register.clone()),
    };
    let everywhere = DeregisterEverywhereV1 { node: "n1".into(), service_id: "web-1".into() };
    vec![
        ("register", Command::RegisterV1(register.clone())),
        ("deregister", Command::DeregisterV1(gone)),
        ("kv", Command::KvV1(KvCommandV1::Acquire(put, SessionId([3; 16])))),
        (
            "marked session create",
            Command::MarkedSessionCreateV1(SessionV1::new(SessionId([3; 16]), "n1".into())),
        ),
        ("session destroy", Command::SessionDestroyV1(SessionId([3; 16]))),
        ("tombstone reap", Command::TombstoneReapV1(LogIndex(9))),
        ("tick", Command::TickV1),
        ("remove expired", Command::RemoveExpiredV1),
        ("state version", Command::StateVersionV1(4)),
        ("restore abort", Command::RestoreAbortV1(NodeId([1; 16]))),
        ("txn", Command::TxnV1(vec![TxnOpV1::Node(CatalogVerbV1::Cas, node)])),
        ("coordinates", Command::CoordinatesV1(vec![coordinate()])),
        (
            "node write",
            Command::NodeWriteV1(model::command::NodeWriteV1 {
                id: NodeId([7; 16]),
                write: model::command::CatalogWriteV1::Register(register),
            }),
        ),
        (
            "prepared query",
            Command::PreparedQueryV1(PreparedQueryCommandV1::Update(prepared_query().into())),
        ),
        ("lease create", Command::LeaseV1(lease)),
        ("lease end", Command::LeaseV1(LeaseCommandV1::End(LeaseId([6; 16])))),
        ("deregister everywhere", Command::DeregisterEverywhereV1(everywhere)),
    ]
}

/// Encodes an example of every request, reply and log entry with this release. Also checks that
/// each can be decoded again.
fn written() -> BTreeMap<String, Vec<u8>> {
    let mut all = BTreeMap::from(appconfig::stored());
    for (name, op) in ops()
        .into_iter()
        .chain(acl::ops())
        .chain(users::ops())
        .chain(config_entry::ops())
        .chain(connect::ops())
        .chain(namespace::ops())
        .chain(traffic::ops())
        .chain(primary::ops())
        .chain(undo::ops())
        .chain(timeline::ops())
        .chain([("filtered", filtered())])
        .chain(diagnosis::ops())
        .chain(clients::ops())
        .chain(znodes::ops())
        .chain(range::ops())
        .chain(appconfig::ops())
    {
        let request = Request {
            token: "secret".into(),
            consistency: Consistency::Stale,
            min_index: LogIndex(500),
            wait_ms: 300_000,
            retry: Some(RetryV1 { origin: NodeId([2; 16]), seq: 9, oldest_open: 8 }),
            trace_id: 77,
            ..Request::new(op)
        };
        let bytes = encode(WireKind::Request, &request);
        assert_eq!(decode(WireKind::Request, &bytes, LIMIT), Ok(request), "{name}");
        all.insert(format!("request {name}"), bytes);
    }
    for (name, body) in bodies()
        .into_iter()
        .chain(acl::bodies())
        .chain(users::bodies())
        .chain(config_entry::bodies())
        .chain(connect::bodies())
        .chain(namespace::bodies())
        .chain(traffic::bodies())
        .chain(primary::bodies())
        .chain(undo::bodies())
        .chain(timeline::bodies())
        .chain(diagnosis::bodies())
        .chain(clients::bodies())
        .chain(znodes::bodies())
        .chain(range::bodies())
        .chain(appconfig::bodies())
    {
        let meta = Meta {
            index: LogIndex(500),
            known_leader: true,
            last_contact_ms: 20,
            consistency: Consistency::Consistent,
            filtered: false,
        };
        let answer: RpcResult = Ok(Reply { meta, body });
        let bytes = encode(WireKind::Answer, &answer);
        assert_eq!(decode(WireKind::Answer, &bytes, LIMIT), Ok(answer), "{name}");
        all.insert(format!("answer {name}"), bytes);
    }
    let forbidden: RpcResult = Err(RpcError::Forbidden("no".into()));
    let bytes = encode(WireKind::Answer, &forbidden);
    assert_eq!(decode(WireKind::Answer, &bytes, LIMIT), Ok(forbidden));
    all.insert("answer forbidden".to_owned(), bytes);
    let commands = commands()
        .into_iter()
        .chain(acl::commands())
        .chain(users::commands())
        .chain(config_entry::commands())
        .chain(connect::commands())
        .chain(namespace::commands())
        .chain(traffic::commands())
        .chain(primary::commands())
        .chain(undo::commands())
        .chain([("if index", Command::IfIndexV1(LogIndex(300), Box::new(Command::TickV1)))])
        .chain(clients::commands())
        .chain(znodes::commands())
        .chain(range::commands())
        .chain(appconfig::commands());
    for (name, command) in commands {
        let envelope = EnvelopeV1 {
            namespace: "default".into(),
            retry: None,
            actor: "a".into(),
            reason: "".into(),
            cluster_time_ms: 1_000,
            wall_ms: 2_000,
            command,
        };
        let bytes = encode(WireKind::Envelope, &envelope);
        assert_eq!(decode(WireKind::Envelope, &bytes, LIMIT), Ok(envelope), "{name}");
        all.insert(format!("entry {name}"), bytes);
    }
    all
}

#[expect(clippy::disallowed_methods, reason = "whoever runs the tests says whether to update")]
fn update() -> bool {
    std::env::var_os("UPDATE").is_some()
}

#[test]
fn released_messages_and_entries_stay_as_they_are() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/messages.txt");
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let released: BTreeMap<&str, &str> = text.lines().filter_map(|l| l.split_once(": ")).collect();
    let mut added = text.clone();
    for (name, bytes) in written() {
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        match released.get(&*name) {
            Some(known) => assert_eq!(hex, *known, "{name} was released with other bytes"),
            None if update() => {
                writeln!(added, "{name}: {hex}").expect("memory");
            }
            None => panic!("{name} is not in messages.txt: run this test once with UPDATE=1"),
        }
    }
    if added != text {
        std::fs::write(path, added).expect("written");
    }
}

#[test]
fn unknown_and_retired_operations_are_not_decoded() {
    let mut bytes = encode(WireKind::Request, &Request::new(Op::Usage));
    *bytes.last_mut().expect("the operation") = 0x7f;
    assert!(decode::<Request>(WireKind::Request, &bytes, LIMIT).is_err());

    let text = include_str!("messages.txt");
    for name in [
        "batch",
        "instance delta",
        "instances write for",
        "appconfig report",
        "appconfig deliveries",
        "appconfig report deliveries",
    ] {
        let prefix = format!("request {name}: ");
        let hex =
            text.lines().find_map(|line| line.strip_prefix(&prefix)).expect("it was released");
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        assert!(decode::<Request>(WireKind::Request, &bytes, LIMIT).is_err(), "{name}");
    }
}
