//! Tests of the leader's tasks with a fake Raft and paused time.

mod blocked_gossip;
mod failures;
mod retention;

use model::command::{DeregisterV1, LeaseCommandV1, RegisterV1};
use model::gossip::members::{Member, MemberState};
use model::row::{CoordinateV1, NodeCoordinateV1, SERF_HEALTH, SessionBehavior, SessionV1, Status};
use model::rpc::{Body, Op, Registration, Reply, Request};
use model::{LeaseId, NodeId, SessionId};
use tokio::time::Instant;

use super::*;
use crate::endpoint::fake::{self, FakeConsensus, FakeMembership, FakePeers, member, rows};
use crate::endpoint::{Caller, Endpoint, EndpointParts};

struct Stage {
    consensus: Arc<FakeConsensus>,
    gossip: Arc<FakeMembership>,
    duties: Arc<LeaderState>,
    tasks: Tasks,
}

fn stage() -> Stage {
    stage_with(LeaderState::default())
}

fn stage_with(duties: LeaderState) -> Stage {
    let consensus = FakeConsensus::new();
    let gossip = FakeMembership::new(vec![member(1, MemberState::Alive, true, &[])]);
    let (duties, tasks) = (Arc::new(duties), Tasks::new());
    let context = LeaderContext {
        config: Arc::new(fake::config()),
        consensus: consensus.clone(),
        gossip: gossip.clone(),
        datacenters: fake::no_datacenters(),
        duties: duties.clone(),
        clock: Clock::system(),
        rng: Rng::from_seed(1),
    };
    tasks.spawn("leader watch", run(context, tasks.clone()));
    Stage { consensus, gossip, duties, tasks }
}

impl Stage {
    fn apply(&self, command: Command) -> Outcome {
        let (_, outcome) = self.consensus.apply(Proposal {
            namespace: NAMESPACE.into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command,
        });
        outcome
    }

    /// Returns the status of the node's `serfHealth` check.
    fn health(&self, node: &str) -> Option<Status> {
        let check = self.consensus.state().check(NAMESPACE, node, SERF_HEALTH);
        check.map(|check| check.status)
    }

    fn endpoint(&self) -> Arc<Endpoint> {
        Endpoint::new(EndpointParts {
            config: Arc::new(fake::config()),
            consensus: self.consensus.clone(),
            gossip: self.gossip.clone(),
            peers: FakePeers::silent(),
            datacenters: fake::datacenters(
                Arc::new(fake::config()),
                self.gossip.clone(),
                FakePeers::silent(),
            ),
            duties: self.duties.clone(),
            search: Arc::default(),
            clock: Clock::system(),
            rng: Rng::from_seed(2),
            stop: tokio_util::sync::CancellationToken::new(),
            tasks: rt::Tasks::new(),
        })
    }

    fn session(&self, id: SessionId) {
        let row = SessionV1 {
            name: "".into(),
            lock_delay_ns: 0,
            behavior: SessionBehavior::Delete,
            ttl: "10s".into(),
            ttl_ms: 10_000,
            node_checks: None,
            service_checks: None,
            checks: vec![],
            ..SessionV1::new(id, "n1".into())
        };
        let (_, outcome) = self.consensus.apply(Proposal {
            namespace: NAMESPACE.into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::SessionCreateV1(row),
        });
        assert_eq!(outcome, Outcome::Done);
    }

    fn sessions(&self) -> usize {
        self.consensus.state().sessions_with_ttl().len()
    }

    /// Waits until the last session has ended. Returns how long the wait took.
    async fn ended(&self) -> Duration {
        let start = Instant::now();
        while self.sessions() > 0 {
            sleep(Duration::from_millis(100)).await;
        }
        start.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_registers_its_members_and_follows_them() {
    let stage = stage();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stage.consensus.proposed(), 0);
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    assert!(stage.consensus.state().service(NAMESPACE, "n1", "consul").is_some());
    assert_eq!(
        *stage.gossip.fired.lock().expect("no panic"),
        [GossipEvent::NewLeader("n1".into())]
    );

    let three = |state| {
        let [one, other] = [1, 3].map(|number| member(number, MemberState::Alive, true, &[]));
        vec![one, member(2, state, true, &[]), other]
    };
    stage.gossip.set(three(MemberState::Alive));
    sleep(Duration::from_secs(1)).await;
    let status = || {
        let check = stage.consensus.state().check(NAMESPACE, "n2", SERF_HEALTH);
        check.map(|check| check.status.as_str())
    };
    let servers = || stage.consensus.configuration().1.len();
    assert_eq!((status(), servers()), (Some("passing"), 3));
    stage.gossip.set(three(MemberState::Failed));
    sleep(Duration::from_secs(1)).await;
    assert_eq!((status(), servers()), (Some("critical"), 3));
    stage.gossip.set(three(MemberState::Left));
    sleep(Duration::from_secs(1)).await;
    assert_eq!((status(), servers()), (None, 2));

    // The regular comparisons of gossip with the catalog find nothing to do. Only cluster time
    // advances a few times. After that, no more log entries follow.
    let proposed = stage.consensus.proposed();
    sleep(Duration::from_secs(3_600)).await;
    assert!(stage.consensus.proposed() - proposed <= 3);
    assert!(stage.tasks.stop_and_wait(Duration::from_secs(5)).await.unfinished.is_empty());
}

/// Creates the command that registers a node with its `serfHealth` check and the service `db`.
fn registered(name: &str, id: u8) -> Command {
    let mut check = rows::check(name, SERF_HEALTH, "");
    check.output = "Agent alive and reachable".into();
    Command::RegisterV1(RegisterV1 {
        node: rows::node(name, id),
        skip_node_update: false,
        services: vec![rows::service(name, "db", "db")],
        checks: vec![check],
    })
}

/// Returns the gossip member `n2` with this id.
fn n2(id: u8) -> Arc<Member> {
    let member = Member::clone(&member(2, MemberState::Alive, false, &[]));
    Arc::new(Member { id: NodeId([id; 16]), ..member })
}

#[tokio::test(start_paused = true)]
async fn a_restored_node_is_replaced_by_the_machine_with_its_name() {
    let stage = stage();
    stage.gossip.set(vec![member(1, MemberState::Alive, true, &[]), n2(2)]);
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(stage.health("n2"), Some(Status::Passing));

    // Simulate the restore of an archive from another cluster. Its machines have the same names,
    // but other ids.
    for (name, old) in [("n1", 98), ("n2", 99)] {
        stage.apply(Command::DeregisterV1(DeregisterV1 {
            node: name.into(),
            service_id: None,
            check_id: None,
        }));
        assert_eq!(stage.apply(registered(name, old)), Outcome::Done);
    }
    stage.consensus.epoch.modify(|epoch| *epoch += 1);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(stage.health("n1"), Some(Status::Critical));
    assert_eq!(stage.health("n2"), Some(Status::Critical));
    // Agents receive the event and register their services again.
    assert_eq!(stage.gossip.fired.lock().expect("no panic").len(), 2);
    assert_eq!(stage.apply(registered("n2", 2)), Outcome::Done);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(stage.health("n2"), Some(Status::Passing));
    assert_eq!(stage.health("n1"), Some(Status::Critical));
    // The agent of n1 does not register itself, so the leader registers the node after a while.
    sleep(Duration::from_secs(121)).await;
    assert_eq!(stage.health("n1"), Some(Status::Passing));
    for (name, id) in [("n1", 1), ("n2", 2)] {
        let node = stage.consensus.state().node(NAMESPACE, name).expect("there");
        assert_eq!(node.id, Some(NodeId([id; 16])));
    }
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_lost_its_data_takes_over_its_name_at_once() {
    let stage = stage();
    let server = member(1, MemberState::Alive, true, &[]);
    stage.gossip.set(vec![server.clone(), n2(2)]);
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(stage.apply(registered("n2", 2)), Outcome::Done);

    // Gossip never reported the old member as failed. The new member's agent registers before the
    // leader's next comparison of gossip with the catalog.
    stage.gossip.set(vec![server, n2(7)]);
    let endpoint = stage.endpoint();
    let registration = Registration {
        node: rows::node("n2", 7),
        skip_node_update: false,
        services: vec![],
        checks: vec![],
    };
    let request = Request::new(Op::Register(Box::new(registration)));
    let began = Instant::now();
    let answer = endpoint.ask(request, Caller::Agent, || None).await;
    assert!(matches!(answer, Ok(Reply { body: Body::Done, .. })), "{answer:?}");
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    sleep(Duration::from_secs(1)).await;
    assert_eq!(stage.health("n2"), Some(Status::Passing));
    let node = stage.consensus.state().node(NAMESPACE, "n2").expect("there");
    assert_eq!(node.id, Some(NodeId([7; 16])));
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn a_deleted_consul_service_is_registered_again() {
    let stage = stage();
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    let deregister = model::command::DeregisterV1 {
        node: "n1".into(),
        service_id: Some("consul".into()),
        check_id: None,
    };
    stage.consensus.apply(Proposal {
        namespace: NAMESPACE.into(),
        retry: None,
        actor: "".into(),
        reason: "".into(),
        command: Command::DeregisterV1(deregister),
    });
    let there = || stage.consensus.state().service(NAMESPACE, "n1", "consul").is_some();
    assert!(!there());
    sleep(Duration::from_secs(61)).await;
    assert!(there());
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn sessions_expire_and_a_new_leader_restarts_their_ttl() {
    let stage = stage();
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    stage.session(SessionId([1; 16]));
    let took = stage.ended().await.as_millis();
    assert!((20_000..22_500).contains(&took), "{took}");

    stage.session(SessionId([2; 16]));
    sleep(Duration::from_secs(18)).await;
    stage.consensus.lead(Some(2));
    sleep(Duration::from_secs(60)).await;
    // This server no longer leads, so it neither ends nor renews sessions.
    assert_eq!(stage.sessions(), 1);
    let renewed = stage.duties.timers.renew(SessionId([2; 16]), 10_000, Instant::now());
    assert_eq!(renewed, Err(RpcError::NotReady));
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(18)).await;
    // Restoring an archive also restarts the TTL of each session.
    stage.consensus.epoch.modify(|epoch| *epoch += 1);
    let took = stage.ended().await.as_millis();
    assert!((20_000..22_500).contains(&took), "{took}");
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn a_catalog_lease_ends_after_its_ttl_and_a_new_leader_restarts_it() {
    let stage = stage();
    let lease = |id: u8| {
        let service = rows::service("external", "db", "db");
        let register = RegisterV1 {
            node: rows::node("external", 9),
            skip_node_update: false,
            services: vec![service],
            checks: vec![],
        };
        let create = LeaseCommandV1::Create {
            id: LeaseId([id; 16]),
            ttl_ms: 30_000,
            owner: None,
            register: Box::new(register),
        };
        assert_eq!(stage.apply(Command::LeaseV1(create)), Outcome::Done);
    };
    let ended = async || {
        let start = Instant::now();
        while stage.consensus.state().node(NAMESPACE, "external").is_some() {
            sleep(Duration::from_millis(100)).await;
        }
        start.elapsed().as_millis()
    };
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    lease(1);
    let took = ended().await;
    assert!((30_000..32_500).contains(&took), "{took}");

    lease(2);
    sleep(Duration::from_secs(25)).await;
    stage.consensus.lead(Some(2));
    sleep(Duration::from_secs(60)).await;
    assert!(stage.consensus.state().lease(NAMESPACE, LeaseId([2; 16])).is_some());
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(25)).await;
    // Restoring an archive also restarts the TTL.
    stage.consensus.epoch.modify(|epoch| *epoch += 1);
    let took = ended().await;
    assert!((30_000..32_500).contains(&took), "{took}");
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn sessions_that_expire_together_end_together() {
    let stage = stage();
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    for number in 0..5_000_u16 {
        let mut id = [0; 16];
        id[..2].copy_from_slice(&number.to_be_bytes());
        stage.session(SessionId(id));
    }
    let took = stage.ended().await.as_millis();
    assert!((20_000..22_500).contains(&took), "{took}");
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_leader_makes_one_certificate_authority() {
    let stage = stage();
    let id = NodeId([0x11; 16]);
    let connect =
        crate::config::ConnectCaSettings { cluster_id: Some(id), config: Default::default() };
    let context = LeaderContext {
        config: Arc::new(fake::config()),
        consensus: stage.consensus.clone(),
        gossip: stage.gossip.clone(),
        datacenters: fake::no_datacenters(),
        duties: stage.duties.clone(),
        clock: Clock::system(),
        rng: Rng::from_seed(1),
    };
    stage.consensus.lead(Some(1));
    super::connect::seed(&context, &connect).await;
    let first = stage.consensus.state().connect().expect("an authority");
    assert_eq!(*first.cluster_id, id.to_string());
    super::connect::seed(&context, &connect).await;
    assert_eq!(stage.consensus.state().connect(), Some(first));
}

#[tokio::test(start_paused = true)]
async fn coordinates_are_written_in_batches_and_sooner_for_clients() {
    let stage = stage();
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;
    let say = |height: f64, soon| {
        let coordinate = CoordinateV1 { height, ..CoordinateV1::default() };
        let row =
            |node: &str| NodeCoordinateV1 { node: node.into(), segment: "".into(), coordinate };
        stage.duties.coordinates.add(row("n1"), soon);
        stage.duties.coordinates.add(row("gone"), false);
    };
    let height = || {
        let known = stage.consensus.state().coordinates_of_node(NAMESPACE, "n1");
        known.first().map(|row| row.coordinate.height)
    };
    let entries = || {
        let proposals = stage.consensus.proposals.lock().expect("no panic");
        proposals.iter().filter(|one| matches!(one.command, Command::CoordinatesV1(_))).count()
    };
    say(1.0, false);
    sleep(Duration::from_millis(10)).await;
    assert_eq!((height(), entries()), (Some(1.0), 1), "the first at once");
    for later in 2..40_u8 {
        say(later.into(), false);
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!((height(), entries()), (Some(1.0), 1));
    sleep(Duration::from_millis(1_300)).await;
    assert_eq!((height(), entries()), (Some(39.0), 2));
    say(50.0, true);
    sleep(Duration::from_millis(300)).await;
    assert_eq!((height(), entries()), (Some(50.0), 3));

    // Coordinates that could not be written are written later.
    let lost = RpcError::Broken("cut".to_owned());
    stage.consensus.faults.lock().expect("no panic").push((false, lost));
    say(60.0, true);
    sleep(Duration::from_millis(300)).await;
    assert_eq!(height(), Some(50.0));
    sleep(Duration::from_secs(5)).await;
    assert_eq!(height(), Some(60.0));
    stage.tasks.stop_and_wait(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn old_releases_are_removed_and_nothing_is_proposed_without_any() {
    use model::appconfig::{AppChangeV1, AppCommandV1, AppEditV1, FileEditV1, PolicyUpdateV1};
    use model::row::{AppContentV1, AppFileIdV1};
    let stage = stage();
    let change =
        |change| stage.apply(Command::AppConfigV1(Box::new(AppCommandV1::new(vec![change]))));
    let progress = || {
        let proposals = rt::lock(&stage.consensus.proposals);
        let trims = proposals.iter().filter(|proposal| &*proposal.actor == "retention").count();
        (trims, stage.consensus.state().appconfig(NAMESPACE).usage().releases)
    };
    for content in ["1", "2", "3"] {
        let edit = FileEditV1::publish(AppContentV1::plain(content.into()));
        change(AppChangeV1::File(AppFileIdV1::new("shop", "a"), edit));
    }
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(100)).await;
    assert_eq!(progress(), (0, 3));
    let keep_one =
        PolicyUpdateV1 { releases_min: Some(1), releases_max: Some(1), ..Default::default() };
    change(AppChangeV1::App("shop".into(), AppEditV1::SetPolicy(keep_one)));
    sleep(Duration::from_secs(100)).await;
    assert_eq!(progress(), (1, 1));
}
