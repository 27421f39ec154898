//! The operations of service segmentation. `certificate` has those of the authority, and
//! [`crate::intentions`] the rules for intentions.

use model::command::Command;
use model::connect::{ConnectOp, ConnectReply, IntentionWrite};
use model::rpc::{Body, Request, RpcError};

use crate::acl::AclSubject;
use crate::endpoint::write::{WriteScope, session};
use crate::endpoint::{Endpoint, WriteResult, rejected};
use crate::intentions;

impl Endpoint {
    /// Completes what a read has found in the tables. Also returns whether something was left out
    /// because the subject may not read it.
    pub(in crate::endpoint) fn present_connect(
        &self,
        subject: &AclSubject,
        op: &ConnectOp,
        found: Body,
    ) -> Result<(Body, bool), RpcError> {
        match (op, found) {
            (ConnectOp::Intentions(read), Body::ConfigEntries(rows)) => {
                intentions::answer(subject, read, &rows, intentions::default(&self.parts.config))
            }
            (ConnectOp::Settings, _) => Ok((self.authority_settings()?, false)),
            // The first leader is about to create a root. That wakes no read, so do not let agents
            // cache an answer without one.
            (ConnectOp::Roots, Body::Done) => Err(RpcError::NotReady),
            (_, found) => Ok((found, false)),
        }
    }

    pub(in crate::endpoint) async fn write_connect(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        op: &ConnectOp,
    ) -> WriteResult {
        match op {
            ConnectOp::Configure { config, rotates, is_forced } => {
                self.configure_authority(frame, config, *rotates, *is_forced).await
            }
            ConnectOp::WriteIntention(write) => self.write_intention(frame, request, write).await,
            _ => Err(rejected("this operation is not a write")),
        }
    }

    async fn write_intention(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        write: &IntentionWrite,
    ) -> WriteResult {
        if let Some(primary) = self.owner_of_entry(&request.op) {
            return self.write_entry_in_primary(&primary, request).await;
        }
        let id = match write {
            IntentionWrite::Create(_) => session::id(request.retry, &self.parts.rng).to_string(),
            _ => String::new(),
        };
        // The turn keeps other changes out of the entry between reading and writing it.
        let _turn = self.parts.duties.config_changes.next().await?;
        self.parts.consensus.confirm_lease().await?;
        let state = self.parts.consensus.state();
        let mut index = state.applied();
        // An earlier attempt may have made the change, but its reply was lost.
        if !request.retry.is_some_and(|retry| state.was_applied(&retry)) {
            let now_ms = self.parts.clock.wall_ms();
            let command = intentions::change(frame.subject, &state, write, &id, now_ms)?;
            drop(state);
            let stored;
            (index, stored) = self.propose(frame, Command::ConfigEntryV1(command)).await?;
            if stored != Body::Bool(true) {
                return Err(rejected("the intentions were changed meanwhile; try again"));
            }
        }
        Ok((index, ConnectReply::Written(id.into()).into()))
    }
}
