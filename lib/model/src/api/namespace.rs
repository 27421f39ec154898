//! Encodes and parses namespaces (Consul API docs, /v1/namespace), and finds the field `Namespace`
//! in the bodies of other requests.

use serde_json::Value;

use super::catalog::name_map_or_null;
use super::input::{InputError, JsonValue, JsonView, ObjectReader};
use super::json::Json;
use super::registration::{names, refuse_partition};
use crate::command::NamespaceSettingsV1;
use crate::row::NamespaceV1;
use crate::text::shortened;

/// Writes a namespace.
pub fn namespace(json: &mut Json, row: &NamespaceV1) {
    json.object(|fields| {
        fields.text("Name", &row.name);
        fields.text_unless_empty("Description", &row.description);
        // Terraform's provider crashes without this field.
        fields.name("ACLs").object(|fields| {
            fields.name("PolicyDefaults").texts([""; 0]);
            fields.name("RoleDefaults").texts([""; 0]);
        });
        if !row.meta.is_empty() {
            name_map_or_null(fields.name("Meta"), Some(&row.meta));
        }
        fields.name("Limits").object(|fields| {
            fields.number("AppConfigBytes", row.limits.appconfig_bytes_max);
            fields.number("AppConfigFileBytes", row.limits.appconfig_file_bytes_max);
        });
        fields.number("CreateIndex", row.create_index.0);
        fields.number("ModifyIndex", row.modify_index.0);
    });
}

/// Parses the body that creates or changes a namespace. The name is empty if the body has none.
pub fn settings(body: &Value) -> Result<NamespaceSettingsV1, InputError> {
    let mut object = ObjectReader::new(body, "Namespace")?;
    let mut limits = ObjectReader::new(object.take(&["Limits"]).unwrap_or(&Value::Null), "Limits")?;
    // A negative number becomes 0, which is refused later with the allowed range.
    let mut bytes = |names: &[&str]| {
        let number = limits.int_option(names);
        number.map(|number| number.map(|number| u64::try_from(number).unwrap_or(0)))
    };
    let settings = NamespaceSettingsV1 {
        name: object.text(&["Name"])?.to_ascii_lowercase().into(),
        description: object.text(&["Description"])?.into(),
        meta: names(object.text_map(&["Meta"])?).unwrap_or_default(),
        appconfig_bytes_max: bytes(&["AppConfigBytes", "appconfig_bytes"])?,
        appconfig_file_bytes_max: bytes(&["AppConfigFileBytes", "appconfig_file_bytes"])?,
    };
    limits.finish()?;
    let mut defaults = object.take(&["ACLs"]).into_iter().flat_map(|acls| acls.fields());
    if defaults.any(|(_, links)| !links.is_null() && links.as_array().is_none_or(|l| !l.is_empty()))
    {
        return Err(InputError::Syntax(
            "ACLs: default policies and roles are not supported, because tokens belong to no \
             namespace; give the tokens a policy with a block namespace \"name\" { … }"
                .to_owned(),
        ));
    }
    object.ignore(&["CreateIndex", "ModifyIndex", "DeletedAt"]);
    refuse_partition(&mut object)?;
    object.finish()?;
    Ok(settings)
}

/// Returns the namespace that the body of a registration, deregistration or transaction selects.
/// `requested` is that of the request, which applies if the body names none. Fails if the parts of
/// the body belong to different namespaces, because one write can change only one of them.
pub fn of_body<'a, V: JsonValue>(body: &'a V, requested: &'a str) -> Result<&'a str, InputError> {
    let parts = match body.view() {
        JsonView::List(operations) => operations,
        _ => std::slice::from_ref(body),
    };
    let mut selected = None;
    for part in parts {
        let mut named = None;
        find(part, &mut named)?;
        agree(&mut selected, named.unwrap_or(requested))?;
    }
    Ok(selected.unwrap_or(requested))
}

/// Looks for the field `Namespace` in a value and in the keys, services and checks inside it.
fn find<'a, V: JsonValue>(value: &'a V, found: &mut Option<&'a str>) -> Result<(), InputError> {
    for (key, inner) in value.fields() {
        let is = |name: &str| key.eq_ignore_ascii_case(name);
        match inner.view() {
            JsonView::Text(name) if is("Namespace") && !name.is_empty() => agree(found, name)?,
            JsonView::Object if is("KV") || is("Service") || is("Check") => find(inner, found)?,
            JsonView::List(checks) if is("Checks") => {
                checks.iter().try_for_each(|check| find(check, found))?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn agree<'a>(known: &mut Option<&'a str>, name: &'a str) -> Result<(), InputError> {
    let first = *known.get_or_insert(name);
    if first.eq_ignore_ascii_case(name) {
        return Ok(());
    }
    Err(InputError::Syntax(format!(
        "one request cannot use both of the namespaces {:?} and {:?}",
        shortened(first),
        shortened(name)
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::input::first_value;

    #[test]
    fn what_is_written_can_be_sent_back() {
        let meta = [("team".into(), "a".into())].into();
        let row = NamespaceV1 { description: "d".into(), meta, ..NamespaceV1::new("dev".into()) };
        let mut json = Json::default();
        namespace(&mut json, &row);
        let read = settings(&first_value(&json.into_bytes()).expect("JSON")).expect("valid");
        assert_eq!((read.name, read.description, read.meta), (row.name, row.description, row.meta));
        assert_eq!(read.appconfig_bytes_max, Some(256 << 20));
        assert_eq!(read.appconfig_file_bytes_max, Some(1 << 20));
    }

    #[test]
    fn only_empty_defaults_for_tokens_are_accepted() {
        let empty = json!({"Name": "Dev", "ACLs": {"PolicyDefaults": [], "RoleDefaults": null}});
        let wanted = NamespaceSettingsV1 { name: "dev".into(), ..NamespaceSettingsV1::default() };
        assert_eq!(settings(&empty), Ok(wanted));
        for wrong in [
            json!({"ACLs": {"PolicyDefaults": [{"Name": "p"}]}}),
            json!({"Limits": {"Bytes": 1}}),
            json!({"Partition": "p"}),
        ] {
            assert!(settings(&wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn all_parts_of_a_body_must_be_in_one_namespace() {
        let key = |namespace: &str| json!({"KV": {"Key": "a", "Namespace": namespace}});
        let check = |namespace: &str| json!({"namespace": namespace});
        for (body, wanted) in [
            (json!({"Service": {"Meta": {"Namespace": "x"}}}), Some("asked")),
            (json!({"Service": {"Namespace": "dev"}, "Checks": [check("")]}), Some("dev")),
            (json!({"Service": {"Namespace": "dev"}, "Checks": [check("prod")]}), None),
            (json!([]), Some("asked")),
            (json!([key("dev"), {"Service": {"Service": {"Namespace": "DEV"}}}]), Some("dev")),
            (json!([key(""), key("asked")]), Some("asked")),
            (json!([key("dev"), key("")]), None),
        ] {
            assert_eq!(of_body(&body, "asked").ok(), wanted, "{body}");
        }
    }
}
