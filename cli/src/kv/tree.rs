//! Reads the keys below a prefix as they were at one moment, without holding them all in memory.
//!
//! It takes one request. Consul ignores its parameter `streamed`, and sends the same list.

use std::io::{Seek as _, Write as _};

use client::kv::KvEntry;
use client::{ApiResponse, BlockingClient};
use cmdline::{CommandResult, Failure};
use tempfile::SpooledTempFile;

use super::{json_list, not_answered};

/// Size in bytes above which the response is kept in a temporary file.
const IN_MEMORY_BYTES_MAX: usize = 32 << 20;

/// The keys with a prefix. They are received before the first one is printed, because the agent would
/// close the connection of a command whose output is read slowly.
pub(super) struct KeyTree {
    /// The response without its body.
    head: ApiResponse,
    /// `None` if there are no keys.
    json: Option<SpooledTempFile>,
}

impl KeyTree {
    /// Receives the keys. `query` has further parameters.
    pub(super) fn read(
        agent: &BlockingClient,
        prefix: &str,
        query: &[(&str, &str)],
    ) -> Result<Self, Failure> {
        let flags = [("exact-keys", ""), ("streamed", "")];
        let request = agent.keys(prefix).query(&flags).query(query).into_request();
        let (head, body) = agent.run(request.open()).map_err(not_answered)?;
        let Some(mut body) = body else {
            head.found().map_err(not_answered)?;
            return Ok(Self { head, json: None });
        };

        let unwritable = |error| {
            let folder = std::env::temp_dir();
            format!("cannot keep the keys in a temporary file in {}: {error}", folder.display())
        };
        let mut json = SpooledTempFile::new(IN_MEMORY_BYTES_MAX);
        while let Some(part) = agent.run(body.part()).map_err(not_answered)? {
            json.write_all(&part).map_err(unwritable)?;
        }
        json.rewind().map_err(unwritable)?;
        Ok(Self { head, json: Some(json) })
    }

    /// Returns the number of keys, unless the agent has not streamed them.
    pub(super) fn count(&self) -> Option<u64> {
        self.head.header("X-Muster-Key-Count")?.parse().ok()
    }

    /// Whether the token has hidden keys, or a caller without one may not read the whole prefix.
    pub(super) fn is_partial(&self, agent: &BlockingClient, prefix: &str) -> Result<bool, Failure> {
        // Only a streamed response tells a caller without a token.
        let must_ask = self.count().is_none() && !agent.has_token();
        Ok(self.head.is_filtered() || (must_ask && agent.denies_read("key", prefix, &[])?))
    }

    /// Passes the entries to `each`, in the order of their keys.
    pub(super) fn for_each(self, each: impl FnMut(KvEntry) -> CommandResult) -> CommandResult {
        let Some(json) = self.json else { return Ok(()) };
        json_list::read(json, each, |error| {
            format!("cannot parse the agent's response: {error}").into()
        })
    }
}
