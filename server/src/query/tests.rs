//! Tests of prepared queries: writes through an endpoint, and executions in several datacenters,
//! each with its own state.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use model::LogIndex;
use model::backend::BoxFuture;
use model::command::{Command, PreparedQueryCommandV1, RegisterV1};
use model::gossip::members::MemberState;
use model::query::QueryWrite;
use model::row::{
    CoordinateV1, NodeCoordinateV1, QueryFailoverV1, QueryTargetV1, QueryTemplateV1, SecretV1,
    Status,
};
use model::rpc::{Consistency, Meta, Reply, RpcResult};

use super::*;
use crate::consensus::{Consensus as _, Proposal};
use crate::endpoint::Caller;
use crate::endpoint::fake::{FakeConsensus, TestEndpoint, member, rows};

/// A datacenter with its own replicated state.
#[derive(Clone)]
struct Datacenter {
    name: Name,
    consensus: Arc<FakeConsensus>,
}

impl Datacenter {
    fn new(name: &str) -> Self {
        Self { name: name.into(), consensus: FakeConsensus::new() }
    }

    fn apply(&self, command: Command) {
        let (namespace, empty) = ("default".into(), Name::default);
        let proposal =
            Proposal { namespace, retry: None, actor: empty(), reason: empty(), command };
        let (_, outcome) = self.consensus.apply(proposal);
        assert!(!matches!(outcome, model::command::Outcome::Rejected(_)), "{outcome:?}");
    }

    /// Registers an instance of `web` on node `n<n>`. The instance has a check `c` with this
    /// status.
    fn instance(&self, n: u8, status: Status) {
        self.instance_with(n, status, |_| ());
    }

    fn instance_with(&self, n: u8, status: Status, change: impl FnOnce(&mut RegisterV1)) {
        let name = format!("n{n}");
        let mut check = rows::check(&name, "c", "web");
        check.status = status;
        let mut register = RegisterV1 {
            node: rows::node(&name, n),
            skip_node_update: false,
            services: vec![rows::service(&name, "web", "web")],
            checks: vec![check],
        };
        change(&mut register);
        self.apply(Command::RegisterV1(register));
    }

    /// Places node `n<n>` at this distance from the origin of the network coordinates.
    fn place(&self, n: u8, seconds: f64) {
        let mut coordinate = CoordinateV1::default();
        coordinate.position[0] = seconds;
        let node = format!("n{n}").into();
        let row = NodeCoordinateV1 { node, segment: Name::default(), coordinate };
        self.apply(Command::CoordinatesV1(vec![row]));
    }

    fn store(&self, query: PreparedQueryV1) {
        let command = PreparedQueryCommandV1::Create(Box::new(query));
        self.apply(Command::PreparedQueryV1(command));
    }

    async fn run(&self, request: Request, others: &dyn Datacenters) -> Result<Body, RpcError> {
        let unused: Arc<dyn Datacenters> = Arc::new(Others::default());
        let runner = QueryRunner {
            process: 0,
            state: self.consensus.state(),
            datacenter: &self.name,
            datacenters: others,
            remote_catalog: &RemoteCatalog::new(&unused, &Clock::system(), &rt::Tasks::new()),
            subject: AclSubject::unlimited(),
            resolver: &TokenResolver::default(),
            patterns: &RegexCache::default(),
            clock: &Clock::system(),
            rng: &Rng::from_seed(request.trace_id),
            protection_threshold: HealthyThreshold::OFF,
            end: Clock::system().now() + Duration::from_millis(request.hold_ms),
        };
        runner.run(&request).await.map(|(body, _)| body)
    }

    async fn execute(&self, execution: QueryExecution) -> Result<QueryOutcome, RpcError> {
        self.execute_among(execution, &Others::default()).await
    }

    async fn execute_among(
        &self,
        execution: QueryExecution,
        others: &Others,
    ) -> Result<QueryOutcome, RpcError> {
        let request = Request::new(Op::PreparedQueryExecute(Box::new(execution)));
        match self.run(request, others).await? {
            Body::PreparedQueryOutcome(outcome) => Ok(*outcome),
            body => panic!("{body:?}"),
        }
    }

    /// Stores a query for `web` and returns the nodes that it finds, in order of their names.
    async fn found(&self, change: impl FnOnce(&mut QueryServiceV1)) -> String {
        let mut query = web();
        query.id = QueryId(Rng::from_os().bytes16());
        query.name = query.id.to_string().replace('-', "").into();
        change(&mut query.service);
        self.store(query.clone());
        let outcome = self.execute(named(&query.name)).await.expect("a result");
        let mut found: Vec<&str> = nodes(&outcome);
        found.sort_unstable();
        found.join(" ")
    }
}

/// The datacenters other than the one that runs the query, nearest first. Datacenters without a
/// state cannot be reached.
#[derive(Default)]
struct Others {
    list: Vec<(Name, Option<Datacenter>)>,
    asked: Mutex<Vec<(Name, Request)>>,
}

impl Others {
    fn new(list: &[(&str, Option<&Datacenter>)]) -> Self {
        let list = list.iter().map(|(name, dc)| ((*name).into(), dc.cloned())).collect();
        Self { list, asked: Mutex::default() }
    }
}

impl Datacenters for Others {
    fn nearest_first(&self) -> Vec<Name> {
        self.list.iter().map(|(name, _)| Name::clone(name)).collect()
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        rt::lock(&self.asked).push((Name::clone(dc), request.clone()));
        let known = self.list.iter().find(|(name, _)| name == dc);
        let datacenter = known.and_then(|(_, datacenter)| datacenter.clone());
        Box::pin(async move {
            let Some(datacenter) = datacenter else {
                return Err(RpcError::Broken("cut off".to_owned()));
            };
            let body = datacenter.run(request, &Others::default()).await?;
            let meta = Meta::new(LogIndex(1), Consistency::Default);
            Ok(Reply { meta, body })
        })
    }
}

/// A query named `q` for instances of `web`.
fn web() -> PreparedQueryV1 {
    PreparedQueryV1 { name: "q".into(), ..PreparedQueryV1::new(QueryId([1; 16]), "web".into()) }
}

fn template(id: u8, name: &str, service: &str) -> PreparedQueryV1 {
    PreparedQueryV1 {
        name: name.into(),
        template: QueryTemplateV1 { kind: "name_prefix_match".into(), ..Default::default() },
        ..PreparedQueryV1::new(QueryId([id; 16]), service.into())
    }
}

fn named(query: &str) -> QueryExecution {
    QueryExecution { query: query.into(), ..QueryExecution::default() }
}

fn nodes(outcome: &QueryOutcome) -> Vec<&str> {
    outcome.instances.iter().map(|instance| &*instance.node.name).collect()
}

fn names(list: &[&str]) -> Option<Vec<Name>> {
    Some(list.iter().map(|name| Name::from(*name)).collect())
}

#[tokio::test(start_paused = true)]
async fn unhealthy_instances_are_left_out() {
    let dc = Datacenter::new("dc1");
    dc.instance(1, Status::Passing);
    dc.instance(2, Status::Warning);
    dc.instance(3, Status::Critical);
    // A critical check of a node makes all instances on that node unhealthy.
    dc.instance_with(4, Status::Passing, |register| {
        let mut check = rows::check("n4", "serfHealth", "");
        check.status = Status::Critical;
        register.checks.push(check);
    });
    assert_eq!(dc.found(|_| ()).await, "n1 n2");
    assert_eq!(dc.found(|wanted| wanted.only_passing = true).await, "n1");
    let ignore = |wanted: &mut QueryServiceV1| wanted.ignore_check_ids = names(&["c"]);
    assert_eq!(dc.found(ignore).await, "n1 n2 n3");
    let both = |wanted: &mut QueryServiceV1| {
        ignore(wanted);
        wanted.only_passing = true;
    };
    assert_eq!(dc.found(both).await, "n1 n2 n3");
}

#[tokio::test(start_paused = true)]
async fn tags_and_metadata_must_match() {
    let dc = Datacenter::new("dc1");
    for (n, tags, rack, version) in
        [(1, &["V1", "primary"][..], "a", "4"), (2, &["v1"], "a", "5"), (3, &["v2"], "b", "4")]
    {
        dc.instance_with(n, Status::Passing, |register| {
            register.node.meta = Some([("rack".into(), rack.into())].into());
            register.services[0].tags = names(tags).unwrap_or_default();
            register.services[0].meta = Some([("version".into(), version.into())].into());
        });
    }
    for (tags, found) in [
        (&["v1"][..], "n1 n2"),
        (&["v1", "PRIMARY"], "n1"),
        (&["v1", "!Primary"], "n2"),
        (&["!v1"], "n3"),
        (&["v1", "v2"], ""),
        (&[""], ""),
    ] {
        assert_eq!(dc.found(|wanted| wanted.tags = names(tags)).await, found, "{tags:?}");
    }
    let one = |key: &str, value: &str| Some([(key.into(), value.into())].into());
    assert_eq!(dc.found(|wanted| wanted.node_meta = one("rack", "a")).await, "n1 n2");
    assert_eq!(dc.found(|wanted| wanted.service_meta = one("version", "4")).await, "n1 n3");
    assert_eq!(dc.found(|wanted| wanted.service_meta = one("none", "")).await, "");
    let both = |wanted: &mut QueryServiceV1| {
        wanted.node_meta = one("rack", "a");
        wanted.service_meta = one("version", "4");
    };
    assert_eq!(dc.found(both).await, "n1");
    // Muster imports no instances from other clusters, so a query for imported instances finds
    // none.
    assert_eq!(dc.found(|wanted| wanted.peer = "p".into()).await, "");
}

#[tokio::test(start_paused = true)]
async fn mesh_instances_are_found_if_the_query_or_the_request_says_so() {
    let dc = Datacenter::new("dc1");
    dc.instance(1, Status::Passing);
    dc.instance_with(2, Status::Passing, |register| register.services[0].connect_native = true);
    assert_eq!(dc.found(|wanted| wanted.connect = true).await, "n2");
    dc.store(web());
    let outcome = dc.execute(QueryExecution { connect: true, ..named("q") }).await;
    assert_eq!(nodes(&outcome.expect("a result")), ["n2"]);
}

#[tokio::test(start_paused = true)]
async fn results_are_in_random_order_unless_sorted_by_distance() {
    let dc = Datacenter::new("dc1");
    for n in 1..=5 {
        dc.instance(n, Status::Passing);
        dc.place(n, f64::from(n));
    }
    // A node without a coordinate comes last.
    dc.instance(6, Status::Passing);
    dc.store(web());
    let mut near_agent = web();
    (near_agent.id, near_agent.name) = (QueryId([2; 16]), "near".into());
    near_agent.service.near = "_agent".into();
    dc.store(near_agent);
    let order = async |seed: u64, execution: QueryExecution, client: Option<&str>| {
        let request = Request {
            trace_id: seed,
            client: client.map(|address| address.parse().expect("an address")),
            ..Request::new(Op::PreparedQueryExecute(Box::new(execution)))
        };
        match dc.run(request, &Others::default()).await {
            Ok(Body::PreparedQueryOutcome(outcome)) => nodes(&outcome).concat(),
            other => panic!("{other:?}"),
        }
    };
    let near = |near: &str| QueryExecution {
        near: near.into(),
        agent: "n5".into(),
        source_dc: "dc1".into(),
        ..named("q")
    };
    let random = order(1, near(""), None).await;
    let mut others = Vec::new();
    for seed in 2..10 {
        others.push(order(seed, near(""), None).await);
    }
    assert!(others.iter().any(|other| *other != random), "{random}");
    for seed in 1..5 {
        assert_eq!(order(seed, near("N1"), None).await, "n1n2n3n4n5n6");
        assert_eq!(order(seed, near("_agent"), None).await, "n5n4n3n2n1n6");
        assert_eq!(order(seed, near("_ip"), Some("127.0.0.1")).await, "n1n2n3n4n5n6");
        // The source node in the request takes precedence over the one in the definition.
        let from_definition = QueryExecution { query: "near".into(), ..near("") };
        assert_eq!(order(seed, from_definition, None).await, "n5n4n3n2n1n6");
        let from_request = QueryExecution { query: "near".into(), ..near("n1") };
        assert_eq!(order(seed, from_request, None).await, "n1n2n3n4n5n6");
    }
    // Without a known source node, the results stay in random order. In tests, the seed determines
    // this order.
    for (execution, client) in [
        (near("_ip"), None),
        (near("_ip"), Some("10.9.9.9")),
        (near("nowhere"), None),
        (QueryExecution { source_dc: "dc2".into(), ..near("n1") }, None),
    ] {
        assert_eq!(order(1, execution, client).await, random);
    }
    // An instance on the source node comes first, even if the node has no coordinate.
    assert!(order(1, near("n6"), None).await.starts_with("n6"));
    let limited = QueryExecution { limit: 2, ..near("n1") };
    assert_eq!(order(1, limited, None).await, "n1n2");
}

#[tokio::test(start_paused = true)]
async fn a_text_names_a_query_by_id_then_name_then_prefix() {
    let dc = Datacenter::new("dc1");
    dc.store(PreparedQueryV1 { name: "Geo-db".into(), ..web() });
    dc.store(template(2, "geo-", "${name.suffix}"));
    dc.store(template(3, "Geo-DB-", "db ${name.suffix} ${agent.segment}"));
    let explained = async |query: &str| {
        let request = Request::new(Op::PreparedQueryExplain { query: query.into() });
        match dc.run(request, &Others::default()).await {
            Ok(Body::PreparedQueries(rows)) => Ok(rows[0].service.service.to_string()),
            Ok(body) => panic!("{body:?}"),
            Err(error) => Err(error),
        }
    };
    let text = |text: &str| Ok(text.to_owned());
    assert_eq!(explained(&QueryId([1; 16]).to_string()).await, text("web"));
    assert_eq!(explained("geo-DB").await, text("web"));
    assert_eq!(explained("geo-web").await, text("web"));
    // The template's name is only removed from the looked-up name if both are written in the same
    // case.
    assert_eq!(explained("Geo-DB-a").await, text("db a "));
    assert_eq!(explained("geo-db-a").await, text("db geo-db-a "));
    // The name of an ordinary query does not match longer names.
    assert_eq!(explained("Geo-dbx").await, text("Geo-dbx"));
    let unknown = Err(RpcError::NotFound("Query not found".to_owned()));
    assert_eq!(explained("other").await, unknown);
    assert_eq!(explained(&QueryId([9; 16]).to_string()).await, unknown);
    let by_id = explained(&QueryId([2; 16]).to_string()).await.expect_err("a template");
    assert_eq!(
        by_id.to_string(),
        "prepared query templates can only be resolved up by name, not by ID"
    );
    assert_eq!(explained("").await.expect_err("empty").to_string(), "Missing Query ID");
    assert!(explained(&"x".repeat(2_000)).await.is_err());
    // A template with an empty name matches all names that no other query matches.
    dc.store(template(4, "", "any-${name.full}"));
    assert_eq!(explained("other").await, text("any-other"));
    assert_eq!(explained("geo-web").await, text("web"));
}

#[tokio::test(start_paused = true)]
async fn when_the_last_instance_dies_the_next_datacenter_answers() {
    let (dc1, dc2, dc3) = (Datacenter::new("dc1"), Datacenter::new("dc2"), Datacenter::new("dc3"));
    dc1.instance(1, Status::Passing);
    dc2.instance(2, Status::Passing);
    dc3.instance(3, Status::Passing);
    let mut query = web();
    query.token = SecretV1("secret".into());
    query.dns_ttl = "3s".into();
    query.service.failover =
        QueryFailoverV1 { nearest_n: 1, datacenters: names(&["dc9", "dc3", "dc2"]), targets: None };
    dc1.store(query);
    let others = Others::new(&[("dc2", Some(&dc2)), ("dc3", Some(&dc3))]);
    let found = async || {
        let outcome = dc1.execute_among(named("q"), &others).await.expect("a result");
        assert_eq!((&*outcome.service, &*outcome.dns_ttl), ("web", "3s"));
        (nodes(&outcome).concat(), outcome.datacenter.to_string(), outcome.failovers)
    };
    let result = |nodes: &str, dc: &str, failovers| (nodes.to_owned(), dc.to_owned(), failovers);
    assert_eq!(found().await, result("n1", "dc1", 0));
    assert!(rt::lock(&others.asked).is_empty());
    dc1.instance(1, Status::Critical);
    assert_eq!(found().await, result("n2", "dc2", 1));
    let (dc, asked) = rt::lock(&others.asked).pop().expect("asked");
    assert_eq!((&*dc, &*asked.dc, &*asked.token), ("dc2", "dc2", "secret"));
    dc2.instance(2, Status::Critical);
    assert_eq!(found().await, result("n3", "dc3", 2));
    dc3.instance(3, Status::Critical);
    assert_eq!(found().await, result("", "dc3", 2));
    dc1.instance(1, Status::Passing);
    assert_eq!(found().await, result("n1", "dc1", 0));
}

#[tokio::test(start_paused = true)]
async fn unhealthy_instances_are_found_if_too_few_are_healthy_in_all_datacenters() {
    let (dc1, dc2) = (Datacenter::new("dc1"), Datacenter::new("dc2"));
    let instance = |n, status| {
        dc1.instance_with(n, status, |register| {
            let threshold = [(model::catalog::protection::METADATA_KEY.into(), "0.5".into())];
            register.services[0].meta = Some(threshold.into());
        });
    };
    instance(1, Status::Critical);
    instance(2, Status::Critical);
    let mut query = web();
    query.service.failover.nearest_n = 1;
    dc1.store(query);
    let others = Others::new(&[("dc2", Some(&dc2))]);
    let found = async || {
        let outcome = dc1.execute_among(named("q"), &others).await.expect("a result");
        let mut nodes = nodes(&outcome);
        nodes.sort_unstable();
        (nodes.concat(), outcome.datacenter.to_string(), outcome.protected)
    };
    let result = |nodes: &str, dc: &str, protected| (nodes.to_owned(), dc.to_owned(), protected);
    assert_eq!(found().await, result("n1n2", "dc1", true));
    dc2.instance(3, Status::Passing);
    assert_eq!(found().await, result("n3", "dc2", false));
    instance(1, Status::Passing);
    assert_eq!(found().await, result("n1", "dc1", false));
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_that_is_cut_off_counts_and_leaves_time_for_the_next() {
    let (dc1, dc3) = (Datacenter::new("dc1"), Datacenter::new("dc3"));
    dc3.instance(3, Status::Passing);
    dc3.instance(4, Status::Passing);
    let mut query = web();
    let target = |peer: &str, dc: &str| QueryTargetV1 { peer: peer.into(), datacenter: dc.into() };
    query.service.failover.targets =
        Some(vec![target("", "dc2"), target("partner", ""), target("", "dc3")]);
    dc1.store(query);
    let others = Others::new(&[("dc3", Some(&dc3)), ("dc2", None)]);
    let execution = QueryExecution { limit: 1, ..named("q") };
    let outcome = dc1.execute_among(execution, &others).await.expect("a result");
    assert_eq!((outcome.instances.len(), &*outcome.datacenter), (1, "dc3"));
    assert_eq!(outcome.failovers, 3);
    let asked = rt::lock(&others.asked);
    let holds: Vec<u64> = asked.iter().map(|(_, request)| request.hold_ms).collect();
    // The hold time is 500 ms shorter than the time of the request, so that the response can still
    // arrive. dc2 is asked twice: first its leader, then any server.
    assert_eq!(holds, [7_000 - 500; 3]);
}

/// The other datacenters. `dc2` accepts requests, but never responds.
struct SilentDc2(Others);

impl Datacenters for SilentDc2 {
    fn nearest_first(&self) -> Vec<Name> {
        self.0.nearest_first()
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        if &**dc == "dc2" {
            return Box::pin(std::future::pending::<RpcResult>());
        }
        self.0.ask(dc, request)
    }
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_that_never_responds_leaves_time_for_the_next() {
    let (dc1, dc3) = (Datacenter::new("dc1"), Datacenter::new("dc3"));
    dc3.instance(3, Status::Passing);
    let mut query = web();
    query.service.failover.datacenters = names(&["dc2", "dc3"]);
    dc1.store(query);
    let others = SilentDc2(Others::new(&[("dc2", None), ("dc3", Some(&dc3))]));
    let request = Request::new(Op::PreparedQueryExecute(Box::new(named("q"))));
    let (clock, hold_ms) = (Clock::system(), request.hold_ms);
    let start = clock.now();
    match dc1.run(request, &others).await {
        Ok(Body::PreparedQueryOutcome(outcome)) => {
            assert_eq!((nodes(&outcome), outcome.failovers), (vec!["n3"], 2));
        }
        other => panic!("{other:?}"),
    }
    assert!(rt::millis(clock.now() - start) < hold_ms);
}

/// The other datacenters, each with the milliseconds that its answers take.
struct DistantOthers(Others, Vec<(&'static str, u64)>);

impl Datacenters for DistantOthers {
    fn nearest_first(&self) -> Vec<Name> {
        self.0.nearest_first()
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        let (_, delay_ms) = *self.1.iter().find(|(name, _)| **name == **dc).expect("a delay");
        let answer = self.0.ask(dc, request);
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            answer.await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_keeps_the_order_of_datacenters_that_answer_within_a_second() {
    const ALL: [&str; 8] = ["dc2", "dc3", "dc4", "dc5", "dc6", "dc7", "dc8", "dc9"];
    let dc1 = Datacenter::new("dc1");
    let mut query = web();
    query.service.failover.datacenters = names(&ALL);
    dc1.store(query);

    // The delays, the number of datacenters without the service, the result, and its time.
    for (delays, empty, chosen, took_ms) in [
        ([20; 8], 1, "dc3", 40),
        ([280, 20, 20, 20, 20, 20, 20, 20], 0, "dc2", 280),
        ([999, 999, 999, 999, 999, 999, 999, 20], 6, "dc8", 1_249),
        ([60_000, 900, 20, 20, 20, 20, 20, 20], 0, "dc3", 1_750),
        ([20, 20, 20, 20, 20, 20, 20, 2_500], 7, "dc9", 2_640),
    ] {
        let remote = ALL.map(Datacenter::new);
        remote[empty..].iter().for_each(|dc| dc.instance(1, Status::Passing));
        let listed: Vec<_> = ALL.into_iter().zip(remote.iter().map(Some)).collect();
        let others = DistantOthers(Others::new(&listed), ALL.into_iter().zip(delays).collect());

        for consistency in [Consistency::Stale, Consistency::Default] {
            let request = Request::new(Op::PreparedQueryExecute(Box::new(named("q"))));
            let start = Clock::system().now();
            let body = dc1.run(Request { consistency, hold_ms: 3_000, ..request }, &others).await;

            let Ok(Body::PreparedQueryOutcome(outcome)) = body else { panic!("{body:?}") };
            assert_eq!((&*outcome.datacenter, rt::millis(start.elapsed())), (chosen, took_ms));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failover_without_a_result_says_which_datacenters_are_silent() {
    let dc1 = Datacenter::new("dc1");
    let dc3 = Datacenter::new("dc3");
    let mut query = web();
    query.service.failover.datacenters = names(&["dc2", "dc3"]);
    dc1.store(query);

    let others = SilentDc2(Others::new(&[("dc2", None), ("dc3", Some(&dc3))]));
    let request = Request::new(Op::PreparedQueryExecute(Box::new(named("q"))));
    let error = dc1.run(request, &others).await.expect_err("dc2 may have instances");

    assert_eq!(error.kind(), model::rpc::FailureKind::RemoteUnreachable);
    assert_eq!(error.silent_datacenters(), Some(vec!["dc2"]));
}

#[tokio::test(start_paused = true)]
async fn an_execution_ends_before_its_caller_gives_up() {
    // The servers of the other datacenters accept connections, but never respond.
    let stage = TestEndpoint::leading();
    let server = |n, dc| member(n, MemberState::Alive, true, &[("dc", dc)]);
    stage.gossip.federate(vec![server(2, "dc2"), server(3, "dc2"), server(4, "dc3")]);
    let mut query = web();
    query.service.failover.nearest_n = 2;
    let created = stage.endpoint.ask(write(QueryWrite::Create(query)), Caller::Agent, || None);
    created.await.expect("created");
    stage.consensus.confirm_ms.store(1_000, Ordering::SeqCst);
    for hold_ms in [2_000, 3_000, 7_000] {
        let run = Request::new(Op::PreparedQueryExecute(Box::new(named("q"))));
        let (clock, run) = (Clock::system(), Request { hold_ms, ..run });
        let start = clock.now();
        let error = stage.endpoint.ask(run, Caller::Client, || None).await.expect_err("silent");
        assert_eq!(error.to_string(), "Remote DC has no server currently reachable");
        // A client agent waits 500 ms longer than the hold time, so it still gets this response.
        assert!(rt::millis(clock.now() - start) <= hold_ms);
    }
}

fn write(write: QueryWrite) -> Request {
    Request::new(Op::PreparedQueryWrite(Box::new(write)))
}

#[tokio::test(start_paused = true)]
async fn a_query_is_created_changed_run_and_deleted_through_the_endpoint() {
    let stage = TestEndpoint::leading();
    let ask = async |request: Request| {
        stage.endpoint.ask(request, Caller::Agent, || None).await.map(|reply| reply.body)
    };
    let created = ask(write(QueryWrite::Create(web()))).await;
    let Ok(Body::PreparedQueryId(id)) = created else { panic!("{created:?}") };
    assert_ne!(id, web().id);
    let read = || Request::new(Op::PreparedQuery { id: id.to_string().into() });
    let stored = async || match ask(read()).await {
        Ok(Body::PreparedQueries(rows)) => rows,
        other => panic!("{other:?}"),
    };
    assert_eq!((&*stored().await[0].name, stored().await[0].id), ("q", id));
    let changed = PreparedQueryV1 { id, name: "other".into(), ..web() };
    assert_eq!(ask(write(QueryWrite::Update(changed))).await, Ok(Body::PreparedQueryId(id)));
    assert_eq!(&*stored().await[0].name, "other");
    let run = || Request::new(Op::PreparedQueryExecute(Box::new(named("other"))));
    let reply = stage.endpoint.ask(run(), Caller::Agent, || None).await.expect("a result");
    assert_eq!(reply.meta.index, LogIndex(1));
    assert_eq!(ask(write(QueryWrite::Delete(id))).await, Ok(Body::PreparedQueryId(id)));
    assert!(stored().await.is_empty());
    assert_eq!(ask(run()).await, Err(RpcError::NotFound("Query not found".to_owned())));
    let unknown = format!("Cannot modify non-existent prepared query: '{id}'");
    for request in [QueryWrite::Delete(id), QueryWrite::Update(PreparedQueryV1 { id, ..web() })] {
        let refused = ask(write(request)).await.expect_err("unknown");
        assert_eq!(refused.to_string(), unknown);
    }
    let nameless = QueryWrite::Create(PreparedQueryV1 { name: "".into(), ..web() });
    let refused = ask(write(nameless)).await.expect_err("nameless");
    assert_eq!(refused.to_string(), "Invalid prepared query: Must be bound to a session");
}
