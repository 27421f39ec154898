//! Handles changes of config entries. [`crate::config_entry`] checks them.

use model::Name;
use model::command::Command;
use model::config_entry::ConfigEntryWrite;
use model::rpc::{Request, RpcError};

use super::WriteScope;
use crate::acl::primary_datacenter;
use crate::config_entry::EntryChange;
use crate::endpoint::{Endpoint, WriteResult};

impl Endpoint {
    /// Checks and stores a change, or has the primary datacenter do it.
    pub(super) async fn write_config_entry(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        write: &ConfigEntryWrite,
    ) -> WriteResult {
        if let Some(primary) = primary_datacenter(&self.parts.config) {
            return self.write_entry_in_primary(&primary, request).await;
        }
        let change = EntryChange::new(frame.subject, write)?;
        let _turn = self.parts.duties.config_changes.next().await?;
        // A new leader may not have applied all log entries yet. Wait until it has.
        self.parts.consensus.confirm_lease().await?;
        change.check_stored(frame.subject, &self.parts.consensus.state(), &request.namespace)?;
        self.propose(frame, Command::ConfigEntryV1(change.command)).await
    }

    /// Has the primary datacenter change a config entry, and waits for its copy.
    pub(in crate::endpoint) async fn write_entry_in_primary(
        &self,
        primary: &Name,
        request: &Request,
    ) -> WriteResult {
        // Requests of agents name no datacenter. A request that names one comes from another
        // datacenter, which considers this datacenter the primary one. Forwarding it could create a
        // loop.
        if !request.dc.is_empty() {
            return Err(RpcError::NoPathToDatacenter);
        }
        self.write_in_primary(primary, request, Some(&self.parts.duties.config_rounds)).await
    }
}
