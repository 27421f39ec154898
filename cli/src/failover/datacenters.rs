//! The names of the datacenters, and their order as the targets of a failover.

use client::{ApiResult, BlockingClient};
use model::row::FailoverV1;

/// The datacenters that the agent knows, in lower case.
pub(crate) struct KnownDatacenters {
    /// The one that the command is for.
    pub(crate) home: String,
    /// The others, nearest to the agent first.
    pub(crate) others: Vec<String>,
    /// Whether the agent belongs to `home`. Otherwise the order of `others` may not be that of its callers.
    pub(crate) has_agent: bool,
}

impl KnownDatacenters {
    pub(crate) fn read(agent: &BlockingClient) -> ApiResult<Self> {
        // The list begins with the agent's own.
        let mut others = agent.read(agent.datacenters())?;
        let own = others.first().cloned().unwrap_or_default();
        let home = agent.named_datacenter().map_or_else(|| own.clone(), str::to_lowercase);

        others.retain(|name| *name != home);
        Ok(Self { has_agent: home == own, home, others })
    }

    pub(crate) fn is_other(&self, name: &str) -> bool {
        self.others.iter().any(|other| other == name)
    }

    /// Returns the targets of a failover in their order, also unknown ones.
    pub(crate) fn targets(&self, failover: &FailoverV1) -> Vec<String> {
        let names = failover.targets(&self.home, self.others.iter().map(String::as_str));
        names.into_iter().map(str::to_owned).collect()
    }
}
