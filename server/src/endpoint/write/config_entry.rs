//! Handles changes of config entries. [`crate::config_entry`] checks them.

use model::LogIndex;
use model::command::Command;
use model::config_entry::ConfigEntryWrite;
use model::rpc::{Body, Request, RpcError};

use super::WriteScope;
use crate::acl::{Subject, primary_datacenter};
use crate::config_entry::EntryChange;
use crate::endpoint::Endpoint;

impl Endpoint {
    /// Checks and stores a change, or has the primary datacenter do it.
    pub(super) async fn write_config_entry(
        &self,
        frame: &WriteScope<'_>,
        subject: &Subject,
        request: &Request,
        write: &ConfigEntryWrite,
    ) -> Result<(LogIndex, Body), RpcError> {
        if let Some(primary) = primary_datacenter(&self.parts.config) {
            // Requests of agents name no datacenter. A request that names one comes from another
            // datacenter, which considers this datacenter the primary one. Forwarding it could
            // create a loop.
            if !request.dc.is_empty() {
                return Err(RpcError::NoPathToDatacenter);
            }
            let rounds = &self.parts.duties.config_rounds;
            return self.write_in_primary(&primary, request, Some(rounds)).await;
        }
        let change = EntryChange::new(subject, write)?;
        let _turn = self.parts.duties.config_changes.next().await?;
        // A new leader may not have applied all log entries yet. Wait until it has.
        self.parts.consensus.confirm_lease().await?;
        change.check_references(&self.parts.consensus.state(), &request.namespace)?;
        self.propose(frame, Command::ConfigEntryV1(change.command)).await
    }
}
