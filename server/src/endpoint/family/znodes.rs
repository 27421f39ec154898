//! Writes of znodes, and ZooKeeper's sessions.

use futures_util::future::join_all;
use model::command::Command;
use model::history::TopicV1;
use model::rpc::{Body, Request, RpcError};
use model::znode::{
    BATCH_MAX, REQUEST_BYTES_MAX, SESSION_TIMEOUT_MS, SESSIONS_MAX, STEPS_MAX, SessionErrorV1,
    WriteOutcomeV1, ZnodeCallerV1, ZnodeCommandV1, ZnodeErrorV1, ZnodeOp, ZnodeReply, ZnodeStepV1,
    ZnodeWrites, copy, parent_of,
};
use model::{Name, wire};

use crate::acl::ZnodePermissions;
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult, rejected};
use crate::planted::{Bug, planted};

const NO_WRITE: &str = "the operation has no write";

/// Checks the limits of an operation, before anything else works on it.
pub(super) fn check_limits(op: &ZnodeOp) -> Result<(), RpcError> {
    match op {
        ZnodeOp::Open { timeout_ms, .. } | ZnodeOp::Attach { timeout_ms, .. }
            if !SESSION_TIMEOUT_MS.contains(timeout_ms) =>
        {
            Err(rejected("the timeout of a session must be between 1s and 24h"))
        }
        ZnodeOp::Open { .. } | ZnodeOp::Attach { .. } | ZnodeOp::Close(_) => Ok(()),
        ZnodeOp::Import(znodes) => {
            if znodes.len() > BATCH_MAX || wire::encoded_length(znodes) > REQUEST_BYTES_MAX {
                return Err(rejected(format!(
                    "more than {BATCH_MAX} znodes or {REQUEST_BYTES_MAX} bytes"
                )));
            }
            znodes.iter().try_for_each(copy::validate).map_err(|it| rejected(it.to_string()))
        }
        ZnodeOp::Read(reads) => check_count(reads.reads.len()).and(check_caller(&reads.caller)),
        ZnodeOp::Write(batch) => check_writes(std::slice::from_ref(batch)),
        ZnodeOp::Mixed(batch, reads) => {
            check_count(reads.len().max(reads.iter().map(Vec::len).sum()))?;
            check_writes(std::slice::from_ref(batch))
        }
        ZnodeOp::Combined(batches) => check_writes(batches),
    }
}

fn check_writes(batches: &[ZnodeWrites]) -> Result<(), RpcError> {
    if batches.is_empty() || batches.iter().any(|batch| batch.writes.is_empty()) {
        return Err(rejected(NO_WRITE));
    }
    let writes = || batches.iter().flat_map(|batch| &batch.writes);
    if writes().any(|steps| steps.len() > STEPS_MAX) {
        return Err(rejected(format!("a write can have {STEPS_MAX} steps at most")));
    }
    if batches.iter().map(wire::encoded_length).sum::<usize>() > REQUEST_BYTES_MAX {
        return Err(rejected(format!("the writes exceed {REQUEST_BYTES_MAX} bytes")));
    }
    check_count(writes().count())?;
    batches.iter().try_for_each(|batch| check_caller(&batch.caller))
}

fn check_count(count: usize) -> Result<(), RpcError> {
    match count <= BATCH_MAX {
        true => Ok(()),
        false => Err(rejected(format!("more than {BATCH_MAX} reads or writes of znodes at once"))),
    }
}

fn check_caller(caller: &ZnodeCallerV1) -> Result<(), RpcError> {
    match caller.is_within_limits() {
        true => Ok(()),
        false => Err(rejected("the connection has too many or too long identities")),
    }
}

impl Endpoint {
    pub(in crate::endpoint) async fn write_znodes(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        op: &ZnodeOp,
    ) -> WriteResult {
        let (consensus, owner) = (&self.parts.consensus, frame.accessor());
        let revision = || consensus.state().znode_revision(frame.namespace);
        let command = match *op {
            ZnodeOp::Write(ref batch) => return self.write_in_order(frame, request, batch).await,
            ZnodeOp::Mixed(ref batch, ref reads) => {
                return Box::pin(self.write_and_read(frame, request, batch, reads)).await;
            }
            ZnodeOp::Combined(ref batches) => {
                let each = batches.iter().map(|batch| self.write_in_order(frame, request, batch));
                let replies = join_all(each).await;
                let index = replies.iter().flatten().map(|(index, _)| *index).max();
                let bodies = replies.into_iter().map(|reply| Ok(reply?.1)).collect();
                return Ok((index.unwrap_or_else(revision), Body::Batch(bodies)));
            }
            ZnodeOp::Read(_) => return Err(rejected("this operation is not a write")),
            ZnodeOp::Import(ref znodes) => {
                let zxids = znodes.iter().map(|it| it.stat.create_index.max(it.stat.modify_index));
                self.continue_above(frame, TopicV1::Znodes, zxids.max().unwrap_or_default())
                    .await?;
                ZnodeCommandV1::Import(znodes.clone())
            }
            ZnodeOp::Close(session) => ZnodeCommandV1::Close(session),
            ZnodeOp::Open { timeout_ms, password_hash } => {
                if consensus.state().znodes(frame.namespace).totals().sessions
                    >= SESSIONS_MAX as u64
                {
                    let text = format!("a namespace can have {SESSIONS_MAX} sessions at most");
                    return Err(rejected(text));
                }
                ZnodeCommandV1::Open { timeout_ms, password_hash, owner }
            }
            ZnodeOp::Attach { id, timeout_ms, password_hash } => {
                // Clients of expired sessions return in large numbers, and need no log entry.
                consensus.confirm_lease().await?;
                self.end_revoked_sessions(frame, &[id]).await?;
                let stored = consensus.state().znodes(frame.namespace).session(id).copied();
                if stored.is_none_or(|session| session.password_hash != password_hash) {
                    return Ok((revision(), ZnodeReply::Lost(SessionErrorV1::Expired).into()));
                }
                ZnodeCommandV1::Attach { id, timeout_ms, password_hash, owner }
            }
        };
        let (_, body) = self.propose(frame, Command::ZnodeV1(Box::new(command))).await?;
        Ok((revision(), body))
    }

    /// Returns the request that a connection would have sent for one operation alone, if there is an
    /// audit log.
    pub(super) fn request_for_audit(
        &self,
        whole: &Request,
        caller: &ZnodeCallerV1,
        op: impl FnOnce() -> ZnodeOp,
    ) -> Option<Box<Request>> {
        self.parts.config.audit.as_ref()?;
        Some(Box::new(Request {
            token: Name::clone(&whole.token),
            namespace: Name::clone(&whole.namespace),
            trace_id: whole.trace_id,
            client: caller.address.or(whole.client),
            protocol: whole.protocol,
            ..Request::new(op().into())
        }))
    }

    /// Proposes one write. `audited` is the request that its line in the audit log describes.
    async fn propose_audited(
        &self,
        frame: &WriteScope<'_>,
        command: ZnodeCommandV1,
        audited: Option<Box<Request>>,
    ) -> WriteResult {
        let line = audited.as_ref().and_then(|request| self.audit_line(request)).map(Box::new);
        let written = self.propose(frame, Command::ZnodeV1(Box::new(command))).await;
        if let Some(request) = audited {
            let answer = written.clone().and_then(|(index, body)| self.reply(index, body));
            self.end_audit(line, &request, answer.as_ref());
        }
        written
    }

    /// Carries out [`Bug::SequenceFromChildren`].
    fn numbered_by_children(&self, frame: &WriteScope<'_>, step: &ZnodeStepV1) -> ZnodeStepV1 {
        let mut step = step.clone();
        if let ZnodeStepV1::Create(new) = &mut step
            && std::mem::take(&mut new.is_sequential)
        {
            let state = self.parts.consensus.state();
            let count = state.znodes(frame.namespace).children(parent_of(&new.path), "").count();
            new.path = format!("{}{count:010}", new.path).into();
        }
        step
    }

    /// Proposes each write as a log entry of its own. Returns the outcomes up to the first write
    /// that has none.
    pub(super) async fn write_in_order(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        batch: &ZnodeWrites,
    ) -> WriteResult {
        // The numbers of the writes take the place of a retry stamp.
        let frame = &frame.without_retry();
        if let Some(command) = self.new_session_login(frame, batch) {
            self.propose(frame, command).await?;
        }
        let token = ZnodePermissions::new(frame.subject);
        let is_disk_low = self.parts.consensus.is_disk_low();
        // A refused step is proposed too, so that its write uses up its number.
        let checked = |step: &ZnodeStepV1| match step.validate().and_then(|()| token.check(step)) {
            Err(error) => ZnodeStepV1::Fail(error),
            Ok(()) if is_disk_low && step.adds_data() => {
                ZnodeStepV1::Fail(ZnodeErrorV1::QuotaExceeded)
            }
            Ok(()) if planted(Bug::SequenceFromChildren) => self.numbered_by_children(frame, step),
            Ok(()) => step.clone(),
        };
        let proposals = batch.writes.iter().zip(0..).map(|(steps, offset)| {
            let command = ZnodeCommandV1::Write {
                session: batch.session,
                number: batch.first.wrapping_add(offset),
                caller: token.verified(&batch.caller),
                steps: steps.iter().map(checked).collect(),
            };
            let audited = self.request_for_audit(request, &batch.caller, || {
                let (caller, writes) = (ZnodeCallerV1::default(), vec![steps.clone()]);
                ZnodeOp::Write(ZnodeWrites { caller, writes, ..*batch })
            });
            self.propose_audited(frame, command, audited)
        });
        // Each proposal enters the log's queue when it is first polled, which happens in order.
        let results = join_all(proposals).await;
        let mut outcomes: Vec<WriteOutcomeV1> = Vec::with_capacity(results.len());
        for result in results {
            match result.and_then(|(_, body)| ZnodeReply::try_from(body)) {
                Ok(ZnodeReply::Written(outcome)) => outcomes.extend(outcome),
                _ if !outcomes.is_empty() => break,
                other => {
                    let revision = self.parts.consensus.state().znode_revision(frame.namespace);
                    return Ok((revision, other?.into()));
                }
            }
        }
        let last = outcomes.last().ok_or_else(|| rejected(NO_WRITE))?;
        Ok((last.revision, ZnodeReply::Written(outcomes).into()))
    }
}
