//! Rules of `service-router` and `service-splitter`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::super::schema::{flag, list, object, text, texts};
use super::{RuleResult, ensure};
use crate::text::duration::quote;

pub(super) fn complete_router(entry: &mut Value) {
    let routes = entry.get_mut("Routes").and_then(Value::as_array_mut);
    for route in routes.into_iter().flatten() {
        let methods = route.pointer_mut("/Match/HTTP/Methods").and_then(Value::as_array_mut);
        for method in methods.into_iter().flatten() {
            *method = method.as_str().unwrap_or_default().to_uppercase().into();
        }
    }
}

pub(super) fn check_router(entry: &Value) -> RuleResult {
    for (i, route) in list(entry, "Routes").iter().enumerate() {
        let place = format!("Route[{i}]");
        let http = object(route, "Match").and_then(|condition| object(condition, "HTTP"));
        if let Some(http) = http {
            check_paths(http, &place)?;
            check_headers(http, &place)?;
            check_parameters(http, &place)?;
            check_methods(http, &place)?;
        }
        let destination = object(route, "Destination");
        let rewrites = destination.is_some_and(|to| !text(to, "PrefixRewrite").is_empty());
        let has_path = http.is_some_and(|http| {
            !text(http, "PathExact").is_empty() || !text(http, "PathPrefix").is_empty()
        });
        ensure(!rewrites || has_path, || {
            format!(
                "{place} cannot make use of PrefixRewrite without configuring either PathExact or \
                 PathPrefix"
            )
        })?;
    }
    Ok(())
}

/// Checks the conditions for the path of a request. Here and in the next functions, `place` names
/// the object in error texts.
pub(super) fn check_paths(http: &Value, place: &str) -> RuleResult {
    for field in ["PathExact", "PathPrefix"] {
        let path = text(http, field);
        ensure(path.is_empty() || path.starts_with('/'), || {
            format!("{place} {field} doesn't start with '/': {}", quote(path))
        })?;
    }
    let given = ["PathExact", "PathPrefix", "PathRegex"].map(|field| text(http, field));
    ensure(given.iter().filter(|path| !path.is_empty()).count() <= 1, || {
        format!("{place} should only contain at most one of PathExact, PathPrefix, or PathRegex")
    })
}

/// Checks the conditions for headers.
pub(super) fn check_headers(http: &Value, place: &str) -> RuleResult {
    for (j, header) in list(http, "Header").iter().enumerate() {
        ensure(!text(header, "Name").is_empty(), || {
            format!("{place} Header[{j}] missing required Name field")
        })?;
        let fields = ["Exact", "Prefix", "Suffix", "Contains", "Regex"];
        ensure(conditions(header, &fields) == 1, || {
            format!(
                "{place} Header[{j}] should only contain one of Present, Exact, Prefix, Suffix, \
                 Contains, or Regex"
            )
        })?;
        ensure(!flag(header, "IgnoreCase") || text(header, "Regex").is_empty(), || {
            format!("{place} Header[{j}] cannot ignore the case of a Regex")
        })?;
    }
    Ok(())
}

fn check_parameters(http: &Value, place: &str) -> RuleResult {
    for (j, parameter) in list(http, "QueryParam").iter().enumerate() {
        ensure(!text(parameter, "Name").is_empty(), || {
            format!("{place} QueryParam[{j}] missing required Name field")
        })?;
        ensure(conditions(parameter, &["Exact", "Regex"]) == 1, || {
            format!("{place} QueryParam[{j}] should only contain one of Present, Exact, or Regex")
        })?;
    }
    Ok(())
}

/// Counts the conditions that an object sets: `Present`, and the text fields in `texts` that are
/// not empty.
fn conditions(object: &Value, texts: &[&str]) -> usize {
    let given = texts.iter().filter(|field| !text(object, field).is_empty()).count();
    given + usize::from(flag(object, "Present"))
}

/// Checks that no method occurs twice.
pub(super) fn check_methods(http: &Value, place: &str) -> RuleResult {
    let mut seen = BTreeSet::new();
    for method in texts(http, "Methods") {
        ensure(seen.insert(method), || {
            format!("{place} Methods contains {} more than once", quote(method))
        })?;
    }
    Ok(())
}

pub(super) fn router_destinations(entry: &Value) -> Vec<&str> {
    let destinations =
        list(entry, "Routes").iter().filter_map(|route| object(route, "Destination"));
    destinations.map(|destination| text(destination, "Service")).collect()
}

pub(super) fn check_splitter(entry: &Value) -> RuleResult {
    let splits = list(entry, "Splits");
    ensure(!splits.is_empty(), || "no splits configured".to_owned())?;
    let mut seen = BTreeSet::new();
    for split in splits {
        let service = match text(split, "Service") {
            "" => text(entry, "Name"),
            service => service,
        };
        let subset = text(split, "ServiceSubset");
        ensure(seen.insert((service, subset)), || {
            format!(
                "split destination occurs more than once: service={}, subset={}, namespace=\"\"",
                quote(service),
                quote(subset)
            )
        })?;
    }
    let weights = || splits.iter().filter_map(|split| split.get("Weight").and_then(Value::as_f64));
    ensure(weights().all(|weight| weight >= 0.0), || "a split weight is negative".to_owned())?;
    // Weights have two decimals. Adding them as whole hundredths avoids rounding errors.
    let sum: f64 = weights().map(|weight| (weight * 100.0).round()).sum();
    ensure(sum == 10_000.0, || {
        format!("the sum of all split weights must be 100, not {:.6}", sum / 100.0)
    })
}

pub(super) fn splitter_destinations(entry: &Value) -> Vec<&str> {
    list(entry, "Splits").iter().map(|split| text(split, "Service")).collect()
}
