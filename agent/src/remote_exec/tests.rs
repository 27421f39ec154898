use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::LogIndex;
use model::acl::AgentTokens;
use model::command::Rejection;
use model::row::KvV1;
use model::rpc::{Body, Consistency, KvWrite, Meta, Op, Reply, RpcError};
use serde_json::json;

use super::*;
use crate::fake::FakeServers;

const SESSION: &str = "40e4a748-2192-161a-0510-9bf59fe950b5";

/// Servers that have this job. If `failure` is set, the servers return it for every result that the
/// agent sends.
fn servers(job: serde_json::Value, failure: Option<RpcError>) -> FakeServers {
    // The first result is lost in an election.
    let has_leader = AtomicBool::new(false);
    FakeServers::new(move |request| {
        let body = match &request.op {
            Op::Kv(_) if !has_leader.swap(true, Ordering::SeqCst) => {
                return Err(RpcError::NoLeader);
            }
            // This server is behind the others.
            Op::KvGet { .. } if request.consistency == Consistency::Stale => Body::KvEntry(None),
            Op::KvGet { key } => Body::KvEntry(Some(Arc::new(KvV1 {
                key: key.clone(),
                value: job.to_string().into(),
                flags: 0,
                lock_index: 1,
                session: SESSION.parse().ok(),
                version: 1,
                lease: None,
                create_index: LogIndex(1),
                modify_index: LogIndex(1),
            }))),
            Op::Kv(KvWrite::Acquire { key, .. }) if !key.ends_with(b"/ack") => match &failure {
                Some(error) => return Err(error.clone()),
                None => Body::Bool(true),
            },
            Op::Kv(_) => Body::Bool(true),
            op => panic!("{op:?}"),
        };
        let meta = Meta::new(LogIndex(1), request.consistency);
        Ok(Reply { meta, body })
    })
}

fn event(id: EventId) -> UserEvent {
    UserEvent {
        id,
        name: EVENT.into(),
        payload: json!({"Prefix": "_rexec", "Session": SESSION}).to_string().into(),
        node_filter: "".into(),
        service_filter: "".into(),
        tag_filter: "".into(),
    }
}

/// Announces a job twice. Returns the names and values that were written.
async fn results(job: serde_json::Value, failure: Option<RpcError>) -> Vec<(String, String)> {
    let (servers, tasks) = (servers(job, failure), Tasks::new());
    let tokens = Arc::new(TokenStore::open(AgentTokens::default(), None));
    let exec = RemoteExec::new(servers.backend(), tokens, "n1".into(), tasks.clone());
    // The id becomes part of the name of a temporary file, which a parallel run must not have.
    let ids = rt::Rng::from_os();
    exec.on_event(&event(EventId(ids.bytes16())));
    exec.on_event(&event(EventId(ids.bytes16())));
    while exec.places.available_permits() < PROGRAMS_MAX {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let prefix = format!("_rexec/{SESSION}/n1/");
    let written = |request: model::rpc::Request| match request.op {
        Op::Kv(KvWrite::Acquire { key, value, session, .. }) => {
            assert_eq!(*session, *SESSION);
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let name = text(&key).strip_prefix(&prefix).expect("a key of this node").to_owned();
            Some((name, text(&value)))
        }
        _ => None,
    };
    // Skip the first write, because it failed and was repeated.
    servers.requests().into_iter().filter_map(written).skip(1).collect()
}

#[tokio::test]
async fn output_and_exit_code_are_written_once() {
    let script = "#!/bin/sh\necho from a script\nexit 3\n";
    let script = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, script);
    for (job, output, code) in [
        (json!({"Command": "echo a; echo b >&2"}), "a\nb\n", "0"),
        (json!({"Args": ["/bin/echo", "$HOME"]}), "$HOME\n", "0"),
        (json!({"Script": script}), "from a script\n", "3"),
        (json!({"Args": ["/no/such/program"]}), "", "255"),
    ] {
        let results = results(job.clone(), None).await;
        assert_eq!(results.first(), Some(&("ack".to_owned(), String::new())), "{job}");
        assert_eq!(results.last(), Some(&("exit".to_owned(), code.to_owned())), "{job}");
        let parts = results.iter().filter(|(name, _)| name.starts_with("out/"));
        assert_eq!(parts.map(|(_, text)| text.as_str()).collect::<String>(), output, "{job}");
        assert_eq!(results.iter().filter(|(name, _)| name == "ack").count(), 1, "{job}");
    }
}

#[tokio::test]
async fn long_output_is_written_in_parts() {
    let results = results(json!({"Command": "head -c 10000 /dev/zero | tr '\\0' x"}), None).await;
    let parts: Vec<_> = results.iter().filter(|(name, _)| name.starts_with("out/")).collect();
    for (number, (name, text)) in parts.iter().enumerate() {
        assert_eq!(*name, format!("out/{number:05x}"));
        assert!(text.len() <= 4096, "{}", text.len());
    }
    assert_eq!(parts.iter().map(|(_, text)| text.len()).sum::<usize>(), 10_000);
}

#[tokio::test]
async fn program_whose_output_is_too_long_runs_to_its_end() {
    let results = results(json!({"Command": "head -c 3000000 /dev/zero; exit 3"}), None).await;
    let parts = results.iter().filter(|(name, _)| name.starts_with("out/"));
    let output: String = parts.map(|(_, text)| text.as_str()).collect();
    let note = output.strip_prefix(&"\0".repeat(1 << 20)).expect("the beginning of the output");
    assert!(note.ends_with("more than 1 MiB\n"), "{note}");
    assert_eq!(results.last(), Some(&("exit".to_owned(), "3".to_owned())));
}

#[tokio::test]
async fn program_is_killed_when_its_session_has_ended() {
    // The first write during the run fails, so the agent kills the program early.
    let job = json!({"Command": "sleep 1000", "Wait": 1});
    let ended = RpcError::Rejected(Rejection::Other("invalid session".into()));
    let results = results(job, Some(ended)).await;
    let names: Vec<&str> = results.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["ack", "out/00000"]);
}
