//! Refuses to write or attach the mark `home = true` while an agent would ignore it.
//!
//! Only a change that adds a mark is refused. Logins, copies from the primary datacenter and restores
//! only repeat marks that were accepted before, and are not checked.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::AclId;
use model::acl::{PolicyRules, objection_to_marks};
use model::command::AclRowV1;
use model::gossip::members::Membership;
use model::row::{AclBindingRuleV1, AclPolicyV1, AclRoleV1, AclTokenV1};
use model::rpc::RpcError;
use state::AclTables;

use crate::acl::expansion::TokenExpansion;
use crate::acl::rejected;

/// The namespaces that an object marks.
type Marks = BTreeSet<String>;

/// Fails if one of the rows adds a mark, and gossip shows a member that would ignore it.
pub(crate) fn check_new_marks(
    rows: &[AclRowV1],
    tables: &AclTables,
    gossip: &dyn Membership,
) -> Result<(), RpcError> {
    match objection_to_marks(gossip) {
        Some(objection) if rows.iter().any(|row| adds_mark(row, tables)) => {
            Err(rejected(objection))
        }
        _ => Ok(()),
    }
}

fn adds_mark(row: &AclRowV1, tables: &AclTables) -> bool {
    let (new, stored) = match row {
        AclRowV1::Policy(policy) => {
            (of_policy(policy), tables.policy(policy.id).map(|it| of_policy(&it)))
        }
        AclRowV1::Role(role) => {
            (of_role(role, tables), tables.role(role.id).map(|it| of_role(&it, tables)))
        }
        AclRowV1::Token(token) => {
            (of_token(token, tables), tables.token(token.accessor).map(|it| of_token(&it, tables)))
        }
        AclRowV1::BindingRule(rule) => {
            (of_rule(rule, tables), tables.binding_rule(rule.id).map(|it| of_rule(&it, tables)))
        }
        AclRowV1::AuthMethod(_) | AclRowV1::User(_) => return false,
    };
    !new.is_subset(&stored.unwrap_or_default())
}

fn of_policy(policy: &AclPolicyV1) -> Marks {
    PolicyRules::of_policy(policy).map(|rules| rules.home_marks().clone()).unwrap_or_default()
}

fn of_policies(policies: impl IntoIterator<Item = Arc<AclPolicyV1>>) -> Marks {
    policies.into_iter().flat_map(|policy| of_policy(&policy)).collect()
}

fn of_links(policies: impl IntoIterator<Item = AclId>, tables: &AclTables) -> Marks {
    of_policies(policies.into_iter().filter_map(|id| tables.policy(id)))
}

fn of_role(role: &AclRoleV1, tables: &AclTables) -> Marks {
    of_links(role.policies.iter().copied(), tables)
}

fn of_token(token: &AclTokenV1, tables: &AclTables) -> Marks {
    of_policies(TokenExpansion::of(token, tables).policies)
}

/// Returns the marks of all policies that a binding rule can give to a login.
fn of_rule(rule: &AclBindingRuleV1, tables: &AclTables) -> Marks {
    let can_bind = |name: &str| can_result_in(&rule.bind_name, name);
    match &*rule.bind_type {
        "policy" => of_policies(tables.policies().into_iter().filter(|it| can_bind(&it.name))),
        "role" => {
            let roles = tables.roles().into_iter().filter(|it| can_bind(&it.name));
            let links: BTreeSet<AclId> = roles.flat_map(|role| role.policies.clone()).collect();
            of_links(links, tables)
        }
        _ => Marks::new(),
    }
}

/// Whether a `BindName` can result in a name. Everything from its first variable to its last one
/// counts as any text.
fn can_result_in(bind_name: &str, name: &str) -> bool {
    let bind_name = bind_name.to_lowercase();
    let name = name.to_lowercase();
    let Some((start, rest)) = bind_name.split_once("${") else { return bind_name == name };

    let end = rest.rsplit_once('}').map_or("", |(_, end)| end);
    name.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
}
