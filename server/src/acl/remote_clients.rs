//! Keeps other machines from getting around etcd's logins and the ACLs of znodes while ACLs are off.
//!
//! Consul's API has no way to show those credentials. So its clients beyond loopback get no access to what
//! they protect. An operation is covered if it needs a permission for keys, or `acl:write`. Any other one
//! that reaches keys or znodes needs a line in [`reach`].

use model::acl::Resource;
use model::appconfig::{AppChangeV1, AppEditV1, AppOp};
use model::command::NamespaceCommandV1;
use model::history::{HistoryCommandV1, HistoryOp, TopicV1};
use model::rpc::{ClientProtocol, Op, Request, RpcError, TxnOp, is_restricted_client};
use model::txn::TxnOpV1;
use model::znode::{ZnodeCallerV1, ZnodeOp, ZnodeRead, permission};
use state::State;

use super::RequiredPermission;

/// The data of a request that etcd's logins or the ACLs of znodes may protect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemoteAccess<'a> {
    /// Any keys of the request's namespace.
    Keys,
    /// Its configuration files, which are keys too if their app is bound to a prefix.
    Files,
    /// Its znode with this path, to read it.
    Znode(&'a str),
    /// Any of its znodes.
    Znodes,
    /// All data of the namespace with this name.
    Namespace(&'a str),
    /// All data of all namespaces.
    Everything,
}

impl<'a> RemoteAccess<'a> {
    /// Whether the restrictions apply to a request: it is from a restricted client of Consul's API.
    pub(crate) fn applies(request: &Request, has_acls: bool) -> bool {
        // The reads of an agent's cache name no protocol.
        let is_of_api = matches!(request.protocol, ClientProtocol::HTTP | ClientProtocol::RPC);
        is_of_api && is_restricted_client(request.client, has_acls)
    }

    /// Returns `None` unless the restrictions [apply](Self::applies) to the request, and it may reach
    /// protected data. `need` is the permission that its operation needs with ACLs.
    pub(crate) fn of(
        request: &'a Request,
        need: RequiredPermission<'_>,
        has_acls: bool,
    ) -> Option<Self> {
        Self::applies(request, has_acls).then(|| reach(&request.op, need))?
    }

    /// Fails if the data is protected. `namespace` is that of the request.
    pub(crate) fn check(self, state: &State, namespace: &str) -> Result<(), RpcError> {
        let has_logins = || state.etcd_auth(namespace).status().enabled;
        let is_private = |path| {
            let row = state.znodes(namespace).get(path);
            row.is_some_and(|row| !row.acl().allows(&ZnodeCallerV1::default(), permission::READ))
        };

        let protection = match self {
            Self::Keys if has_logins() => "etcd's logins protect the keys",
            Self::Files if has_logins() && state.appconfig(namespace).has_bindings() => {
                "etcd's logins protect the keys, and so the bound files,"
            }
            Self::Znode(path) if is_private(path) => "an ACL protects this znode",
            Self::Znodes if state.znodes(namespace).has_acls() => "ACLs protect some znodes",
            Self::Keys | Self::Files | Self::Znode(_) | Self::Znodes => return Ok(()),
            Self::Namespace(name) => {
                return Self::Keys.check(state, name).and(Self::Znodes.check(state, name));
            }
            Self::Everything => {
                let check = |name: &str| RemoteAccess::Namespace(name).check(state, name);
                return state.namespaces().try_for_each(|name| check(name));
            }
        };
        Err(RpcError::PermissionDenied(format!(
            "{protection} of the namespace {namespace}; send this request from the agent's machine to \
             127.0.0.1, or enable ACLs"
        )))
    }
}

fn reach<'a>(op: &'a Op, need: RequiredPermission<'_>) -> Option<RemoteAccess<'a>> {
    match op {
        Op::Kv(_) | Op::LockedKeys { .. } => Some(RemoteAccess::Keys),
        Op::Txn(ops) => {
            let has_keys = ops.iter().any(|op| matches!(op, TxnOp::Do(TxnOpV1::Kv(_))));
            has_keys.then_some(RemoteAccess::Keys)
        }
        Op::History(op) => reach_of_history(op),
        Op::AppConfig(op) if binds_prefix(op) => Some(RemoteAccess::Keys),
        Op::AppConfig(_) => Some(RemoteAccess::Files),
        Op::Znode(op) => Some(browsed_path(op).map_or(RemoteAccess::Znodes, RemoteAccess::Znode)),
        Op::NamespaceWrite(command) => match &**command {
            NamespaceCommandV1::Delete(name) | NamespaceCommandV1::DeleteTeam(name, _) => {
                Some(RemoteAccess::Namespace(name))
            }
            NamespaceCommandV1::Create(_) | NamespaceCommandV1::Put(_) => None,
        },
        // What these reach depends on the log entry.
        Op::Undo(_) if need == RequiredPermission::ValidToken => Some(RemoteAccess::Everything),
        // These fail without ACLs, with an error of their own.
        Op::AclRead(_) | Op::AclWrite(_) => None,
        _ => match need {
            RequiredPermission::Permission(Resource::Key, ..)
            | RequiredPermission::ListKeys(_)
            | RequiredPermission::WriteKeysBelow(_)
            | RequiredPermission::RangeTxn(_) => Some(RemoteAccess::Keys),
            RequiredPermission::Permission(Resource::Znode, ..) => Some(RemoteAccess::Znodes),
            RequiredPermission::Permission(Resource::Acl, ..) => Some(RemoteAccess::Everything),
            _ => None,
        },
    }
}

fn reach_of_history(op: &HistoryOp) -> Option<RemoteAccess<'static>> {
    let topic = match op {
        HistoryOp::Status => return None,
        HistoryOp::Changes(read) => read.topic,
        HistoryOp::EnableRecent(topic)
        | HistoryOp::Write(
            HistoryCommandV1::Enable(topic) | HistoryCommandV1::Configure { topic, .. },
        ) => *topic,
        _ => TopicV1::Kv,
    };

    match topic {
        TopicV1::Kv => Some(RemoteAccess::Keys),
        TopicV1::Znodes => Some(RemoteAccess::Znodes),
        TopicV1::Catalog => None,
    }
}

/// Whether an operation would turn keys into files.
fn binds_prefix(op: &AppOp) -> bool {
    let AppOp::Write(write) = op else { return false };
    write.changes.iter().any(|change| {
        matches!(change, AppChangeV1::App(_, AppEditV1::SetPolicy(policy))
            if policy.key_prefix.is_some())
    })
}

fn browsed_path(op: &ZnodeOp) -> Option<&str> {
    let ZnodeOp::Read(reads) = op else { return None };
    let [ZnodeRead::Browse { path, .. }] = &reads.reads[..] else { return None };
    Some(path)
}
