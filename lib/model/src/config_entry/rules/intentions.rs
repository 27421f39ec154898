//! Rules of `service-intentions`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::Value;

use super::super::schema::{int, list, object, set, text};
use super::routing::{check_headers, check_methods, check_paths};
use super::{RuleResult, WILDCARD, ensure};
use crate::connect::precedence;
use crate::text::duration::quote;

const DESCRIPTION_BYTES_MAX: usize = 512;

/// Sets the precedence of each source and sorts the sources by it.
pub(super) fn complete(entry: &mut Value) {
    let destination = text(entry, "Name").to_owned();
    let Some(sources) = entry.get_mut("Sources").and_then(Value::as_array_mut) else { return };
    for source in sources.iter_mut() {
        if text(source, "Type").is_empty() {
            set(source, "Type", "consul".into());
        }
        set(source, "Precedence", precedence(text(source, "Name"), &destination).into());
        let permissions = source.get_mut("Permissions").and_then(Value::as_array_mut);
        for permission in permissions.into_iter().flatten() {
            let methods = permission.pointer_mut("/HTTP/Methods").and_then(Value::as_array_mut);
            for method in methods.into_iter().flatten() {
                *method = method.as_str().unwrap_or_default().to_uppercase().into();
            }
        }
    }
    // Sources with the same precedence keep their order.
    sources.sort_by_key(|source| Reverse(int(source, "Precedence")));
}

pub(super) fn check(entry: &Value) -> RuleResult {
    let destination = text(entry, "Name");
    check_wildcard(destination, "Name")?;
    let sources = list(entry, "Sources");
    ensure(!sources.is_empty(), || "At least one source is required".to_owned())?;
    ensure(destination != WILDCARD || object(entry, "JWT").is_none(), || {
        "JWT cannot be specified on intentions with wildcarded destinations".to_owned()
    })?;
    let mut seen = BTreeSet::new();
    for (i, source) in sources.iter().enumerate() {
        let place = format!("Sources[{i}]");
        check_source(source, &place)?;
        let permissions = list(source, "Permissions");
        ensure(destination != WILDCARD || permissions.is_empty(), || {
            format!(
                "{place}.Permissions cannot be specified on intentions with wildcarded destinations"
            )
        })?;
        for (j, permission) in permissions.iter().enumerate() {
            check_permission(permission, &format!("{place}.Permissions[{j}]"))?;
        }
        let name = text(source, "Name");
        ensure(seen.insert((text(source, "Peer"), name)), || {
            format!("{place} defines {} more than once", quote(name))
        })?;
    }
    Ok(())
}

fn check_wildcard(name: &str, place: &str) -> RuleResult {
    ensure(name == WILDCARD || !name.contains(WILDCARD), || {
        format!("{place}: wildcard character '*' cannot be used with partial values")
    })
}

fn check_source(source: &Value, place: &str) -> RuleResult {
    let name = text(source, "Name");
    ensure(!name.is_empty(), || format!("{place}.Name is required"))?;
    check_wildcard(name, &format!("{place}.Name"))?;
    check_wildcard(text(source, "Peer"), &format!("{place}.Peer"))?;
    ensure(text(source, "Type") == "consul", || format!("{place}.Type must be set to 'consul'"))?;
    ensure(text(source, "Description").len() <= DESCRIPTION_BYTES_MAX, || {
        format!("{place}.Description exceeds maximum length {DESCRIPTION_BYTES_MAX}")
    })?;
    let action = text(source, "Action");
    if list(source, "Permissions").is_empty() {
        return check_action(action, place);
    }
    ensure(action.is_empty(), || {
        format!("{place}.Action must be omitted if Permissions are specified")
    })
}

fn check_action(action: &str, place: &str) -> RuleResult {
    ensure(matches!(action, "allow" | "deny"), || {
        format!("{place}.Action must be set to 'allow' or 'deny'")
    })
}

fn check_permission(permission: &Value, place: &str) -> RuleResult {
    check_action(text(permission, "Action"), place)?;
    let Some(http) = object(permission, "HTTP") else {
        return ensure(object(permission, "JWT").is_some(), || {
            format!("{place} must have HTTP or JWT")
        });
    };
    let place = format!("{place}.HTTP");
    check_paths(http, &place)?;
    check_headers(http, &place)?;
    check_methods(http, &place)?;
    let has_condition =
        ["PathExact", "PathPrefix", "PathRegex"].iter().any(|field| !text(http, field).is_empty())
            || !list(http, "Header").is_empty()
            || !list(http, "Methods").is_empty();
    ensure(has_condition, || format!("{place} should not be empty"))
}
