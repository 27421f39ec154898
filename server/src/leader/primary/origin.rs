//! Keeps a secondary datacenter from deleting its copies because a primary one of 0.6.0 has started empty.
//!
//! A new cluster creates a root certificate, and a restore brings back that of its snapshot. So the
//! root identifies the data of the primary datacenter. For each kind of objects, a secondary datacenter
//! notes the root from which it has last copied. Under another root, it deletes copies only after a restore.
//! Until then it copies nothing of that kind, as in an outage.

use std::sync::Arc;
use std::time::Duration;

use model::command::{Command, ConfigEntryCommandV1};
use model::row::{ConfigEntryV1, SecretV1};
use model::rpc::{Body, ConnectRoots, Op, RpcError};
use model::{LogIndex, Name};

use crate::acl::rejected;
use crate::config::NO_CONNECT;
use crate::leader::{LeaderContext, NAMESPACE};

/// The index of a list that was never written or restored.
const NEVER_CHANGED: LogIndex = LogIndex(1);

/// Identifies the data of the primary datacenter.
#[derive(Debug)]
pub(crate) struct CopyOrigin {
    primary: Name,
    /// The ids of its roots, oldest first. `None` if Connect is disabled there.
    roots: Option<Vec<Name>>,
    /// Whether an operator has replaced the roots since their creation, by a restore or a rotation.
    is_replaced: bool,
}

impl CopyOrigin {
    /// Creates the origin from the reply to a read of the roots, whose index is `index`.
    pub(crate) fn new(primary: &Name, trusted: Option<&ConnectRoots>, index: LogIndex) -> Self {
        let roots = trusted.iter().flat_map(|trusted| &trusted.roots);
        Self {
            primary: Name::clone(primary),
            roots: Some(roots.map(|root| Name::clone(&root.id)).collect()),
            is_replaced: index > trusted.map_or(NEVER_CHANGED, |trusted| trusted.create_index),
        }
    }

    /// Asks the primary datacenter. Call this after a blocking read of a list, which may have outlasted
    /// a cluster. Call it before any other read, whose list could otherwise be older than a restore.
    pub(crate) async fn read(context: &LeaderContext, primary: &Name) -> Result<Self, RpcError> {
        let answer = context.ask_primary(primary, Op::ConnectRoots, LogIndex::ZERO, Duration::ZERO);
        let reply = match answer.await {
            Err(error) if error == rejected(NO_CONNECT) => {
                return Ok(Self { primary: Name::clone(primary), roots: None, is_replaced: false });
            }
            answer => answer?,
        };

        let Body::ConnectRoots(trusted) = reply.body else {
            return Err(RpcError::unexpected_reply());
        };
        Ok(Self::new(primary, trusted.as_deref(), reply.meta.index))
    }

    /// Fails if the primary datacenter is a new cluster, unrelated to the roots that `is_known` selects.
    /// `kind` names the copies in the plural.
    pub(crate) fn require_known(
        &self,
        kind: &str,
        is_known: impl Fn(&Name) -> bool,
    ) -> Result<(), RpcError> {
        let is_related = self.is_replaced || self.roots.iter().flatten().any(is_known);
        if is_related { Ok(()) } else { Err(self.refusal(kind)) }
    }

    /// Returns the name of the row that notes the origin of one kind of copies, and the row if it exists.
    fn noted(&self, context: &LeaderContext, kind: &str) -> (Name, Option<Arc<ConfigEntryV1>>) {
        let state = context.consensus.state();
        let name: Name = format!("{kind} of {}", self.primary).into();
        let row = state.copy_origin_kind().and_then(|it| state.config_entry(NAMESPACE, &it, &name));
        (name, row)
    }

    /// Whether this datacenter has ever copied one kind from a datacenter of this name.
    pub(crate) fn is_noted(&self, context: &LeaderContext, kind: &str) -> bool {
        self.noted(context, kind).1.is_some()
    }

    /// Whether the copies of one kind are from the cluster that is the primary datacenter now. `None` without a note.
    pub(crate) fn is_same(&self, context: &LeaderContext, kind: &str) -> Option<bool> {
        let noted = self.noted(context, kind).1?;
        Some(
            self.roots.is_none()
                || self.require_known(kind, |root| note(root) == noted.json).is_ok(),
        )
    }

    /// Fails unless the copies of one kind may be made equal to the list with this `index`. `deletes`
    /// says whether that would delete any. Otherwise notes that they are from this origin.
    pub(crate) async fn admit(
        &self,
        context: &LeaderContext,
        kind: &str,
        index: LogIndex,
        deletes: bool,
    ) -> Result<(), RpcError> {
        let (name, noted) = self.noted(context, kind);
        let row_kind = context.consensus.state().copy_origin_kind();

        match noted.as_ref().filter(|_| self.roots.is_some()) {
            _ if !deletes => {}
            Some(noted) => self.require_known(kind, |root| note(root) == noted.json)?,
            // Without roots to compare, only a list that was never written shows a new cluster.
            None if index <= NEVER_CHANGED => return Err(self.refusal(kind)),
            None => {}
        }

        let newest = note(&self.roots.iter().flatten().last().cloned().unwrap_or_default());
        let news = Some(newest).filter(|json| noted.is_none_or(|noted| noted.json != *json));
        if let (Some(kind), Some(json)) = (row_kind, news) {
            let row = ConfigEntryV1 {
                kind,
                name,
                json,
                create_index: LogIndex::ZERO,
                modify_index: LogIndex::ZERO,
            };
            let command = ConfigEntryCommandV1::Put(Box::new(row), None);
            context.propose("copy-origin", Command::ConfigEntryV1(command)).await?;
        }
        Ok(())
    }

    fn refusal(&self, kind: &str) -> RpcError {
        let primary = &self.primary;
        rejected(format!(
            "the primary datacenter {primary} has started without its data, so this one keeps its \
             {kind} as they are. Restore a snapshot in {primary}. To go on with what {primary} has \
             now, and delete all other copies, run `muster operator primary follow` here"
        ))
    }
}

/// Returns the text of the row that notes a root.
fn note(root: &Name) -> SecretV1 {
    SecretV1(serde_json::json!({"Root": &**root}).to_string().into())
}

/// Returns the roots of a cluster that has created the root `id`, and their index.
#[cfg(test)]
pub(crate) fn fake_roots(id: u8, is_restored: bool) -> (LogIndex, Body) {
    let root = model::rpc::ConnectRoot {
        id: id.to_string().into(),
        name: Name::default(),
        serial: 1,
        signing_key_id: Name::default(),
        not_before_ms: 0,
        not_after_ms: 1,
        cert_pem: Name::default(),
        key_type: "ec".into(),
        key_bits: 256,
        active: true,
    };
    let create_index = LogIndex(5);
    let modify_index = if is_restored { LogIndex(900) } else { create_index };
    let trusted =
        ConnectRoots { cluster_id: Name::default(), roots: vec![root], create_index, modify_index };
    (modify_index, Body::ConnectRoots(Some(trusted.into())))
}
