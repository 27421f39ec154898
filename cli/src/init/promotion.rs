//! Follows promotions: asks the running servers which datacenter is the primary, and which others
//! exist. The answer is kept in the folder `admin`, for the time when no server answers.

use std::net::SocketAddr;
use std::time::Duration;

use client::agent::Member;
use cmdline::out;
use reqwest::Method;

use super::cluster::{ClusterPlan, HTTPS_PORT};
use super::datacenters::{PoolServer, PrimaryChoice};
use super::directory::ClusterDirectory;
use super::features::AdapterPort;
use super::{folders, probe};

/// Time limit for listing the WAN pool.
const LIST_MAX: Duration = Duration::from_secs(5);

/// Reads a directory, and brings it up to date with the cluster.
pub(super) fn current_plan(
    directory: &ClusterDirectory<'_>,
    adapters: &[AdapterPort],
) -> Result<ClusterPlan, String> {
    let mut plan = directory.plan(adapters)?;
    follow(directory, &mut plan)?;
    Ok(plan)
}

/// Brings an unchanged plan of this directory up to date. Servers of release 0.6.0 give no answer.
pub(super) fn follow(
    directory: &ClusterDirectory<'_>,
    plan: &mut ClusterPlan,
) -> Result<(), String> {
    let before = plan.datacenters.clone();
    ask(directory, plan)?;
    // The datacenters that were unknown until now may know of a later promotion.
    if plan.datacenters.others.len() > before.others.len() {
        ask(directory, plan)?;
    }

    if plan.datacenters.primary != before.primary {
        out::error(format!("The primary datacenter is now {}.", plan.primary_name()));
    }
    if plan.datacenters != before {
        record(directory, plan);
    }
    Ok(())
}

/// Tells the directory of the primary datacenter about the servers of another one.
pub(super) fn introduce(
    directory: &ClusterDirectory<'_>,
    mut primary: ClusterPlan,
    other: &ClusterPlan,
) {
    primary.datacenters.insert(&other.datacenter, other.https_addresses());
    record(directory, &primary);
}

/// Returns the members of the WAN pool, as this server sees them.
pub(super) fn wan_members(
    server: SocketAddr,
    directory: &ClusterDirectory<'_>,
) -> Result<Vec<Member>, String> {
    let agent = directory.client_for(server)?;
    let question = agent.request(Method::GET, "/v1/agent/members").query(&[("wan", "1")]);
    let mut members: Vec<Member> = agent.run(question.within(LIST_MAX))?.list()?;
    members.retain(|member| member.status() != "left");
    Ok(members)
}

/// Returns the address at which a server from `init` accepts HTTPS.
pub(super) fn https_address(member: &Member) -> Option<SocketAddr> {
    Some(SocketAddr::new(member.address.parse().ok()?, HTTPS_PORT))
}

fn ask(directory: &ClusterDirectory<'_>, plan: &mut ClusterPlan) -> Result<(), String> {
    let mut servers = plan.https_addresses();
    servers.extend(plan.datacenters.all_servers());
    let mut answers = probe::read::<PrimaryChoice>(&servers, directory, "/v1/operator/primary")?;
    plan.datacenters.follow(&plan.datacenter, answers.iter().map(|(_, choice)| choice));

    // A server that has missed a promotion has also missed other news.
    answers.sort_by_key(|(_, choice)| std::cmp::Reverse(choice.promotions));
    plan.answering_servers = answers.iter().map(|(server, _)| *server).collect();
    let members = plan.answering_servers.iter().find_map(|at| wan_members(*at, directory).ok());
    let server = |member: &Member| {
        Some(PoolServer {
            datacenter: member.tag("dc").to_owned(),
            address: https_address(member)?,
            is_alive: member.status() == "alive",
        })
    };
    let pool: Vec<PoolServer> = members.iter().flatten().filter_map(server).collect();
    plan.datacenters.learn(&plan.datacenter, &pool);
    Ok(())
}

/// Only warns of a failure, because the directory may be a copy that cannot be changed.
fn record(directory: &ClusterDirectory<'_>, plan: &ClusterPlan) {
    if let Err(error) = folders::write_description(directory.path, plan) {
        out::error(format!("warning: cannot record the other datacenters: {error}"));
    }
}
