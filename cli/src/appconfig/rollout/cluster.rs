//! The requests of a rollout. They need only the permissions to publish the file and to read the service.

use std::net::SocketAddr;
use std::time::Duration;

use archives::FileName;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::ApiResponse;
use client::health::{Check, HealthEntry};
use cmdline::Failure;
use model::appconfig::rollout;
use reqwest::Method;
use rt::Clock;
use serde_json::{Value, json};

use super::core::{OUTAGE_MAX, RolloutEvent, RolloutRule};
use super::options::RolloutOptions;
use super::plan::{ClusterView, Instance, Reach};
use crate::appconfig::api::{self, AppConfigApi, QueryParams};
use crate::appconfig::display;
use crate::appconfig::subscribers::Subscribers;

/// Longest wait for a response. The probes wait meanwhile. An agent looks for a leader for 7 s.
pub(super) const RESPONSE_TIME_MAX: Duration = Duration::from_secs(10);

/// Sends the requests about one file.
pub(super) struct RolloutCluster<'a> {
    pub(super) api: &'a AppConfigApi<'a>,
    pub(super) file: &'a FileName,
    pub(super) options: &'a RolloutOptions,
}

impl RolloutCluster<'_> {
    /// Reads the clients, the file and the instances. `base` is the release that the file should have.
    pub(super) fn view(&self, base: u64) -> Result<ClusterView, Failure> {
        // Only a leader answers this, so the reads after it are not last known answers.
        let subscribers = Subscribers::read(self.api, self.file)?;
        let found = self.api.describe(self.file)?.unwrap_or_default();
        let release = found.live_release();
        let rule =
            |rule: &Value| (display::text(&rule["ID"]), rule["Release"].as_u64().unwrap_or(0));

        Ok(ClusterView {
            release,
            promoted_from: if release == base { None } else { self.promoted_from(release)? },
            rules: found.rules.iter().map(rule).collect(),
            subscribers,
            instances: self.instances()?,
        })
    }

    fn promoted_from(&self, release: u64) -> Result<Option<u64>, Failure> {
        let entry = self.api.release(self.file, release)?.unwrap_or_default();
        Ok(entry["Base"].as_u64().filter(|_| entry["Kind"] == "promote"))
    }

    fn instances(&self) -> Result<Vec<Instance>, Failure> {
        let Some(service) = &self.options.service else { return Ok(Vec::new()) };
        let agent = &self.api.agent;
        let request = agent.instances(service).into_request();
        let rows: Vec<HealthEntry> = api::json(agent.run(request.within(RESPONSE_TIME_MAX))?)?;
        Ok(rows.iter().filter_map(instance).collect())
    }

    /// Creates the rule, and returns the agent's response.
    pub(super) fn create_rule(
        &self,
        id: &str,
        reach: &Reach,
        content: &[u8],
    ) -> Result<ApiResponse, Failure> {
        let mut body = self.rule_body(reach);
        body["ContentBase64"] = STANDARD.encode(content).into();
        let mut query = self.api.flags(&["force"]);
        query.push(("rule", id));
        self.api.call_file(Method::PUT, ("grey", self.file), &query, Some(body.to_string().into()))
    }

    /// Sends no content, so the request fails if the rule has ended, and needs no approval.
    pub(super) fn widen(&self, rule: &RolloutRule, reach: &Reach) -> RolloutEvent {
        let body = self.rule_body(reach).to_string().into();
        self.write(Method::PUT, "grey", &[("rule", &rule.id)], Some(body))
    }

    pub(super) fn promote(&self, rule: &RolloutRule) -> RolloutEvent {
        self.write(
            Method::PUT,
            "promote",
            &[("rule", &rule.id), ("cas", &rule.base.to_string())],
            None,
        )
    }

    pub(super) fn end_rule(&self, rule: &RolloutRule) -> RolloutEvent {
        self.write(Method::DELETE, "grey", &[("rule", &rule.id)], None)
    }

    /// The comment has the time by which this step is over, even with an outage and a doubt.
    fn rule_body(&self, reach: &Reach) -> Value {
        let condition = match reach {
            Reach::Addresses(addresses) => json!({"Addresses": addresses}),
            Reach::All => json!({"Percent": 100}),
        };
        let longest = 2 * self.options.timeout + self.options.hold + OUTAGE_MAX;
        let deadline_ms = Clock::system().wall_ms().saturating_add(rt::millis(longest));
        let reason = self.api.given.get("comment").unwrap_or_default();
        json!({"Match": [condition], "Comment": rollout::comment(deadline_ms, reason)})
    }

    fn write(
        &self,
        method: Method,
        kind: &str,
        query: &QueryParams,
        body: Option<Vec<u8>>,
    ) -> RolloutEvent {
        let response = self.api.call_file(method, (kind, self.file), query, body);
        let is_refused = response.as_ref().is_ok_and(api::is_refusal);
        match response.and_then(api::body).map_err(Failure::into_text) {
            Ok(_) => RolloutEvent::Written,
            Err(why) if is_refused => RolloutEvent::Refused(why),
            Err(why) => RolloutEvent::Unanswered(why),
        }
    }
}

/// Returns `None` if the instance has a name instead of an address.
fn instance(HealthEntry { node, service, checks }: &HealthEntry) -> Option<Instance> {
    let ip = service.host(node).parse().ok()?;

    let is_run = |check: &Check| !matches!(&*check.interval, "" | "0s");
    let critical = checks.iter().find(|check| &*check.status == "critical");
    Some(Instance {
        address: SocketAddr::new(ip, service.port.try_into().unwrap_or(0)),
        has_real_check: checks.iter().any(|check| !check.service_id.is_empty() && is_run(check)),
        critical_check: critical.map(|check| check.name.to_string()),
    })
}
