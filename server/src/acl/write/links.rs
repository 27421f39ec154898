//! The links and identities that give permissions to tokens and roles.

use std::collections::BTreeMap;

use model::acl::{AclLink, is_identity_name, template};
use model::row::{NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::{AclId, Name};
use state::AclTables;

use crate::acl::rejected;

/// Maximum number of links or identities of one kind. Consul has no such limit.
const LINKS_MAX: usize = 1_024;

/// The kind of object that gets the links. Error texts name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkOwnerKind {
    Token {
        /// Whether the token is valid only in this datacenter.
        local: bool,
    },
    Role,
}

impl LinkOwnerKind {
    fn word(self) -> &'static str {
        match self {
            LinkOwnerKind::Token { .. } => "token",
            LinkOwnerKind::Role => "role",
        }
    }
}

/// Returns the ids of the policies to which these links point, each once.
pub(super) fn policies(links: &[AclLink], tables: &AclTables) -> Result<Vec<AclId>, RpcError> {
    let named = |name: &str| tables.policy_named(name).map(|row| row.id);
    resolve("policy", links, named, |id| tables.policy(id).is_some())
}

/// Returns the ids of the roles to which these links point, each once.
pub(super) fn roles(links: &[AclLink], tables: &AclTables) -> Result<Vec<AclId>, RpcError> {
    let named = |name: &str| tables.role_named(name).map(|row| row.id);
    resolve("role", links, named, |id| tables.role(id).is_some())
}

fn resolve(
    kind: &str,
    links: &[AclLink],
    named: impl Fn(&str) -> Option<AclId>,
    exists: impl Fn(AclId) -> bool,
) -> Result<Vec<AclId>, RpcError> {
    check_number(links.len())?;
    let mut ids = Vec::with_capacity(links.len());
    for AclLink { id, name } in links {
        let found = match &**id {
            "" => named(name).ok_or_else(|| format!("name {}", quote(name))),
            id => id.parse().ok().filter(|id| exists(*id)).ok_or(format!("ID {}", quote(id))),
        };
        let id = found.map_err(|what| rejected(format!("No such ACL {kind} with {what}")))?;
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    Ok(ids)
}

/// Checks identities of services. Combines identities with the same name.
pub(super) fn services(
    rows: &[ServiceIdentityV1],
    owner: LinkOwnerKind,
) -> Result<Vec<ServiceIdentityV1>, RpcError> {
    check_number(rows.len())?;
    let mut combined: Vec<ServiceIdentityV1> = Vec::with_capacity(rows.len());
    let mut positions: BTreeMap<&Name, usize> = BTreeMap::new();
    for row in rows {
        let name = quote(&row.service);
        if row.service.is_empty() {
            let text = "Service identity is missing the service name field on this";
            return Err(rejected(format!("{text} {}", owner.word())));
        }
        if owner == (LinkOwnerKind::Token { local: true }) && !row.datacenters.is_empty() {
            return Err(rejected(format!(
                "Service identity {name} cannot specify a list of datacenters on a local token"
            )));
        }
        if !is_identity_name(&row.service) {
            return Err(rejected(format!(
                "Service identity {name} has an invalid name. Only lowercase alphanumeric \
                 characters, '-' and '_' are allowed"
            )));
        }
        let known = positions.get(&row.service).and_then(|at| combined.get_mut(*at));
        match known {
            Some(known) => add_datacenters(&mut known.datacenters, &row.datacenters),
            None => {
                positions.insert(&row.service, combined.len());
                combined.push(row.clone());
            }
        }
    }
    Ok(combined)
}

/// Adds datacenters to the list of an identity. An empty list stands for all datacenters.
fn add_datacenters(known: &mut Vec<Name>, more: &[Name]) {
    if known.is_empty() || more.is_empty() {
        known.clear();
        return;
    }
    known.extend_from_slice(more);
    known.sort();
    known.dedup();
}

/// Checks identities of nodes. Removes repeated ones.
pub(super) fn nodes(
    rows: &[NodeIdentityV1],
    owner: LinkOwnerKind,
) -> Result<Vec<NodeIdentityV1>, RpcError> {
    check_number(rows.len())?;
    let missing = |field: &str| {
        rejected(format!("Node identity is missing the {field} field on this {}", owner.word()))
    };
    for row in rows {
        if row.node.is_empty() {
            return Err(missing("node name"));
        }
        if row.datacenter.is_empty() {
            return Err(missing("datacenter"));
        }
        if !is_identity_name(&row.node) {
            return Err(rejected(
                "Node identity has an invalid name. Only lowercase alphanumeric characters, '-' and \
                 '_' are allowed",
            ));
        }
    }
    Ok(without_repetitions(rows))
}

/// Checks policies made from templates. Removes repeated ones.
pub(super) fn templated(
    rows: &[TemplatedPolicyV1],
    owner: LinkOwnerKind,
) -> Result<Vec<TemplatedPolicyV1>, RpcError> {
    check_number(rows.len())?;
    for row in rows {
        let name = &row.template;
        if name.is_empty() {
            let text = "templated policy is missing the template name field on this";
            return Err(rejected(format!("{text} {}", owner.word())));
        }
        let template = template(name).ok_or_else(|| {
            rejected(format!("no such ACL templated policy with Name {}", quote(name)))
        })?;
        template.render(&row.name).map_err(|error| rejected(error.to_string()))?;
    }
    Ok(without_repetitions(rows))
}

pub(super) fn without_repetitions<T: Clone + PartialEq>(rows: &[T]) -> Vec<T> {
    let mut kept = Vec::with_capacity(rows.len());
    for row in rows {
        if !kept.contains(row) {
            kept.push(row.clone());
        }
    }
    kept
}

fn check_number(number: usize) -> Result<(), RpcError> {
    match number > LINKS_MAX {
        true => Err(rejected(format!("{number} links or identities exceed {LINKS_MAX}"))),
        false => Ok(()),
    }
}
