//! The agents that a client can use, and its connections to them.

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use cmdline::flags::ParsedArgs;
use reqwest::{Client, redirect};
use rustls::ClientConfig;
use tls::http::{client_builder, innermost_cause};

use super::{ApiError, VariableLookup, address, given_address, https};

/// Time limit for a connection to the only agent.
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Time limit for a connection to one of several agents. It outlasts the loss of one packet.
const CONNECT_MAX_OF_SEVERAL: Duration = Duration::from_millis(2_500);
/// The script with the variables for a cluster, where `init` writes it by default.
const INIT_ENV: &str = "./muster-cluster/admin/env";

/// One or more agents of a cluster. Requests go to one of them until it fails.
pub(super) struct AgentConnections {
    /// The URLs to which the paths of requests are added. There is at least one.
    bases: Vec<String>,
    /// The position in `bases` of the agent that gets the next request.
    current: AtomicUsize,
    pool: Mutex<Client>,
    /// The flags and variables of a command; `None` for a client inside an agent.
    command: Option<(ParsedArgs, VariableLookup)>,
}

impl AgentConnections {
    pub(super) async fn new(
        given: &ParsedArgs,
        environment: VariableLookup,
    ) -> Result<Self, String> {
        let wants_tls = https::is_wanted(environment)?;
        let bases = match given_address(given, environment) {
            address if address.starts_with("unix://") => vec!["http://localhost".to_owned()],
            address => address::bases(&address, wants_tls)?,
        };
        let pool = Mutex::new(new_pool(given, environment, &bases).await?);
        let command = Some((given.clone(), environment));
        Ok(Self { bases, current: AtomicUsize::new(0), pool, command })
    }

    pub(super) fn without_flags(
        base: &str,
        socket: Option<&Path>,
        tls: Option<&ClientConfig>,
    ) -> Result<Self, String> {
        let pool = Mutex::new(build_pool(socket, tls, CONNECT_MAX)?);
        Ok(Self { bases: vec![base.to_owned()], current: AtomicUsize::new(0), pool, command: None })
    }

    /// Returns whether a user runs this client, and can follow hints about flags.
    pub(super) fn is_of_command(&self) -> bool {
        self.command.is_some()
    }

    pub(super) fn count(&self) -> usize {
        self.bases.len()
    }

    pub(super) fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    pub(super) fn base(&self, agent: usize) -> &str {
        &self.bases[agent]
    }

    pub(super) fn pool(&self) -> Client {
        rt::lock(&self.pool).clone()
    }

    /// Moves on to the next agent, unless another request has already done so.
    pub(super) fn leave(&self, agent: usize) {
        let next = (agent + 1) % self.count();
        let _ = self.current.compare_exchange(agent, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Handles a request without a response, and returns the error for it.
    pub(super) async fn on_failure(&self, agent: usize, error: &reqwest::Error) -> ApiError {
        let Some((given, environment)) = &self.command else {
            return ApiError::Unreachable(error.to_string());
        };

        let address = address::without_login(self.base(agent));
        if error.is_builder() {
            return ApiError::Malformed(format!(
                "cannot make a request to {address}: {}",
                innermost_cause(error)
            ));
        }
        self.leave(agent);
        ApiError::Unreachable(match https::explain(error) {
            Some(why) => {
                self.reload_certificates(given, *environment).await;
                format!("cannot use the agent at {address}: {why}")
            }
            None if error.is_timeout() && !error.is_connect() => self.silence(agent),
            None => format!(
                "cannot reach the agent at {address}: {}; is it running?{}",
                innermost_cause(error),
                address_hint(given, *environment, Path::new(INIT_ENV))
            ),
        })
    }

    /// Returns the text for an agent that has exceeded a time limit.
    pub(super) fn silence(&self, agent: usize) -> String {
        let address = address::without_login(self.base(agent));
        format!("the agent at {address} did not respond in time; is it overloaded?")
    }

    /// Certificates are renewed while a command runs. The old ones stay if the files are unusable.
    async fn reload_certificates(&self, given: &ParsedArgs, environment: VariableLookup) {
        if https::reads_only_files(given, environment)
            && let Ok(pool) = new_pool(given, environment, &self.bases).await
        {
            *rt::lock(&self.pool) = pool;
        }
    }
}

/// Says how to name an agent, if the user has named none.
fn address_hint(given: &ParsedArgs, environment: VariableLookup, script: &Path) -> String {
    if given.get("http-addr").is_some() || environment("HTTP_ADDR").is_some() {
        return String::new();
    }
    let way =
        if script.exists() { format!(" with: . {}", script.display()) } else { String::new() };
    format!(" To use another agent, set MUSTER_HTTP_ADDR{way}")
}

async fn new_pool(
    given: &ParsedArgs,
    environment: VariableLookup,
    bases: &[String],
) -> Result<Client, String> {
    let limit = if bases.len() > 1 { CONNECT_MAX_OF_SEVERAL } else { CONNECT_MAX };
    let tls = match bases.iter().any(|base| base.starts_with("https://")) {
        true => Some(https::settings(given, environment).await?),
        false => None,
    };
    let address = given_address(given, environment);
    build_pool(address.strip_prefix("unix://").map(Path::new), tls.as_deref(), limit)
}

fn build_pool(
    socket: Option<&Path>,
    tls: Option<&ClientConfig>,
    connect_max: Duration,
) -> Result<Client, String> {
    let mut builder = client_builder(tls).connect_timeout(connect_max);
    if let Some(path) = socket {
        builder = rt::with_unix_socket!(builder, path)
            .map_err(|error| format!("unix://{}: {error}", path.display()))?;
    }
    builder
        .no_proxy()
        // Do not follow redirects, because a redirected request could write to a wrong key.
        .redirect(redirect::Policy::none())
        .build()
        .map_err(|error| format!("cannot make an HTTP client: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_address_gets_a_hint() {
        let dir = tempfile::tempdir().expect("a directory");
        let script = dir.path().join("env");
        let given = ParsedArgs::default();
        assert!(address_hint(&given, |_| None, &script).ends_with("set MUSTER_HTTP_ADDR"));

        std::fs::write(&script, "").expect("written");
        let hint = address_hint(&given, |_| None, &script);
        assert!(hint.ends_with(&format!(". {}", script.display())), "{hint}");
        assert_eq!(address_hint(&given, |_| Some("a:1".to_owned()), &script), "");
        assert_eq!(address_hint(&given.with("http-addr", "a:1"), |_| None, &script), "");
    }
}
