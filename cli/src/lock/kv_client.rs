//! Reads and writes keys for the lock and the semaphore. Reads may block. Callers repeat their steps after an
//! outage, so writes must be safe to repeat.

use std::time::Duration;

use client::kv::{KvEntry, path};
use client::{ApiClient, ApiRequest, ApiResponse, ApiResult};
use reqwest::Method;

use super::super::kv::queue::{self, LockQueue};
use super::REQUEST_MAX;

/// Access to keys through an agent.
#[derive(Clone, Copy)]
pub(super) struct KvClient<'a> {
    pub(super) agent: &'a ApiClient,
}

/// Parameters of a read.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadOptions {
    /// Read all keys that begin with the given key.
    pub(super) recurse: bool,
    /// Require an answer from a leader that a majority has just confirmed (Consul API docs,
    /// "Consistency Modes").
    pub(super) consistent: bool,
    /// Wait until the index of the data is above this one. 0 means an immediate response.
    pub(super) index: u64,
    /// Maximum time to wait for a change.
    pub(super) wait: Duration,
    /// Time limit of the request, in addition to the wait.
    pub(super) limit: Duration,
}

impl ReadOptions {
    /// Parameters that read one key without waiting.
    pub(super) const NOW: ReadOptions = ReadOptions {
        recurse: false,
        consistent: false,
        index: 0,
        wait: Duration::ZERO,
        limit: REQUEST_MAX,
    };

    /// Like [`ReadOptions::NOW`], for an answer that must not be outdated.
    pub(super) const CONFIRMED: ReadOptions = ReadOptions { consistent: true, ..Self::NOW };
}

impl KvClient<'_> {
    /// Returns the entries found, possibly none, and the index to pass to the next blocking read.
    pub(super) async fn read(
        &self,
        key: &str,
        read: ReadOptions,
    ) -> ApiResult<(Vec<KvEntry>, u64)> {
        let answer = self.get(&path(key), &[], read).await?;
        Ok((answer.list()?, answer.index))
    }

    /// Returns the index to pass to the next blocking read, or `None` if the session does not wait
    /// for the lock on this key.
    pub(super) async fn waiting(
        &self,
        key: &str,
        session: &str,
        read: ReadOptions,
    ) -> ApiResult<Option<u64>> {
        let answer = self.get(&queue::path(key), &[("session", session)], read).await?;
        let found: LockQueue = answer.json()?;
        Ok((!found.waiters.is_empty()).then_some(answer.index))
    }

    async fn get(
        &self,
        path: &str,
        query: &[(&str, &str)],
        read: ReadOptions,
    ) -> ApiResult<ApiResponse> {
        let mut query = query.to_vec();
        if read.recurse {
            query.push(("recurse", ""));
        }
        if read.consistent {
            query.push(("consistent", ""));
        }
        let request = self.agent.request(Method::GET, path).query(&query);
        request.after(read.index, read.wait).within(read.limit).await
    }

    /// Writes a key and returns whether the write was applied. The request may be sent more than
    /// once, so a repeated write must have no further effect.
    pub(super) async fn put(
        &self,
        key: &str,
        query: &[(&str, &str)],
        value: Vec<u8>,
    ) -> ApiResult<bool> {
        write(self.agent.request(Method::PUT, &path(key)).query(query).body(value)).await
    }

    /// Deletes a key if its modify index is still this one. Returns whether the key is gone.
    pub(super) async fn delete(&self, key: &str, modify_index: u64) -> ApiResult<bool> {
        let index = modify_index.to_string();
        write(self.agent.request(Method::DELETE, &path(key)).query(&[("cas", &index)])).await
    }
}

async fn write(request: ApiRequest<'_>) -> ApiResult<bool> {
    Ok(request.within(REQUEST_MAX).await?.accepted()?.body.starts_with(b"true"))
}

/// Joins segments with single slashes and resolves `.` and `..`, like Go's `path.Join`.
pub(super) fn join(prefix: &str, last: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in prefix.split('/').chain([last]) {
        match segment {
            "" | "." => {}
            ".." if segments.last().is_some_and(|last| *last != "..") => {
                segments.pop();
            }
            segment => segments.push(segment),
        }
    }
    segments.join("/")
}

#[cfg(test)]
mod tests {
    use super::join;

    #[test]
    fn paths_are_joined_as_go_does() {
        assert_eq!(join("service/web", ".lock"), "service/web/.lock");
        assert_eq!(join("service//web/", ".lock"), "service/web/.lock");
        assert_eq!(join("", ".lock"), ".lock");
        assert_eq!(join("a/./b/../c", ".lock"), "a/c/.lock");
    }
}
