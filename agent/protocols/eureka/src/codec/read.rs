//! Reads instances. Unknown fields are ignored, and numbers and flags may also be texts.

use model::Name;
use model::row::{InstanceStatusV1, NameMap};
use model::text::{encoding, shortened};
use serde_json::{Map, Value, json};

use super::xml;
use crate::instance::{Instance, Port, TEXT_FIELDS, app_name, parse_status};

/// Maximum number of virtual addresses of an instance, for each of its ports.
const VIPS_MAX: usize = 64;

/// Reads the body of a registration for this application. The first errors are Eureka's.
pub(crate) fn read_registration(
    body: &[u8],
    app: &str,
    is_from_java: bool,
) -> Result<Instance, String> {
    let text = encoding::decode(body).map_err(|error| format!("Invalid body: {error}"))?;
    let tree = match text.trim_start().starts_with('<') {
        true => xml::parse(&text, is_from_java).map_err(|error| format!("Invalid XML: {error}"))?,
        false => serde_json::from_str(&text).map_err(|error| format!("Invalid JSON: {error}"))?,
    };
    read_instance(&tree["instance"], Some(app))
}

/// Reads the result of [`Instance::record`].
pub fn read_record(record: &[u8]) -> Option<Instance> {
    let tree: Value = serde_json::from_slice(record).ok()?;
    let derived_metadata = map(&tree["derivedMetadata"]);
    Some(Instance { derived_metadata, ..read_instance(&tree, None).ok()? })
}

/// Reads the JSON in which an Eureka server lists all its instances. An instance that cannot be read
/// is an error of its own, with its id.
pub fn read_registry(body: &[u8]) -> Result<Vec<Result<Instance, String>>, String> {
    let tree: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let registry = &tree["applications"];
    if !registry.is_object() {
        return Err("the response is not a list of applications".to_owned());
    }
    let instances = all(&registry["application"]).iter().flat_map(|app| all(&app["instance"]));
    let read = |found: &Value| {
        let id = || text(&found["instanceId"]).or_else(|| text(&found["hostName"]));
        read_instance(found, None)
            .map_err(|error| format!("{:?}: {error}", id().unwrap_or_default()))
    };
    Ok(instances.map(read).collect())
}

/// Returns the elements of a list. Old servers write a single element without brackets.
fn all(list: &Value) -> &[Value] {
    match list {
        Value::Null => &[],
        Value::Array(elements) => elements,
        single => std::slice::from_ref(single),
    }
}

fn read_instance(tree: &Value, wanted_app: Option<&str>) -> Result<Instance, String> {
    let filled = |value: &Value| text(value).filter(|text| !text.trim().is_empty());
    let (center, host) = (&tree["dataCenterInfo"], filled(&tree["hostName"]));
    let is_amazon = center["name"] == "Amazon";
    let of_amazon = || filled(&center["metadata"]["instance-id"]).filter(|_| is_amazon);
    let id = filled(&tree["instanceId"]).or_else(of_amazon).or_else(|| host.clone());
    let id = id.ok_or("Missing instanceId")?;
    let host = host.ok_or("Missing hostname")?;
    let address = filled(&tree["ipAddr"]).ok_or("Missing ip address")?;
    let app = app_name(&filled(&tree["app"]).ok_or("Missing appName")?);
    if let Some(wanted) = wanted_app.map(app_name).filter(|wanted| *wanted != app) {
        let (wanted, app) = (shortened(&wanted), shortened(&app));
        return Err(format!("Mismatched appName, expecting {wanted} but was {app}"));
    }
    if center.is_null() {
        return Err("Missing dataCenterInfo".to_owned());
    }
    let mut instance = Instance { host, ..Instance::new(id, app, address) };
    instance.data_center = match &*filled(&center["name"]).ok_or("Missing dataCenterInfo Name")? {
        "Amazon" => "Amazon",
        "Netflix" => "Netflix",
        // Java's clients could not read the registry with any other name in it.
        _ => "MyOwn",
    };
    if is_amazon {
        instance.amazon_metadata = map(&center["metadata"]);
    }
    read_port(&tree["port"], &mut instance.port)?;
    read_port(&tree["securePort"], &mut instance.secure_port)?;
    let status = |field: &str| {
        filled(&tree[field]).map(|name| parse_status(&name).unwrap_or(InstanceStatusV1::Unknown))
    };
    instance.status = status("status").unwrap_or(instance.status);
    let mut overridden = ["overriddenstatus", "overriddenStatus"].into_iter().filter_map(status);
    instance.overridden_status = overridden.find(|status| *status != InstanceStatusV1::Unknown);
    let int = |value: &Value| number(value).and_then(|number| i32::try_from(number).ok());
    instance.country = int(&tree["countryId"]).unwrap_or(instance.country);
    let seconds = |field: &str| int(&tree["leaseInfo"][field]).filter(|seconds| *seconds > 0);
    let seconds = |field: &str, usual: u32| seconds(field).map_or(usual, i32::unsigned_abs);
    instance.renewal_secs = seconds("renewalIntervalInSecs", instance.renewal_secs);
    instance.duration_secs = seconds("durationInSecs", instance.duration_secs);
    instance.dirty_ms =
        number(&tree["lastDirtyTimestamp"]).map_or(0, |ms| ms.max(0).unsigned_abs());
    instance.metadata = map(&tree["metadata"]);
    instance.texts = TEXT_FIELDS.map(|(field, _)| match (field, filled(&tree[field])?) {
        ("appGroupName", name) => Some(name.to_uppercase().into()),
        // Eureka does not write this default.
        ("sid", sid) if &*sid == "na" => None,
        (_, text) => Some(text),
    });
    if instance.vips(false).count().max(instance.vips(true).count()) > VIPS_MAX {
        return Err(format!("More than {VIPS_MAX} VIP addresses"));
    }
    Ok(instance)
}

fn text(value: &Value) -> Option<Name> {
    match value {
        Value::String(text) => Some(text.as_str().into()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string().into()),
        _ => None,
    }
}

fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.trim().parse().ok())
}

/// Java's clients name the class of a map in it.
fn map(value: &Value) -> NameMap {
    let members = value.as_object().into_iter().flatten();
    let members = members.filter(|(key, _)| !matches!(key.as_str(), "@class" | ""));
    let text = |value: &Value| if value.is_null() { Some("null".into()) } else { text(value) };
    members.filter_map(|(key, value)| Some((Name::from(key.as_str()), text(value)?))).collect()
}

fn read_port(value: &Value, port: &mut Port) -> Result<(), String> {
    let given = if value.is_object() { &value["$"] } else { value };
    if !given.is_null() {
        let number = number(given).and_then(|number| i32::try_from(number).ok());
        port.number =
            number.filter(|number| *number <= i32::from(u16::MAX)).ok_or("Invalid port")?;
    }
    if let Some(flag) = text(&value["@enabled"]) {
        port.is_enabled = flag.eq_ignore_ascii_case("true");
    }
    Ok(())
}

impl Instance {
    /// Returns the fields for which the catalog has no place, as Eureka's JSON. The catalog keeps this
    /// text, so later releases must be able to read it.
    pub fn record(&self, with_metadata: bool) -> String {
        let port = |port: Port| json!({"$": port.number, "@enabled": port.is_enabled});
        let object = |map: &NameMap| -> Map<String, Value> {
            map.iter().map(|(key, value)| (key.to_string(), Value::from(&**value))).collect()
        };
        let mut record = json!({
            "instanceId": &*self.id,
            "app": &*self.app,
            "hostName": &*self.host,
            "ipAddr": &*self.address,
            "port": port(self.port),
            "securePort": port(self.secure_port),
            "countryId": self.country,
            "dataCenterInfo": {"name": self.data_center},
            "leaseInfo": {
                "renewalIntervalInSecs": self.renewal_secs,
                "durationInSecs": self.duration_secs,
            },
        });
        if !self.amazon_metadata.is_empty() {
            record["dataCenterInfo"]["metadata"] = object(&self.amazon_metadata).into();
        }
        if !self.derived_metadata.is_empty() {
            record["derivedMetadata"] = object(&self.derived_metadata).into();
        }
        if with_metadata {
            record["metadata"] = object(&self.metadata).into();
        }
        for ((field, _), text) in TEXT_FIELDS.into_iter().zip(&self.texts) {
            if let Some(text) = text {
                record[field] = Value::from(&**text);
            }
        }
        record.to_string()
    }
}
