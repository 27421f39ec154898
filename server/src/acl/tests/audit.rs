//! Tests of the audit log.

use std::sync::Mutex;
use std::sync::atomic::Ordering;

use model::acl::{AclRead, AclTokenInput};
use model::rpc::{ClientProtocol, KvWrite, Registration, TxnOp};
use model::txn::{KvTxnV1, KvVerbV1, TxnOpV1};
use serde_json::{Value, json};

use super::*;
use crate::config::AuditSink;

/// An audit log in memory.
#[derive(Debug, Default)]
pub(super) struct Lines(Mutex<Vec<String>>);

impl AuditSink for Lines {
    fn write(&self, line: &str) {
        rt::lock(&self.0).push(line.to_owned());
    }
}

impl Lines {
    pub(super) fn take(&self) -> Vec<Value> {
        let lines = std::mem::take(&mut *rt::lock(&self.0));
        lines.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// Removes all lines, and returns the operation, objects and result of each.
    pub(super) fn summary(&self) -> Vec<String> {
        let summary = |line: Value| {
            format!("{} {} {}", line["operation"], line["objects"], line["result"]).replace('"', "")
        };
        self.take().into_iter().map(summary).collect()
    }
}

pub(super) fn audited() -> (TestEndpoint, Arc<Lines>) {
    let lines = Arc::new(Lines::default());
    (stage_with(|config| config.audit = Some(Arc::clone(&lines) as Arc<dyn AuditSink>)), lines)
}

fn set(key: &'static str) -> Op {
    Op::Kv(KvWrite::Set { key: key.into(), value: "the value".into(), flags: 0 })
}

#[tokio::test(start_paused = true)]
async fn a_line_says_who_changed_what_and_has_no_value() {
    let (stage, lines) = audited();
    let ada = AclTokenV1 { description: "Ada".into(), ..token(7, "ada", GLOBAL_MANAGEMENT) };
    put(&stage, vec![AclRowV1::Token(Box::new(ada))]);
    let request = Request {
        token: "ada".into(),
        client: Some([10, 0, 0, 7].into()),
        protocol: ClientProtocol::HTTP,
        trace_id: 5,
        ..Request::new(set("a\n"))
    };
    let reply = stage.endpoint.ask(request, Caller::Server, || None).await.expect("written");
    let mut found = lines.take();
    assert!(found[0]["time"].take().as_str().is_some_and(|time| time.ends_with('Z')));
    let wanted = json!({
        "time": null, "accessor": id(7).to_string(), "user": "Ada", "protocol": "http",
        "client": "10.0.0.7", "node": null, "namespace": "default", "operation": "kv.write",
        "objects": ["key:a\n"], "result": "ok", "index": reply.meta.index.0, "reason": null,
        "trace_id": "5",
    });
    assert_eq!(found, [wanted]);
}

#[tokio::test(start_paused = true)]
async fn writes_refusals_and_reads_of_secrets_get_a_line() {
    let (stage, lines) = audited();
    register(&stage, 1, "web");
    let get = || Op::KvGet { key: "a".into() };
    let cas = KvWrite::Cas { key: "a".into(), value: "".into(), flags: 0, index: LogIndex(1) };
    let txn = TxnOp::Do(TxnOpV1::Kv(KvTxnV1 {
        verb: KvVerbV1::DeleteTree,
        key: "a".into(),
        value: "".into(),
        flags: 0,
        index: LogIndex::ZERO,
        session: "".into(),
    }));
    let from_agent = |services| {
        let (node, checks) = (rows::node("n1", 1), vec![rows::check("n1", "alive", "")]);
        let registration = Registration { node, skip_node_update: false, services, checks };
        Op::AgentWrites {
            id: model::NodeId([1; 16]),
            ops: vec![Op::Register(Box::new(registration))],
        }
    };
    let accessor = || id(102).to_string().into();
    let read_token = || Op::AclRead(AclRead::Token { accessor: accessor(), expanded: false });
    let token_line = format!("acl.read [token:{}] ok", id(102));
    let login = AclWrite::Login {
        auth_method: "ci".into(),
        bearer: SecretV1("jwt".into()),
        meta: Default::default(),
    };
    let mistaken = AclWrite::TokenDelete { accessor: MANAGER.into() };
    for (secret, op, line) in [
        (MANAGER, get(), None),
        ("", get(), Some("kv.read [key:a] denied")),
        (EXPIRED, get(), Some("kv.read [key:a] denied")),
        (READER, set("a"), Some("kv.write [key:a] denied")),
        (MANAGER, Op::Kv(cas), Some("kv.write [key:a] conflict")),
        (MANAGER, set(""), Some("kv.write [key:] failed")),
        (READER, Op::Txn(vec![txn]), Some("txn [key-prefix:a] denied")),
        (MANAGER, from_agent(Vec::new()), None),
        (READER, from_agent(Vec::new()), Some("catalog.register [node:n1,check:alive] denied")),
        (
            MANAGER,
            from_agent(vec![rows::service("n1", "db", "db")]),
            Some("catalog.register [node:n1,service:db,check:alive] ok"),
        ),
        (MANAGER, Op::SessionRenew { id: "s".into() }, None),
        (READER, read_token(), None),
        (MANAGER, read_token(), Some(token_line.as_str())),
        ("", Op::AclWrite(Box::new(login)), Some("acl.login [auth-method:ci] denied")),
        (
            READER,
            Op::AclWrite(Box::new(mistaken)),
            Some("acl.token.delete [token:<hidden>] denied"),
        ),
    ] {
        let shown = format!("{op:?}");
        let _ = ask(&stage, secret, op).await;
        assert_eq!(lines.summary(), Vec::from_iter(line), "{shown}");
    }

    let created = one_token(write(&stage, AclWrite::TokenCreate(AclTokenInput::default())).await);
    let line = lines.take().remove(0);
    assert_eq!(line["objects"], json!([format!("token:{}", created.accessor)]));
    assert!(!line.to_string().contains(&*created.secret.0), "{line}");

    let save = Request { token: MANAGER.into(), ..Request::new(Op::SnapshotSave) };
    let body = Box::pin(futures_util::stream::empty());
    assert!(stage.endpoint.exchange(save, Caller::Agent, body).await.is_ok());
    assert_eq!(lines.summary(), ["snapshot.save [] ok"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_server_that_carries_out_a_write_has_its_line() {
    let (stage, lines) = audited();
    // The first attempt has no effect, and is repeated.
    rt::lock(&stage.consensus.faults).push((false, RpcError::NoLeader));
    body(&stage, MANAGER, set("a")).await;
    assert_eq!(lines.summary(), ["kv.write [key:a] ok"]);

    // The client hangs up while the leader works.
    stage.consensus.confirm_ms.store(1_000, Ordering::SeqCst);
    let limit = std::time::Duration::from_millis(10);
    assert!(tokio::time::timeout(limit, ask(&stage, MANAGER, set("b"))).await.is_err());
    assert_eq!(lines.summary(), ["kv.write [key:b] unknown"]);

    stage.consensus.lead(Some(2));
    assert!(ask(&stage, MANAGER, set("c")).await.is_err(), "the leader does not answer");
    assert_eq!((rt::lock(&stage.peers.asked).len(), lines.take()), (1, Vec::new()));
}
