//! The facts that this process reports to `muster doctor`.

use std::sync::Arc;

use agent::Config;
use gossip::Gossip;
use listener::HttpListen;
use model::MUSTER_VERSION;
use model::diagnosis::{AgentFacts, AgentFactsSource, ExpiringCertificate, LimitUsage};
use rt::Clock;
use tls::{CertificateLifetime, RpcTlsSource};
use tokio::sync::watch;

/// Returns the source of the facts. `listeners` has the lifetimes of the certificates of HTTPS and
/// DNS.
pub(crate) fn source(
    config: &Config,
    gossip: &Arc<Gossip>,
    rpc: RpcTlsSource,
    listeners: watch::Receiver<Vec<CertificateLifetime>>,
    clock: Clock,
) -> AgentFactsSource {
    let (fixed, gossip) = (fixed_facts(config), Arc::downgrade(gossip));
    AgentFactsSource(Arc::new(move || {
        let (mut facts, rpc, now) = (fixed.clone(), tls::current(&rpc), clock.wall());
        facts.now_ms = rt::millis(now);
        facts.gossip_keys = gossip.upgrade().map(|gossip| gossip.key_ids()).unwrap_or_default();
        let tls = rpc.settings();
        let uses_tls =
            tls.verify_outgoing || tls.verify_server_hostname || tls.requests_certificate;
        for (name, value) in [
            ("tls.internal_rpc.verify_incoming", tls.verify_incoming),
            ("tls.internal_rpc.verify_outgoing", uses_tls),
            ("tls.internal_rpc.verify_server_hostname", tls.verify_server_hostname),
        ] {
            facts.settings.insert(name.into(), value.to_string().into());
        }
        let mut lifetimes = rpc.lifetimes();
        lifetimes.extend_from_slice(&listeners.borrow());
        let expiring = lifetimes.iter().filter(|lifetime| lifetime.warning(now).is_some());
        facts.expiring_certificates.extend(expiring.map(|lifetime| ExpiringCertificate {
            place: lifetime.place.strip_prefix("in ").unwrap_or(&lifetime.place).into(),
            begins_ms: rt::millis(lifetime.begins),
            ends_ms: rt::millis(lifetime.ends),
        }));
        facts.limits.extend(open_files());
        facts
    }))
}

/// Returns the facts that only a restart changes.
fn fixed_facts(config: &Config) -> AgentFacts {
    let (acl, gossip) = (&config.acl, &config.gossip_security);
    let primary = &config.federation.primary_datacenter;
    let settings = [
        ("-dev", config.dev.to_string()),
        ("acl.enabled", acl.enabled.to_string()),
        ("acl.default_policy", if acl.default_allow { "allow" } else { "deny" }.to_owned()),
        ("acl.strict_service_permissions", acl.strict_service_permissions.to_string()),
        ("domain", config.domain.clone()),
        ("encrypt_verify_incoming", gossip.verify_incoming.to_string()),
        ("encrypt_verify_outgoing", gossip.verify_outgoing.to_string()),
        (
            "primary_datacenter",
            if primary.is_empty() { &config.datacenter } else { primary }.clone(),
        ),
    ];
    let is_exposed =
        |listen: &HttpListen| matches!(listen, HttpListen::Tcp(at) if !at.ip().is_loopback());
    AgentFacts {
        version: MUSTER_VERSION.into(),
        settings: settings.into_iter().map(|(name, value)| (name.into(), value.into())).collect(),
        has_exposed_http: config.http.iter().any(is_exposed),
        ..AgentFacts::default()
    }
}

/// Compares the open files with the number at which the agent refuses new HTTP connections.
fn open_files() -> Option<LimitUsage> {
    let (used, limit) = rt::os::open_file_usage()?;
    let max = limit / 8 * 5;
    Some(LimitUsage { limit: "open-files".into(), namespace: "".into(), used, max })
}
