//! One application with the behaviour and the times of Nacos's client for Java.
//!
//! After a failure it connects to the next server. A timer then sends its registrations and subscriptions
//! again, one after the other. Lists are not parsed, because that would cost more than the servers spend.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::{Value, json};
use support::grpc::GrpcClient;
use support::nacos::{NacosConnection, NacosStream};
use tokio::net::TcpSocket;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::fleet::SharedState;
use super::requests::{registration_at, service_name, setup, subscription};

/// Pause before a request is repeated. Before a new connection, it grows with each failure.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);
const CONNECT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Time for an answer, and the number of attempts for one request.
const REQUEST_TIME: Duration = Duration::from_secs(3);
const ATTEMPTS: u32 = 3;

/// Time without a request after which the connection is checked.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

pub(super) struct Application {
    number: u64,
    /// The service and the address of each instance. The first address is also that of the connection.
    instances: Vec<(u64, SocketAddr)>,
    subscriptions: Vec<u64>,
    /// The latest list of each service.
    lists: Mutex<BTreeMap<u64, InstanceList>>,
    started: Instant,
}

#[derive(Clone, Copy)]
struct InstanceList {
    /// The server's time, in Unix milliseconds.
    time_ms: u64,
    healthy: u64,
}

/// Closes its socket when it is dropped.
struct ServerConnection<'a> {
    nacos: NacosConnection,
    server: SocketAddr,
    fleet: &'a SharedState,
}

/// Counts an application as served until it is dropped.
struct ServedGuard<'a>(&'a SharedState);

impl Application {
    pub(super) fn new(
        number: u64,
        instances: Vec<(u64, SocketAddr)>,
        subscriptions: Vec<u64>,
    ) -> Self {
        Self { number, instances, subscriptions, lists: Mutex::default(), started: Instant::now() }
    }

    pub(super) async fn run(self, fleet: Arc<SharedState>) {
        let servers = &fleet.plan.servers;
        let mut failures = 0;
        for server in servers.iter().cycle().skip(self.number as usize % servers.len()) {
            let mut breaks = fleet.breaks.subscribe();
            let connecting = timeout(REQUEST_TIME, self.connect(*server, &fleet));
            let Ok(Ok((connection, stream))) = connecting.await else {
                failures += 1;
                let rounds = failures / servers.len() as u32;
                sleep(CONNECT_PAUSE_MAX.min(RETRY_PAUSE * (rounds + 1))).await;
                continue;
            };

            failures = 0;
            fleet.seen().events.connections += 1;
            tokio::select! {
                biased;
                _ = breaks.changed() => {}
                () = self.read_pushes(stream, &connection) => {}
                _ = self.keep_registered(&connection) => {}
            }
        }
    }

    async fn connect<'a>(
        &self,
        server: SocketAddr,
        fleet: &'a SharedState,
    ) -> Result<(ServerConnection<'a>, NacosStream), String> {
        let connecting = async {
            let socket = TcpSocket::new_v4()?;
            socket.bind((self.instances[0].1.ip(), 0).into())?;
            let stream = socket.connect(server).await?;
            stream.set_nodelay(true).map(|()| stream)
        };
        let stream = connecting.await.map_err(|cause| cause.to_string())?;
        let client = GrpcClient::over(stream).await?.with("grpc-accept-encoding", "gzip");
        let nacos = NacosConnection { client, headers: Default::default() };
        let connection = ServerConnection { nacos, server, fleet };

        connection.nacos.ok("ServerCheckRequest", &json!({})).await?;
        let stream = connection.nacos.set_up(&setup()).await?;
        Ok((connection, stream))
    }

    /// Returns when the stream ends.
    async fn read_pushes(&self, mut stream: NacosStream, connection: &ServerConnection<'_>) {
        while let Ok(push) = stream.next_text().await {
            self.on_list(&push, connection);
        }
    }

    /// Returns when the server no longer answers.
    async fn keep_registered(&self, connection: &ServerConnection<'_>) -> Result<!, String> {
        let fleet = connection.fleet;
        sleep_until(self.next_redo(fleet)).await;

        for (service, address) in &self.instances {
            let request = registration_at(*service, *address, 1);
            let sent = Instant::now();
            self.send_until_confirmed(connection, "InstanceRequest", &request).await?;
            fleet.seen().events.latencies.push(sent.elapsed());
        }
        for service in &self.subscriptions {
            let request = subscription(*service);
            let list =
                self.send_until_confirmed(connection, "SubscribeServiceRequest", &request).await?;
            self.on_list(&list, connection);
        }

        let _served = ServedGuard::new(fleet);
        loop {
            sleep(KEEP_ALIVE).await;
            connection.check_health().await?;
        }
    }

    /// Returns the response. Fails if the connection must be given up.
    async fn send_until_confirmed(
        &self,
        connection: &ServerConnection<'_>,
        kind: &str,
        request: &Value,
    ) -> Result<String, String> {
        loop {
            if let Ok(response) = connection.send(kind, request).await {
                return Ok(response);
            }
            connection.check_health().await?;
            sleep_until(self.next_redo(connection.fleet)).await;
        }
    }

    /// Returns when the timer fires next. The timers of the applications are spread evenly.
    fn next_redo(&self, fleet: &SharedState) -> Instant {
        let interval = fleet.plan.redo_interval;
        let first =
            self.started + interval.mul_f64(self.number as f64 / fleet.plan.connections as f64);
        let waited_ms = first.elapsed().as_millis() as u64;
        let due_ms = waited_ms.next_multiple_of((interval.as_millis() as u64).max(1));
        first + Duration::from_millis(due_ms)
    }

    /// Takes the list of a message, unless a push with a later one has overtaken it.
    fn on_list(&self, message: &str, connection: &ServerConnection<'_>) {
        let ServerConnection { server, fleet, .. } = connection;
        let Some((service, list)) = InstanceList::find(message) else { return };
        let mut lists = self.lists.lock().unwrap_or_else(PoisonError::into_inner);
        if lists.get(&service).is_some_and(|old| old.time_ms > list.time_ms) {
            return;
        }
        let old = lists.insert(service, list);

        let is_short = |list: InstanceList| list.healthy < fleet.plan.service_size;
        let mut seen = fleet.seen();
        seen.short_lists += u64::from(is_short(list));
        seen.short_lists -= u64::from(old.is_some_and(is_short));

        let smallest = &mut seen.events.smallest_list;
        *smallest = Some(smallest.map_or(list.healthy, |smallest| smallest.min(list.healthy)));

        if is_short(list) && seen.events.first_short_list.is_none() {
            let addresses = fleet.plan.addresses(service);
            let absent =
                Vec::from_iter(addresses.filter(|it| !message.contains(&format!("\"{it}\""))));
            seen.events.first_short_list = Some(format!(
                "at {} ms of Unix time, {server} sent {} healthy instances of {} to application {}; \
                 absent: {absent:?}",
                list.time_ms,
                list.healthy,
                service_name(service),
                self.number
            ));
        }
    }
}

impl InstanceList {
    /// Returns the number of the service whose list is in a message, and that list.
    fn find(message: &str) -> Option<(u64, Self)> {
        let number = |text: &str| text.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok();
        let (_, record) = message.split_once(r#""serviceInfo""#)?;

        let service = number(record.split_once("web-")?.1)?;
        let time_ms = number(record.rsplit_once(r#""lastRefTime":"#)?.1)?;
        let healthy = record.matches(r#""healthy":true"#).count() as u64;
        Some((service, Self { time_ms, healthy }))
    }
}

impl ServerConnection<'_> {
    /// Sends a request up to [`ATTEMPTS`] times, and returns the response that reports success.
    async fn send(&self, kind: &str, request: &Value) -> Result<String, String> {
        let mut failure = String::new();
        for _ in 0..ATTEMPTS {
            failure = match timeout(REQUEST_TIME, self.nacos.call_text(kind, request)).await {
                Ok(Ok(response)) if response.contains(r#""resultCode":200"#) => {
                    return Ok(response);
                }
                Ok(Ok(refusal) | Err(refusal)) => format!("{kind}: {refusal}"),
                Err(_) => format!("{kind}: no answer in time"),
            };
            self.note_failure(&failure);
            sleep(RETRY_PAUSE).await;
        }
        Err(failure)
    }

    async fn check_health(&self) -> Result<(), String> {
        self.send("HealthCheckRequest", &json!({})).await.map(drop)
    }

    fn note_failure(&self, failure: &str) {
        let events = &mut self.fleet.seen().events;
        events.failures += 1;
        events.last_failure = Some(failure.to_owned());
    }
}

impl Drop for ServerConnection<'_> {
    fn drop(&mut self) {
        self.nacos.client.disconnect();
    }
}

impl<'a> ServedGuard<'a> {
    fn new(fleet: &'a SharedState) -> Self {
        fleet.seen().served += 1;
        Self(fleet)
    }
}

impl Drop for ServedGuard<'_> {
    fn drop(&mut self) {
        self.0.seen().served -= 1;
    }
}
