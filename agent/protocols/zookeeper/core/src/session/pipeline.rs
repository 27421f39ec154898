//! Works through the requests of a connection in their order, and puts events between the replies.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::task::Waker;

use model::rpc::{Consistency, RpcError};
use model::znode::{
    BATCH_MAX, DIGESTS_MAX, ID_BYTES_MAX, STEPS_MAX, SessionErrorV1, SessionTicketV1,
    StepFailureV1, TOGETHER_BYTES_MAX, WriteOutcomeV1, ZnodeAnswer, ZnodeCallerV1, ZnodeCreateV1,
    ZnodeErrorV1, ZnodeOp, ZnodeRead, ZnodeReads, ZnodeReply, ZnodeResultV1, ZnodeStepV1,
    ZnodeWrites, identity,
};
use model::{LogIndex, Name};
use tokio::time::Instant;

use super::queue::{FormerWatchKind, QueuedWork, RequestPart, RequestQueue};
use super::translate::{self, AclAuthor, ReadResult};
use crate::codec::{Reply, Request, Response, WatchEvent, code, op};
use crate::output::OutputBuffer;
use crate::planted::{Bug, planted};
use crate::watch::{WatchKind, WatchTable, Watches};
use crate::{CloseReason, DriverAction, LoginResult, RefusedRequest};

/// Size in bytes up to which several requests share an operation.
const BATCH_BYTES: usize = 1 << 20;

/// The servers' answer to one entry of the queue.
enum Outcome {
    Read(ReadResult),
    Write(Result<Vec<ZnodeResultV1>, StepFailureV1>),
    /// The result of `sync` and of `closeSession`.
    Done,
}

impl Outcome {
    /// Returns the position of the step that has failed, which is 0 outside of a `multi`.
    fn failed_step(&self) -> usize {
        match self {
            Self::Write(Err(failure)) => failure.position as usize,
            _ => 0,
        }
    }
}

/// The requests, identities and watches of one connection.
#[derive(Default)]
pub(super) struct Pipeline {
    pub(super) queue: RequestQueue,
    /// Number of the first entries of the queue that wait for the result of an action.
    in_flight: usize,
    /// The outcomes of the first entries of the queue, with the revisions that they reflect.
    outcomes: VecDeque<(LogIndex, Outcome)>,
    caller: ZnodeCallerV1,
    /// Whether a login stands for all whom Muster's rules allow, and whether one of these has an id.
    has_rules_login: bool,
    has_rules_id: bool,
    /// The latest request that has got `NoAuth`.
    pub(super) refused: Option<RefusedRequest>,
    next_write: u64,
    /// The highest revision that a server has reported to this connection.
    pub(super) seen: LogIndex,
    /// `None` until the first watch, so that other connections do not need the changes.
    watches: Option<Watches>,
    /// Until when the events about the children of a path may wait, unless something else is sent.
    pub(super) delays: BTreeMap<Name, Instant>,
    /// The results of the current `multiRead`, and their size.
    parts: Vec<Result<(i32, Response), i32>>,
    parts_bytes: usize,
}

impl Pipeline {
    pub(super) fn new(address: IpAddr) -> Self {
        let caller = ZnodeCallerV1 { address: Some(address), ..ZnodeCallerV1::default() };
        Self { caller, ..Self::default() }
    }

    pub(super) fn on_certificate(&mut self, subject: &str) {
        self.caller
            .digests
            .extend(Some(identity("x509", subject)).filter(|id| id.len() <= ID_BYTES_MAX));
    }

    pub(super) fn watch_count(&self) -> usize {
        self.watches.as_ref().map_or(0, Watches::count)
    }

    /// Whether the client has asked to close its session, and waits only for that.
    pub(super) fn is_closing(&self) -> bool {
        let first = self.queue.entries().front();
        first.is_some_and(|first| matches!(first.work, RequestPart::Request(Request::CloseSession)))
    }

    /// Sends all replies and events that are due, and returns the next action if there is one.
    pub(super) fn advance(
        &mut self,
        session: SessionTicketV1,
        output: &mut OutputBuffer,
        now: Instant,
        waker: &Waker,
    ) -> Result<Option<DriverAction>, CloseReason> {
        self.delays.retain(|_, end| now < *end);
        while self.in_flight == 0 && !output.is_full() {
            if let Some(&(index, _)) = self.outcomes.front() {
                if let Some(watches) = &mut self.watches
                    && !watches.catch_up(index, &self.caller, output, waker)?
                    && !planted(Bug::ReplyOvertakesEvent)
                {
                    return Ok(None);
                }
                self.answer_first(output, now)?;
                continue;
            }
            if let Some(watches) = &mut self.watches {
                let is_done = !self.delays.is_empty()
                    && watches.has_only_delayed(|path| self.delays.contains_key(path), waker)?
                    || watches.send_events(None, &self.caller, output, waker)?;
                watches.settle();
                if !is_done {
                    return Ok(None);
                }
            }
            if self.queue.entries().is_empty() {
                return Ok(None);
            }
            if let Some(action) = self.begin(session) {
                self.in_flight = self.in_flight.max(1);
                return Ok(Some(action));
            }
            self.answer_locally(output, now)?;
        }
        self.watches.as_ref().map_or(Ok(()), |watches| watches.check(waker))?;
        Ok(None)
    }

    /// Records the reply to the operation in flight. Entries that it leaves out are sent again.
    pub(super) fn on_reply(
        &mut self,
        index: LogIndex,
        reply: ZnodeReply,
    ) -> Result<(), CloseReason> {
        let before = self.seen;
        self.seen = self.seen.max(index);
        match reply {
            ZnodeReply::Answers(answers) if !answers.is_empty() => {
                self.outcomes.extend(answers.into_iter().map(|it| (index, Outcome::Read(it))));
            }
            ZnodeReply::Answers(_) | ZnodeReply::Closed => {
                self.outcomes.push_back((index, Outcome::Done));
            }
            ZnodeReply::Written(outcomes) => {
                for outcome in outcomes {
                    self.on_written(outcome);
                }
                if planted(Bug::ReadOvertakesWrite) {
                    self.seen = before;
                }
            }
            ZnodeReply::Mixed(results) => {
                for (outcome, answers) in results {
                    let revision = outcome.revision;
                    self.on_written(outcome);
                    self.outcomes
                        .extend(answers.into_iter().map(|it| (revision, Outcome::Read(it))));
                }
            }
            ZnodeReply::Lost(SessionErrorV1::Expired) => return Err(CloseReason::Expired),
            ZnodeReply::Lost(SessionErrorV1::Moved) => return Err(CloseReason::Moved),
            ZnodeReply::Lost(SessionErrorV1::OutOfOrder) => {
                let error = RpcError::Broken("a write may have been applied".to_owned());
                return Err(CloseReason::Unavailable(error));
            }
            ZnodeReply::Attached(_) | ZnodeReply::Imported(_) => {}
        }
        match (1..=std::mem::take(&mut self.in_flight)).contains(&self.outcomes.len()) {
            true => Ok(()),
            false => Err(CloseReason::Unavailable(RpcError::unexpected_reply())),
        }
    }

    fn on_written(&mut self, outcome: WriteOutcomeV1) {
        self.next_write += 1;
        self.seen = self.seen.max(outcome.revision);
        self.outcomes.push_back((outcome.revision, Outcome::Write(outcome.results)));
    }

    /// Records that the operation in flight had no effect, so that it is sent again.
    pub(super) fn on_refusal(&mut self) {
        self.in_flight = 0;
    }

    pub(super) fn on_table(&mut self, table: Arc<WatchTable>) {
        (self.in_flight, self.watches) = (0, Some(Watches::new(table)));
    }

    pub(super) fn on_authentication(
        &mut self,
        result: LoginResult,
        output: &mut OutputBuffer,
        now: Instant,
    ) -> Result<(), CloseReason> {
        self.in_flight = 0;
        let mut token = None;
        let end = match result {
            LoginResult::Challenge(challenge) => {
                token = challenge;
                None
            }
            LoginResult::Accepted { id, proof, has_new_token, is_super, means_rules } => {
                token = proof;
                self.has_rules_login |= means_rules;
                self.has_rules_id |= means_rules && id.is_some();
                let digests = &mut self.caller.digests;
                digests.extend(id.filter(|id| !digests.contains(id)));
                self.caller.is_super = is_super;
                // The table of another token has other events, and is at another index.
                let former = self.watches.take_if(|_| has_new_token);
                self.seen = self.seen.max(former.as_ref().map_or(self.seen, Watches::not_before));
                if digests.len() > DIGESTS_MAX || digests.iter().any(|id| id.len() > ID_BYTES_MAX) {
                    Some(CloseReason::AuthFailed)
                } else {
                    former.filter(|watches| watches.count() > 0).map(|_| CloseReason::NewToken)
                }
            }
            LoginResult::Refused => Some(CloseReason::AuthFailed),
            LoginResult::Unavailable(error) => return Err(CloseReason::Unavailable(error)),
        };
        if let Some(QueuedWork { xid, work, arrived, .. }) = self.queue.pop() {
            let is_refused = end == Some(CloseReason::AuthFailed);
            let result = match work {
                RequestPart::Request(Request::Sasl { .. }) if is_refused => {
                    Ok(Response::SaslRefusal)
                }
                RequestPart::Request(Request::Sasl { .. }) => Ok(Response::Token(token)),
                _ if is_refused => Err(code::AUTH_FAILED),
                _ => Ok(Response::Empty),
            };
            output.reply(&Reply { xid, zxid: 0, result }, now - arrived);
        }
        end.map_or(Ok(()), Err)
    }

    /// Returns the action for the first entries of the queue, unless the first one needs none.
    fn begin(&mut self, session: SessionTicketV1) -> Option<DriverAction> {
        match &self.queue.entries().front()?.work {
            RequestPart::Request(Request::Sync { .. }) => {
                let reads = ZnodeReads { caller: self.caller.clone(), ..ZnodeReads::default() };
                Some(DriverAction::Send(ZnodeOp::Read(reads), Consistency::Consistent))
            }
            RequestPart::Request(Request::CloseSession) => {
                Some(DriverAction::Send(ZnodeOp::Close(session), Consistency::Default))
            }
            RequestPart::Request(Request::Auth { scheme, credentials }) => {
                Some(DriverAction::Authenticate(Name::clone(scheme), credentials.clone()))
            }
            RequestPart::Request(Request::Sasl { token }) => {
                Some(DriverAction::Sasl(token.clone()))
            }
            work if self.watches.is_none() && translate::watch(work).is_some() => {
                Some(DriverAction::JoinTable)
            }
            RequestPart::Part(_) => {
                let entries = self.queue.entries().iter().take(STEPS_MAX);
                let parts: Vec<_> = entries.map_while(|it| translate::part(&it.work)).collect();
                self.in_flight = parts.len();
                Some(self.send_reads(vec![ZnodeRead::Together(parts)]))
            }
            _ => self.begin_reads(session).or_else(|| self.begin_writes(session)),
        }
    }

    fn begin_reads(&mut self, session: SessionTicketV1) -> Option<DriverAction> {
        let (mut reads, mut bytes) = (Vec::new(), 0);
        for entry in self.queue.entries().iter().take(BATCH_MAX) {
            let Some(read) = translate::read(&entry.work, session.id) else {
                break;
            };
            bytes += entry.bytes;
            if bytes > BATCH_BYTES && !reads.is_empty() {
                break;
            }
            if let Some((kind, path)) = translate::watch(&entry.work)
                && !self.watches.as_mut().is_some_and(|watches| watches.prepare(kind, path))
            {
                break;
            }
            reads.push(read);
        }
        self.in_flight = Some(reads.len()).filter(|count| *count > 0)?;
        Some(self.send_reads(reads))
    }

    fn send_reads(&self, reads: Vec<ZnodeRead>) -> DriverAction {
        let not_before =
            self.watches.as_ref().map_or(self.seen, Watches::not_before).max(self.seen);
        let reads = ZnodeReads { caller: self.caller.clone(), not_before, reads };
        DriverAction::Send(ZnodeOp::Read(reads), Consistency::Stale)
    }

    /// Sends writes with the reads between them, so that these do not make each write wait for its own
    /// commit. Reads after the last write are left for the nearest server.
    fn begin_writes(&mut self, session: SessionTicketV1) -> Option<DriverAction> {
        let (mut writes, mut bytes) = (Vec::new(), 0);
        let (mut between, mut reads) = (Vec::new(), Vec::new());
        // A token alone must not open znodes that a password or a certificate is to protect.
        let means_rules =
            self.has_rules_id || (self.has_rules_login && self.caller.digests.is_empty());
        let author = AclAuthor { caller: &self.caller, means_rules };
        for entry in self.queue.entries().iter().take(BATCH_MAX) {
            let Some(steps) = translate::steps(&entry.work, author) else {
                bytes += entry.bytes;
                let may_join = !writes.is_empty() && matches!(entry.work, RequestPart::Request(_));
                let Some(read) = translate::read(&entry.work, session.id).filter(|_| may_join)
                else {
                    break;
                };
                if let Some((kind, path)) = translate::watch(&entry.work)
                    && !self.watches.as_mut().is_some_and(|watches| watches.prepare(kind, path))
                {
                    break;
                }
                reads.push(read);
                continue;
            };
            // The scheme `auth` makes an ACL larger than it was in the request.
            let acls = steps.iter().map(|step| match step {
                ZnodeStepV1::Create(ZnodeCreateV1 { acl, .. })
                | ZnodeStepV1::SetAcl { acl, .. } => acl.bytes(),
                _ => 0,
            });
            bytes += entry.bytes + acls.sum::<usize>();
            if bytes > BATCH_BYTES && !writes.is_empty() {
                break;
            }
            if !writes.is_empty() {
                between.push(std::mem::take(&mut reads));
            }
            writes.push(steps);
        }
        let read_count: usize = between.iter().map(Vec::len).sum();
        self.in_flight = Some(writes.len() + read_count).filter(|count| *count > 0)?;
        let (first, caller) = (self.next_write, self.caller.clone());
        let writes = ZnodeWrites { session, first, caller, writes };
        let op =
            if read_count == 0 { ZnodeOp::Write(writes) } else { ZnodeOp::Mixed(writes, between) };
        Some(DriverAction::Send(op, Consistency::Default))
    }

    /// Answers the first entry with its outcome. All earlier events have been sent.
    fn answer_first(&mut self, output: &mut OutputBuffer, now: Instant) -> Result<(), CloseReason> {
        let (Some((index, outcome)), Some(QueuedWork { xid, work, arrived, .. })) =
            (self.outcomes.pop_front(), self.queue.pop())
        else {
            return Ok(());
        };
        if self.outcomes.is_empty() {
            self.outcomes.shrink_to(16);
        }
        if let Outcome::Read(result) = &outcome
            && let (Some((kind, path)), Some(watches)) =
                (translate::watch(&work), &mut self.watches)
        {
            if let Some(missed) = translate::missed_event(&work, result) {
                if !matches!(work, RequestPart::Rewatch(FormerWatchKind::Unreadable(_), ..)) {
                    output.event(&WatchEvent {
                        kind: missed as i32,
                        path: Name::clone(path),
                        zxid: -1,
                    });
                }
            } else if let Some(work) = translate::second_read(&work, result) {
                let entry = QueuedWork { xid, work, bytes: path.len(), arrived };
                self.queue.insert(self.outcomes.len(), entry);
            } else if translate::sets_watch(&work, result) {
                watches.set(kind, path, true);
            }
        }
        if let RequestPart::Request(request) | RequestPart::Part(request) = &work
            && let Outcome::Read(Err(error)) | Outcome::Write(Err(StepFailureV1 { error, .. })) =
                &outcome
            && *error == ZnodeErrorV1::NoAuth
        {
            self.refused = translate::refused(request, outcome.failed_step());
        }
        let result = match (&work, outcome) {
            // The zxid of the client must not rise before it has set all its watches again.
            (RequestPart::Rewatch(..), Outcome::Read(_)) => return Ok(()),
            (RequestPart::Part(part), Outcome::Read(result)) => {
                self.add_part(part, result);
                output.shown = output.shown.max(index);
                return Ok(());
            }
            (RequestPart::Request(request), Outcome::Read(it)) => {
                translate::read_response(request, it)
            }
            (RequestPart::Request(request), Outcome::Write(it)) => {
                translate::write_response(request, it)
            }
            (RequestPart::Request(Request::Sync { path }), Outcome::Done) => {
                Ok(Response::Path(Name::clone(path)))
            }
            (RequestPart::Request(Request::CloseSession), Outcome::Done) => Ok(Response::Empty),
            _ => return Err(CloseReason::Unavailable(RpcError::unexpected_reply())),
        };
        output.shown = output.shown.max(index);
        output.reply(&Reply { xid, zxid: output.zxid(), result }, now - arrived);
        match work {
            RequestPart::Request(Request::CloseSession) => Err(CloseReason::SessionClosed),
            _ => Ok(()),
        }
    }

    fn add_part(&mut self, part: &Request, result: ReadResult) {
        self.parts_bytes += match &result {
            Ok(ZnodeAnswer::Data(data, _)) => data.as_ref().map_or(0, |data| data.len()),
            Ok(ZnodeAnswer::Children(names, _)) => names.iter().map(|name| name.len() + 4).sum(),
            _ => 0,
        };
        let has_room = self.parts_bytes <= TOGETHER_BYTES_MAX;
        let result = if has_room { result } else { Err(ZnodeErrorV1::QuotaExceeded) };
        self.parts.push(translate::read_response(part, result).map(|it| (part.op(), it)));
    }

    /// Answers the first entry, for which there is no action.
    fn answer_locally(
        &mut self,
        output: &mut OutputBuffer,
        now: Instant,
    ) -> Result<(), CloseReason> {
        let Some(QueuedWork { xid, work, arrived, .. }) = self.queue.pop() else { return Ok(()) };
        let has_watch = translate::watch(&work).is_some();
        let result = match work {
            RequestPart::Rewatch(..) => return Err(CloseReason::TooManyWatches),
            _ if has_watch => Err(ZnodeErrorV1::QuotaExceeded.code()),
            RequestPart::BeginParts | RequestPart::Part(_) => return Ok(()),
            RequestPart::EndParts => {
                self.parts_bytes = 0;
                Ok(Response::Multi(std::mem::take(&mut self.parts)))
            }
            RequestPart::Answer(result) => result,
            RequestPart::Request(Request::Ping) => Ok(Response::Empty),
            RequestPart::Request(Request::WhoAmI) => Ok(translate::identities(&self.caller)),
            RequestPart::Request(Request::CheckWatches { path, kind }) => {
                self.find(&path, kind, false)
            }
            RequestPart::Request(Request::RemoveWatches { path, kind }) => {
                self.find(&path, kind, true)
            }
            RequestPart::Request(Request::Other(op::RECONFIG)) => Err(code::RECONFIG_DISABLED),
            RequestPart::Request(_) => Err(code::UNIMPLEMENTED),
        };
        output.reply(&Reply { xid, zxid: output.zxid(), result }, now - arrived);
        Ok(())
    }

    /// Checks that the connection has a watch of this kind, and may remove it.
    fn find(&mut self, path: &Name, kind: i32, removes: bool) -> Result<Response, i32> {
        let kinds = WatchKind::all_of(kind).ok_or(code::MARSHALLING_ERROR)?;
        let watches =
            self.watches.as_mut().filter(|it| kinds.iter().any(|kind| it.has(*kind, path)));
        let watches = watches.ok_or(code::NO_WATCHER)?;
        if removes {
            kinds.iter().for_each(|kind| watches.set(*kind, path, false));
        }
        Ok(Response::Empty)
    }
}
