//! Reports missing servers, and looks for them at the join addresses.
//!
//! A server that has lost its disk, or has replaced another one, has a new id and may know no member.
//! Only a join address can lead to it. The number of live members does not reveal this case: a LAN pool
//! may still have many client agents, and a WAN pool the servers of other datacenters.

use std::collections::BTreeSet;
use std::time::Duration;

use model::gossip::members::{MemberState, Members, Membership};
use rt::Rng;
use tokio::time::{sleep, timeout};

use super::attempt::{AttemptResult, join_entries};
use super::{join_problem, pauses};
use crate::config::JoinSettings;
use crate::discovery::JoinEntrySource;
use crate::handle::Gossip;
use crate::pool::PoolKind;

/// Number of client agents that look for a missing server after each pause, on average, while other
/// servers run. All agents of a large cluster together would overload those, or the API of a cloud.
const SEARCHING_CLIENTS: usize = 16;

/// The servers that a pool lacks.
#[derive(Debug, Default, PartialEq, Eq)]
struct MissingServers {
    /// The datacenters without a live server.
    datacenters: BTreeSet<String>,
    /// Whether this node's datacenter lacks only some of its servers.
    is_partial: bool,
}

impl MissingServers {
    fn of(pool: PoolKind, members: &Members) -> Self {
        let datacenters = serverless(members);
        // A server that has joined its own datacenter gets into the WAN pool by itself.
        let is_partial = pool == PoolKind::Lan && datacenters.is_empty() && lacks_server(members);
        Self { datacenters, is_partial }
    }
}

/// Looks for servers whenever some have been missing for the time `patience`.
pub(super) async fn keep(
    patience: Duration,
    gossip: &Gossip,
    settings: &JoinSettings,
    rng: &Rng,
) -> ! {
    let mut missing = MissingServers::default();
    loop {
        while missing == MissingServers::default() {
            missing = changed(gossip, &missing).await;
        }
        if let Ok(now) = timeout(patience, changed(gossip, &missing)).await {
            missing = now;
            continue;
        }

        report(gossip, &missing, settings);
        let now = tokio::select! {
            biased;
            now = changed(gossip, &missing) => now,
            never = search(gossip, settings, rng), if !missing.is_partial => match never {},
            never = search_quietly(gossip, settings, rng), if missing.is_partial => match never {},
        };

        for datacenter in missing.datacenters.difference(&now.datacenters) {
            if datacenters(&gossip.members()).contains(datacenter) {
                tracing::info!(%datacenter, "found a live server");
            }
        }
        missing = now;
    }
}

/// Returns the datacenters of all members, whatever their state is.
fn datacenters(members: &Members) -> BTreeSet<String> {
    let tags: BTreeSet<_> = members.list.iter().map(|member| member.tag("dc")).collect();
    tags.into_iter().map(String::from).collect()
}

/// Returns the datacenters that have members but no live server. So a datacenter that was given up
/// counts until its servers are forgotten.
fn serverless(members: &Members) -> BTreeSet<String> {
    let mut missing = datacenters(members);
    for server in members.alive().filter(|member| member.is_server()) {
        missing.remove(&*server.tag("dc"));
    }
    missing
}

/// Whether a server has failed. Autopilot marks a dead server as having left, so that counts too while
/// fewer servers are alive than `bootstrap_expect` says.
fn lacks_server(members: &Members) -> bool {
    let servers = |state| members.list.iter().filter(move |it| it.state == state && it.is_server());
    let expected = servers(MemberState::Alive).filter_map(|it| it.tag("expect").parse().ok()).max();

    let is_short = servers(MemberState::Alive).count() < expected.unwrap_or(0);
    let has = |state| servers(state).next().is_some();
    has(MemberState::Failed) || is_short && has(MemberState::Left)
}

/// Waits until the missing servers differ from `known`, and returns them.
async fn changed(gossip: &Gossip, known: &MissingServers) -> MissingServers {
    let mut members = gossip.members();
    loop {
        let missing = MissingServers::of(gossip.pool, &members);
        if missing != *known {
            return missing;
        }
        members = gossip.changed(members.sequence).await;
    }
}

fn report(gossip: &Gossip, missing: &MissingServers, settings: &JoinSettings) {
    let has_entries = !settings.addresses.is_empty() || !gossip.link.manual_entries().is_empty();
    if missing.is_partial && !has_entries && gossip.is_server {
        tracing::warn!(
            "a server is missing, and this server has no address to join. If the missing one has a \
             new data directory and no retry_join, run `muster join` with its address"
        );
    }

    let advice = match (gossip.pool, has_entries) {
        (PoolKind::Lan, false) => {
            "This agent has no address to join. Set retry_join to the address of a server, or run \
             `muster join`. To run a server here, use -server, or -dev to try things"
        }
        (PoolKind::Lan, true) => {
            "Trying the addresses in retry_join and from `muster join` until there is one"
        }
        (PoolKind::Wan, false) => "If its servers have been replaced, run `muster join -wan`",
        (PoolKind::Wan, true) => {
            "Trying the addresses in retry_join_wan and from `muster join -wan` until there is one"
        }
    };
    for datacenter in &missing.datacenters {
        tracing::warn!(%datacenter, "no server: no live server of the datacenter is known. {advice}");
    }
}

/// Tries the join addresses again and again. A member that answers does not end the search, because
/// it may lack the same servers.
async fn search(gossip: &Gossip, settings: &JoinSettings, rng: &Rng) -> ! {
    let mut next_pause = pauses(settings.interval, rng);
    let mut logged = None;
    let mut problem = join_problem(gossip);
    loop {
        let attempt = attempt(gossip, settings).await;
        attempt.publish(gossip);

        // The search may last for days, so do not repeat an error.
        let failure = attempt.error().map(str::to_owned);
        if let Some(error) = failure.as_ref().filter(|_| failure != logged) {
            tracing::warn!(%error, "join failed, will retry");
        }
        problem.set(failure.as_ref());
        logged = failure;

        sleep(next_pause()).await;
    }
}

/// Like [`search`], while other servers run. The missing one is usually just down, so its address is
/// expected to fail.
async fn search_quietly(gossip: &Gossip, settings: &JoinSettings, rng: &Rng) -> ! {
    let mut next_pause = pauses(settings.interval, rng);
    loop {
        let alive = gossip.members().alive().count();
        if gossip.is_server || rng.below(alive.max(1) as u64) < SEARCHING_CLIENTS as u64 {
            attempt(gossip, settings).await;
        }
        sleep(next_pause()).await;
    }
}

/// Contacts the addresses in `retry_join`, and those from `muster join`.
async fn attempt(gossip: &Gossip, settings: &JoinSettings) -> AttemptResult {
    let manual = gossip.link.manual_entries();
    let (configured, manual) = tokio::join!(
        join_entries(gossip, &settings.addresses, JoinEntrySource::Settings),
        join_entries(gossip, &manual, JoinEntrySource::Client)
    );
    configured.and(manual)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::NodeId;
    use model::gossip::members::Member;
    use model::gossip::members::MemberState::{Alive, Failed, Left};

    use super::*;

    /// Returns members with these roles, datacenters and states. Each expects this many servers.
    fn members(list: &[(&str, &str, MemberState)], expect: &str) -> Members {
        let member = |&(role, dc, state): &(&str, &str, _)| {
            let tags = [("role", role), ("dc", dc), ("expect", expect)].into_iter();
            Arc::new(Member {
                id: NodeId([1; 16]),
                generation: 1,
                name: "n".into(),
                address: ([127, 0, 0, 1], 8301).into(),
                tags: tags.map(|(key, value)| (key.into(), value.into())).collect(),
                state,
            })
        };
        Members { sequence: 1, list: list.iter().map(member).collect() }
    }

    #[test]
    fn a_datacenter_lacks_servers_however_many_other_members_are_alive() {
        let (client, server) = (("node", "dc1", Alive), ("consul", "dc1", Alive));
        for (list, wanted) in [
            (&[client][..], &["dc1"][..]),
            (&[client, client, client, ("consul", "dc1", Failed)], &["dc1"]),
            (&[client, server, ("consul", "dc1", Failed)], &[]),
            (&[server, server, server, ("consul", "dc2", Failed)], &["dc2"]),
            (&[server, ("consul", "dc2", Left), ("consul", "dc3", Alive)], &["dc2"]),
        ] {
            assert_eq!(Vec::from_iter(serverless(&members(list, ""))), wanted, "{list:?}");
        }
    }

    #[test]
    fn a_server_is_missing_if_it_has_failed_or_fewer_than_expected_are_alive() {
        let server = |state| ("consul", "dc1", state);
        for (list, expect, wanted) in [
            (&[server(Alive), ("node", "dc1", Failed)][..], "", false),
            (&[server(Alive), server(Failed)], "", true),
            (&[server(Alive), server(Left)], "", false),
            (&[server(Alive)], "3", false),
            (&[server(Alive), server(Alive), server(Left)], "3", true),
            (&[server(Alive), server(Alive), server(Alive), server(Left)], "3", false),
        ] {
            let members = members(list, expect);
            assert_eq!(MissingServers::of(PoolKind::Lan, &members).is_partial, wanted, "{list:?}");
            assert!(!MissingServers::of(PoolKind::Wan, &members).is_partial);
        }
    }
}
