//! Finds out whether the RPC port lets any machine get around the ACLs. Such a machine could become a
//! server, and would get all tokens. A server that starts a cluster alone closes the port instead.

use std::net::IpAddr;
use std::sync::Arc;

use model::gossip::members::{Member, Membership};
use net::OwnMachineRule;

use crate::config::{BootstrapMode, Config};
use crate::problems;

/// An empty file in the data directory. It tells a cluster that was created with a closed port from an
/// older one, whose agents on other machines must keep working.
const CLOSED_FILE: &str = "rpc-own-machine";

/// Whether ACLs deny by default, but other machines can use the RPC port without any proof, and the
/// operator has not accepted that.
pub(crate) fn bypasses_acls(config: &Config) -> bool {
    lacks_protection(config) && !config.peer_policy.is_limited_to_own_machine()
}

/// Like [`bypasses_acls`], for the settings alone.
fn lacks_protection(config: &Config) -> bool {
    let denies = config.acl.enabled && !config.acl.default_allow;
    let is_local = config.rpc_bind.ip().to_canonical().is_loopback();
    let is_protected = config.peer_policy.requires_key() || config.tls.borrow().rejects_plain();

    denies && !is_local && !is_protected && !config.peer_policy.trusts_a_network()
}

/// Limits RPC to this machine, if the server creates or has created a cluster alone without protection.
/// Must precede its first connection. Blocks the thread.
pub(crate) fn close_if_alone(config: &Config, is_new: bool, gossip: &Arc<dyn Membership>) {
    let file = config.data_dir.as_ref().map(|dir| dir.join(CLOSED_FILE));
    if config.peer_policy.has_key() || config.peer_policy.trusts_a_network() {
        // If the file stays, the port only closes again when these settings are removed.
        _ = file.map(std::fs::remove_file);
        return;
    }

    let was_closed = file.as_ref().is_some_and(|file| file.try_exists().unwrap_or(true));
    let begins_alone = is_new && config.bootstrap == BootstrapMode::Alone;
    if !lacks_protection(config) || !(was_closed || begins_alone) {
        return;
    }
    if let Some(file) = file.filter(|_| !was_closed)
        && let Err(error) = rt::disk::replace(&file, b"")
    {
        return tracing::error!(path = %file.display(), %error,
            "cannot record that the RPC port is closed; restart this server to try again");
    }

    let reason = explanation(config);
    tracing::warn!("the RPC port admits only this machine: {reason}");
    let gossip = Arc::downgrade(gossip);
    config.peer_policy.limit_to_own_machine(OwnMachineRule {
        addresses: vec![config.rpc_bind.ip(), config.rpc_advertise.ip()],
        on_refusal: Box::new(move |address| {
            report_refusal(gossip.upgrade().as_deref(), address, &reason);
            format!("the server admits only its own machine: {reason}")
        }),
    });
}

/// Names a refused agent for `muster doctor`, and in the log unless it was refused a moment ago.
fn report_refusal(gossip: Option<&dyn Membership>, address: IpAddr, reason: &str) {
    let members = gossip.map(Membership::members).unwrap_or_default();
    let is_there = |member: &&Arc<Member>| member.address.ip().to_canonical() == address;
    let names: Vec<&str> = members.alive().filter(is_there).map(|member| &*member.name).collect();
    let agent = if names.is_empty() { "an unknown agent".to_owned() } else { names.join(", ") };

    if problems::OTHER_MACHINE.fail(address, format_args!("refused {agent}")) {
        tracing::warn!(%agent, %address, "refused an agent on another machine: {reason}");
    }
}

/// Says why the port must not be open, with both remedies.
pub(crate) fn explanation(config: &Config) -> String {
    let network = match config.rpc_advertise.ip() {
        IpAddr::V4(address) => {
            let [a, b, c, _] = address.octets();
            format!("{a}.{b}.{c}.0/24")
        }
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            format!("{a:x}:{b:x}:{c:x}:{d:x}::/64")
        }
    };
    format!(
        "ACLs protect nothing while any machine can use the port {}. Give all agents the setting \
         encrypt = \"KEY\", with one key from `muster keygen`. Or accept the open port, and give \
         the servers the setting trusted_networks = [\"{network}\"]",
        config.rpc_bind.port()
    )
}

/// Reports an open port to `muster doctor`. A reload can close it with certificates.
pub(crate) async fn report(config: Arc<Config>) {
    let mut problem = problems::OPEN_PORT.handle();
    let mut tls = config.tls.clone();
    loop {
        if !lacks_protection(&config) {
            config.peer_policy.admit_other_machines();
        }

        let error = || format!("any machine that reaches {} gets all tokens", config.rpc_advertise);
        problem.set(bypasses_acls(&config).then(error));

        if tls.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}
