//! Reads instances. Unknown fields are ignored, and numbers and flags may also be texts.

use model::Name;
use model::api::input::{BodyValue, JsonValue as _};
use model::row::{InstanceStatusV1, NameMap};
use model::text::{encoding, shortened};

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
    let tree: BodyValue<'_> = match text.trim_start().starts_with('<') {
        true => xml::parse(&text, is_from_java).map_err(|error| format!("Invalid XML: {error}"))?,
        false => serde_json::from_str(&text).map_err(|error| format!("Invalid JSON: {error}"))?,
    };
    read_instance(&tree["instance"], Some(app))
}

/// Reads the result of [`Instance::record`].
pub fn read_record(record: &[u8]) -> Option<Instance> {
    let tree = BodyValue::parse(record).ok()?;
    let derived_metadata = map(&tree["derivedMetadata"]);
    Some(Instance { derived_metadata, ..read_instance(&tree, None).ok()? })
}

/// Reads the JSON in which an Eureka server lists all its instances. An instance that cannot be read
/// is an error of its own, with its id.
pub fn read_registry(body: &[u8]) -> Result<Vec<Result<Instance, String>>, String> {
    let tree = BodyValue::parse(body).map_err(|error| error.to_string())?;
    let registry = &tree["applications"];
    if !registry.is_object() {
        return Err("the response is not a list of applications".to_owned());
    }
    let instances = all(&registry["application"]).iter().flat_map(|app| all(&app["instance"]));
    let read = |found: &BodyValue<'_>| {
        let id = || text(&found["instanceId"]).or_else(|| text(&found["hostName"]));
        read_instance(found, None)
            .map_err(|error| format!("{:?}: {error}", id().unwrap_or_default()))
    };
    Ok(instances.map(read).collect())
}

/// Returns the elements of a list. Old servers write a single element without brackets.
fn all<'a>(list: &'a BodyValue<'a>) -> &'a [BodyValue<'a>] {
    match list {
        BodyValue::Null => &[],
        BodyValue::List(elements) => elements,
        single => std::slice::from_ref(single),
    }
}

fn read_instance(tree: &BodyValue<'_>, wanted_app: Option<&str>) -> Result<Instance, String> {
    let filled = |value: &BodyValue<'_>| text(value).filter(|text| !text.trim().is_empty());
    let (center, host) = (&tree["dataCenterInfo"], filled(&tree["hostName"]));
    let is_amazon = center["name"].as_str() == Some("Amazon");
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
    let int = |value: &BodyValue<'_>| number(value).and_then(|number| i32::try_from(number).ok());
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

fn text(value: &BodyValue<'_>) -> Option<Name> {
    match value {
        BodyValue::Text(text) => Some(text.as_ref().into()),
        BodyValue::Number(number) => Some(number.to_string().into()),
        BodyValue::Bool(flag) => Some(flag.to_string().into()),
        _ => None,
    }
}

fn number(value: &BodyValue<'_>) -> Option<i64> {
    match value {
        BodyValue::Number(number) => number.as_i64(),
        other => other.as_str()?.trim().parse().ok(),
    }
}

/// Java's clients name the class of a map in it.
fn map(value: &BodyValue<'_>) -> NameMap {
    let members = value.fields().filter(|(key, _)| !matches!(*key, "@class" | ""));
    let text =
        |value: &BodyValue<'_>| if value.is_null() { Some("null".into()) } else { text(value) };
    members.filter_map(|(key, value)| Some((Name::from(key), text(value)?))).collect()
}

fn read_port(value: &BodyValue<'_>, port: &mut Port) -> Result<(), String> {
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
