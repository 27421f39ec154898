//! Tests of what a restore keeps: catalog leases, failures of nodes, and services that were
//! deregistered in the catalog and at their agents. The tests in `restore.rs` cover the services of
//! live nodes.

use model::catalog::serf_health;
use model::command::{Command, NamespaceCommandV1, Outcome};
use model::row::{SessionBehavior, Status};
use proptest::prelude::*;

use super::fixture::{Machine, NS, check, node, service, sid};
use super::leases::{content, end, gone, lid, plain, with_lease};
use super::namespaces::settings;
use super::random::{Step, steps};
use super::removed_services::{by_agent, everywhere, gone_at_agent};
use super::restore::restore;
use crate::versions;

/// Returns a state whose version is high enough that a restore keeps live nodes.
fn machine() -> Machine {
    let mut machine = Machine::at(10);
    machine.run(Command::StateVersionV1(versions::RESTORE_KEEPS_LIVE_NODES));
    machine
}

fn run_all(machine: &mut Machine, commands: Vec<Command>) {
    for command in commands {
        let text = format!("{command:?}");
        assert_eq!(machine.run(command), Outcome::Done, "{text}");
    }
}

#[test]
fn services_with_a_lease_are_kept() {
    type Case<'a> = (&'a str, Vec<Command>, Vec<Command>, &'a str, &'a [u8]);
    let db = || plain(vec![service("db", "db", &[])], vec![]);
    // Columns: the case, the commands before the snapshot, the commands after it, and the content
    // of node n1 and the leases after the restore.
    let cases: [Case<'_>; 8] = [
        (
            "created since",
            vec![],
            vec![with_lease(1, &["web"], &[("up", "web")])],
            "n1 web up",
            &[1],
        ),
        ("unchanged", vec![with_lease(1, &["web"], &[])], vec![], "n1 web", &[1]),
        // The program that created the lease may still renew it, so the restored lease gets its
        // full TTL again.
        ("ended since", vec![with_lease(1, &["web"], &[])], vec![end(1)], "n1 web", &[1]),
        (
            "its service deregistered since",
            vec![with_lease(1, &["web"], &[("up", "")])],
            vec![gone(Some("web"), None)],
            "n1 up",
            &[1],
        ),
        (
            "replaced since",
            vec![with_lease(1, &["web"], &[("up", "")])],
            vec![with_lease(2, &["web"], &[("up", "")])],
            "n1 web up",
            &[2],
        ),
        (
            "on a node with a permanent service",
            vec![db()],
            vec![with_lease(1, &["web"], &[])],
            "n1 db web",
            &[1],
        ),
        (
            "a check of a service that has another lease",
            vec![],
            vec![with_lease(2, &["web"], &[]), with_lease(1, &[], &[("up", "web")])],
            "n1 web up",
            &[1, 2],
        ),
        // The service is not in the snapshot, so its check cannot be kept.
        (
            "a check of a permanent service",
            vec![],
            vec![db(), with_lease(1, &[], &[("up", "db")])],
            "",
            &[],
        ),
    ];
    for (what, first, then, left, leases) in cases {
        let mut machine = machine();
        run_all(&mut machine, first);
        let snapshot = machine.clone();
        run_all(&mut machine, then);
        assert_eq!(restore(&mut machine, &snapshot), Outcome::Done, "{what}");
        assert_eq!(content(&machine), left, "{what}");
        let wanted: Vec<_> = leases.iter().map(|id| (lid(*id), 30_000)).collect();
        assert_eq!(machine.state.leases_with_ttl(), wanted, "{what}");
        // The end of a lease still removes everything that belongs to it.
        run_all(&mut machine, leases.iter().map(|id| end(*id)).collect());
        let permanent = if left.contains("db") { "n1 db" } else { "" };
        assert_eq!(content(&machine), permanent, "{what}");
    }
}

#[test]
fn a_lease_of_the_snapshot_does_not_end_services_of_an_agent() {
    let mut machine = machine();
    machine.run(with_lease(1, &["web"], &[]));
    let snapshot = machine.clone();
    machine.run(end(1));
    let health = vec![check("n1", "serfHealth", Status::Passing, "")];
    machine.register(node("n1", 0), vec![service("web", "web", &[])], health);
    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    assert_eq!(machine.state.leases_with_ttl(), []);
    assert_eq!(content(&machine), "n1 web serfHealth");
}

#[test]
fn a_failed_node_does_not_look_healthy() {
    let mut machine = machine();
    machine.with_session(1, SessionBehavior::Release);
    let snapshot = machine.clone();
    machine.register(node("n1", 1), vec![], vec![check("n1", "serfHealth", Status::Critical, "")]);
    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    let health = machine.state.check(NS, "n1", "serfHealth").expect("in the snapshot");
    assert_eq!(health.status, Status::Critical);
    assert_eq!(machine.state.session(NS, sid(1)), None);
}

#[test]
fn a_service_that_was_deregistered_everywhere_does_not_return() {
    // Columns: the status of the node, the commands before and after the snapshot, and whether the
    // catalog still refuses the service from the node's agent.
    for (status, first, then, is_refused) in [
        (Status::Critical, vec![], vec![everywhere("n1", "web")], true),
        (Status::Passing, vec![], vec![everywhere("n1", "web")], true),
        (Status::Passing, vec![everywhere("n1", "web")], vec![], true),
        (
            Status::Passing,
            vec![everywhere("n1", "web")],
            vec![gone_at_agent("n1", 1, "web")],
            false,
        ),
    ] {
        let mut machine = machine();
        let health = vec![check("n1", "serfHealth", status, "")];
        machine.register(node("n1", 1), vec![service("web", "web", &[])], health);
        run_all(&mut machine, first);
        let snapshot = machine.clone();
        run_all(&mut machine, then);
        assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
        assert_eq!(machine.state.service(NS, "n1", "web"), None);
        let outcome = machine.run(by_agent("n1", 1, "web"));
        assert_eq!(matches!(outcome, Outcome::Rejected(_)), is_refused, "{outcome:?}");
    }
}

/// Returns a cluster with one live agent, which has a service in `default` and in a namespace. All
/// four have the same name.
fn cluster(version: u32, name: &str, id: u8) -> Machine {
    let mut machine = Machine::at(10);
    machine.run(Command::StateVersionV1(version));
    assert!(machine.namespace(NamespaceCommandV1::Create(settings(name))));
    confirm(&mut machine, name, id);
    for namespace in [NS, name] {
        assert_eq!(machine.apply_in(namespace, by_agent(name, id, name)), Outcome::Done);
    }
    machine
}

/// Registers a node as the leader does for a live member.
fn confirm(machine: &mut Machine, name: &str, id: u8) {
    let health = serf_health::check(&name.into(), Status::Passing);
    assert_eq!(machine.register(node(name, id), vec![], vec![health]), Outcome::Done);
}

#[test]
fn undoing_a_wrong_restore_keeps_only_the_nodes_that_gossip_has_confirmed() {
    let marks = versions::RESTORE_MARKS_NODES;
    // Columns: the state version, whether gossip confirms the wrong snapshot's node, and whether it stays.
    for (version, is_confirmed, stays) in
        [(marks, false, false), (marks, true, true), (marks - 1, false, true)]
    {
        let mut machine = cluster(version, "prod", 1);
        let right = machine.clone();
        assert_eq!(restore(&mut machine, &cluster(version, "test", 2)), Outcome::Done);
        for namespace in [NS, "test"] {
            let health = machine.state.check(namespace, "test", "serfHealth").expect("restored");
            assert_eq!(health.status, Status::Passing, "the node has its time of grace");
        }
        if is_confirmed {
            confirm(&mut machine, "test", 2);
        }

        assert_eq!(restore(&mut machine, &right), Outcome::Done);
        let has = |namespace, name| machine.state.service(namespace, name, name).is_some();
        assert!(has(NS, "prod") && has("prod", "prod"));
        let wrong = [has(NS, "test"), has("test", "test"), machine.state.has_namespace("test")];
        assert_eq!(wrong, [stays; 3], "state version {version}");
        let health = machine.state.check(NS, "prod", "serfHealth").expect("kept");
        assert_eq!(&*health.output, "Agent alive and reachable");
    }
}

#[test]
fn a_node_of_the_snapshot_keeps_its_services_in_a_namespace_that_exists_already() {
    let mut machine = cluster(versions::RESTORE_MARKS_NODES, "new", 1);
    assert!(machine.namespace(NamespaceCommandV1::Create(settings("old"))));
    let snapshot = cluster(versions::RESTORE_MARKS_NODES, "old", 2);
    assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
    assert!(machine.state.service("old", "old", "old").is_some());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// `Machine` checks the invariants after each command, and therefore also after the restore.
    #[test]
    fn invariants_hold_after_a_restore(first in steps(1..40), then in steps(1..40), is_new: bool) {
        let mut machine = machine();
        if is_new {
            machine.run(Command::StateVersionV1(versions::RESTORE_MARKS_NODES));
        }
        let run = |machine: &mut Machine, steps: Vec<Step>| {
            for (command, retry, pause) in steps {
                machine.now_ms += pause;
                machine.run_retry(command, retry);
            }
        };
        run(&mut machine, first);
        let snapshot = machine.clone();
        run(&mut machine, then);
        let ids = machine.state.leases_with_ttl().into_iter().map(|(id, _)| id);
        let leases: Vec<_> = ids.filter_map(|id| machine.state.lease(NS, id)).collect();
        prop_assert_eq!(restore(&mut machine, &snapshot), Outcome::Done);
        for lease in leases.iter().filter(|lease| !lease.services.is_empty()) {
            let kept = machine.state.lease(NS, lease.id).map(|kept| kept.services.clone());
            prop_assert_eq!(kept.as_ref(), Some(&lease.services));
        }
    }
}
