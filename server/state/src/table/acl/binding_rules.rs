//! ACL binding rules. They can be looked up by id and by auth method.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::AclBindingRuleV1;
use model::{AclId, LogIndex, Name};

use super::LOWEST_ID;
use crate::change::Table;
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord, cap_both};

/// Rows by id.
#[derive(Debug, Clone, Default)]
pub(crate) struct AclBindingRules {
    rows: OrdMap<AclId, Arc<AclBindingRuleV1>>,
    /// Rules by the lower-case name of their auth method.
    by_method: OrdSet<(Name, AclId)>,
}

impl AclBindingRules {
    pub(crate) fn get(&self, id: AclId) -> Option<&Arc<AclBindingRuleV1>> {
        self.rows.get(&id)
    }

    /// Rules of this auth method, ordered by id. The name must be in lower case.
    pub(crate) fn of_method(&self, method: &Name) -> impl Iterator<Item = &Arc<AclBindingRuleV1>> {
        self.by_method
            .range((Name::clone(method), LOWEST_ID)..)
            .take_while(move |(at, _)| at == method)
            .filter_map(|(_, id)| self.rows.get(id))
    }

    fn put(&mut self, row: Arc<AclBindingRuleV1>) -> Option<Arc<AclBindingRuleV1>> {
        let before = self.remove(row.id);
        self.by_method.insert((fold(&row.auth_method), row.id));
        self.rows.insert(row.id, row);
        before
    }

    pub(super) fn remove(&mut self, id: AclId) -> Option<Arc<AclBindingRuleV1>> {
        let row = self.rows.remove(&id)?;
        self.by_method.remove(&(fold(&row.auth_method), id));
        Some(row)
    }

    /// All rows, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<AclBindingRuleV1>> {
        self.rows.values()
    }
}

impl TableRecord for Arc<AclBindingRuleV1> {
    fn type_name(&self) -> &'static str {
        "ACLBindingRule"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&self.id.0);
    }

    fn snapshot_bytes(&self) -> usize {
        let texts = [
            &self.description,
            &self.auth_method,
            &self.selector,
            &self.bind_type,
            &self.bind_name,
        ];
        let vars = self.bind_vars.iter().map(|(key, value)| 10 + key.len() + value.len());
        96 + texts.map(|text| text.len()).iter().sum::<usize>() + vars.sum::<usize>()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.auth_method);
        names.name(&mut row.bind_type);
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        match space.acl.auth_methods.get(&fold(&self.auth_method)) {
            Some(_) => Ok(()),
            None => Err("a binding rule belongs to an auth method that does not exist"),
        }
    }

    fn put(self, space: &mut Space) -> bool {
        space.acl.binding_rules.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.acl.binding_rules.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    /// Invariant: the auth method of every rule exists.
    fn verify(space: &Space) -> Result<(), String> {
        let mut rebuilt = AclBindingRules::default();
        for row in space.acl.binding_rules.iter() {
            space.indexes.verify_row(Table::AclBindingRules, row.create_index, row.modify_index)?;
            if let Err(why) = row.admit(space) {
                return Err(format!("{}: {why}", row.id));
            }
            rebuilt.put(Arc::clone(row));
        }
        if rebuilt.by_method != space.acl.binding_rules.by_method {
            return Err("the index of binding rules does not follow from their rows".into());
        }
        Ok(())
    }
}
