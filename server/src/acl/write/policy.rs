//! Changes of policies.

use model::acl::{AclPolicyInput, PolicyRules, builtin_policies};
use model::command::{AclKeyV1, AclRowV1};
use model::row::AclPolicyV1;
use model::rpc::RpcError;
use model::{AclId, LogIndex, Name};

use super::{AclChange, WriteContext};
use crate::acl::names::{POLICY_BYTES_MAX, is_policy_name};
use crate::acl::read::lookup_id;
use crate::acl::rejected;

pub(super) fn create(
    input: &AclPolicyInput,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    check_name(&input.name)?;
    check_rules(input)?;
    Ok(AclChange::create(row(input, context.new_id)))
}

pub(super) fn update(
    input: &AclPolicyInput,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    check_name(&input.name)?;
    let id: AclId = input.id.parse().map_err(|_| rejected("Policy ID invalid UUID"))?;
    let stored = context.tables.policy(id);
    let stored = stored.ok_or_else(|| rejected(format!("cannot find policy {}", input.id)))?;
    if let Some(name) = builtin_name(id) {
        if !input.datacenters.is_empty() {
            return Err(rejected(format!(
                "Changing the Datacenters of the {name} policy is not permitted"
            )));
        }
        if input.rules != stored.rules {
            return Err(rejected(format!(
                "Changing the Rules for the builtin {name} policy is not permitted"
            )));
        }
    }
    check_rules(input)?;
    Ok(AclChange::update(row(input, id)))
}

pub(super) fn delete(id: &str, context: &WriteContext<'_>) -> Result<AclChange, RpcError> {
    let id = lookup_id("policy", id)?;
    if let Some(name) = builtin_name(id) {
        let text = format!("Delete operation not permitted on the builtin {name} policy");
        return Err(rejected(text));
    }
    let stored = context.tables.policy(id);
    Ok(AclChange::delete(stored, |row| AclKeyV1::Policy(row.id)))
}

fn row(input: &AclPolicyInput, id: AclId) -> AclRowV1 {
    AclRowV1::Policy(Box::new(AclPolicyV1 {
        id,
        name: Name::clone(&input.name),
        description: Name::clone(&input.description),
        rules: Name::clone(&input.rules),
        datacenters: input.datacenters.clone(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    }))
}

/// Returns the original name of a built-in policy.
fn builtin_name(id: AclId) -> Option<Name> {
    builtin_policies().into_iter().find(|policy| policy.id == id).map(|policy| policy.name)
}

/// Fails if the rules are invalid, and logs the parts of them that have no effect.
fn check_rules(input: &AclPolicyInput) -> Result<(), RpcError> {
    let parsed = PolicyRules::parse_with_warnings(&input.rules);
    let (rules, warnings) = parsed.map_err(|error| rejected(error.to_string()))?;
    if !rules.home_marks().is_empty() && !input.datacenters.is_empty() {
        return Err(rejected(
            "Invalid Policy: a policy with home = true cannot be limited to datacenters",
        ));
    }

    for warning in warnings {
        tracing::warn!(policy = %input.name, "rules of a policy: {warning}");
    }
    Ok(())
}

fn check_name(name: &str) -> Result<(), RpcError> {
    if name.is_empty() {
        return Err(rejected("Invalid Policy: no Name is set"));
    }
    if name.len() > POLICY_BYTES_MAX {
        return Err(rejected(
            "Invalid Policy: invalid Name. Length must be greater than 0 and less than 128",
        ));
    }
    if name.starts_with('/') || name.starts_with("builtin/") {
        return Err(rejected(
            "Invalid Policy: invalid Name. Names cannot be prefixed with '/' or 'builtin/'",
        ));
    }
    if !is_policy_name(name) {
        return Err(rejected(
            "Invalid Policy: invalid Name. Only alphanumeric characters, a single '/', '-' and '_' \
             are allowed",
        ));
    }
    Ok(())
}
