//! The hash of a known log. Servers of different releases compare their hashes, so the same log
//! must have the same hash in all of them.

use model::command::{Command, KvCommandV1};
use model::instance::{
    InstanceChangeV1, InstanceCommandV2, InstanceEditV1, InstanceStatementV1, NewInstanceV1,
    StatementContentV1,
};
use model::row::{InstanceStatusV1, NodeV1, SessionBehavior, Status};

use super::clients::{EUREKA, NACOS, instance, nacos_lease, registration};
use super::fixture::{Machine, check, coordinate, node, proxy, put, service, session, sid};
use crate::hash::RunningHash;

/// A log that creates, changes and deletes a row of each table, also with names in upper case.
fn known_log() -> Machine {
    let mut machine = Machine { now_ms: 1_000, ..Machine::default() };
    machine.with_session(1, SessionBehavior::Delete);
    let health = |status| check("", "Disk", status, "");
    let web = || vec![service("W", "Web", &["a"]), proxy("p", "side", "web")];
    machine.register(node("N2", 2), web(), vec![health(Status::Passing)]);
    machine.run(Command::SessionCreateV1(session(2, "n2", &["disk"])));
    machine.kv(KvCommandV1::Acquire(put("a/held", "x"), sid(1)));
    machine.kv(KvCommandV1::Acquire(put("a/kept", "y"), sid(2)));
    machine.set("a/kept", "a value that is longer than eight bytes");
    let places = ["N2", "n1"].map(|name| coordinate(name, "A", 0.25)).to_vec();
    machine.run(Command::CoordinatesV1(places));
    machine.run(Command::SessionDestroyV1(sid(1)));
    machine.register(node("n2", 2), vec![], vec![health(Status::Critical)]);
    machine.deregister("N2", Some("w"), None);
    machine.deregister("N2", None, Some("disk"));
    machine.kv(KvCommandV1::DeleteTree("a/".into()));
    let moved = NodeV1 { address: "10.0.0.2".into(), ..node("renamed", 2) };
    machine.register(moved, web(), vec![]);
    machine.deregister("n1", None, None);
    machine
}

#[test]
fn the_hash_of_a_known_log_is_that_of_earlier_releases() {
    assert_eq!(format!("{:016x}", known_log().state.hash()), "c1031940092cbca4");
}

/// Generates commands about instances. Its choices depend on no library, so they never change.
struct InstanceLogGenerator(RunningHash);

impl InstanceLogGenerator {
    fn choose<T: Copy>(&mut self, all: &[T]) -> T {
        self.0.number(1);
        all[(self.0.value() % all.len() as u64) as usize]
    }

    fn instance(&mut self) -> NewInstanceV1 {
        use InstanceStatusV1::{Down, OutOfService, Up};
        let base = instance(self.choose(&[1, 2]), self.choose(&["x", "X", "y", "Ü"]));
        NewInstanceV1 {
            status: self.choose(&[Up, Up, Up, Down, OutOfService]),
            version: self.choose(&[0, 0, 0, 1, 2]),
            tags: vec![self.choose(&["a", "a", "b"]).into()],
            metadata: [(self.choose(&["zone", "zone", "a.b"]).into(), "1".into())].into(),
            ..base
        }
    }

    fn statement(&mut self) -> InstanceStatementV1 {
        use StatementContentV1::{Change, Heard, RemoveLeased};
        let service = self.choose(&["web", "web", "Web", "db"]);
        let lease = self.choose(&[0, 1, 1, 2]);
        let new = self.instance();

        let edit = |edit| Change(InstanceChangeV1::Edit(new.key.clone(), vec![edit]));
        let content = match self.choose(&[0, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8]) {
            0 => Change(registration(service, lease, vec![new])),
            1 => Change(registration(service, lease, vec![new, self.instance()])),
            2 => Change(registration(service, lease, Vec::new())),
            3 => Change(InstanceChangeV1::Deregister(new.key)),
            4 => Change(InstanceChangeV1::EndLease(lease)),
            5 => edit(InstanceEditV1::RaiseVersion(3)),
            6 => edit(InstanceEditV1::OverrideStatus(Some(new.status))),
            7 => Heard(lease),
            _ => RemoveLeased(new.key),
        };

        InstanceStatementV1 {
            service: service.into(),
            content,
            owner: self.choose(&[Some("a"), Some("a"), Some("b"), None]).map(Into::into),
            age_ms: self.choose(&[None, None, None, Some(2_000)]),
        }
    }

    fn apply_next(&mut self, machine: &mut Machine) {
        machine.now_ms += self.choose(&[10, 500, 1_500, 70_000]);
        let kind = self.choose(&[NACOS, NACOS, NACOS, EUREKA]);
        let statements = (0..self.choose(&[1, 2, 4])).map(|_| self.statement()).collect();
        let command = InstanceCommandV2 { kind, accessor: None, statements };
        machine.run(Command::InstancesV2(Box::new(command)));

        // The leader's timers and Consul's API change the same rows.
        let host = self.instance().key.node;
        match self.choose(&Vec::from_iter(0..24)) {
            0 | 1 => machine.expire_lease(nacos_lease(1)),
            2 => machine.deregister(&host, None, Some("service:x")),
            3 => machine.deregister(&host, None, None),
            4 => _ = machine.register(node(&host, 0), vec![service("X", "db", &["c"])], vec![]),
            _ => {}
        }
    }
}

#[test]
fn the_hash_of_a_log_of_instances_is_that_of_release_0_4_0() {
    let mut machine = Machine::default();
    machine.run(Command::StateVersionV1(11));

    let mut generator = InstanceLogGenerator(RunningHash::new(0));
    for _ in 0..5_000 {
        generator.apply_next(&mut machine);
    }
    assert_eq!(format!("{:016x}", machine.state.hash()), "a1bf70027e971624");
}
