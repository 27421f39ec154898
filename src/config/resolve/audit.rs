//! `audit`: the file of the audit log. The block has the form of Consul Enterprise.

use model::text::duration::GoDuration;
use serde_json::{Map, Value};

use super::logs::{AGE_MAX, files_to_keep};
use crate::config::keys::SettingType;
use crate::config::tree::SettingsTree;
use crate::config::value::typed;
use crate::log::FileSettings;

/// Name of the file if `path` is a directory.
const NAME: &str = "audit.json";

/// The keys of a sink, and the only value that some of them can have.
const KEYS: [(&str, SettingType, Option<&str>); 8] = [
    ("type", SettingType::Text, Some("file")),
    ("format", SettingType::Text, Some("json")),
    ("delivery_guarantee", SettingType::Text, Some("best-effort")),
    ("path", SettingType::Text, None),
    ("mode", SettingType::Text, None),
    ("rotate_duration", SettingType::Duration, None),
    ("rotate_bytes", SettingType::Int, None),
    ("rotate_max_files", SettingType::Int, None),
];

/// Returns the file of the audit log, or `None` if there is none.
pub(super) fn read(
    tree: &SettingsTree,
    server: bool,
    warnings: &mut Vec<String>,
) -> Result<Option<FileSettings>, String> {
    if !tree.is_on("audit.enabled") {
        return Ok(None);
    }
    if !server {
        warnings.push("audit has no effect here, because only servers write an audit log".into());
        return Ok(None);
    }
    let mut sinks = tree.object("audit.sink").into_iter().flatten();
    let Some((name, sink)) = sinks.next() else {
        return Err("audit.enabled needs a file, such as: sink \"file\" { path = \
                    \"/var/log/muster/audit.json\" }"
            .to_owned());
    };
    let Ok(Value::Object(sink)) = typed(SettingType::Object, sink.clone()) else {
        return Err("audit.sink needs a name, such as: sink \"file\" { path = … }".to_owned());
    };
    if sinks.next().is_some() {
        warnings.push(format!("audit.sink: only the first sink, {name:?}, is written"));
    }
    file(sink).map(Some).map_err(|why| format!("audit.sink {name:?}: {why}"))
}

fn file(sink: Map<String, Value>) -> Result<FileSettings, String> {
    let mut values = Map::new();
    for (key, value) in sink {
        let known = KEYS.iter().find(|(name, ..)| name.eq_ignore_ascii_case(&key));
        let Some((name, kind, only)) = known else {
            return Err(format!("invalid config key {key}"));
        };
        let value = typed(*kind, value).map_err(|wrong| format!("{name}: {}", wrong.text))?;
        if let Some(only) = only.filter(|only| value != *only) {
            return Err(format!("{name} must be \"{only}\""));
        }
        values.insert((*name).to_owned(), value);
    }
    let text = |key: &str| values.get(key).and_then(Value::as_str).filter(|text| !text.is_empty());
    let number = |key: &str| values.get(key).and_then(Value::as_i64).unwrap_or(0);
    let path = text("path").ok_or("path is missing")?;
    let mode = text("mode").unwrap_or("0600");
    let age_max = text("rotate_duration").and_then(|text| GoDuration::parse(text.trim()).ok());
    Ok(FileSettings {
        path: if path.ends_with(std::path::is_separator) {
            format!("{path}{NAME}")
        } else {
            path.to_owned()
        },
        mode: u32::from_str_radix(mode, 8)
            .ok()
            .filter(|mode| *mode <= 0o777)
            .ok_or("mode must be an octal number such as \"0600\"")?,
        bytes_max: u64::try_from(number("rotate_bytes")).ok().filter(|bytes| *bytes > 0),
        age_max: age_max.map(GoDuration::to_std).filter(|age| !age.is_zero()).unwrap_or(AGE_MAX),
        keep: files_to_keep(number("rotate_max_files")),
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    fn given(block: Value, server: bool) -> (Result<Option<FileSettings>, String>, Vec<String>) {
        let (mut tree, mut warnings) = (SettingsTree::default(), Vec::new());
        tree.merge_object("a.json", &json!({"audit": block})).expect("known settings");
        (read(&tree, server, &mut warnings), warnings)
    }

    fn with_sink(sink: Value) -> Value {
        json!({"enabled": true, "sink": {"My sink": sink}})
    }

    #[test]
    fn the_block_of_consul_enterprise_names_the_file() {
        let sink = json!([{"type": "file", "format": "json", "path": "/a/", "mode": "0640",
            "delivery_guarantee": "best-effort", "rotate_duration": "1h", "rotate_max_files": 15,
            "rotate_bytes": 9}]);
        let wanted = FileSettings {
            path: "/a/audit.json".to_owned(),
            mode: 0o640,
            bytes_max: Some(9),
            age_max: Duration::from_secs(3_600),
            keep: Some(15),
        };
        assert_eq!(given(with_sink(sink.clone()), true), (Ok(Some(wanted)), Vec::new()));
        let (file, warnings) = given(with_sink(sink.clone()), false);
        assert_eq!((file, warnings.len()), (Ok(None), 1));
        assert_eq!(given(json!({"sink": {"a": sink}}), true), (Ok(None), Vec::new()));
        let file = given(with_sink(json!({"path": "a"})), true).0.expect("valid").expect("a file");
        assert_eq!(
            (file.mode, file.bytes_max, file.age_max, file.keep),
            (0o600, None, AGE_MAX, None)
        );
    }

    #[test]
    fn mistakes_name_the_key() {
        for (block, said) in [
            (json!({"enabled": true}), "needs a file"),
            (json!({"enabled": true, "sink": {"path": "a"}}), "needs a name"),
            (with_sink(json!({})), "\"My sink\": path is missing"),
            (with_sink(json!({"path": "a", "type": "socket"})), "type must be \"file\""),
            (with_sink(json!({"path": "a", "mode": "rw"})), "mode must be an octal number"),
            (with_sink(json!({"path": "a", "rotate_duration": 5})), "rotate_duration: "),
            (with_sink(json!({"path": "a", "rotate": 5})), "invalid config key rotate"),
        ] {
            let error = given(block, true).0.expect_err(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
