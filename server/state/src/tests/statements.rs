//! Tests of statements about instances: their order, and the owners that they record.

use std::sync::Arc;

use model::command::{Command, Outcome};
use model::instance::owners::{self, OWNERS_MAX};
use model::instance::{
    InstanceChangeV1, InstanceCommandV2, InstanceRead, InstanceStatementV1, StatementContentV1,
};
use model::row::ClientKindV1;
use model::rpc::{Body, Op};
use model::{LogIndex, Name};

use super::clients::{NACOS, OPERATOR, instance, nacos_lease, registration, take_out};
use super::fixture::{Machine, NS};
use crate::{ChangeVerdict, StatementVerdict, WatchRegistry, watch_keys};

impl Machine {
    /// Applies a statement, and returns what the leader would have said about it before.
    pub(super) fn state_as(
        &mut self,
        kind: Option<ClientKindV1>,
        statement: InstanceStatementV1,
    ) -> StatementVerdict {
        let verdict = self.state.clients(NS).judge_statement(kind, &statement, self.now_ms);
        let command = InstanceCommandV2 { kind, accessor: None, statements: vec![statement] };
        assert_eq!(self.run(Command::InstancesV2(Box::new(command))), Outcome::Done);
        verdict
    }

    /// Lets an agent state a change of `web` at this second, which its client has made `age` seconds ago.
    fn state_at(
        &mut self,
        second: u64,
        age: Option<u64>,
        change: InstanceChangeV1,
    ) -> ChangeVerdict {
        self.now_ms = second * 1_000;
        let statement = InstanceStatementV1 {
            owner: Some("a".into()),
            age_ms: age.map(|age| age * 1_000),
            ..InstanceStatementV1::new("web".into(), change)
        };
        self.state_as(NACOS, statement).change
    }

    fn hear(&mut self, owner: &str, lease: u64) -> StatementVerdict {
        let (content, owner) = (StatementContentV1::Heard(lease), Some(owner.into()));
        self.state_as(
            NACOS,
            InstanceStatementV1 { service: "web".into(), content, owner, age_ms: None },
        )
    }

    fn ids(&self) -> String {
        let ids: Vec<Name> = self.of_service("web").iter().map(|it| it.key().id).collect();
        ids.join(" ")
    }

    fn owners(&self) -> String {
        owners::of(&self.of_service("web")[0].rows).collect::<Vec<_>>().join(" ")
    }
}

fn add(id: &str, lease: u64) -> InstanceChangeV1 {
    registration("web", lease, vec![instance(1, id)])
}

fn remove(id: &str) -> InstanceChangeV1 {
    InstanceChangeV1::Deregister(instance(1, id).key)
}

#[test]
fn late_change_counts_only_if_the_catalog_has_no_later_one() {
    let mut machine = Machine::default();
    let end = InstanceChangeV1::EndLease;
    // Columns: the second, the age, the change, whether it is outdated, and the instances afterwards.
    for (second, age, change, is_outdated, ids) in [
        (100, None, add("old", 0), false, "old"),
        // Neither of these changes an instance, but both are remembered.
        (114, None, add("old", 0), false, "old"),
        (114, None, remove("new"), false, "old"),
        (120, Some(10), remove("old"), true, "old"),
        (120, Some(10), add("new", 0), true, "old"),
        (120, Some(5), add("new", 0), false, "new old"),
        (120, Some(5), remove("old"), false, "new"),
        (130, None, add("leased", 1), false, "leased new"),
        (140, Some(11), end(1), true, "leased new"),
        (140, Some(11), add("leased", 2), true, "leased new"),
        (140, Some(9), end(1), false, "new"),
        (150, Some(20), add("leased", 1), true, "new"),
        // A client that waits for the result has made the latest change, whatever the clocks say.
        (90, None, add("leased", 1), false, "leased new"),
    ] {
        let verdict = machine.state_at(second, age, change.clone());
        assert_eq!(verdict == ChangeVerdict::Outdated, is_outdated, "{second}: {change:?}");
        assert_eq!(machine.ids(), ids, "{second}: {change:?}");
    }
}

#[test]
fn removal_is_remembered_for_a_week() {
    const DAY: u64 = 86_400;
    let mut machine = Machine::default();
    machine.state_at(DAY, None, remove("a"));
    for (day, ids) in [(7, ""), (9, "a")] {
        machine.state_at(day * DAY, Some(day * DAY), add("a", 0));
        assert_eq!(machine.ids(), ids);
    }
}

#[test]
fn many_removals_do_not_displace_the_end_of_a_lease() {
    let removal = |job: u32| InstanceStatementV1::new("web".into(), remove(&job.to_string()));
    // Entries of state version 11 keep their effect.
    for (version, ids) in [(11, "leased"), (12, "")] {
        let mut machine = Machine::default();
        machine.state.version = version;
        machine.state_at(100, None, add("leased", 1));
        machine.state_at(110, None, InstanceChangeV1::EndLease(1));

        let statements = (0..32_768).map(removal).collect();
        let command = InstanceCommandV2 { kind: NACOS, accessor: None, statements };
        assert_eq!(machine.run(Command::InstancesV2(Box::new(command))), Outcome::Done);

        machine.state_at(120, Some(15), add("leased", 1));
        assert_eq!(machine.ids(), ids, "state version {version}");
    }
}

#[test]
fn instance_without_a_version_is_ordered_by_its_latest_change() {
    let mut machine = Machine { now_ms: 100_000, ..Machine::default() };
    machine.change(NACOS, add("a", 0));
    assert_eq!(machine.state_at(110, Some(11), remove("a")), ChangeVerdict::Outdated);
    assert_eq!(machine.state_at(110, Some(9), remove("a")), ChangeVerdict::Needed);
}

#[test]
fn instance_that_has_moved_to_a_closed_connection_leaves_its_old_lease() {
    let mut machine = Machine::default();
    machine.state_at(100, None, add("leased", 1));
    machine.state_at(100, None, add("persistent", 0));
    machine.now_ms = 200_000;
    for (id, age_ms, ids) in [
        ("leased", 101_000, "leased persistent"),
        ("persistent", 1_000, "leased persistent"),
        ("leased", 1_000, "persistent"),
    ] {
        let content = StatementContentV1::RemoveLeased(instance(1, id).key);
        let (service, age_ms) = ("web".into(), Some(age_ms));
        machine.state_as(NACOS, InstanceStatementV1 { service, content, owner: None, age_ms });
        assert_eq!(machine.ids(), ids);
    }
}

#[test]
fn check_of_an_instance_names_the_agents_that_hear_it() {
    let mut machine = Machine::default();
    assert_eq!(machine.hear("b", 1).change, ChangeVerdict::Missing);
    machine.state_at(100, None, add("w", 1));
    assert_eq!(machine.owners(), "a");
    assert!(machine.hear("b", 1).is_needed());
    assert!(!machine.hear("b", 1).is_needed(), "a known owner needs no log entry");
    machine.expire_lease(nacos_lease(1));
    assert_eq!(machine.owners(), "a b");
    for n in 1..OWNERS_MAX {
        machine.hear(&n.to_string(), 1);
    }
    assert_eq!(machine.owners(), "b 1 2 3 4 5 6 7");
    machine.now_ms += 5_000;
    machine.state_as(NACOS, InstanceStatementV1::new("web".into(), add("w", 1)));
    assert_eq!(machine.owners(), "", "the client uses an agent that does not speak for it");
}

#[test]
fn owner_is_woken_by_the_changes_of_others_only() {
    let (mut machine, registry) = (Machine::default(), Arc::new(WatchRegistry::default()));
    machine.state_at(100, None, add("w", 1));
    let key = instance(1, "w").key;
    let mut after = LogIndex(machine.index);
    // Each step comes with the numbers of instances in the registrations that the owner then gets.
    type Step<'a> = &'a dyn Fn(&mut Machine);
    let steps: [(Step<'_>, &[usize]); 5] = [
        (&|it| _ = it.state_at(110, None, add("own", 2)), &[]),
        (&|it| _ = it.change(NACOS, add("unowned", 3)), &[]),
        (&|it| _ = it.change(OPERATOR, take_out(key.clone())), &[1]),
        (&|it| _ = it.hear("b", 1), &[1]),
        (&|it| it.deregister(&key.node, Some("w"), None), &[0]),
    ];
    for (number, (step, wanted)) in steps.into_iter().enumerate() {
        let read = Op::from(InstanceRead::ChangedFor { owner: "a".into(), after });
        let waiter = registry.register(&watch_keys(NS, &read));
        step(&mut machine);
        registry.wake(&machine.changes);
        let answer = machine.ask(&read);
        let Body::Registrations(changed) = answer.body else { panic!("{:?}", answer.body) };
        let sizes: Vec<usize> = changed.iter().map(|it| it.instances.len()).collect();
        assert_eq!((&sizes[..], waiter.is_woken()), (wanted, !wanted.is_empty()), "step {number}");
        after = answer.index;
    }
}
