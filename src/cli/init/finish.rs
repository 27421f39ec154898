//! `init -finish`: creates the policies and the tokens of the agents in the running cluster. Objects
//! that exist stay as they are, so the command can be repeated.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use reqwest::{Method, StatusCode};
use rt::Clock;
use serde_json::Value;

use super::acl_setup::AclSetup;
use super::cluster::ADMIN;
use super::config::CA_FILE;
use super::folders::{MANAGEMENT_FILE, SETUP_FILE};
use crate::CommandResult;
use crate::client::{self, BlockingClient};
use crate::console::{flags, out};

/// Time limit for one request. It is longer than a request waits for a leader by default.
const REQUEST_MAX: Duration = Duration::from_secs(15);
/// Pause after all servers have failed.
const PAUSE: Duration = Duration::from_millis(500);

/// Tries all servers in turn, until one has created all objects or `wait` has passed.
pub(super) fn run(dir: &Path, wait: Duration) -> CommandResult {
    let admin = dir.join(ADMIN);
    let setup = AclSetup::read(&admin.join(SETUP_FILE), "dir")?;
    let agents = setup.servers.iter().map(|server| client_for(*server, &admin));
    let agents = agents.collect::<Result<Vec<BlockingClient>, String>>()?;
    let clock = Clock::system();
    let start = clock.now();
    let mut is_first_round = true;
    loop {
        let mut errors = Vec::new();
        for agent in &agents {
            match create_all(agent, &setup) {
                Ok(()) => {
                    out::line("All tokens of the agents exist.");
                    return Ok(());
                }
                Err(error) => errors.push(error),
            }
        }
        errors.dedup();
        let errors = errors.join("; ");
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

/// Returns a client that uses HTTPS and the management token.
fn client_for(server: SocketAddr, admin: &Path) -> Result<BlockingClient, String> {
    let args = [
        format!("-http-addr=https://{server}"),
        format!("-ca-file={}", admin.join(CA_FILE).display()),
        format!("-token-file={}", admin.join(MANAGEMENT_FILE).display()),
    ];
    BlockingClient::new(&flags::parse(&[client::FLAGS], &args)?)
}

fn create_all(agent: &BlockingClient, setup: &AclSetup) -> Result<(), String> {
    let text = |object: &Value, field: &str| object[field].as_str().unwrap_or_default().to_owned();
    for policy in &setup.policies {
        let name = text(policy, "Name");
        if create(agent, "/v1/acl/policy", &client::path("/v1/acl/policy/name", &name), policy)? {
            out::line(format!("Created the policy \"{name}\""));
        }
    }
    for token in &setup.tokens {
        let path = client::path("/v1/acl/token", &text(token, "AccessorID"));
        if create(agent, "/v1/acl/token", &path, token)? {
            out::line(format!("Created the token \"{}\"", text(token, "Description")));
        }
    }
    Ok(())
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
