//! The clients that only watch an avalanche: one of DNS at each server, and the holder of a lock.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::SERVICE_SIZE;
use super::evidence::EvidenceCollector;
use crate::clients::client::asked;
use crate::clients::http::Http;
use crate::clients::nacos::{FleetPlan, service_name};
use crate::load::until_ready;
use crate::measurements::appconfig::connect;
use crate::measurements::dns;
use crate::programs::cluster::Cluster;
use crate::protocols::zookeeper::text;

/// The TTL of the lock's session, which is that of `muster lock`. A renewal may take half of it.
const LOCK_TTL: Duration = Duration::from_secs(15);
const RENEWAL_PAUSE: Duration = Duration::from_millis(250);

/// Pause between two queries of a DNS client, and the time for an answer.
const QUERY_PAUSE: Duration = Duration::from_millis(20);
const QUERY_TIME: Duration = Duration::from_secs(5);

/// The response codes of DNS that say how many instances there are (RFC 1035 §4.1.1).
const NO_ERROR: u8 = 0;
const NAME_ERROR: u8 = 3;

pub(super) struct Observers {
    shared: Arc<SharedState>,
    tasks: JoinSet<()>,
}

#[derive(Default)]
struct SharedState(Mutex<ObserverState>);

#[derive(Default)]
struct ObserverState {
    /// The servers at which renewals must succeed. Empty while there may be no leader.
    led_servers: Vec<SocketAddr>,
    seen: Observations,
}

/// What the observers have seen in some time.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// The lowest number of addresses in an answer of DNS.
    pub(super) smallest_list: Option<u64>,
    /// Describes the first answer of DNS that lacked an instance.
    pub(super) first_short_list: Option<String>,
    pub(super) slowest_renewal: Duration,
    /// The error of the first renewal that has failed while there was a leader.
    pub(super) failed_renewal: Option<String>,
}

impl Observers {
    /// Acquires the lock, and begins to renew it.
    pub(super) async fn start(cluster: &Cluster) -> Result<Self, String> {
        let mut http = connect(&cluster.target().await?).await?;
        // Without checks, the session outlives the server at which it was created.
        let terms =
            json!({"TTL": format!("{}s", LOCK_TTL.as_secs()), "NodeChecks": []}).to_string();
        let create = async || asked(&mut http, "PUT", "/v1/session/create", terms.as_bytes()).await;
        let created: Value = serde_json::from_slice(&until_ready(create).await?).map_err(text)?;
        let session = created["ID"].as_str().ok_or("the session has no id")?.to_owned();
        asked(&mut http, "PUT", &format!("/v1/kv/lock?acquire={session}"), b"").await?;

        let mut observers = Self { shared: Arc::default(), tasks: JoinSet::new() };
        observers.tasks.spawn(Arc::clone(&observers.shared).keep_renewing(session));
        Ok(observers)
    }

    /// Lets each server be asked for one service after the other, from now on.
    pub(super) fn follow_dns(&mut self, cluster: &Cluster, plan: &FleetPlan) {
        let evidence = Arc::new(EvidenceCollector::new(cluster, plan.clone()));
        for n in cluster.running() {
            let server = (n, cluster.dns_address(n));
            let shared = Arc::clone(&self.shared);
            self.tasks.spawn(shared.keep_resolving(server, plan.services(), Arc::clone(&evidence)));
        }
    }

    /// Sets the servers that have a leader.
    pub(super) fn expect_renewals(&self, led_servers: Vec<SocketAddr>) {
        self.shared.state().led_servers = led_servers;
    }

    /// Returns what was seen since the last call.
    pub(super) fn take(&self) -> Observations {
        std::mem::take(&mut self.shared.state().seen)
    }
}

impl SharedState {
    fn state(&self) -> MutexGuard<'_, ObserverState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Renews the session at each server in turn.
    async fn keep_renewing(self: Arc<Self>, session: String) {
        let path = format!("/v1/session/renew/{session}");
        for turn in 0..=usize::MAX {
            sleep(RENEWAL_PAUSE).await;
            let servers = self.state().led_servers.clone();
            let Some(server) = servers.iter().cycle().nth(turn) else { continue };

            let sent = Instant::now();
            let renewing = async {
                let mut http = Http::connect(*server).await.map_err(text)?;
                asked(&mut http, "PUT", &path, b"").await
            };
            let result = timeout(LOCK_TTL / 2, renewing).await.map_err(text).flatten();

            let ObserverState { led_servers, seen } = &mut *self.state();
            if *led_servers == servers {
                seen.slowest_renewal = seen.slowest_renewal.max(sent.elapsed());
                seen.failed_renewal = seen.failed_renewal.take().or(result.err());
            }
        }
    }

    /// Records the number of addresses in an answer. Returns whether it is the first that lacks any.
    fn on_dns_answer(&self, count: u64) -> bool {
        let smallest = &mut self.state().seen.smallest_list;
        let before = smallest.unwrap_or(u64::MAX);
        *smallest = Some(before.min(count));
        count < SERVICE_SIZE && before >= SERVICE_SIZE
    }

    async fn keep_resolving(
        self: Arc<Self>,
        (n, server): (usize, SocketAddr),
        services: u64,
        evidence: Arc<EvidenceCollector>,
    ) {
        let mut socket = None;
        for service in (0..services).cycle() {
            sleep(QUERY_PAUSE).await;
            let resolving = count_addresses(&mut socket, server, service);
            match timeout(QUERY_TIME, resolving).await {
                Ok(Ok(Some((count, response)))) => {
                    if self.on_dns_answer(count) {
                        let explained = evidence.explain(n, service, &response).await;
                        self.state().seen.first_short_list = Some(explained);
                    }
                }
                // After an error, a resolver asks another server.
                Ok(Ok(None)) => {}
                Ok(Err(_)) | Err(_) => socket = None,
            }
        }
    }
}

/// Returns the number of a service's addresses with the response, or `None` if the server answers with an error.
async fn count_addresses(
    socket: &mut Option<TcpStream>,
    server: SocketAddr,
    service: u64,
) -> io::Result<Option<(u64, Vec<u8>)>> {
    let socket = match socket {
        Some(socket) => socket,
        None => socket.insert(TcpStream::connect(server).await?),
    };
    let response = dns::addresses_over_tcp(socket, &service_name(service)).await?;

    let [_, _, _, flags, _, _, high, low, ..] = response[..] else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let is_answer = matches!(flags & 0x0f, NO_ERROR | NAME_ERROR);
    Ok(is_answer.then(|| (u16::from_be_bytes([high, low]).into(), response)))
}
