//! Follows the streams of the source, and collects the names of what has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::{ApiClient, ResponseStream};
use futures_util::stream::{self, LocalBoxStream, SelectAll};
use futures_util::{FutureExt as _, StreamExt as _};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use crate::driver::RETRY;
use crate::files::centre::{ListedApp, request};
use crate::pattern::NamePatterns;

/// A stream has a heartbeat every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longest wait for a change of the list of apps.
const WAIT: Duration = Duration::from_secs(20);
/// Time in which changes are collected after the first one.
const COLLECTING: Duration = Duration::from_millis(20);
/// Maximum number of lines that are collected at once.
const LINES_MAX: usize = 1_000;
/// Maximum numbers of variants that get a stream, and of apps in one. The rounds find all further changes.
const VARIANTS_MAX: usize = 64;
const STREAM_APPS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct SourceChanges {
    pub(super) apps: BTreeSet<String>,
    /// Keys, and prefixes whose stream has begun.
    pub(super) keys: BTreeSet<String>,
    pub(super) deleted_keys: BTreeSet<String>,
}

type ChangeStream<'a> = LocalBoxStream<'a, SourceChanges>;

/// Its streams connect again by themselves. They report no errors, which the rounds find too.
pub(super) struct ChangeWatcher<'a> {
    agent: &'a ApiClient,
    /// The streams of the keys, and of the list of apps.
    lasting: SelectAll<ChangeStream<'a>>,
    /// One stream for each of the `variants`, with its apps.
    files: SelectAll<ChangeStream<'a>>,
    variants: BTreeMap<String, BTreeSet<String>>,
}

impl<'a> ChangeWatcher<'a> {
    pub(super) fn new(agent: &'a ApiClient, apps: &'a NamePatterns, prefixes: Vec<String>) -> Self {
        let keys = prefixes.into_iter().map(|prefix| key_changes(agent, prefix));
        let lasting = keys.chain([new_files(agent, apps)]).collect();
        Self { agent, lasting, files: SelectAll::new(), variants: BTreeMap::new() }
    }

    pub(super) fn follow_files(&mut self, variants: BTreeMap<String, BTreeSet<String>>) {
        if variants != self.variants {
            let followed = variants.iter().take(VARIANTS_MAX);
            self.files =
                followed.map(|(variant, apps)| file_changes(self.agent, variant, apps)).collect();
            self.variants = variants;
        }
    }

    /// Returns the next changes, or none at the deadline.
    pub(super) async fn wait(&mut self, deadline: Instant) -> SourceChanges {
        let mut lines = stream::select(&mut self.lasting, &mut self.files);
        let mut all = tokio::select! {
            Some(first) = lines.next() => first,
            () = sleep_until(deadline) => return SourceChanges::default(),
        };
        sleep(COLLECTING).await;
        for next in std::iter::from_fn(|| lines.next().now_or_never().flatten()).take(LINES_MAX) {
            all.apps.extend(next.apps);
            all.keys.extend(next.keys);
            all.deleted_keys.extend(next.deleted_keys);
        }
        all
    }
}

/// Names the apps whose number of files has changed, since no stream covers new apps and variants.
fn new_files<'a>(agent: &'a ApiClient, chosen: &'a NamePatterns) -> ChangeStream<'a> {
    let changes = stream::unfold((0, BTreeSet::new()), move |(mut index, mut known)| async move {
        loop {
            let response =
                request(agent, Method::GET, "/v1/appconfig/apps").after(index, WAIT).await;
            let Ok((next, Ok(apps))) = response.map(|it| (it.index, it.json::<Vec<ListedApp>>()))
            else {
                index = 0;
                sleep(RETRY.longest).await;
                continue;
            };
            let counts: BTreeSet<_> = apps.into_iter().map(|app| (app.name, app.files)).collect();
            let apps = counts.difference(&known).map(|(name, _)| name.clone());
            let apps: BTreeSet<String> = apps.filter(|name| chosen.matches(name)).collect();
            (index, known) = (next, counts);
            if !apps.is_empty() {
                return Some((SourceChanges { apps, ..SourceChanges::default() }, (index, known)));
            }
            sleep(RETRY.after(Duration::ZERO)).await;
        }
    });
    changes.boxed_local()
}

/// A new stream begins with all files, which covers the time in which there was none.
fn file_changes<'a>(
    agent: &'a ApiClient,
    variant: &str,
    apps: &BTreeSet<String>,
) -> ChangeStream<'a> {
    let body = json!({"Apps": apps.iter().take(STREAM_APPS_MAX).collect::<Vec<_>>()});
    let start = (variant.to_owned(), body, None::<ResponseStream>);
    let changes = stream::unfold(start, move |(variant, body, mut reader)| async move {
        loop {
            if reader.is_none() {
                let request = agent.request(Method::POST, "/v1/appconfig/watch").json(&body);
                reader =
                    request.query(&[("variant", &variant)]).within(SILENCE_MAX).stream().await.ok();
            }
            let Some(line) = next_line(&mut reader).await else { continue };
            let apps: BTreeSet<String> = line.files.into_iter().map(|file| file.app).collect();
            if !apps.is_empty() {
                let changes = SourceChanges { apps, ..SourceChanges::default() };
                return Some((changes, (variant, body, reader)));
            }
        }
    });
    changes.boxed_local()
}

/// The stream continues where it has broken off, so it also announces the deletions of an outage.
fn key_changes(agent: &ApiClient, prefix: String) -> ChangeStream<'_> {
    let start = (prefix, 0, None::<ResponseStream>);
    let changes = stream::unfold(start, move |(prefix, mut index, mut reader)| async move {
        loop {
            if reader.is_none() {
                let after = u64::to_string(&index);
                let query = [("topic", "kv"), ("keys", ""), ("prefix", &prefix), ("index", &after)];
                match agent
                    .request(Method::GET, "/v1/stream")
                    .query(&query)
                    .within(SILENCE_MAX)
                    .stream()
                    .await
                {
                    Err(error) if error.is_refusal(StatusCode::GONE) => index = 0,
                    opened => reader = opened.ok(),
                }
            }
            let Some(line) = next_line(&mut reader).await else { continue };
            let mut changes = SourceChanges::default();
            changes.keys.extend((index == 0).then(|| prefix.clone()));
            index = line.index.unwrap_or(index);
            for KeyChange { verb, key } in line.changes {
                if verb == "delete" {
                    changes.deleted_keys.insert(key.clone());
                }
                changes.keys.insert(key);
            }
            if !changes.keys.is_empty() {
                return Some((changes, (prefix, index, reader)));
            }
        }
    });
    changes.boxed_local()
}

/// A line of either kind of stream.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct StreamLine {
    index: Option<u64>,
    files: Vec<ChangedFile>,
    changes: Vec<KeyChange>,
    error: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ChangedFile {
    app: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeyChange {
    verb: String,
    key: String,
}

/// Returns the next line. If there is none, it closes the stream and pauses.
async fn next_line(stream: &mut Option<ResponseStream>) -> Option<StreamLine> {
    if let Some(stream) = stream
        && let Ok(line @ StreamLine { error: None, .. }) = stream.json_line().await
    {
        return Some(line);
    }
    *stream = None;
    sleep(RETRY.longest).await;
    None
}
