//! DNS server: resolves names of services and nodes with the same answers as Consul's port 8600.
//!
//! The core does no I/O: `message` parses a query, `answer` finds its records, and `message` encodes
//! them.
//!
//! If the core needs catalog rows that have not been read yet, they are read through the
//! [`View`], and the core builds the response again from the start. Records of host names
//! outside our domains are requested from the recursors in the same way.
//!
//! These modules surround the core:
//!
//! - `cache` stores responses until their rows change, so that a repeated query reads no rows.
//! - `responder` answers packets from the cache or the view.
//! - `recursor` asks other servers about names outside our domains.
//! - `transport` has the sockets.

mod answer;
mod cache;
#[cfg(any(test, fuzzing))]
mod fake;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod inputs;
mod message;
mod recursor;
mod responder;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

use std::sync::Arc;

use cluster::traffic::Traffic;
use cluster::view::View;
use model::Name;
use model::acl::AgentTokens;
use model::catalog::protection::HealthyThreshold;
use rt::{Clock, Rng, Tasks};
use tokio::sync::watch;

use self::transport::{encrypted, tcp, udp};
use crate::config::DnsSettings;
use crate::file_shares::OpenFileLimits;

use self::message::query::Rcode;
use self::message::record::DnsResponse;
use cache::ResponseCache;
use recursor::Recursors;
use responder::DnsResponder;
use settings::AnswerSettings;

pub(crate) use self::answer::lookup::{DnsLookup, LookupScope, parse as parse_lookup};
pub use self::message::query::DnsTransport;
pub(crate) use self::message::query::kind::SRV;
pub use self::transport::direct::DirectDns;
pub use self::transport::encrypted::EncryptedProtocol;
pub use self::transport::listen::{BindError, DnsSockets};
pub use settings::{BadDomain, DnsZone};

/// Everything the DNS server reads to answer queries.
pub struct DnsDependencies {
    /// Domains and datacenter to answer for.
    pub zone: DnsZone,
    /// Settings that a reload can replace. Each query uses the same version from beginning to end.
    pub settings: watch::Receiver<Arc<DnsSettings>>,
    /// Protection threshold for services without a threshold of their own. A reload can replace it.
    pub protection_threshold: watch::Receiver<HealthyThreshold>,
    /// Tokens of the agent. It answers DNS queries with these, because the queries contain no
    /// tokens.
    pub tokens: watch::Receiver<AgentTokens>,
    /// Access to the catalog.
    pub view: Arc<View>,
    /// Traffic rules of services.
    pub traffic: Arc<Traffic>,
    /// Wall clock for the serial numbers of SOA records.
    pub clock: Clock,
    /// Random numbers for the order of instances in answers.
    pub rng: Rng,
}

/// Errors that prevent the DNS server from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A configured domain is invalid.
    #[error(transparent)]
    Domain(#[from] BadDomain),
    /// The thread for DNS over TLS cannot be started.
    #[error("cannot start the thread for DNS over TLS: {0}")]
    Thread(std::io::Error),
}

/// Starts to answer queries on these sockets, until `tasks` are stopped.
pub fn start(
    listeners: DnsSockets,
    sources: DnsDependencies,
    tasks: &Tasks,
) -> Result<DirectDns, StartError> {
    let DnsDependencies {
        zone,
        mut settings,
        mut protection_threshold,
        mut tokens,
        view,
        traffic,
        clock,
        rng,
    } = sources;
    let (own, source) = (listeners.addresses().to_vec(), settings.clone());
    let convert = move |dns: &DnsSettings, tokens: &AgentTokens, threshold| {
        let mut dns = dns.clone();
        recursor::remove_own(&mut dns.recursors, &own);
        let mut settings = AnswerSettings::new(&zone, &dns)?;
        settings.token = Name::clone(&tokens.for_dns().0);
        settings.protection_threshold = threshold;
        Ok::<_, BadDomain>(settings)
    };
    let first = convert(
        &settings.borrow_and_update().clone(),
        &tokens.borrow_and_update().clone(),
        *protection_threshold.borrow_and_update(),
    )?;
    let made = watch::Sender::new(Arc::new(first));
    let followed = made.subscribe();
    tasks.spawn_until_stop("dns-settings", async move {
        loop {
            tokio::select! {
                biased;
                changed = settings.changed() => if changed.is_err() { break },
                Ok(()) = tokens.changed() => {}
                Ok(()) = protection_threshold.changed() => {}
            }
            let dns = settings.borrow_and_update().clone();
            let tokens = tokens.borrow_and_update().clone();
            let threshold = *protection_threshold.borrow_and_update();
            // The conversion succeeds, because the domains were valid at startup and have not
            // changed since.
            if let Ok(next) = convert(&dns, &tokens, threshold) {
                made.send_replace(Arc::new(next));
            }
        }
        // No more settings will arrive. Keep `made` alive, so that its receivers can still read the
        // last settings.
        made.closed().await;
    });
    let cache = Arc::new(ResponseCache::new());
    tasks.spawn_until_stop("dns-cache", Arc::clone(&cache).sweep());
    let files = OpenFileLimits::of_process();
    let recursors = Recursors::new(rng.clone(), files.recursors);
    let responder = || {
        let rng = Rng::from_seed(rng.u64());
        let (view, cache) = (Arc::clone(&view), Arc::clone(&cache));
        let recursors = Arc::clone(&recursors);
        let catalog = (view, Arc::clone(&traffic));
        DnsResponder::new(catalog, followed.clone(), clock.clone(), rng, cache, recursors)
    };
    let (udp, tcp, encrypted) = listeners.into_parts();
    encrypted::start(encrypted, source, responder(), tasks).map_err(StartError::Thread)?;
    let in_flight = udp::in_flight();
    for socket in udp {
        let server = udp::UdpServer {
            socket: Arc::new(socket),
            responder: responder(),
            in_flight: Arc::clone(&in_flight),
            tasks: tasks.clone(),
        };
        tasks.spawn_until_stop("dns-udp", udp::serve(server));
    }
    let connections = tcp::connection_limit(files.dns);
    for listener in tcp {
        let serving = tcp::serve(listener, responder(), connections.clone(), tasks.clone());
        tasks.spawn_until_stop("dns-tcp", serving);
    }
    Ok(DirectDns(responder()))
}

/// Returns SERVFAIL, the answer to all queries for which the catalog cannot be read.
fn failure() -> DnsResponse {
    DnsResponse { rcode: Rcode::ServFail, ..DnsResponse::empty() }
}
