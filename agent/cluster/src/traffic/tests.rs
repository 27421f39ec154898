//! Tests of the pure cores, and of agents on virtual time.

mod breakers;
mod documents;
mod failover;
mod limits;
mod routing;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::row::{CheckV1, NodeV1, ServiceV1, Status, TrafficRulesV1, TrafficRulesV2};
use model::rpc::{Body, Consistency, Instance, Meta, Op, Reply, Request, RpcError, RpcResult};
use model::traffic::{QuotaBucket, QuotaRate, QuotaRequest, TrafficOp, document};
use model::{LogIndex, Name};
use rt::{Clock, Rng, Tasks};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{Traffic, TrafficScope};
use crate::fake::{FakeServers, settings};
use crate::view::{IDLE_MAX, View};

/// Makes an instance from a word such as `a,version=2,critical`: its id and address, pairs of
/// metadata, and its state. A number is its weight.
fn instance(word: &str) -> Instance {
    let mut parts = word.split(',');
    let id: Name = parts.next().expect("an id").into();
    let mut service = ServiceV1 { address: id.clone(), id, port: 80, ..ServiceV1::default() };
    let (mut node, mut checks) = (NodeV1::default(), Vec::new());
    for part in parts {
        match (part.split_once('='), part.parse()) {
            (Some((key, value)), _) => {
                let (meta, key) = match key.strip_prefix("node.") {
                    Some(key) => (&mut node.meta, key),
                    None => (&mut service.meta, key),
                };
                meta.get_or_insert_default().insert(key.into(), value.into());
            }
            (None, Ok(weight)) => service.weights.passing = weight,
            (None, Err(_)) => {
                let id = if part == "maintenance" { "_node_maintenance" } else { "c" }.into();
                checks.push(Arc::new(CheckV1 {
                    id,
                    status: Status::Critical,
                    ..CheckV1::default()
                }));
            }
        }
    }
    Instance { node: node.into(), service: service.into(), checks }
}

fn rules(document: &Value) -> TrafficRulesV2 {
    document::parse("web", document).unwrap_or_else(|error| panic!("{document}: {error}"))
}

/// Parses `key=value key=value`.
fn labels(text: &str) -> Vec<(Name, Name)> {
    let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.into(), value.into())).collect()
}

fn scope() -> TrafficScope {
    TrafficScope { dc: "".into(), namespace: "default".into(), token: "".into() }
}

/// The data of the fake servers about the service `web`.
#[derive(Default)]
struct ServerState {
    index: u64,
    rules: Option<Arc<TrafficRulesV1>>,
    instances: Vec<Instance>,
    /// The answer to all requests, if there is one.
    error: Option<RpcError>,
    buckets: BTreeMap<u64, QuotaBucket>,
}

impl ServerState {
    fn answer(&mut self, request: &Request, now: Duration) -> RpcResult {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let body = match &request.op {
            Op::Traffic(op) => match &**op {
                TrafficOp::Borrow(_, requests) => {
                    let limits = &self.rules.as_ref().expect("rules").limits;
                    let lend = |request: &QuotaRequest| {
                        let limit =
                            limits.iter().find(|it| it.name == request.limit).expect("known");
                        let new = QuotaBucket::assumed_by(request, now);
                        let bucket = self.buckets.entry(request.bucket).or_insert(new);
                        bucket.lend(request, QuotaRate::new(limit.rate, limit), now)
                    };
                    Body::QuotaGrants(requests.iter().map(lend).collect())
                }
                _ => Body::TrafficRules(Vec::from_iter(self.rules.clone())),
            },
            Op::HealthService { connect: false, .. } => {
                Body::Instances(self.instances.clone().into())
            }
            _ => Body::Instances([].into()),
        };
        let meta = Meta::new(LogIndex(self.index + 1), Consistency::Stale);
        Ok(Reply { meta, body })
    }
}

/// Servers that take 2 ms for a request.
struct TestServers {
    fake: FakeServers,
    state: Arc<Mutex<ServerState>>,
    tasks: Tasks,
}

impl TestServers {
    fn new() -> Self {
        let (state, start) = (Arc::<Mutex<ServerState>>::default(), Instant::now());
        let own = Arc::clone(&state);
        let answer = move |request: &Request| rt::lock(&own).answer(request, start.elapsed());
        let fake = FakeServers::delayed(|_| sleep(Duration::from_millis(2)), answer);
        Self { fake, state, tasks: Tasks::new() }
    }

    fn change(&self, change: impl FnOnce(&mut ServerState)) {
        let mut state = rt::lock(&self.state);
        state.index += 1;
        change(&mut state);
        drop(state);
        self.fake.notify();
    }

    fn put_rules(&self, document: &Value) {
        self.change(|state| {
            let modify_index = LogIndex(state.index);
            state.rules =
                Some(Arc::new(TrafficRulesV1 { modify_index, ..rules(document).local_part() }));
        });
    }

    fn agent(&self, seed: u64) -> Arc<Traffic> {
        let (clock, rng) = (Clock::system(), Rng::from_seed(seed));
        let view = View::new(self.fake.backend(), clock.clone(), rng.clone(), &self.tasks);
        Traffic::new(&settings(), &view, self.fake.backend(), &clock, &rng, &self.tasks)
    }
}

#[tokio::test(start_paused = true)]
async fn one_read_serves_all_services_and_ends_when_it_is_idle() {
    let servers = TestServers::new();
    let agent = servers.agent(1);
    sleep(IDLE_MAX).await;
    assert_eq!(servers.fake.request_count(), 0);
    for number in 0..100 {
        let scope = TrafficScope { token: number.to_string().into(), ..scope() };
        assert!(agent.watch(&scope, &format!("s{number}").into()).await.routing().is_none());
    }
    sleep(Duration::from_secs(60)).await;
    assert_eq!(servers.fake.request_count(), 2, "the first read, and one that waits");
    sleep(IDLE_MAX * 4).await;
    assert_eq!(*servers.fake.waiting().borrow(), 0);
}

#[tokio::test(start_paused = true)]
async fn rules_outlast_an_outage_but_not_their_token() {
    let servers = TestServers::new();
    servers.put_rules(&json!({"Nearby": {}}));
    let agent = servers.agent(1);
    let mut watch = agent.watch(&scope(), &"web".into()).await;
    agent.set_node_labels(&[("zone".to_owned(), "a".to_owned())].into());
    watch.changed().await;
    assert_eq!(watch.routing().expect("rules").choose(&[]).place, [Some("a".into()), None]);

    servers.change(|state| state.error = Some(RpcError::NoServers));
    servers.fake.set_link(false, false);
    sleep(IDLE_MAX * 3).await;
    assert!(watch.is_current() && watch.routing().is_some());
    servers.change(|state| state.error = Some(RpcError::AclNotFound));
    servers.fake.set_link(true, true);
    watch.changed().await;
    assert!(watch.routing().is_none());
}

#[tokio::test(start_paused = true)]
async fn answers_wait_a_second_for_servers_that_do_not_respond() {
    let (tasks, start) = (Tasks::new(), Instant::now());
    let silent = FakeServers::delayed(|_| std::future::pending(), |_| Err(RpcError::NoServers));
    let view = View::new(silent.backend(), Clock::system(), Rng::from_seed(1), &tasks);
    let agent = crate::fake::traffic(&view, silent.backend(), &tasks);
    for _ in 0..3 {
        assert!(agent.watch(&scope(), &"web".into()).await.routing().is_none());
    }
    assert_eq!(start.elapsed(), Duration::from_secs(1));
}
