//! Handles changes of config entries. [`crate::config_entry`] checks them.

use model::Name;
use model::command::{Command, ConfigEntryCommandV1};
use model::config_entry::ConfigEntryWrite;
use model::connect::{ConnectOp, IntentionWrite};
use model::row::ObjectKeyV1;
use model::rpc::{Op, Request};

use super::WriteScope;
use crate::acl::AclSubject;
use crate::config_entry::EntryChange;
use crate::endpoint::{Endpoint, WriteResult};
use crate::intentions;

impl Endpoint {
    /// Checks and stores a change, or has the primary datacenter do it.
    pub(super) async fn write_config_entry(
        &self,
        frame: &WriteScope<'_>,
        request: &Request,
        write: &ConfigEntryWrite,
    ) -> WriteResult {
        if let Some(primary) = self.owner_of_entry(&request.op) {
            return self.write_entry_in_primary(&primary, request).await;
        }
        let change = EntryChange::new(frame.subject, write)?;
        let _turn = self.parts.duties.config_changes.next().await?;
        // A new leader may not have applied all log entries yet. Wait until it has.
        self.parts.consensus.confirm_lease().await?;
        change.check_stored(frame.subject, &self.parts.consensus.state(), &request.namespace)?;
        let written = self.propose(frame, Command::ConfigEntryV1(change.command)).await;
        // In a secondary datacenter, the entry may have had a name that a copy needs.
        self.parts.duties.replication.entries.request();
        written
    }

    /// Has the primary datacenter change a config entry, and waits for its copy.
    pub(in crate::endpoint) async fn write_entry_in_primary(
        &self,
        primary: &Name,
        request: &Request,
    ) -> WriteResult {
        self.write_in_primary(primary, request, Some(&self.parts.duties.replication.entries)).await
    }

    /// Returns the datacenter that carries out a change of an entry or an intention, unless that is this one. A
    /// secondary datacenter deletes from the entries that the primary one has never had.
    pub(in crate::endpoint) fn owner_of_entry(&self, op: &Op) -> Option<Name> {
        let state = self.parts.consensus.state();
        let primary = self.role(&state).source()?;

        let key = match op {
            Op::ConfigEntryWrite(write)
                if let ConfigEntryWrite::Delete { kind, name, .. } = &**write =>
            {
                ObjectKeyV1::entry(kind, name)
            }
            Op::Connect(op)
                if let ConnectOp::WriteIntention(write) = &**op
                    && matches!(
                        **write,
                        IntentionWrite::Delete { .. } | IntentionWrite::DeleteWithId(_)
                    ) =>
            {
                match intentions::change(&AclSubject::unlimited(), &state, write, "", 0) {
                    Ok(ConfigEntryCommandV1::Put(row, _)) => {
                        ObjectKeyV1::entry(&row.kind, &row.name)
                    }
                    Ok(ConfigEntryCommandV1::Delete(key, _)) => {
                        ObjectKeyV1::entry(&key.kind, &key.name)
                    }
                    Ok(ConfigEntryCommandV1::Copy { .. }) | Err(_) => return Some(primary),
                }
            }
            _ => return Some(primary),
        };
        (!state.global().is_only_here(&key)).then_some(primary)
    }
}
