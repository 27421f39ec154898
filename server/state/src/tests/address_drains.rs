//! Tests of drains that concern the instances of Nacos and Eureka.

use model::command::{Command, Outcome};
use model::instance::{InstanceChangeV1, InstanceCommandV1, InstanceEditV1, NewInstanceV1};
use model::row::{InstanceStatusV1, NODE_MAINTENANCE, NodeV1, Status};

use super::clients::{NACOS, OPERATOR, instance, registration};
use super::fixture::{Machine, NS, check, node};
use super::restore::restore;
use crate::versions;

const SHOP: &str = "shop";
const ADDRESS_NODE: &str = "external-10-0-0-1";
const HOUR_MS: u64 = 3_600_000;

/// A state with the agent `n1`, and an instance at its address.
fn machine_at(version: u32) -> Machine {
    let mut machine = Machine::with_namespaces(&[SHOP]);
    machine.run(Command::StateVersionV1(version));
    machine.set_health(node("n1", 1), Status::Passing);
    machine.change(NACOS, registration("web", 1, vec![instance(1, "w")]));
    machine
}

fn drained() -> Machine {
    let mut machine = machine_at(versions::ADDRESS_DRAINS);
    machine.set_drain(Status::Critical);
    assert!(machine.is_out());
    machine
}

impl Machine {
    fn set_health(&mut self, node: NodeV1, status: Status) {
        let health = check(&node.name, "serfHealth", status, "");
        self.register(node, vec![], vec![health]);
    }

    fn set_drain(&mut self, status: Status) {
        self.register(node("n1", 1), vec![], vec![check("n1", NODE_MAINTENANCE, status, "")]);
    }

    fn is_out(&self) -> bool {
        self.of_service("web")[0].is_taken_out()
    }

    /// Lets time pass, and runs the commands that the leader proposes regularly.
    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.run(Command::TickV1);
        self.run(Command::RemoveExpiredV1);
    }
}

#[test]
fn drain_includes_new_instances_in_all_namespaces_and_leaves_nothing_behind() {
    let mut machine = drained();
    let in_shop = |change| {
        let command = InstanceCommandV1 { kind: NACOS, owner: None, changes: vec![change] };
        Command::InstancesV1(Box::new(command))
    };
    let register = registration("cart", 2, vec![instance(1, "c"), instance(2, "c")]);
    assert_eq!(machine.apply_in(SHOP, in_shop(register)), Outcome::Done);
    assert!(machine.state.check(SHOP, ADDRESS_NODE, NODE_MAINTENANCE).is_some());
    assert!(machine.state.check(SHOP, "external-10-0-0-2", NODE_MAINTENANCE).is_none());

    machine.apply_in(SHOP, in_shop(InstanceChangeV1::EndLease(2)));
    machine.set_drain(Status::Passing);
    assert!(!machine.is_out());
    assert_eq!((machine.state.nodes(SHOP).len(), machine.state.next_expiry_ms(NS)), (0, None));
}

#[test]
fn drain_of_an_address_ends_with_its_reason() {
    type Step = fn(&mut Machine);
    let leave: Step = |it| it.deregister("n1", None, None);
    let fail: Step = |it| it.set_health(node("n1", 1), Status::Critical);
    let come_back: Step = |it| it.set_health(node("n1", 1), Status::Passing);
    let drain: Step = |it| it.set_drain(Status::Critical);
    let undrain: Step = |it| it.deregister("n1", None, Some(NODE_MAINTENANCE));
    let other_node: Step = |it| it.set_health(node("n2", 2), Status::Passing);
    let move_away: Step =
        |it| it.set_health(NodeV1 { address: "10.0.0.9".into(), ..node("n1", 1) }, Status::Passing);
    let minute: Step = |it| it.pass(60_000);
    let most_of_an_hour: Step = |it| it.pass(HOUR_MS - 1);
    let hour: Step = |it| it.pass(HOUR_MS);

    let cases: &[(&[Step], bool)] = &[
        (&[hour, hour], true),
        (&[undrain], false),
        (&[leave, most_of_an_hour], true),
        (&[leave, hour], false),
        (&[fail, most_of_an_hour], true),
        (&[fail, hour, minute], false),
        (&[fail, hour, come_back], true),
        (&[leave, come_back], true),
        (&[leave, come_back, drain, hour], true),
        (&[leave, come_back, minute], false),
        (&[leave, undrain], false),
        (&[leave, other_node], false),
        (&[other_node], true),
        (&[other_node, fail], false),
        (&[move_away], false),
        (&[undrain, fail, drain], true),
        (&[undrain, fail, other_node, drain], false),
    ];
    for (number, (steps, is_out)) in cases.iter().enumerate() {
        let mut machine = drained();
        steps.iter().for_each(|step| step(&mut machine));
        assert_eq!(machine.is_out(), *is_out, "case {number}");
    }
}

#[test]
fn loopback_addresses_are_not_drained() {
    let mut machine = machine_at(versions::ADDRESS_DRAINS);
    let local = NewInstanceV1::new("l".into(), "127.0.0.1".into(), 80);
    machine.change(NACOS, registration("local", 2, vec![local]));

    let drain = check("n2", NODE_MAINTENANCE, Status::Critical, "");
    machine.register(NodeV1 { address: "127.0.0.1".into(), ..node("n2", 2) }, vec![], vec![drain]);
    assert!(!machine.of_service("local")[0].is_taken_out());
}

#[test]
fn an_address_is_drained_and_found_in_any_spelling() {
    for spelling in ["[2001:db8:0:0:0:0:0:8]", "2001:db8::8%eth0"] {
        let mut machine = machine_at(versions::ADDRESS_SPELLINGS - 1);
        let six = NewInstanceV1::new("s".into(), spelling.into(), 80);
        machine.change(NACOS, registration("six", 2, vec![six]));
        let address = "2001:db8::8".parse().expect("an address");
        assert_eq!(machine.state.space(NS).services.at(address).count(), 1, "{spelling}");

        let drain = check("n2", NODE_MAINTENANCE, Status::Critical, "");
        let host = NodeV1 { address: "2001:db8::8".into(), ..node("n2", 2) };
        machine.register(host, vec![], vec![drain]);
        assert!(!machine.of_service("six")[0].is_taken_out(), "old entries keep their effect");

        machine.run(Command::StateVersionV1(versions::ADDRESS_SPELLINGS));
        machine.pass(1);
        assert!(machine.of_service("six")[0].is_taken_out(), "{spelling}");
    }
}

#[test]
fn own_drain_of_an_address_node_outlasts_that_of_its_machine() {
    let mut machine = drained();
    let own = check(ADDRESS_NODE, NODE_MAINTENANCE, Status::Critical, "");
    machine.register(node(ADDRESS_NODE, 0), vec![], vec![own]);

    machine.set_drain(Status::Passing);
    assert!(machine.is_out());
}

#[test]
fn addresses_follow_after_an_upgrade_and_after_a_restore() {
    let mut machine = machine_at(versions::ADDRESS_DRAINS - 1);
    machine.set_drain(Status::Critical);
    machine.pass(1);
    assert!(!machine.is_out(), "old entries keep their effect");
    machine.run(Command::StateVersionV1(versions::ADDRESS_DRAINS));
    machine.pass(1);
    assert!(machine.is_out());

    let saved = machine.clone();
    machine.set_drain(Status::Passing);
    assert_eq!(restore(&mut machine, &saved), Outcome::Done);
    machine.pass(1);
    assert!(!machine.is_out(), "the live node is no longer drained");
}

#[test]
fn status_of_a_client_neither_replaces_nor_ends_a_drain() {
    let with_status =
        |status| registration("web", 1, vec![NewInstanceV1 { status, ..instance(1, "w") }]);
    for version in [versions::STATUS_KEEPS_DRAIN - 1, versions::STATUS_KEEPS_DRAIN] {
        let mut machine = machine_at(version);
        let drain = check(ADDRESS_NODE, "_service_maintenance:w", Status::Critical, "w");
        machine.register(node(ADDRESS_NODE, 0), vec![], vec![drain]);
        machine.change(NACOS, with_status(InstanceStatusV1::OutOfService));
        machine.change(NACOS, with_status(InstanceStatusV1::Up));
        assert_eq!(machine.is_out(), version >= versions::STATUS_KEEPS_DRAIN);

        // The end of the drain leaves the client's status.
        machine.change(NACOS, with_status(InstanceStatusV1::OutOfService));
        let end = vec![InstanceEditV1::OverrideStatus(None)];
        machine.change(OPERATOR, InstanceChangeV1::Edit(instance(1, "w").key, end));
        assert!(machine.is_out());
        machine.change(NACOS, with_status(InstanceStatusV1::Up));
        assert!(!machine.is_out());
    }
}
