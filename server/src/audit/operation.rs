//! Decides which operations get a line, and names them and their objects. Objects are written as
//! `kind:name`. The matches on operations are exhaustive, so a new one needs a name to compile.

use model::acl::{AclRead, AclReply, AclWrite};
use model::client_lease::LeaseReply;
use model::command::NamespaceCommandV1;
use model::config_entry::{ConfigEntryRead, ConfigEntryWrite};
use model::etcd_auth::EtcdAuthReply;
use model::primary::{PrimaryOp, PrimaryReply};
use model::query::QueryWrite;
use model::row::ObjectGroupV1;
use model::row::{AclTokenV1, LeaseKeyV1};
use model::rpc::{Body, KvWrite, Op, Registration, TxnOp};
use model::traffic::{TrafficCommandV1, TrafficOp};
use model::txn::{KvVerbV1, TxnOpV1};
use model::undo::UndoOp;

use super::{appconfig, clients, ranges};
use crate::acl::HIDDEN;

/// Maximum number of bytes of a name that a line shows.
const NAME_BYTES_MAX: usize = 1_024;

/// The operation of an agent that reports an action.
pub(super) const AGENT_REPORT: &str = "agent.report";

/// The name of an operation, and its objects.
pub(super) type AuditedOperation = (&'static str, Vec<String>);

/// Whether an operation gets a line whatever its result is. Writes that agents and clients repeat
/// all the time get one only if they are refused: results of checks, coordinates and renewals.
pub(crate) fn is_audited_write(op: &Op) -> bool {
    match op {
        Op::CoordinateUpdate(_) | Op::AgentAction(_) => false,
        op if op.is_renewal() => false,
        Op::AgentWrites { ops, .. } => ops.iter().any(|op| match op {
            Op::Register(registration) => !registration.services.is_empty(),
            op => is_audited_write(op),
        }),
        Op::AppConfig(op) => appconfig::is_audited_write(op),
        op if super::has_session_writes(op) => false,
        Op::SnapshotRestore | Op::EventFire(_) | Op::AgentCertificate(_) => true,
        Op::Undo(op) => op.is_change(),
        Op::Primary(op) => op.is_change(),
        Op::Connect(op) => op.is_write() || op.signs(),
        op => op.is_write(),
    }
}

/// Whether the reply to a read contains a secret that the reader did not have.
pub(crate) fn reveals_secret(op: &Op, body: &Body) -> bool {
    match (op, body) {
        (Op::SnapshotSave, _) => true,
        (Op::Undo(op), _) => matches!(**op, UndoOp::Download(_) | UndoOp::CopyForServer(_)),
        (Op::AclRead(AclRead::Login { .. } | AclRead::SigningToken { .. }), _) => true,
        (_, Body::Primary(reply)) => matches!(&**reply, PrimaryReply::Objects(Some(list))
            if list.seen.iter().any(|(group, _)| *group == ObjectGroupV1::Tokens)),
        (_, Body::EtcdAuth(reply)) => matches!(**reply, EtcdAuthReply::Token(_)),
        (_, Body::AppConfig(reply)) => !appconfig::revealed_files(reply).is_empty(),
        (Op::AclRead(AclRead::Token { .. } | AclRead::Tokens(_)), Body::Acl(reply)) => {
            let is_shown = |token: &AclTokenV1| &*token.secret.0 != HIDDEN;
            match &**reply {
                AclReply::Tokens(tokens, _) => tokens.iter().any(|token| is_shown(token)),
                AclReply::ExpandedToken(found) => is_shown(&found.token),
                _ => false,
            }
        }
        _ => false,
    }
}

pub(super) fn describe(op: &Op) -> AuditedOperation {
    let node = |name: &str| vec![object("node", name)];
    match op {
        Op::KvGet { key } | Op::LockQueue { key, .. } => ("kv.read", vec![object("key", key)]),
        Op::KvList { prefix } | Op::KvKeys { prefix, .. } | Op::KvExport { prefix } => {
            ("kv.list", vec![object("key-prefix", prefix)])
        }
        Op::LockedKeys { .. } => ("kv.list", Vec::new()),
        Op::Kv(write) => describe_key_write(write),
        Op::Txn(ops) => ("txn", ops.iter().filter_map(txn_object).collect()),
        Op::SessionGet { id } => ("session.read", vec![object("session", &**id)]),
        Op::SessionList => ("session.read", Vec::new()),
        Op::SessionsOfNode { node: name } => ("session.read", node(name)),
        Op::SessionCreate(new) | Op::MarkedSessionCreate(new) => {
            ("session.create", node(&new.node))
        }
        Op::SessionDestroy { id } => ("session.destroy", vec![object("session", &**id)]),
        Op::SessionRenew { id } => ("session.renew", vec![object("session", &**id)]),
        Op::ServiceNodes { service, .. }
        | Op::HealthService { service, .. }
        | Op::HealthChecks { service, .. } => ("catalog.read", vec![object("service", &**service)]),
        Op::NodeServices { node: name }
        | Op::HealthNode { node: name }
        | Op::CoordinatesOfNode { node: name } => ("catalog.read", node(name)),
        Op::Nodes { .. }
        | Op::Services { .. }
        | Op::AllInstances { .. }
        | Op::HealthState { .. }
        | Op::AddressOwner { .. }
        | Op::FullNodes { .. }
        | Op::CatalogHealth
        | Op::CatalogSummary(_)
        | Op::Filtered(_)
        | Op::NodeCopies { .. }
        | Op::NamespaceLives { .. }
        | Op::Timeline(_)
        | Op::Coordinates => ("catalog.read", Vec::new()),
        Op::RetiredBatch(never) | Op::RetiredInstanceDelta(never) => match *never {},
        Op::Nearest { op, .. } | Op::AtIndex { op, .. } => describe(op),
        Op::RangeTxn(txn) => ranges::describe_txn(txn),
        Op::History(op) => ranges::describe_history(op),
        Op::Register(registration) => ("catalog.register", registered(registration)),
        Op::Deregister { node: name, service_id, check_id } => {
            let mut objects = node(name);
            objects.extend(service_id.as_deref().map(|id| object("service", id)));
            objects.extend(check_id.as_deref().map(|id| object("check", id)));
            ("catalog.deregister", objects)
        }
        Op::DeregisterEverywhere { node, service_id } => {
            ("catalog.deregister", vec![object("node", &**node), object("service", &**service_id)])
        }
        Op::AgentWrites { ops, .. } => {
            let writes = ops.iter().filter(|op| !matches!(op, Op::AgentAction(_)));
            combine("catalog.sync", writes.map(describe))
        }
        Op::AgentAction(_) => (AGENT_REPORT, Vec::new()),
        Op::CoordinateUpdate(update) => ("coordinate.update", node(&update.row.node)),
        Op::Znode(op) => super::znodes::describe(op),
        Op::ClientLease(op) => clients::describe_lease(op),
        Op::ClientInstances(op) => clients::describe_instances(op),
        Op::LeaseCreate(new) => ("lease.create", registered(&new.registration)),
        Op::LeaseRenew { id } => ("lease.renew", vec![object("lease", &**id)]),
        Op::LeaseRevoke { id } => ("lease.revoke", vec![object("lease", &**id)]),
        Op::EventFire(event) => ("event.fire", vec![object("event", event.name.as_bytes())]),
        Op::PreparedQueries | Op::PreparedQuery { .. } | Op::PreparedQueryExplain { .. } => {
            ("query.read", Vec::new())
        }
        Op::PreparedQueryExecute(_) | Op::PreparedQueryRemote(_) => ("query.execute", Vec::new()),
        Op::PreparedQueryWrite(write) => match &**write {
            QueryWrite::Create(_) => ("query.create", Vec::new()),
            QueryWrite::Update(row) => ("query.update", vec![object("query", row.id.to_string())]),
            QueryWrite::Delete(id) => ("query.delete", vec![object("query", id.to_string())]),
        },
        Op::ConfigEntryRead(ConfigEntryRead::One { kind, name }) => {
            ("config.read", vec![config_entry(kind, name)])
        }
        Op::ConfigEntryRead(ConfigEntryRead::Chain(service)) => {
            ("config.read", vec![object("service", service.as_bytes())])
        }
        Op::ConfigEntryRead(_) => ("config.read", Vec::new()),
        Op::ConfigEntryWrite(write) => match &**write {
            ConfigEntryWrite::Put { json, .. } => ("config.write", written_entry(&json.0)),
            ConfigEntryWrite::Delete { kind, name, .. } => {
                ("config.delete", vec![config_entry(kind, name)])
            }
        },
        Op::AclRead(AclRead::Token { accessor, .. }) => {
            ("acl.read", vec![object("token", &**accessor)])
        }
        Op::AclRead(AclRead::Login { login, .. }) => {
            ("acl.login", vec![object("user", &*login.name)])
        }
        Op::AclRead(AclRead::SigningToken { signed, .. }) => {
            ("acl.login", vec![object("access-key", &*signed.key_name)])
        }
        Op::Connect(op) => super::connect::describe(op),
        Op::EtcdAuth(op) => super::etcd_auth::describe(op),
        Op::AclRead(_) => ("acl.read", Vec::new()),
        Op::AclWrite(write) => describe_acl_write(write),
        Op::AppConfig(op) => appconfig::describe(op),
        Op::Traffic(op) => {
            let (name, service) = match &**op {
                TrafficOp::List
                | TrafficOp::Rules(None)
                | TrafficOp::Drain
                | TrafficOp::ForServer(..) => {
                    return ("traffic.read", Vec::new());
                }
                TrafficOp::Read(service) | TrafficOp::Rules(Some(service)) => {
                    ("traffic.read", service)
                }
                TrafficOp::Remote(read) => ("traffic.read", &read.service),
                TrafficOp::Write(command) => match command {
                    TrafficCommandV1::Put(row, _) => ("traffic.write", &row.service),
                    TrafficCommandV1::PutV2(row, _) => ("traffic.write", &row.service),
                    TrafficCommandV1::Delete(service, _) => ("traffic.delete", service),
                    TrafficCommandV1::Drain(Some(_)) => return ("datacenter.drain", Vec::new()),
                    TrafficCommandV1::Drain(None) => return ("datacenter.undrain", Vec::new()),
                },
                TrafficOp::Borrow(service, _) => ("traffic.quota", service),
            };
            (name, vec![object("service", &**service)])
        }
        Op::Namespaces { .. } => ("namespace.read", Vec::new()),
        Op::NamespaceWrite(command) => {
            let is_deletion = matches!(**command, NamespaceCommandV1::Delete(_));
            let name = if is_deletion { "namespace.delete" } else { "namespace.write" };
            (name, vec![object("namespace", &**command.name())])
        }
        Op::AgentCertificate(request) => ("certificate.issue", node(&request.node)),
        Op::Primary(op) => match &**op {
            PrimaryOp::Promote { .. } if op.is_change() => ("primary.promote", Vec::new()),
            PrimaryOp::Follow { .. } if op.is_change() => ("primary.follow", Vec::new()),
            PrimaryOp::HandOver(next) => {
                ("primary.hand-over", vec![object("datacenter", &*next.datacenter)])
            }
            _ => ("primary.read", Vec::new()),
        },
        Op::SnapshotSave => ("snapshot.save", Vec::new()),
        Op::SnapshotRestore => ("snapshot.restore", Vec::new()),
        Op::Undo(op) => super::undo::describe(op),
        Op::AutopilotConfigure { .. } => ("operator.configure-autopilot", Vec::new()),
        Op::TransferLeader { to } => {
            let server = to.map(|id| object("server", id.to_string()));
            ("operator.transfer-leader", Vec::from_iter(server))
        }
        Op::RemovePeer { id } => ("operator.remove-peer", vec![object("server", id.to_string())]),
        Op::RaftConfiguration | Op::AutopilotConfiguration | Op::AutopilotState | Op::Usage => {
            ("operator.read", Vec::new())
        }
        Op::StatusLeader
        | Op::StatusPeers
        | Op::ServerStatus
        | Op::Diagnosis(_)
        | Op::Datacenters
        | Op::CoordinateMaps
        | Op::ConnectRoots => ("status.read", Vec::new()),
    }
}

/// Returns the objects whose names only the reply has, such as the id of a new session.
pub(super) fn returned_objects(body: &Body) -> Vec<String> {
    match body {
        Body::Session(id) => vec![object("session", id.to_string())],
        Body::Lease(lease) => vec![object("lease", lease.id.to_string())],
        Body::ClientLease(reply) => match **reply {
            LeaseReply::Granted(Some(id)) => vec![clients::lease(LeaseKeyV1::etcd(id))],
            _ => Vec::new(),
        },
        Body::Znode(reply) => super::znodes::returned_objects(reply),
        Body::PreparedQueryId(id) => vec![object("query", id.to_string())],
        Body::AppConfig(reply) => appconfig::revealed_files(reply),
        Body::Acl(reply) => match &**reply {
            AclReply::Tokens(rows, _) => {
                let rows = rows.iter().take(super::OBJECTS_MAX);
                rows.map(|row| object("token", row.accessor.to_string())).collect()
            }
            AclReply::Users(rows, _) => {
                rows.iter().map(|row| object("token", row.user.accessor.to_string())).collect()
            }
            AclReply::Policies(rows) => {
                rows.iter().map(|row| object("policy", row.id.to_string())).collect()
            }
            AclReply::Roles(rows, _) => {
                rows.iter().map(|row| object("role", row.id.to_string())).collect()
            }
            AclReply::BindingRules(rows) => {
                rows.iter().map(|row| object("binding-rule", row.id.to_string())).collect()
            }
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Describes several operations in one. It has their name if all have the same, and else `mixed`.
pub(super) fn combine(
    mixed: &'static str,
    parts: impl Iterator<Item = AuditedOperation>,
) -> AuditedOperation {
    let (mut name, mut objects) = (None, Vec::new());
    for (part, part_objects) in parts {
        name = Some(if name.is_none_or(|name| name == part) { part } else { mixed });
        for object in part_objects {
            if objects.len() < super::OBJECTS_MAX && !objects.contains(&object) {
                objects.push(object);
            }
        }
    }
    (name.unwrap_or(mixed), objects)
}

fn describe_key_write(write: &KvWrite) -> AuditedOperation {
    let (name, kind, key) = match write {
        KvWrite::Set { key, .. } | KvWrite::Cas { key, .. } => ("kv.write", "key", key),
        KvWrite::Acquire { key, .. } | KvWrite::AcquireOrWait { key, .. } => {
            ("kv.acquire", "key", key)
        }
        KvWrite::Release { key, .. } => ("kv.release", "key", key),
        KvWrite::Delete { key } | KvWrite::DeleteCas { key, .. } => ("kv.delete", "key", key),
        KvWrite::Import(import) => {
            return ("kv.import", import.keys.iter().map(|it| object("key", &it.key)).collect());
        }
        KvWrite::DeleteTree { prefix } => ("kv.delete", "key-prefix", prefix),
    };
    (name, vec![object(kind, key)])
}

fn describe_acl_write(write: &AclWrite) -> AuditedOperation {
    let (name, kind, id): (_, _, &str) = match write {
        AclWrite::Bootstrap { .. } => ("acl.bootstrap", "", ""),
        AclWrite::TokenCreate(_) => ("acl.token.create", "", ""),
        AclWrite::TokenUpdate(token) => ("acl.token.update", "token", &token.accessor),
        AclWrite::TokenClone { accessor, .. } => ("acl.token.clone", "token", accessor),
        AclWrite::TokenDelete { accessor } => ("acl.token.delete", "token", accessor),
        AclWrite::PolicyCreate(policy) => ("acl.policy.create", "policy", &policy.name),
        AclWrite::PolicyUpdate(policy) => ("acl.policy.update", "policy", &policy.name),
        AclWrite::PolicyDelete { id } => ("acl.policy.delete", "policy", id),
        AclWrite::RoleCreate(role) => ("acl.role.create", "role", &role.name),
        AclWrite::RoleUpdate(role) => ("acl.role.update", "role", &role.name),
        AclWrite::RoleDelete { id } => ("acl.role.delete", "role", id),
        AclWrite::AuthMethodPut(method) => ("acl.auth-method.write", "auth-method", &method.name),
        AclWrite::AuthMethodDelete { name } => ("acl.auth-method.delete", "auth-method", name),
        AclWrite::BindingRuleCreate(rule) => {
            ("acl.binding-rule.create", "auth-method", &rule.auth_method)
        }
        AclWrite::BindingRuleUpdate(rule) => ("acl.binding-rule.update", "binding-rule", &rule.id),
        AclWrite::BindingRuleDelete { id } => ("acl.binding-rule.delete", "binding-rule", id),
        AclWrite::Login { auth_method, .. } => ("acl.login", "auth-method", auth_method),
        AclWrite::OidcStart(start) => ("acl.login.begin", "auth-method", &start.auth_method),
        AclWrite::OidcCallback(callback) => ("acl.login", "auth-method", &callback.auth_method),
        AclWrite::UserCreate(user) => ("acl.user.create", "user", &user.name),
        AclWrite::UserUpdate(user) | AclWrite::UserUpdateIf { input: user, .. }
            if user.password.0.is_empty() =>
        {
            ("acl.user.update", "user", &user.name)
        }
        AclWrite::UserUpdate(user) | AclWrite::UserUpdateIf { input: user, .. } => {
            ("acl.user.password", "user", &user.name)
        }
        AclWrite::PasswordChange { login, .. } => ("acl.user.password", "user", &login.name),
        AclWrite::TeamDelete(team) => ("acl.team.delete", "namespace", &team.namespace),
        AclWrite::MemberSet { namespace, user, role } => {
            let mut objects = vec![object("namespace", &**namespace), object("user", &**user)];
            objects.extend(role.map(|role| object("role", role.name(namespace))));
            return (
                if role.is_some() { "acl.member.grant" } else { "acl.member.revoke" },
                objects,
            );
        }
        AclWrite::UserDelete { name } => ("acl.user.delete", "user", name),
        AclWrite::SignIn => ("acl.sign-in", "", ""),
        AclWrite::Logout => ("acl.logout", "", ""),
    };
    (name, if id.is_empty() { Vec::new() } else { vec![object(kind, id)] })
}

fn txn_object(op: &TxnOp) -> Option<String> {
    let TxnOp::Do(op) = op else { return None };
    Some(match op {
        TxnOpV1::Kv(op) => match op.verb {
            KvVerbV1::GetTree | KvVerbV1::DeleteTree => object("key-prefix", &op.key),
            _ => object("key", &op.key),
        },
        TxnOpV1::Node(_, row) => object("node", &*row.name),
        TxnOpV1::Service(_, row) => object("service", id_or_name(&row.id, &row.name)),
        TxnOpV1::Check(_, row) => object("check", id_or_name(&row.id, &row.name)),
    })
}

fn registered(registration: &Registration) -> Vec<String> {
    let Registration { node, services, checks, .. } = registration;
    let services = services.iter().map(|row| object("service", id_or_name(&row.id, &row.name)));
    let checks = checks.iter().map(|row| object("check", id_or_name(&row.id, &row.name)));
    let objects = std::iter::once(object("node", &*node.name)).chain(services).chain(checks);
    objects.take(super::OBJECTS_MAX).collect()
}

fn id_or_name<'a>(id: &'a str, name: &'a str) -> &'a str {
    if id.is_empty() { name } else { id }
}

fn config_entry(kind: &str, name: &str) -> String {
    object("config-entry", format!("{kind}/{name}"))
}

/// Returns the config entry that this JSON describes, or nothing if it is invalid.
fn written_entry(json: &str) -> Vec<String> {
    let Ok(serde_json::Value::Object(fields)) = serde_json::from_str(json) else {
        return Vec::new();
    };
    let text = |wanted: &str| {
        let found = fields.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(wanted));
        found.and_then(|(_, value)| value.as_str()).unwrap_or_default()
    };
    vec![config_entry(text("Kind"), text("Name"))]
}

pub(super) fn object(kind: &str, name: impl AsRef<[u8]>) -> String {
    format!("{kind}:{}", shortened(name.as_ref()))
}

/// Returns a name from a request as a text of limited length.
pub(super) fn shortened(name: &[u8]) -> String {
    match name.split_at_checked(NAME_BYTES_MAX) {
        Some((start, rest)) if !rest.is_empty() => format!("{}…", String::from_utf8_lossy(start)),
        _ => String::from_utf8_lossy(name).into_owned(),
    }
}
