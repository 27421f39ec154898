//! Services, checks, watches and config entries as read from files. Messages about them name the
//! file and line.

use std::sync::Arc;

use model::text::hcl;
use model::text::remark::DefinitionRemark;
use serde_json::Value;

use super::lines::LineNumbers;
use super::text::{self, ConfigFormat};
use super::{LISTED_MAX, shortened};

/// A file or flag that settings come from.
#[derive(Debug)]
pub struct SettingsSource {
    name: String,
    /// Line numbers of the values, for messages. `None` if the settings do not come from a file.
    lines: Option<LineNumbers>,
    /// Keys that occur twice in one object, each with its line.
    repeated: Vec<(usize, String)>,
}

impl SettingsSource {
    /// Creates a source that is not a file, such as a flag.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), lines: None, repeated: Vec::new() }
    }

    /// Parses the text of a file. Returns the source and the parsed content.
    pub fn parse(
        name: impl Into<String>,
        text: &str,
        format: ConfigFormat,
    ) -> Result<(Self, Value), String> {
        let (value, lines, repeated) = match format.of(text) {
            ConfigFormat::Json => {
                let text = &*hcl::unix_line_ends(text);
                let value = text::parse(text)?;
                let (lines, repeated) = LineNumbers::of_json(text);
                (value, lines, repeated)
            }
            ConfigFormat::Hcl => {
                let document = hcl::parse(text).map_err(|error| error.to_string())?;
                (document.root.to_json(), LineNumbers::of_hcl(&document.root), document.repeated)
            }
        };
        Ok((Self { name: name.into(), lines: Some(lines), repeated }, value))
    }

    /// Returns the name of the file or flag.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the line of the value at a JSON pointer, or `None` if this is not a file.
    pub fn line(&self, pointer: &str) -> Option<usize> {
        self.lines.as_ref().map(|lines| lines.line(pointer))
    }

    /// Returns the name of the source with the line of a value, such as `a.hcl: line 3`.
    pub fn place(&self, pointer: &str) -> String {
        self.at_line(self.line(pointer))
    }

    fn at_line(&self, line: Option<usize>) -> String {
        line.map_or_else(|| self.name.clone(), |line| format!("{}: line {line}", self.name))
    }

    /// Returns warnings about the first keys that occur twice in one object.
    pub fn repeated_key_warnings(&self) -> Vec<String> {
        let warning = |(line, key): &(usize, String)| {
            format!(
                "{}: \"{}\" appears twice in one object, and only the last one counts",
                self.at_line(Some(*line)),
                shortened(key)
            )
        };
        self.repeated.iter().take(LISTED_MAX).map(warning).collect()
    }

    /// Returns the keys that occur twice in one object, each with its line. Only the last
    /// occurrence of a key has an effect.
    pub(super) fn repeated_keys(&self) -> &[(usize, String)] {
        &self.repeated
    }
}

/// One service, check, watch or config entry.
#[derive(Debug, Clone)]
pub struct ConfigBlock {
    source: Arc<SettingsSource>,
    /// Position in the file, such as `services[1]`. Empty if the block is the whole file.
    place: String,
    /// JSON pointer to the block in the file.
    pointer: String,
    value: Value,
}

impl ConfigBlock {
    /// Returns the blocks at a JSON pointer, which refers to a list or to a single object.
    pub fn all(source: &Arc<SettingsSource>, pointer: &str, values: Vec<Value>) -> Vec<Self> {
        let name = dotted(pointer);
        let in_file = source.lines.as_ref().is_some_and(|lines| lines.is_list(pointer));
        let is_list = in_file || values.len() != 1;
        let block = |(i, value)| {
            let (place, pointer) = match is_list {
                true => (format!("{name}[{i}]"), format!("{pointer}/{i}")),
                false => (name.clone(), pointer.to_owned()),
            };
            Self { source: Arc::clone(source), place, pointer, value }
        };
        values.into_iter().enumerate().map(block).collect()
    }

    /// Returns the whole content of a file as a block.
    pub(super) fn whole(source: Arc<SettingsSource>, value: Value) -> Self {
        Self { source, place: String::new(), pointer: String::new(), value }
    }

    /// Reads the text of the file `name`, in HCL or JSON. Also returns the warnings about it.
    pub fn of_file(name: &str, text: &str) -> Result<(Self, Vec<String>), String> {
        let (source, value) = SettingsSource::parse(name, text, ConfigFormat::Hcl)
            .map_err(|error| format!("{name}: {error}"))?;
        let warnings = source.repeated_key_warnings();
        Ok((Self::whole(Arc::new(source), value), warnings))
    }

    /// Returns the content of the block.
    pub fn value(&self) -> &Value {
        &self.value
    }

    /// Returns the content for a change.
    pub fn value_mut(&mut self) -> &mut Value {
        &mut self.value
    }

    /// Returns where the block begins, such as `a.json: line 3: service "web"`.
    pub fn origin(&self) -> String {
        self.place("", "")
    }

    /// Formats a message about this block with its file, line and name. The message names the key
    /// as it is written in the file.
    pub fn describe(&self, remark: &DefinitionRemark) -> String {
        let place = self.place(&remark.pointer, &remark.text);
        match dotted(&remark.pointer).as_str() {
            "" => format!("{place}: {}", remark.text),
            key => format!("{place}: {}: {}", shortened(key), remark.text),
        }
    }

    /// Formats a message about this block with its file and name, and with the line of the key that
    /// `about` names. `about` is a path such as `Routes[0].Match`, or a sentence.
    pub fn explain(&self, about: &str, text: &str) -> String {
        format!("{}: {text}", self.place("", about))
    }

    /// Returns the file and the line of the key that a path or sentence names.
    pub fn place_of(&self, about: &str) -> String {
        self.place("", about)
    }

    /// Returns the line of the key that a path or sentence names.
    pub fn line(&self, about: &str) -> Option<usize> {
        self.line_below("", about)
    }

    fn line_below(&self, pointer: &str, about: &str) -> Option<usize> {
        let lines = self.source.lines.as_ref()?;
        Some(lines.line_named_in(&format!("{}{pointer}", self.pointer), about))
    }

    fn place(&self, pointer: &str, about: &str) -> String {
        let file = self.source.at_line(self.line_below(pointer, about));
        if self.place.is_empty() {
            return file;
        }
        let text = |wanted: &str| {
            let mut members = self.value.as_object()?.iter();
            let found = members.rfind(|(key, _)| key.eq_ignore_ascii_case(wanted))?.1.as_str()?;
            Some(found.trim()).filter(|text| !text.is_empty())
        };
        let kind = self.place.split('[').next().unwrap_or_default().to_lowercase();
        let block = match (kind.trim_end_matches('s'), text("name").or_else(|| text("id"))) {
            (kind @ ("service" | "check"), Some(name)) => format!("{kind} {name:?}"),
            _ => self.place.clone(),
        };
        format!("{file}: {block}")
    }
}

/// Converts `/checks/0/interval` to `checks[0].interval`.
pub fn dotted(pointer: &str) -> String {
    let mut path = String::new();
    for name in pointer.split('/').skip(1) {
        if !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit()) {
            path.push_str(&format!("[{name}]"));
            continue;
        }
        if !path.is_empty() {
            path.push('.');
        }
        path.push_str(&name.replace("~1", "/").replace("~0", "~"));
    }
    path
}
