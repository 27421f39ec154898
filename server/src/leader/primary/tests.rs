//! Tests with a fake primary datacenter of the previous release. Raft is fake too, and the state machine is the real one.

use std::sync::Arc;

use model::AclId;
use model::acl::{AclNames, AclRead, AclReply};
use model::backend::BoxFuture;
use model::command::{AclCommandV1, AclPutModeV1, AclRowV1, Command, Outcome, STATE_VERSION};
use model::primary::{ObjectList, PrimaryOp, PrimaryReply};
use model::row::SeenChangesV1;
use model::row::{AclPolicyV1, AclRoleV1, AclTokenV1, ConfigEntryV1, NodeIdentityV1, SecretV1};
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcResult};
use rt::{Clock, Rng, Tasks};
use tokio::time::{Instant, sleep};

use super::*;
use crate::acl::HIDDEN;
use crate::consensus::{Consensus as _, Proposal};
use crate::datacenters::Datacenters;
use crate::endpoint::fake::{self, FakeConsensus, FakeMembership};
use crate::leader::LeaderState;

/// Wall time in the tests.
const NOW_MS: u64 = 1_000;
const PAUSE_MAX: Duration = RETRY.longest;

/// The objects of the primary datacenter.
#[derive(Debug, Clone, Default)]
struct Data {
    index: u64,
    policies: Vec<Arc<AclPolicyV1>>,
    roles: Vec<Arc<AclRoleV1>>,
    tokens: Vec<Arc<AclTokenV1>>,
    /// Whether the replication token lacks `acl:write`, so that it does not see the secrets.
    hides: bool,
    is_down: bool,
    /// Number of its root certificate.
    root: u8,
    is_restored: bool,
    lacks_connect: bool,
    entries: Vec<Arc<ConfigEntryV1>>,
    /// Whether the replication token may not read all entries.
    is_filtered: bool,
    /// Whether it has the current release.
    is_upgraded: bool,
    asked: u32,
}

#[derive(Clone, Default)]
struct Primary(Arc<Mutex<Data>>);

impl Primary {
    fn change(&self, change: impl FnOnce(&mut Data)) {
        let mut data = rt::lock(&self.0);
        data.index += 10;
        change(&mut data);
    }

    fn answer(&self, op: &Op) -> RpcResult {
        let mut data = rt::lock(&self.0).clone();
        if data.is_down {
            return Err(RpcError::NoPathToDatacenter);
        }
        let meta = Meta::new(LogIndex(data.index), Consistency::Default);
        if let Op::Primary(op) = op {
            let (PrimaryOp::Objects(groups), true) = (&**op, data.is_upgraded) else {
                return Err(RpcError::Protocol("unknown operation".to_owned()));
            };
            // It has no objects, and knows none of our changes.
            let seen = groups.iter().map(|group| (*group, SeenChangesV1::default())).collect();
            let list = ObjectList { seen, ..ObjectList::default() };
            return Ok(Reply { meta, body: PrimaryReply::Objects(Some(list)).into() });
        }
        if let Op::ConfigEntryRead(_) = op {
            let meta = Meta { filtered: data.is_filtered, ..meta };
            return Ok(Reply { meta, body: Body::ConfigEntries(data.entries) });
        }
        if *op == Op::ConnectRoots && data.lacks_connect {
            return Err(crate::acl::rejected(crate::config::NO_CONNECT));
        }
        if *op == Op::ConnectRoots {
            let (index, body) = origin::fake_roots(data.root, data.is_restored);
            return Ok(Reply { meta: Meta::new(index, Consistency::Default), body });
        }
        if data.hides {
            for token in &mut data.tokens {
                Arc::make_mut(token).secret = SecretV1(HIDDEN.into());
            }
        }
        let reply = match op {
            Op::AclRead(AclRead::Policies) => AclReply::Policies(data.policies),
            Op::AclRead(AclRead::Roles { .. }) => AclReply::Roles(data.roles, AclNames::default()),
            Op::AclRead(AclRead::Tokens(_)) => AclReply::Tokens(data.tokens, AclNames::default()),
            Op::AclRead(AclRead::Users) => AclReply::Users(Vec::new(), AclNames::default()),
            op => panic!("unexpected {op:?}"),
        };
        Ok(Reply { meta, body: Body::Acl(Box::new(reply)) })
    }
}

impl Datacenters for Primary {
    fn nearest_first(&self) -> Vec<Name> {
        vec!["dc1".into()]
    }

    fn ask(&self, dc: &Name, request: Request) -> BoxFuture<'static, RpcResult> {
        assert_eq!((&**dc, &*request.token), ("dc1", "replicator"));
        rt::lock(&self.0).asked += 1;
        let primary = self.clone();
        Box::pin(async move {
            let end = Instant::now() + Duration::from_millis(request.wait_ms);
            let after = request.min_index.0;
            let waits = |data: &Data| after > 0 && data.index == after && !data.is_down;
            while waits(&rt::lock(&primary.0)) && Instant::now() < end {
                sleep(Duration::from_millis(100)).await;
            }
            primary.answer(&request.op)
        })
    }
}

/// The leader of the secondary datacenter `dc2`.
struct Stage {
    primary: Primary,
    consensus: Arc<FakeConsensus>,
    config: Arc<Config>,
    duties: Arc<LeaderState>,
    tasks: Tasks,
}

impl Stage {
    fn new(primary: Primary) -> Self {
        let mut config = Config { datacenter: "dc2".to_owned(), ..fake::config() };
        config.acl.enabled = true;
        config.acl.primary_datacenter = "dc1".to_owned();
        config.acl.replicate_tokens = true;
        config.acl.tokens = crate::watched::TokenSource::with_replication_token("replicator");
        let (consensus, config) = (FakeConsensus::new(), Arc::new(config));
        consensus.lead(Some(1));
        let (duties, tasks) = (Arc::new(LeaderState::default()), Tasks::new());
        Self { primary, consensus, config, duties, tasks }
    }

    /// Starts the replication, and waits until it has copied everything.
    async fn start(&self) {
        self.start_stream(ObjectStream::Acl).await;
    }

    async fn start_stream(&self, stream: ObjectStream) {
        let context = LeaderContext {
            config: self.config.clone(),
            consensus: self.consensus.clone(),
            gossip: FakeMembership::new(Vec::new()),
            datacenters: Arc::new(self.primary.clone()),
            duties: self.duties.clone(),
            clock: Clock::with_wall(Arc::new(NOW_MS.into())),
            rng: Rng::from_seed(1),
        };
        context.propose("test", Command::StateVersionV1(STATE_VERSION)).await.expect("raised");
        self.tasks.spawn_until_stop("replication", replication::run(context, "dc1".into(), stream));
        sleep(Duration::from_secs(5)).await;
    }

    fn store(&self, token: AclTokenV1) {
        let rows = vec![AclRowV1::Token(Box::new(token))];
        let (_, outcome) = self.consensus.apply(Proposal {
            namespace: "default".into(),
            retry: None,
            actor: "".into(),
            reason: "".into(),
            command: Command::AclV1(AclCommandV1::Put(rows, AclPutModeV1::Create)),
        });
        assert_eq!(outcome, Outcome::Done);
    }

    /// Returns names and ids of the policies.
    fn policies(&self) -> Vec<(String, u8)> {
        let rows = self.consensus.state().acl().policies();
        rows.iter().map(|row| (row.name.to_string(), row.id.0[0])).collect()
    }

    /// Returns the secrets of the tokens, ordered by accessor id.
    fn secrets(&self) -> Vec<String> {
        let rows = self.consensus.state().acl().tokens();
        rows.iter().map(|row| row.secret.0.to_string()).collect()
    }

    fn status(&self) -> AclReplication {
        self.duties
            .replication
            .acl_status(DatacenterRole::new(&self.config, self.consensus.state().global()))
    }
}

fn policy(id: u8, name: &str) -> Arc<AclPolicyV1> {
    Arc::new(AclPolicyV1 {
        id: AclId([id; 16]),
        name: name.into(),
        description: "".into(),
        rules: "acl = \"read\"".into(),
        datacenters: Vec::new(),
        create_index: LogIndex(u64::from(id) * 1_000),
        modify_index: LogIndex(u64::from(id) * 1_000),
    })
}

fn role(id: u8, name: &str, policies: &[u8]) -> Arc<AclRoleV1> {
    Arc::new(AclRoleV1 {
        id: AclId([id; 16]),
        name: name.into(),
        description: "".into(),
        policies: policies.iter().map(|id| AclId([*id; 16])).collect(),
        service_identities: Vec::new(),
        node_identities: vec![NodeIdentityV1 { node: "n1".into(), datacenter: "dc2".into() }],
        templated_policies: Vec::new(),
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    })
}

fn token(id: u8, secret: &str) -> AclTokenV1 {
    AclTokenV1 {
        accessor: AclId([id; 16]),
        secret: SecretV1(secret.into()),
        description: "".into(),
        policies: vec![AclId([1; 16])],
        roles: vec![AclId([1; 16])],
        service_identities: Vec::new(),
        node_identities: Vec::new(),
        templated_policies: Vec::new(),
        local: false,
        auth_method: "".into(),
        expires_ms: 0,
        created_ms: 5,
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    }
}

fn local(id: u8, secret: &str) -> AclTokenV1 {
    AclTokenV1 { local: true, ..token(id, secret) }
}

fn filled() -> Primary {
    let primary = Primary::default();
    primary.change(|data| {
        data.policies = vec![policy(1, "a"), policy(2, "b"), policy(3, "c")];
        data.roles = vec![role(1, "ops", &[1, 2])];
        data.tokens = [token(1, "one"), token(2, "two"), local(3, "theirs")].map(Arc::new).into();
    });
    primary
}

fn owned(pairs: &[(&str, u8)]) -> Vec<(String, u8)> {
    pairs.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect()
}

#[tokio::test(start_paused = true)]
async fn objects_are_created_renamed_and_deleted() {
    let stage = Stage::new(filled());
    stage.store(local(8, "ours"));
    stage.start().await;
    assert_eq!(stage.policies(), owned(&[("a", 1), ("b", 2), ("c", 3)]));
    assert_eq!(stage.secrets(), ["one", "two", "ours"]);
    let roles = stage.consensus.state().acl().roles();
    assert_eq!(roles[0].policies, [AclId([1; 16]), AclId([2; 16])]);

    // Two policies exchange their names, and a new one gets the name of a deleted one.
    stage.primary.change(|data| {
        data.policies = vec![policy(1, "B"), policy(2, "a"), policy(4, "c")];
        data.tokens.remove(0);
    });
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stage.policies(), owned(&[("a", 2), ("B", 1), ("c", 4)]));
    assert_eq!(stage.secrets(), ["two", "ours"]);

    let status = stage.status();
    assert_eq!((status.enabled, status.running), (true, true));
    assert_eq!((&*status.source, &*status.kind, &*status.error), ("dc1", "tokens", ""));
    let indexes = (status.policies_index, status.roles_index, status.tokens_index);
    assert_eq!((indexes, status.success_ms), ((20, 20, 20), NOW_MS));

    // Nothing is written while nothing changes.
    let proposed = stage.consensus.proposed();
    sleep(Duration::from_secs(600)).await;
    assert_eq!(stage.consensus.proposed(), proposed);
}

#[tokio::test(start_paused = true)]
async fn objects_are_copied_again_after_the_primary_datacenter_restores_an_archive() {
    let stage = Stage::new(filled());
    stage.primary.change(|data| data.index = 500);
    stage.start().await;
    stage.primary.change(|data| {
        data.index = 7;
        data.policies = vec![policy(5, "old")];
    });
    sleep(Duration::from_secs(5)).await;
    assert_eq!(stage.policies(), owned(&[("old", 5)]));
    assert_eq!(stage.status().policies_index, 7);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_until_a_primary_that_has_started_empty_is_restored() {
    let stage = Stage::new(filled());
    stage.start().await;
    stage.primary.change(|data| {
        let tokens = vec![Arc::new(token(7, "first"))];
        *data = Data { index: 7, root: 1, tokens, ..Data::default() };
    });
    sleep(Duration::from_secs(300)).await;
    assert_eq!(stage.secrets(), ["one", "two"]);
    assert_eq!((stage.policies().len(), stage.consensus.state().acl().roles().len()), (3, 1));
    let error = stage.status().error;
    assert!(error.contains("Restore a snapshot in dc1"), "{error}");

    stage.primary.change(|data| data.is_restored = true);
    sleep(PAUSE_MAX + Duration::from_secs(5)).await;
    assert_eq!(stage.secrets(), ["first"]);
    assert_eq!(stage.policies(), []);
}

#[tokio::test(start_paused = true)]
async fn an_outage_changes_no_objects_and_lengthens_the_pauses() {
    let stage = Stage::new(filled());
    stage.start().await;
    stage.primary.change(|data| data.is_down = true);
    let asked = rt::lock(&stage.primary.0).asked;
    sleep(Duration::from_secs(600)).await;
    let status = stage.status();
    assert_eq!((&*status.error, status.error_ms), ("No path to datacenter", NOW_MS));
    assert_eq!(stage.secrets(), ["one", "two"]);
    let attempts = rt::lock(&stage.primary.0).asked - asked;
    assert!((10..25).contains(&attempts), "{attempts}");
    stage.primary.change(|data| {
        data.is_down = false;
        data.tokens.clear();
    });
    sleep(PAUSE_MAX + Duration::from_secs(5)).await;
    assert!(stage.secrets().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_requested_round_begins_at_once_even_after_an_outage() {
    let stage = Stage::new(filled());
    stage.start().await;
    let catch_up = || async {
        let began = Instant::now();
        let _ = stage.duties.replication.acl.catch_up(Duration::from_secs(5)).await;
        assert!(began.elapsed() < PAUSE_MIN / 2);
    };
    for id in 1..10 {
        stage.primary.change(|data| data.policies = vec![policy(id, "new")]);
        catch_up().await;
        assert_eq!(stage.policies(), owned(&[("new", id)]));
    }
    stage.primary.change(|data| data.is_down = true);
    sleep(Duration::from_secs(100)).await;
    catch_up().await;
    stage.primary.change(|data| (data.is_down, data.tokens) = (false, Vec::new()));
    catch_up().await;
    assert!(stage.secrets().is_empty());
}

#[tokio::test(start_paused = true)]
async fn hidden_secrets_are_an_error_and_never_stored() {
    let stage = Stage::new(filled());
    stage.primary.change(|data| data.hides = true);
    stage.store(token(1, "one"));
    stage.start().await;
    assert_eq!(stage.secrets(), ["one"]);
    let error = "Failed to retrieve unredacted tokens - replication requires acl:write";
    assert_eq!(&*stage.status().error, error);
    assert_eq!(stage.status().tokens_index, 0);
}

#[tokio::test(start_paused = true)]
async fn tokens_do_not_change_if_token_replication_is_disabled() {
    let mut stage = Stage::new(filled());
    Arc::make_mut(&mut stage.config).acl.replicate_tokens = false;
    stage.store(token(9, "kept"));
    stage.start().await;
    assert_eq!(stage.secrets(), ["kept"]);
    assert_eq!(stage.policies().len(), 3);
    assert_eq!(&*stage.status().kind, "policies");
}

#[tokio::test(start_paused = true)]
async fn a_datacenter_that_joins_keeps_its_objects_until_an_operator_accepts() {
    let stage = Stage::new(filled());
    stage.store(token(9, "own"));
    stage.start().await;
    assert_eq!(stage.secrets(), ["own"]);
    assert!(stage.status().error.contains("operator primary follow"));

    stage.duties.replication.acl.accept(PAUSE_MAX).await.expect("accepted");
    assert_eq!(stage.secrets(), ["one", "two"]);
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_is_no_break_unless_the_primary_datacenter_has_started_empty() {
    for (root, left) in [(0, 0), (1, 2)] {
        let stage = Stage::new(filled());
        stage.start().await;
        stage.primary.change(|data| (data.root, data.is_upgraded) = (root, true));
        sleep(Duration::from_secs(5)).await;

        assert_eq!(stage.secrets().len(), left);
        assert!(stage.consensus.state().global().row().is_some_and(|row| row.has_copied()));
    }
}

/// Returns a leader that has copied two config entries.
async fn with_entries(lacks_connect: bool) -> Stage {
    let entry = |name: &str| ConfigEntryV1 {
        kind: "service-defaults".into(),
        name: name.into(),
        json: SecretV1("{}".into()),
        create_index: LogIndex(1),
        modify_index: LogIndex(1),
    };
    let stage = Stage::new(Primary::default());
    stage.primary.change(|data| {
        data.entries = ["a", "b"].map(entry).map(Arc::new).into();
        data.lacks_connect = lacks_connect;
    });

    stage.start_stream(ObjectStream::Entries).await;
    assert_eq!(stage.entries_after(|_| ()).await, 2);
    stage
}

impl Stage {
    /// Returns the number of config entries a while after a change in the primary datacenter.
    async fn entries_after(&self, change: impl FnOnce(&mut Data)) -> usize {
        self.primary.change(change);
        sleep(2 * PAUSE_MAX).await;
        self.consensus.state().config_entries("default").len()
    }
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_list_of_entries_changes_nothing() {
    let stage = with_entries(false).await;
    assert_eq!(
        stage.entries_after(|data| (data.entries, data.is_filtered) = (vec![], true)).await,
        2
    );
    assert_eq!(stage.entries_after(|data| data.is_filtered = false).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_primary_that_has_all_entries_again_can_delete_them() {
    let stage = with_entries(false).await;
    assert_eq!(stage.entries_after(|data| data.root = 1).await, 2);
    assert_eq!(stage.entries_after(|data| data.entries.clear()).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_primary_without_roots_deletes_nothing_before_its_first_write() {
    let stage = with_entries(true).await;
    for (index, left) in [(1, 2), (30, 0)] {
        assert_eq!(
            stage.entries_after(|data| (data.index, data.entries) = (index, vec![])).await,
            left
        );
    }
}
