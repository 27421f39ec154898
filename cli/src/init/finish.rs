//! `init -finish`: creates the policies and the tokens of the agents in the running cluster. Objects
//! that exist are not replaced, so the command can be repeated.

use std::time::Duration;

use client::{ApiClient, BlockingClient, Credential};
use cmdline::{CommandResult, out};
use model::acl::GLOBAL_MANAGEMENT;
use reqwest::{Method, StatusCode};
use rt::Clock;
use serde_json::{Value, json};

use super::acl_setup::AclSetup;
use super::cluster::{ClusterPlan, PlannedToken};
use super::directory::ClusterDirectory;
use super::features::AdapterPort;
use super::gossip_key::running_key;
use super::{folders, promotion};
use crate::doctor;

/// Default of `-wait`.
pub(super) const WAIT: Duration = Duration::from_secs(60);
/// Time limit for one request. It is longer than a request waits for a leader by default.
const REQUEST_MAX: Duration = Duration::from_secs(15);
/// Pause after all servers have failed.
const PAUSE: Duration = Duration::from_millis(500);

/// Tries until all objects exist, or `wait` has passed.
pub(super) fn run(
    directory: &ClusterDirectory<'_>,
    adapters: &[AdapterPort],
    wait: Duration,
) -> CommandResult {
    let mut plan = directory.plan(adapters)?;
    let clock = Clock::system();
    let start = clock.now();
    let mut is_first_round = true;
    loop {
        promotion::follow(directory, &mut plan)?;
        if plan.lacks_replication_token() {
            plan.replication_token = Some(PlannedToken::random());
            plan.gossip_key = running_key(directory, &plan).unwrap_or(plan.gossip_key);
            folders::write_all(directory.path, &plan)?;
            out::line("Wrote the folders again, with a replication token.");
        }

        let setup = directory.acl_setup()?;
        let created = create_through_any(&token_servers(directory, &plan)?, &setup);
        let Err(errors) = created.and_then(|()| set_replication_token(directory, &plan)) else {
            for server in plan.primary_servers() {
                doctor::retry_refused_writes(&directory.client_for(server)?);
            }
            out::line("All tokens of the agents exist.");
            return Ok(());
        };

        if clock.now().duration_since(start) >= wait {
            return Err(format!(
                "cannot create the tokens; start all servers and repeat this command: {errors}"
            )
            .into());
        }
        if std::mem::take(&mut is_first_round) {
            out::error(format!("Waiting for the servers: {errors}"));
        }
        std::thread::sleep(PAUSE);
    }
}

/// Returns clients for the primary datacenter, the most promising first. The servers of the others
/// forward also the reads, because their copies can differ.
fn token_servers(
    directory: &ClusterDirectory<'_>,
    plan: &ClusterPlan,
) -> Result<Vec<BlockingClient>, String> {
    let of_primary = plan.primary_servers();
    let mut servers = of_primary.clone();
    servers.extend(plan.answering_servers.iter().filter(|it| !of_primary.contains(it)));
    servers.sort_by_key(|server| !plan.answering_servers.contains(server));

    let client = |server| Ok(directory.client_for(server)?.in_datacenter(plan.primary_name()));
    servers.into_iter().map(client).collect()
}

/// Tries the servers in turn, until one has created all objects.
fn create_through_any(agents: &[BlockingClient], setup: &AclSetup) -> Result<(), String> {
    let mut errors = Vec::new();
    for agent in agents {
        match create_all(agent, setup) {
            Ok(()) => return Ok(()),
            Err(error) => errors.push(error),
        }
    }
    errors.dedup();
    Err(errors.join("; "))
}

/// Gives the running servers of the first datacenter their replication token, because they have started
/// without one. They store it until their settings have another.
fn set_replication_token(
    directory: &ClusterDirectory<'_>,
    plan: &ClusterPlan,
) -> Result<(), String> {
    let Some(token) = plan.replication_token.as_ref().filter(|_| plan.is_first) else {
        return Ok(());
    };

    let mut errors = Vec::new();
    for server in &plan.servers {
        let agent = directory.client_for(server.https_address())?;
        let request = agent.request(Method::PUT, "/v1/agent/token/replication");
        let response = agent.run(request.json(&json!({"Token": token.secret})).within(REQUEST_MAX));
        match response.and_then(client::ApiResponse::accepted) {
            Ok(_) => out::line(format!("Set the replication token of {}", server.name)),
            Err(error) => {
                errors.push(format!("cannot set the replication token of {}: {error}", server.name))
            }
        }
    }

    if errors.len() == plan.servers.len() {
        return Err(errors.join("; "));
    }
    if errors.is_empty() {
        delete_handover_token(directory, plan)?;
    }
    for error in errors {
        out::error(format!(
            "warning: {error}; install its folder, or repeat this command when it runs"
        ));
    }
    Ok(())
}

/// Deletes the token that a handover has given this datacenter. It has all permissions, and no rotation knows it.
fn delete_handover_token(
    directory: &ClusterDirectory<'_>,
    plan: &ClusterPlan,
) -> Result<(), String> {
    let Some(agent) = token_servers(directory, plan)?.into_iter().next() else { return Ok(()) };
    let managers: Vec<Value> =
        agent.get("/v1/acl/tokens", &[("policy", &GLOBAL_MANAGEMENT.to_string())])?;

    let description = plan.token_description("replication");
    let own = plan.replication_token.as_ref().map(|token| token.accessor.as_str());
    for token in managers.iter().filter(|token| token["Description"] == description) {
        if let Some(accessor) = token["AccessorID"].as_str().filter(|it| Some(*it) != own) {
            agent.ok(Method::DELETE, &client::path("/v1/acl/token", accessor), &[], None)?;
            out::line(format!("Deleted the token {accessor} of a handover"));
        }
    }
    Ok(())
}

fn create_all(agent: &BlockingClient, setup: &AclSetup) -> Result<(), String> {
    let text = |object: &Value, field: &str| object[field].as_str().unwrap_or_default().to_owned();
    for policy in &setup.policies {
        let name = text(policy, "Name");
        let path = client::path("/v1/acl/policy/name", &name);
        if create(agent, "/v1/acl/policy", &path, policy)? {
            out::line(format!("Created the policy \"{name}\""));
        } else if protect_new_servers(agent, &path, &text(policy, "Rules"))? {
            out::line(format!("Added the new servers to the policy \"{name}\""));
        }
    }
    for token in &setup.tokens {
        let path = client::path("/v1/acl/token", &text(token, "AccessorID"));
        if create(agent, "/v1/acl/token", &path, token)? {
            out::line(format!("Created the token \"{}\"", text(token, "Description")));
        }
    }
    for accessor in &setup.retired_tokens {
        let path = client::path("/v1/acl/token", accessor);
        if agent.call(Method::GET, &path, &[], None)?.status == StatusCode::OK {
            agent.ok(Method::DELETE, &path, &[], None)?;
            out::line(format!("Deleted the token {accessor} of a removed server"));
        }
    }
    setup.old_secrets.revoked.iter().try_for_each(|secret| delete_by_secret(agent, secret))
}

/// Deletes the token with this secret, if it exists.
fn delete_by_secret(agent: &BlockingClient, secret: &str) -> Result<(), String> {
    let mut holder = ApiClient::clone(agent);
    holder.replace_token(Credential::fixed(secret));
    let question = holder.request(Method::GET, "/v1/acl/token/self").query(&[("consistent", "")]);
    let found = agent.run(question.within(REQUEST_MAX))?;
    if found.status == StatusCode::FORBIDDEN {
        return Ok(());
    }

    let token: Value = found.json()?;
    let path = client::path("/v1/acl/token", token["AccessorID"].as_str().unwrap_or_default());
    agent.ok(Method::DELETE, &path, &[], None)?;
    out::line(format!("Deleted the old token {}", token["Description"]));
    Ok(())
}

/// Adds the rules for single nodes that a policy lacks, and keeps what users have added. Returns whether
/// any was missing.
fn protect_new_servers(agent: &BlockingClient, path: &str, wanted: &str) -> Result<bool, String> {
    let mut policy: Value = agent.get(path, &[])?;
    let rules = policy["Rules"].as_str().unwrap_or_default();
    let is_missing = |line: &&str| {
        line.split_once(" {")
            .is_some_and(|(node, _)| node.starts_with("node ") && !rules.contains(node))
    };
    let missing: Vec<&str> = wanted.lines().filter(is_missing).collect();
    if missing.is_empty() {
        return Ok(false);
    }
    policy["Rules"] = format!("{}\n{}\n", rules.trim_end(), missing.join("\n")).into();
    let path = client::path("/v1/acl/policy", policy["ID"].as_str().unwrap_or_default());
    agent.ok(Method::PUT, &path, &[], Some(policy.to_string().into_bytes()))?;
    Ok(true)
}

/// Sends an object to `endpoint`, unless it can be read at `path`. Returns whether it was created.
fn create(
    agent: &BlockingClient,
    endpoint: &str,
    path: &str,
    object: &Value,
) -> Result<bool, String> {
    let found = agent.run(agent.request(Method::GET, path).within(REQUEST_MAX))?;
    match found.status {
        StatusCode::OK => return Ok(false),
        // As in Consul, a missing policy has the status 404, and a missing token 403.
        StatusCode::NOT_FOUND | StatusCode::FORBIDDEN => {}
        _ => return Err(found.error().into()),
    }
    let body = Some(object.to_string().into_bytes());
    let answer = agent.run(agent.request(Method::PUT, endpoint).body(body).within(REQUEST_MAX))?;
    Ok(answer.accepted().map(|_| true)?)
}
