//! Tells a source that is empty from one that hides its data. Its lists look the same in both cases.

use client::{ApiClient, ApiError, ApiResult};
use reqwest::StatusCode;

use crate::address::TOKEN_ADVICE;
use crate::files::centre::{ListedApp, REQUEST_MAX};
use crate::pattern::NamePatterns;

/// What a sync copies from its source.
pub(super) struct SourceSelection<'a> {
    pub(super) apps: &'a NamePatterns,
    pub(super) key_prefixes: Vec<String>,
}

impl SourceSelection<'_> {
    /// Fails if the source shows nothing for a pattern or a prefix, and forbids reading it. A token
    /// may have been limited on purpose, so with one it fails only if this is true for all of them.
    pub(super) async fn require_access(
        &self,
        source: &ApiClient,
        listed: &[ListedApp],
    ) -> ApiResult<()> {
        let mut hidden = Vec::new();
        let mut reads_some = false;

        for (pattern, prefix) in self.apps.each_with_prefix() {
            let is_listed = listed.iter().any(|app| pattern.matches(&app.name));
            if !is_listed && source.is_read_denied("appconfig", &prefix, &[]).await? {
                hidden.push(format!("the files {prefix}*"));
            } else {
                reads_some = true;
            }
        }
        for prefix in &self.key_prefixes {
            if source.is_read_denied("key", prefix, &[]).await?
                && !shows_keys(source, prefix).await?
            {
                hidden.push(format!("the keys {prefix}*"));
            } else {
                reads_some = true;
            }
        }

        let names = hidden.join(" and ");
        let why = match source.has_token() {
            _ if hidden.is_empty() => return Ok(()),
            true if reads_some => return Ok(()),
            true => format!("the token may not read {names}"),
            false => format!("{names} may not be read without a token; {TOKEN_ADVICE}"),
        };
        Err(ApiError::Refused(StatusCode::FORBIDDEN, why))
    }
}

async fn shows_keys(source: &ApiClient, prefix: &str) -> ApiResult<bool> {
    let names = source.key_names(prefix).within(REQUEST_MAX).value().await?;
    Ok(!names.is_empty())
}
