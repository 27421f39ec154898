//! Tests of the leader's tasks for config entries. Raft and the other datacenter are fake, and the
//! state machine is the real one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::backend::BoxFuture;
use model::command::{Command, ConfigEntryCommandV1, STATE_VERSION};
use model::config_entry::ConfigEntry;
use model::row::ConfigEntryV1;
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcError, RpcResult};
use model::{LogIndex, Name};
use rt::{Clock, Rng, Tasks};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{bootstrap, replication};
use crate::config::Config;
use crate::consensus::Consensus as _;
use crate::datacenters::Datacenters;
use crate::endpoint::fake::{self, FakeConsensus, FakeMembership};
use crate::leader::acl::replication::origin::fake_roots;
use crate::leader::{LeaderContext, LeaderState};
use crate::watched::ValueSender;

fn row(payload: &Value) -> ConfigEntryV1 {
    let entry = ConfigEntry::decode(payload).expect("valid").checked().expect("valid");
    entry.to_row().expect("small")
}

fn protocol(service: &str, protocol: &str) -> ConfigEntryV1 {
    row(&json!({"Kind": "service-defaults", "Name": service, "Protocol": protocol}))
}

/// The primary datacenter. Its index rises with every change.
#[derive(Debug, Clone, Default)]
struct Data {
    index: u64,
    rows: Vec<ConfigEntryV1>,
    filtered: bool,
    /// Number of its root certificate.
    root: u8,
    is_restored: bool,
    lacks_connect: bool,
}

#[derive(Clone, Default)]
struct Primary(Arc<Mutex<Data>>);

impl Primary {
    fn change(&self, change: impl FnOnce(&mut Data)) {
        let mut data = rt::lock(&self.0);
        data.index += 10;
        change(&mut data);
    }
}

impl Datacenters for Primary {
    fn nearest_first(&self) -> Vec<Name> {
        vec!["dc1".into()]
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        assert_eq!(&**dc, "dc1");
        let primary = self.clone();
        Box::pin(async move {
            if request.op == Op::ConnectRoots {
                let data = rt::lock(&primary.0);
                if data.lacks_connect {
                    return Err(crate::acl::rejected(crate::config::NO_CONNECT));
                }
                let (index, body) = fake_roots(data.root, data.is_restored);
                return Ok(Reply { meta: Meta::new(index, Consistency::Default), body });
            }
            let end = Instant::now() + Duration::from_millis(request.wait_ms);
            while rt::lock(&primary.0).index == request.min_index.0 && Instant::now() < end {
                sleep(Duration::from_millis(100)).await;
            }
            let data = rt::lock(&primary.0).clone();
            let meta = Meta {
                index: LogIndex(data.index),
                known_leader: true,
                last_contact_ms: 0,
                consistency: Consistency::Default,
                filtered: data.filtered,
            };
            let rows = data.rows.into_iter().map(Arc::new).collect();
            Ok(Reply { meta, body: Body::ConfigEntries(rows) })
        })
    }
}

/// A leader with access to this primary datacenter.
fn context(config: Config, primary: &Primary) -> (LeaderContext, Arc<FakeConsensus>) {
    let consensus = FakeConsensus::new();
    consensus.lead(Some(1));
    let context = LeaderContext {
        config: Arc::new(config),
        consensus: consensus.clone(),
        gossip: FakeMembership::new(Vec::new()),
        datacenters: Arc::new(primary.clone()),
        duties: Arc::new(LeaderState::default()),
        clock: Clock::with_wall(Arc::new(1_000_u64.into())),
        rng: Rng::from_seed(1),
    };
    (context, consensus)
}

/// Returns the stored entries without their indexes.
fn stored(consensus: &FakeConsensus) -> Vec<ConfigEntryV1> {
    let rows = consensus.state().config_entries("default");
    let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
    rows.iter().map(|row| ConfigEntryV1 { create_index, modify_index, ..(**row).clone() }).collect()
}

#[tokio::test(start_paused = true)]
async fn a_secondary_datacenter_has_the_entries_of_the_primary() {
    let primary = Primary::default();
    primary.change(|data| data.rows = vec![protocol("a", "http"), protocol("b", "tcp")]);
    let mut config = Config { datacenter: "dc2".to_owned(), ..fake::config() };
    config.acl.primary_datacenter = "dc1".to_owned();
    let (context, consensus) = context(config, &primary);
    let tasks = Tasks::new();
    tasks.spawn_until_stop("replication", replication::run(context));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stored(&consensus), [protocol("a", "http"), protocol("b", "tcp")]);

    primary.change(|data| data.rows = vec![protocol("b", "grpc"), protocol("c", "tcp")]);
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stored(&consensus), [protocol("b", "grpc"), protocol("c", "tcp")]);

    // An incomplete list changes nothing.
    primary.change(|data| (data.rows, data.filtered) = (vec![], true));
    let proposed = consensus.proposed();
    sleep(Duration::from_secs(300)).await;
    assert_eq!((stored(&consensus).len(), consensus.proposed()), (2, proposed));
    primary.change(|data| data.filtered = false);
    sleep(Duration::from_secs(120)).await;
    assert_eq!(stored(&consensus), []);
}

/// Returns the leader of a secondary datacenter that has copied the entries `a` and `b`.
async fn secondary(primary: &Primary) -> (LeaderContext, Arc<FakeConsensus>) {
    primary.change(|data| data.rows = vec![protocol("a", "http"), protocol("b", "tcp")]);
    let mut config = Config { datacenter: "dc2".to_owned(), ..fake::config() };
    config.acl.primary_datacenter = "dc1".to_owned();
    let (context, consensus) = context(config, primary);
    context.propose("test", Command::StateVersionV1(STATE_VERSION)).await.expect("raised");
    lead(&context).await;
    assert_eq!(stored(&consensus).len(), 2);
    (context, consensus)
}

/// Runs the replication as a new leader does, which knows only what is stored.
async fn lead(context: &LeaderContext) {
    let _ = tokio::time::timeout(Duration::from_secs(100), replication::run(context.clone())).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_until_a_primary_that_has_started_empty_is_restored() {
    let primary = Primary::default();
    let (context, consensus) = secondary(&primary).await;
    let copies = stored(&consensus);

    // The new cluster is empty at first. Then it gets an entry, for example from its settings.
    primary.change(|data| *data = Data { index: 1, root: 1, ..Data::default() });
    lead(&context).await;
    primary.change(|data| (data.index, data.rows) = (500, vec![protocol("c", "tcp")]));
    lead(&context).await;
    assert_eq!(stored(&consensus), copies);

    primary.change(|data| data.is_restored = true);
    lead(&context).await;
    assert_eq!(stored(&consensus), [protocol("c", "tcp")]);
}

#[tokio::test(start_paused = true)]
async fn a_new_primary_that_has_all_entries_again_can_delete_them() {
    let primary = Primary::default();
    let (context, consensus) = secondary(&primary).await;
    primary.change(|data| data.root = 1);
    lead(&context).await;

    primary.change(|data| data.rows.clear());
    lead(&context).await;
    assert_eq!(stored(&consensus), []);
}

#[tokio::test(start_paused = true)]
async fn a_primary_without_roots_deletes_nothing_before_its_first_write() {
    let primary = Primary::default();
    primary.change(|data| data.lacks_connect = true);
    let (context, consensus) = secondary(&primary).await;
    for (index, left) in [(1, 2), (30, 0)] {
        primary.change(|data| (data.index, data.rows) = (index, Vec::new()));
        lead(&context).await;
        assert_eq!(stored(&consensus).len(), left);
    }
}

#[tokio::test(start_paused = true)]
async fn a_requested_round_begins_at_once() {
    let primary = Primary::default();
    let mut config = Config { datacenter: "dc2".to_owned(), ..fake::config() };
    config.acl.primary_datacenter = "dc1".to_owned();
    let (context, consensus) = context(config, &primary);
    let (duties, tasks) = (Arc::clone(&context.duties), Tasks::new());
    tasks.spawn_until_stop("replication", replication::run(context));
    for name in ["a", "b", "c"] {
        primary.change(|data| data.rows = vec![protocol(name, "http")]);
        duties.config_rounds.catch_up(Duration::from_millis(500)).await;
        assert_eq!(stored(&consensus), [protocol(name, "http")]);
    }
}

#[tokio::test(start_paused = true)]
async fn configured_entries_are_created_once() {
    let split = json!({"Kind": "service-splitter", "Name": "a", "Splits": [{"Weight": 100}]});
    let split = row(&split);
    let settings =
        ValueSender::new(vec![protocol("b", "http"), split.clone(), protocol("a", "http")]);
    let mut config = fake::config();
    config.config_entries = settings.entry_source();
    let (context, consensus) = context(config, &Primary::default());
    let old = ConfigEntryCommandV1::Put(Box::new(protocol("b", "tcp")), None);
    let old = Command::ConfigEntryV1(old);
    context.propose("test", old).await.expect("stored");
    let tasks = Tasks::new();
    tasks.spawn_until_stop("bootstrap", bootstrap::run(context));
    sleep(Duration::from_secs(5)).await;
    // The existing entry keeps its protocol. The splitter is created last, because it depends on a
    // later entry in the settings.
    assert_eq!(stored(&consensus), [protocol("a", "http"), protocol("b", "tcp"), split.clone()]);

    settings.set(vec![protocol("c", "http")]);
    sleep(Duration::from_secs(5)).await;
    let all = [protocol("a", "http"), protocol("b", "tcp"), protocol("c", "http"), split];
    assert_eq!(stored(&consensus), all);
}

#[tokio::test(start_paused = true)]
async fn a_proposal_that_fails_is_repeated() {
    let settings = ValueSender::new(vec![protocol("a", "http")]);
    let mut config = fake::config();
    config.config_entries = settings.entry_source();
    let (context, consensus) = context(config, &Primary::default());
    rt::lock(&consensus.faults).push((false, RpcError::NoLeader));
    let tasks = Tasks::new();
    tasks.spawn_until_stop("bootstrap", bootstrap::run(context));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stored(&consensus), []);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(stored(&consensus), [protocol("a", "http")]);
}

#[test]
fn large_entries_are_copied_in_several_commands() {
    let config = json!({"Kind": "mesh", "Meta": {"a": "x".repeat(512)}});
    let large =
        ConfigEntryV1 { json: model::row::SecretV1("x".repeat(200 << 10).into()), ..row(&config) };
    let named = |name: &str| Arc::new(ConfigEntryV1 { name: name.into(), ..large.clone() });
    let theirs = ["a", "b", "c"].map(named);
    let ours = [named("D"), Arc::new(ConfigEntryV1 { modify_index: LogIndex(9), ..large.clone() })];
    let counts: Vec<_> = replication::changes(&ours, &theirs)
        .into_iter()
        .map(|command| match command {
            ConfigEntryCommandV1::Copy { deleted, stored } => (deleted.len(), stored.len()),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(counts, [(2, 0), (0, 2), (0, 1)]);
    assert_eq!(replication::changes(&theirs, &theirs), []);
}
