//! `watch`: prints the watched data, or runs a program each time it changes.

use std::time::Duration;

use bytes::Bytes;
use client::identity::greet;
use client::watch::{
    ANSWER_MAX, WAIT, WatchError, WatchParameters, WatchSource, WatchSpec, WatchState, encode,
    next_change,
};
use client::{ApiClient, BlockingClient};
use cmdline::child::{ChildInput, Job};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag, parse_bool};
use cmdline::signals::Signals;
use cmdline::{Command, CommandResult, Failure, out};
use model::api::json::indented;
use reqwest::Method;
use serde_json::{Value, json};

static FLAGS: &[Flag] = &[
    flag("app", Kind::Value, "Name of an app, for the type appconfig."),
    flag(
        "filter",
        Kind::Value,
        "Filter expression, for the types services, nodes, service, checks.",
    ),
    flag("key", Kind::Value, "Key, for the type key."),
    flag(
        "name",
        Kind::Value,
        "Name of an event. For the type appconfig: name of a file, or app/name.",
    ),
    flag("passingonly", Kind::Value, "true: only healthy instances, for the type service."),
    flag("prefix", Kind::Value, "Key prefix, for the type keyprefix."),
    flag(
        "service",
        Kind::Value,
        "Name of a service, for the types service, checks and connect_leaf.",
    ),
    flag(
        "shell",
        Kind::Bool,
        "Run the program with $SHELL, else /bin/sh; on Windows with cmd. Default true.",
    ),
    flag(
        "state",
        Kind::Value,
        "any, passing, warning or critical, for the type checks. Default any.",
    ),
    flag("tag", Kind::List, "Tag that instances must have, for the type service."),
    flag(
        "type",
        Kind::Value,
        "key, keyprefix, services, nodes, service, checks, event, connect_roots, connect_leaf, approvals or appconfig.",
    ),
];

const TYPES: [&str; 11] = [
    "key",
    "keyprefix",
    "services",
    "nodes",
    "service",
    "checks",
    "event",
    "connect_roots",
    "connect_leaf",
    "approvals",
    "appconfig",
];

pub(crate) const COMMAND: Command = Command {
    name: "watch",
    summary: "Prints the current data; with a program, runs it now and after each change.
The program gets the data as JSON on stdin and the index in CONSUL_INDEX. It is not started again
before it has ended. If it fails, the watch ends with exit code 1. With the type appconfig, it gets
each release that is made after the start, with its author, comment and difference.

    muster watch -type=key -key=web/config
    muster watch -type=service -service=db -passingonly=true /usr/local/bin/update-pool",
    arguments: "[<program> [<argument>…]]",
    flags: || FLAGS.to_vec(),
    client: true,
    run,
};

/// Time limit of a request that does not block.
const REQUEST_MAX: Duration = Duration::from_secs(12);

/// Flags that are passed on as parameters of the watch.
const PARAMETERS: [&str; 8] =
    ["type", "app", "key", "prefix", "service", "state", "name", "filter"];

fn spec(given: &ParsedArgs) -> Result<WatchSpec, Failure> {
    let mut parameters = WatchParameters::new();
    for name in PARAMETERS {
        if let Some(text) = given.get(name).filter(|text| !text.is_empty()) {
            parameters.insert(name.to_owned(), json!(text));
        }
    }
    if !given.list("tag").is_empty() {
        parameters.insert("tag".to_owned(), json!(given.list("tag")));
    }
    if let Some(text) = given.get("passingonly") {
        let on = parse_bool(text).ok_or_else(|| {
            Failure::Verbatim(format!(
                "Failed to parse passingonly flag: {text}: use true or false"
            ))
        })?;
        parameters.insert("passingonly".to_owned(), json!(on));
    }

    WatchSpec::new(parameters).map_err(|error| {
        if given.get("type").is_some_and(|kind| TYPES.contains(&kind)) {
            return Failure::Verbatim(error);
        }
        out::error(error);
        Failure::Verbatim(format!("-type takes one of: {}", TYPES.join(", ")))
    })
}

fn run(given: &ParsedArgs) -> CommandResult {
    let watch = Watch {
        spec: spec(given)?,
        program: given.rest.clone(),
        shell: given.get("shell").and_then(parse_bool).unwrap_or(true),
    };
    let agent = BlockingClient::new(given)?;
    agent.run(async {
        let mut signals = Signals::listen()?;
        greet(&agent, REQUEST_MAX).await.map_err(|error| Failure::Verbatim(error.into()))?;
        watch.run(&agent, &mut signals).await
    })
}

struct Watch {
    spec: WatchSpec,
    program: Vec<String>,
    shell: bool,
}

impl Watch {
    async fn run(&self, agent: &ApiClient, signals: &mut Signals) -> CommandResult {
        // Without a program, the first response is printed as it is.
        let mut state = if self.program.is_empty() {
            WatchState::default()
        } else {
            WatchState::new(&self.spec)
        };
        let source = AgentSource { agent, spec: &self.spec };
        loop {
            let (index, data) = tokio::select! {
                biased;
                () = signals.stop() => return Ok(()),
                change = next_change(&source, &mut state) => change?,
            };
            let text = encode(&data);
            if self.program.is_empty() {
                out::json(indented(&text));
                return Ok(());
            }
            if self.handle(index, [&text[..], b"\n"].concat(), signals).await?
                == HandlerOutcome::Stop
            {
                return Ok(());
            }
        }
    }

    /// Runs the program with this data as its input.
    async fn handle(
        &self,
        index: u64,
        data: Vec<u8>,
        signals: &mut Signals,
    ) -> Result<HandlerOutcome, Failure> {
        let input = ChildInput::Bytes(Bytes::from(data));
        let starting = Job::start(&self.program, self.shell, input, |command| {
            command.env("CONSUL_INDEX", index.to_string());
            Ok(())
        });
        let failed = |step, error| Failure::Verbatim(format!("Error {step} handler: {error}"));
        let (job, ()) = starting.await.map_err(|error| failed("starting", error))?;

        match job.run(Some(signals)).await {
            Some(Ok(())) => Ok(HandlerOutcome::Continue),
            Some(Err(error)) => Err(failed("executing", error)),
            None => Ok(HandlerOutcome::Stop),
        }
    }
}

/// Reads the watched data from an agent.
struct AgentSource<'a> {
    agent: &'a ApiClient,
    spec: &'a WatchSpec,
}

impl WatchSource for AgentSource<'_> {
    type Error = Failure;

    async fn look(&self, state: &WatchState) -> Result<(u64, Value), WatchError> {
        let continuation = state.continuation();
        let query: Vec<(&str, &str)> = self
            .spec
            .query
            .iter()
            .chain(&continuation)
            .map(|(name, value)| (*name, value.as_str()))
            .collect();
        let request = self.agent.request(Method::GET, &self.spec.path).query(&query);
        let answer =
            request.after(state.index().unwrap_or(0), WAIT).within(ANSWER_MAX - WAIT).await;
        let answer = answer.map_err(|error| WatchError::Temporary(error.into()))?;
        self.spec.answered(answer.status.as_u16(), answer.index, &answer.body)
    }

    fn on_failure(&self, error: WatchError, pause: Duration) -> Result<Duration, Failure> {
        match error {
            WatchError::Permanent(why) => {
                Err(Failure::Verbatim(format!("Error querying Consul agent: {why}")))
            }
            WatchError::Temporary(why) => {
                out::error(format!("Watch errored: {why}; next try in {pause:?}"));
                Ok(pause)
            }
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum HandlerOutcome {
    Continue,
    Stop,
}
