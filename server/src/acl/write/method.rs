//! Changes of auth methods and binding rules. [`crate::acl::login`] checks their settings.

use model::acl::BindingRuleInput;
use model::command::{AclPutModeV1, AclRowV1};
use model::row::{AclAuthMethodV1, AclBindingRuleV1};
use model::rpc::RpcError;
use model::text::duration::quote;
use model::{AclId, LogIndex, Name};

use super::{AclChange, WriteContext};
use crate::acl::login::{check_method, check_rule};
use crate::acl::rejected;

pub(super) fn put(
    row: &AclAuthMethodV1,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    check_method(row)?;
    if &*row.token_locality == "global" && !context.role().is_primary() {
        return Err(rejected(
            "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter",
        ));
    }
    let stored = context.tables.auth_method(&row.name);
    if stored.is_some_and(|stored| stored.kind != row.kind) {
        return Err(rejected("the Type field of an Auth Method is immutable"));
    }
    let (create_index, modify_index) = (LogIndex::ZERO, LogIndex::ZERO);
    let row = AclAuthMethodV1 { create_index, modify_index, ..row.clone() };
    Ok(AclChange::put(AclRowV1::AuthMethod(Box::new(row)), AclPutModeV1::Any))
}

pub(super) fn create_rule(
    input: &BindingRuleInput,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    let row = rule(input, &input.auth_method, context.new_id, context)?;
    Ok(AclChange::create(AclRowV1::BindingRule(Box::new(row))))
}

pub(super) fn update_rule(
    input: &BindingRuleInput,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    let id = input.id.parse().map_err(|_| rejected("Binding Rule ID invalid UUID"))?;
    let stored = context.tables.binding_rule(id);
    let unknown = || rejected(format!("cannot find binding rule {}", input.id));
    let stored = stored.ok_or_else(unknown)?;
    let method = match &*input.auth_method {
        "" => &stored.auth_method,
        name if name.eq_ignore_ascii_case(&stored.auth_method) => &stored.auth_method,
        _ => return Err(rejected("the AuthMethod field of a Binding Rule is immutable")),
    };
    let row = rule(input, method, id, context)?;
    Ok(AclChange::update(AclRowV1::BindingRule(Box::new(row))))
}

fn rule(
    input: &BindingRuleInput,
    method: &str,
    id: AclId,
    context: &WriteContext<'_>,
) -> Result<AclBindingRuleV1, RpcError> {
    if method.is_empty() {
        return Err(rejected("Invalid Binding Rule: no AuthMethod is set"));
    }
    let unknown = || rejected(format!("cannot find auth method with name {}", quote(method)));
    let method = context.tables.auth_method(method).ok_or_else(unknown)?;
    let row = AclBindingRuleV1 {
        id,
        description: Name::clone(&input.description),
        auth_method: Name::clone(&method.name),
        selector: Name::clone(&input.selector),
        bind_type: Name::clone(&input.bind_type),
        bind_name: Name::clone(&input.bind_name),
        bind_vars: input.bind_vars.clone(),
        create_index: LogIndex::ZERO,
        modify_index: LogIndex::ZERO,
    };
    check_rule(&method, &row)?;
    Ok(row)
}
