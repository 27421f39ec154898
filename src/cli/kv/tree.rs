//! Reads the keys below a prefix and their values in parts, so that neither the agent nor this
//! command holds all of them in memory.

use futures_util::stream::{self, StreamExt as _};
use model::api::json::is_printable;
use reqwest::Method;
use serde::de::DeserializeOwned;

use super::{KvEntry, not_answered, path};
use crate::client::{ANSWER_BYTES_MAX, ApiResponse, ApiResult, BlockingClient, parse};
use crate::{CommandResult, Failure};

/// Maximum number of keys that are read with a single request, which returns all values as of the
/// same moment. With values of the usual maximum size (512 KiB), the response stays below the limit
/// for messages between agents (256 MiB).
const WHOLE_KEYS_MAX: usize = 128;

/// Maximum size of the response to a request for up to [`WHOLE_KEYS_MAX`] keys, in bytes. A server
/// may allow larger values than usual. If a response is too large for this command or for the
/// agent, the keys are read one by one.
const WHOLE_BYTES_MAX: usize = 128 << 20;

/// Number of values that are requested concurrently. Concurrent requests hide the latency of the
/// agent, and the limit keeps memory usage low.
const VALUES_AHEAD: usize = 16;

/// Maximum length in bytes of a key in a URL. The longest URL that agents accept has room for such
/// a key even if each byte is escaped as three characters.
const NAME_MAX: usize = 16 << 10;

/// In JSON, this character replaces the bytes of a key that are not UTF-8.
pub(super) const NOT_TEXT: char = '\u{fffd}';

/// Returns the sorted names of the keys with a prefix.
pub(crate) fn keys(agent: &BlockingClient, prefix: &str) -> Result<Vec<String>, Failure> {
    listed(agent.call(Method::GET, &path(prefix), &[("keys", "")], None))
}

/// Passes the entries of `keys` to `each`, in the order of `keys`. The list must contain all keys
/// with the prefix. Keys that have been deleted in the meantime are skipped.
pub(crate) fn read(
    agent: &BlockingClient,
    prefix: &str,
    mut keys: Vec<String>,
    mut each: impl FnMut(KvEntry) -> CommandResult,
) -> CommandResult {
    // Ignore an error of this request, because the response may have been too large. If the error
    // has another cause, the next request reports it.
    if keys.len() <= WHOLE_KEYS_MAX
        && let Ok(found) = agent.run(entries(agent, prefix, true, WHOLE_BYTES_MAX))
    {
        return found.into_iter().try_for_each(each);
    }
    // In JSON, bytes that are not UTF-8 are replaced, so several keys may look the same. When the
    // first of these keys occurs in the list, read all of them.
    let mut not_text = std::collections::BTreeSet::new();
    keys.retain(|key| !key.contains(NOT_TEXT) || not_text.insert(key.clone()));
    agent.run(async {
        let mut parts = stream::iter(keys).map(|key| named(agent, key)).buffered(VALUES_AHEAD);
        while let Some(part) = parts.next().await {
            part?.into_iter().try_for_each(&mut each)?;
        }
        Ok(())
    })
}

/// Returns the entry of a key, or the entries of all keys that look the same in JSON.
async fn named(agent: &BlockingClient, key: String) -> Result<Vec<KvEntry>, Failure> {
    let Some(at) = not_in_url(&key) else {
        return entries(agent, &key, false, ANSWER_BYTES_MAX).await;
    };
    let mut found = entries(agent, &key[..at], true, ANSWER_BYTES_MAX).await?;
    found.retain(|entry| entry.key == key);
    Ok(found)
}

/// Returns the position of the first character that cannot be in a URL, or `None` if agents accept
/// the whole key. Such a character is unprintable, is not text, or comes after [`NAME_MAX`] bytes.
/// Transactions can create such keys. To find them, search for the text before this position.
fn not_in_url(key: &str) -> Option<usize> {
    let odd = |(at, c): &(usize, char)| *at >= NAME_MAX || *c == NOT_TEXT || !is_printable(*c);
    key.char_indices().find(odd).map(|(at, _)| at)
}

/// Returns the entry of a key, or with `recurse` the entries of all keys that begin with it.
async fn entries(
    agent: &BlockingClient,
    key: &str,
    recurse: bool,
    bytes_max: usize,
) -> Result<Vec<KvEntry>, Failure> {
    let query: &[(&str, &str)] = if recurse { &[("recurse", ""), ("exact-keys", "")] } else { &[] };
    listed(agent.request(Method::GET, &path(key)).query(query).at_most(bytes_max).await)
}

/// Parses a list of keys or entries. The agent answers 404 instead of sending an empty list.
pub(super) fn listed<T: DeserializeOwned>(
    answer: ApiResult<ApiResponse>,
) -> Result<Vec<T>, Failure> {
    match answer.map_err(not_answered)?.found().map_err(not_answered)? {
        Some(body) => Ok(parse(body)?),
        None => Ok(Vec::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_no_url_can_name_are_found_by_the_text_before() {
        assert_eq!(not_in_url("app/caf\u{e9} 1"), None);
        assert_eq!(not_in_url("app/a\nb"), Some(5));
        assert_eq!(not_in_url("a\u{fffd}b"), Some(1));
        assert_eq!(not_in_url("a\u{a0}b"), Some(1));
        assert_eq!(not_in_url(&"x".repeat(NAME_MAX + 1)), Some(NAME_MAX));
    }
}
