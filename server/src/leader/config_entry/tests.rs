//! Raft is fake in these tests, and the state machine is the real one.

use std::sync::Arc;

use rt::{Clock, Rng, Tasks};
use serde_json::{Value, json};

use super::*;
use crate::config::Config;
use crate::consensus::Consensus as _;
use crate::endpoint::fake::{self, FakeConsensus, FakeMembership};
use crate::leader::LeaderState;
use crate::watched::ValueSender;

fn row(payload: &Value) -> ConfigEntryV1 {
    let entry = ConfigEntry::decode(payload).expect("valid").checked().expect("valid");
    entry.to_row().expect("small")
}

fn protocol(service: &str, protocol: &str) -> ConfigEntryV1 {
    row(&json!({"Kind": "service-defaults", "Name": service, "Protocol": protocol}))
}

fn context(config: Config) -> (LeaderContext, Arc<FakeConsensus>) {
    let consensus = FakeConsensus::new();
    consensus.lead(Some(1));
    let context = LeaderContext {
        config: Arc::new(config),
        consensus: consensus.clone(),
        gossip: FakeMembership::new(Vec::new()),
        datacenters: fake::no_datacenters(),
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
async fn configured_entries_are_created_once() {
    let split = json!({"Kind": "service-splitter", "Name": "a", "Splits": [{"Weight": 100}]});
    let split = row(&split);
    let settings =
        ValueSender::new(vec![protocol("b", "http"), split.clone(), protocol("a", "http")]);
    let mut config = fake::config();
    config.config_entries = settings.entry_source();
    let (context, consensus) = context(config);
    let old = ConfigEntryCommandV1::Put(Box::new(protocol("b", "tcp")), None);
    let old = Command::ConfigEntryV1(old);
    context.propose("test", old).await.expect("stored");
    let tasks = Tasks::new();
    tasks.spawn_until_stop("bootstrap", run(context));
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
    let (context, consensus) = context(config);
    rt::lock(&consensus.faults).push((false, RpcError::NoLeader));
    let tasks = Tasks::new();
    tasks.spawn_until_stop("bootstrap", run(context));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stored(&consensus), []);
    sleep(Duration::from_secs(20)).await;
    assert_eq!(stored(&consensus), [protocol("a", "http")]);
}
