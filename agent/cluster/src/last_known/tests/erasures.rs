//! Tests that erased values leave the file, and nothing else does.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::LogIndex;
use model::appconfig::{AppRead, AppReply, ContentBody, PlainText};
use model::erasure::{ErasureVerdicts, ValueId};
use model::row::{AppFileIdV1, KvV1};
use model::rpc::{Body, Consistency, Meta, Op, Reply, RpcError};
use model::undo::{UndoOp, UndoReply};
use rt::Tasks;
use tokio::time::sleep;

use super::Fixture;
use crate::fake::{self, FakeServers, file_at, policy};
use crate::last_known::{FILE, OutagePolicy, ReadKey};
use crate::settings::ClusterSettings;

/// Longest time from an erasure to the copy of the file.
const PROMISED: Duration = Duration::from_secs(90);

/// Index at which the erased values were written. Others have a higher one.
const ERASED: LogIndex = LogIndex(10);

/// The last erasure of the datacenter `dc2`. `None` while its servers do not know the request.
type LastErasure = Arc<Mutex<Option<u64>>>;

fn servers(last: &LastErasure) -> FakeServers {
    let last = Arc::clone(last);
    FakeServers::new(move |request| {
        let Op::Undo(op) = &request.op else { return Err(RpcError::NotReady) };
        let (UndoOp::Erasures(check), Some(last)) = (&**op, *rt::lock(&last)) else {
            return Err(RpcError::Protocol("unknown operation".into()));
        };

        let last = LogIndex(if &*request.dc == "dc2" { last } else { 0 });
        let is_erased = |value: &ValueId| value.index == ERASED && check.handled < last;
        let verdicts =
            ErasureVerdicts { last, are_erased: check.values.iter().map(is_erased).collect() };
        Ok(reply(UndoReply::Erasures(verdicts).into()))
    })
}

fn reply(body: Body) -> Reply {
    Reply { meta: Meta::new(LogIndex(20), Consistency::Default), body }
}

fn start(servers: &FakeServers, folder: &Path) -> Fixture {
    let config =
        ClusterSettings { server: false, data_dir: Some(folder.to_owned()), ..fake::settings() };
    let tasks = Tasks::new();
    let OutagePolicy::LastKnown(last_known) = policy(servers.backend(), &config, &tasks) else {
        panic!("answers are stored by default")
    };
    last_known.follow_erasures(&config, &tasks);
    Fixture { last_known, tasks }
}

fn row(key: &str, value: &str, modify_index: LogIndex) -> Arc<KvV1> {
    Arc::new(KvV1 {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        flags: 0,
        lock_index: 0,
        session: None,
        version: 1,
        lease: None,
        create_index: modify_index,
        modify_index,
    })
}

fn secret_row() -> Arc<KvV1> {
    row("a/password", "hunter2", ERASED)
}

fn store(agent: &Fixture, dc: &str, op: &Op, reply: Reply) -> ReadKey {
    let read = agent.last_known.key(op, dc, &"default".into(), &"".into()).expect("stored");
    agent.last_known.checked(&read, Ok(reply)).expect("accepted");
    read
}

async fn found(agent: &Fixture, read: &ReadKey) -> Option<Body> {
    Some(agent.last_known.look_up(read).await?.body)
}

fn has_secret(folder: &Path) -> bool {
    let bytes = std::fs::read(folder.join(FILE)).expect("the file exists");
    bytes.windows(7).any(|part| part == b"hunter2")
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_was_off_drops_only_the_erased_values() {
    let folder = tempfile::tempdir().expect("a folder");
    let last = LastErasure::default();
    let servers = servers(&last);
    let agent = start(&servers, folder.path());
    sleep(PROMISED).await;
    assert_eq!(servers.request_count(), 0, "an agent without values asks nothing");

    let limit = row("a/limit", "5", LogIndex(11));
    let get = Op::KvGet { key: "a/password".into() };
    let single = store(&agent, "dc2", &get, reply(Body::KvEntry(Some(secret_row()))));
    let both = Body::KvEntries(vec![Arc::clone(&limit), secret_row()]);
    let list = store(&agent, "DC2", &Op::KvList { prefix: "a/".into() }, reply(both));
    let own = Body::KvEntry(Some(row("a/password", "of our datacenter", ERASED)));
    let local = store(&agent, "", &get, reply(own.clone()));

    let id = AppFileIdV1::new("shop", "db.yml");
    let mut view = file_at(&id, 1);
    view.current.content.body = ContentBody::Plain(PlainText("hunter2".into()));
    let file =
        store(&agent, "dc2", &AppRead::File(id).into(), reply(AppReply::File(Some(view)).into()));

    // Servers of the previous release cost no answer.
    sleep(PROMISED).await;
    agent.stop().await;
    assert!(has_secret(folder.path()));

    *rt::lock(&last) = Some(30);
    let agent = start(&servers, folder.path());
    sleep(Duration::from_secs(5)).await;
    assert!(!has_secret(folder.path()));
    assert_eq!(found(&agent, &single).await, None);
    assert_eq!(found(&agent, &list).await, Some(Body::KvEntries(vec![limit])));
    assert_eq!(found(&agent, &local).await, Some(own));
    assert_eq!(agent.content_bytes(&file).await, Some(0));
    agent.stop().await;

    // After a restart, the agent knows that it has handled the erasure.
    let before = servers.request_count();
    let agent = start(&servers, folder.path());
    sleep(Duration::from_secs(5)).await;
    assert_eq!(servers.request_count() - before, 2, "one question for each datacenter");
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn values_in_freed_pages_and_from_lagging_servers_go_too() {
    let folder = tempfile::tempdir().expect("a folder");
    let last = LastErasure::new(Mutex::new(Some(0)));
    let servers = servers(&last);
    let agent = start(&servers, folder.path());

    let get = Op::KvGet { key: "a/password".into() };
    store(&agent, "dc2", &get, reply(Body::KvEntry(Some(secret_row()))));
    sleep(Duration::from_secs(5)).await;
    store(&agent, "dc2", &get, reply(Body::KvEntry(None)));
    sleep(Duration::from_secs(5)).await;
    *rt::lock(&last) = Some(30);
    sleep(PROMISED).await;
    assert!(!has_secret(folder.path()));

    let mut late = reply(Body::KvEntries(vec![secret_row()]));
    (late.meta.known_leader, late.meta.last_contact_ms) = (false, 600_000);
    let list = store(&agent, "dc2", &Op::KvList { prefix: "a/".into() }, late);
    assert!(found(&agent, &list).await.is_some());
    sleep(PROMISED).await;
    assert!(!has_secret(folder.path()));
    assert_eq!(found(&agent, &list).await, None);
    agent.stop().await;
}
