//! Reads and writes keys for the lock and the semaphore. Reads may block. Failed requests are
//! retried during short outages, so writes must be safe to repeat.

use std::time::Duration;

use client::kv::{KvEntry, path};
use client::{ApiClient, ApiRequest, ApiResponse};
use reqwest::{Method, StatusCode};
use tokio::time::sleep;

use super::super::kv::queue::{self, LockQueue};
use super::REQUEST_MAX;

/// Pause before a failed request is retried.
const RETRY: Duration = Duration::from_secs(1);

/// Access to keys through an agent, with retries.
#[derive(Clone, Copy)]
pub(super) struct KvClient<'a> {
    pub(super) agent: &'a ApiClient,
    /// Number of consecutive failed requests to tolerate. A request has failed if there is no
    /// response, or if the status is 500. Agents return status 500 while the servers elect a
    /// leader.
    pub(super) retries: u64,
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
}

impl ReadOptions {
    /// Parameters that read one key without waiting.
    pub(super) const NOW: ReadOptions =
        ReadOptions { recurse: false, consistent: false, index: 0, wait: Duration::ZERO };

    /// Like [`ReadOptions::NOW`], for an answer that must not be outdated.
    pub(super) const CONFIRMED: ReadOptions = ReadOptions { consistent: true, ..Self::NOW };
}

impl KvClient<'_> {
    /// Returns the entries found, possibly none, and the index to pass to the next blocking read.
    pub(super) async fn read(
        &self,
        key: &str,
        read: ReadOptions,
    ) -> Result<(Vec<KvEntry>, u64), String> {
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
    ) -> Result<Option<u64>, String> {
        let answer = self.get(&queue::path(key), &[("session", session)], read).await?;
        let found: LockQueue = answer.json()?;
        Ok((!found.waiters.is_empty()).then_some(answer.index))
    }

    async fn get(
        &self,
        path: &str,
        query: &[(&str, &str)],
        read: ReadOptions,
    ) -> Result<ApiResponse, String> {
        let mut query = query.to_vec();
        if read.recurse {
            query.push(("recurse", ""));
        }
        if read.consistent {
            query.push(("consistent", ""));
        }
        let mut index = read.index;
        self.send_with_retries(|| {
            // Only the first attempt uses the index. After a failure, the index may come from
            // servers that no longer exist.
            let request = self.agent.request(Method::GET, path).query(&query);
            request.after(std::mem::take(&mut index), read.wait).within(REQUEST_MAX)
        })
        .await
    }

    /// Writes a key and returns whether the write was applied. The request may be sent more than
    /// once, so a repeated write must have no further effect.
    pub(super) async fn put(
        &self,
        key: &str,
        query: &[(&str, &str)],
        value: Vec<u8>,
    ) -> Result<bool, String> {
        let path = path(key);
        self.write(|| {
            self.agent
                .request(Method::PUT, &path)
                .query(query)
                .body(value.clone())
                .within(REQUEST_MAX)
        })
        .await
    }

    /// Deletes a key if its modify index is still this one. Returns whether the key is gone.
    pub(super) async fn delete(&self, key: &str, modify_index: u64) -> Result<bool, String> {
        let path = path(key);
        let index = modify_index.to_string();
        self.write(|| {
            self.agent.request(Method::DELETE, &path).query(&[("cas", &index)]).within(REQUEST_MAX)
        })
        .await
    }

    async fn write<'r>(&self, request: impl FnMut() -> ApiRequest<'r>) -> Result<bool, String> {
        Ok(self.send_with_retries(request).await?.accepted()?.body.starts_with(b"true"))
    }

    /// Sends a request until the status is not 500, or the retries are used up.
    async fn send_with_retries<'r>(
        &self,
        mut request: impl FnMut() -> ApiRequest<'r>,
    ) -> Result<ApiResponse, String> {
        let mut left = self.retries;
        loop {
            let why = match request().await {
                Ok(answer) if answer.status == StatusCode::INTERNAL_SERVER_ERROR => answer.error(),
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            left = left.checked_sub(1).ok_or(why)?;
            sleep(RETRY).await;
        }
    }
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
