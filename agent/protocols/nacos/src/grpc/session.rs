//! The state of a connection: its instances, subscriptions and followed files.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use adapter::grpc::EncodedMessage;
use adapter::{AdapterContext, Sender};
use bytes::Bytes;
use cluster::leases::{ChangeTarget, ConnectionEnd, OpenConnection};
use futures_util::StreamExt as _;
use futures_util::stream::{self, AbortHandle, Abortable, BoxStream, SelectAll};
use model::Name;
use model::appconfig::AppClient;
use model::instance::{InstanceLeaseV1, InstanceRegistrationV1, NewInstanceV1};
use model::text::case::fold;
use rt::MemoryGauge;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::Instant;

use super::payload::{DETECTION_RESPONSE, GrpcMessage, GrpcRequest, detection_request, push};
use crate::config::listeners::{FileListeners, ListenedFile};
use crate::config::{ConfigService, TAG_LABEL};
use crate::error::{NacosError, NacosResult};
use crate::fields::pairs_of;
use crate::fuzzy::NamePattern;
use crate::naming::feed::{ClientLabels, FeedReceiver, ServiceSnapshot};
use crate::naming::hosts::{RecordStyle, ServiceQuery};
use crate::naming::lease_scope;

/// Time for which instances stay after their agent has gone. The client for Python registers at
/// another agent only after up to 30 s.
const LEASE_TTL: Duration = Duration::from_secs(45);

/// A client that has been quiet for longer is sent away only after its next message. If its machine has
/// died, its instances would otherwise stay for another [`LEASE_TTL`].
const QUIET_MAX: Duration = Duration::from_secs(8);

/// Maximum number of subscriptions of a connection. A wait for a lock counts as one.
const SUBSCRIPTIONS_MAX: usize = 10_000;

/// Maximum number of fuzzy watches of a connection.
const PATTERNS_MAX: usize = 64;

/// Maximum number of namespaces in which a connection registers instances.
const NAMESPACES_MAX: usize = 64;

/// Maximum number of labels of a client. Further ones are ignored.
const LABELS_MAX: usize = 64;

/// Maximum size of a label with its value, in bytes. Larger ones are ignored.
const LABEL_BYTES_MAX: usize = 512;

/// Measured memory of a session with its lease, and of each subscription, in bytes.
const SESSION_BYTES: usize = 5 << 10;
const SUBSCRIPTION_BYTES: usize = 500;

/// The namespace, the name of the lock, and the owner that waits for it.
pub(super) type LockWaiter = [Name; 3];

/// A connection whose client has introduced itself.
pub(super) struct GrpcSession {
    context: Arc<AdapterContext>,
    /// The client as grey rules see it.
    identity: AppClient,
    /// Its labels, for traffic rules.
    pub(super) labels: ClientLabels,
    /// The first lease of its instances in each namespace.
    lease_id: u64,
    /// Lets the connection make one change at a time.
    pub(super) turn: Semaphore,
    /// Whether the connection ends so that the client looks for a server with a leader.
    is_sent_away: Arc<AtomicBool>,
    last_heard: watch::Sender<Instant>,
    state: Mutex<SessionState>,
}

struct SessionState {
    /// Wakes the stream of pushes when there is something new to wait for.
    waker: Option<Waker>,
    /// Each yields pushes, or `None` if the session must end.
    sources: SelectAll<Abortable<BoxStream<'static, Option<EncodedMessage>>>>,
    /// By namespace and query.
    subscriptions: BTreeMap<(Name, ServiceQuery), AbortHandle>,
    /// By namespace and id. They are boxed, because a map reserves room for many more.
    leases: BTreeMap<(Name, u64), Box<SessionLease>>,
    /// `None` once the session has ended.
    connection: Option<Arc<OpenConnection>>,
    files: FileListeners,
    /// The fuzzy watches. Each yields what `sources` do.
    patterns: BTreeMap<NamePattern, BoxStream<'static, Option<EncodedMessage>>>,
    /// Dropping a sender ends the source of that wait.
    lock_waits: BTreeMap<LockWaiter, oneshot::Sender<()>>,
    memory: MemoryGauge,
}

/// The instances of a session in one namespace. A lease has one registration for all spellings of a
/// service, so a second spelling gets a second lease.
struct SessionLease {
    sender: Sender,
    /// The services that have instances, by their names in lower case. The registrar knows the instances.
    services: BTreeMap<Name, Name>,
    /// Stops the renewals.
    renewals: Option<AbortHandle>,
}

/// The latest registration of a session in one service.
pub(super) struct HeldRegistration {
    service: Name,
    lease_id: u64,
    has_instances: bool,
}

impl HeldRegistration {
    pub(super) fn of(registration: &InstanceRegistrationV1) -> Self {
        Self {
            service: Name::clone(&registration.service),
            lease_id: registration.lease.map_or(0, |lease| lease.id),
            has_instances: !registration.instances.is_empty(),
        }
    }
}

impl GrpcSession {
    /// Creates the session for a `ConnectionSetupRequest` from this address.
    pub(super) fn new(
        context: &Arc<AdapterContext>,
        configs: &Arc<ConfigService>,
        setup: &GrpcRequest<'_>,
        address: IpAddr,
    ) -> Self {
        let mut state = SessionState {
            waker: None,
            sources: SelectAll::new(),
            subscriptions: BTreeMap::new(),
            leases: BTreeMap::new(),
            connection: Some(Arc::default()),
            files: FileListeners::new(configs),
            patterns: BTreeMap::new(),
            lock_waits: BTreeMap::new(),
            memory: MemoryGauge::new("connections"),
        };
        state.count_memory();
        let last_heard = watch::Sender::new(context.clock.now());
        let is_sent_away = Arc::new(AtomicBool::new(false));
        if context.agent.cluster.is_server {
            let dismissal = Arc::clone(&context.agent.cluster.dismissal);
            let is_sent_away = Arc::clone(&is_sent_away);
            let (mut heard, clock) = (last_heard.subscribe(), context.clock.clone());
            let sign_of_life =
                async move { _ = heard.wait_for(|time| clock.now() < *time + QUIET_MAX).await };
            let dismissed = stream::once(async move {
                dismissal.until_dismissed(sign_of_life).await;
                is_sent_away.store(true, Ordering::Relaxed);
                None
            });
            state.add_source(dismissed.boxed());
        }
        let agent = &context.agent;
        let identity = identity(setup).located(Some(address), &agent.node_name, agent.advertise);
        Self {
            context: Arc::clone(context),
            labels: identity.labels.as_slice().into(),
            identity,
            lease_id: context.rng.u64(),
            turn: Semaphore::new(1),
            is_sent_away,
            last_heard,
            state: Mutex::new(state),
        }
    }

    /// Returns a random number that stands for the connection.
    pub(super) fn id(&self) -> u64 {
        self.lease_id
    }

    /// Returns the client of a request as grey rules see it.
    pub(super) fn identity(&self, request: &GrpcRequest<'_>) -> AppClient {
        let mut client = self.identity.clone();
        if let Some(tag) = request.header(TAG_LABEL).filter(|tag| tag.len() <= LABEL_BYTES_MAX) {
            client.labels.push((TAG_LABEL.into(), tag.into()));
        }
        client
    }

    /// Records a sign of life.
    pub(super) fn touch(&self) {
        self.last_heard.send_replace(self.context.clock.now());
    }

    /// Records a message on the stream. Only the answer to a request for a sign of life brings lost instances
    /// back. Any other message may have been delayed since before the client gave up this connection.
    pub(super) fn on_acknowledgement(&self, message: Bytes) {
        self.touch();

        let connection = rt::lock(&self.state).connection.clone();
        if let Some(connection) = connection.filter(|it| it.awaits_answer())
            && GrpcMessage::decode(message).is_ok_and(|it| it.kind() == DETECTION_RESPONSE)
        {
            self.context.agent.cluster.instances.on_sign_of_life(&connection);
        }
    }

    pub(super) fn last_heard(&self) -> Instant {
        *self.last_heard.borrow()
    }

    /// Returns the registration of these instances, and its target. From now on, the end of the
    /// session ends its lease.
    pub(super) fn registration(
        &self,
        sender: &Sender,
        service: &Name,
        instances: Vec<NewInstanceV1>,
    ) -> NacosResult<(InstanceRegistrationV1, ChangeTarget)> {
        let SessionState { leases, connection, .. } = &mut *rt::lock(&self.state);
        let connection = Some(connection.as_ref().map(Arc::downgrade).unwrap_or_default());
        let folded = fold(service);
        let own = leases.iter().filter(|((namespace, _), _)| *namespace == sender.namespace);
        let spellings: Vec<(&Name, u64)> =
            own.filter_map(|((_, id), lease)| Some((lease.services.get(&folded)?, *id))).collect();
        let old = spellings.iter().rfind(|(name, _)| *name == service).map(|(_, id)| *id);
        let mut id = old.unwrap_or(self.lease_id);
        while old.is_none() && spellings.iter().any(|(_, taken)| *taken == id) {
            id = id.wrapping_add(1);
        }
        let key = (Name::clone(&sender.namespace), id);
        if leases.len() >= NAMESPACES_MAX && !leases.contains_key(&key) {
            let text = format!("a connection can register in {NAMESPACES_MAX} namespaces");
            return Err(NacosError::invalid(text));
        }
        leases.entry(key).or_insert_with(|| {
            let sender = sender.clone();
            Box::new(SessionLease { sender, services: BTreeMap::new(), renewals: None })
        });
        let lease = Some(InstanceLeaseV1 { id, ttl_ms: rt::millis(LEASE_TTL), grace_ms: 0 });
        let target =
            ChangeTarget { service: Name::clone(service), replaced: Vec::new(), connection };
        Ok((InstanceRegistrationV1 { service: Name::clone(service), lease, instances }, target))
    }

    /// Whether the session has instances of a service, in this spelling.
    pub(super) fn has_instances(&self, sender: &Sender, service: &Name) -> bool {
        let folded = fold(service);
        rt::lock(&self.state).leases.values().any(|lease| {
            lease.sender.namespace == sender.namespace
                && lease.services.get(&folded) == Some(service)
        })
    }

    /// Records whether the session has instances of a service now, and renews its lease while it
    /// has any.
    pub(super) fn on_registered(&self, sender: &Sender, held: HeldRegistration) {
        let (mut state, id) = (rt::lock(&self.state), held.lease_id);
        let key = (Name::clone(&sender.namespace), id);
        let Some(mut lease) = state.leases.remove(&key) else { return };
        match held.has_instances {
            true => lease.services.insert(fold(&held.service), held.service),
            false => lease.services.remove(&fold(&held.service)),
        };
        let is_outdated = lease.services.is_empty() || lease.sender.token != sender.token;
        if let Some(renewals) = lease.renewals.take_if(|_| is_outdated) {
            renewals.abort();
        }
        if lease.renewals.is_none() && !lease.services.is_empty() {
            let keeper = &self.context.agent.cluster.leases;
            let mut held = keeper.hold(lease_scope(sender), id, LEASE_TTL);
            // A client registers everything again after it has reconnected. That also helps if its
            // token is no longer valid.
            let lost = stream::once(async move {
                held.lost().await;
                tracing::debug!("closing a connection of Nacos whose lease cannot be renewed");
                None
            });
            lease.renewals = Some(state.add_source(lost.boxed()));
        }
        lease.sender.clone_from(sender);
        state.leases.insert(key, lease);
    }

    /// Pushes `first`, and then each snapshot from `receiver`.
    pub(super) fn subscribe(
        &self,
        key: (Name, ServiceQuery),
        first: EncodedMessage,
        receiver: FeedReceiver,
    ) -> NacosResult<()> {
        let later = stream::unfold(receiver, |mut receiver| async move {
            let message = receiver.next_snapshot().await.ok().map(|snapshot| {
                snapshot.message.get_or_init(|| service_push(&snapshot, snapshot.time_ms)).clone()
            });
            Some((message, receiver))
        });
        let mut state = rt::lock(&self.state);
        self.require_room(&state)?;
        let handle = state.add_source(stream::iter([Some(first)]).chain(later).boxed());
        if let Some(replaced) = state.subscriptions.insert(key, handle) {
            replaced.abort();
        }
        state.count_memory();
        Ok(())
    }

    pub(super) fn unsubscribe(&self, key: &(Name, ServiceQuery)) {
        let mut state = rt::lock(&self.state);
        if let Some(subscription) = state.subscriptions.remove(key) {
            subscription.abort();
        }
        state.count_memory();
    }

    /// Sends the pushes for a client that waits for a lock, until that wait is ended.
    pub(super) fn wait_for_lock(
        &self,
        waiter: LockWaiter,
        pushes: BoxStream<'static, EncodedMessage>,
    ) -> NacosResult<()> {
        let mut state = rt::lock(&self.state);
        self.require_room(&state)?;
        if state.lock_waits.len() > 2 * state.sources.len() {
            state.lock_waits.retain(|_, wait| !wait.is_closed());
        }

        let (wait, end) = oneshot::channel();
        state.add_source(pushes.map(Some).take_until(end).boxed());
        state.lock_waits.insert(waiter, wait);
        Ok(())
    }

    pub(super) fn end_lock_wait(&self, waiter: &LockWaiter) {
        rt::lock(&self.state).lock_waits.remove(waiter);
    }

    /// Fails if the connection may have no further subscription. Ended ones also count until the client
    /// reads its stream.
    fn require_room(&self, state: &SessionState) -> NacosResult<()> {
        let others = state.leases.len() + usize::from(self.context.agent.cluster.is_server);
        if state.sources.len() >= SUBSCRIPTIONS_MAX + others {
            let text = format!("a connection can have at most {SUBSCRIPTIONS_MAX} subscriptions");
            return Err(NacosError::invalid(text));
        }
        Ok(())
    }

    pub(super) fn listen(
        &self,
        sender: &Sender,
        client: &AppClient,
        files: Vec<ListenedFile>,
    ) -> NacosResult<()> {
        let mut state = rt::lock(&self.state);
        state.wake();
        state.files.add(sender, client, files)
    }

    pub(super) fn stop_listening(&self, files: &[ListenedFile]) {
        let mut state = rt::lock(&self.state);
        state.wake();
        state.files.remove(files);
    }

    /// Sets the source of the pushes for a pattern.
    pub(super) fn fuzzy_watch(
        &self,
        pattern: NamePattern,
        pushes: BoxStream<'static, Option<EncodedMessage>>,
    ) -> NacosResult<()> {
        let mut state = rt::lock(&self.state);
        if state.patterns.len() >= PATTERNS_MAX && !state.patterns.contains_key(&pattern) {
            let text = format!("a connection can watch at most {PATTERNS_MAX} patterns");
            return Err(NacosError::invalid(text).with_code(NacosError::TOO_MANY_PATTERNS));
        }
        state.patterns.insert(pattern, pushes);
        state.wake();
        Ok(())
    }

    pub(super) fn end_fuzzy_watch(&self, pattern: &NamePattern) {
        rt::lock(&self.state).patterns.remove(pattern);
    }

    /// Waits for the next push. Returns `None` if the session must end.
    pub(super) fn poll_push(&self, cx: &mut Context<'_>) -> Poll<Option<EncodedMessage>> {
        let mut state = rt::lock(&self.state);
        state.waker = Some(cx.waker().clone());
        if state.connection.as_ref().is_some_and(|it| it.poll_question(cx).is_ready()) {
            return Poll::Ready(Some(detection_request()));
        }
        if let Poll::Ready(change) = state.files.poll_change(cx) {
            return Poll::Ready(change.ok().map(|changed| file_push(&changed)));
        }
        for pushes in state.patterns.values_mut() {
            if let Poll::Ready(message) = pushes.poll_next_unpin(cx) {
                return Poll::Ready(message.flatten());
            }
        }
        match state.sources.poll_next_unpin(cx) {
            Poll::Ready(Some(message)) => Poll::Ready(message),
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }

    /// Removes the instances of a client that has gone. If that fails, their lease expires. A client that
    /// was sent away still runs, and needs time to arrive at another server.
    pub(super) fn end_leases(&self, cause: ConnectionEnd) {
        let leases = {
            let state = &mut *rt::lock(&self.state);
            state.connection = None;
            std::mem::take(&mut state.leases)
        };
        if self.is_sent_away.load(Ordering::Relaxed) {
            return;
        }
        for ((_, id), lease) in leases {
            let SessionLease { sender, services, .. } = *lease;
            let target = |service| ChangeTarget {
                service,
                replaced: Vec::new(),
                connection: Some(Weak::new()),
            };
            let targets = services.into_values().map(target).collect();
            let instances = &self.context.agent.cluster.instances;
            instances.end_lease(lease_scope(&sender), sender.address, id, targets, cause);
        }
    }
}

impl SessionState {
    fn add_source(&mut self, source: BoxStream<'static, Option<EncodedMessage>>) -> AbortHandle {
        let (source, handle) = stream::abortable(source);
        self.sources.push(source);
        self.wake();
        handle
    }

    fn count_memory(&self) {
        self.memory.set(SESSION_BYTES + self.subscriptions.len() * SUBSCRIPTION_BYTES);
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// Returns the client that a `ConnectionSetupRequest` describes, without its node.
fn identity(setup: &GrpcRequest<'_>) -> AppClient {
    let given = pairs_of(&setup.body["labels"]).unwrap_or_default();
    let short = || given.iter().filter(|(key, value)| key.len() + value.len() <= LABEL_BYTES_MAX);
    let labels = short().take(LABELS_MAX).map(|(key, value)| {
        // Clients put this prefix before the labels that their users set.
        let key = key.strip_prefix("app_").unwrap_or(key);
        (
            Name::from(if key.eq_ignore_ascii_case(TAG_LABEL) { TAG_LABEL } else { key }),
            value.clone(),
        )
    });
    let app = short().find(|(key, _)| key.eq_ignore_ascii_case("AppName"));
    AppClient {
        app: app.map(|(_, name)| Name::clone(name)).unwrap_or_default(),
        labels: labels.collect(),
        // Beta releases name the addresses that clients report, as in Nacos.
        address: setup.client_ip.parse().ok(),
        ..AppClient::default()
    }
}

/// Encodes the push of a snapshot, with this time.
pub(super) fn service_push(snapshot: &ServiceSnapshot, time_ms: u64) -> EncodedMessage {
    let ServiceSnapshot { query, list, .. } = snapshot;
    push("NotifySubscriberRequest", "naming", &|request| {
        request.text("serviceName", &query.service.name);
        request.text("groupName", &query.service.group);
        list.write_record(request.name("serviceInfo"), query, time_ms, RecordStyle::V2);
    })
    .compressible()
}

fn file_push(changed: &ListenedFile) -> EncodedMessage {
    push("ConfigChangeNotifyRequest", "config", &|request| changed.write_fields(request))
}
