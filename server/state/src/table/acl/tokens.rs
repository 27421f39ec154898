//! ACL tokens. They can be looked up by accessor id, by secret, by auth method and by expiry.

use std::fmt;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use model::row::AclTokenV1;
use model::{AclId, LogIndex, Name};

use super::{Identities, LOWEST_ID, intern_identities};
use crate::change::Table;
use crate::fold::fold;
use crate::hash::RunningHash;
use crate::intern::Interner;
use crate::state::Space;
use crate::table::record::{Rows, TableRecord, cap_both};

/// Rows by accessor id.
#[derive(Clone, Default)]
pub(crate) struct AclTokens {
    rows: OrdMap<AclId, Arc<AclTokenV1>>,
    by_secret: OrdMap<Name, AclId>,
    /// Tokens that were created by a login, by the lower-case name of their auth method.
    by_method: OrdSet<(Name, AclId)>,
    /// Tokens that expire, by the time from which they are invalid, in Unix milliseconds.
    by_expiry: OrdSet<(u64, AclId)>,
}

/// Leaves out the index of secrets, so that no secret gets into a log.
impl fmt::Debug for AclTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AclTokens").field("rows", &self.rows).finish_non_exhaustive()
    }
}

impl AclTokens {
    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn get(&self, accessor: AclId) -> Option<&Arc<AclTokenV1>> {
        self.rows.get(&accessor)
    }

    pub(crate) fn with_secret(&self, secret: &str) -> Option<&Arc<AclTokenV1>> {
        self.rows.get(self.by_secret.get(secret)?)
    }

    /// Whether this text is the accessor id or the secret of a token.
    pub(crate) fn uses(&self, text: &str) -> bool {
        let id = text.parse().ok().filter(|id: &AclId| id.to_string() == text);
        id.is_some_and(|id| self.rows.contains_key(&id)) || self.by_secret.contains_key(text)
    }

    /// Tokens that this auth method created, ordered by accessor id. The name must be in lower
    /// case.
    pub(crate) fn of_method(&self, method: &Name) -> impl Iterator<Item = &Arc<AclTokenV1>> {
        self.by_method
            .range((Name::clone(method), LOWEST_ID)..)
            .take_while(move |(at, _)| at == method)
            .filter_map(|(_, accessor)| self.rows.get(accessor))
    }

    /// Tokens that have expired at this time, ordered by the time at which they expired.
    pub(crate) fn expired(&self, now_ms: u64) -> impl Iterator<Item = &Arc<AclTokenV1>> {
        self.by_expiry
            .iter()
            .take_while(move |(expires_ms, _)| *expires_ms <= now_ms)
            .filter_map(|(_, accessor)| self.rows.get(accessor))
    }

    fn put(&mut self, row: Arc<AclTokenV1>) -> Option<Arc<AclTokenV1>> {
        let before = self.remove(row.accessor);
        self.by_secret.insert(Name::clone(&row.secret.0), row.accessor);
        if !row.auth_method.is_empty() {
            self.by_method.insert((fold(&row.auth_method), row.accessor));
        }
        if row.expires_ms > 0 {
            self.by_expiry.insert((row.expires_ms, row.accessor));
        }
        self.rows.insert(row.accessor, row);
        before
    }

    pub(super) fn remove(&mut self, accessor: AclId) -> Option<Arc<AclTokenV1>> {
        let row = self.rows.remove(&accessor)?;
        self.by_secret.remove(&row.secret.0);
        self.by_method.remove(&(fold(&row.auth_method), accessor));
        self.by_expiry.remove(&(row.expires_ms, accessor));
        Some(row)
    }

    /// All rows, ordered by accessor id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<AclTokenV1>> {
        self.rows.values()
    }

    /// Invariant: secondary indexes match the rows, and no two tokens have the same secret.
    fn verify(&self) -> Result<(), String> {
        let mut rebuilt = Self::default();
        for row in self.iter() {
            rebuilt.put(Arc::clone(row));
        }
        if rebuilt.by_secret != self.by_secret
            || rebuilt.by_method != self.by_method
            || rebuilt.by_expiry != self.by_expiry
            || self.by_secret.len() != self.rows.len()
        {
            return Err("indexes of ACL tokens do not follow from their rows".into());
        }
        Ok(())
    }
}

impl TableRecord for Arc<AclTokenV1> {
    fn type_name(&self) -> &'static str {
        "ACLToken"
    }

    fn hash_key(&self, hash: &mut RunningHash) {
        hash.bytes(&self.accessor.0);
    }

    fn snapshot_bytes(&self) -> usize {
        let identities = Identities {
            services: &self.service_identities,
            nodes: &self.node_identities,
            templated: &self.templated_policies,
        };
        128 + self.secret.0.len()
            + self.description.len()
            + self.auth_method.len()
            + 17 * (self.policies.len() + self.roles.len())
            + identities.snapshot_bytes()
    }

    fn intern(&mut self, names: &Interner) {
        let row = Arc::make_mut(self);
        names.name(&mut row.auth_method);
        intern_identities(
            &mut row.service_identities,
            &mut row.node_identities,
            &mut row.templated_policies,
            names,
        );
    }

    fn cap_indexes(&mut self, cap: LogIndex) {
        let row = Arc::make_mut(self);
        cap_both(&mut row.create_index, &mut row.modify_index, cap);
    }

    /// Does not check that the token's auth method exists. If the token comes from the primary
    /// datacenter, its auth method exists only in that datacenter.
    fn admit(&self, space: &Space) -> Result<(), &'static str> {
        match space.acl.tokens.with_secret(&self.secret.0) {
            Some(_) => Err("two ACL tokens have one secret"),
            None => Ok(()),
        }
    }

    fn put(self, space: &mut Space) -> bool {
        space.acl.tokens.put(self).is_some()
    }

    fn rows(space: &Space) -> Rows {
        Box::new(space.acl.tokens.rows.clone().into_iter().map(|(_, row)| row.into()))
    }

    fn verify(space: &Space) -> Result<(), String> {
        space.acl.tokens.verify()?;
        space.acl.tokens.iter().try_for_each(|row| {
            space.indexes.verify_row(Table::AclTokens, row.create_index, row.modify_index)
        })
    }
}
