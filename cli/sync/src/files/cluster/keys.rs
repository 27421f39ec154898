//! Copies the keys below some prefixes. Each copy is written in one transaction with its mark.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::batch::batches;
use client::kv::{self, KvEntry};
use client::{ApiClient, ApiError, ApiResult, per_object};
use cmdline::out;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use super::of_source;
use crate::driver::{KEY_PREFIX, SyncDriver};
use crate::files::centre::{REQUEST_MAX, request};
use crate::files::plan::FilePlanner;
use crate::files::plan::keys::{KeyMark, KeyPlan, KeyTree};

/// Maximum number of keys in a transaction. Each has two of its 128 operations.
const TRANSACTION_KEYS_MAX: usize = 60;
/// Maximum size of their names and values, which is well below the usual limit of 512 KiB.
const TRANSACTION_BYTES_MAX: usize = 256 << 10;
/// With more changed keys, their whole prefix is read.
const SINGLE_KEYS_MAX: usize = 8;

/// Returns the key that has the mark of a key. No sync has a name that begins with a dot.
fn mark_key(key: &str) -> String {
    format!("{KEY_PREFIX}.copies/{key}")
}

/// A change of one key.
#[derive(Clone, Copy)]
struct KeyChange<'a> {
    key: &'a str,
    /// `None` deletes the key.
    original: Option<&'a KvEntry>,
    /// The index that the key must have; `None` allows any.
    index: Option<u64>,
}

#[derive(Default)]
struct PrefixState {
    /// The indexes of the source and of this cluster, after a comparison without problems.
    settled: Option<[u64; 2]>,
    copies: usize,
}

pub(super) struct KeyCopier<'a> {
    driver: &'a SyncDriver,
    planner: &'a FilePlanner,
    source: &'a ApiClient,
    /// None of them begins with another.
    prefixes: BTreeMap<String, PrefixState>,
}

impl<'a> KeyCopier<'a> {
    pub(super) fn new(
        driver: &'a SyncDriver,
        planner: &'a FilePlanner,
        source: &'a ApiClient,
        given: &[String],
    ) -> Self {
        let all = given.iter().map(|prefix| prefix.trim_start_matches('/'));
        let is_covered =
            |prefix: &str| all.clone().any(|it| it != prefix && prefix.starts_with(it));
        let outer = all.clone().filter(|prefix| !is_covered(prefix));
        let prefixes = outer.map(|prefix| (prefix.to_owned(), PrefixState::default())).collect();
        Self { driver, planner, source, prefixes }
    }

    pub(super) fn prefixes(&self) -> Vec<String> {
        self.prefixes.keys().cloned().collect()
    }

    pub(super) fn summary(&self) -> String {
        let copies: usize = self.prefixes.values().map(|state| state.copies).sum();
        if self.prefixes.is_empty() { String::new() } else { format!(", keys: {copies}") }
    }

    /// Compares each prefix that has changed on either side, or that has problems.
    pub(super) async fn round(&mut self, deleted: &BTreeSet<String>) -> Result<(), String> {
        for prefix in self.prefixes() {
            let result = per_object(self.compare_prefix(&prefix, deleted).await)?;
            if let Err(why) = result {
                self.prefixes.entry(prefix.clone()).or_default().settled = None;
                let problem = format!("keys below {prefix}: {why}");
                self.driver.report.set_problems(&format!("keys {prefix}"), vec![problem]);
            }
        }
        Ok(())
    }

    /// Copies the keys that a stream has named. The next round reports their problems.
    pub(super) async fn update(
        &mut self,
        keys: &BTreeSet<String>,
        deleted: &BTreeSet<String>,
    ) -> Result<(), String> {
        if keys.len() > SINGLE_KEYS_MAX || keys.iter().any(|key| self.prefixes.contains_key(key)) {
            return self.round(deleted).await;
        }
        for key in keys.iter().filter(|key| !key.starts_with(KEY_PREFIX)) {
            let _ = per_object(self.copy(key, deleted).await)?;
        }
        Ok(())
    }

    /// Deletes the copies below the chosen prefixes, or with `is_everywhere` all of them.
    pub(super) async fn clean_up(&self, is_everywhere: bool) -> Result<(), String> {
        let mut marks = read_marks(&self.driver.muster, "").await?;
        marks.retain(|_, mark| mark.sync == self.planner.mark.sync);
        let is_chosen =
            |key: &str| is_everywhere || self.prefixes.keys().any(|it| key.starts_with(it));
        let kept =
            marks.extract_if(.., |key, _| !is_chosen(key)).map(|(key, _)| format!("the key {key}"));
        let note = self.driver.note_about_kept(&kept.collect::<Vec<_>>());
        self.driver.report.set_notes("keys", Vec::from_iter(note));
        let changes = marks.keys().map(|key| KeyChange { key, original: None, index: None });
        let problems = self.write(&changes.collect::<Vec<_>>()).await?;
        self.driver.report.set_problems("keys", problems);
        Ok(())
    }

    async fn compare_prefix(&mut self, prefix: &str, deleted: &BTreeSet<String>) -> ApiResult<()> {
        let theirs = index_of(self.source, prefix).await.map_err(of_source)?;
        let indexes = Some([theirs, index_of(&self.driver.muster, prefix).await?]);
        if self.prefixes.get(prefix).is_some_and(|state| state.settled == indexes) {
            return Ok(());
        }
        let (plan, copies) = self.copy(prefix, deleted).await?;
        let settled = indexes.filter(|_| plan.problems.is_empty());
        self.prefixes.insert(prefix.to_owned(), PrefixState { settled, copies });
        self.driver.report.set_problems(&format!("keys {prefix}"), plan.problems);
        self.driver.report.set_notes(&format!("keys {prefix}"), plan.notes);
        Ok(())
    }

    /// Copies the keys with this prefix. Returns the plan with all problems, and the number of copies.
    async fn copy(&self, prefix: &str, deleted: &BTreeSet<String>) -> ApiResult<(KeyPlan, usize)> {
        let source = read_tree(self.source, prefix).await.map_err(of_source)?;
        let stored = read_tree(&self.driver.muster, prefix).await?;
        let mut plan = self.planner.plan_keys(&source, &stored, deleted);
        let writes = plan.writes.iter();
        let mut changes: Vec<KeyChange> = writes
            .map(|(row, index)| KeyChange {
                key: &row.key,
                original: Some(row),
                index: Some(*index),
            })
            .collect();
        for (key, index) in &plan.removals {
            let is_gone = if deleted.contains(key) { Ok(true) } else { self.is_gone(key).await };
            match per_object(is_gone)? {
                Ok(true) => changes.push(KeyChange { key, original: None, index: Some(*index) }),
                Ok(false) => {}
                Err(why) => plan.problems.push(format!("key {key}: {why}")),
            }
        }
        let refusals = self.write(&changes).await?;
        let own = stored.marks.iter().filter(|(_, mark)| mark.sync == self.planner.mark.sync);
        let mut copies: BTreeSet<&str> = own.map(|(key, _)| key.as_str()).collect();
        for change in changes.iter().filter(|_| refusals.is_empty()) {
            _ = if change.original.is_some() {
                copies.insert(change.key)
            } else {
                copies.remove(change.key)
            };
        }
        let copies = copies.len();
        plan.problems.extend(refusals);
        Ok((plan, copies))
    }

    /// Asks the source for one key, because its lists also lack those that the token may not read.
    async fn is_gone(&self, key: &str) -> ApiResult<bool> {
        let found = self.source.key(key).within(REQUEST_MAX).value().await;
        Ok(found.map_err(of_source)?.is_none())
    }

    /// Makes the changes in their order, and returns the problems of those that were refused.
    async fn write(&self, changes: &[KeyChange<'_>]) -> ApiResult<Vec<String>> {
        let mut problems = Vec::new();
        let all = batches(changes, TRANSACTION_KEYS_MAX, TRANSACTION_BYTES_MAX, |change| {
            let value = change.original.and_then(|row| row.value.as_ref());
            (1, 2 * change.key.len() + value.map_or(0, String::len))
        });
        for batch in all {
            let is_done = self.driver.is_dry_run || per_object(self.transact(batch).await)?.is_ok();
            for change in batch {
                // One key that is refused must not stop the others.
                let result =
                    if is_done { Ok(()) } else { per_object(self.write_alone(*change).await)? };
                let verb = match (change.original, self.driver.is_dry_run) {
                    (Some(_), false) => "Copied",
                    (Some(_), true) => "Would copy",
                    (None, false) => "Deleted",
                    (None, true) => "Would delete",
                };
                match result {
                    Ok(()) => out::line(format!("{verb} the key {}", change.key)),
                    Err(why) => problems.push(format!("key {}: {why}", change.key)),
                }
            }
        }
        Ok(problems)
    }

    async fn write_alone(&self, change: KeyChange<'_>) -> ApiResult<()> {
        let row = match (self.transact(&[change]).await, change.original) {
            (Err(ApiError::Refused(StatusCode::PAYLOAD_TOO_LARGE, _)), Some(row)) => row,
            (result, _) => return result,
        };
        // The value fits only without base64. Until it is written, its mark matches no original.
        self.send_transaction(vec![self.mark(&row.key, 0)]).await?;
        let value = row.bytes().unwrap_or_default();
        let [flags, cas] = [row.flags, change.index.unwrap_or(0)].map(|number| number.to_string());
        let path = kv::path(&row.key);
        let query = [("flags", &*flags), ("cas", &*cas)];
        match request(&self.driver.muster, Method::PUT, &path)
            .query(&query)
            .body(value)
            .await?
            .json()?
        {
            true => self.send_transaction(vec![self.mark(&row.key, row.modify_index)]).await,
            false => Err(ApiError::Refused(StatusCode::CONFLICT, "it has just changed".into())),
        }
    }

    async fn transact(&self, changes: &[KeyChange<'_>]) -> ApiResult<()> {
        let operations = changes.iter().flat_map(|KeyChange { key, original, index }| match original {
            Some(KvEntry { value, flags, modify_index, .. }) => [
                json!({"KV": {"Verb": "cas", "Key": key, "Value": value, "Flags": flags, "Index": index}}),
                self.mark(key, *modify_index),
            ],
            None => {
                let verb = if index.is_some() { "delete-cas" } else { "delete" };
                [
                    json!({"KV": {"Verb": verb, "Key": key, "Index": index.unwrap_or(0)}}),
                    json!({"KV": {"Verb": "delete", "Key": mark_key(key)}}),
                ]
            }
        });
        self.send_transaction(operations.collect()).await
    }

    /// Returns the operation that marks a key as a copy.
    fn mark(&self, key: &str, source_index: u64) -> Value {
        let mark = KeyMark { sync: self.planner.mark.sync.clone(), source_index, index: 0 };
        let value = STANDARD.encode(json!(mark).to_string());
        json!({"KV": {"Verb": "set", "Key": mark_key(key), "Value": value}})
    }

    async fn send_transaction(&self, mut operations: Vec<Value>) -> ApiResult<()> {
        self.driver.before_write().await;
        operations.extend(self.driver.lock_condition());
        self.driver.muster.commit(operations).await
    }
}

/// Returns an index that changes with each key below the prefix.
async fn index_of(agent: &ApiClient, prefix: &str) -> ApiResult<u64> {
    let read = agent.key_names(prefix).query(&[("separator", "/")]);
    Ok(read.within(REQUEST_MAX).await?.response.index)
}

async fn read_tree(agent: &ApiClient, prefix: &str) -> ApiResult<KeyTree> {
    // A copy that is made or deleted between two reads must not look like an original.
    let mut marks = read_marks(agent, prefix).await?;
    let rows = agent.keys(prefix).within(REQUEST_MAX).value().await?;
    marks.extend(read_marks(agent, prefix).await?);
    Ok(KeyTree { rows: rows.into_iter().map(|row| (row.key.clone(), row)).collect(), marks })
}

async fn read_marks(agent: &ApiClient, prefix: &str) -> ApiResult<BTreeMap<String, KeyMark>> {
    let rows = agent.keys(&mark_key(prefix)).within(REQUEST_MAX).await?;
    if rows.response.is_filtered() {
        let why = format!("the token may not read the keys below {}", mark_key(prefix));
        return Err(ApiError::Refused(StatusCode::FORBIDDEN, why));
    }
    let marks = rows.value.iter().filter_map(|row| {
        let mark: KeyMark = serde_json::from_slice(&row.bytes()?).ok()?;
        let key = row.key.strip_prefix(&mark_key(""))?.to_owned();
        Some((key, KeyMark { index: row.modify_index, ..mark }))
    });
    Ok(marks.collect())
}
