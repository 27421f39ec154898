//! Runs the core of one connection: its socket, its timer and its requests to the servers.
//!
//! Everything happens in the connection's task. A read that the own server answers is thus received,
//! answered and sent without a further wake-up.

use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use adapter::ClientStream;
use bytes::Bytes;
use cluster::acl::AclError;
use cluster::leases::{ClientScope, RenewalAnswer};
use model::backend::BoxFuture;
use model::range::RangeRejectionV1;
use model::row::ClientKindV1;
use model::rpc::{Body, Consistency, Request, RpcError, RpcResult};
use model::znode::{ZnodeAnswer, ZnodeOp, ZnodeRead, ZnodeReply};
use model::{LogIndex, Name};
use tokio::io::ReadBuf;
use tokio::time::{Instant, Sleep};
use zookeeper_core::{CloseReason, DriverAction, LoginResult, Session};

use crate::clients::ConnectedClient;
use crate::logins::{Login, SASL_USERS};
use crate::port::ListenerState;
use crate::refusals;
use crate::sasl::{SaslChallenge, SaslError};

/// Number of bytes that are read at once.
const READ_BYTES: usize = 32 << 10;

/// The driver of one connection.
pub(crate) struct ConnectionDriver<'a> {
    port: &'a ListenerState,
    client: &'a ConnectedClient,
    stream: &'a mut dyn ClientStream,
    session: Session,
    login: Login,
    /// The challenge of SASL that the client has yet to answer.
    challenge: Option<SaslChallenge>,
    timer: Pin<Box<Sleep>>,
    reply: Option<BoxFuture<'a, RpcResult>>,
    /// The reads of children in the operation that `reply` waits for, each with its position.
    listed: Vec<(usize, Name)>,
    renewal: Option<BoxFuture<'a, Result<RenewalAnswer, RpcError>>>,
    authentication: Option<BoxFuture<'a, (LoginResult, Login)>>,
    /// Finds out whether the client's own token has ended.
    token_check: Option<BoxFuture<'a, bool>>,
    /// Logs the cause of a `NoAuth`.
    explanation: Option<BoxFuture<'a, ()>>,
    /// Whether TLS may still have bytes to write.
    needs_flush: bool,
}

impl<'a> ConnectionDriver<'a> {
    /// Creates the driver for a connection from which the bytes `first` have been read.
    pub(crate) fn new(
        port: &'a ListenerState,
        client: &'a ConnectedClient,
        stream: &'a mut dyn ClientStream,
        first: &[u8],
    ) -> Self {
        let (context, address) = (&port.context, client.connection.peer.ip());
        let now = context.clock.now();
        let mut session = Session::new(port.limits, address, context.rng.bytes16(), now);
        let subject = client.connection.subject.as_deref();
        if let Some(subject) = subject {
            session.on_certificate(subject);
        }
        session.on_input(first, now);
        Self {
            port,
            client,
            stream,
            timer: Box::pin(context.clock.sleep_until(session.deadline())),
            session,
            login: Login::new(context.sender(None, Some(address)), subject.is_some()),
            challenge: None,
            reply: None,
            listed: Vec::new(),
            renewal: None,
            authentication: None,
            token_check: None,
            explanation: None,
            needs_flush: false,
        }
    }

    /// Serves the connection until it must be closed.
    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<CloseReason> {
        let end = self.run(context);
        let traffic = self.session.take_traffic();
        self.port.clients.update(self.client, self.session.status(), &traffic);
        end
    }

    /// Returns the request that ends the session, if the connection ends because the client's own token
    /// has. Otherwise the client would return, have its password taken for a mere digest, and keep its
    /// locks.
    pub(crate) fn revocation(&self, reason: &CloseReason) -> Option<Request> {
        let (context, (session, _)) = (&self.port.context, self.session.status().session?);
        (*reason == CloseReason::Unavailable(RpcError::AclNotFound) && self.has_own_token()).then(
            || {
                context.request(
                    &context.sender(None, self.login.sender.address),
                    ZnodeOp::Close(session).into(),
                )
            },
        )
    }

    /// Gives up the requests in flight, and returns the last bytes for the client.
    pub(crate) fn finish(self) -> Vec<u8> {
        let context = &self.port.context;
        if let Some(id) = self.session.unrenewed() {
            // The renewal is sent although its answer is dropped.
            drop(context.agent.cluster.leases.renew(&self.lease_scope(), id));
        }
        self.session.output(context.clock.now()).to_vec()
    }

    fn run(&mut self, context: &mut Context<'_>) -> Poll<CloseReason> {
        loop {
            let now = self.port.context.clock.now();
            let waits_for_input = self.session.wants_input() && !self.read(context, now);
            loop {
                self.collect_results(context, now);
                if take_result(&mut self.token_check, context) == Some(true) {
                    return Poll::Ready(CloseReason::Unavailable(RpcError::AclNotFound));
                }
                match self.session.next_action(now, context.waker()) {
                    Some(DriverAction::Send(ZnodeOp::Write(writes), _)) => {
                        self.reply = Some(self.port.combiner.send(&self.login.sender, writes));
                    }
                    Some(DriverAction::Send(op, consistency)) => self.send(op, consistency),
                    Some(DriverAction::Renew(id)) => {
                        let leases = &self.port.context.agent.cluster.leases;
                        self.renewal = Some(leases.renew(&self.lease_scope(), id));
                        self.check_token();
                    }
                    Some(DriverAction::Authenticate(scheme, bytes)) => {
                        self.authenticate(scheme, bytes)
                    }
                    Some(DriverAction::Sasl(token)) => self.continue_sasl(&token, now),
                    Some(DriverAction::JoinTable) => {
                        let token = &self.login.sender.token;
                        self.session.on_table(self.port.tables.get(&self.port.context, token));
                    }
                    Some(DriverAction::Close(reason)) => return Poll::Ready(reason),
                    None => break,
                }
            }
            self.explain_refusal(context);
            if self.write(context, now) || (self.session.wants_input() && !waits_for_input) {
                continue;
            }
            if self.timer.deadline() != self.session.deadline() {
                self.timer.as_mut().reset(self.session.deadline());
            }
            if self.timer.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
        }
    }

    /// Reads once. Returns false if there was nothing to read.
    fn read(&mut self, context: &mut Context<'_>, now: Instant) -> bool {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        match Pin::new(&mut *self.stream).poll_read(context, &mut buffer) {
            Poll::Pending => return false,
            Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                self.session.on_input(buffer.filled(), now);
            }
            Poll::Ready(_) => self.session.on_end_of_input(),
        }
        true
    }

    /// Writes once. Returns whether the output has become shorter.
    fn write(&mut self, context: &mut Context<'_>, now: Instant) -> bool {
        let output = self.session.output(now);
        if output.is_empty() {
            self.needs_flush =
                self.needs_flush && Pin::new(&mut *self.stream).poll_flush(context).is_pending();
            return false;
        }
        let length = match Pin::new(&mut *self.stream).poll_write(context, output) {
            Poll::Pending => return false,
            Poll::Ready(Ok(length)) if length > 0 => length,
            // The client has gone, which the next read shows. Its last requests are still handled.
            Poll::Ready(_) => output.len(),
        };
        self.session.on_sent(length);
        self.needs_flush = true;
        true
    }

    fn collect_results(&mut self, context: &mut Context<'_>, now: Instant) {
        if let Some(result) = take_result(&mut self.renewal, context) {
            self.session.on_renewal(result.map(|renewal| renewal.result), now);
        }
        if let Some(result) = take_result(&mut self.reply, context) {
            self.note_revision(&result);
            self.pace_lists(&result, now);
            self.session.on_reply(result, now);
        }
        if let Some((result, login)) = take_result(&mut self.authentication, context) {
            (self.login, self.token_check) = (login, None);
            self.session.on_authentication(result, now);
        }
    }

    /// Counts the lists of children in a reply, and delays the next events of those that cost many bytes.
    fn pace_lists(&mut self, result: &RpcResult, now: Instant) {
        let (context, listed) = (&self.port.context, std::mem::take(&mut self.listed));
        let Ok(Body::Znode(reply)) = result.as_ref().map(|reply| &reply.body) else { return };
        let ZnodeReply::Answers(answers) = &**reply else { return };
        for (at, path) in listed {
            let Some(Ok(ZnodeAnswer::Children(names, _))) = answers.get(at) else { continue };
            let bytes = names.iter().map(|name| name.len()).sum();
            let end = context
                .agent
                .cluster
                .pacer
                .on_sent(&context.listener.namespace, &path, bytes)
                .end();
            if end > now {
                self.session.delay_children_event(path, end);
            }
        }
    }

    fn note_revision(&self, result: &RpcResult) {
        let revision = &self.port.revision;
        match result {
            Ok(reply) if reply.meta.index.0 > revision.load(Ordering::Relaxed) => {
                revision.fetch_max(reply.meta.index.0, Ordering::Relaxed);
            }
            // The servers have been replaced by a new cluster.
            Err(error)
                if matches!(error.range_rejection(), Some(RangeRejectionV1::Future { .. })) =>
            {
                revision.store(0, Ordering::Relaxed)
            }
            _ => {}
        }
    }

    fn send(&mut self, mut op: ZnodeOp, consistency: Consistency) {
        let port = self.port;
        if let ZnodeOp::Read(reads) = &mut op {
            reads.not_before =
                reads.not_before.max(LogIndex(port.revision.load(Ordering::Relaxed)));
            for (at, read) in reads.reads.iter().enumerate() {
                if let ZnodeRead::Children(path) = read {
                    self.listed.push((at, Name::clone(path)));
                }
            }
        }
        let is_opening = matches!(op, ZnodeOp::Open { .. } | ZnodeOp::Attach { .. });
        let request =
            Request { consistency, ..port.context.request(&self.login.sender, op.into()) };
        if is_opening {
            self.reply = Some(Box::pin(async move {
                let _turn = port.openings.acquire().await;
                port.context.send(request).await
            }));
        } else {
            self.reply = Some(port.context.send(request));
        }
    }

    fn authenticate(&mut self, scheme: Name, credentials: Bytes) {
        let (port, login) = (self.port, self.login.clone());
        self.authentication = Some(Box::pin(async move {
            port.logins.authenticate(&port.context, login, &scheme, &credentials).await
        }));
    }

    fn has_own_token(&self) -> bool {
        self.login.sender.token != self.port.context.listener.token
    }

    /// Starts a check of the client's own token. Pings alone would never use it.
    fn check_token(&mut self) {
        if self.has_own_token() && self.token_check.is_none() {
            let (port, token) = (self.port, Name::clone(&self.login.sender.token));
            self.token_check = Some(Box::pin(async move {
                let resolved = port.context.agent.cluster.authorizer.resolve(&token).await;
                matches!(resolved, Err(AclError::Rpc(RpcError::AclNotFound)))
            }));
        }
    }

    /// Logs the cause of the latest `NoAuth`. Without Muster's ACLs, it can have only one.
    fn explain_refusal(&mut self, context: &mut Context<'_>) {
        if self.explanation.is_none()
            && let Some(request) = self.session.take_refused()
            && self.port.context.agent.acl_enabled
        {
            let sender = self.login.sender.clone();
            let client = self.client.connection.peer;
            self.explanation =
                Some(Box::pin(refusals::explain(self.port, sender, client, request)));
        }
        take_result(&mut self.explanation, context);
    }

    fn continue_sasl(&mut self, token: &[u8], now: Instant) {
        let port = self.port;
        let users = port.context.settings.text_map(SASL_USERS);
        let verified = match self.challenge.take() {
            Some(challenge) => challenge.verify(token, &users),
            // With DIGEST-MD5, the server sends the first message.
            None if !token.is_empty() => Err(SaslError::OtherMechanism),
            None if users.is_empty() => Err(SaslError::NoUsers),
            None => {
                let text =
                    self.challenge.insert(SaslChallenge::new(port.context.rng.bytes16())).text();
                return self
                    .session
                    .on_authentication(LoginResult::Challenge(Some(text.into())), now);
            }
        };
        match verified {
            Ok(user) => {
                let admitted = port.logins.admit(&port.context, self.login.clone(), user);
                self.authentication = Some(Box::pin(admitted));
            }
            Err(reason) => {
                if port.may_warn("sasl") {
                    let client = self.client.connection.peer;
                    tracing::warn!(%client, %reason, "SASL login of a ZooKeeper client refused");
                }
                let result = if users.is_empty() {
                    LoginResult::Challenge(None)
                } else {
                    LoginResult::Refused
                };
                self.session.on_authentication(result, now);
            }
        }
    }

    /// Clients authenticate after they have got their session, so the listener's token owns it.
    fn lease_scope(&self) -> ClientScope {
        let listener = &self.port.context.listener;
        let (namespace, token) = (Name::clone(&listener.namespace), Name::clone(&listener.token));
        ClientScope { kind: ClientKindV1::ZooKeeper, namespace, token }
    }
}

/// Polls a future, if there is one. Once it has a result, returns that and drops the future.
fn take_result<T>(slot: &mut Option<BoxFuture<'_, T>>, context: &mut Context<'_>) -> Option<T> {
    let Poll::Ready(result) = slot.as_mut()?.as_mut().poll(context) else { return None };
    *slot = None;
    Some(result)
}
