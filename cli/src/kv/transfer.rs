//! `kv export` and `kv import`: keys as JSON, in the format of Consul's commands.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek as _, SeekFrom, Write};

use client::BlockingClient;
use client::kv::KvEntry;
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::progress::Progress;
use cmdline::{Command, CommandResult, Failure, escape, input, out};
use model::api::input::{InputError, ObjectReader};
use model::text::encoding::{self, UnicodeText};
use serde::Serialize;
use serde::ser::{SerializeSeq as _, Serializer as _};
use serde_json::Value;

use super::import::{ImportTrial, KeyWrite, key_name};
use super::json_list::{self, PORTION_BYTES};
use super::tree::KeyTree;
use super::{at_most_one, consul_error, decode_base64, key, verbatim};

/// In JSON, this character replaces the bytes of a key that are not UTF-8.
const NOT_TEXT: char = '\u{fffd}';
/// Maximum size in bytes of an import that is held in memory. A file in UTF-8 can have any size.
const IN_MEMORY_BYTES_MAX: u64 = 1 << 30;
/// Size in bytes above which a value is exported as large: the default of `kv_max_value_size`.
const LARGE_BYTES: usize = 512 << 10;

static EXPORT: &[Flag] =
    &[flag("allow-partial", Kind::Bool, "Succeed even if access control hides keys.")];
static IMPORT: &[Flag] =
    &[flag("prefix", Kind::Value, "Prefix to put before the keys, joined with a slash.")];

pub(crate) const COMMANDS: [Command; 2] = [
    Command {
        name: "kv export",
        summary: "Prints all keys with a prefix as JSON, for kv import. They are from one moment.
If access control hides keys, it prints the others, and fails.",
        arguments: "[<prefix>]",
        flags: || EXPORT.to_vec(),
        client: true,
        run: export,
    },
    Command {
        name: "kv import",
        summary: "Writes the keys that kv export printed, given as text, @file, or - for stdin.",
        arguments: "<JSON | @file | ->",
        flags: || IMPORT.to_vec(),
        client: true,
        run: import,
    },
];

/// An exported key. The value is in base64. The last three fields are not in Consul's format, and
/// are only written for keys that need them.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct ExportedKey {
    key: String,
    flags: u64,
    value: String,
    /// Whether the leading slash is part of the key. Otherwise, an import removes it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    keep_slash: bool,
    /// The bytes of a key that is not text.
    #[serde(skip_serializing_if = "String::is_empty")]
    key_base64: String,
    /// Whether the value may exceed `kv_max_value_size`, as those of etcd's clients can.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    large: bool,
    /// The namespace that an imported entry names, as a response of the HTTP API can.
    #[serde(skip)]
    namespace: String,
}

fn export(given: &ParsedArgs) -> CommandResult {
    at_most_one(given)?;
    let agent = BlockingClient::new(given)?;
    let prefix = key(given);

    // In an outage, a default read can get the agent's last known keys, which are no backup.
    let mode = (!agent.is_stale()).then_some(("consistent", ""));
    let tree = KeyTree::read(&agent, prefix, mode.as_slice())?;
    let is_refused = !given.is("allow-partial") && tree.is_partial(&agent, prefix)?;

    print_export(tree)?;
    if is_refused {
        let why = agent.explanation_of_hidden();
        return Err(format!("the export is incomplete: {why}; -allow-partial accepts that").into());
    }
    Ok(())
}

fn print_export(tree: KeyTree) -> CommandResult {
    let progress = match tree.count() {
        Some(count) => Progress::count("exporting", count),
        None => Progress::open_ended("exporting"),
    };
    // If writing to stdout has failed, `out::written` returns the cause.
    let failed = |error: &dyn fmt::Display| match out::written() {
        Ok(()) => Failure::Message(format!("cannot write JSON: {error}")),
        Err(failure) => failure,
    };
    let mut text = BufWriter::with_capacity(PORTION_BYTES, Printer(&progress));
    let format = serde_json::ser::PrettyFormatter::with_indent(b"\t");
    let mut json = serde_json::Serializer::with_formatter(&mut text, format);
    let mut list = json.serialize_seq(None).map_err(|error| failed(&error))?;
    tree.for_each(|entry| {
        progress.add(1);
        list.serialize_element(&ExportedKey::new(entry)?).map_err(|error| failed(&error))
    })?;
    list.end().map_err(|error| failed(&error))?;
    text.write_all(b"\n").and_then(|()| text.flush()).map_err(|error| failed(&error))
}

/// Writes JSON to stdout, and hides the progress bar while it writes.
struct Printer<'a>(&'a Progress);

impl Write for Printer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // The JSON serializer never splits a character between two writes.
        let text = String::from_utf8_lossy(bytes);
        self.0.suspend(|| out::Stdout.write_all(escape::json(&text).as_bytes()))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl ExportedKey {
    fn new(entry: KvEntry) -> Result<Self, Failure> {
        let KvEntry { key, key_base64, flags, value, .. } = entry;
        if key.contains(NOT_TEXT) && key_base64.is_none() {
            return Err(Failure::Message(format!(
                "cannot export the key {key}: this agent cannot return keys that are not UTF-8"
            )));
        }
        let (value, key_base64) = (value.unwrap_or_default(), key_base64.unwrap_or_default());
        let large = value.trim_end_matches('=').len() * 3 / 4 > LARGE_BYTES;
        let keep_slash = key.starts_with('/');
        Ok(Self { key, flags, value, keep_slash, key_base64, large, ..Self::default() })
    }

    /// Returns the bytes of the key. Fails if a user has renamed it in only one of the two fields.
    fn key_bytes(&self) -> Result<Vec<u8>, Failure> {
        if self.key_base64.is_empty() {
            return Ok(self.key.clone().into_bytes());
        }
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(NOT_TEXT, "");
        match decode_base64(&self.key_base64) {
            Ok(bytes) if text(&bytes) == text(self.key.as_bytes()) => Ok(bytes),
            _ => Err(not_understood(&format!("key_base64 does not match the key {}", self.key))),
        }
    }

    /// Whether an import removes a slash from the key, as `kv get` does from its argument. Below a
    /// prefix it always does, because one slash joins both.
    fn loses_slash(&self, prefix: &str) -> bool {
        self.key.starts_with('/') && !(self.keep_slash && prefix.is_empty())
    }

    /// Returns the write for this key below a prefix, which has no slashes at its ends.
    fn to_write(&self, prefix: &str) -> Result<KeyWrite, Failure> {
        let value = decode_base64(&self.value).map_err(|error| {
            verbatim(format!("Error base 64 decoding value for key {}: {error}", self.key))
        })?;
        let mut key = prefix.as_bytes().to_vec();
        key.extend((!prefix.is_empty()).then_some(b'/'));
        key.extend(self.key_bytes()?.into_iter().skip(self.loses_slash(prefix).into()));
        Ok(KeyWrite { key, flags: self.flags, value, is_large: self.large })
    }
}

/// The JSON text to import, from `kv export` or the HTTP API. The text is read twice, because all
/// entries are checked before the first key is written. It is held in memory only if its source
/// cannot be read again.
enum ImportText {
    Text(Vec<u8>),
    /// A file in UTF-8, and the position at which the JSON text begins.
    File(File, u64),
}

impl ImportText {
    /// Opens an argument: the text itself, `@file`, or `-` for stdin.
    fn open(argument: &str) -> Result<Self, Failure> {
        let (opened, what) = match argument.strip_prefix('@') {
            Some(file) => (File::open(file), format!("file: {file}")),
            None if argument == "-" => (rt::os::stdin_file(), "stdin".to_owned()),
            None if std::path::Path::new(argument).is_file() => {
                return Err(format!("write @{argument} to read this file").into());
            }
            None => return Ok(Self::Text(argument.as_bytes().to_vec())),
        };
        let failed = |error| consul_error(format!("Failed to read {what}: {error}"));
        let mut file = opened.map_err(failed)?;
        let start = rt::os::position(&mut file);
        let beginning = input::beginning(&file, PORTION_BYTES).map_err(failed)?;
        let is_list = begins_list(&beginning);
        if beginning.len() == PORTION_BYTES && !is_list {
            return Err(not_understood(&"it is not a list of keys, as kv export writes it"));
        }
        if let Ok(start) = start
            && is_list
            && !UnicodeText::new(&beginning).has_mark
        {
            return Ok(Self::File(file, start));
        }

        let all = beginning.as_slice().chain(file);
        let bytes = input::read(all, IN_MEMORY_BYTES_MAX).map_err(failed)?;
        let text = encoding::decode(&bytes).map_err(|error| not_understood(&error))?;
        // The text can be too large for a needless copy.
        let converted = (text.as_bytes() != bytes).then(|| text.into_owned().into_bytes());
        Ok(Self::Text(converted.unwrap_or(bytes)))
    }

    /// Passes the entries to `each`, one by one.
    fn each(&mut self, each: impl FnMut(ExportedKey) -> CommandResult) -> CommandResult {
        match self {
            Self::Text(text) => read(&text[..], each, |error| not_understood(&error)),
            Self::File(file, start) => {
                file.seek(SeekFrom::Start(*start)).map_err(|error| {
                    consul_error(format!("Failed to read the file again: {error}"))
                })?;
                read(&*file, each, |error| {
                    let cause = error.is_syntax().then(|| encoding_error(file, *start)).flatten();
                    not_understood(&cause.unwrap_or_else(|| error.to_string()))
                })
            }
        }
    }
}

/// Returns why a file is no text from the position `start` on, if that is so.
fn encoding_error(mut file: &File, start: u64) -> Option<String> {
    file.seek(SeekFrom::Start(start)).ok()?;
    encoding::decode(&input::read(file, IN_MEMORY_BYTES_MAX).ok()?).err()
}

/// Checks whether text in UTF-8 or UTF-16 begins with a JSON list.
fn begins_list(text: &[u8]) -> bool {
    // Byte order marks consist of bytes outside of ASCII.
    text.iter().find(|byte| byte.is_ascii_graphic()) == Some(&b'[')
}

/// Reads a JSON list of entries, and passes each to `each`. Field names may have any case, and `null`
/// means an empty value. Stops when `each` first fails. `malformed` describes an error of the JSON.
fn read(
    text: impl Read,
    mut each: impl FnMut(ExportedKey) -> CommandResult,
    malformed: impl FnOnce(serde_json::Error) -> Failure,
) -> CommandResult {
    let mut number = 0;
    let each = |value: Value| {
        number += 1;
        let wrong = |why| not_understood(&format!("entry {number} of the list: {why}"));
        each(entry(&value).map_err(wrong)?)
    };
    json_list::read(text, each, malformed)
}

fn not_understood(error: &dyn fmt::Display) -> Failure {
    verbatim(format!("Cannot unmarshal data: {error}"))
}

fn entry(value: &Value) -> Result<ExportedKey, String> {
    let mut has_value = false;
    let mut read = || -> Result<ExportedKey, InputError> {
        let mut fields = ObjectReader::new(value, "Entry")?;
        has_value = fields.has("value");
        let entry = ExportedKey {
            key: fields.text(&["key"])?.to_owned(),
            flags: fields.u64(&["flags"])?,
            value: fields.base64(&["value"])?.to_owned(),
            keep_slash: fields.bool(&["keep_slash"])?,
            key_base64: fields.base64(&["key_base64", "KeyBase64"])?.to_owned(),
            large: fields.bool(&["large"])?,
            namespace: fields.text(&["namespace"])?.to_ascii_lowercase(),
        };
        // The HTTP API returns these, and no write can set them.
        fields.ignore(&["CreateIndex", "ModifyIndex", "LockIndex", "Session", "Partition"]);
        fields.finish()?;
        Ok(entry)
    };

    let entry = read().map_err(|error| error.to_string())?;
    if entry.key.is_empty() || (entry.key == "/" && !entry.keep_slash) {
        return Err("it has no key".to_owned());
    }
    if !has_value {
        return Err("it has no value; write \"value\": \"\" for an empty one".to_owned());
    }
    Ok(entry)
}

/// Fails if an entry names another namespace than the one that it would get, unless the user chose that.
/// `own` keeps the namespace of the token once it is known.
fn check_namespace(agent: &BlockingClient, named: &str, own: &mut String) -> CommandResult {
    if named.is_empty() || agent.named_namespace().is_some() {
        return Ok(());
    }

    if own.is_empty() {
        *own = agent.run(agent.namespace())?;
    }
    if named != own {
        let text =
            format!("the list has keys of the namespace {named}, but the import is for {own}");
        return Err(format!("{text}; choose one with -namespace").into());
    }
    Ok(())
}

fn import(given: &ParsedArgs) -> CommandResult {
    let [data] = &given.rest[..] else {
        return Err(consul_error(match given.rest.len() {
            0 => "Missing DATA argument".to_owned(),
            count => format!("Too many arguments (expected 1, got {count})"),
        }));
    };
    if data.is_empty() {
        return Err(consul_error("Empty DATA argument"));
    }
    let prefix = given.get("prefix").unwrap_or("").trim_matches('/');
    let mut source = ImportText::open(data)?;
    let agent = BlockingClient::new(given)?;
    // Check all entries before writing the first, so that none of them can end the import half way.
    let (mut total, mut names, mut trial) =
        (0, KeyCollisionFinder::default(), ImportTrial::new(&agent));
    let mut namespace = String::new();
    source.each(|entry| {
        total += 1;
        check_namespace(&agent, &entry.namespace, &mut namespace)?;
        names.add(&entry.key_bytes()?, entry.loses_slash(prefix))?;
        trial.add(entry.to_write(prefix)?)
    })?;
    trial.finish()?;
    let (mut written, progress) = (0_u64, Progress::count("importing", total));
    source.each(|entry| {
        let write = entry.to_write(prefix)?;
        let key = write.name();
        write.write(&agent).map_err(|error| {
            consul_error(format!(
                "Failed writing data for key {key}: {error}; {written} of {total} keys were \
                 imported, run the import again"
            ))
        })?;
        written += 1;
        progress.add(1);
        progress.suspend(|| out::line(format!("Imported: {key}")));
        Ok(())
    })
}

/// Finds keys that would overwrite each other. This can happen, because the import removes a
/// leading slash from keys.
#[derive(Default)]
struct KeyCollisionFinder {
    plain: BTreeSet<Vec<u8>>,
    /// Keys that had a leading slash, stored without the slash.
    slashed: BTreeSet<Vec<u8>>,
}

impl KeyCollisionFinder {
    fn add(&mut self, key: &[u8], loses_slash: bool) -> CommandResult {
        let (key, own, other) = match key.strip_prefix(b"/").filter(|_| loses_slash) {
            Some(key) => (key, &mut self.slashed, &self.plain),
            None => (key, &mut self.plain, &self.slashed),
        };
        if other.contains(key) {
            let key = key_name(key);
            let why = format!("/{key} and {key} are both in the list, but would be the same key");
            return Err(not_understood(&why));
        }
        own.insert(key.to_owned());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Result<Vec<ExportedKey>, Failure> {
        let mut entries = Vec::new();
        ImportText::Text(text.into()).each(|entry| {
            entries.push(entry);
            Ok(())
        })?;
        Ok(entries)
    }

    #[test]
    fn responses_of_an_agent_can_be_imported() {
        let answered = r#"[{"LockIndex": 0, "Key": "/a", "Flags": 7, "Value": "eA==", "CreateIndex": 9},
            {"KEY": "b", "flags": null, "value": null}, {"key": "c", "value": ""}]"#;
        let entry = |key: &str, flags, value: &str| ExportedKey {
            key: key.to_owned(),
            flags,
            value: value.to_owned(),
            ..ExportedKey::default()
        };
        let wanted = vec![entry("/a", 7, "eA=="), entry("b", 0, ""), entry("c", 0, "")];
        assert_eq!(entries(answered).expect("valid"), wanted);
        for (text, said) in [
            (
                "null",
                "invalid type: null, expected a list of keys, as kv export writes it at line 1 \
                 column 4",
            ),
            ("[] []", "trailing characters at line 1 column 4"),
            (r#"[{"key": "a", "value": ""}, {"value": ""}]"#, "entry 2 of the list: it has no key"),
            (r#"[{"key": "/"}]"#, "entry 1 of the list: it has no key"),
            (
                r#"[{"key": 1}]"#,
                "entry 1 of the list: json: cannot unmarshal number into Go struct field \
                 Entry.key of type string",
            ),
        ] {
            let Err(Failure::Verbatim(error)) = entries(text) else { panic!("{text} is taken") };
            assert_eq!(error, format!("Cannot unmarshal data: {said}"));
        }
    }

    #[test]
    fn imported_keys_lose_a_leading_slash_and_stay_apart() {
        for (prefix, key, wanted) in [
            ("", "/app/limit", "app/limit"),
            ("", "a//", "a//"),
            ("copy", "a", "copy/a"),
            ("copy", "/a", "copy/a"),
        ] {
            let entry = ExportedKey { key: key.to_owned(), ..ExportedKey::default() };
            assert_eq!(entry.to_write(prefix).expect("valid").name(), wanted);
        }
        let add = |keys: [&str; 2]| {
            let mut names = KeyCollisionFinder::default();
            keys.into_iter().try_for_each(|key| names.add(key.as_bytes(), true)).is_ok()
        };
        assert!(add(["a", "a"]) && add(["/a", "b"]));
        assert!(!add(["a", "/a"]) && !add(["/a", "a"]));
    }
}
