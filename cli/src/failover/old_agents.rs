//! Finds the agents whose release knows neither failovers nor the drain of a datacenter.

use client::agent::Member;
use client::{ApiClient, BlockingClient};

use super::KnownDatacenters;

/// Major and minor number of the first release that knows them.
const FIRST_RELEASE: [u32; 2] = [0, 7];

/// Returns the names of such agents that run, as far as the token may read them. The error says why they
/// are not known.
pub(crate) fn old_agents(
    agent: &BlockingClient,
    datacenters: &KnownDatacenters,
) -> Result<Vec<String>, String> {
    if !datacenters.has_agent {
        return Err(format!("only an agent of {} can list them", datacenters.home));
    }

    let mut client = ApiClient::clone(agent);
    client.enter_namespace(model::DEFAULT_NAMESPACE);
    let members = agent.read(client.members())?.unwrap_or_default();
    let is_affected = |member: &Member| member.status() == "alive" && is_old(member.tag("build"));
    let mut names = Vec::from_iter(members.into_iter().filter(is_affected).map(|it| it.name));
    names.sort();
    Ok(names)
}

/// `build` has the release of Consul with the same API, a colon, and that of Muster.
fn is_old(build: &str) -> bool {
    let release = || {
        let mut numbers = build.split_once(':')?.1.split('.').map(str::parse::<u32>);
        Some([numbers.next()?.ok()?, numbers.next()?.ok()?])
    };
    release().is_some_and(|release| release < FIRST_RELEASE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_as_numbers() {
        assert!(is_old("1.21.4:0.6.0"));
        for build in ["1.21.4:0.7.0", "1.21.4:0.10.1", "1.21.4:1.0.0", "1.21.4", ""] {
            assert!(!is_old(build), "{build}");
        }
    }
}
