//! Tests of the copies that namespaces have of agents' nodes.

use model::catalog::compare::same_node;
use model::catalog::node_copy::{self, NamespacePresence, NodeCopies};
use model::command::{Command, DeregisterV1, KvCommandV1, NamespaceCommandV1, Outcome};
use model::row::{CheckV1, NodeV1, Status};
use model::rpc::Op;
use model::txn::{CatalogVerbV1, TxnOpV1};
use proptest::prelude::*;

use super::fixture::{Machine, NS, check, node, put, register, session, sid};
use super::namespaces::settings;
use super::random::command;
use super::removed_services::{by_agent, gone_at_agent};
use super::restore::restore;
use crate::versions;

const SHOP: &str = "shop";

/// A state in which the nodes n1 and n2 have agents.
fn machine() -> Machine {
    let mut machine = Machine::with_namespaces(&[SHOP, "mail"]);
    machine.run(Command::StateVersionV1(versions::NODE_COPIES));
    for (name, id) in [("n1", 1), ("n2", 2)] {
        machine.register(
            node(name, id),
            vec![],
            vec![check(name, "serfHealth", Status::Passing, "")],
        );
    }
    machine
}

fn with_service() -> Machine {
    let mut machine = machine();
    assert_eq!(machine.apply_in(SHOP, by_agent("n1", 1, "cart")), Outcome::Done);
    machine
}

fn health(status: Status) -> CheckV1 {
    check("n1", "serfHealth", status, "")
}

fn copies(machine: &Machine) -> NodeCopies {
    let read = Op::NodeCopies { node: "N1".into(), rows_of: Some(SHOP.into()) };
    machine.ask(&read).body.try_into().expect("copies")
}

fn is_refused(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Rejected(_) | Outcome::Txn(Err(_)))
}

#[test]
fn a_copy_lasts_as_long_as_a_service_or_session_needs_it() {
    let mut machine = with_service();
    machine.apply_in(SHOP, Command::SessionCreateV1(session(1, "n1", &["serfHealth"])));
    assert_eq!(copies(&machine).namespaces, [SHOP.into()]);

    machine.apply_in(SHOP, gone_at_agent("n1", 1, "cart"));
    assert!(machine.state.node(SHOP, "n1").is_some() && copies(&machine).namespaces.is_empty());
    machine.apply_in(SHOP, Command::SessionDestroyV1(sid(1)));
    assert!(machine.state.node(SHOP, "n1").is_none());

    let refused = machine.apply_in(SHOP, Command::SessionCreateV1(session(2, "n1", &["missing"])));
    assert!(
        is_refused(&refused) && machine.changes.is_empty() && machine.state.nodes(SHOP).is_empty()
    );
}

#[test]
fn a_failure_passes_on_a_lock_in_the_same_entry_and_spares_other_namespaces() {
    let mut machine = with_service();
    for (id, node) in [(1, "n1"), (2, "n2")] {
        let mut row = session(id, node, &["serfHealth"]);
        row.lock_delay_ns = 0;
        machine.apply_in(SHOP, Command::SessionCreateV1(row));
        machine.apply_in(SHOP, Command::KvV1(KvCommandV1::AcquireOrWait(put("lock", ""), sid(id))));
    }

    // The leader ends the sessions of an agent that restarts in this way.
    let set = |status| TxnOpV1::Check(CatalogVerbV1::Set, health(status));
    machine.run(Command::TxnV1(vec![set(Status::Critical), set(Status::Passing)]));

    assert_eq!(machine.state.kv(SHOP, b"lock").expect("the key").session, Some(sid(2)));
    assert_eq!(
        machine.state.check(SHOP, "n1", "serfHealth").expect("copied").status,
        Status::Passing
    );
    assert!(machine.changes.iter().all(|change| &*change.namespace != "mail"));
}

#[test]
fn a_team_sees_the_status_of_a_check_of_the_node_but_not_its_output() {
    let mut machine = with_service();
    let disk = CheckV1 { output: "private".into(), ..check("n1", "disk", Status::Critical, "") };
    machine.register(node("n1", 1), vec![], vec![disk]);

    let copied = machine.state.check(SHOP, "n1", "_node:disk").expect("copied");
    assert_eq!((copied.status, &*copied.output), (Status::Critical, ""));
    machine.deregister("n1", None, Some("disk"));
    assert!(machine.state.check(SHOP, "n1", "_node:disk").is_none());
    machine.deregister("n1", None, None);
    assert!(machine.state.nodes(SHOP).is_empty());
}

#[test]
fn clients_cannot_change_what_is_copied() {
    let mut machine = with_service();
    let remove = |check: Option<&str>| {
        Command::DeregisterV1(DeregisterV1 {
            node: "N1".into(),
            service_id: None,
            check_id: check.map(Into::into),
        })
    };
    for command in [
        register(NodeV1 { address: "127.0.0.9".into(), ..node("n1", 1) }, vec![], vec![]),
        register(node("renamed", 1), vec![], vec![]),
        register(node("n1", 1), vec![], vec![health(Status::Critical)]),
        remove(None),
        remove(Some("SERFHEALTH")),
        Command::TxnV1(vec![TxnOpV1::Node(CatalogVerbV1::Delete, node("n1", 1))]),
        Command::TxnV1(vec![TxnOpV1::Check(CatalogVerbV1::Set, health(Status::Critical))]),
        by_agent("n1", 9, "of another machine"),
    ] {
        assert!(is_refused(&machine.apply_in(SHOP, command.clone())), "{command:?}");
    }
}

#[test]
fn an_agent_leaves_a_node_of_the_team_alone() {
    let mut machine = machine();
    let services = vec![super::fixture::service("db", "db", &[])];
    machine.apply_in(SHOP, register(node("n1", 1), services, vec![]));

    assert!(is_refused(&machine.apply_in(SHOP, by_agent("n1", 1, "cart"))));
    machine.apply_in(SHOP, gone_at_agent("n1", 1, "db"));
    machine.deregister("n1", None, None);
    assert!(machine.state.service(SHOP, "n1", "db").is_some());
    assert_eq!(copies(&machine), NodeCopies::default());
}

#[test]
fn only_a_deletion_counts_as_one() {
    assert_eq!(copies(&Machine::with_namespaces(&["mail"])).presence, NamespacePresence::Unknown);

    let mut machine = with_service();
    machine.namespace(NamespaceCommandV1::Delete(SHOP.into()));
    assert_eq!(copies(&machine).presence, NamespacePresence::Deleted);
    machine.namespace(NamespaceCommandV1::Create(settings(SHOP)));
    assert_eq!(copies(&machine), NodeCopies::default());
}

#[test]
fn a_restore_keeps_what_live_agents_have_now() {
    let mut machine = with_service();
    let archive = machine.clone();
    machine.apply_in(SHOP, gone_at_agent("n1", 1, "cart"));
    machine.apply_in(SHOP, by_agent("n2", 2, "cart"));

    assert_eq!(restore(&mut machine, &archive), Outcome::Done);
    let nodes = machine.state.nodes(SHOP);
    assert_eq!(nodes.iter().map(|it| &*it.name).collect::<Vec<_>>(), ["n2"]);
    assert_copies_are_equal(&machine);
}

fn assert_copies_are_equal(machine: &Machine) {
    let state = &machine.state;
    for (name, namespace) in &state.copies_by_node {
        let original = state.node(NS, name).expect("the original");
        let copy = state.node(namespace, name).expect("the copy");
        assert!(same_node(&original, &NodeV1 { id: original.id, ..NodeV1::clone(&copy) }));

        let mut wanted = state.checks_of_node(NS, name);
        wanted.retain(|it| it.service_id.is_empty());
        for check in &wanted {
            let copied = state.check(namespace, name, &node_copy::check_id(&check.id));
            assert_eq!(copied.map(|it| it.status), Some(check.status));
        }
        let all = state.checks_of_node(namespace, name);
        assert_eq!(
            all.iter().filter(|it| node_copy::is_copied_check(&it.id)).count(),
            wanted.len()
        );
    }
}

proptest! {
    #[test]
    fn copies_equal_their_originals_after_any_commands(
        commands in prop::collection::vec((any::<bool>(), command()), 1..40),
    ) {
        let mut machine = with_service();
        let mut archive = machine.clone();
        for (count, (in_default, command)) in commands.into_iter().enumerate() {
            machine.apply_in(if in_default { NS } else { SHOP }, command);
            assert_copies_are_equal(&machine);
            if count % 8 == 7 {
                machine.apply_in(SHOP, by_agent("n2", 2, "cart"));
                archive = machine.clone();
            }
        }

        restore(&mut machine, &archive);
        assert_copies_are_equal(&machine);
    }
}
