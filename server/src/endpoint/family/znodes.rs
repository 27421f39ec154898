//! Writes of znodes, and ZooKeeper's sessions.

use futures_util::future::join_all;
use model::command::Command;
use model::rpc::{Body, RpcError};
use model::znode::{
    BATCH_MAX, REQUEST_BYTES_MAX, SESSION_TIMEOUT_MS, SESSIONS_MAX, STEPS_MAX, SessionLossV1,
    WriteOutcomeV1, ZnodeCommandV1, ZnodeErrorV1, ZnodeOp, ZnodeReply, ZnodeStepV1, ZnodeWrites,
    copy, parent_of,
};
use model::{LogIndex, wire};

use crate::acl::ZnodePermissions;
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, rejected};
use crate::planted::{Bug, planted};

/// Checks the limits of an operation, before anything else works on it.
pub(super) fn check_limits(op: &ZnodeOp) -> Result<(), RpcError> {
    let (caller, count) = match op {
        ZnodeOp::Open { timeout_ms, .. } | ZnodeOp::Attach { timeout_ms, .. }
            if !SESSION_TIMEOUT_MS.contains(timeout_ms) =>
        {
            return Err(rejected("the timeout of a session must be between 1s and 24h"));
        }
        ZnodeOp::Open { .. } | ZnodeOp::Attach { .. } | ZnodeOp::Close(_) => return Ok(()),
        ZnodeOp::Import(znodes) => {
            if znodes.len() > BATCH_MAX || wire::encoded_length(znodes) > REQUEST_BYTES_MAX {
                return Err(rejected(format!(
                    "more than {BATCH_MAX} znodes or {REQUEST_BYTES_MAX} bytes"
                )));
            }
            return znodes
                .iter()
                .try_for_each(copy::validate)
                .map_err(|it| rejected(it.to_string()));
        }
        ZnodeOp::Read(reads) => (&reads.caller, reads.reads.len()),
        ZnodeOp::Write(batch) => {
            if batch.writes.iter().any(|steps| steps.len() > STEPS_MAX) {
                return Err(rejected(format!("a write can have {STEPS_MAX} steps at most")));
            }
            if wire::encoded_length(batch) > REQUEST_BYTES_MAX {
                return Err(rejected(format!("the writes exceed {REQUEST_BYTES_MAX} bytes")));
            }
            (&batch.caller, batch.writes.len())
        }
    };
    if count > BATCH_MAX {
        return Err(rejected(format!("more than {BATCH_MAX} reads or writes of znodes at once")));
    }
    match caller.is_within_limits() {
        true => Ok(()),
        false => Err(rejected("the connection has too many or too long identities")),
    }
}

impl Endpoint {
    pub(in crate::endpoint) async fn write_znodes(
        &self,
        frame: &WriteScope<'_>,
        op: &ZnodeOp,
    ) -> Result<(LogIndex, Body), RpcError> {
        let (consensus, owner) = (&self.parts.consensus, frame.accessor());
        let revision = || consensus.state().znode_revision(frame.namespace);
        let command = match *op {
            ZnodeOp::Write(ref batch) => return self.write_in_order(frame, batch).await,
            ZnodeOp::Read(_) => return Err(rejected("this operation is not a write")),
            ZnodeOp::Import(ref znodes) => ZnodeCommandV1::Import(znodes.clone()),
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
                let stored = consensus.state().znodes(frame.namespace).session(id).copied();
                if stored.is_none_or(|session| session.password_hash != password_hash) {
                    return Ok((revision(), ZnodeReply::Lost(SessionLossV1::Expired).into()));
                }
                ZnodeCommandV1::Attach { id, timeout_ms, password_hash, owner }
            }
        };
        let (_, body) = self.propose(frame, Command::ZnodeV1(Box::new(command))).await?;
        Ok((revision(), body))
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
    async fn write_in_order(
        &self,
        frame: &WriteScope<'_>,
        batch: &ZnodeWrites,
    ) -> Result<(LogIndex, Body), RpcError> {
        // The numbers of the writes take the place of a retry stamp.
        let frame = &frame.without_retry();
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
        let mut proposals = Vec::with_capacity(batch.writes.len());
        for (steps, offset) in batch.writes.iter().zip(0..) {
            let command = ZnodeCommandV1::Write {
                session: batch.session,
                number: batch.first.wrapping_add(offset),
                caller: token.verified(&batch.caller),
                steps: steps.iter().map(checked).collect(),
            };
            proposals.push(self.propose(frame, Command::ZnodeV1(Box::new(command))));
        }
        // Each proposal enters the log's queue when it is first polled, which happens in order.
        let mut outcomes: Vec<WriteOutcomeV1> = Vec::with_capacity(proposals.len());
        for result in join_all(proposals).await {
            match result.and_then(|(_, body)| ZnodeReply::try_from(body)) {
                Ok(ZnodeReply::Written(outcome)) => outcomes.extend(outcome),
                _ if !outcomes.is_empty() => break,
                other => {
                    let revision = self.parts.consensus.state().znode_revision(frame.namespace);
                    return Ok((revision, other?.into()));
                }
            }
        }
        let last = outcomes.last().ok_or_else(|| rejected("the operation has no write"))?;
        Ok((last.revision, ZnodeReply::Written(outcomes).into()))
    }
}
