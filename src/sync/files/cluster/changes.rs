//! Follows the streams of the source, and collects the names of what has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli::client::Agent;
use futures_util::stream::{self, LocalBoxStream, SelectAll};
use futures_util::{FutureExt as _, StreamExt as _};
use reqwest::{Method, Response};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::driver::RETRY;
use crate::fields::{list, text};
use crate::files::centre::{ListedApp, json, send};
use crate::pattern::NamePatterns;

/// A stream has a heartbeat every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Maximum size of a line of a stream, in bytes.
const LINE_BYTES_MAX: usize = 32 << 20;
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
    agent: &'a Agent,
    /// The streams of the keys, and of the list of apps.
    lasting: SelectAll<ChangeStream<'a>>,
    /// One stream for each of the `variants`, with its apps.
    files: SelectAll<ChangeStream<'a>>,
    variants: BTreeMap<String, BTreeSet<String>>,
}

impl<'a> ChangeWatcher<'a> {
    pub(super) fn new(agent: &'a Agent, apps: &'a NamePatterns, prefixes: Vec<String>) -> Self {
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
fn new_files<'a>(agent: &'a Agent, chosen: &'a NamePatterns) -> ChangeStream<'a> {
    let changes = stream::unfold((0, BTreeSet::new()), move |(mut index, mut known)| async move {
        loop {
            let query = [("index", &*index.to_string()), ("wait", "20s")];
            let response = send(agent, Method::GET, "/v1/appconfig/apps", &query, None).await;
            let Ok((next, Ok(apps))) = response.map(|it| (it.index, json::<Vec<ListedApp>>(it)))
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
fn file_changes<'a>(agent: &'a Agent, variant: &str, apps: &BTreeSet<String>) -> ChangeStream<'a> {
    let body = json!({"Apps": apps.iter().take(STREAM_APPS_MAX).collect::<Vec<_>>()}).to_string();
    let start = (variant.to_owned(), body, None::<LineReader>);
    let changes = stream::unfold(start, move |(variant, body, mut reader)| async move {
        loop {
            if reader.is_none() {
                let query = [("variant", variant.as_str())];
                let opened = agent.begin_post("/v1/appconfig/watch", &query, body.clone());
                reader = LineReader::open(opened).await.and_then(Result::ok);
            }
            let Some(line) = LineReader::next(&mut reader).await else { continue };
            let apps: BTreeSet<String> =
                list(&line, "Files").iter().map(|it| text(it, "App").into()).collect();
            if !apps.is_empty() {
                let changes = SourceChanges { apps, ..SourceChanges::default() };
                return Some((changes, (variant, body, reader)));
            }
        }
    });
    changes.boxed_local()
}

/// The stream continues where it has broken off, so it also announces the deletions of an outage.
fn key_changes(agent: &Agent, prefix: String) -> ChangeStream<'_> {
    let start = (prefix, 0, None::<LineReader>);
    let changes = stream::unfold(start, move |(prefix, mut index, mut reader)| async move {
        loop {
            if reader.is_none() {
                let after = u64::to_string(&index);
                let query = [("topic", "kv"), ("keys", ""), ("prefix", &prefix), ("index", &after)];
                match LineReader::open(agent.begin("/v1/stream", &query)).await {
                    Some(Err(why)) if why.contains("code: 410") => index = 0,
                    opened => reader = opened.and_then(Result::ok),
                }
            }
            let Some(line) = LineReader::next(&mut reader).await else { continue };
            let mut changes = SourceChanges::default();
            changes.keys.extend((index == 0).then(|| prefix.clone()));
            index = line["Index"].as_u64().unwrap_or(index);
            for change in list(&line, "Changes") {
                changes.keys.insert(text(change, "Key").to_owned());
                if change["Verb"] == "delete" {
                    changes.deleted_keys.insert(text(change, "Key").to_owned());
                }
            }
            if !changes.keys.is_empty() {
                return Some((changes, (prefix, index, reader)));
            }
        }
    });
    changes.boxed_local()
}

/// A response with lines of JSON.
struct LineReader {
    response: Response,
    received: Vec<u8>,
}

impl LineReader {
    /// Returns `None` if the source is silent.
    async fn open(
        request: impl Future<Output = Result<Response, String>>,
    ) -> Option<Result<Self, String>> {
        let response = timeout(SILENCE_MAX, request).await.ok()?;
        Some(response.map(|response| Self { response, received: Vec::new() }))
    }

    /// Returns the next line. If there is none, it closes the stream and pauses.
    async fn next(reader: &mut Option<Self>) -> Option<Value> {
        if let Some(reader) = reader
            && let Some(line) = reader.line().await.filter(|line| line["Error"].is_null())
        {
            return Some(line);
        }
        *reader = None;
        sleep(RETRY.longest).await;
        None
    }

    async fn line(&mut self) -> Option<Value> {
        let mut searched = 0;
        loop {
            if let Some(at) = self.received[searched..].iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.received.drain(..=searched + at).collect();
                return serde_json::from_slice(&line).ok();
            }
            searched = Some(self.received.len()).filter(|length| *length <= LINE_BYTES_MAX)?;
            self.received.extend(timeout(SILENCE_MAX, self.response.chunk()).await.ok()?.ok()??);
        }
    }
}
