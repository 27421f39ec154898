//! Merges settings from several sources by Consul's rules: a later scalar replaces the earlier one,
//! lists are appended, and maps are merged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent::definition::expected;
use model::text::duration::GoDuration;
use model::text::network::IpNetwork;
use serde_json::Value;

use super::block::{ConfigBlock, SettingsSource, dotted};
use super::keys::{self, SettingSupport, SettingType};
use super::origins::{SettingOrigins, escaped};
use super::unknown::UnknownSetting;
use super::value::{trim, typed};
use super::{LISTED_MAX, address, error_list};

/// Maximum nesting depth of a configuration file.
const DEPTH_MAX: usize = 16;

/// Settings that keep whitespace at their beginning and end: paths, and a label that must be
/// identical on all agents of a cluster.
const VERBATIM: [&str; 5] =
    ["data_dir", "pid_file", "log_file", "snapshot_schedule.path", "cluster_label"];

/// Settings by dotted path, converted to their types, with the warnings found while merging.
#[derive(Debug, Clone, Default)]
pub(crate) struct SettingsTree {
    values: BTreeMap<&'static str, Value>,
    /// Services, checks, watches, templates and config entries, whose inner keys are read later.
    blocks: BTreeMap<&'static str, Vec<ConfigBlock>>,
    /// Where the settings in `values` were set.
    origins: SettingOrigins,
    /// Whether only services and checks are read from files. If so, everything else in the files is ignored.
    only_services: bool,
    /// Whether an agent starts with these settings. A mistake in a template then fails only that
    /// template, because DNS and checks must not depend on it.
    pub(crate) is_for_start: bool,
    /// The files from which secrets were read.
    pub(super) secret_files: Vec<PathBuf>,
    /// Warnings for the operator, one line each.
    pub(crate) warnings: Vec<String>,
}

impl SettingsTree {
    /// Creates a tree that reads only services and checks.
    pub(super) fn of_services() -> Self {
        Self { only_services: true, ..Self::default() }
    }

    /// Merges an object that does not come from a file. Error messages name `source` as its origin.
    pub(crate) fn merge_object(&mut self, source: &str, object: &Value) -> Result<(), String> {
        self.merge(&Arc::new(SettingsSource::new(source)), object)
    }

    /// Merges the object in a file.
    pub(super) fn merge(
        &mut self,
        source: &Arc<SettingsSource>,
        object: &Value,
    ) -> Result<(), String> {
        let Value::Object(map) = object else {
            return Err(format!(
                "failed to parse {}: a configuration is one JSON object: {}",
                source.place(""),
                expected("an object", object)
            ));
        };
        for warning in source.repeated_key_warnings() {
            self.warn(warning);
        }
        let mut found = Vec::new();
        let mut unknown = Vec::new();
        flatten(&SettingPath::default(), map, 0, &mut found, &mut unknown);
        let name = source.name();
        if self.only_services {
            found.retain(|(place, _)| {
                matches!(place.path.as_str(), "service" | "services" | "check" | "checks")
            });
            // An unknown key at the top level may be a mistyped `service`.
            for key in unknown.iter().filter(|key| key.group.is_empty()).take(LISTED_MAX) {
                self.warn(format!("{name}: ignored: {}", key.describe(source)));
            }
        } else if !unknown.is_empty() {
            let errors = error_list(unknown.iter().map(|key| key.describe(source)));
            return Err(format!("failed to parse {name}: {errors}"));
        }
        self.warn_of_replaced(source, &found);
        // Merge old names first, so that the current name takes precedence if a file has both.
        let is_old = |path: &str| {
            keys::find(path).is_some_and(|key| matches!(key.support, SettingSupport::Alias(_)))
        };
        found.sort_by_cached_key(|(place, _)| !is_old(&place.path));
        for (place, value) in found {
            self.put(source, &place, value.clone())?;
        }
        Ok(())
    }

    /// Merges one setting that does not come from a file.
    pub(crate) fn set(&mut self, source: &str, path: &str, value: Value) -> Result<(), String> {
        let pointer = format!("/{}", path.replace('.', "/"));
        let place = SettingPath { path: path.to_owned(), pointer };
        self.put(&Arc::new(SettingsSource::new(source)), &place, value)
    }

    fn put(
        &mut self,
        source: &Arc<SettingsSource>,
        place: &SettingPath,
        value: Value,
    ) -> Result<(), String> {
        let path = place.path.as_str();
        let name = source.name();
        self.origins.add_source(source);
        let Some(mut key) = keys::find(path) else {
            let at = source.place(&place.pointer);
            return Err(match keys::is_group(path) {
                true => format!("failed to parse {at}: {path}: {}", expected("a block", &value)),
                false => format!("failed to parse {at}: invalid config key {path}"),
            });
        };
        if value.is_null() {
            return Ok(());
        }
        let mut value = typed(key.kind, value).map_err(|wrong| {
            let pointer = format!("{}{}", place.pointer, wrong.below);
            let at = source.place(&pointer);
            format!("failed to parse {at}: {}: {}", dotted(&pointer), wrong.text)
        })?;
        if !VERBATIM.contains(&path) {
            trim(&mut value);
        }
        if is_path_with_control_character(path, &value) {
            self.warn(format!(
                "{}: {path} contains a control character, such as a tab or line break; a \
                 backslash in a string is written \\\\",
                source.place(&place.pointer)
            ));
        }
        match key.support {
            SettingSupport::Alias(target) => {
                self.warn(format!(
                    "{name}: the '{path}' field is deprecated. Use the '{target}' field instead."
                ));
                if value != ""
                    && let Some(other) = keys::also_enabled_by(path)
                {
                    self.unite(other, Value::Bool(true));
                }
                let Some(real) = keys::find(target) else { return Ok(()) };
                key = real;
            }
            SettingSupport::Guard if turns_on(&value) => {
                return Err(format!(
                    "{}: {path} would enable a protection that this release does not have \
                     yet; remove it to start without that protection",
                    source.place(&place.pointer)
                ));
            }
            SettingSupport::Guard | SettingSupport::Moot => return Ok(()),
            // Do not warn about an unsupported port setting if it disables the port.
            SettingSupport::Later
                if path.starts_with("ports.") && value.as_i64().is_some_and(|port| port <= 0) =>
            {
                return Ok(());
            }
            SettingSupport::Later => {
                self.warn(format!("{name}: {path} is not supported yet and has no effect"));
                return Ok(());
            }
            SettingSupport::Built => {}
        }
        let of_blocks = match key.path {
            "service" | "services" => Some("services"),
            "check" | "checks" => Some("checks"),
            "watches" => Some("watches"),
            "template" => Some("template"),
            "config_entries.bootstrap" => Some("config_entries.bootstrap"),
            _ => None,
        };
        match (of_blocks, value) {
            (Some(kind), Value::Array(values)) => {
                let blocks = ConfigBlock::all(source, &place.pointer, values);
                self.blocks.entry(kind).or_default().extend(blocks);
            }
            (_, value) => {
                self.origins.add(key, source, &place.pointer, &value);
                self.unite(key, value);
            }
        }
        Ok(())
    }

    /// Warns about values that a later one in the same file replaces, for example in a repeated
    /// block.
    fn warn_of_replaced(&mut self, source: &SettingsSource, found: &[(SettingPath, &Value)]) {
        let mut last = BTreeMap::new();
        let replaces = |(place, value): &&(SettingPath, &Value)| {
            !value.is_null()
                && keys::find(&place.path).is_some_and(|key| !key.kind.is_merged())
                && last
                    .insert(place.path.clone(), (*value).clone())
                    .is_some_and(|old| old != **value)
        };
        for (place, _) in found.iter().filter(replaces).take(LISTED_MAX) {
            let at = source.place(&place.pointer);
            self.warn(format!("{at}: {} is set twice, and only the last value counts", place.path));
        }
    }

    fn warn(&mut self, text: String) {
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    fn unite(&mut self, key: &'static keys::SettingKey, value: Value) {
        match (key.kind, self.values.get_mut(key.path), value) {
            (
                SettingType::Texts | SettingType::Objects,
                Some(Value::Array(old)),
                Value::Array(new),
            ) => {
                old.extend(new);
            }
            (
                SettingType::TextMap | SettingType::Object,
                Some(Value::Object(old)),
                Value::Object(new),
            ) => {
                old.extend(new);
            }
            (_, _, value) => {
                self.values.insert(key.path, value);
            }
        }
    }

    /// Adds the file and line of each setting that a message names by its full path.
    pub(crate) fn locate(&self, message: String) -> String {
        self.origins.locate(message)
    }

    /// Adds the file and line of these settings to a message, as far as they are set.
    pub(crate) fn locate_at(&self, paths: &[&str], message: String) -> String {
        self.origins.locate_at(paths, message)
    }

    /// Returns all settings as the object of a configuration file.
    pub(crate) fn to_json(&self) -> Value {
        let values = self.values.iter().map(|(path, value)| (path, value.clone()));
        let blocks = self.blocks.iter().map(|(path, blocks)| {
            (path, blocks.iter().map(|block| block.value().clone()).collect())
        });

        let mut object = Value::Object(serde_json::Map::new());
        for (path, value) in values.chain(blocks) {
            *path.split('.').fold(&mut object, |parent, name| &mut parent[name]) = value;
        }
        object
    }

    /// Returns the value of any setting.
    pub(super) fn value(&self, path: &str) -> Option<&Value> {
        // A mistyped path would silently give the default.
        debug_assert!(keys::find(path).is_some(), "{path} is not a setting");
        self.values.get(path)
    }

    /// Returns the paths of the settings whose values differ from those in another tree.
    pub(super) fn different_settings(&self, other: &Self) -> Vec<&'static str> {
        let paths = self.values.keys().chain(other.values.keys());
        let paths: BTreeSet<&'static str> = paths.copied().collect();
        paths.into_iter().filter(|path| self.value(path) != other.value(path)).collect()
    }

    /// Copies a setting from another tree. If it is not set there, removes it here.
    pub(super) fn take_setting(&mut self, path: &'static str, other: &Self) {
        self.origins.take_setting(path, &other.origins);
        match other.value(path) {
            Some(value) => self.values.insert(path, value.clone()),
            None => self.values.remove(path),
        };
    }

    /// Removes the setting `old`. If there is a value, `new` gets it, and also the place of `old`.
    pub(super) fn replace_setting(&mut self, old: &str, new: &'static str, value: Option<Value>) {
        self.values.remove(old);
        if let Some(value) = value {
            self.values.insert(new, value);
            self.origins.rename(old, new);
        }
    }

    pub(super) fn value_mut(&mut self, path: &str) -> Option<&mut Value> {
        self.values.get_mut(path)
    }

    pub(super) fn blocks_mut(&mut self, path: &str) -> &mut [ConfigBlock] {
        self.blocks.get_mut(path).map_or(&mut [], Vec::as_mut_slice)
    }

    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        self.value(path)?.as_str()
    }

    /// Returns a text, or `None` if it is not set or empty.
    pub(crate) fn filled(&self, path: &str) -> Option<&str> {
        self.text(path).filter(|text| !text.is_empty())
    }

    pub(crate) fn bool(&self, path: &str) -> Option<bool> {
        self.value(path)?.as_bool()
    }

    /// Returns whether a setting is `true`. If it is not set, it is `false`.
    pub(crate) fn is_on(&self, path: &str) -> bool {
        self.bool(path).unwrap_or(false)
    }

    pub(crate) fn int(&self, path: &str) -> Option<i64> {
        self.value(path)?.as_i64()
    }

    /// Returns a number that may have a fraction.
    pub(crate) fn number(&self, path: &str) -> Option<f64> {
        self.value(path)?.as_f64()
    }

    /// Returns a number that must be at least 1.
    pub(crate) fn positive(&self, path: &str, default: usize) -> Result<usize, String> {
        let Some(value) = self.int(path) else { return Ok(default) };
        let number = usize::try_from(value).ok().filter(|value| *value > 0);
        number.ok_or_else(|| format!("{path} {value} must be at least 1"))
    }

    /// Like [`SettingsTree::positive`], for settings in which 0 means the default, as in Consul.
    pub(crate) fn positive_or_default(&self, path: &str, default: usize) -> Result<usize, String> {
        if self.int(path) == Some(0) { Ok(default) } else { self.positive(path, default) }
    }

    /// Returns a duration. A negative one becomes zero.
    pub(crate) fn duration(&self, path: &str) -> Option<Duration> {
        GoDuration::parse(self.text(path)?).ok().map(GoDuration::to_std)
    }

    /// Returns a duration, with a default in seconds.
    pub(crate) fn seconds(&self, path: &str, default: u64) -> Duration {
        self.duration(path).unwrap_or(Duration::from_secs(default))
    }

    /// Returns a duration, or `default` if it is not set or is 0.
    pub(crate) fn nonzero_duration(&self, path: &str, default: Duration) -> Duration {
        self.duration(path).filter(|duration| !duration.is_zero()).unwrap_or(default)
    }

    /// Returns a list of texts, empty if it is not set.
    pub(crate) fn texts(&self, path: &str) -> Vec<String> {
        let list = self.value(path).and_then(Value::as_array).into_iter().flatten();
        list.filter_map(Value::as_str).map(str::to_owned).collect()
    }

    /// Returns a list of addresses, networks or paths. One text may contain several of them,
    /// separated by commas or whitespace.
    pub(crate) fn words(&self, path: &str) -> Vec<String> {
        self.texts(path).iter().flat_map(|text| address::words(text)).collect()
    }

    /// Returns a list of networks in CIDR notation.
    pub(crate) fn networks(&self, path: &str) -> Result<Vec<IpNetwork>, String> {
        let parse = |text: &String| text.parse().map_err(|error| format!("{path}: {error}"));
        self.words(path).iter().map(parse).collect()
    }

    /// Returns a map of texts, empty if it is not set.
    pub(crate) fn text_map(&self, path: &str) -> BTreeMap<String, String> {
        let pairs = self.object(path).into_iter().flatten();
        pairs.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect()
    }

    /// Returns an object whose inner keys have not been checked yet.
    pub(crate) fn object(&self, path: &str) -> Option<&serde_json::Map<String, Value>> {
        self.value(path)?.as_object()
    }

    /// Returns the blocks of `services`, `checks`, `watches`, `template` or
    /// `config_entries.bootstrap`, in the order of their sources.
    pub(crate) fn blocks(&self, path: &str) -> &[ConfigBlock] {
        self.blocks.get(path).map_or(&[], Vec::as_slice)
    }
}

/// Location of a setting.
#[derive(Debug, Default)]
struct SettingPath {
    /// Dotted path in lower case.
    path: String,
    /// JSON pointer, with the keys as written.
    pointer: String,
}

/// Collects the settings below an object, and the unknown keys.
fn flatten<'a>(
    at: &SettingPath,
    map: &'a serde_json::Map<String, Value>,
    depth: usize,
    found: &mut Vec<(SettingPath, &'a Value)>,
    unknown: &mut Vec<UnknownSetting<'a>>,
) {
    for (name, value) in map {
        let lower = name.to_lowercase();
        let path = if at.path.is_empty() { lower } else { format!("{}.{lower}", at.path) };
        let pointer = format!("{}/{}", at.pointer, escaped(name));
        let key = keys::find(&path);
        if key.is_none() && !(keys::is_group(&path) && depth < DEPTH_MAX) {
            unknown.push(UnknownSetting { group: at.path.clone(), name, pointer });
            continue;
        }
        // HCL joins repeated blocks to a list, and tools that convert HCL to JSON put even a single
        // block into a list. Each of these blocks is merged.
        let is_block =
            key.is_none_or(|key| matches!(key.kind, SettingType::TextMap | SettingType::Object));
        let parts = match value {
            Value::Array(list) if is_block => {
                list.iter().enumerate().map(|(i, part)| (format!("{pointer}/{i}"), part)).collect()
            }
            _ => vec![(pointer, value)],
        };
        for (pointer, value) in parts {
            let place = SettingPath { path: path.clone(), pointer };
            match (key, value) {
                (None, Value::Object(map)) => flatten(&place, map, depth + 1, found, unknown),
                (None, Value::Null) => {}
                _ => found.push((place, value)),
            }
        }
    }
}

/// Returns whether a setting with [`SettingSupport::Guard`] enables its protection if it has this value.
fn turns_on(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(on) => *on,
        Value::Number(number) => number.as_f64().is_some_and(|number| number > 0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(list) => list.iter().any(turns_on),
        Value::Object(map) => map.values().any(turns_on),
    }
}

/// Whether a setting names a file or directory as in `"D:\temp\new"`, where each backslash happens to
/// begin a valid escape. Such a name works on Unix, so it is not an error.
fn is_path_with_control_character(setting: &str, value: &Value) -> bool {
    matches!(setting.rsplit(['.', '_']).next(), Some("dir" | "file" | "path"))
        && value.as_str().is_some_and(|text| text.contains(char::is_control))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::text::ConfigFormat;
    use super::*;

    fn merged(objects: &[Value]) -> Result<SettingsTree, String> {
        let mut tree = SettingsTree::default();
        for object in objects {
            tree.merge_object("a.json", object)?;
        }
        Ok(tree)
    }

    #[test]
    fn later_sources_replace_scalars_and_extend_lists_and_maps() {
        let tree = merged(&[
            json!({"retry_join": ["a"], "node_meta": {"a": "1"}, "ports": {"http": 8500}, "Node_Name": "x"}),
            json!({"retry_join": ["b"], "node_meta": {"b": "2"}, "ports": [{"dns": 53}], "node_name": "y"}),
        ])
        .expect("valid");
        assert_eq!(tree.texts("retry_join"), ["a", "b"]);
        assert_eq!(tree.text_map("node_meta").len(), 2);
        assert_eq!((tree.int("ports.http"), tree.int("ports.dns")), (Some(8500), Some(53)));
        assert_eq!(tree.text("node_name"), Some("y"));
        assert!(tree.warnings.is_empty());
    }

    #[test]
    fn a_single_service_joins_the_list() {
        let tree = merged(&[
            json!({"service": {"name": "a"}}),
            json!({"services": [{"name": "b"}], "service": {"name": "c"}}),
        ])
        .expect("valid");
        assert_eq!(tree.blocks("services").len(), 3);
        let tree = merged(&[json!({"service": [{"name": "a"}, {"name": "b"}]})]).expect("valid");
        assert_eq!(tree.blocks("services").len(), 2, "repeated blocks of HCL as JSON");
    }

    #[test]
    fn mistakes_name_source_and_setting() {
        for (object, said) in [
            (json!({"foo": 1}), "1 error occurred: * invalid config key foo"),
            (json!({"ports": {"htp": 1}}), "* invalid config key ports.htp"),
            (json!({"ports": 5}), "ports: expected a block, got a number"),
            (json!({"server": "yes"}), "server: expected true or false, got a string"),
            (json!({"retry_interval": "10"}), "time: missing unit in duration \"10\""),
            (json!({"retry_interval": 10}), "expected a duration such as \"10s\", got a number"),
            (json!([]), "one JSON object: expected an object, got a list"),
            (
                json!({"node_meta": {"rack": 7}}),
                "node_meta.rack: expected a string, got a number; put it in quotes",
            ),
            (json!({"Ports": [{"HTTP": "8500"}]}), "Ports[0].HTTP: expected a whole number"),
        ] {
            let error = merged(std::slice::from_ref(&object)).expect_err("a mistake");
            assert!(error.contains(said) && error.contains("a.json"), "{error}");
        }
    }

    #[test]
    fn mistakes_in_files_name_their_line() {
        let told = |text: &str| {
            let (source, object) =
                SettingsSource::parse("a.json", text, ConfigFormat::Json).expect("JSON");
            let mut tree = SettingsTree::default();
            let merged = tree.merge(&Arc::new(source), &object);
            merged.map(|()| tree.warnings)
        };
        assert_eq!(
            told("{\n\"node_meta\": {\n\"rack\": 7}}").expect_err("a number"),
            "failed to parse a.json: line 3: node_meta.rack: expected a string, got a number; put it \
             in quotes"
        );
        assert_eq!(
            told("{\n\"Ports\": {\"htp\": 1}}").expect_err("unknown"),
            "failed to parse a.json: 1 error occurred: * invalid config key Ports.htp (line 2), did \
             you mean \"http\"?"
        );
        assert_eq!(
            told("{\"check\": {},\n\"check\": {}}").expect("accepted"),
            ["a.json: line 2: \"check\" appears twice in one object, and only the last one counts"]
        );
    }

    #[test]
    fn numbers_and_whitespace_are_accepted_as_tools_write_them() {
        let tree =
            merged(&[json!({"limits": {"kv_max_value_size": 1.048_576e6, "disk_reserve": 3.0},
            "node_name": "web\n", "data_dir": "/a ", "retry_interval": "5s\n"})])
            .expect("valid");
        assert_eq!(tree.int("limits.kv_max_value_size"), Some(1_048_576));
        assert_eq!(tree.int("limits.disk_reserve"), Some(3));
        assert_eq!((tree.text("node_name"), tree.text("data_dir")), (Some("web"), Some("/a ")));
        assert!(tree.duration("retry_interval").is_some());
        assert!(merged(&[json!({"limits": {"kv_max_value_size": 1.5}})]).is_err());
    }

    #[test]
    fn unsupported_protection_is_rejected_only_if_enabled() {
        let on = json!({"auto_config": {"enabled": true}});
        let error = merged(&[on]).expect_err("protection");
        assert!(error.contains("would enable a protection"), "{error}");
        assert!(merged(&[json!({"auto_config": {"enabled": false}})]).is_ok());
    }

    #[test]
    fn new_names_win_over_deprecated_ones_in_one_file() {
        let object = json!({"tls": {"defaults": {"ca_file": "new"}}, "ca_file": "old",
            "verify_incoming_rpc": true});
        let tree = merged(&[object]).expect("valid");
        assert_eq!(tree.text("tls.defaults.ca_file"), Some("new"));
        assert_eq!(tree.bool("tls.internal_rpc.verify_incoming"), Some(true));
        let said = "a.json: the 'ca_file' field is deprecated. Use the 'tls.defaults.ca_file' field \
                    instead.";
        assert!(tree.warnings.iter().any(|warning| warning == said), "{:?}", tree.warnings);
        let tree =
            merged(&[json!({"tls": {"defaults": {"ca_file": "a"}}}), json!({"ca_file": "b"})]);
        assert_eq!(tree.expect("valid").text("tls.defaults.ca_file"), Some("b"), "the later file");
    }

    #[test]
    fn unsupported_settings_cause_one_warning() {
        let object = json!({"segments": []});
        let tree = merged(&[object.clone(), object]).expect("accepted");
        assert_eq!(tree.warnings, ["a.json: segments is not supported yet and has no effect"]);
        let tree = merged(&[json!({"ports": {"grpc_tls": 8503}})]).expect("accepted");
        assert_eq!(
            tree.warnings,
            ["a.json: ports.grpc_tls is not supported yet and has no effect"]
        );
    }
}
