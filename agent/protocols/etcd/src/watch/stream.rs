//! One stream of a client: its requests, its watchers, and their progress.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use adapter::grpc::GrpcCode;
use bytes::Bytes;
use cluster::feed::{ChangeSubscription, FeedClient};
use futures_util::{FutureExt as _, StreamExt as _};
use model::backend::BoxFuture;
use model::history::TopicV1;
use model::range::KeyRangeV1;
use model::rpc::{Consistency, RpcError};
use model::{LogIndex, Name};
use tokio::time::{Sleep, sleep};

use super::ready::{ReadyWatchers, WatcherWaker};
use super::responses::{EncodedResponse, EventFormat, NO_WATCHER, first_available, reason};
use crate::call::{CallContext, MessageStream};
use crate::error::{EtcdError, EtcdResult};
use crate::messages::watch_request::RequestUnion;
use crate::messages::{WatchCreateRequest, WatchRequest};

/// Interval at which quiet watchers with `progress_notify` get a response. It is shorter than etcd's
/// ten minutes, so that a client that reconnects has a revision from after the last compaction.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(60);
/// Pause before a watcher is created again, while no server answers.
const CREATE_PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of requests for progress that wait for their responses. Further ones get none.
const PROGRESS_REQUESTS_MAX: usize = 64;
/// Number of steps without a response after which other tasks get their turn.
const STEPS_MAX: usize = 128;

pub(super) struct WatchStream {
    call: CallContext,
    feed: FeedClient,
    /// `None` after the client has ended its side.
    requests: Option<MessageStream<WatchRequest>>,
    /// The request that waits for the servers. Clients match responses and requests by their order,
    /// so no further request is read meanwhile.
    running: Option<BoxFuture<'static, FinishedRequest>>,
    watchers: BTreeMap<i64, Watcher>,
    ready: Arc<ReadyWatchers>,
    /// The lowest id that may be given to the next watcher without one of its own.
    next_id: i64,
    responses: VecDeque<EncodedResponse>,
    /// The highest revision in the responses so far. Progress must not be reported below it.
    sent: LogIndex,
    progress: Option<WantedProgress>,
    /// Runs once a watcher has asked for `progress_notify`.
    notify_timer: Option<Pin<Box<Sleep>>>,
}

struct Watcher {
    subscription: ChangeSubscription,
    format: EventFormat,
    waker: Arc<WatcherWaker>,
    wants_notification: bool,
    /// Whether it has had no event since the last round of notifications.
    is_quiet: bool,
}

/// The requests for progress that have no response yet.
struct WantedProgress {
    /// The lowest revision that a response may have.
    revision: LogIndex,
    requests: usize,
}

enum FinishedRequest {
    Create(WatchCreateRequest, Box<Result<ChangeSubscription, RpcError>>),
    /// Contains the current revision.
    Progress(Result<LogIndex, RpcError>),
}

impl WatchStream {
    pub(super) fn new(call: CallContext, requests: MessageStream<WatchRequest>) -> Self {
        let context = &call.member.context;
        let sender = context.sender(Some(Name::clone(&call.token)), None);
        let feed = context.feed_client(sender, TopicV1::Kv, true);
        Self {
            call,
            feed,
            requests: Some(requests),
            running: None,
            watchers: BTreeMap::new(),
            ready: Arc::default(),
            next_id: 0,
            responses: VecDeque::new(),
            sent: LogIndex::ZERO,
            progress: None,
            notify_timer: None,
        }
    }

    pub(super) fn poll_response(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<EtcdResult<EncodedResponse>>> {
        for _ in 0..STEPS_MAX {
            if let Some(response) = self.responses.pop_front() {
                return Poll::Ready(Some(Ok(response)));
            }
            // jetcd never resets its streams, so they would fill its connection.
            if self.requests.is_none() && self.watchers.is_empty() {
                return Poll::Ready(None);
            }
            let had_request = self.poll_request(context)?;
            let woken = self.ready.take(context.waker());
            match woken {
                Some(id) => self.poll_watcher(id)?,
                None => self.answer_progress(),
            }
            self.poll_notify_timer(context);
            if !had_request && woken.is_none() && self.responses.is_empty() {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Begins or finishes one request. Returns false if it has to wait.
    fn poll_request(&mut self, context: &mut Context<'_>) -> EtcdResult<bool> {
        if let Some(running) = &mut self.running {
            let Poll::Ready(finished) = running.poll_unpin(context) else { return Ok(false) };
            self.running = None;
            match finished {
                FinishedRequest::Create(request, result) => {
                    self.finish_create(&request, *result)?
                }
                FinishedRequest::Progress(Ok(revision)) => self.want_progress(revision),
                // As in etcd, a request for progress can stay without a response.
                FinishedRequest::Progress(Err(_)) => {}
            }
            return Ok(true);
        }
        let Some(requests) = &mut self.requests else { return Ok(false) };
        let Poll::Ready(request) = requests.poll_next_unpin(context) else { return Ok(false) };
        match request.transpose()?.map(|request| request.request_union) {
            None => self.requests = None,
            Some(None) => {}
            Some(Some(RequestUnion::CreateRequest(request))) => self.begin_create(request),
            Some(Some(RequestUnion::CancelRequest(request))) => self.cancel(request.watch_id),
            Some(Some(RequestUnion::ProgressRequest(_))) => self.begin_progress(),
        }
        Ok(true)
    }

    fn begin_create(&mut self, request: WatchCreateRequest) {
        let key =
            if request.key.is_empty() { Bytes::from_static(&[0]) } else { request.key.clone() };
        let range = KeyRangeV1::with_end(key, request.range_end.clone());
        if range.is_empty() {
            return self.refuse("mvcc: watcher range is empty".into());
        }
        if request.watch_id != 0 && self.watchers.contains_key(&request.watch_id) {
            return self.refuse("mvcc: duplicate watch ID provided on the WatchStream".into());
        }
        let after = match u64::try_from(request.start_revision) {
            Ok(0) => None,
            // The revision 1 is that of an empty store, and has no events.
            Ok(start) => Some(LogIndex((start - 1).max(1))),
            Err(_) => return self.refuse(EtcdError::COMPACTED.to_string()),
        };
        let (mut feed, member) = (self.feed.clone(), Arc::clone(&self.call.member));
        self.running = Some(Box::pin(async move {
            loop {
                // As in etcd, a watcher needs no leader. Clients that do ask for `hasleader`.
                feed.consistency =
                    if member.has_leader() { Consistency::Default } else { Consistency::Stale };
                match feed.subscribe(Some(&range), after).await {
                    Err(error) if error.kind().is_unanswered() => {}
                    result => return FinishedRequest::Create(request, Box::new(result)),
                }
                sleep(CREATE_PAUSE).await;
            }
        }));
    }

    fn finish_create(
        &mut self,
        request: &WatchCreateRequest,
        result: Result<ChangeSubscription, RpcError>,
    ) -> EtcdResult<()> {
        let created =
            |header, id| EncodedResponse { created: true, ..EncodedResponse::new(header, id) };
        match result {
            Ok(subscription) => {
                let id = self.choose_id(request);
                self.responses.push_back(created(self.call.header(subscription.revision()), id));
                self.sent = self.sent.max(subscription.revision());
                let waker = WatcherWaker::new(&self.ready, id);
                waker.enlist();
                let (format, wants_notification) =
                    (EventFormat::new(request), request.progress_notify);
                let watcher =
                    Watcher { subscription, format, waker, wants_notification, is_quiet: true };
                self.watchers.insert(id, watcher);
                if wants_notification && self.notify_timer.is_none() {
                    self.notify_timer = Some(Box::pin(sleep(NOTIFY_INTERVAL)));
                }
            }
            // This says nothing about the watcher. Clients open the stream again.
            Err(error @ RpcError::Protocol(_)) => return Err(error.into()),
            Err(error) => match first_available(&error) {
                // Clients expect a compacted watcher to be created first.
                Some(first) => {
                    let id = self.choose_id(request);
                    self.responses.push_back(created(self.call.recent_header(), id));
                    self.responses.push_back(EncodedResponse::compacted(&self.call, id, first));
                }
                None => self.refuse(reason(error)),
            },
        }
        Ok(())
    }

    fn choose_id(&mut self, request: &WatchCreateRequest) -> i64 {
        if request.watch_id != 0 {
            return request.watch_id;
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    fn refuse(&mut self, reason: String) {
        self.responses.push_back(EncodedResponse::refusal(&self.call, reason));
    }

    fn cancel(&mut self, id: i64) {
        if self.watchers.remove(&id).is_some() {
            let response = EncodedResponse::new(self.call.recent_header(), id);
            self.responses.push_back(EncodedResponse { canceled: true, ..response });
        }
    }

    fn poll_watcher(&mut self, id: i64) -> EtcdResult<()> {
        let Some(watcher) = self.watchers.get_mut(&id) else { return Ok(()) };
        let waker = watcher.waker.for_poll();
        match watcher.subscription.poll_update(&mut Context::from_waker(&waker)) {
            Poll::Pending => {}
            Poll::Ready(Ok(update)) => {
                watcher.waker.enlist();
                let responses = watcher.format.responses(&self.call, id, &update);
                if !responses.is_empty() {
                    (watcher.is_quiet, self.sent) = (false, self.sent.max(update.complete));
                    self.responses.extend(responses);
                }
            }
            Poll::Ready(Err(RpcError::Leaving)) => return Err(EtcdError::STOPPED),
            Poll::Ready(Err(error)) => {
                self.watchers.remove(&id);
                let Some(first) = first_available(&error) else {
                    // Go's client hides why a running watcher is cancelled. After this error, it logs in
                    // again and creates its watchers again, and reports those that are refused.
                    let text = format!("muster: watch again: {}", EtcdError::from(error));
                    return Err(EtcdError::new(GrpcCode::Unavailable, text));
                };
                self.responses.push_back(EncodedResponse::compacted(&self.call, id, first));
            }
        }
        Ok(())
    }

    /// Reads the current revision. Kubernetes compares the response with that of a linearizable read.
    fn begin_progress(&mut self) {
        let Some(watcher) = self.watchers.values().next() else { return };
        let (feed, range) = (self.feed.clone(), watcher.subscription.range().clone());
        self.running =
            Some(Box::pin(async move { FinishedRequest::Progress(feed.revision(&range).await) }));
    }

    fn want_progress(&mut self, revision: LogIndex) {
        let wanted = self.progress.get_or_insert(WantedProgress { revision, requests: 0 });
        wanted.revision = wanted.revision.max(revision);
        wanted.requests = (wanted.requests + 1).min(PROGRESS_REQUESTS_MAX);
    }

    /// Answers the requests for progress if all watchers have got their events up to one revision, and
    /// none beyond it. Otherwise, makes the others get there.
    fn answer_progress(&mut self) {
        let Some(wanted) = self.progress.take() else { return };
        let revision = wanted.revision.max(self.sent);
        let mut is_reached = true;
        for Watcher { subscription, .. } in self.watchers.values_mut() {
            if subscription.after() > revision {
                // The client would continue this watcher at an earlier revision than it wants.
                return;
            }
            if subscription.complete() < revision {
                subscription.request_progress(revision);
                is_reached = false;
            }
        }
        if !is_reached {
            self.progress = Some(wanted);
        } else if !self.watchers.is_empty() {
            self.sent = revision;
            let response = EncodedResponse::new(self.call.header(revision), NO_WATCHER);
            self.responses.extend(std::iter::repeat_n(response, wanted.requests));
        }
    }

    fn poll_notify_timer(&mut self, context: &mut Context<'_>) {
        while let Some(timer) = &mut self.notify_timer
            && timer.poll_unpin(context).is_ready()
        {
            timer.set(sleep(NOTIFY_INTERVAL));
            for (id, watcher) in
                self.watchers.iter_mut().filter(|(_, each)| each.wants_notification)
            {
                let (complete, subscription) =
                    (watcher.subscription.complete(), &watcher.subscription);
                let has_begun =
                    complete > subscription.after() || complete <= subscription.revision();
                if std::mem::replace(&mut watcher.is_quiet, true) && has_begun {
                    self.sent = self.sent.max(complete);
                    self.responses.push_back(EncodedResponse::new(self.call.header(complete), *id));
                }
            }
        }
    }
}
