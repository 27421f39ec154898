//! Tests that a deleted namespace comes back, also into a new one with its name.

mod teams;

use model::command::{Command, KvCommandV1, NamespaceCommandV1};
use model::undo::{EffectV1, ItemKindV1, RecoveryV1};
use proptest::prelude::*;

use super::skipped;
use crate::change::{Row, Table};
use crate::tests::appconfig::random::{further_command, plain_command, reviewed_command};
use crate::tests::fixture::{Machine, put};
use crate::tests::namespaces::settings;
use crate::tests::random;

const TEAM: &str = "team";

fn commands() -> impl Strategy<Value = Vec<Command>> {
    let command = prop_oneof![3 => random::command(), 1 => plain_command(), 2 => further_command(), 1 => reviewed_command()];
    prop::collection::vec(command, 0..40)
}

impl Machine {
    fn create_team(&mut self, commands: Vec<Command>) {
        self.namespace(NamespaceCommandV1::Create(settings(TEAM)));
        commands.into_iter().for_each(|command| _ = self.run_there(TEAM, command));
    }

    fn delete_team(&mut self) {
        assert!(self.namespace(NamespaceCommandV1::Delete(TEAM.into())));
    }

    /// Returns the keys outside of locks, and the releases and queries, without their indexes.
    fn contents(&self) -> Vec<String> {
        let tables = [
            Table::Kv,
            Table::AppReleases,
            Table::AppDrafts,
            Table::AppTags,
            Table::PreparedQueries,
        ];
        let rows = tables.into_iter().flat_map(|table| table.rows(self.state.space(TEAM)));
        let described = rows.filter_map(|row| match row {
            Row::Kv(row) if !row.is_lock() => Some(format!("{:?} {:?}", row.key(), row.value())),
            Row::AppRelease(row) => {
                Some(format!("{} {} {:?}", row.file, row.info.number, row.content))
            }
            Row::AppDraft(row) => Some(format!("{} {:?}", row.file, row.content)),
            Row::AppTag(row) => Some(format!("{} {:?}", row.name, row.releases)),
            Row::PreparedQuery(row) if row.session.is_none() => {
                Some(format!("{} {}", row.id, row.name))
            }
            _ => None,
        });
        described.collect()
    }
}

#[test]
fn a_new_namespace_does_not_get_the_history_of_a_deleted_one() {
    let mut machine = Machine::with_undo();
    let set = |value| Command::KvV1(KvCommandV1::Set(put("k", value)));
    machine.create_team(vec![set("1"), set("2")]);
    machine.delete_team();
    let file = machine.last_file();

    machine.create_team(vec![set("new")]);
    assert_eq!(
        machine.state.undo().versions(TEAM, b"k", machine.state.applied(), 9).versions.len(),
        1
    );
    assert_eq!(skipped(&machine.undo_with_file(file)), [("k", EffectV1::ChangedSince)]);
}

#[test]
fn a_deleted_namespace_comes_back_with_its_failovers() {
    let mut machine = Machine::with_undo();
    machine.create_team(vec![crate::tests::traffic::put_regional("web")]);
    machine.delete_team();
    assert!(!machine.state.has_regional_rules(TEAM, "web"));

    let file = machine.last_file();
    assert_eq!(skipped(&machine.undo_with_file(file)), []);
    assert!(machine.state.has_regional_rules(TEAM, "web"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn a_deleted_namespace_comes_back_except_for_what_the_report_lists(commands in commands()) {
        let mut machine = Machine::with_undo();
        machine.create_team(commands);
        let before = machine.clone();
        machine.delete_team();

        let file = machine.last_file();
        let report = machine.undo_with_file(file);
        let is_live = |effect| matches!(effect, EffectV1::Held | EffectV1::OfAgent);
        prop_assert!(skipped(&report).into_iter().all(|(_, effect)| is_live(effect)), "{report:?}");
        if report.skipped.iter().all(|item| item.kind != ItemKindV1::File) {
            prop_assert_eq!(machine.contents(), before.contents());
        }

        // The instances of agents count as restored too, but the agents register them.
        let reported = report.counts.iter().filter(|it| it.kind == ItemKindV1::Instance);
        prop_assert_eq!(reported.map(|it| it.count).sum::<u64>(), before.state.sizes().instances as u64);
        let persistent = before.state.recoverable_rows(TEAM).filter(|row| matches!(row, Row::Service(_)));
        prop_assert_eq!(machine.state.sizes().instances, persistent.count());
        prop_assert_eq!(machine.state.sizes().locks, 0);
        prop_assert!(machine.state.space(TEAM).sessions.iter().next().is_none());
    }

    /// `run_there` checks the invariants of all tables.
    #[test]
    fn any_snapshot_fits_any_namespace_and_leaves_its_keys(earlier in commands(), later in commands()) {
        let mut source = Machine::with_undo();
        source.create_team(earlier);
        let mut machine = Machine::with_undo();
        machine.create_team(later);
        let keys: Vec<_> = machine.state.space(TEAM).kv.rows().collect();

        let part = source.state.namespace_part(&TEAM.into());
        machine.recover(TEAM, part, RecoveryV1::Snapshot { overwrites: false });
        for row in keys {
            prop_assert_eq!(machine.state.space(TEAM).kv.get(row.key()), Some(&row));
        }
        machine.reload();
    }
}
