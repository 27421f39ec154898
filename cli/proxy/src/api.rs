//! The agent as the proxy sees it, and the loop that keeps the answer to a read current.

use std::sync::Arc;
use std::time::Duration;

use model::backend::BoxFuture;
use rt::{Backoff, Clock, Rate, RateLimit, Rng, Tasks};
use serde_json::Value;
use tokio::time::sleep;
use tokio_util::sync::DropGuard;

/// Time for which a blocking read waits for a change.
const WAIT: &str = "60s";
/// Time after which a blocking read counts as lost. An agent adds a sixteenth to the wait.
const BLOCKING_MAX: Duration = Duration::from_secs(80);
/// Time after which any other request counts as lost.
const REQUEST_MAX: Duration = Duration::from_secs(15);

/// Time from one read to the next, in which changes are collected. It grows while reads fail, or
/// return early without a change.
const READ_PAUSES: Backoff = Backoff::from_millis(20, 2_000);

/// Warnings about single connections. Any client can cause them, so they must not fill the disk.
const WARNINGS: Rate = Rate { per_second: 20.0, burst: 200.0 };

/// Sends requests to the HTTP API of an agent, with the proxy's token.
pub trait AgentApi: Send + Sync {
    /// Returns a response of any status, or says why there is none.
    fn send(&self, request: AgentRequest) -> BoxFuture<'_, Result<AgentAnswer, String>>;
}

/// A request to the agent. Nothing in it is escaped.
#[derive(Debug, Clone)]
pub struct AgentRequest {
    /// The fixed beginning of the path, such as `/v1/health/connect`.
    pub route: &'static str,
    /// The rest of the path, without the slash before it. May be empty.
    pub name: String,
    /// Query parameters.
    pub query: Vec<(&'static str, String)>,
    /// The body of a `PUT`. `None` for a `GET`.
    pub body: Option<Vec<u8>>,
    /// Time after which the request fails.
    pub limit: Duration,
}

impl AgentRequest {
    pub(crate) fn get(route: &'static str, name: &str) -> Self {
        Self { route, name: name.to_owned(), query: Vec::new(), body: None, limit: REQUEST_MAX }
    }

    pub(crate) fn put(route: &'static str, name: &str, body: Option<&Value>) -> Self {
        let body = body.map(|body| body.to_string().into_bytes());
        Self { body: Some(body.unwrap_or_default()), ..Self::get(route, name) }
    }

    /// Adds a parameter, unless its value is empty.
    pub(crate) fn with(mut self, name: &'static str, value: &str) -> Self {
        self.query.extend((!value.is_empty()).then(|| (name, value.to_owned())));
        self
    }
}

/// A response of the agent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentAnswer {
    /// HTTP status.
    pub status: u16,
    /// The parameter with which a blocking read waits for the next answer: `index` or `hash`.
    pub position: Option<(&'static str, String)>,
    /// Whether traffic rules have chosen the instances in the body.
    pub is_routed: bool,
    /// Whether the agent allows connections that no intention matches.
    pub allows_by_default: bool,
    /// The whole body.
    pub body: Vec<u8>,
}

/// Why a request has not succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RequestError {
    /// Whether the agent has refused the request. Otherwise, earlier answers may still be right.
    pub(crate) is_refusal: bool,
    pub(crate) text: String,
}

impl From<String> for RequestError {
    fn from(text: String) -> Self {
        Self { is_refusal: false, text }
    }
}

/// Takes the results of a followed read. Returns an error if it cannot use an answer.
pub(crate) type AnswerHandler =
    Box<dyn FnMut(Result<&AgentAnswer, &RequestError>) -> Result<(), String> + Send>;

/// The services that all parts of the proxy use.
pub(crate) struct ProxyContext {
    agent: Arc<dyn AgentApi>,
    pub(crate) tasks: Tasks,
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
    warnings: RateLimit,
}

impl ProxyContext {
    pub(crate) fn new(agent: Arc<dyn AgentApi>, rng: Rng) -> Arc<Self> {
        let (tasks, clock, warnings) = (Tasks::new(), Clock::system(), RateLimit::new(WARNINGS));
        Arc::new(Self { agent, tasks, clock, rng, warnings })
    }

    /// Whether a warning about a connection may be logged now.
    pub(crate) fn may_warn(&self) -> bool {
        self.warnings.admit(&self.clock)
    }

    /// Sends a request. A status that does not mean success is an error.
    pub(crate) async fn send(&self, request: AgentRequest) -> Result<AgentAnswer, RequestError> {
        let answer = self.agent.send(request).await?;
        if (200..300).contains(&answer.status) {
            return Ok(answer);
        }
        let text = format!("{} ({})", answer.status, String::from_utf8_lossy(&answer.body).trim());
        Err(RequestError { is_refusal: matches!(answer.status, 403 | 404), text })
    }

    /// Starts a task that ends when the result is dropped.
    pub(crate) fn spawn(&self, name: &'static str, work: BoxFuture<'static, ()>) -> DropGuard {
        let tasks = self.tasks.child();
        tasks.spawn_until_stop(name, work);
        tasks.token().drop_guard()
    }

    /// Follows a read with blocking queries until the result is dropped. `handler` gets each answer
    /// that differs from the previous one, and each error.
    pub(crate) fn follow(
        self: &Arc<Self>,
        read: AgentRequest,
        handler: AnswerHandler,
    ) -> DropGuard {
        self.spawn("proxy.follow", Box::pin(Arc::clone(self).keep_current(read, handler)))
    }

    async fn keep_current(self: Arc<Self>, read: AgentRequest, handler: AnswerHandler) {
        let mut follower = ReadFollower::new(read, handler);
        let (mut position, mut pause) = (None, READ_PAUSES.first);
        loop {
            let mut request = follower.read.clone();
            // After an error, do not wait for a change. The agent may have restarted.
            if let Some(position) = position.take() {
                request.query.extend([position, ("wait", WAIT.to_owned())]);
                request.limit = BLOCKING_MAX;
            }
            let began = self.clock.now();
            let mut result = self.send(request).await;
            position = result.as_mut().ok().and_then(|answer| answer.position.take());
            let has_waited = position.is_some() && self.clock.now() - began > READ_PAUSES.longest;
            let is_news = follower.on_result(result);
            pause =
                if is_news || has_waited { READ_PAUSES.first } else { READ_PAUSES.after(pause) };
            let left = pause.saturating_sub(self.clock.now() - began);
            sleep(left + self.rng.jitter(left / 4)).await;
        }
    }
}

/// Passes the results of a repeated read to its handler, and logs when the read begins to fail and
/// when it works again.
pub(crate) struct ReadFollower {
    pub(crate) read: AgentRequest,
    handler: AnswerHandler,
    last: Option<AgentAnswer>,
    failure: Option<RequestError>,
}

impl ReadFollower {
    pub(crate) fn new(read: AgentRequest, handler: AnswerHandler) -> Self {
        Self { read, handler, last: None, failure: None }
    }

    /// Returns whether the handler has got a new answer.
    pub(crate) fn on_result(&mut self, result: Result<AgentAnswer, RequestError>) -> bool {
        let is_news = result.as_ref().is_ok_and(|answer| self.last.as_ref() != Some(answer));
        let handled = match result {
            Ok(answer) if is_news => (self.handler)(Ok(&answer))
                .map(|()| self.last = Some(answer))
                .map_err(RequestError::from),
            Ok(_) => Ok(()),
            Err(error) => {
                // The handler may discard its data after a refusal, so it needs the next answer.
                self.last.take_if(|_| error.is_refusal);
                let _ = (self.handler)(Err(&error));
                Err(error)
            }
        };
        let (request, name) = (self.read.route, self.read.name.as_str());
        match (&handled, &self.failure) {
            (Ok(()), None) => {}
            (Ok(()), Some(_)) => {
                tracing::info!(request, name, "reading from the agent works again")
            }
            (Err(now), Some(before)) if now.is_refusal == before.is_refusal => {}
            (Err(now), _) => tracing::warn!(
                request,
                name,
                error = now.text.as_str(),
                "cannot read from the agent; retrying"
            ),
        }
        self.failure = handled.err();
        is_news && self.failure.is_none()
    }
}

/// Parses the body of an answer.
pub(crate) fn json(answer: &AgentAnswer) -> Result<Value, String> {
    serde_json::from_slice(&answer.body).map_err(|error| format!("invalid JSON: {error}"))
}

/// Returns a text; empty if the value is none.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the elements of a list; none if the value is no list.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Plays a list of results, and then never answers. Records the position of each request.
    struct ScriptedAgent {
        results: Mutex<Vec<Result<AgentAnswer, String>>>,
        positions: Mutex<Vec<String>>,
    }

    impl AgentApi for ScriptedAgent {
        fn send(&self, request: AgentRequest) -> BoxFuture<'_, Result<AgentAnswer, String>> {
            let position = request.query.first().map(|(_, index)| index.clone());
            rt::lock(&self.positions).push(position.unwrap_or_default());
            match rt::lock(&self.results).pop() {
                Some(result) => Box::pin(std::future::ready(result)),
                None => Box::pin(std::future::pending()),
            }
        }
    }

    fn answer(status: u16, index: u64, body: &str) -> Result<AgentAnswer, String> {
        let position = Some(("index", index.to_string()));
        Ok(AgentAnswer { status, position, body: body.into(), ..AgentAnswer::default() })
    }

    #[tokio::test(start_paused = true)]
    async fn follower_passes_on_changes_and_starts_again_after_errors() {
        let mut results = vec![
            answer(200, 5, "a"),
            answer(200, 6, "a"),
            Err("unreachable".to_owned()),
            answer(200, 2, "a"),
            answer(403, 0, "no"),
            answer(200, 3, "a"),
            answer(200, 4, "b"),
        ];
        results.reverse();
        let agent =
            Arc::new(ScriptedAgent { results: results.into(), positions: Mutex::default() });
        let context = ProxyContext::new(agent.clone(), Rng::from_seed(1));
        let seen = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&seen);
        let handler: AnswerHandler = Box::new(move |result| {
            rt::lock(&log).push(match result {
                Ok(answer) => String::from_utf8_lossy(&answer.body).into_owned(),
                Err(error) => error.text.clone(),
            });
            Ok(())
        });
        let _following = context.follow(AgentRequest::get("/v1/x", ""), handler);
        sleep(Duration::from_secs(60)).await;
        assert_eq!(*rt::lock(&seen), ["a", "unreachable", "403 (no)", "a", "b"]);
        assert_eq!(*rt::lock(&agent.positions), ["", "5", "6", "", "2", "", "3", "4"]);
    }
}
