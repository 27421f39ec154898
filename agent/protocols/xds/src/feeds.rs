//! Follows each service once for all clients with the same namespace and token.
//!
//! If the agent loses its data, a feed keeps its last state.

use std::sync::Arc;

use adapter::grpc::{GrpcCode, GrpcStatus};
use adapter::{AdapterContext, ErrorKind, FeedTable, Sender};
use cluster::acl::AclError;
use cluster::problems::SERVER_REQUESTS;
use cluster::traffic::ServiceRouter;
use cluster::view::ViewSubscription;
use model::Name;
use model::acl::Access;
use model::catalog::protection::HealthyThreshold;
use model::instance::{InstanceRead, InstanceReply};
use model::rpc::{Meta, RpcError};
use tokio::sync::watch;

use crate::TITLE;
use crate::resources::{SERVICE_BYTES_MAX, ServiceSnapshot, can_be_offered};

/// What a feed follows.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FeedSubject {
    /// The instances and the rules of a service.
    Service(Name),
    /// The names of all services that the token may read.
    Names,
}

/// What the agent knows about a subject.
#[derive(Clone, Default)]
pub(crate) enum FeedState {
    /// The first read has not ended.
    #[default]
    Pending,
    /// No read has succeeded yet.
    Unknown,
    /// The token does not exist or may not read the subject, or the agent has reached its limit.
    Refused(GrpcStatus),
    Service(Arc<ServiceSnapshot>),
    Names(Arc<[Name]>),
}

impl FeedState {
    /// Returns the state of a subject in an empty catalog.
    pub(crate) fn without_instances(subject: &FeedSubject) -> Self {
        match subject {
            FeedSubject::Names => Self::Names(Arc::default()),
            FeedSubject::Service(_) => {
                let router = ServiceRouter::default();
                Self::Service(Arc::new(ServiceSnapshot::new(&[], router, HealthyThreshold::OFF)))
            }
        }
    }
}

/// Clients with equal keys share a feed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct FeedKey {
    namespace: Name,
    token: Name,
    subject: FeedSubject,
}

/// The feeds of a listener that have clients. Each has a task.
pub(crate) struct Feeds {
    pub(crate) context: Arc<AdapterContext>,
    running: FeedTable<FeedKey, FeedState>,
}

impl Feeds {
    pub(crate) fn new(context: &Arc<AdapterContext>) -> Arc<Self> {
        let running = FeedTable::new(&context.tasks, "xds.feed");
        Arc::new(Self { context: Arc::clone(context), running })
    }

    /// Returns a receiver that has not seen the current state yet.
    pub(crate) fn subscribe(
        &self,
        sender: &Sender,
        subject: FeedSubject,
    ) -> watch::Receiver<FeedState> {
        let Sender { namespace, token, .. } = sender.clone();
        let context = Arc::clone(&self.context);
        self.running.subscribe(FeedKey { namespace, token, subject }, |key, feed| async move {
            let sender = Sender { token: key.token, namespace: key.namespace, address: None };
            let follower = FeedFollower { context, sender, feed };
            match follower.follow(&key.subject).await {}
        })
    }
}

/// Keeps one feed current.
struct FeedFollower {
    context: Arc<AdapterContext>,
    sender: Sender,
    feed: watch::Sender<FeedState>,
}

impl FeedFollower {
    async fn follow(&self, subject: &FeedSubject) -> ! {
        loop {
            let Err(error) = match subject {
                FeedSubject::Service(service) => self.publish_service(service).await,
                FeedSubject::Names => self.publish_names().await,
            };

            let text = adapter::error_text(&error);
            match ErrorKind::of(&error) {
                _ if error.is_missing_namespace() => {
                    self.feed.send_replace(FeedState::without_instances(subject));
                }
                ErrorKind::UnknownToken => self.refuse(GrpcCode::Unauthenticated, text),
                ErrorKind::Denied => self.refuse(GrpcCode::PermissionDenied, text),
                _ if matches!(*self.feed.borrow(), FeedState::Pending) => {
                    tracing::debug!(%error, "clients of xDS wait for data");
                    self.feed.send_replace(FeedState::Unknown);
                }
                // The pause reports it.
                _ if error.kind().is_temporary() => {}
                _ => _ = SERVER_REQUESTS.fail(TITLE, &error),
            }
            self.context.pause_after(TITLE, &self.sender, &error).await;
        }
    }

    async fn publish_names(&self) -> Result<!, RpcError> {
        let mut subscription = self.read(InstanceRead::ServiceNames)?;
        let mut reported = Vec::new();
        loop {
            let answer = subscription.answer().await?;
            let all = &InstanceReply::of(&answer.reply.body)?.names;
            let applications = all.iter().filter(|it| &***it != "consul").cloned();
            let (names, left_out): (Vec<Name>, _) = applications.partition(|it| can_be_offered(it));

            if left_out != reported {
                self.report_left_out(&left_out);
                reported = left_out;
            }

            let names: Arc<[Name]> = names.into();
            if !matches!(&*self.feed.borrow(), FeedState::Names(old) if *old == names) {
                self.feed.send_replace(FeedState::Names(names));
            }
        }
    }

    fn report_left_out(&self, services: &[Name]) {
        let Some(first) = services.first() else { return };
        tracing::warn!(
            namespace = %self.sender.namespace,
            count = services.len(),
            first = &first[..first.floor_char_boundary(SERVICE_BYTES_MAX)],
            "services not offered to Envoy; their names are too long, or reserved in xDS"
        );
    }

    async fn publish_service(&self, service: &Name) -> Result<!, RpcError> {
        let mut subscription = self.read(InstanceRead::Service(Name::clone(service)))?;
        let (answer, mut routing) =
            tokio::join!(subscription.answer(), self.context.routing(&self.sender, service));
        let mut answer = answer?;
        let mut threshold = self.context.agent.cluster.protection_threshold.clone();

        loop {
            let instances = &InstanceReply::of(&answer.reply.body)?.instances;
            // Servers leave out what a token may not read, which must not look like an empty service.
            if !instances.is_empty() || self.may_see_empty(service, &answer.reply.meta).await? {
                let router = routing.routing().cloned().unwrap_or_default();
                let snapshot =
                    ServiceSnapshot::new(instances, router, *threshold.borrow_and_update());
                if snapshot.gap(&snapshot.router).is_some() {
                    // Clients keep their list until local instances return, or others are known.
                    let end_first_wait = |_| {
                        if matches!(*self.feed.borrow(), FeedState::Pending) {
                            self.feed.send_replace(FeedState::Unknown);
                        }
                        Ok(())
                    };
                    tokio::select! {
                        biased;
                        closed = routing.outlast_gap(|router| snapshot.gap(router), end_first_wait) => closed?,
                        next = subscription.answer() => answer = next?,
                    }
                    continue;
                }
                self.publish_paced(service, snapshot).await;
            }
            tokio::select! {
                biased;
                next = subscription.answer() => answer = next?,
                () = routing.changed() => {}
                Ok(()) = threshold.changed() => {}
            }
        }
    }

    /// Wakes the clients if the snapshot differs, and returns when they may get the next one.
    async fn publish_paced(&self, service: &str, snapshot: ServiceSnapshot) {
        if matches!(&*self.feed.borrow(), FeedState::Service(old) if old.is_same(&snapshot)) {
            return;
        }
        let bytes = snapshot.estimated_bytes() * self.feed.receiver_count();
        self.feed.send_replace(FeedState::Service(Arc::new(snapshot)));
        let pacer = &self.context.agent.cluster.pacer;
        pacer.until_end(&pacer.on_sent(&self.sender.namespace, service, bytes)).await;
    }

    /// Publishes a refusal if an answer is empty only because the token lacks a permission.
    async fn may_see_empty(&self, service: &str, meta: &Meta) -> Result<bool, RpcError> {
        let text = match self.context.require_service(&self.sender, Access::Read, service).await {
            Ok(()) if !meta.filtered => return Ok(true),
            Ok(()) => format!("Permission denied: the instances of {service} need node:read"),
            Err(AclError::Rpc(error)) => return Err(error),
            Err(AclError::Unchecked(_)) => return Err(RpcError::NoServers),
            Err(AclError::Forbidden(text) | AclError::Internal(text)) => text,
        };
        self.refuse(GrpcCode::PermissionDenied, text);
        Ok(false)
    }

    fn refuse(&self, code: GrpcCode, text: String) {
        if !matches!(&*self.feed.borrow(), FeedState::Refused(old) if old.code == code) {
            self.feed.send_replace(FeedState::Refused(GrpcStatus::new(code, text)));
        }
    }

    fn read(&self, read: InstanceRead) -> Result<ViewSubscription, RpcError> {
        let followed = self.context.follow(&self.sender, read.into());
        if matches!(followed, Err(RpcError::Busy)) {
            let text = "the agent follows as many services and files as it can";
            self.refuse(GrpcCode::ResourceExhausted, text.to_owned());
        }
        followed
    }
}
