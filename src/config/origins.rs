//! Records where each setting was set, and adds these places to messages about settings.
//!
//! The code that checks settings needs to know nothing about files. It names a setting by its full
//! path, which the reader needs anyway, and this module finds the path in the message.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;

use super::block::SettingsSource;
use super::keys::{self, SettingKey};

/// Maximum number of places in one message.
const PLACES_MAX: usize = 4;

/// Number of characters at the beginning of a message that are searched for settings and values.
const SEARCHED_CHARS_MAX: usize = 1_000;

/// The places at which the settings were set.
#[derive(Debug, Clone, Default)]
pub(super) struct SettingOrigins {
    /// For lists and maps, all places that have added to them. For other settings, the last place.
    settings: BTreeMap<&'static str, Vec<Origin>>,
    /// Names of all files and flags that were read.
    sources: BTreeSet<String>,
}

/// One place at which a setting was set.
#[derive(Debug, Clone)]
struct Origin {
    source: Arc<SettingsSource>,
    /// JSON pointer to the value in its source.
    pointer: String,
    /// For each element of a list or map, the word by which messages name it, and its index or key.
    elements: Vec<(String, String)>,
}

impl SettingOrigins {
    /// Records that a file or flag was read.
    pub(super) fn add_source(&mut self, source: &SettingsSource) {
        self.sources.insert(source.name().to_owned());
    }

    /// Records that a source has set a setting to this value.
    pub(super) fn add(
        &mut self,
        key: &SettingKey,
        source: &Arc<SettingsSource>,
        pointer: &str,
        value: &Value,
    ) {
        let elements = match value {
            Value::Array(list) => {
                let first_words = list.iter().map(|item| item.as_str()?.split(' ').next());
                let numbered = first_words.enumerate();
                numbered.filter_map(|(i, word)| Some((word?.to_owned(), i.to_string()))).collect()
            }
            Value::Object(map) => map.keys().map(|key| (key.clone(), escaped(key))).collect(),
            _ => Vec::new(),
        };
        let origins = self.settings.entry(key.path).or_default();
        if !key.kind.is_merged() {
            origins.clear();
        }
        origins.push(Origin { source: Arc::clone(source), pointer: pointer.to_owned(), elements });
    }

    /// Copies the places of a setting from other origins.
    pub(super) fn take_setting(&mut self, path: &'static str, other: &Self) {
        self.sources.extend(other.sources.iter().cloned());
        match other.settings.get(path) {
            Some(origins) => self.settings.insert(path, origins.clone()),
            None => self.settings.remove(path),
        };
    }

    /// Gives the places of the setting `old` to `new`.
    pub(super) fn rename(&mut self, old: &str, new: &'static str) {
        let origins = self.settings.remove(old).unwrap_or_default();
        self.settings.insert(new, origins);
    }

    /// Adds the places of the settings that a message names.
    pub(super) fn locate(&self, message: String) -> String {
        self.locate_at(&self.named_in(beginning(&message)), message)
    }

    /// Adds the places of these settings to a message: the first one before it, and the others
    /// after it. A message that begins with a place already is not changed.
    pub(super) fn locate_at(&self, paths: &[&str], message: String) -> String {
        let searched = beginning(&message);
        let is_source = |(end, _): (usize, &str)| self.sources.contains(&searched[..end]);
        if searched.match_indices(": ").any(is_source) {
            return message;
        }
        let mut places: Vec<(&str, String)> = Vec::new();
        for path in paths {
            for place in self.places(path, searched) {
                if places.len() < PLACES_MAX && places.iter().all(|(_, known)| *known != place) {
                    places.push((path, place));
                }
            }
        }
        let [(_, first), others @ ..] = places.as_slice() else { return message };
        let others: Vec<String> =
            others.iter().map(|(path, place)| format!("{path} is set at {place}")).collect();
        match others.is_empty() {
            true => format!("{first}: {message}"),
            false => format!("{first}: {message} ({})", others.join("; ")),
        }
    }

    /// Returns the places of a setting. If the message names an element of the setting, returns
    /// only the place of this element.
    fn places(&self, path: &str, message: &str) -> Vec<String> {
        let origins = self.settings.get(path).map_or(&[][..], Vec::as_slice);
        let elements = origins.iter().flat_map(|origin| {
            origin.elements.iter().map(move |(word, segment)| (origin, word, segment))
        });
        let named = elements.filter(|(_, word, _)| has_word(message, word));
        match named.max_by_key(|(_, word, _)| word.len()) {
            Some((origin, _, segment)) => {
                vec![origin.source.place(&format!("{}/{segment}", origin.pointer))]
            }
            None => {
                let first = origins.iter().take(PLACES_MAX);
                first.map(|origin| origin.source.place(&origin.pointer)).collect()
            }
        }
    }

    /// Returns the settings that are set and that a message names, in its order.
    ///
    /// Names such as `server` are ordinary words too. They count only at the beginning of the
    /// message, and after a single quote, as in `'server = true'`.
    fn named_in(&self, message: &str) -> Vec<&'static str> {
        let ends_name = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '_' | '.');
        let mut found = Vec::new();
        let mut is_marked = true;
        for piece in message.split_inclusive(ends_name) {
            let name = piece.trim_end_matches(ends_name).trim_end_matches('.');
            // Consul's errors use the name of the flag for this setting.
            let name = if is_marked && name == "bind" { "bind_addr" } else { name };
            if is_marked || name.contains(['_', '.']) {
                match keys::is_group(name) {
                    true => found.extend(self.in_group(name, message)),
                    false => found.extend(self.paths().filter(|path| is_within(name, path))),
                }
            }
            is_marked = piece.ends_with('\'');
        }
        found
    }

    /// Returns the settings that a message about a group such as `tls.https` concerns: those whose
    /// last name is in the message, or else all. Settings of neighbouring groups come last, and
    /// count because a group can inherit from `tls.defaults`.
    fn in_group(&self, group: &str, message: &str) -> Vec<&'static str> {
        let top = group.split('.').next().unwrap_or(group);
        let mut all: Vec<_> = self.paths().filter(|path| is_within(path, top)).collect();
        all.sort_by_key(|path| !is_within(path, group));
        let is_named = |path: &&str| has_word(message, path.rsplit('.').next().unwrap_or(path));
        if all.iter().any(is_named) {
            all.retain(is_named);
        }
        all
    }

    fn paths(&self) -> impl Iterator<Item = &'static str> + '_ {
        self.settings.keys().copied()
    }
}

/// Escapes a key for a JSON pointer (RFC 6901).
pub(super) fn escaped(key: &str) -> String {
    key.replace('~', "~0").replace('/', "~1")
}

/// Returns the part of a message that is searched. Messages can quote values of any size.
fn beginning(message: &str) -> &str {
    message.char_indices().nth(SEARCHED_CHARS_MAX).map_or(message, |(end, _)| &message[..end])
}

/// Returns whether a dotted path is equal to `outer`, or below it.
fn is_within(path: &str, outer: &str) -> bool {
    path.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns whether a text contains a word, other than as a part of a longer word.
fn has_word(text: &str, word: &str) -> bool {
    let in_word = |c: char| c.is_alphanumeric() || c == '_';
    !word.is_empty()
        && text.match_indices(word).any(|(start, _)| {
            !text[..start].ends_with(in_word) && !text[start + word.len()..].starts_with(in_word)
        })
}
