//! Tests of znodes and of ZooKeeper's sessions.

use model::client_lease::ClientLeaseCommandV1;
use model::command::{Command, Outcome};
use model::history::{ChangesRead, HistoryOp, RowChange, TopicV1};
use model::row::{LeaseKeyV1, ZnodeKindV1, ZnodeStatV1};
use model::rpc::Body;
use model::znode::{
    SessionErrorV1, SessionTicketV1, StepFailureV1, ZnodeAclV1, ZnodeCallerV1, ZnodeCommandV1,
    ZnodeCreateV1, ZnodeErrorV1, ZnodeOutcomeV1, ZnodeResultV1, ZnodeStepV1, permission,
};
use model::{LogIndex, Name};
use proptest::prelude::*;

use super::fixture::{Machine, NS, bytes};
use super::restore::restore;
use crate::snapshot::{SnapshotLoader, dump};
use crate::{State, ZnodeRow, query_revisions};

const EPHEMERAL: ZnodeKindV1 = ZnodeKindV1::Ephemeral(0);
const PASSWORD: [u8; 32] = [7; 32];

type WriteResult = Result<Vec<ZnodeResultV1>, StepFailureV1>;

fn new(path: &str, kind: ZnodeKindV1) -> ZnodeCreateV1 {
    let (data, acl) = (Some(bytes("x")), ZnodeAclV1::default());
    ZnodeCreateV1 { path: path.into(), data, acl, kind, is_sequential: false }
}

fn create(path: &str, kind: ZnodeKindV1) -> ZnodeStepV1 {
    ZnodeStepV1::Create(new(path, kind))
}

fn plain(path: &str) -> ZnodeStepV1 {
    create(path, ZnodeKindV1::Persistent)
}

fn sequential(path: &str) -> ZnodeStepV1 {
    ZnodeStepV1::Create(ZnodeCreateV1 { is_sequential: true, ..new(path, EPHEMERAL) })
}

fn set(path: &str, data: &str, version: i32) -> ZnodeStepV1 {
    ZnodeStepV1::SetData { path: path.into(), data: Some(bytes(data)), version }
}

fn delete(path: &str, version: i32) -> ZnodeStepV1 {
    ZnodeStepV1::Delete { path: path.into(), version }
}

fn set_acl(path: &str, permissions: i32) -> ZnodeStepV1 {
    let acl = ZnodeAclV1::parse(&[(permissions, "world", "anyone")], &ZnodeCallerV1::default());
    ZnodeStepV1::SetAcl { path: path.into(), acl: acl.expect("valid"), version: -1 }
}

impl Machine {
    fn run_znodes(&mut self, command: ZnodeCommandV1) -> Option<ZnodeOutcomeV1> {
        match self.run(Command::ZnodeV1(Box::new(command))) {
            Outcome::Znode(outcome) => Some(*outcome),
            _ => None,
        }
    }

    fn open_session(&mut self) -> SessionTicketV1 {
        let open = ZnodeCommandV1::Open { timeout_ms: 4_000, password_hash: PASSWORD, owner: None };
        match self.run_znodes(open) {
            Some(ZnodeOutcomeV1::Attached(ticket)) => ticket,
            other => panic!("{other:?}"),
        }
    }

    fn write_numbered(
        &mut self,
        session: SessionTicketV1,
        number: u64,
        steps: Vec<ZnodeStepV1>,
    ) -> Result<WriteResult, SessionErrorV1> {
        let caller = ZnodeCallerV1::default();
        match self.run_znodes(ZnodeCommandV1::Write { session, number, caller, steps }) {
            Some(ZnodeOutcomeV1::Written(outcome)) => {
                assert_eq!(outcome.revision, self.state.znode_revision(NS));
                Ok(outcome.results)
            }
            Some(ZnodeOutcomeV1::Lost(loss)) => Err(loss),
            other => panic!("{other:?}"),
        }
    }

    fn multi(&mut self, session: SessionTicketV1, steps: Vec<ZnodeStepV1>) -> WriteResult {
        let number = self.state.znodes(NS).session(session.id).expect("open").next_write;
        self.write_numbered(session, number, steps).expect("in order")
    }

    fn step(&mut self, session: SessionTicketV1, step: ZnodeStepV1) -> Option<ZnodeErrorV1> {
        self.multi(session, vec![step]).err().map(|failure| failure.error)
    }

    fn stat(&self, path: &str) -> ZnodeStatV1 {
        self.state.znodes(NS).get(path).expect(path).stat()
    }

    fn children(&self, path: &str) -> String {
        let names: Vec<Name> =
            self.state.znodes(NS).children(path, "").map(ZnodeRow::name).collect();
        names.join(" ")
    }
}

/// Returns the events after an index, each as its number and path.
fn events(state: &State, after: u64) -> Vec<String> {
    let read = HistoryOp::Changes(ChangesRead::new(TopicV1::Znodes, Some(LogIndex(after))));
    let found = query_revisions(state, NS, &read.into()).expect("kept").expect("a read");
    let Body::Changes(batch) = found.body else { panic!("changes") };
    let changes = batch.entries.iter().flat_map(|entry| &entry.changes);
    let shown = changes.map(|change| match change {
        RowChange::Znode(event) => format!("{} {}", event.kind as u8, event.path),
        other => panic!("{other:?}"),
    });
    shown.collect()
}

#[test]
fn steps_fail_in_the_order_of_zookeeper() {
    use ZnodeErrorV1::*;
    let mut machine = Machine::at(1);
    let session = machine.open_session();
    for (step, wanted) in [
        (plain("/a"), None),
        (plain("/a"), Some(NodeExists)),
        (plain("/"), Some(NodeExists)),
        (plain("/no/x"), Some(NoNode)),
        (create("/a/e", EPHEMERAL), None),
        (plain("/a/e/x"), Some(NoChildrenForEphemerals)),
        (set("/a", "y", 1), Some(BadVersion)),
        (set("/a", "y", 0), None),
        (set("/zookeeper/config", "server.1=x", -1), Some(NoAuth)),
        (delete("/a", 0), Some(BadVersion)),
        (delete("/a", 1), Some(NotEmpty)),
        (delete("/b", -1), Some(NoNode)),
        (delete("/zookeeper/quota", -1), Some(BadArguments)),
        (set_acl("/a", permission::READ), None),
        (set("/a", "z", 7), Some(NoAuth)),
        (plain("/a/e"), Some(NoAuth)),
        (delete("/a/none", -1), Some(NoAuth)),
        (set_acl("/a", permission::ALL), Some(NoAuth)),
        (ZnodeStepV1::Check { path: "/a".into(), version: 1 }, None),
    ] {
        assert_eq!(machine.step(session, step.clone()), wanted, "{step:?}");
    }
    let stat = machine.stat("/a");
    assert_eq!((stat.version, stat.acl_version, stat.children_version()), (1, 1, 1));
    assert_eq!([stat.create_index.0, stat.children_index.0, stat.modify_index.0], [3, 7, 10]);
    assert_eq!(machine.stat("/a/e").kind, ZnodeKindV1::Ephemeral(session.id));
    assert_eq!(events(&machine.state, 2), ["1 /a", "4 /", "1 /a/e", "4 /a", "3 /a"]);
}

#[test]
fn sequential_names_count_all_creations_and_children_are_not_mixed_with_other_znodes() {
    let mut machine = Machine::at(1);
    let session = machine.open_session();
    let steps = vec![
        plain("/q"),
        plain("/q-"),
        plain("/q-/z"),
        sequential("/q/n-"),
        delete("/q/n-0000000000", -1),
        plain("/q/p"),
        plain("/q/p/deep"),
        sequential("/q/"),
    ];
    let results = machine.multi(session, steps).expect("applied");
    assert!(matches!(&results[7], ZnodeResultV1::Created(path, _) if &**path == "/q/0000000002"));
    assert_eq!([machine.children("/q"), machine.children("/")], ["0000000002 p", "q q- zookeeper"]);
    assert_eq!(machine.stat("/q").children_version(), 4);
    let tree = machine.state.znodes(NS);
    assert_eq!(["/q", "/"].map(|path| tree.descendants(path).count()), [3, 9]);
    assert_eq!(tree.children("/", "q").count(), 2);
}

#[test]
fn a_failed_multi_changes_nothing_but_uses_up_its_number() {
    let mut machine = Machine::at(1);
    let session = machine.open_session();
    let before = machine.state.znodes(NS).totals();
    let steps = vec![plain("/a"), sequential("/a/"), set("/a", "y", 3), plain("/b")];
    let failure = StepFailureV1 { position: 2, error: ZnodeErrorV1::BadVersion };
    assert_eq!(machine.write_numbered(session, 0, steps), Ok(Err(failure)));
    assert_eq!((machine.state.znodes(NS).totals(), machine.changes.len()), (before, 0));
    assert_eq!(machine.state.znode_revision(NS), LogIndex(1));
    assert_eq!(machine.write_numbered(session, 1, Vec::new()), Ok(Ok(Vec::new())));
}

#[test]
fn only_the_next_write_of_the_last_connection_is_applied() {
    let mut machine = Machine::at(1);
    let old = machine.open_session();
    let write = |machine: &mut Machine, session, number| {
        machine.write_numbered(session, number, vec![sequential("/")]).err()
    };
    assert_eq!(write(&mut machine, old, 1), Some(SessionErrorV1::OutOfOrder));
    assert_eq!(write(&mut machine, old, 0), None);
    assert_eq!(write(&mut machine, old, 0), Some(SessionErrorV1::OutOfOrder));

    let attach = |password_hash| ZnodeCommandV1::Attach {
        id: old.id,
        timeout_ms: 9_000,
        password_hash,
        owner: None,
    };
    let lost = |loss| Some(ZnodeOutcomeV1::Lost(loss));
    assert_eq!(machine.run_znodes(attach([0; 32])), lost(SessionErrorV1::Expired));
    let new = SessionTicketV1 { generation: old.generation + 1, ..old };
    assert_eq!(machine.run_znodes(attach(PASSWORD)), Some(ZnodeOutcomeV1::Attached(new)));
    assert_eq!(write(&mut machine, old, 1), Some(SessionErrorV1::Moved));
    assert_eq!(machine.run_znodes(ZnodeCommandV1::Close(old)), lost(SessionErrorV1::Moved));
    assert_eq!(write(&mut machine, new, 0), None);

    // The timer that ran out before the session was attached does not end it.
    let key = LeaseKeyV1::zookeeper(old.id);
    let expire =
        |index| Command::ClientLeaseV1(ClientLeaseCommandV1::Expire(vec![(key, index)]).into());
    machine.run(expire(LogIndex(2)));
    assert_eq!(machine.children("/"), "0000000000 0000000001 zookeeper");
    let lease = machine.state.clients(NS).leases().get(key).cloned().expect("it exists");
    assert_eq!(lease.ttl_ms, 9_000);
    let before = machine.index;
    machine.run(expire(lease.modify_index));
    assert_eq!(events(&machine.state, before), ["2 /0000000000", "4 /", "2 /0000000001", "4 /"]);
    assert_eq!(write(&mut machine, new, 1), Some(SessionErrorV1::Expired));
}

#[test]
fn only_unchanged_containers_and_znodes_with_a_ttl_are_reaped() {
    let mut machine = Machine { now_ms: 100, ..Machine::at(1) };
    let session = machine.open_session();
    let containers = ["/unused", "/emptied", "/full"].map(|it| create(it, ZnodeKindV1::Container));
    let timed = ["/old", "/renewed"].map(|path| create(path, ZnodeKindV1::Ttl(50)));
    let children = [plain("/emptied/x"), delete("/emptied/x", -1), plain("/full/x")];
    machine.multi(session, [&containers[..], &timed[..], &children[..]].concat()).expect("applied");
    let due: Vec<_> = machine.state.znodes(NS).disposable().cloned().collect();
    assert_eq!(due, [(0, "/emptied".into()), (150, "/old".into()), (150, "/renewed".into())]);

    let seen = LogIndex(machine.index);
    machine.step(session, set("/renewed", "y", -1));
    let all = ["/unused", "/emptied", "/full", "/full/x", "/old", "/renewed", "/none"];
    machine.run_znodes(ZnodeCommandV1::Reap(all.map(|path| (Name::from(path), seen)).into()));
    assert_eq!(machine.children("/"), "full renewed unused zookeeper");
}

#[test]
fn a_full_namespace_only_accepts_writes_that_add_nothing() {
    let mut machine = Machine::at(1);
    let session = machine.open_session();
    machine.step(session, plain("/a"));
    machine.step(session, plain("/filler"));
    machine.step(session, set("/filler", "", -1));
    let room = (4 << 20) - machine.state.znodes(NS).totals().bytes as usize;
    assert_eq!(machine.step(session, set("/filler", &"x".repeat(room - 1), -1)), None);
    let steps =
        [plain("/b"), set("/a", "xyz", -1), set("/a", "xy", -1), delete("/a", -1), plain("/b")];
    let full = Some(ZnodeErrorV1::QuotaExceeded);
    assert_eq!(steps.map(|step| machine.step(session, step)), [full, full, None, None, None]);
}

#[test]
fn a_restore_keeps_persistent_znodes_and_ends_all_sessions() {
    let mut machine = Machine::at(1);
    let old = machine.open_session();
    machine.multi(old, vec![plain("/a"), create("/a/lock", EPHEMERAL)]).expect("applied");
    let archive = machine.clone();
    let new = machine.open_session();
    machine.step(new, plain("/later"));
    assert_eq!(restore(&mut machine, &archive), Outcome::Done);
    assert_eq!([machine.children("/"), machine.children("/a")], ["a zookeeper", ""]);
    for session in [old, new] {
        assert_eq!(machine.write_numbered(session, 1, Vec::new()), Err(SessionErrorV1::Expired));
    }
}

/// Returns a step on one of a few paths. Some data is too large to be stored in its row.
fn any_step([what, a, b]: [u8; 3]) -> ZnodeStepV1 {
    let path = ["/a", "/a/b", "/a/b/c", "/a/c", "/ab", "/"][usize::from(a % 6)];
    let kinds = [ZnodeKindV1::Persistent, EPHEMERAL, ZnodeKindV1::Container, ZnodeKindV1::Ttl(9)];
    match what % 8 {
        0..=2 => create(path, kinds[usize::from(b % 4)]),
        3 => sequential(path),
        4 => set(path, &"y".repeat(usize::from(b) * 8), -1),
        5 => set_acl(path, permission::ALL + 32 * i32::from(b % 3)),
        _ => delete(path, -1),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// `State::verify` checks the indexes of the tree after each command.
    #[test]
    fn a_replica_from_a_snapshot_continues_like_the_original(
        writes in prop::collection::vec(prop::collection::vec(any::<[u8; 3]>(), 0..4), 2..40),
    ) {
        let mut machine = Machine::at(1);
        let mut session = machine.open_session();
        let mut replica = machine.clone();
        for (at, write) in writes.iter().enumerate() {
            if at == writes.len() / 2 {
                let mut loader = SnapshotLoader::new();
                dump(&machine.state).for_each(|block| loader.push(&block).expect("valid"));
                replica.state = loader.finish().expect("complete");
            }
            let steps: Vec<_> = write.iter().copied().map(any_step).collect();
            prop_assert_eq!(machine.multi(session, steps.clone()), replica.multi(session, steps));
            if write.is_empty() {
                let closed = ZnodeCommandV1::Close(session);
                for one in [&mut machine, &mut replica] {
                    one.run_znodes(closed.clone());
                    prop_assert_eq!(one.state.znodes(NS).totals().ephemerals, 0);
                    session = one.open_session();
                }
            }
        }
        prop_assert_eq!(machine.state.hash(), replica.state.hash());
        prop_assert_eq!(events(&machine.state, 1), events(&replica.state, 1));
        prop_assert!(dump(&machine.state).eq(dump(&replica.state)));
    }
}
