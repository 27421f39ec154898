//! Waits until agents have confirmed requests for their maintenance mode.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{ApiResult, BlockingClient};
use model::catalog::maintenance::{check_id, is_request};
use model::row::{CheckV1, SERF_HEALTH, Status};
use model::text::duration::quote;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

/// Longest wait for the agents. One that runs needs less than two seconds.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Pause between two reads.
const READ_PAUSE: Duration = Duration::from_millis(100);

/// A node, or an instance on it. Its fields are named as in `/v1/catalog/instances`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct DrainTarget {
    #[serde(rename = "Node")]
    pub(super) node: String,
    /// Empty for the node itself.
    #[serde(rename = "ServiceID")]
    pub(super) service_id: String,
}

/// The checks that count for each target that exists.
pub(super) type TargetChecks = BTreeMap<DrainTarget, Vec<CheckV1>>;

/// What has become of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestState {
    /// The agent has followed it, or there is no agent.
    Confirmed,
    /// The agent runs, and has not answered yet.
    Pending,
    /// The agent has failed. It follows the request when it returns.
    AgentDown,
    /// A later command has replaced it.
    Overruled,
    /// The node or instance has left the catalog, and the request with it.
    Gone,
}

impl DrainTarget {
    /// Names the target within a sentence.
    pub(super) fn described(&self) -> String {
        match &*self.service_id {
            "" => quote(&self.node),
            id => format!("{} on {}", quote(id), quote(&self.node)),
        }
    }

    fn state(&self, enable: bool, checks: &[CheckV1]) -> RequestState {
        let find = |id: &str| checks.iter().find(|check| *check.id == *id);
        let Some(agent) = find(SERF_HEALTH) else { return RequestState::Gone };
        let check = find(&check_id(&self.service_id));

        if check.is_some_and(|check| check.status != Status::Passing) != enable {
            return RequestState::Overruled;
        }
        match check.filter(|check| is_request(check)) {
            None => RequestState::Confirmed,
            Some(_) if agent.status == Status::Critical => RequestState::AgentDown,
            Some(_) => RequestState::Pending,
        }
    }
}

/// Reads until no request for these targets is pending, or the time is over. Returns their states.
pub(super) fn wait(
    agent: &BlockingClient,
    targets: Vec<DrainTarget>,
    enable: bool,
    read: impl Fn() -> ApiResult<TargetChecks>,
) -> BTreeMap<DrainTarget, RequestState> {
    let mut states: BTreeMap<_, _> =
        targets.into_iter().map(|target| (target, RequestState::Pending)).collect();
    let is_pending = |state: &RequestState| *state == RequestState::Pending;

    let end = Instant::now() + WAIT_MAX;
    while states.values().any(is_pending) && Instant::now() < end {
        agent.run(async { sleep(READ_PAUSE).await });
        // The requests are stored, so an election in this time is no failure.
        let Ok(checks) = read() else { continue };
        for (target, state) in states.iter_mut().filter(|(_, state)| is_pending(state)) {
            *state = target.state(enable, checks.get(target).map_or(&[], Vec::as_slice));
        }
    }
    states
}

#[cfg(test)]
mod tests {
    use model::catalog::maintenance::request_output;

    use super::*;

    #[test]
    fn state_of_a_request_follows_from_the_checks() {
        use RequestState::{AgentDown, Confirmed, Gone, Overruled, Pending};
        use Status::{Critical, Passing};
        let stamp = &*request_output(1);
        // Columns: whether the command enables, status of the agent, and the maintenance check.
        for (enable, agent, check, wanted) in [
            (true, Some(Passing), Some((Critical, "maintenance", "")), Confirmed),
            (false, Some(Passing), None, Confirmed),
            (true, Some(Passing), Some((Critical, "", stamp)), Pending),
            (false, Some(Passing), Some((Passing, "", stamp)), Pending),
            (true, Some(Critical), Some((Critical, "", stamp)), AgentDown),
            (true, Some(Passing), Some((Passing, "", stamp)), Overruled),
            (true, Some(Passing), None, Overruled),
            (false, Some(Passing), Some((Critical, "maintenance", "")), Overruled),
            (false, None, None, Gone),
        ] {
            let row = |id: &str, (status, kind, output): (Status, &str, &str)| CheckV1 {
                id: id.into(),
                status,
                kind: kind.into(),
                output: output.into(),
                ..CheckV1::default()
            };
            let mut checks = Vec::from_iter(agent.map(|status| row(SERF_HEALTH, (status, "", ""))));
            checks.extend(check.map(|check| row("_node_maintenance", check)));

            let target = DrainTarget { node: "n".into(), service_id: String::new() };
            assert_eq!(target.state(enable, &checks), wanted, "{enable} {checks:?}");
        }
    }
}
