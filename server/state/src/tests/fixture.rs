//! A state machine with short methods for commands and reads.

use bytes::Bytes;
use model::command::{
    Command, DeregisterV1, EnvelopeV1, KvCommandV1, KvPutV1, Outcome, RegisterV1, RetryV1,
};
use model::row::{
    CheckV1, ConnectCaV1, ConnectRootV1, CoordinateV1, KvV1, NodeCoordinateV1, NodeV1,
    PreparedQueryV1, SecretV1, ServiceV1, SessionBehavior, SessionV1, Status,
};
use model::rpc::{Body, Op};
use model::{LogIndex, Name, NodeId, QueryId, SessionId};

use crate::change::Changes;
use crate::{QueryResult, State, apply, query};

pub(super) const NS: &str = "default";

/// A state machine for tests. Holds the state, the index and changes of the last entry, and the
/// current cluster time.
#[derive(Clone, Default)]
pub(super) struct Machine {
    pub(super) state: State,
    pub(super) index: u64,
    pub(super) now_ms: u64,
    pub(super) changes: Changes,
}

impl Machine {
    pub(super) fn at(index: u64) -> Self {
        Self { index, ..Self::default() }
    }

    /// Applies a command as the next entry and checks all invariants.
    pub(super) fn run(&mut self, command: Command) -> Outcome {
        self.run_retry(command, None)
    }

    /// Applies many commands, and checks the invariants only after the last one. A check reads all rows.
    pub(super) fn run_all(&mut self, mut commands: Vec<Command>) {
        let Some(last) = commands.pop() else { return };
        for command in commands {
            self.index += 1;
            apply(&mut self.state, &[(LogIndex(self.index), envelope(command, None, self.now_ms))]);
        }
        self.run(last);
    }

    pub(super) fn run_retry(&mut self, command: Command, retry: Option<RetryV1>) -> Outcome {
        self.index += 1;
        let envelope = envelope(command, retry, self.now_ms);
        let mut done = apply(&mut self.state, &[(LogIndex(self.index), envelope)]);
        let (outcome, changes) = done.pop().expect("one entry, one outcome");
        self.state.verify().expect("invariants hold");
        if let Outcome::Rejected(_) = outcome {
            assert_eq!(changes, [], "a rejected command changes nothing");
        }
        self.changes = changes;
        outcome
    }

    pub(super) fn kv(&mut self, command: KvCommandV1) -> bool {
        match self.run(Command::KvV1(command)) {
            Outcome::Bool(held) => held,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn set(&mut self, key: &str, value: &str) {
        assert!(self.kv(KvCommandV1::Set(put(key, value))));
    }

    pub(super) fn row(&self, key: &str) -> Option<KvV1> {
        self.state.kv(NS, key.as_bytes()).map(|row| KvV1::clone(&row))
    }

    /// Registers a node with a passing `serfHealth` check and creates a session on it.
    pub(super) fn with_session(&mut self, id: u8, behavior: SessionBehavior) {
        self.register(node("n1", 1), vec![], vec![check("n1", "serfHealth", Status::Passing, "")]);
        let session = SessionV1 { behavior, ..session(id, "n1", &["serfHealth"]) };
        assert_eq!(self.run(Command::SessionCreateV1(session)), Outcome::Done);
    }

    pub(super) fn register(
        &mut self,
        node: NodeV1,
        services: Vec<ServiceV1>,
        checks: Vec<CheckV1>,
    ) -> Outcome {
        self.run(register(node, services, checks))
    }

    pub(super) fn deregister(&mut self, node: &str, service: Option<&str>, check: Option<&str>) {
        let gone = DeregisterV1 {
            node: node.into(),
            service_id: service.map(Name::from),
            check_id: check.map(Name::from),
        };
        assert_eq!(self.run(Command::DeregisterV1(gone)), Outcome::Done);
    }

    pub(super) fn ask(&self, op: &Op) -> QueryResult {
        query(&self.state, NS, op).expect("a read of tables")
    }

    pub(super) fn index_of(&self, op: &Op) -> u64 {
        self.ask(op).index.0
    }

    /// The instances in a response, as `node/id`.
    pub(super) fn instances(&self, op: &Op) -> Vec<String> {
        match self.ask(op).body {
            Body::Instances(found) => {
                found.iter().map(|i| format!("{}/{}", i.node.name, i.service.id)).collect()
            }
            other => panic!("{other:?}"),
        }
    }
}

pub(super) fn envelope(command: Command, retry: Option<RetryV1>, now_ms: u64) -> EnvelopeV1 {
    EnvelopeV1 {
        namespace: NS.into(),
        retry,
        actor: "".into(),
        reason: "".into(),
        cluster_time_ms: now_ms,
        wall_ms: now_ms,
        command,
    }
}

pub(super) fn register(node: NodeV1, services: Vec<ServiceV1>, checks: Vec<CheckV1>) -> Command {
    Command::RegisterV1(RegisterV1 { node, skip_node_update: false, services, checks })
}

pub(super) fn put(key: &str, value: &str) -> KvPutV1 {
    KvPutV1 {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        flags: 0,
    }
}

pub(super) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(super) fn sid(n: u8) -> SessionId {
    SessionId([n; 16])
}

pub(super) fn qid(n: u8) -> QueryId {
    QueryId([n; 16])
}

pub(super) fn prepared_query(id: u8, name: &str, is_template: bool) -> PreparedQueryV1 {
    let mut row = PreparedQueryV1::new(qid(id), "web".into());
    row.name = name.into();
    if is_template {
        row.template.kind = "name_prefix_match".into();
    }
    row
}

/// Returns a node with this name and id. If `id` is 0, the node has no id.
pub(super) fn node(name: &str, id: u8) -> NodeV1 {
    NodeV1 {
        name: name.into(),
        id: (id != 0).then_some(NodeId([id; 16])),
        address: "10.0.0.1".into(),
        ..NodeV1::default()
    }
}

pub(super) fn service(id: &str, name: &str, tags: &[&str]) -> ServiceV1 {
    ServiceV1 {
        id: id.into(),
        name: name.into(),
        tags: tags.iter().map(|tag| Name::from(*tag)).collect(),
        port: 80,
        ..ServiceV1::default()
    }
}

pub(super) fn proxy(id: &str, name: &str, target: &str) -> ServiceV1 {
    ServiceV1 {
        kind: "connect-proxy".into(),
        proxy_json: Some(format!("{{\"DestinationServiceName\":\"{target}\"}}").into()),
        ..service(id, name, &[])
    }
}

pub(super) fn check(node: &str, id: &str, status: Status, service_id: &str) -> CheckV1 {
    CheckV1 {
        node: node.into(),
        id: id.into(),
        name: id.into(),
        status,
        service_id: service_id.into(),
        service_name: "ignored".into(),
        service_tags: vec!["ignored".into()],
        ..CheckV1::default()
    }
}

pub(super) fn session(id: u8, node: &str, checks: &[&str]) -> SessionV1 {
    SessionV1 {
        node_checks: Some(checks.iter().map(|id| Name::from(*id)).collect()),
        ..SessionV1::new(sid(id), node.into())
    }
}

pub(super) fn get(key: &str) -> Op {
    Op::KvGet { key: bytes(key) }
}

pub(super) fn list(prefix: &str) -> Op {
    Op::KvList { prefix: bytes(prefix) }
}

pub(super) fn health(service: &str) -> Op {
    Op::HealthService {
        service: service.into(),
        tags: vec![],
        meta: Default::default(),
        connect: false,
    }
}

pub(super) fn connect(service: &str) -> Op {
    Op::HealthService {
        service: service.into(),
        tags: vec![],
        meta: Default::default(),
        connect: true,
    }
}

/// A coordinate at a distance of `away` seconds from the origin.
pub(super) fn coordinate(node: &str, segment: &str, away: f64) -> NodeCoordinateV1 {
    let mut coordinate = CoordinateV1::default();
    coordinate.position[0] = away;
    NodeCoordinateV1 { node: node.into(), segment: segment.into(), coordinate }
}

/// A certificate authority whose texts contain this number.
pub(super) fn authority(n: u8) -> ConnectCaV1 {
    let root = ConnectRootV1 {
        id: format!("0{n}:aa").into(),
        name: "root".into(),
        serial: 1,
        signing_key_id: format!("0{n}:bb").into(),
        not_before_ms: 1,
        not_after_ms: 2,
        cert_pem: format!("certificate {n}").into(),
        key_pem: SecretV1(format!("key {n}").into()),
        key_type: "ec".into(),
        key_bits: 256,
        active: true,
    };
    let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
    ConnectCaV1 {
        cluster_id: format!("c{n}").into(),
        roots: vec![root],
        create_index,
        modify_index,
    }
}
