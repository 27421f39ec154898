//! Commands that use several datacenters with access control. dc1 is the primary one.
//!
//! | file | commands |
//! |---|---|
//! | `failover` | `traffic`, `doctor` and `maint -whole-datacenter`, for calls that leave a datacenter |
//! | `publishing` | `appconfig publish -datacenters`, and `-datacenter=all` |
//! | `syncs` | `sync files` and `sync services` from another datacenter, and `team create` |

mod failover;
mod publishing;
mod syncs;

use support::appconfig::AppClient;
use support::process::{BackgroundProcess, cli};
use support::{Muster, Network, eventually};

use super::Federation;
use crate::secondary::{PRIMARY, ROOT};

/// Starts datacenters with one server each, and waits until all accept files.
fn start(count: usize) -> Federation {
    let acl = format!(
        r#"-hcl=acl {{ enabled = true default_policy = "deny" enable_token_replication = true
        tokens {{ initial_management = "{ROOT}" replication = "{ROOT}" agent = "{ROOT}" }} }}"#
    );
    let all = Federation::start_as(&vec![1; count], Network::new(), |_, agent| {
        agent.argument(PRIMARY).argument(&acl)
    });

    for server in all.servers.iter().flatten() {
        admin(server).wait_until_ready();
    }
    all
}

fn admin(agent: &Muster) -> AppClient {
    AppClient::of(agent).with("X-Consul-Token", ROOT)
}

/// Returns the arguments of a command with the token [`ROOT`]. Spaces separate those in `rest`.
fn arguments(agent: &Muster, command: &str, rest: &str) -> Vec<String> {
    let line = format!("{command} -http-addr={} -token={ROOT} {rest}", agent.address());
    line.split_whitespace().map(str::to_owned).collect()
}

/// Runs a command. Returns its exit code, and its stdout followed by its stderr. Runs of spaces become
/// one, so that the width of a column does not matter.
fn run(agent: &Muster, command: &str, rest: &str) -> (i32, String) {
    let arguments = arguments(agent, command, rest);
    let (code, out, err) = cli(&Vec::from_iter(arguments.iter().map(String::as_str)));
    let output = out + &err;
    (code, Vec::from_iter(output.split(' ').filter(|word| !word.is_empty())).join(" "))
}

fn in_background(agent: &Muster, command: &str, rest: &str) -> BackgroundProcess {
    let arguments = arguments(agent, command, rest);
    BackgroundProcess::start(&Vec::from_iter(arguments.iter().map(String::as_str)))
}

/// Compares the result of [`run`] with an exit code and with parts of the output.
fn matches((code, output): (i32, String), wanted: i32, parts: &[&str]) -> Result<String, String> {
    match code == wanted && parts.iter().all(|part| output.contains(part)) {
        true => Ok(output),
        false => Err(format!("wanted {wanted} and {parts:?}, got {code} and:\n{output}")),
    }
}

/// Runs a command once, and checks its exit code and its output.
#[track_caller]
fn check(agent: &Muster, command: &str, rest: &str, code: i32, parts: &[&str]) -> String {
    match matches(run(agent, command, rest), code, parts) {
        Ok(output) => output,
        Err(why) => panic!("{command} {rest}: {why}"),
    }
}

/// Like [`check`], but repeats the command until it has this result.
#[track_caller]
fn wait_for(agent: &Muster, command: &str, rest: &str, code: i32, parts: &[&str]) -> String {
    eventually(command, || matches(run(agent, command, rest), code, parts))
}
