//! Compares access control with a simple model.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::LogIndex;
use model::command::{AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, Command, Outcome};
use model::row::AclTokenV1;
use proptest::prelude::*;

use super::acl_rows::{acl_write, stored};
use super::fixture::Machine;
use crate::change::Table;

/// Table and lower-case id or name of a row.
type Key = (Table, String);

/// A simple model that the tables are compared with: a plain list that every command searches.
#[derive(Default)]
struct NaiveAcl {
    rows: Vec<AclRowV1>,
    /// Index of the last entry that changed each table.
    tables: BTreeMap<Table, u64>,
    bootstrap: u64,
}

fn key(row: &AclRowV1) -> Key {
    match row {
        AclRowV1::Token(row) => (Table::AclTokens, row.accessor.to_string()),
        AclRowV1::Policy(row) => (Table::AclPolicies, row.id.to_string()),
        AclRowV1::Role(row) => (Table::AclRoles, row.id.to_string()),
        AclRowV1::AuthMethod(row) => (Table::AclAuthMethods, row.name.to_lowercase()),
        AclRowV1::BindingRule(row) => (Table::AclBindingRules, row.id.to_string()),
        AclRowV1::User(row) => (Table::AclUsers, row.accessor.to_string()),
    }
}

fn wanted(key: &AclKeyV1) -> Key {
    match key {
        AclKeyV1::Token(id) => (Table::AclTokens, id.to_string()),
        AclKeyV1::Policy(id) => (Table::AclPolicies, id.to_string()),
        AclKeyV1::Role(id) => (Table::AclRoles, id.to_string()),
        AclKeyV1::AuthMethod(name) => (Table::AclAuthMethods, name.to_lowercase()),
        AclKeyV1::BindingRule(id) => (Table::AclBindingRules, id.to_string()),
        AclKeyV1::User(id) => (Table::AclUsers, id.to_string()),
    }
}

/// Texts that no other row of the same table may use.
fn claims(row: &AclRowV1) -> BTreeSet<Key> {
    let texts = match row {
        AclRowV1::Token(row) => vec![row.accessor.to_string(), row.secret.0.to_string()],
        AclRowV1::Policy(row) => vec![row.name.to_lowercase()],
        AclRowV1::Role(row) => vec![row.name.to_lowercase()],
        AclRowV1::User(row) => vec![row.name.to_lowercase()],
        AclRowV1::AuthMethod(_) | AclRowV1::BindingRule(_) => vec![],
    };
    texts.into_iter().map(|text| (key(row).0, text)).collect()
}

fn indexes(row: &mut AclRowV1) -> [&mut LogIndex; 2] {
    match row {
        AclRowV1::Token(row) => [&mut row.create_index, &mut row.modify_index],
        AclRowV1::Policy(row) => [&mut row.create_index, &mut row.modify_index],
        AclRowV1::Role(row) => [&mut row.create_index, &mut row.modify_index],
        AclRowV1::AuthMethod(row) => [&mut row.create_index, &mut row.modify_index],
        AclRowV1::BindingRule(row) => [&mut row.create_index, &mut row.modify_index],
        AclRowV1::User(row) => [&mut row.create_index, &mut row.modify_index],
    }
}

impl NaiveAcl {
    /// Applies a command. Returns whether it is accepted.
    fn write(&mut self, command: &AclCommandV1, at: u64) -> bool {
        match command {
            AclCommandV1::Put(rows, mode) => self.put(rows, *mode, at),
            AclCommandV1::Delete(keys) => {
                keys.iter().for_each(|key| self.delete(&wanted(key), at));
                true
            }
            AclCommandV1::RecordSecret { .. } => true,
            AclCommandV1::Bootstrap { token, reset } => {
                let configured = *reset == AclCommandV1::INITIAL_MANAGEMENT;
                if self.bootstrap != 0 && !configured && reset.0 != self.bootstrap {
                    return false;
                }
                let has_secret = |row: &AclRowV1| match row {
                    AclRowV1::Token(row) => row.secret == token.secret,
                    _ => false,
                };
                let done = match self.rows.iter().any(has_secret) {
                    true => configured,
                    false => self.put(&[AclRowV1::Token(token.clone())], AclPutModeV1::Create, at),
                };
                if done && (self.bootstrap == 0 || !configured) {
                    self.bootstrap = at;
                }
                done
            }
        }
    }

    /// Builds the complete result, and accepts the command if this result breaks no rule.
    fn put(&mut self, rows: &[AclRowV1], mode: AclPutModeV1, at: u64) -> bool {
        let old = |row: &AclRowV1| self.rows.iter().find(|old| key(old) == key(row));
        let keys: BTreeSet<Key> = rows.iter().map(key).collect();
        let mut after = self.rows.clone();
        after.retain(|row| !keys.contains(&key(row)));
        let mut changed = vec![];
        for row in rows {
            let mut new = row.clone();
            let stored = old(row).cloned();
            if let Some(mut stored) = stored.clone() {
                let [create, modify] = indexes(&mut stored).map(|index| *index);
                [*indexes(&mut new)[0], *indexes(&mut new)[1]] = [create, modify];
            }
            if stored.as_ref() != Some(&new) {
                let create = stored.map_or(LogIndex(at), |mut old| *indexes(&mut old)[0]);
                [*indexes(&mut new)[0], *indexes(&mut new)[1]] = [create, LogIndex(at)];
                changed.push(key(row).0);
            }
            after.push(new);
        }
        let claims: Vec<Key> = after.iter().flat_map(claims).collect();
        let methods: BTreeSet<String> = after
            .iter()
            .map(key)
            .filter(|key| key.0 == Table::AclAuthMethods)
            .map(|key| key.1)
            .collect();
        let has_method = |row: &AclRowV1| match row {
            AclRowV1::BindingRule(row) => methods.contains(&row.auth_method.to_lowercase()),
            AclRowV1::Token(row) if mode == AclPutModeV1::Create => {
                row.auth_method.is_empty() || methods.contains(&row.auth_method.to_lowercase())
            }
            _ => true,
        };
        let accepted = keys.len() == rows.len()
            && claims.iter().collect::<BTreeSet<_>>().len() == claims.len()
            && rows.iter().all(has_method)
            && rows.iter().all(|row| match mode {
                AclPutModeV1::Create => old(row).is_none(),
                AclPutModeV1::Update => old(row).is_some(),
                AclPutModeV1::Any => true,
                AclPutModeV1::UpdateAt(_) => unreachable!("the random commands have no index"),
            });
        if accepted {
            self.rows = after;
            self.tables.extend(changed.into_iter().map(|table| (table, at)));
        }
        accepted
    }

    fn delete(&mut self, gone: &Key, at: u64) {
        let Some(found) = self.rows.iter().find(|row| key(row) == *gone).cloned() else { return };
        let belongs = |row: &AclRowV1| match (&found, row) {
            (AclRowV1::AuthMethod(method), AclRowV1::BindingRule(row)) => {
                row.auth_method.to_lowercase() == method.name.to_lowercase()
            }
            (AclRowV1::AuthMethod(method), AclRowV1::Token(row)) => {
                row.auth_method.to_lowercase() == method.name.to_lowercase()
                    && (row.local || &*method.token_locality == "global")
            }
            _ => false,
        };
        let tables = &mut self.tables;
        self.rows.retain(|row| {
            let stays = key(row) != *gone && !belongs(row);
            if !stays {
                tables.insert(key(row).0, at);
            }
            stays
        });
    }

    /// All rows, in the order in which clients see them.
    fn sorted(&self) -> Vec<AclRowV1> {
        let mut rows = self.rows.clone();
        rows.sort_by_key(|row| match row {
            AclRowV1::Policy(row) => (Table::AclPolicies, row.name.to_lowercase()),
            AclRowV1::Role(row) => (Table::AclRoles, row.name.to_lowercase()),
            row => key(row),
        });
        rows
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn access_control_behaves_like_the_plain_model(
        commands in prop::collection::vec(acl_write(), 1..60),
    ) {
        let (mut machine, mut naive) = (Machine::default(), NaiveAcl::default());
        for command in commands {
            let accepted = naive.write(&command, machine.index + 1);
            let outcome = machine.run(Command::AclV1(command.clone()));
            prop_assert_eq!(outcome == Outcome::Done, accepted, "{:?}: {:?}", command, outcome);
            prop_assert_eq!(stored(&machine.state), naive.sorted());
            let acl = machine.state.acl();
            prop_assert_eq!(acl.bootstrap_index().0, naive.bootstrap);
            prop_assert_eq!(acl.index().0, naive.tables.values().copied().max().unwrap_or(0));
            for now_ms in [0, 2_000, 9_000] {
                let found = acl.expired_tokens(now_ms).count();
                let expired = |row: &&Arc<AclTokenV1>| (1..=now_ms).contains(&row.expires_ms);
                prop_assert_eq!(found, acl.tokens().iter().filter(expired).count());
            }
        }
    }
}
