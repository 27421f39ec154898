//! Tests that a deleted team comes back, and what agents learn about its namespace.

use model::acl::HomePolicy;
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, NamespaceCommandV1};
use model::namespace::{NamespaceLife, NamespaceState};
use model::primary::PrimaryCommandV1;
use model::row::{AclTokenV1, AclUserV1, PeriodId, SecretV1, Status};
use model::rpc::Op;
use model::undo::{EffectV1, UndoCommandV1, UndoEventV1, UndoReportV1};
use model::{DEFAULT_NAMESPACE, LogIndex};

use super::TEAM;
use crate::tests::acl_rows::{aid, method, policy, role, token};
use crate::tests::fixture::{Machine, check, node};
use crate::tests::removed_services::by_agent;
use crate::{State, versions};

type UndoFile = (UndoEventV1, State);

const ALL: [&str; 2] = ["of ann", "of the program"];

fn token_row(token: AclTokenV1) -> AclRowV1 {
    AclRowV1::Token(Box::new(token))
}

fn user(id: u8, name: &str, secret: &str) -> Vec<AclRowV1> {
    let user = AclUserV1 {
        accessor: aid(id),
        name: name.into(),
        password_hash: SecretV1("hash".into()),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    vec![AclRowV1::User(Box::new(user)), token_row(token(id, secret))]
}

fn effects(report: &UndoReportV1) -> Vec<EffectV1> {
    let mut effects: Vec<_> = report.skipped.iter().map(|item| item.effect).collect();
    effects.dedup();
    effects
}

impl Machine {
    /// A team with a role, a policy, the user `ann` and the token of a program.
    fn with_team() -> Self {
        let mut machine = Self::with_undo();
        machine.create_team(Vec::new());
        machine.put_rows(user(3, "ann", "of ann"));
        machine.put_rows(vec![
            AclRowV1::Policy(Box::new(policy(1, &HomePolicy { namespace: TEAM }.name()))),
            AclRowV1::Role(Box::new(role(2, "team-app", &[1]))),
            token_row(token(4, "of the program")),
        ]);
        machine
    }

    fn put_rows(&mut self, rows: Vec<AclRowV1>) {
        let outcome = self.run(Command::AclV1(AclCommandV1::Put(rows, AclPutModeV1::Create)));
        assert_eq!(outcome, model::command::Outcome::Done);
    }

    fn revoke(&mut self, id: u8) {
        self.run(Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::Token(aid(id))])));
    }

    fn delete_whole_team(&mut self) -> UndoFile {
        let mut keys = vec![AclKeyV1::Policy(aid(1)), AclKeyV1::Role(aid(2))];
        keys.extend((3..9).map(|id| AclKeyV1::Token(aid(id))));
        assert!(self.namespace(NamespaceCommandV1::DeleteTeam(TEAM.into(), keys)));
        self.last_file()
    }

    fn secrets(&self) -> Vec<String> {
        self.state.acl().tokens().iter().map(|token| token.secret.0.to_string()).collect()
    }

    fn life(&self) -> NamespaceLife {
        let read = Op::NamespaceLives { node: "n1".into(), names: vec![TEAM.into()] };
        Vec::<NamespaceLife>::try_from(self.ask(&read).body).expect("lives").remove(0)
    }
}

#[test]
fn a_team_returns_once_and_as_new_objects() {
    let mut machine = Machine::with_team();
    let file = machine.delete_whole_team();
    assert_eq!(file.0.deleted_acl_objects(), 4);
    assert!(machine.secrets().is_empty() && !machine.state.has_namespace(TEAM));
    machine.reload();

    let report = machine.undo_with_file(file.clone());
    let names: Vec<_> = report.changed.iter().map(|it| String::from_utf8_lossy(&it.name)).collect();
    assert_eq!(names, [TEAM, "team-app", "ann", &*aid(4).to_string(), "team-home"]);
    assert_eq!(machine.secrets(), ALL);
    let ann = machine.state.acl().user_named("ann").expect("the user");
    assert_eq!(ann.create_index, machine.state.applied());

    // Also if none of its names is in the way any more.
    let keys = vec![AclKeyV1::Policy(aid(1)), AclKeyV1::Role(aid(2))];
    machine.run(Command::AclV1(AclCommandV1::Delete(keys)));
    machine.revoke(3);
    machine.revoke(4);
    machine.reload();
    assert_eq!(effects(&machine.undo_with_file(file)), [EffectV1::ChangedSince]);
    assert!(machine.secrets().is_empty());
}

#[test]
fn a_token_that_was_revoked_before_a_later_deletion_stays_away() {
    let mut machine = Machine::with_team();
    let snapshot = Machine { state: machine.state.for_archive(), ..Machine::default() };
    let first = machine.delete_whole_team();
    crate::tests::restore::restore(&mut machine, &snapshot);
    machine.revoke(4);
    let second = machine.delete_whole_team();

    assert_eq!(effects(&machine.undo_with_file(first)), [EffectV1::ChangedSince]);
    machine.undo_with_file(second);
    assert_eq!(machine.secrets(), ["of ann"]);
}

#[test]
fn all_objects_stay_away_while_the_namespace_or_a_name_is_taken() {
    let mut machine = Machine::with_team();
    let file = machine.delete_whole_team();

    machine.create_team(Vec::new());
    let report = machine.undo_with_file(file.clone());
    assert_eq!((effects(&report), report.skipped.len()), (vec![EffectV1::NameTaken], 4));
    machine.delete_team();

    machine.put_rows(user(9, "Ann", "of another"));
    assert_eq!(effects(&machine.undo_with_file(file.clone())), [EffectV1::NameTaken]);
    assert_eq!(machine.secrets(), ["of another"]);

    machine.revoke(9);
    machine.undo_with_file(file);
    assert_eq!(machine.secrets(), ALL);
}

#[test]
fn sign_ins_and_expired_tokens_never_return() {
    let mut machine = Machine::with_team();
    let login =
        |id, name: &str| token_row(AclTokenV1 { auth_method: name.into(), ..token(id, name) });
    let people = model::row::AclAuthMethodV1 { kind: "oidc".into(), ..method("people", "local") };
    let methods = [method("pods", "local"), method("gone", "local"), people];
    machine.put_rows(methods.map(|it| AclRowV1::AuthMethod(Box::new(it))).into());
    machine.put_rows(vec![
        token_row(AclTokenV1 { expires_ms: machine.now_ms + 10, ..token(5, "expires") }),
        login(6, "pods"),
        login(7, "gone"),
        login(8, "people"),
    ]);
    let file = machine.delete_whole_team();

    machine.run(Command::AclV1(AclCommandV1::Delete(vec![AclKeyV1::AuthMethod("gone".into())])));
    machine.now_ms += 10;
    let report = machine.undo_with_file(file);
    assert_eq!((effects(&report), report.skipped.len()), (vec![EffectV1::Ended], 3));
    assert_eq!(machine.secrets(), ["of ann", "of the program", "pods"]);
}

#[test]
fn objects_that_have_outlived_their_namespace_return_before_or_after_it() {
    for is_first in [true, false] {
        let mut machine = Machine::with_team();
        machine.delete_team();
        let mut files = [machine.last_file(), machine.delete_whole_team()];
        if is_first {
            files.reverse();
        }

        files.into_iter().for_each(|file| assert_eq!(machine.undo_with_file(file).skipped, []));
        assert!(machine.state.has_namespace(TEAM) && machine.secrets() == ALL);
    }
}

#[test]
fn a_former_primary_datacenter_brings_back_only_local_tokens() {
    let mut machine = Machine::with_team();
    machine.put_rows(vec![token_row(AclTokenV1 { local: true, ..token(5, "local") })]);
    let file = machine.delete_whole_team();

    let after = machine.state.applied();
    machine.run(PrimaryCommandV1::Turn { id: PeriodId(1), is_primary: false, after }.into());
    assert_eq!(effects(&machine.undo_with_file(file)), [EffectV1::NotPrimary]);
    assert_eq!(machine.secrets(), ["local"]);
}

#[test]
fn agents_can_tell_a_returned_namespace_from_a_new_one() {
    let mut machine = Machine::with_team();
    let file = machine.delete_whole_team();
    let NamespaceState::Deleted(Some(deletion)) = machine.life().state else { panic!("undoable") };
    let is_back = |machine: &Machine| matches!(machine.life().state, NamespaceState::Present { created, .. } if created == deletion.created);

    machine.create_team(Vec::new());
    assert!(!is_back(&machine) && machine.life().undoable == [deletion]);
    let of_other_team = UndoEventV1 { index: machine.state.applied(), ..file.0.clone() };
    assert!(machine.state.is_of_present_namespace(&of_other_team));
    machine.delete_team();

    machine.undo_with_file(file);
    assert!(is_back(&machine) && !machine.state.is_of_present_namespace(&of_other_team));

    machine.delete_team();
    machine.undo(DEFAULT_NAMESPACE, UndoCommandV1::Erase);
    assert_eq!(
        (machine.life().state, machine.life().undoable),
        (NamespaceState::Deleted(None), vec![])
    );
}

#[test]
fn the_report_counts_a_service_without_checks_only_within_an_hour() {
    let current = versions::WHOLE_NAMESPACES;
    for (version, minutes, returns) in
        [(current, 60, true), (current, 61, false), (versions::UNDO, 0, false)]
    {
        let mut machine = Machine::default();
        machine.run(Command::StateVersionV1(version));
        machine.register(
            node("n1", 1),
            vec![],
            vec![check("n1", "serfHealth", Status::Passing, "")],
        );
        machine.create_team(vec![by_agent("n1", 1, "cart")]);
        machine.delete_team();
        let file = machine.last_file();

        machine.now_ms += minutes * 60_000;
        let report = machine.undo_with_file(file);
        assert_eq!(effects(&report), if returns { vec![] } else { vec![EffectV1::OfAgent] });
    }
}
