//! Finds out whether the RPC port lets any machine get around the ACLs. Such a machine could become a
//! server, and would get all tokens.

use std::net::IpAddr;
use std::sync::Arc;

use crate::config::Config;
use crate::problems;

/// Whether ACLs deny by default, but other machines can use the RPC port without any proof, and the
/// operator has not accepted that.
pub(crate) fn bypasses_acls(config: &Config) -> bool {
    let denies = config.acl.enabled && !config.acl.default_allow;
    let is_local = config.rpc_bind.ip().to_canonical().is_loopback();
    let is_protected = config.peer_policy.requires_key() || config.tls.borrow().rejects_plain();

    denies && !is_local && !is_protected && !config.peer_policy.trusts_a_network()
}

/// Says why this server creates no cluster, with both settings that allow it.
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
        let error = || format!("any machine that reaches {} gets all tokens", config.rpc_advertise);
        problem.set(bypasses_acls(&config).then(error));

        if tls.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}
