//! Translates the rules of a branch into the conditions of a grey rule (no I/O).

use model::Name;
use model::row::AppConditionV1;
use serde_json::Value;

use crate::error::{ApolloError, ApolloResult};
use crate::reader::LABEL;

/// Stands for every address, or for every label.
const ANY: &str = "*";

/// Translates Apollo's `ruleItems`. An item matches the clients of one app that have one of its
/// addresses, or one of its labels.
pub(super) fn conditions(items: &Value) -> ApolloResult<Vec<AppConditionV1>> {
    let mut conditions = Vec::new();
    for item in list(items, "ruleItems")? {
        let app = item["clientAppId"].as_str().filter(|app| !app.is_empty());
        let app = app.ok_or_else(|| ApolloError::invalid("a rule needs a clientAppId"))?;
        let of_app = AppConditionV1 { apps: vec![app.into()], ..AppConditionV1::default() };
        let (addresses, labels) = (texts(item, "clientIpList")?, texts(item, "clientLabelList")?);
        if addresses.contains(&ANY) || labels.contains(&ANY) {
            conditions.push(of_app);
            continue;
        }
        if !addresses.is_empty() {
            let parsed: Result<Vec<_>, String> = addresses.into_iter().map(str::parse).collect();
            let addresses = parsed.map_err(ApolloError::invalid)?;
            conditions.push(AppConditionV1 { addresses, ..of_app.clone() });
        }
        if !labels.is_empty() {
            let values: Vec<Name> = labels.into_iter().map(Name::from).collect();
            let labels = [(Name::from(LABEL), values)].into_iter().collect();
            conditions.push(AppConditionV1 { labels, ..of_app });
        }
    }
    // A grey rule needs a condition, but a branch can be published before it has rules.
    if conditions.is_empty() {
        conditions.push(AppConditionV1 { basis_points: Some(0), ..AppConditionV1::default() });
    }
    Ok(conditions)
}

fn list<'a>(value: &'a Value, field: &str) -> ApolloResult<&'a [Value]> {
    match value {
        Value::Null => Ok(&[]),
        Value::Array(values) => Ok(values),
        _ => Err(ApolloError::invalid(format!("{field} must be a list"))),
    }
}

fn texts<'a>(item: &'a Value, field: &str) -> ApolloResult<Vec<&'a str>> {
    let texts: Option<Vec<&str>> = list(&item[field], field)?.iter().map(Value::as_str).collect();
    texts.ok_or_else(|| ApolloError::invalid(format!("{field} must be a list of texts")))
}

#[cfg(test)]
mod tests {
    use model::appconfig::AppClient;
    use model::row::AppRuleV1;
    use serde_json::json;

    use super::*;

    fn is_matched(items: &Value, app: &str, ip: &str, label: &str) -> bool {
        let (id, comment, conditions) = ("r".into(), "".into(), conditions(items).expect("valid"));
        let labels = vec![(LABEL.into(), label.into())];
        let client =
            AppClient { app: app.into(), address: ip.parse().ok(), labels, ..AppClient::default() };
        AppRuleV1 { id, priority: 0, conditions, release: 1, seed: 0, comment }.matches(&client)
    }

    #[test]
    fn a_client_needs_the_app_and_an_address_or_a_label() {
        let items = json!([
            {"clientAppId": "shop", "clientIpList": ["10.0.0.1"], "clientLabelList": ["blue"]},
            {"clientAppId": "web", "clientIpList": ["*"]},
            {"clientAppId": "batch", "clientIpList": []},
        ]);
        for (app, ip, label, wanted) in [
            ("shop", "10.0.0.1", "", true),
            ("shop", "10.0.0.2", "blue", true),
            ("shop", "10.0.0.2", "red", false),
            ("web", "10.0.0.2", "", true),
            ("batch", "10.0.0.1", "blue", false),
        ] {
            assert_eq!(is_matched(&items, app, ip, label), wanted, "{app} {ip} {label}");
        }
        assert!(!is_matched(&Value::Null, "shop", "10.0.0.1", "blue"));
        for wrong in [json!(1), json!([{}]), json!([{"clientAppId": "a", "clientIpList": ["x"]}])] {
            assert!(conditions(&wrong).is_err(), "{wrong}");
        }
    }
}
