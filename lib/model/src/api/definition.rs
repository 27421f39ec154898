//! Parses the `Definition` object of a check that a client registers in the catalog. Muster stores
//! the definition for external monitors and never executes it. Unknown fields are ignored.

use serde_json::Value;

use super::input::{InputError, ObjectReader};
use super::json::ObjectWriter;
use super::proxy::object_text;
use crate::id::Name;

const TEXTS: [&str; 13] = [
    "HTTP",
    "Method",
    "Body",
    "TLSServerName",
    "TCP",
    "UDP",
    "H2PING",
    "OSService",
    "GRPC",
    "DockerContainerID",
    "Shell",
    "AliasNode",
    "SessionName",
];

/// A normalised definition, and the type of check that it describes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NormalizedCheck {
    /// The definition as JSON text, or `None` if the client gave none.
    pub json: Option<Name>,
    /// Type of the check, such as `http` or `tcp`. Empty if the definition does not describe a
    /// check.
    pub kind: &'static str,
}

/// Normalises a `Definition`: leaves out zero values and writes durations as texts.
pub fn normalised(value: Option<&Value>) -> Result<NormalizedCheck, InputError> {
    let Some(value) = value else { return Ok(NormalizedCheck::default()) };
    let mut object = ObjectReader::new(value, "HealthCheckDefinition")?;
    let mut kind = "";
    let text = object_text(|fields| write(fields, &mut object, &mut kind))?;
    Ok(NormalizedCheck { json: if text == "{}" { None } else { Some(text.into()) }, kind })
}

fn write(
    fields: &mut ObjectWriter<'_>,
    object: &mut ObjectReader<'_>,
    kind: &mut &'static str,
) -> Result<(), InputError> {
    let mut given = |name: &str| {
        let found = match name {
            "HTTP" => "http",
            "TCP" => "tcp",
            "UDP" => "udp",
            "GRPC" => "grpc",
            "H2PING" => "h2ping",
            "OSService" => "os_service",
            "ScriptArgs" => "script",
            "DockerContainerID" => "docker",
            "TTL" => "ttl",
            "AliasNode" | "AliasService" => "alias",
            _ => return,
        };
        if kind.is_empty() || found == "docker" {
            *kind = found;
        }
    };
    for name in TEXTS.into_iter().chain(["AliasService"]) {
        let text = object.text(&[name])?;
        if !text.is_empty() {
            given(name);
            fields.text(name, text);
        }
    }
    for name in ["TLSSkipVerify", "DisableRedirects", "TCPUseTLS", "H2PingUseTLS", "GRPCUseTLS"] {
        fields.bool_if_true(name, object.bool(&[name])?);
    }
    if let Some(args) = object.texts(&["ScriptArgs"])?.filter(|args| !args.is_empty()) {
        given("ScriptArgs");
        fields.name("ScriptArgs").texts(args);
    }
    if let Some(header) =
        object.take(&["Header"]).filter(|v| v.as_object().is_none_or(|m| !m.is_empty()))
    {
        fields.name("Header").value(header);
    }
    for name in ["Interval", "Timeout", "DeregisterCriticalServiceAfter"] {
        // Clients may send the long name of a field, such as `IntervalDuration`, instead of the
        // short one, or send both.
        let long = format!("{name}Duration");
        let duration = match object.take(&[name, &long]) {
            Some(Value::String(text)) if text.is_empty() => None,
            Some(value) => super::input::duration(value)?,
            None => None,
        };
        if let Some(duration) = duration.filter(|duration| duration.0 != 0) {
            fields.name(name).plain(duration);
        }
    }
    let ttl = object.take(&["TTL"]).map(super::input::duration).transpose()?.flatten();
    if let Some(ttl) = ttl.filter(|ttl| ttl.0 != 0) {
        given("TTL");
        fields.number("TTL", ttl.0);
    }
    fields.number_unless_zero("OutputMaxSize", object.int(&["OutputMaxSize"])?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_definition_is_kept_without_its_zeros() {
        let value = json!({"TCP": "10.1.0.9:5432", "Interval": "10s", "Timeout": 2_000_000_000,
            "DeregisterCriticalServiceAfter": "30m", "HTTP": "", "Unknown": [], "TTL": "0s"});
        let definition = normalised(Some(&value)).expect("valid");
        assert_eq!(
            definition.json.as_deref(),
            Some(
                r#"{"TCP":"10.1.0.9:5432","Interval":"10s","Timeout":"2s","DeregisterCriticalServiceAfter":"30m0s"}"#
            )
        );
        assert_eq!(definition.kind, "tcp");
        assert_eq!(normalised(Some(&json!({}))), Ok(NormalizedCheck::default()));
        let docker = json!({"ScriptArgs": ["a"], "DockerContainerID": "x"});
        assert_eq!(normalised(Some(&docker)).expect("valid").kind, "docker");
        assert_eq!(normalised(Some(&json!({"TTL": "5s"}))).expect("valid").kind, "ttl");
    }
}
