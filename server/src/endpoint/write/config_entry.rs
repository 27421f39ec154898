//! Handles changes of config entries. [`crate::config_entry`] checks them.

use model::Name;
use model::command::Command;
use model::config_entry::ConfigEntryWrite;
use model::rpc::Request;

use super::WriteScope;
use crate::acl::primary_datacenter;
use crate::config_entry::EntryChange;
use crate::endpoint::{Endpoint, WriteResult, rejected};

/// Shortest time in milliseconds with which a change from another datacenter is passed on. With the
/// default of `rpc_hold_timeout`, this allows six steps.
const PASSED_ON_HOLD_MS_MIN: u64 = 100;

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
        let rounds = Some(&self.parts.duties.config_rounds);
        if request.dc.is_empty() {
            return self.write_in_primary(primary, request, rounds).await;
        }

        // The request comes from another datacenter. That one may have passed it on too, because it takes
        // ours for the primary one. Each step halves the time, which ends such a circle.
        let hold_ms = request.hold_ms / 2;
        if hold_ms < PASSED_ON_HOLD_MS_MIN {
            return Err(rejected(format!(
                "the change has not reached a primary datacenter: {} passes it on to {primary}; \
                 check that all servers have the same primary_datacenter",
                self.parts.config.datacenter
            )));
        }
        self.write_in_primary(primary, &Request { hold_ms, ..request.clone() }, rounds).await
    }
}
