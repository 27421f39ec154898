//! Runs the probes and the command that judge a rollout.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use cmdline::child::{ChildInput, ChildOutput, Job};
use futures_util::{StreamExt as _, stream};
use reqwest::redirect::Policy;
use tokio::time::timeout;

use super::options::RolloutOptions;
use super::tally::{Judge, Verdict};

/// Time limit of a probe, until the head of its response.
const PROBE_TIME_MAX: Duration = Duration::from_secs(5);

/// Number of probes that run at the same time.
const PROBES_AT_ONCE: usize = 32;

/// Time after which the command is killed, and counts as failed.
const CHECK_TIME_MAX: Duration = Duration::from_secs(30);

/// Bytes of the end of the command's output that a failure quotes.
const OUTPUT_BYTES_MAX: usize = 300;

pub(super) struct Judges<'a> {
    options: &'a RolloutOptions,
    /// It sends no token, and uses no proxy.
    client: reqwest::Client,
}

impl<'a> Judges<'a> {
    pub(super) fn new(options: &'a RolloutOptions) -> Result<Self, String> {
        let client = tls::http::client_builder(None)
            .no_proxy()
            .redirect(Policy::none())
            .timeout(PROBE_TIME_MAX)
            .pool_max_idle_per_host(0)
            .build()
            .map_err(|error| format!("cannot prepare the probes: {error}"))?;
        Ok(Self { options, client })
    }

    /// Probes the instances, and runs the command for the addresses.
    pub(super) async fn verdicts(
        &self,
        instances: &[SocketAddr],
        addresses: &[IpAddr],
    ) -> Vec<Verdict> {
        let probes = stream::iter(instances).map(async |instance| Verdict {
            judge: Judge::Probe(*instance),
            failure: self.probe(*instance).await.err(),
        });
        let probes = probes.buffered(PROBES_AT_ONCE).collect::<Vec<_>>();

        let (mut verdicts, check) = tokio::join!(probes, self.check(addresses));
        verdicts.push(Verdict { judge: Judge::Command, failure: check.err() });
        verdicts
    }

    async fn probe(&self, instance: SocketAddr) -> Result<(), String> {
        let Some(path) = &self.options.probe else { return Ok(()) };
        // The path begins with a slash, so it cannot name another host.
        let url = format!("http://{instance}{path}");
        let why = match self.client.get(&url).send().await {
            Ok(response) if response.status().is_success() => return Ok(()),
            Ok(response) => format!("status {}", response.status()),
            Err(error) if error.is_timeout() => format!("no response in {PROBE_TIME_MAX:?}"),
            Err(error) => tls::http::innermost_cause(&error).to_string(),
        };
        Err(format!("GET {url}: {why}"))
    }

    async fn check(&self, addresses: &[IpAddr]) -> Result<(), String> {
        let Some(line) = &self.options.check else { return Ok(()) };
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let starting = Job::start(std::slice::from_ref(line), true, ChildInput::Empty, |command| {
            command.env("MUSTER_ROLLOUT_ADDRESSES", addresses.join(" "));
            ChildOutput::of(command, OUTPUT_BYTES_MAX)
        });
        let (job, mut output) = starting.await?;

        // The time limit drops the job, which kills it.
        let why = match output.read_beside(timeout(CHECK_TIME_MAX, job.run(None))).await {
            Ok(Some(Ok(()))) => return Ok(()),
            Ok(Some(Err(why))) => why,
            Ok(None) | Err(_) => format!("no result in {CHECK_TIME_MAX:?}"),
        };

        let output = output.text().replace('\n', " ");
        let separator = if output.is_empty() { "" } else { ": " };
        Err(format!("the command of -check has failed: {why}{separator}{output}"))
    }
}
