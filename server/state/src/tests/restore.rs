//! Tests of restores: a state received in pieces replaces the tables in a single entry.

use bytes::Bytes;
use model::command::{
    AclCommandV1, Command, KvCommandV1, Outcome, RESTORE_CHUNK_BYTES_MAX, Rejection,
    RestoreChunkV1, RestoreCommitV1,
};
use model::row::{ServiceV1, SessionBehavior, Status};
use model::rpc::Op;
use model::{LogIndex, NodeId};
use sha2::{Digest as _, Sha256};

use super::acl_rows::{aid, token};
use super::fixture::{Machine, authority, check, node, put, service, sid};
use crate::snapshot::{SnapshotLoader, dump};
use crate::stage::{STAGE_MS_MAX, frame};
use crate::versions;

const ID: NodeId = NodeId([7; 16]);

/// Splits a state into pieces of this many bytes.
pub(super) fn pieces(machine: &Machine, size: usize) -> Vec<RestoreChunkV1> {
    let all: Vec<u8> =
        dump(&machine.state).flat_map(|block| frame(&block).expect("short")).collect();
    let cut = all.chunks(size).scan(0, |offset, piece| {
        let chunk =
            RestoreChunkV1 { id: ID, offset: *offset, bytes: Bytes::copy_from_slice(piece) };
        *offset += piece.len() as u64;
        Some(chunk)
    });
    cut.collect()
}

pub(super) fn commit(pieces: &[RestoreChunkV1]) -> RestoreCommitV1 {
    let mut sha256 = Sha256::new();
    let mut length = 0;
    for piece in pieces {
        sha256.update(&piece.bytes);
        length += piece.bytes.len() as u64;
    }
    RestoreCommitV1 { id: ID, length, sha256: sha256.finalize().into() }
}

pub(super) fn restore(machine: &mut Machine, from: &Machine) -> Outcome {
    let pieces = pieces(from, 100);
    let commit = commit(&pieces);
    for piece in pieces {
        assert_eq!(machine.run(Command::RestoreChunkV1(piece)), Outcome::Done);
    }
    machine.run(Command::RestoreCommitV1(commit))
}

fn lock(key: &str, session: u8) -> KvCommandV1 {
    KvCommandV1::Acquire(put(key, "me"), sid(session))
}

fn rejected(outcome: Outcome) -> String {
    match outcome {
        Outcome::Rejected(Rejection::Other(text)) => text,
        other => panic!("{other:?}"),
    }
}

/// Returns a state with a catalog, a locked key and a tombstone. Its indexes start at 500.
fn archive() -> Machine {
    let mut machine = Machine { now_ms: 9_000, ..Machine::at(500) };
    machine.with_session(1, SessionBehavior::Release);
    let health = vec![check("n1", "web", Status::Passing, "web1")];
    machine.register(node("n1", 1), vec![service("web1", "web", &[])], health);
    machine.set("kept", "old");
    assert!(machine.kv(lock("held", 1)));
    machine.set("gone", "x");
    assert!(machine.kv(KvCommandV1::Delete("gone".into())));
    machine
}

fn reads() -> Vec<Op> {
    vec![
        Op::KvGet { key: "kept".into() },
        Op::KvGet { key: "newer".into() },
        Op::KvGet { key: "never".into() },
        Op::KvList { prefix: "ke".into() },
        Op::KvList { prefix: "ne".into() },
        Op::KvKeys { prefix: "".into(), separator: "".into() },
        Op::SessionList,
        Op::Nodes { meta: Default::default() },
        Op::Services { meta: Default::default() },
        Op::NodeServices { node: "n1".into() },
        Op::NodeServices { node: "n2".into() },
        Op::HealthService {
            service: "web".into(),
            tags: vec![],
            meta: Default::default(),
            connect: false,
        },
        Op::HealthService {
            service: "db".into(),
            tags: vec![],
            meta: Default::default(),
            connect: false,
        },
        Op::HealthChecks { service: "web".into(), meta: Default::default() },
        Op::HealthState { state: None, meta: Default::default() },
    ]
}

#[test]
fn the_tables_are_swapped_in_one_entry_and_no_index_goes_back() {
    let from = archive();
    // Test one target log that is far behind the archive's log, and one that is far ahead of it.
    for start in [10, 5_000] {
        let mut machine = Machine { now_ms: 1_000, ..Machine::at(start) };
        machine.register(
            node("n2", 2),
            vec![ServiceV1 { node: "n2".into(), ..service("db1", "db", &[]) }],
            vec![],
        );
        machine.set("kept", "new");
        machine.set("newer", "x");
        let before: Vec<u64> = reads().iter().map(|op| machine.index_of(op)).collect();
        let epoch = machine.state.epoch();

        assert_eq!(restore(&mut machine, &from), Outcome::Done);

        assert_eq!(machine.state.epoch(), epoch + 1);
        assert_eq!(machine.state.restoring(), None);
        assert_eq!(machine.row("kept").expect("there").value, "old");
        assert!(machine.row("newer").is_none());
        assert_eq!(machine.row("held").expect("there").session, Some(sid(1)));
        let web = &reads()[11];
        assert_eq!(machine.instances(web), ["n1/web1"]);
        for (op, before) in reads().iter().zip(before) {
            assert_eq!(machine.index_of(op), machine.index, "{op:?} was at {before}");
        }
        // Cluster time does not go back, and no row has an index above that of the last entry.
        assert_eq!(machine.state.cluster_time_ms(), 1_000);
        let row = machine.row("kept").expect("there");
        assert!(row.create_index <= row.modify_index && row.modify_index.0 <= machine.index);

        // The next writes get higher indexes than any that clients have already seen.
        machine.set("kept", "newest");
        assert_eq!(machine.index_of(&reads()[0]), machine.index);
        assert_eq!(machine.index_of(&reads()[1]), machine.index);
        assert!(machine.kv(KvCommandV1::Delete("kept".into())));
        assert_eq!(machine.index_of(&Op::KvList { prefix: "ke".into() }), machine.index);
    }
}

fn with_version(version: u32, index: u64) -> Machine {
    let mut machine = Machine::at(index);
    machine.run(Command::StateVersionV1(version));
    machine
}

#[test]
fn every_read_is_above_the_source_of_a_migration() {
    let migrate = |source| {
        let command = model::history::HistoryCommandV1::ContinueAbove;
        Command::HistoryV1(command(model::history::TopicV1::Kv, LogIndex(source)))
    };
    // The log is behind the source's, or ahead of it.
    for position in [0, 5_000] {
        let mut machine = with_version(versions::MIGRATION_RAISES_READS, position);
        machine.set("kept", "older");
        assert_eq!(machine.run(migrate(4_153)), Outcome::Done);

        let index = machine.state.applied().0;
        assert!(index > 4_153 && reads().iter().all(|op| machine.index_of(op) == index));

        machine.run(migrate(4_200));
        assert!(reads().iter().all(|op| machine.index_of(op) == index), "a repetition");

        let mut loader = SnapshotLoader::new();
        dump(&machine.state).for_each(|block| loader.push(&block).expect("valid"));
        let replica = Machine { state: loader.finish().expect("whole"), ..machine.clone() };
        assert!(reads().iter().all(|op| replica.index_of(op) == index), "after a restart");
    }
}

#[test]
fn indexes_are_kept_and_continue_above_those_of_the_archive() {
    let mut from = archive();
    // The second archive is from a cluster that was itself restored.
    for _ in 0..2 {
        let mut machine = with_version(versions::RESTORE_KEEPS_INDEXES, 0);
        assert_eq!(restore(&mut machine, &from), Outcome::Done);
        assert_eq!(
            (machine.row("kept"), machine.row("held")),
            (from.row("kept"), from.row("held"))
        );
        let index = from.state.applied().0 + 1_000_000_000;
        assert!(reads().iter().all(|op| machine.index_of(op) == index));
        assert_eq!(machine.state.log_position(LogIndex(index)).0, machine.index);

        let mut loader = SnapshotLoader::new();
        dump(&machine.state).for_each(|block| loader.push(&block).expect("valid"));
        let mut replica = Machine { state: loader.finish().expect("whole"), ..machine.clone() };
        for machine in [&mut machine, &mut replica] {
            machine.set("kept", &index.to_string());
            assert_eq!(machine.row("kept").expect("there").modify_index.0, index + 1);
        }
        assert!(dump(&replica.state).eq(dump(&machine.state)));

        from = machine.clone();
        assert_eq!(restore(&mut machine, &from), Outcome::Done);
        assert_eq!(machine.state.index_offset(), from.state.index_offset(), "its own archive");
    }
}

#[test]
fn indexes_are_lowered_by_entries_of_a_lower_state_version() {
    let mut machine = with_version(versions::RESTORE_KEEPS_INDEXES - 1, 0);
    assert_eq!(restore(&mut machine, &archive()), Outcome::Done);
    assert_eq!(machine.row("kept").expect("there").create_index.0, machine.index);
    assert_eq!(machine.state.index_offset(), 0);
}

#[test]
fn an_archive_that_leaves_no_indexes_is_refused() {
    let mut machine = with_version(versions::RESTORE_KEEPS_INDEXES, 0);
    let outcome = restore(&mut machine, &with_version(1, u64::MAX - 1));
    assert_eq!(rejected(outcome), "the index of the archive or the source is too high");
    assert_eq!(machine.state.applied().0, machine.index);
}

#[test]
fn live_nodes_keep_their_services() {
    let on = |node: &str, id: &str| ServiceV1 { node: node.into(), ..service(id, id, &[]) };
    let health = |node: &str, status| check(node, "serfHealth", status, "");
    // Before version 8 of the format, a restore replaces everything. With another id, `n1` is
    // another machine than in the archive, so the archived session cannot belong to it.
    for (version, id, wanted, keeps_session) in [
        (7, 1, &["n1/web1"][..], true),
        (8, 1, &["n1/api", "n4/new"], true),
        (8, 9, &["n1/api", "n4/new"], false),
    ] {
        let mut machine = Machine::at(10);
        machine.run(Command::StateVersionV1(version));
        for (node, status, service) in [
            (node("n1", id), Some(Status::Passing), "api"),
            (node("n2", 2), Some(Status::Critical), "dead"),
            (node("n3", 3), None, "external"),
            (node("n4", 4), Some(Status::Passing), "new"),
        ] {
            let name = node.name.to_string();
            let checks = status.map(|status| health(&name, status)).into_iter().collect();
            machine.register(node, vec![on(&name, service)], checks);
        }
        assert_eq!(restore(&mut machine, &archive()), Outcome::Done);
        let found: Vec<String> = machine.instances(&Op::AllInstances { meta: Default::default() });
        assert_eq!(found, wanted, "{version} {id}");
        let session = machine.state.session("default", sid(1));
        assert_eq!(session.is_some(), keeps_session, "{version} {id}");
        let api = Op::HealthChecks { service: "web".into(), meta: Default::default() };
        assert_eq!(machine.index_of(&api), machine.index);
    }
}

#[test]
fn a_restored_lock_delay_still_has_its_remaining_time() {
    let mut from = archive();
    assert_eq!(from.run(Command::SessionDestroyV1(sid(1))), Outcome::Done);
    assert!(from.row("held").expect("there").session.is_none());
    let mut machine = Machine { now_ms: 1_000_000, ..Machine::at(10) };
    assert_eq!(restore(&mut machine, &from), Outcome::Done);
    machine.with_session(2, SessionBehavior::Release);
    assert!(!machine.kv(lock("held", 2)), "its delay of 15 s is not over");
    machine.now_ms += 14_999;
    assert!(!machine.kv(lock("held", 2)));
    machine.now_ms += 1;
    assert!(machine.kv(lock("held", 2)));
}

#[test]
fn restores_need_all_pieces_in_order_and_run_one_at_a_time() {
    let from = archive();
    let pieces = pieces(&from, 100);
    let mut machine = Machine::at(10);
    machine.set("kept", "new");
    let mut chunk = |chunk: &RestoreChunkV1| machine.run(Command::RestoreChunkV1(chunk.clone()));
    assert!(rejected(chunk(&pieces[1])).contains("not under way"));
    assert_eq!(chunk(&pieces[0]), Outcome::Done);
    assert!(rejected(chunk(&pieces[0])).contains("at byte 0 came where 100 is next"));
    assert!(rejected(chunk(&pieces[2])).contains("at byte 200 came where 100 is next"));
    let other = RestoreChunkV1 { id: NodeId([8; 16]), ..pieces[0].clone() };
    assert!(rejected(chunk(&other)).contains("another restore is under way"));
    let empty = RestoreChunkV1 { bytes: Bytes::new(), ..pieces[1].clone() };
    assert!(rejected(chunk(&empty)).contains("empty"));
    let long =
        RestoreChunkV1 { bytes: vec![0; RESTORE_CHUNK_BYTES_MAX + 1].into(), ..pieces[1].clone() };
    assert!(rejected(chunk(&long)).contains("too long"));

    // These commits are rejected: the first comes too early, the second has a wrong checksum, and
    // the third has another id. The first two also end the restore.
    let whole = commit(&pieces);
    let refused = |machine: &mut Machine, commit: RestoreCommitV1| {
        let epoch = machine.state.epoch();
        let text = rejected(machine.run(Command::RestoreCommitV1(commit)));
        assert_eq!(machine.state.epoch(), epoch);
        assert_eq!(machine.row("kept").expect("there").value, "new");
        text
    };
    let stranger = RestoreCommitV1 { id: NodeId([8; 16]), ..whole.clone() };
    assert!(refused(&mut machine, stranger).contains("not under way"));
    assert_eq!(machine.state.restoring(), Some(ID));
    assert!(refused(&mut machine, whole.clone()).contains("bytes of the restore came"));
    assert_eq!(machine.state.restoring(), None);
    for piece in &pieces {
        assert_eq!(machine.run(Command::RestoreChunkV1(piece.clone())), Outcome::Done);
    }
    let wrong = RestoreCommitV1 { sha256: [0; 32], ..whole };
    assert!(refused(&mut machine, wrong).contains("checksum"));
    // The bytes match their checksum, but they do not encode a state.
    let garbage = [RestoreChunkV1 { id: ID, offset: 0, bytes: Bytes::from_static(b"\x05\0\0\0x") }];
    assert_eq!(machine.run(Command::RestoreChunkV1(garbage[0].clone())), Outcome::Done);
    assert!(refused(&mut machine, commit(&garbage)).contains("within a block"));
    // A restore ends when it is aborted, or after ten minutes without a piece.
    assert_eq!(machine.run(Command::RestoreChunkV1(pieces[0].clone())), Outcome::Done);
    assert_eq!(machine.run(Command::RestoreAbortV1(NodeId([8; 16]))), Outcome::Done);
    assert_eq!(machine.state.restoring(), Some(ID));
    assert_eq!(machine.run(Command::RestoreAbortV1(ID)), Outcome::Done);
    assert_eq!(machine.state.restoring(), None);
    assert_eq!(machine.run(Command::RestoreChunkV1(pieces[0].clone())), Outcome::Done);
    machine.now_ms += STAGE_MS_MAX - 1;
    machine.set("tick", "1");
    assert_eq!(machine.state.restoring(), Some(ID));
    machine.now_ms += 1;
    machine.set("tick", "2");
    assert_eq!(machine.state.restoring(), None);
}

#[test]
fn a_restore_in_progress_is_part_of_snapshots_and_of_the_hash() {
    let pieces = pieces(&archive(), 100);
    let mut machine = Machine::at(10);
    machine.set("kept", "new");
    for piece in &pieces[..pieces.len() - 1] {
        assert_eq!(machine.run(Command::RestoreChunkV1(piece.clone())), Outcome::Done);
    }
    let mut copy = reloaded(&machine);
    let (last, other) = (pieces[pieces.len() - 1].clone(), pieces[1].bytes.clone());
    let commit = commit(&pieces);
    for machine in [&mut machine, &mut copy] {
        assert_eq!(machine.run(Command::RestoreChunkV1(last.clone())), Outcome::Done);
        assert_eq!(machine.run(Command::RestoreCommitV1(commit.clone())), Outcome::Done);
    }
    assert_eq!(machine.state.hash(), copy.state.hash());
    let bytes = |machine: &Machine| dump(&machine.state).collect::<Vec<_>>();
    assert_eq!(bytes(&machine), bytes(&copy));
    // Different pieces of equal length give different hashes even before the commit.
    let hash_with = |bytes: Bytes| {
        let mut machine = Machine::at(10);
        let chunk = RestoreChunkV1 { id: ID, offset: 0, bytes };
        assert_eq!(machine.run(Command::RestoreChunkV1(chunk)), Outcome::Done);
        machine.state.hash()
    };
    assert_ne!(hash_with(pieces[0].bytes.clone()), hash_with(other));
    assert_eq!(LogIndex(machine.index), machine.state.applied());
}

fn reloaded(machine: &Machine) -> Machine {
    let mut loader = SnapshotLoader::new();
    dump(&machine.state).for_each(|block| loader.push(&block).expect("whole"));
    Machine { state: loader.finish().expect("whole"), ..machine.clone() }
}

#[test]
fn pieces_are_loaded_as_they_arrive_and_a_restart_at_any_of_them_changes_nothing() {
    let pieces = pieces(&archive(), 50);
    let run = |restart_at: usize| {
        let mut machine = with_version(versions::RESTORE_KEEPS_INDEXES, 0);
        for (count, piece) in (1..).zip(&pieces) {
            assert_eq!(machine.run(Command::RestoreChunkV1(piece.clone())), Outcome::Done);
            assert_eq!(machine.state.stage.as_ref().expect("staged").loaded_pieces(), count);
            if count == restart_at {
                machine = reloaded(&machine);
            }
        }

        assert_eq!(machine.run(Command::RestoreCommitV1(commit(&pieces))), Outcome::Done);
        dump(&machine.state).collect::<Vec<_>>()
    };

    let without_restart = run(0);
    (1..=pieces.len()).for_each(|restart_at| assert_eq!(run(restart_at), without_restart));
}

#[test]
fn only_the_last_entry_reports_damaged_pieces() {
    let whole: Vec<u8> = pieces(&archive(), 100).into_iter().flat_map(|it| it.bytes).collect();
    for (bytes, error) in [
        (whole[..whole.len() - 1].to_vec(), "the restore ends within a block"),
        ([&whole[..], &[1, 0]].concat(), "the restore ends within a block"),
        ([&[255; 4], &whole[..]].concat(), "a block of 4294967295 bytes in the restore"),
        ([&[0; 4], &whole[..]].concat(), "block 0 of the snapshot is not readable"),
    ] {
        let mut machine = with_version(versions::RESTORE_KEEPS_INDEXES, 0);
        let piece = RestoreChunkV1 { id: ID, offset: 0, bytes: bytes.into() };
        let commit = commit(std::slice::from_ref(&piece));

        assert_eq!(machine.run(Command::RestoreChunkV1(piece)), Outcome::Done);
        assert_eq!(rejected(machine.run(Command::RestoreCommitV1(commit))), error);
    }
}

#[test]
fn a_restore_brings_its_certificate_authority_and_an_older_archive_leaves_ours() {
    let seed = |n| Command::ConnectCaSeedV1(Box::new(authority(n)));
    let id = |machine: &Machine| {
        let ca = machine.state.connect().expect("an authority");
        (ca.cluster_id.to_string(), ca.modify_index)
    };
    let mut machine = Machine::at(10);
    machine.run(seed(1));
    assert_eq!(restore(&mut machine, &archive()), Outcome::Done);
    assert_eq!(id(&machine), ("c1".to_owned(), LogIndex(machine.index)));
    let mut other = archive();
    other.run(seed(2));
    assert_eq!(restore(&mut machine, &other), Outcome::Done);
    assert_eq!(id(&machine), ("c2".to_owned(), LogIndex(machine.index)));
}

#[test]
fn a_restore_replaces_the_tokens_and_keeps_our_bootstrap_index_if_the_archive_has_none() {
    let bootstrap = |id| {
        let token = Box::new(token(id, &format!("s{id}")));
        Command::AclV1(AclCommandV1::Bootstrap { token, reset: LogIndex::ZERO })
    };
    let mut machine = Machine::at(10);
    assert_eq!(machine.run(bootstrap(1)), Outcome::Done); // log index 11
    assert_eq!(restore(&mut machine, &archive()), Outcome::Done);
    let acl = machine.state.acl();
    assert_eq!((acl.tokens().len(), acl.bootstrap_index()), (0, LogIndex(11)));
    assert_eq!(acl.index().0, machine.index);
    let mut other = archive();
    assert_eq!(other.run(bootstrap(2)), Outcome::Done);
    assert!(other.index > machine.index + 100, "the index in the archive is too high for us");
    assert_eq!(restore(&mut machine, &other), Outcome::Done);
    let acl = machine.state.acl();
    assert_eq!(acl.token_by_secret("s2").map(|row| row.accessor), Some(aid(2)));
    assert_eq!(acl.bootstrap_index().0, machine.index);
}
