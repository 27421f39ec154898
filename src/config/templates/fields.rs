//! Reads the fields of a template's definition. Each error begins with the name of its field.

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::config::{CommandEnvironment, ReloadCommand, TemplateWait};
use agent::definition::{expected, whole_number};
use cmdline::input;
use model::row::SecretV1;
use model::text::duration::GoDuration;
use model::text::suggest::nearest_key;
use model::text::{encoding, shortened};
use rt::os::{self, AccountKind, shell_words};
use serde_json::{Map, Value};
use template::{Dialect, Options, SOURCE_BYTES_MAX, Template};

/// Time after which a reload command is killed, unless its template names another.
const RELOAD_TIME: Duration = Duration::from_secs(60);

/// Longest time between two looks at whether another program has changed a template's file.
pub(super) const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Longest duration in a definition.
const DURATION_MAX: Duration = Duration::from_secs(24 * 3_600);

/// The fields of a block or table. Names are not case-sensitive.
#[derive(Debug, Default)]
pub(super) struct BlockFields {
    /// The fields that have not been read yet.
    rest: Map<String, Value>,
    /// The names that were asked for.
    known: Vec<&'static str>,
    /// Name of the enclosing block with a dot, or empty.
    prefix: String,
}

impl BlockFields {
    pub(super) fn new(value: &Value) -> Result<Self, String> {
        match value {
            Value::Object(map) => {
                let set = map.iter().filter(|(_, value)| !value.is_null());
                let rest = set.map(|(name, value)| (name.to_lowercase(), value.clone())).collect();
                Ok(Self { rest, ..Self::default() })
            }
            // Tools that convert HCL to JSON put each block into a list.
            Value::Array(list) if list.len() == 1 => Self::new(&list[0]),
            other => Err(expected("a block", other)),
        }
    }

    /// Removes a field, and converts its value.
    fn take<T>(
        &mut self,
        name: &'static str,
        convert: fn(Value) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        self.known.push(name);
        self.rest
            .remove(name)
            .map(convert)
            .transpose()
            .map_err(|error| format!("{}{name}: {error}", self.prefix))
    }

    /// Returns a text, unless it is missing or empty.
    pub(super) fn text(&mut self, name: &'static str) -> Result<Option<String>, String> {
        Ok(self.take(name, text)?.filter(|text| !text.is_empty()))
    }

    /// Returns a list of texts, or a single one.
    pub(super) fn texts(&mut self, name: &'static str) -> Result<Vec<String>, String> {
        let texts = |value| match value {
            Value::Array(list) => list.into_iter().map(text).collect(),
            single => text(single).map(|text| vec![text]),
        };
        Ok(self.take(name, texts)?.unwrap_or_default())
    }

    pub(super) fn switch(&mut self, name: &'static str) -> Result<Option<bool>, String> {
        self.take(name, |value| value.as_bool().ok_or_else(|| expected("true or false", &value)))
    }

    pub(super) fn duration(&mut self, name: &'static str) -> Result<Option<Duration>, String> {
        self.take(name, |value| duration(&text(value)?))
    }

    /// Returns a duration that is written as a number of seconds.
    pub(super) fn seconds(&mut self, name: &'static str) -> Result<Option<Duration>, String> {
        self.take(name, |value| {
            value.as_u64().map(Duration::from_secs).ok_or_else(|| expected("seconds", &value))
        })
    }

    pub(super) fn block(&mut self, name: &'static str) -> Result<Self, String> {
        let inner = self.take(name, |value| Self::new(&value))?;
        Ok(Self { prefix: format!("{}{name}.", self.prefix), ..inner.unwrap_or_default() })
    }

    /// Returns permission bits. A text is octal. A number is taken as it is, so HCL needs its `0`.
    pub(super) fn mode(&mut self, name: &'static str) -> Result<Option<u32>, String> {
        let mode = |value: Value| {
            let mode = match &value {
                Value::String(text) if text.is_empty() => Some(0),
                Value::String(text) => u32::from_str_radix(text.trim_start_matches("0o"), 8)
                    .ok()
                    .filter(|mode| *mode <= 0o7777),
                // The numbers that are refused are probably octal digits without their 0.
                number => whole_number(number)
                    .and_then(|it| u32::try_from(it).ok())
                    .filter(|mode| *mode <= 0o777 && ![400, 440, 444, 500].contains(mode)),
            };
            mode.ok_or_else(|| {
                "expected permissions in octal notation and in quotes, such as \"0644\"".to_owned()
            })
        };
        Ok(self.take(name, mode)?.filter(|mode| *mode != 0))
    }

    /// Returns the id of a user.
    pub(super) fn user(&mut self, name: &'static str) -> Result<Option<u32>, String> {
        Ok(self.take(name, |value| account(value, AccountKind::User))?.flatten())
    }

    /// Returns the id of a group.
    pub(super) fn group(&mut self, name: &'static str) -> Result<Option<u32>, String> {
        Ok(self.take(name, |value| account(value, AccountKind::Group))?.flatten())
    }

    /// Returns the absolute path of the file to write.
    pub(super) fn destination(&mut self, name: &'static str) -> Result<PathBuf, String> {
        let path =
            self.text(name)?.ok_or_else(|| format!("{name} is missing: name the file to write"))?;
        std::path::absolute(path).map_err(|error| format!("{name}: {error}"))
    }

    pub(super) fn token(&mut self) -> Result<Option<SecretV1>, String> {
        Ok(self.text("token")?.map(|secret| SecretV1(secret.trim().into())))
    }

    pub(super) fn check_command(&mut self) -> Result<Option<Template>, String> {
        let options = Options { error_on_missing_key: true, ..Options::new(Dialect::Confd) };
        let parse = |line: String| {
            let command = Template::parse("check_cmd", &line, options)?;
            command.fill(&template::HostFacts::default(), &[("src", "")]).map(|_| command)
        };
        self.text("check_cmd")?.map(parse).transpose().map_err(|error| error.to_string())
    }

    /// Returns `wait`, which is a block with `min` and `max`, or a text such as `2s:10s`.
    pub(super) fn wait(&mut self) -> Result<TemplateWait, String> {
        let (min, max) = if self.rest.get("wait").is_some_and(Value::is_string) {
            let parse = |value| {
                let text = text(value)?;
                let mut parts = text.splitn(2, ':').map(duration);
                Ok((parts.next().transpose()?, parts.next().transpose()?))
            };
            self.take("wait", parse)?.unwrap_or_default()
        } else {
            let mut block = self.block("wait")?;
            let (min, max) = (block.duration("min")?, block.duration("max")?);
            let is_off = block.switch("enabled")? == Some(false);
            block.refuse_unknown()?;
            if is_off { (Some(Duration::ZERO), None) } else { (min, max) }
        };
        match (min, max) {
            (None, None) => Ok(TemplateWait::default()),
            (Some(min), None) => Ok(TemplateWait { min, max: min * 4 }),
            (None, Some(max)) => {
                Ok(TemplateWait { min: max.min(TemplateWait::default().min), max })
            }
            (Some(min), Some(max)) if min <= max => Ok(TemplateWait { min, max }),
            _ => Err("wait: min must not be longer than max".into()),
        }
    }

    /// Fails if a field has not been read.
    pub(super) fn refuse_unknown(&self) -> Result<(), String> {
        let Some(name) = self.rest.keys().next() else { return Ok(()) };
        let meant = nearest_key(name, self.known.iter().copied());
        let advice = meant.map(|meant| format!("; did you mean \"{meant}\"?")).unwrap_or_default();
        Err(format!("{}{} is not a known field{advice}", self.prefix, shortened(name)))
    }
}

fn text(value: Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(text),
        other => Err(expected("a string", &other)),
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let duration = GoDuration::parse(text.trim()).map_err(|error| error.to_string())?.to_std();
    if duration > DURATION_MAX { Err("it may be at most 24h".into()) } else { Ok(duration) }
}

/// Returns the id of a user or group. An empty name and -1 mean none.
fn account(value: Value, kind: AccountKind) -> Result<Option<u32>, String> {
    let name = whole_number(&value).map_or_else(|| text(value), |id| Ok(id.to_string()))?;
    if matches!(name.as_str(), "" | "-1") {
        return Ok(None);
    }
    let id = os::account_id(kind, &name).map_err(|error| error.to_string())?;
    id.map(Some).ok_or_else(|| {
        format!("the system does not know {:?}; use the numeric id", shortened(&name))
    })
}

/// Returns the command with these words. A single word is a line for the shell.
pub(super) fn reload_command(
    words: Vec<String>,
    timeout: Option<Duration>,
) -> Option<ReloadCommand> {
    let words = match words.as_slice() {
        [] => return None,
        [line] if line.trim().is_empty() => return None,
        [line] => shell_words(line),
        _ => words,
    };
    Some(ReloadCommand {
        words,
        timeout: timeout.filter(|it| !it.is_zero()).unwrap_or(RELOAD_TIME),
        environment: CommandEnvironment::default(),
    })
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    input::file(path, SOURCE_BYTES_MAX as u64)
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads a text file in any encoding that editors write. Errors name the file.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let bytes = read_bytes(path)?;
    encoding::decode(&bytes)
        .map(String::from)
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads and parses the file of a template. Errors name the file.
pub(super) fn read_template(path: &Path, options: Options) -> Result<Template, String> {
    let (name, bytes) = (path.display().to_string(), read_bytes(path)?);
    let parsed = match encoding::decode(&bytes) {
        Ok(text) => Template::parse(&name, &text, options),
        // Zero bytes show that this is not an encoding such as Latin-1.
        Err(error) if bytes.contains(&0) => return Err(format!("{name}: {error}")),
        Err(_) => Template::parse_bytes(&name, &bytes, options),
    };
    parsed.map_err(|error| error.to_string())
}
