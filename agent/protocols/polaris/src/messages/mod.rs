//! The messages of Polaris's clients. `scripts/generate-messages` creates them from the files in
//! `proto/`.

#[rustfmt::skip]
#[allow(missing_docs, clippy::all, reason = "generated code")]
mod generated;

use model::text::date::rfc3339_millis;

pub use self::generated::*;

/// Returns the text of a field. Clients make no difference between a missing and an empty one.
pub(crate) fn text(field: &Option<String>) -> &str {
    field.as_deref().unwrap_or_default()
}

/// Returns a text that identifies the content of a message, and is the same on all agents.
pub(crate) fn revision_of(message: &impl prost::Message) -> String {
    model::hash::md5_text(&message.encode_to_vec())
}

/// Formats Unix milliseconds as `2026-01-31 12:00:00`, in UTC.
pub(crate) fn time_text(unix_ms: u64) -> String {
    rfc3339_millis(unix_ms).split('.').next().unwrap_or_default().replace('T', " ")
}
