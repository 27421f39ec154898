//! Config entries in files: in the agent's configuration, and for the command `config write`.

use std::sync::Arc;

use model::config_entry::{ConfigEntry, ConfigKind, DecodeError, KindError};
use model::text::remark::expected;
use model::text::suggest::nearest_key;
use serde_json::Value;

use super::block::{ConfigBlock, SettingsSource};
use super::text::ConfigFormat;
use super::{error_list, shortened};

/// A file with one config entry.
#[derive(Debug)]
pub struct EntryFile {
    /// The content of the file.
    pub block: ConfigBlock,
    /// The entry that the file describes.
    pub entry: ConfigEntry,
    /// Warnings about parts of the file that have no effect, one line each.
    pub warnings: Vec<String>,
}

impl EntryFile {
    /// Reads the text of the file `name`, in HCL or JSON.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let (source, value) = SettingsSource::parse(name, text, ConfigFormat::Hcl)
            .map_err(|error| format!("{name}: {error}"))?;
        if !value.is_object() {
            let cause = expected("one entry as an object", &value);
            return Err(format!("{}: {cause}", source.place("")));
        }
        let warnings = match second_entry(&source, &value) {
            Some(line) => vec![format!(
                "{name}: line {line}: a second entry begins here, but a file holds only one: the \
                 keys of all entries are combined; put each entry in a file of its own"
            )],
            None => source.repeated_key_warnings(),
        };
        let block = ConfigBlock::whole(Arc::new(source), value);
        Ok(Self { entry: decode(&block)?, block, warnings })
    }
}

/// Returns the line on which the key `Kind` occurs again, in any spelling.
fn second_entry(source: &SettingsSource, value: &Value) -> Option<usize> {
    let is_kind = |key: &&String| key.eq_ignore_ascii_case("kind");
    let spellings: Vec<usize> = (value.as_object()?.keys().filter(is_kind))
        .filter_map(|key| source.line(&format!("/{key}")))
        .collect();
    let repeated = source.repeated_keys().iter().filter(|(_, key)| is_kind(&key));
    // A repeated key of a nested object does not begin an entry. Of the key at the top level, the
    // last occurrence is known.
    let repeated: Vec<usize> = repeated.map(|(line, _)| *line).collect();
    let at_top = repeated.last().is_some_and(|line| spellings.contains(line));
    repeated.first().filter(|_| at_top).or(spellings.get(1)).copied()
}

/// Reads an entry, without checking the rules of its kind. Errors name the file and the line.
pub fn decode(block: &ConfigBlock) -> Result<ConfigEntry, String> {
    ConfigEntry::decode(block.value()).map_err(|error| match &error {
        DecodeError::Keys(keys) => {
            let described = keys.iter().enumerate().map(|(i, key)| {
                // The line of the first key is at the beginning of the message.
                let line = block.line(&key.path).filter(|_| i > 0);
                let line = line.map(|line| format!(" (line {line})")).unwrap_or_default();
                format!("{}{line}{}", shortened(&key.text), suggestion(key.meant))
            });
            block.explain(keys.first().map_or("", |key| &key.path), &error_list(described))
        }
        DecodeError::Kind(KindError::Unknown(word)) => {
            let meant = nearest_key(word, ConfigKind::ALL.map(ConfigKind::word));
            block
                .explain("Kind", &format!("{}{}", shortened(&error.to_string()), suggestion(meant)))
        }
        DecodeError::Kind(_) | DecodeError::KindType => block.explain("Kind", &error.to_string()),
        DecodeError::Type { field, .. } | DecodeError::Text { field, .. } => {
            block.explain(field, &error.to_string())
        }
        DecodeError::NoKind | DecodeError::TooMany => block.explain("", &error.to_string()),
    })
}

fn suggestion(meant: Option<&str>) -> String {
    meant.map(|meant| format!(", did you mean \"{meant}\"?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_in_the_file_of_an_entry_name_their_line() {
        for (text, said) in [
            (
                "Kind = \"service-defaults\"\nProtocl = \"http\"\nzzz = 1",
                "e: line 2: 2 errors occurred: * invalid config key \"Protocl\", did you mean \
                 \"Protocol\"?; * invalid config key \"zzz\" (line 3)",
            ),
            (
                "\nkind = \"service-default\"",
                "e: line 2: invalid config entry kind: service-default, did you mean \
                 \"service-defaults\"?",
            ),
            (
                "kind = \"service-router\"\nroutes = [{},\n{ destination {\nnum_retries = [] } }]",
                "e: line 4: 'Routes[1].Destination.NumRetries' expected type",
            ),
            ("[{\"kind\": \"mesh\"}]", "e: line 1: expected one entry as an object, got a list"),
        ] {
            let error = EntryFile::parse("e", text).expect_err(text);
            assert!(error.starts_with(said), "{error}");
        }
    }

    #[test]
    fn second_entry_in_a_file_causes_a_warning() {
        let first = "Kind = \"service-defaults\"\nName = \"a\"\n";
        for second in [first.to_owned(), first.to_lowercase(), first.repeat(2)] {
            let warnings =
                EntryFile::parse("e", &format!("{first}{second}")).expect("valid").warnings;
            let said = "e: line 3: a second entry begins here";
            assert!(matches!(&warnings[..], [one] if one.starts_with(said)), "{warnings:?}");
        }
        let warnings =
            EntryFile::parse("e", &format!("{first}Name = \"b\"")).expect("valid").warnings;
        assert!(
            matches!(&warnings[..], [one] if one.starts_with("e: line 3: \"Name\" appears twice"))
        );
    }
}
