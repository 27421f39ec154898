//! `appconfig watch`.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::{ApiError, escape};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, out, signals, wants_json};
use model::text::encoding::decode;
use reqwest::Method;
use rt::Backoff;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::sleep;

use super::api::AppConfigApi;
use super::{VARIANT, display};
use crate::kv::decode_base64;

/// The source of an answer that an agent has stored for an outage.
pub(super) const LAST_KNOWN: &str = "last-known-good";
/// Time without a line after which the connection counts as dead: three heartbeats.
const SILENCE_MAX: Duration = Duration::from_secs(35);
/// Pauses before connecting again.
const RETRY: Backoff = Backoff::from_millis(250, 10_000);

/// The flags with which a command describes itself to grey rules.
pub(super) static CLIENT: &[Flag] = &[
    flag("id", Kind::Value, "Id of this client, from which grey rules compute percentages."),
    flag("app", Kind::Value, "App of this client, for grey rules."),
    flag("label", Kind::List, "Label of this client for grey rules, as name=value."),
];

pub(super) const COMMAND: Command = Command {
    name: "appconfig watch",
    summary: "Prints files, and prints them again whenever they change.
An argument is a file, or an app with all its files. After a lost connection, it continues where it
was. With -format=json, each change is one line of JSON.

    muster appconfig watch shop/db.yml
    muster appconfig watch -format=json -id=web-1 shop",
    arguments: "<app>[/<name>]...",
    flags: || {
        let count = flag("count", Kind::Value, "Exit after printing this many changes.");
        [CLIENT, &[count, VARIANT, FORMAT]].concat()
    },
    client: true,
    run: watch,
};

pub(super) fn split_label(label: &str) -> Result<(&str, &str), String> {
    label.split_once('=').ok_or_else(|| format!("invalid label \"{label}\"; write name=value"))
}

/// Lets all further requests describe this client with the flags of [`CLIENT`].
pub(super) fn describe_client(api: &mut AppConfigApi) -> CommandResult {
    let mut labels = Vec::new();
    for label in api.given.list("label") {
        let (name, value) = split_label(label)?;
        labels.push(format!("{}={}", escape(name), escape(value)));
    }
    let mut parts = Vec::new();
    for name in ["id", "app"] {
        parts.extend(api.given.get(name).map(|value| format!("{name}={}", escape(value))));
    }
    parts.extend((!labels.is_empty()).then(|| format!("labels={}", labels.join(","))));
    if !parts.is_empty() {
        api.agent.add_header("X-Muster-Client", parts.join(";"));
    }
    Ok(())
}

/// The files that a stream follows, and those that it has delivered.
#[derive(Default)]
struct Subscription {
    apps: Vec<String>,
    /// The files that were named, each with its app.
    named: Vec<(String, String)>,
    /// The release and the hash of each file that exists, by app and name.
    held: BTreeMap<(String, String), (u64, String)>,
}

impl Subscription {
    /// Returns the request that starts or resumes the stream.
    fn request(&self) -> Value {
        let missing = self.named.iter().filter(|file| !self.held.contains_key(*file));
        let missing = missing.map(|(app, name)| json!({"App": app, "Name": name}));
        let held = self.held.iter().map(|((app, name), (release, hash))| {
            json!({"App": app, "Name": name, "Release": release, "Hash": hash})
        });
        json!({"Apps": self.apps, "Files": missing.chain(held).collect::<Vec<_>>()})
    }

    /// Returns whether an event tells the user something new.
    fn is_news(&self, event: &Value) -> bool {
        match self.held.get(&key(event)) {
            Some((_, hash)) => event["Hash"] != *hash,
            None => event["Deleted"] != true,
        }
    }

    fn record(&mut self, event: &Value) {
        let release = event["Release"].as_u64().unwrap_or(0);
        match event["Hash"].as_str() {
            Some(hash) => self.held.insert(key(event), (release, hash.to_owned())),
            None => self.held.remove(&key(event)),
        };
    }

    /// Returns the checksum that heartbeats must have.
    fn checksum(&self) -> String {
        let lines =
            self.held.iter().map(|((app, name), (_, hash))| format!("{hash}  {app}/{name}\n"));
        let mut lines: Vec<String> = lines.collect();
        lines.sort_unstable();
        model::text::hex(&Sha256::digest(lines.concat()))
    }
}

fn key(event: &Value) -> (String, String) {
    (display::text(&event["App"]), display::text(&event["Name"]))
}

/// The reason why a stream has ended too early.
enum Interruption {
    /// Connecting again can help.
    Temporary(String),
    Fatal(Failure),
}

impl Interruption {
    /// Classifies a refusal of the agent.
    fn refused(status: u64, text: String) -> Self {
        match status {
            429 => Interruption::Temporary(text),
            400..500 => Interruption::Fatal(text.into()),
            _ => Interruption::Temporary(text),
        }
    }
}

impl From<ApiError> for Interruption {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Refused(status, text) => Self::refused(status.as_u16().into(), text),
            error => Self::Temporary(error.into()),
        }
    }
}

impl From<String> for Interruption {
    fn from(text: String) -> Self {
        Interruption::Temporary(text)
    }
}

/// Follows a subscription, over any number of connections.
struct Watcher<'a> {
    api: &'a AppConfigApi<'a>,
    subscription: Subscription,
    json: bool,
    /// The number of changes that remain to be printed.
    remaining: u64,
    /// Whether an agent has ever accepted the stream.
    has_started: bool,
    is_last_known: bool,
    pause: Duration,
}

fn watch(given: &ParsedArgs) -> CommandResult {
    if given.rest.is_empty() {
        return Err("name the files or apps to watch".into());
    }
    let mut subscription = Subscription::default();
    for argument in &given.rest {
        match argument.split_once('/').unwrap_or((argument, "")) {
            (app, "") => subscription.apps.push(app.to_owned()),
            (app, name) => subscription.named.push((app.to_owned(), name.to_owned())),
        }
    }
    let mut api = AppConfigApi::new(given)?;
    describe_client(&mut api)?;
    let mut watcher = Watcher {
        api: &api,
        subscription,
        json: wants_json(given)?,
        remaining: given.number("count")?.unwrap_or(u64::MAX),
        has_started: false,
        is_last_known: false,
        pause: RETRY.first,
    };
    api.agent.run(async {
        tokio::select! {
            biased;
            interrupted = signals::interrupted() => interrupted.map_err(Failure::from),
            ended = watcher.run() => ended,
        }
    })
}

impl Watcher<'_> {
    async fn run(&mut self) -> CommandResult {
        loop {
            match self.follow().await {
                Ok(()) => return Ok(()),
                Err(Interruption::Fatal(failure)) => return Err(failure),
                // Before the first success, a wrong address is more likely than an outage.
                Err(Interruption::Temporary(why)) if !self.has_started => return Err(why.into()),
                Err(Interruption::Temporary(why)) => {
                    out::error(format!("warning: {why}; connecting again"));
                }
            }
            sleep(self.pause).await;
            self.pause = RETRY.after(self.pause);
        }
    }

    /// Reads one stream, until enough changes are printed.
    async fn follow(&mut self) -> Result<(), Interruption> {
        let request = self.api.agent.request(Method::POST, "/v1/appconfig/watch");
        let request =
            request.query(&self.api.flags(&["variant"])).json(&self.subscription.request());
        let mut stream = request.within(SILENCE_MAX).stream().await?;
        self.has_started = true;
        while self.remaining > 0 {
            self.on_line(stream.json_line().await?).await?;
        }
        Ok(())
    }

    async fn on_line(&mut self, line: Value) -> Result<(), Interruption> {
        if let Some(error) = line["Error"].as_str() {
            let status = line["Status"].as_u64().unwrap_or(0);
            return Err(Interruption::refused(status, error.to_owned()));
        }
        let is_last_known = line["Source"] == LAST_KNOWN;
        if is_last_known && !self.is_last_known {
            out::error("warning: no server can be reached; the files are the last known ones");
        }
        self.is_last_known = is_last_known;
        for event in line["Files"].as_array().into_iter().flatten() {
            if self.remaining > 0 && self.subscription.is_news(event) {
                self.print(event.clone()).await?;
                self.remaining -= 1;
            }
            self.subscription.record(event);
        }
        match line["Checksum"].as_str() {
            Some(checksum) if checksum != self.subscription.checksum() => {
                return Err("the agent's checksum shows a missed change".to_owned().into());
            }
            Some(_) => self.pause = RETRY.first,
            None => {}
        }
        out::written().map_err(Interruption::Fatal)
    }

    async fn print(&self, mut event: Value) -> Result<(), Interruption> {
        let ((app, name), release) = (key(&event), event["Release"].to_string());
        let content = match (event["Content"].as_str(), event["ContentBase64"].as_str()) {
            _ if event["Deleted"] == true => None,
            (Some(text), _) => Some(text.as_bytes().to_vec()),
            (_, Some(base64)) => Some(decode_base64(base64)?),
            (None, None) => Some(self.download(&format!("{app}/{name}"), &release).await?),
        };
        if self.json {
            match content.map(String::from_utf8) {
                Some(Ok(text)) => event["Content"] = text.into(),
                Some(Err(error)) => {
                    event["ContentBase64"] = STANDARD.encode(error.as_bytes()).into()
                }
                None => {}
            }
            out::json(event.to_string());
            return Ok(());
        }
        let remark = match (&content, event["Rule"].as_str()) {
            (None, _) => ", deleted".to_owned(),
            (_, Some(rule)) => format!(", rule {rule}"),
            (_, None) => String::new(),
        };
        out::line(format!("==> {app}/{name}: release {release}{remark}"));
        let content = content.unwrap_or_default();
        display::lines(decode(&content).as_deref().map_or(&content[..], str::as_bytes));
        Ok(())
    }

    /// Reads a content that was too large for its event.
    async fn download(&self, file: &str, release: &str) -> Result<Vec<u8>, String> {
        let mut query = self.api.flags(&["variant"]);
        query.push(("release", release));
        let path = client::path("/v1/appconfig/file", file);
        let response =
            self.api.agent.request(Method::GET, &path).query(&query).within(SILENCE_MAX).await?;
        Ok(response.accepted()?.body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_resumes_with_what_it_has_and_repeats_nothing() {
        let named = vec![("a".to_owned(), "x".to_owned())];
        let mut subscription = Subscription { named, ..Subscription::default() };
        let (first_request, empty) = (subscription.request(), subscription.checksum());
        let published = json!({"App": "a", "Name": "x", "Release": 1, "Hash": "ab"});
        let deleted = json!({"App": "a", "Name": "x", "Release": 2, "Deleted": true});
        assert!(subscription.is_news(&published) && !subscription.is_news(&deleted));
        subscription.record(&published);
        assert!(!subscription.is_news(&published) && subscription.is_news(&deleted));
        assert_eq!(subscription.request()["Files"], json!([published]));
        assert_ne!(subscription.checksum(), empty);
        subscription.record(&deleted);
        assert_eq!((subscription.request(), subscription.checksum()), (first_request, empty));
    }
}
