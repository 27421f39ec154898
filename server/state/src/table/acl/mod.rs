//! Tables of access control.
//!
//! Links to policies and roles may point to rows that do not exist, because deleting a policy or
//! role does not change the rows that link to it. All other references are valid.

mod auth_methods;
mod binding_rules;
mod named;
mod policies;
mod roles;
mod tokens;
mod users;

use std::sync::Arc;

use model::acl::AclNames;
use model::command::AclKeyV1;
use model::row::{
    AclPolicyV1, AclRoleV1, AclUserV1, NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1,
};
use model::{AclId, Name};

use self::auth_methods::AclAuthMethods;
use self::binding_rules::AclBindingRules;
use self::named::NamedRows;
use self::tokens::AclTokens;
use crate::change::Row;
use crate::fold::fold;
use crate::intern::Interner;

/// The lowest id, with which range reads of secondary indexes begin.
const LOWEST_ID: AclId = AclId([0; 16]);

/// The tables of access control.
#[derive(Debug, Clone, Default)]
pub(crate) struct Acl {
    pub(crate) tokens: AclTokens,
    pub(crate) policies: NamedRows<AclPolicyV1>,
    pub(crate) roles: NamedRows<AclRoleV1>,
    pub(crate) auth_methods: AclAuthMethods,
    pub(crate) binding_rules: AclBindingRules,
    /// Users by the accessor id of their token.
    pub(crate) users: Arc<NamedRows<AclUserV1>>,
}

impl Acl {
    /// Removes the row with this key, and returns it.
    pub(crate) fn remove(&mut self, key: &AclKeyV1) -> Option<Row> {
        match key {
            AclKeyV1::Token(id) => self.tokens.remove(*id).map(Row::from),
            AclKeyV1::Policy(id) => self.policies.remove(*id).map(Row::from),
            AclKeyV1::Role(id) => self.roles.remove(*id).map(Row::from),
            AclKeyV1::AuthMethod(name) => self.auth_methods.remove(&fold(name)).map(Row::from),
            AclKeyV1::BindingRule(id) => self.binding_rules.remove(*id).map(Row::from),
            AclKeyV1::User(id) => Arc::make_mut(&mut self.users).remove(*id).map(Row::from),
        }
    }

    /// Whether there is a row with this key.
    pub(crate) fn contains(&self, key: &AclKeyV1) -> bool {
        match key {
            AclKeyV1::Token(id) => self.tokens.get(*id).is_some(),
            AclKeyV1::Policy(id) => self.policies.get(*id).is_some(),
            AclKeyV1::Role(id) => self.roles.get(*id).is_some(),
            AclKeyV1::AuthMethod(name) => self.auth_methods.get(&fold(name)).is_some(),
            AclKeyV1::BindingRule(id) => self.binding_rules.get(*id).is_some(),
            AclKeyV1::User(id) => self.users.get(*id).is_some(),
        }
    }

    /// Returns the names of these policies and roles. Leaves out those that do not exist.
    pub(crate) fn names<'a>(
        &self,
        policies: impl IntoIterator<Item = &'a AclId>,
        roles: impl IntoIterator<Item = &'a AclId>,
    ) -> AclNames {
        AclNames { policies: self.policies.names(policies), roles: self.roles.names(roles) }
    }
}

/// The identities and templates of a token or role.
struct Identities<'a> {
    services: &'a [ServiceIdentityV1],
    nodes: &'a [NodeIdentityV1],
    templated: &'a [TemplatedPolicyV1],
}

impl Identities<'_> {
    /// Estimates how many bytes the identities take in a snapshot. The estimate may be too high.
    fn snapshot_bytes(&self) -> usize {
        let services = self.services.iter();
        let services = services.map(|row| 10 + row.service.len() + texts_bytes(&row.datacenters));
        let nodes = self.nodes.iter().map(|row| 10 + row.node.len() + row.datacenter.len());
        let templated = self
            .templated
            .iter()
            .map(|row| 15 + row.template.len() + row.name.len() + texts_bytes(&row.datacenters));
        services.chain(nodes).chain(templated).sum()
    }
}

/// Interns the names in identities and templates, so that equal names share their memory.
fn intern_identities(
    services: &mut [ServiceIdentityV1],
    nodes: &mut [NodeIdentityV1],
    templated: &mut [TemplatedPolicyV1],
    names: &Interner,
) {
    for row in services {
        names.name(&mut row.service);
        row.datacenters.iter_mut().for_each(|name| names.name(name));
    }
    for row in nodes {
        names.name(&mut row.node);
        names.name(&mut row.datacenter);
    }
    for row in templated {
        names.name(&mut row.template);
        names.name(&mut row.name);
        row.datacenters.iter_mut().for_each(|name| names.name(name));
    }
}

/// Estimates how many bytes a list of texts takes in a snapshot. The estimate may be too high.
fn texts_bytes(texts: &[Name]) -> usize {
    5 + texts.iter().map(|text| 5 + text.len()).sum::<usize>()
}
