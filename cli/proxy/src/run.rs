//! Starts the proxy, and keeps its listeners equal to its settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use listener::{AcceptedConnection, Listener};
use rt::{ConnectionLimit, Rng};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::DropGuard;

use crate::address::{Address, plain_stream};
use crate::api::{AgentApi, AgentRequest, AnswerHandler, ProxyContext, json};
use crate::identity::CertificateFollower;
use crate::inbound::InboundServer;
use crate::outbound::Upstream;
use crate::registration::OwnRegistration;
use crate::settings::ProxySettings;

/// Time that open connections get to end when the proxy stops.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// Pause before the next attempt to bind a listener.
const BIND_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a failed accept. The usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Number of file descriptors that are reserved for listeners and for requests to the agent.
const RESERVED_FILES: usize = 256;

/// Where a proxy gets its settings.
#[derive(Debug, Clone)]
pub enum SettingsSource {
    /// Settings that never change, and the service under which the proxy registers itself.
    Fixed(Box<ProxySettings>, Option<OwnRegistration>),
    /// The definition with this id on the agent. The proxy follows its changes.
    Definition(String),
}

/// Runs a proxy until `stop` is ready. Fails if the first settings cannot be read or used.
pub async fn run(
    agent: Arc<dyn AgentApi>,
    source: SettingsSource,
    rng: Rng,
    stop: impl Future<Output = ()>,
) -> Result<(), String> {
    let context = ProxyContext::new(agent, rng);
    let mut registered = None;
    let result = tokio::select! {
        () = stop => Ok(()),
        result = Box::pin(serve(&context, source, &mut registered)) => result,
    };
    if let Some(registration) = registered {
        registration.deregister(&context).await;
    }
    context.tasks.stop_and_wait(DRAIN_MAX).await;
    result
}

async fn serve(
    context: &Arc<ProxyContext>,
    source: SettingsSource,
    registered: &mut Option<OwnRegistration>,
) -> Result<(), String> {
    let (first, registration, read) = match source {
        SettingsSource::Fixed(settings, registration) => (*settings, registration, None),
        SettingsSource::Definition(id) => {
            let read = AgentRequest::get("/v1/agent/service", &id);
            let failed = |why: String| format!("cannot read the definition of {id}: {why}");
            let answer = context.send(read.clone()).await.map_err(|error| failed(error.text))?;
            (ProxySettings::of_definition(&json(&answer)?)?, None, Some(read))
        }
    };
    let mut listeners = Listeners::new(context, &first.service);
    listeners.apply(&first).await?;
    if let Some(registration) = registration {
        let registration = registered.insert(registration).clone();
        registration.register(context).await?;
        // This never ends. Dropping it before the proxy deregisters prevents a new registration.
        registration.keep(Arc::clone(context)).await;
    }
    let (sender, mut settings) = watch::channel(first);
    let Some(read) = read else { return std::future::pending().await };
    let handler: AnswerHandler = Box::new(move |result| {
        if let Ok(answer) = result {
            sender.send_replace(ProxySettings::of_definition(&json(answer)?)?);
        }
        Ok(())
    });
    let _following = context.follow(read, handler);
    let mut failure = None;
    loop {
        match failure {
            None => drop(settings.changed().await),
            Some(_) => drop(timeout(BIND_PAUSE, settings.changed()).await),
        }
        let wanted = settings.borrow_and_update().clone();
        let result = tokio::select! {
            result = listeners.apply(&wanted) => result,
            // Waiting for a certificate must not hold up newer settings.
            _ = settings.changed() => {
                settings.mark_changed();
                continue;
            }
        };
        if let Err(error) = &result
            && failure.as_ref() != Some(error)
        {
            tracing::error!(error, "cannot apply all settings; retrying");
        }
        failure = result.err();
    }
}

/// Serves the connections of one listener.
#[derive(Clone)]
enum ConnectionHandler {
    Inbound(Arc<InboundServer>),
    Upstream(Arc<Upstream>),
}

/// A listener whose handler can be replaced without closing its socket.
struct RunningListener {
    handler: watch::Sender<ConnectionHandler>,
    _accepting: DropGuard,
}

/// The listeners of the proxy.
struct Listeners {
    context: Arc<ProxyContext>,
    identity: Arc<CertificateFollower>,
    running: BTreeMap<Address, RunningListener>,
    /// Separate limits, so that other services cannot prevent the calls of this one.
    inbound_limit: ConnectionLimit,
    outbound_limit: ConnectionLimit,
}

impl Listeners {
    fn new(context: &Arc<ProxyContext>, service: &str) -> Self {
        // Each connection needs two file descriptors.
        let most = (rt::raise_open_files().saturating_sub(RESERVED_FILES) / 4).max(16);
        Self {
            context: Arc::clone(context),
            identity: CertificateFollower::start(context, service),
            running: BTreeMap::new(),
            inbound_limit: ConnectionLimit::new(most, most),
            outbound_limit: ConnectionLimit::new(most, most),
        }
    }

    /// Changes the listeners, once the proxy can serve their connections. Those with unchanged
    /// settings keep their handlers, and open connections are never affected. If an address cannot
    /// be bound, the others still are.
    async fn apply(&mut self, settings: &ProxySettings) -> Result<(), String> {
        let is_same_service = self.identity.service == settings.service;
        let identity = match is_same_service {
            true => Arc::clone(&self.identity),
            false => CertificateFollower::start(&self.context, &settings.service),
        };
        let kept = |address: &Address| {
            let running = self.running.get(address).filter(|_| is_same_service)?;
            Some(running.handler.borrow().clone())
        };
        let mut wanted = BTreeMap::new();
        for upstream in &settings.upstreams {
            let handler = match kept(&upstream.listen) {
                Some(ConnectionHandler::Upstream(old)) if old.settings == *upstream => old,
                _ => Arc::new(Upstream::start(&self.context, &identity, upstream.clone())),
            };
            if wanted.insert(&upstream.listen, ConnectionHandler::Upstream(handler)).is_some() {
                return Err(format!("two upstreams listen on {}", upstream.listen));
            }
        }
        if let Some(inbound) = &settings.inbound {
            let handler = match kept(&inbound.listen) {
                Some(ConnectionHandler::Inbound(old)) if old.settings == *inbound => old,
                _ => {
                    Arc::new(InboundServer::start(&self.context, &identity, inbound.clone()).await)
                }
            };
            if wanted.insert(&inbound.listen, ConnectionHandler::Inbound(handler)).is_some() {
                return Err(format!("the proxy and an upstream both listen on {}", inbound.listen));
            }
        }
        identity.ready().await;
        self.identity = identity;
        self.running.retain(|address, _| wanted.contains_key(address));
        let mut result = Ok(());
        for (address, handler) in wanted {
            match self.running.get(address) {
                Some(running) => drop(running.handler.send_replace(handler)),
                None => result = self.listen(address, handler).await.and(result),
            }
        }
        result
    }

    async fn listen(
        &mut self,
        address: &Address,
        handler: ConnectionHandler,
    ) -> Result<(), String> {
        let listener = address.bind().await;
        let listener = listener.map_err(|error| format!("cannot listen on {address}: {error}"))?;
        match &handler {
            ConnectionHandler::Inbound(inbound) => {
                tracing::info!(%address, service = %inbound.settings.service,
                    "listening for other services");
            }
            ConnectionHandler::Upstream(upstream) => {
                tracing::info!(%address, upstream = upstream.settings.name.as_str(),
                    "listening for connections to an upstream");
            }
        }
        let (handler, current) = watch::channel(handler);
        let limits = [self.inbound_limit.clone(), self.outbound_limit.clone()];
        let accepting = accept(Arc::clone(&self.context), listener, current, limits);
        let accepting = self.context.spawn("proxy.accept", Box::pin(accepting));
        self.running.insert(address.clone(), RunningListener { handler, _accepting: accepting });
        Ok(())
    }
}

/// Starts a task for each connection. These tasks continue when the listener is closed.
async fn accept(
    context: Arc<ProxyContext>,
    listener: Listener,
    current: watch::Receiver<ConnectionHandler>,
    [inbound_limit, outbound_limit]: [ConnectionLimit; 2],
) {
    loop {
        let accepted = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection; retrying");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        if let AcceptedConnection::Tcp(socket, _) = &accepted {
            let _ = socket.set_nodelay(true);
        }
        let handler = current.borrow().clone();
        let (limit, most) = match &handler {
            ConnectionHandler::Inbound(inbound) => {
                (&inbound_limit, inbound.settings.connections_max)
            }
            ConnectionHandler::Upstream(_) => (&outbound_limit, usize::MAX),
        };
        let open = limit.open();
        let Some(permit) = limit.admit_local().ok().filter(|_| open < most) else {
            if context.may_warn() {
                tracing::warn!(open, "connection refused: too many connections are open");
            }
            continue;
        };
        context.tasks.spawn("proxy.connection", async move {
            match (handler, accepted) {
                (ConnectionHandler::Upstream(upstream), accepted) => {
                    upstream.serve(plain_stream(accepted)).await;
                }
                (ConnectionHandler::Inbound(inbound), AcceptedConnection::Tcp(socket, client)) => {
                    inbound.serve(socket, client).await;
                }
                (ConnectionHandler::Inbound(_), AcceptedConnection::Unix(_)) => {}
            }
            drop(permit);
        });
    }
}
