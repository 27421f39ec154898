//! Another datacenter that traffic rules name, with its instances of their service.

use client::{ApiError, ApiResult, BlockingClient};
use model::row::TrafficRulesV2;
use tokio::time::timeout;

use super::instances::PreviewInstance;
use crate::failover::{DatacenterState, KnownDatacenters, REMOTE_MAX, is_missing_namespace};
use crate::unmatched;

pub(super) struct PreviewTarget {
    pub(super) name: String,
    /// Empty if it could not be read, and for the default of a namespace.
    pub(super) instances: Vec<PreviewInstance>,
    /// `None` if it can take calls.
    pub(super) problem: Option<TargetProblem>,
}

/// Why a target takes no calls, or may not.
pub(super) struct TargetProblem {
    /// One word for a table.
    pub(super) state: &'static str,
    pub(super) warning: String,
}

impl PreviewTarget {
    pub(super) async fn read(
        agent: &BlockingClient,
        datacenters: &KnownDatacenters,
        service: &str,
        name: String,
    ) -> Self {
        if !datacenters.is_other(&name) {
            let meant = unmatched::suggestion(&name, datacenters.others.iter().map(String::as_str));
            let warning = format!("there is no datacenter {name:?}{meant}");
            return Self::with_problem(name, "unknown", warning);
        }

        let late = || ApiError::Unavailable(format!("no answer in {} s", REMOTE_MAX.as_secs()));
        let reading = Self::read_known(agent, service, &name);
        match timeout(REMOTE_MAX, Box::pin(reading)).await.unwrap_or_else(|_| Err(late())) {
            Ok(target) => target,
            Err(error) if is_missing_namespace(&error) => {
                Self { name, instances: Vec::new(), problem: None }
            }
            Err(error @ ApiError::Refused(..)) => {
                let warning = format!("{name} refuses your token: {error}");
                Self::with_problem(name, "refused", warning)
            }
            Err(error) => {
                let warning = format!("{name} does not answer: {error}");
                Self::with_problem(name, "silent", warning)
            }
        }
    }

    /// Returns the instances that get calls if a group or the failover needs them.
    pub(super) fn usable(&self) -> impl Iterator<Item = &PreviewInstance> {
        self.instances.iter().filter(|it| it.is_usable && self.problem.is_none())
    }

    async fn read_known(agent: &BlockingClient, service: &str, name: &str) -> ApiResult<Self> {
        let client = agent.in_datacenter(name);
        if let DatacenterState::Drained(_) = DatacenterState::of_target(&client).await? {
            let warning = format!("{name} is drained");
            return Ok(Self::with_problem(name.to_owned(), "drained", warning));
        }

        let instances = match service {
            TrafficRulesV2::NAMESPACE_DEFAULT => Vec::new(),
            _ => PreviewInstance::read_all(&client, service, &[("stale", "")]).await?,
        };
        Ok(Self { name: name.to_owned(), instances, problem: None })
    }

    fn with_problem(name: String, state: &'static str, warning: String) -> Self {
        Self { name, instances: Vec::new(), problem: Some(TargetProblem { state, warning }) }
    }
}
