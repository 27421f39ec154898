//! Writes of znodes with reads between them. All writes are proposed at once, and each read is answered
//! from a [capture](crate::tree_captures) of the tree after the write before it.

use model::rpc::{Request, RpcError};
use model::znode::{
    REPLY_BYTES, TOGETHER_BYTES_MAX, ZnodeErrorV1, ZnodeOp, ZnodeRead, ZnodeReads, ZnodeReply,
    ZnodeWrites,
};
use model::{LogIndex, wire};

use crate::acl::ZnodePermissions;
use crate::endpoint::read::znodes::answer;
use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult, rejected};

impl Endpoint {
    /// Carries out [`ZnodeOp::Mixed`].
    pub(super) async fn write_and_read(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        batch: &ZnodeWrites,
        reads: &[Vec<ZnodeRead>],
    ) -> WriteResult {
        let caller = ZnodePermissions::new(frame.subject).verified(&batch.caller);
        let mut batch = ZnodeWrites { caller, ..batch.clone() };
        let fitting = self.fitting_writes(frame, &batch, reads);
        batch.writes.truncate(fitting + 1);
        let captures =
            self.parts.consensus.tree_captures().ok_or_else(RpcError::unexpected_reply)?;
        let mut waiting = Vec::with_capacity(fitting);
        for (reads, offset) in reads.iter().take(fitting).zip(0..) {
            let number = batch.first.wrapping_add(offset);
            waiting.push(
                (!reads.is_empty()).then(|| (reads, captures.request(batch.session, number))),
            );
        }
        let (index, body) = self.write_in_order(frame, request, &batch).await?;
        let mut results: Vec<_> = match ZnodeReply::try_from(body)? {
            ZnodeReply::Written(outcomes) => {
                outcomes.into_iter().map(|it| (it, Vec::new())).collect()
            }
            lost => return Ok((index, lost.into())),
        };
        let mut bytes = 0;
        for ((_, answers), waiting) in results.iter_mut().zip(waiting) {
            let Some((reads, capture)) = waiting else { continue };
            let tree = capture.take().ok_or_else(RpcError::unexpected_reply)?;
            for read in reads {
                let found = answer(frame.subject, &tree, &batch.caller, read);
                bytes += wire::encoded_length(&found);
                if bytes > TOGETHER_BYTES_MAX {
                    return Err(rejected("other clients have made the answers too large"));
                }
                if found == Err(ZnodeErrorV1::NoAuth) {
                    self.audit_refused_read(request, &batch, read);
                }
                answers.push(found);
            }
        }
        Ok((index, ZnodeReply::Mixed(results).into()))
    }

    /// Returns the number of writes whose reads fit into the reply. This must be known beforehand,
    /// because a read cannot be sent again once a later write has been applied.
    fn fitting_writes(
        &self,
        frame: &WriteScope<'_>,
        batch: &ZnodeWrites,
        reads: &[Vec<ZnodeRead>],
    ) -> usize {
        let state = self.parts.consensus.state();
        let tree = state.znodes(frame.namespace);
        // An answer can grow by all that the writes before it carry.
        let (mut written, mut current, mut growth) = (0, 0, 0);
        let fitting = batch.writes.iter().zip(reads).take_while(|(steps, reads)| {
            written += wire::encoded_length(steps);
            reads.iter().all(|read| {
                current += wire::encoded_length(&answer(frame.subject, tree, &batch.caller, read));
                growth += written;
                current <= REPLY_BYTES && growth <= TOGETHER_BYTES_MAX / 4
            })
        });
        fitting.count()
    }

    fn audit_refused_read(&self, whole: &Request, batch: &ZnodeWrites, read: &ZnodeRead) {
        let op =
            || ZnodeOp::Read(ZnodeReads { reads: vec![read.clone()], ..ZnodeReads::default() });
        if let Some(request) = self.request_for_audit(whole, &batch.caller, op) {
            let refusal = ZnodeReply::Answers(vec![Err(ZnodeErrorV1::NoAuth)]).into();
            self.end_audit(None, &request, self.reply(LogIndex::ZERO, refusal).as_ref());
        }
    }
}
