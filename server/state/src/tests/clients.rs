//! Tests of client leases, and of the instances of Nacos and Eureka.

use std::sync::Arc;

use model::client_lease::ClientLeaseCommandV1;
use model::command::{Command, KvCommandV1, Outcome};
use model::instance::{
    CatalogInstance, InstanceChangeV1, InstanceCommandV1, InstanceEditV1, InstanceLeaseV1,
    InstanceRead, InstanceRegistrationV1, InstanceReply, InstanceStatementV1, NewInstanceV1,
    PAGE_INSTANCES_MAX, StatementContentV1,
};
use model::range::{PutLeaseV1, RangePutV1, RangeStepV1, RangeTxnV1};
use model::row::{
    ClientKindV1, InstanceKeyV1, InstanceStatusV1, InstanceWeightV1, LeaseKeyV1, ServiceSettingsV1,
    ServiceV1, Status, WeightsV1,
};
use model::{LogIndex, Name};
use proptest::prelude::*;

use super::fixture::{Machine, NS, bytes, check, health, node, service};
use super::restore::restore;
use crate::snapshot::{SnapshotLoader, dump};
use crate::{ChangeVerdict, Row, WatchRegistry, watch_keys};

pub(super) const NACOS: Option<ClientKindV1> = Some(ClientKindV1::Nacos);
pub(super) const EUREKA: Option<ClientKindV1> = Some(ClientKindV1::Eureka);
pub(super) const OPERATOR: Option<ClientKindV1> = None;

pub(super) fn instance(host: u8, id: &str) -> NewInstanceV1 {
    NewInstanceV1::new(id.into(), format!("10.0.0.{host}").into(), 80)
}

/// Returns a registration. The lease 0 stands for none.
pub(super) fn registration(
    service: &str,
    lease: u64,
    instances: Vec<NewInstanceV1>,
) -> InstanceChangeV1 {
    let lease =
        (lease > 0).then_some(InstanceLeaseV1 { id: lease, ttl_ms: 5_000, grace_ms: 5_000 });
    InstanceChangeV1::Register(InstanceRegistrationV1 { service: service.into(), lease, instances })
}

fn edit(key: InstanceKeyV1, edit: InstanceEditV1) -> InstanceChangeV1 {
    InstanceChangeV1::Edit(key, vec![edit])
}

pub(super) fn take_out(key: InstanceKeyV1) -> InstanceChangeV1 {
    edit(key, InstanceEditV1::OverrideStatus(Some(InstanceStatusV1::OutOfService)))
}

fn settings(name: &str, threshold: &str) -> InstanceChangeV1 {
    let (name, protection_threshold) = (name.into(), threshold.into());
    let row = ServiceSettingsV1 { name, protection_threshold, ..ServiceSettingsV1::default() };
    InstanceChangeV1::PutSettings(row)
}

impl Machine {
    fn lease_command(&mut self, command: ClientLeaseCommandV1) -> Outcome {
        self.run(Command::ClientLeaseV1(Box::new(command)))
    }

    fn grant_lease(&mut self, id: u64) -> Outcome {
        self.lease_command(ClientLeaseCommandV1::Grant { id, ttl_ms: 5_000, owner: None })
    }

    fn put_leased(&mut self, key: &str, lease: PutLeaseV1) -> Outcome {
        let put = RangePutV1 { lease, ..RangePutV1::new(bytes(key), "v") };
        self.run(Command::RangeTxnV1(Box::new(RangeTxnV1::of(RangeStepV1::Put(put)))))
    }

    /// Lets the timer of a lease run out.
    pub(super) fn expire_lease(&mut self, key: LeaseKeyV1) {
        let index = self.state.clients(NS).leases().get(key).map(|row| row.modify_index);
        self.lease_command(ClientLeaseCommandV1::Expire(vec![(key, index.unwrap_or_default())]));
    }

    /// Applies a change, and returns what the leader would have said about it before.
    pub(super) fn change(
        &mut self,
        kind: Option<ClientKindV1>,
        change: InstanceChangeV1,
    ) -> ChangeVerdict {
        let verdict = self.state.clients(NS).judge(kind, &change);
        let command = InstanceCommandV1 { kind, owner: None, changes: vec![change] };
        assert_eq!(self.run(Command::InstancesV1(Box::new(command))), Outcome::Done);
        verdict
    }

    fn read_instances(&self, read: InstanceRead) -> InstanceReply {
        InstanceReply::of(&self.ask(&read.into()).body).expect("instances").clone()
    }

    pub(super) fn of_service(&self, name: &str) -> Vec<CatalogInstance> {
        self.read_instances(InstanceRead::Service(name.into())).instances
    }

    fn statuses(&self, name: &str) -> Vec<&'static str> {
        self.of_service(name).iter().map(|instance| instance.status().name()).collect()
    }
}

pub(super) fn nacos_lease(id: u64) -> LeaseKeyV1 {
    LeaseKeyV1 { kind: ClientKindV1::Nacos, id }
}

#[test]
fn a_lease_takes_its_keys_with_it_in_their_order() {
    let mut machine = Machine::default();
    assert!(matches!(machine.put_leased("a", PutLeaseV1::Attach(1)), Outcome::Rejected(_)));
    let granted = [1, 1, 2].map(|id| machine.grant_lease(id));
    assert_eq!(granted, [true, false, true].map(Outcome::Bool));
    for key in ["z", "moved", "detached", "deleted", "set", "a"] {
        machine.put_leased(key, PutLeaseV1::Attach(1));
    }
    machine.put_leased("moved", PutLeaseV1::Attach(2));
    machine.put_leased("detached", PutLeaseV1::Detach);
    machine.kv(KvCommandV1::Delete("deleted".into()));
    machine.set("set", "a write through Consul's API detaches the key too");
    // The ids of other protocols are separate.
    machine.change(NACOS, registration("web", 1, vec![instance(1, "w")]));
    machine.change(NACOS, InstanceChangeV1::EndLease(1));

    let revoke = ClientLeaseCommandV1::Revoke(LeaseKeyV1::etcd(1));
    assert_eq!(machine.lease_command(revoke.clone()), Outcome::Bool(true));
    let deleted = machine.changes.iter().filter_map(|change| match &change.before {
        Some(Row::Kv(row)) => Some(row.key_bytes()),
        _ => None,
    });
    assert_eq!(deleted.collect::<Vec<_>>(), ["a", "z"]);
    assert_eq!(machine.state.sizes().keys, 3);
    assert_eq!(machine.lease_command(revoke), Outcome::Bool(false));
}

#[test]
fn an_instance_is_critical_first_and_then_goes_with_its_node() {
    let mut machine = Machine::default();
    machine.change(NACOS, registration("web", 7, vec![instance(1, "w")]));
    assert_eq!(machine.instances(&health("web")), ["external-10-0-0-1/w"]);
    let first = LogIndex(machine.index);
    machine.expire_lease(nacos_lease(7));
    assert_eq!(machine.statuses("web"), ["DOWN"]);
    machine.lease_command(ClientLeaseCommandV1::Revive(vec![nacos_lease(7)]));
    machine.lease_command(ClientLeaseCommandV1::Expire(vec![(nacos_lease(7), first)]));
    assert_eq!(machine.statuses("web"), ["UP"], "an outdated timer has no effect");
    (0..2).for_each(|_| machine.expire_lease(nacos_lease(7)));
    assert_eq!((machine.state.sizes().nodes, machine.state.clients(NS).leases().total()), (0, 0));
}

#[test]
fn a_registration_replaces_what_its_lease_has_of_the_service() {
    use ChangeVerdict::{Foreign, Needed, Unchanged};
    let mut machine = Machine::default();
    machine.register(node("external-10-0-0-9", 0), vec![service("own", "web", &[])], vec![]);
    let versioned = |version, host| NewInstanceV1 { version, ..instance(host, "e") };
    // Columns: protocol, service, lease, instances, the verdict, and the ids of `web` afterwards.
    for (kind, name, lease, instances, verdict, ids) in [
        (NACOS, "web", 1, vec![instance(1, "a"), instance(1, "b")], Needed, "a b own"),
        (NACOS, "web", 1, vec![instance(1, "b"), instance(1, "a")], Unchanged, "a b own"),
        (NACOS, "db", 1, vec![instance(1, "d")], Needed, "a b own"),
        (NACOS, "web", 1, vec![instance(2, "c"), instance(1, "b")], Needed, "b c own"),
        (NACOS, "web", 2, vec![instance(2, "c")], Needed, "b c own"),
        (NACOS, "web", 1, vec![], Needed, "c own"),
        (NACOS, "web", 0, vec![instance(3, "p")], Needed, "c p own"),
        (NACOS, "web", 0, vec![instance(9, "own")], Foreign, "c p own"),
        (NACOS, "web", 3, vec![instance(1, "d")], Foreign, "c p own"),
        (EUREKA, "web", 2, vec![instance(2, "c")], Foreign, "c p own"),
        (OPERATOR, "web", 0, vec![instance(4, "x")], Foreign, "c p own"),
        (EUREKA, "web", 2, vec![versioned(5, 4)], Needed, "c p e own"),
        (EUREKA, "web", 2, vec![versioned(4, 1)], Unchanged, "c p e own"),
        (EUREKA, "web", 2, vec![versioned(6, 1)], Needed, "e c p own"),
    ] {
        let change = registration(name, lease, instances);
        assert_eq!(machine.change(kind, change.clone()), verdict, "{change:?}");
        let found: Vec<Name> = machine.of_service("web").iter().map(|it| it.key().id).collect();
        assert_eq!(found.join(" "), ids, "{change:?}");
    }
}

#[test]
fn consuls_api_shows_and_changes_what_the_client_has_registered() {
    let mut machine = Machine::default();
    let metadata = [("a.b".into(), "1".into()), ("zone".into(), "z".into())].into();
    let weight = InstanceWeightV1::new(2.5).expect("in range");
    let new = NewInstanceV1 { metadata, weight, ..instance(1, "w") };
    let register = registration("web", 1, vec![new.clone()]);
    machine.change(NACOS, register.clone());
    machine.change(NACOS, settings("Web", "0.5"));
    let found = machine.of_service("web").remove(0);
    assert_eq!((found.weight(), &found.metadata()), (2.5, &new.metadata));
    let row = &found.rows.service;
    let keys: Vec<&str> = row.meta.iter().flatten().map(|(key, _)| &**key).collect();
    assert_eq!((row.weights.passing, keys), (3, vec!["muster-protection-threshold", "zone"]));
    assert_eq!(machine.change(NACOS, register.clone()), ChangeVerdict::Unchanged);

    let changed = ServiceV1 { weights: WeightsV1 { passing: 9, warning: 9 }, ..(**row).clone() };
    let maintenance = check(&row.node, "_service_maintenance:w", Status::Critical, "w");
    machine.register(node(&row.node, 0), vec![changed], vec![maintenance]);
    assert_eq!(machine.of_service("web")[0].weight(), 9.0);
    assert_eq!(machine.change(NACOS, register), ChangeVerdict::Needed);
    assert_eq!(machine.of_service("web")[0].weight(), 2.5);
    assert_eq!(machine.statuses("web"), ["OUT_OF_SERVICE"], "the client cannot end a maintenance");
    machine.change(OPERATOR, edit(new.key, InstanceEditV1::OverrideStatus(None)));
    assert_eq!(machine.statuses("web"), ["UP"]);

    machine.deregister(&row.node, Some("w"), None);
    assert_eq!((machine.state.sizes().nodes, machine.state.clients(NS).leases().total()), (0, 0));
    assert_eq!(machine.read_instances(InstanceRead::ServiceNames).names, [Name::from("Web")]);
}

#[test]
fn an_override_outlasts_registrations_and_for_nacos_a_restart() {
    // Columns: protocol, milliseconds for which the instance is gone, and its status afterwards.
    for (kind, gone_ms, status) in
        [(NACOS, 59_999, "OUT_OF_SERVICE"), (NACOS, 60_000, "UP"), (EUREKA, 0, "UP")]
    {
        let (mut machine, new) = (Machine::default(), instance(1, "w"));
        machine.change(kind, registration("web", 1, vec![new.clone()]));
        machine.change(OPERATOR, take_out(new.key.clone()));
        let down = NewInstanceV1 { status: InstanceStatusV1::Down, ..new.clone() };
        machine.change(kind, registration("web", 2, vec![down]));
        let found = machine.of_service("web").remove(0);
        assert!(found.is_taken_out() && !found.is_healthy());
        machine.change(kind, InstanceChangeV1::EndLease(2));
        machine.now_ms += gone_ms;
        machine.change(kind, registration("web", 3, vec![new]));
        assert_eq!(machine.statuses("web"), [status], "{kind:?} after {gone_ms} ms");
    }
}

#[test]
fn pages_contain_each_visible_instance_once() {
    let mut machine = Machine::default();
    let ids = (0..PAGE_INSTANCES_MAX + 2).map(|n| instance((n % 3) as u8, &format!("W{n}")));
    machine.change(NACOS, registration("web", 1, ids.collect()));
    let first = machine.read_instances(InstanceRead::Page(None));
    let second = machine.read_instances(InstanceRead::Page(first.next));
    assert_eq!((second.instances.len(), second.next), (2, None));
    assert!([first.instances, second.instances].concat() == machine.of_service("web"));
    let few = machine.state.clients(NS).page(None, &|it| it.key().id.ends_with("00"));
    let few = InstanceReply::of(&few.body).expect("instances");
    assert_eq!((few.instances.len(), &few.next), (10, &None));
    let keys = vec![instance(0, "").key, instance(0, "w0").key, instance(1, "w1").key];
    assert_eq!(machine.read_instances(InstanceRead::Selected(keys)).instances.len(), 334 + 1);
}

#[test]
fn a_restore_keeps_the_instances_of_running_clients() {
    let mut machine = Machine::default();
    machine.change(NACOS, registration("web", 1, vec![instance(1, "gone"), instance(1, "kept")]));
    machine.change(NACOS, registration("web", 0, vec![instance(2, "saved")]));
    machine.run(Command::StateVersionV1(9));
    let archive = machine.clone();
    machine.change(NACOS, registration("web", 1, vec![instance(1, "kept")]));
    machine.change(EUREKA, registration("web", 1, vec![instance(3, "new")]));
    machine.change(NACOS, registration("web", 0, vec![instance(4, "unsaved")]));
    machine.change(OPERATOR, take_out(instance(3, "new").key));
    machine.grant_lease(1);
    assert_eq!(restore(&mut machine, &archive), Outcome::Done);
    let found: Vec<Name> = machine.of_service("web").iter().map(|it| it.key().id).collect();
    assert_eq!(found.join(" "), "kept saved new");
    assert_eq!(machine.statuses("web"), ["UP", "UP", "OUT_OF_SERVICE"]);
    assert_eq!(machine.state.clients(NS).leases().count(ClientKindV1::Etcd), 0);
}

/// Makes one of the changes that can concern an instance or a lease.
fn step(machine: &mut Machine, archive: &mut Machine, [what, a, b, c]: [u8; 4]) {
    let kind = [NACOS, NACOS, EUREKA][usize::from(c % 3)];
    let (name, id) = (["web", "Web", "db"][usize::from(b % 3)], u64::from(a % 3));
    let new = instance(a % 2, ["x", "X", "y"][usize::from(b / 3 % 3)]);
    let lease = LeaseKeyV1 { kind: ClientKindV1::ALL[usize::from(c % 3)], id };
    let node_name = Name::clone(&new.key.node);
    let mut state = |content, age: u8| {
        let owner = Some(["a", "b"][usize::from(c / 3 % 2)].into());
        let age_ms = (age > 0).then(|| u64::from(age) * 1_000);
        machine.now_ms += 1_000;
        machine
            .state_as(kind, InstanceStatementV1 { service: name.into(), content, owner, age_ms });
    };
    match what % 22 {
        16..=18 => state(StatementContentV1::Change(registration(name, id, vec![new])), a / 64),
        19 => state(StatementContentV1::Heard(id), 0),
        20 => state(StatementContentV1::Change(InstanceChangeV1::EndLease(id)), a / 64),
        21 => state(StatementContentV1::RemoveLeased(new.key), a / 64),
        0..=3 => {
            let change = registration(name, id, vec![new]);
            if machine.change(kind, change.clone()) != ChangeVerdict::Foreign {
                assert_eq!(
                    machine.state.clients(NS).judge(kind, &change),
                    ChangeVerdict::Unchanged
                );
            }
        }
        4 => _ = machine.change(kind, InstanceChangeV1::Deregister(new.key)),
        5 => _ = machine.change(OPERATOR, take_out(new.key)),
        6 => _ = machine.change(kind, settings(name, ["", "0.5"][usize::from(a % 2)])),
        7 => _ = machine.change(kind, InstanceChangeV1::DeleteSettings(name.into())),
        8 => machine.expire_lease(lease),
        9 => _ = machine.lease_command(ClientLeaseCommandV1::Revive(vec![lease])),
        10 => machine.deregister(&node_name, (c % 2 == 0).then_some(&*new.key.id), None),
        11 => _ = machine.register(node(&node_name, 0), vec![service("x", name, &[])], vec![]),
        12 => _ = machine.grant_lease(id),
        13 => _ = machine.put_leased(name, PutLeaseV1::Attach(id)),
        14 => *archive = machine.clone(),
        _ => assert_eq!(restore(machine, archive), Outcome::Done),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// The machine checks all invariants after each entry.
    #[test]
    fn changes_wake_readers_and_survive_a_snapshot(
        steps in prop::collection::vec(any::<[u8; 4]>(), 1..40),
    ) {
        let (mut machine, mut archive) = (Machine::default(), Machine::default());
        machine.run(Command::StateVersionV1(11));
        let registry = Arc::new(WatchRegistry::default());
        let reads = [InstanceRead::Service("web".into()), InstanceRead::ServiceNames, InstanceRead::Page(None)];
        let reads = reads.map(model::rpc::Op::from);
        for numbers in steps {
            let epoch = machine.state.epoch();
            let waiting = reads.each_ref().map(|op| (machine.ask(op), registry.register(&watch_keys(NS, op))));
            step(&mut machine, &mut archive, numbers);
            registry.wake(&machine.changes);
            for (op, (before, waiter)) in reads.iter().zip(waiting) {
                let after = machine.ask(op);
                if after.body != before.body && machine.state.epoch() == epoch {
                    prop_assert!(after.index > before.index && waiter.is_woken(), "{op:?}");
                }
            }
        }
        let mut loader = SnapshotLoader::new();
        dump(&machine.state).for_each(|block| loader.push(&block).expect("valid"));
        let loaded = loader.finish().expect("complete");
        prop_assert_eq!(loaded.verify(), Ok(()));
        prop_assert!(dump(&loaded).eq(dump(&machine.state)));
    }
}
