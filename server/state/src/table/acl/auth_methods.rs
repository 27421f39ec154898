//! ACL auth methods. They can be looked up by name.

use std::sync::Arc;

use imbl::OrdMap;
use model::row::AclAuthMethodV1;
use model::{LogIndex, Name};

use crate::change::Table;
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord, cap_both};

/// Rows by lower-case name.
pub(crate) type AclAuthMethods = OrdMap<Name, Arc<AclAuthMethodV1>>;

impl TableRecord for Arc<AclAuthMethodV1> {
    fn type_name(&self) -> &'static str {
        "ACLAuthMethod"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(fold(&self.name).as_bytes());
    }

    fn snapshot_bytes(&self) -> usize {
        let texts = [
            &self.name,
            &self.kind,
            &self.display_name,
            &self.description,
            &self.token_locality,
            &self.config.0,
        ];
        96 + texts.map(|text| text.len()).iter().sum::<usize>()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        for name in [&mut row.name, &mut row.kind, &mut row.token_locality] {
            names.name(name);
        }
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    fn put(self, space: &mut Space) -> bool {
        space.acl.auth_methods.insert(fold(&self.name), self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.acl.auth_methods.clone().into_iter().map(|(_, row)| row.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        for (name, row) in &space.acl.auth_methods {
            if *name != fold(&row.name) {
                return Err(format!("auth method {} is stored as {name}", row.name));
            }
            space.indexes.verify_row(Table::AclAuthMethods, row.create_index, row.modify_index)?;
        }
        Ok(())
    }
}
