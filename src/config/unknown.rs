//! Describes the keys of a file that are no settings.

use model::text::suggest::nearest_key;

use super::block::{SettingsSource, dotted};
use super::{keys, shortened};

/// A key that is no setting.
#[derive(Debug)]
pub(super) struct UnknownSetting<'a> {
    /// Dotted path of the block that contains the key. Empty at the top level.
    pub(super) group: String,
    /// The key as it is written.
    pub(super) name: &'a str,
    /// JSON pointer to the key.
    pub(super) pointer: String,
}

impl UnknownSetting<'_> {
    /// Returns the error for this key, with its line and the setting that was probably meant.
    pub(super) fn describe(&self, source: &SettingsSource) -> String {
        let line = source.line(&self.pointer).map(|line| format!(" (line {line})"));
        let meant = self.meant().map(|meant| format!(", did you mean \"{meant}\"?"));
        let meant = self.replacement().map(|advice| format!(": {advice}")).or(meant);
        format!(
            "invalid config key {}{}{}",
            shortened(&dotted(&self.pointer)),
            line.unwrap_or_default(),
            meant.unwrap_or_default()
        )
    }

    /// Says what to write instead of a top-level setting of consul-template.
    fn replacement(&self) -> Option<&'static str> {
        Some(match (self.group.as_str(), self.name) {
            ("", "consul") => {
                "templates read through this agent; remove the block, and set token in each template"
            }
            ("", "wait") => "move it into each template block",
            ("", "default_delimiters") => "set left_delimiter and right_delimiter in each template",
            ("", "exec") => {
                "the agent supervises no program; set command in a template to reload one"
            }
            ("", "deduplicate" | "max_stale" | "block_query_wait" | "template_error_fatal")
            | ("", "kill_signal" | "reload_signal") => "only consul-template needs it; remove it",
            _ => return None,
        })
    }

    /// Returns the setting for a port or an address that was written into the block of its protocol.
    fn of_listener(&self) -> Option<&'static str> {
        let block = match self.name.to_ascii_lowercase().as_str() {
            "port" | "ports" | "enabled" => "ports",
            "address" | "addresses" | "addr" | "bind" | "bind_addr" | "host" => "addresses",
            _ => return None,
        };
        let wanted = format!("{block}.{}", self.group.trim_end_matches("_config"));
        let exact = format!("{block}.{}", self.group);
        keys::current_paths().find(|path| *path == exact || *path == wanted)
    }

    /// Returns a similar key of the same block. If there is none, the key may belong to another
    /// block: returns the path of the only setting that has this name.
    fn meant(&self) -> Option<&'static str> {
        let siblings = keys::current_paths().filter_map(|path| match self.group.as_str() {
            "" => path.split('.').next(),
            group => path.strip_prefix(group)?.strip_prefix('.')?.split('.').next(),
        });
        self.of_listener().or_else(|| nearest_key(self.name, siblings)).or_else(|| {
            let mut elsewhere = keys::current_paths().filter(|path| {
                path.rsplit('.').next().is_some_and(|last| last.eq_ignore_ascii_case(self.name))
            });
            elsewhere.next().filter(|_| elsewhere.next().is_none())
        })
    }
}
