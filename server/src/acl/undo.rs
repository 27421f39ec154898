//! Permissions of undo. Taking something back needs the permissions for what that writes.

use model::acl::{Access, Resource};
use model::row::AppFileIdV1;
use model::rpc::RpcError;
use model::undo::{UndoAction, UndoEventV1, UndoKindV1, UndoOp};
use model::{LogIndex, Name};
use state::{Row, State};

use super::service_names::ServiceNames;
use super::{AclSubject, RequiredPermission};

/// Returns the permission that can be checked without the data. [`UndoCaller`] checks the rest.
pub(crate) fn need(op: &UndoOp) -> RequiredPermission<'_> {
    let write_key = |key| RequiredPermission::Permission(Resource::Key, Access::Write, key);

    match op {
        // Somebody may have replaced a value to keep it from the readers of the key.
        UndoOp::Versions { key, .. } => write_key(key),
        UndoOp::Erasures(_) => RequiredPermission::Nothing,
        UndoOp::Run { action: UndoAction::RollBack(rollback), .. } => match rollback.is_prefix {
            true => RequiredPermission::WriteKeysBelow(&rollback.key),
            false => write_key(&rollback.key),
        },
        UndoOp::Run { action: UndoAction::EraseKeys(keys), .. } => match keys.is_prefix {
            true => RequiredPermission::WriteKeysBelow(&keys.key),
            false => write_key(&keys.key),
        },
        UndoOp::Snapshots
        | UndoOp::Run { action: UndoAction::Restore { .. } | UndoAction::Erase, .. } => {
            RequiredPermission::MANAGEMENT
        }
        UndoOp::Room(Some(prefix)) => RequiredPermission::WriteKeysBelow(prefix),
        UndoOp::Room(None) => {
            RequiredPermission::Permission(Resource::Operator, Access::Write, b"")
        }
        // Only servers get this far with it.
        UndoOp::CopyForServer(_) => RequiredPermission::Nothing,
        UndoOp::List(_)
        | UndoOp::Gaps
        | UndoOp::OwnFiles
        | UndoOp::Download(_)
        | UndoOp::Run { action: UndoAction::TakeBack(_), .. } => RequiredPermission::ValidToken,
    }
}

/// The sender of a request for undo.
#[derive(Debug, Clone)]
pub(crate) struct UndoCaller {
    /// The token's permissions in `default`, or why it has none.
    pub(crate) subject: Result<AclSubject, RpcError>,
    /// The restore that has removed the token, while the token may undo it.
    pub(crate) own_restore: Option<LogIndex>,
}

impl UndoCaller {
    /// Fails unless the token may use whole snapshots.
    pub(crate) fn require_management(&self) -> Result<(), RpcError> {
        self.subject.clone()?.require(Resource::Acl, Access::Write, b"")
    }

    /// Fails unless the token may know of an event. For keys and restores, it may then take it back.
    pub(crate) fn require_event(&self, event: &UndoEventV1, state: &State) -> Result<(), RpcError> {
        if self.own_restore == Some(event.index) || self.require_management().is_ok() {
            return Ok(());
        }

        let subject = self.subject.clone()?;
        let operator = || subject.require(Resource::Operator, Access::Write, b"");
        match event.kind {
            UndoKindV1::Restore => self.require_management(),
            UndoKindV1::Namespace => operator(),
            UndoKindV1::Keys => {
                // The name of a deleted namespace may belong to another team now.
                if !state.is_of_present_namespace(event) {
                    operator()?;
                }
                let there = subject.clone().in_namespace(&event.namespace);
                there.require_write_below(Resource::Key, &event.prefix)
            }
        }
    }

    /// Fails unless the token may write each key that an entry in the history has changed.
    pub(crate) fn require_keys(&self, event: &UndoEventV1, state: &State) -> Result<(), RpcError> {
        let subject = self.subject.clone()?.in_namespace(&event.namespace);
        let mut keys = state.undo().keys_of(event);

        // The usual text would name a key that the token may not know.
        match keys.all(|key| subject.allows(Resource::Key, Access::Write, key)) {
            true => Ok(()),
            false => Err(RpcError::PermissionDenied(format!(
                "the token may not write all keys that index {} has changed",
                event.index
            ))),
        }
    }

    /// Fails unless the token may write everything in `part`, the undo file of a namespace.
    pub(crate) fn require_rows(
        &self,
        namespace: &Name,
        part: &State,
        state: &State,
    ) -> Result<(), RpcError> {
        match self.require_management() {
            Err(_) if !part.has_team_objects() => {}
            verdict => return verdict,
        }

        let subject = self.subject.clone()?.in_namespace(namespace);
        let services = ServiceNames { subject: &subject, state, namespace };
        let below = |resource, prefix: &[u8]| subject.require_write_below(resource, prefix).is_ok();
        let writes = |resource, name: &[u8]| subject.allows(resource, Access::Write, name);
        let file = |id: &AppFileIdV1| format!("{}/{}", id.app, id.name).into_bytes();
        let lacks = |row: Row| {
            let (resource, is_allowed) = match &row {
                Row::Kv(row) => (Resource::Key, writes(Resource::Key, row.key())),
                Row::AppFile(row) => {
                    (Resource::AppConfig, writes(Resource::AppConfig, &file(&row.id)))
                }
                Row::AppDraft(row) => {
                    (Resource::AppConfig, writes(Resource::AppConfig, &file(&row.file)))
                }
                Row::Znode(row) => {
                    (Resource::Znode, writes(Resource::Znode, row.path().as_bytes()))
                }
                Row::Node(row) => (Resource::Node, writes(Resource::Node, row.name.as_bytes())),
                Row::Service(row) => {
                    let names = [Some(row.name.clone()), row.proxy_destination().map(Name::from)];
                    let is_allowed =
                        |name: Name| services.write(&name).and(services.register(&name)).is_ok();
                    (Resource::Service, names.into_iter().flatten().all(is_allowed))
                }
                Row::TrafficRules(row) => (Resource::Service, services.write(&row.service).is_ok()),
                Row::ServiceSettings(row) => (Resource::Service, services.write(&row.name).is_ok()),
                Row::PreparedQuery(row) => {
                    (Resource::Query, writes(Resource::Query, row.name.as_bytes()))
                }
                // etcd's users and roles.
                _ => (Resource::Key, below(Resource::Key, b"")),
            };
            (!is_allowed).then_some(resource)
        };

        match part.recoverable_rows(namespace).find_map(lacks) {
            None => Ok(()),
            Some(resource) => Err(RpcError::PermissionDenied(format!(
                "the token lacks {}:write for some of the data of the namespace {namespace}",
                resource.word()
            ))),
        }
    }
}
