//! Removes from responses what the token of the request may not read.
//!
//! The filter expressions of clients are applied afterwards, so an expression cannot reveal
//! anything about the removed objects.

use std::sync::Arc;

use bytes::Bytes;
use model::acl::{Access, Resource};
use model::catalog::delta::ListRows;
use model::catalog::instance_list::InstanceList;
use model::config_entry::ConfigEntryRead;
use model::etcd_auth::EtcdAuthReply;
use model::history::HistoryOp;
use model::row::TrafficRulesV2;
use model::row::{CheckV1, PreparedQueryV1, SecretV1};
use model::rpc::{AddressOwner, Body, Instance, Op, RpcError};
use model::txn::TxnResultV1;
use state::KeyListing;

use super::{AclSubject, HIDDEN, PERMISSION_DENIED, config_entry, ranges};

/// Returns whether the ACL rules for prepared queries apply to a query. They apply if the query has
/// a name or is a template. All other queries are protected only by their id, which cannot be
/// guessed.
pub(crate) fn has_acl_prefix(query: &PreparedQueryV1) -> bool {
    !query.name.is_empty() || query.is_template()
}

/// Whether [`filter()`] needs complete keys for this operation. In a response to a request with a
/// separator, the keys end at the separator. Such short keys do not show which complete keys the
/// token may read. So [`filter()`] gets the complete keys, and shortens them itself.
pub(crate) fn needs_whole_keys(subject: &AclSubject, op: &Op) -> bool {
    matches!(op.unordered(), Op::KvKeys { separator, .. } if !separator.is_empty())
        && !subject.reads_all(Resource::Key)
}

/// Returns a readable and an unreadable key of a folder, as far as it has such keys. For [`filter()`], they
/// stand for all its keys.
pub(crate) fn deciding_keys(
    subject: &AclSubject,
    keys: &KeyListing,
    folder: &[u8],
) -> [Option<Bytes>; 2] {
    let is_uniform = subject.reads_all_below(Resource::Key, folder)
        || !subject.reads_some_below(Resource::Key, folder);
    let mut keys = keys.rows_from(folder).map(|row| row.key());
    let Some(first) = keys.next() else { return [None, None] };

    let is_readable = reads_key(subject, first);
    let other =
        if is_uniform { None } else { keys.find(|key| reads_key(subject, key) != is_readable) };
    [Some(first), other].map(|key| key.map(Bytes::copy_from_slice))
}

/// Removes what the subject may not read. Also returns whether the response must say that something
/// was removed. As in Consul, responses to requests without a token never say it. Fails if the
/// client asked for one prepared query and may not read it.
pub(crate) fn filter(
    subject: &AclSubject,
    op: &Op,
    mut body: Body,
) -> Result<(Body, bool), RpcError> {
    if subject.is_unlimited() {
        return Ok((body, false));
    }
    let removed = match &mut body {
        Body::KvEntries(rows) => {
            retain(subject, &[Resource::Key], rows, |row| reads_key(subject, &row.key))
        }
        Body::Keys(keys) => filter_keys(subject, op, keys),
        Body::LockedKeys(rows) if subject.has_key_list_policy() => {
            let before = rows.len();
            rows.retain(|row| subject.allows(Resource::Key, Access::List, &row.key));
            rows.len() < before
        }
        Body::LockedKeys(rows) => {
            retain(subject, &[Resource::Key], rows, |row| reads_key(subject, &row.key))
        }
        Body::Sessions(rows) => retain(subject, &[Resource::Session], rows, |row| {
            subject.reads(Resource::Session, &row.node)
        }),
        Body::Nodes(rows) => {
            retain(subject, &[Resource::Node], rows, |row| subject.reads(Resource::Node, &row.name))
        }
        Body::Services(rows) => retain(subject, &[Resource::Service], rows, |(name, _)| {
            subject.reads(Resource::Service, name)
        }),
        Body::Instances(rows) => filter_instances(subject, op, rows),
        Body::Registrations(all) => retain(subject, &[Resource::Service], all, |registration| {
            let names = registration.instances.iter().map(|instance| instance.service());
            names.chain([&registration.service]).all(|it| subject.reads(Resource::Service, it))
        }),
        Body::ClientInstances(reply) => {
            let reads = |resource, name: &str| subject.reads(resource, name);
            let reads_service = |name: &str| subject.reads(Resource::Service, name);
            reply.settings.take_if(|row| !reads_service(&row.name)).is_some()
                | retain(subject, &CATALOG, &mut reply.instances, |row| row.is_readable(reads))
                | retain(subject, &[Resource::Service], &mut reply.names, |name| {
                    reads_service(name)
                })
        }
        Body::Node(found) => match found {
            Some((node, _)) if !subject.reads(Resource::Node, &node.name) => {
                *found = None;
                true
            }
            Some((_, services)) => retain(subject, &[Resource::Service], services, |row| {
                subject.reads(Resource::Service, &row.name)
            }),
            None => false,
        },
        Body::Checks(rows) => retain(subject, &CATALOG, rows, |row| reads_check(subject, row)),
        Body::FullNodes(rows) => {
            let mut removed = retain(subject, &[Resource::Node], rows, |row| {
                subject.reads(Resource::Node, &row.node.name)
            });
            for row in rows {
                removed |= retain(subject, &[Resource::Service], &mut row.services, |service| {
                    subject.reads(Resource::Service, &service.name)
                });
                removed |=
                    retain(subject, &CATALOG, &mut row.checks, |check| reads_check(subject, check));
            }
            removed
        }
        Body::Coordinates(rows) => {
            retain(subject, &[Resource::Node], rows, |row| subject.reads(Resource::Node, &row.node))
        }
        Body::AddressOwner(owner) => {
            let readable = owner.as_ref().is_none_or(|owner| match owner {
                AddressOwner::Node(name) => subject.reads(Resource::Node, name),
                AddressOwner::Service(name) => subject.reads(Resource::Service, name),
            });
            if !readable {
                *owner = None;
            }
            !readable
        }
        Body::Namespaces(rows) => {
            let before = rows.len();
            rows.retain(|row| subject.sees_namespace(&row.name));
            rows.len() < before
        }
        Body::TrafficRules(rows) => retain(subject, &[Resource::Service], rows, |row| {
            subject.reads(Resource::Service, &row.service)
        }),
        Body::RuleList(list) => {
            // The default of the namespace applies to all callers.
            let reads = |service: &str| {
                service == TrafficRulesV2::NAMESPACE_DEFAULT
                    || subject.reads(Resource::Service, service)
            };
            retain(subject, &[Resource::Service], &mut list.regional, |row| reads(&row.service))
                | retain(subject, &[Resource::Service], &mut list.local, |row| reads(&row.service))
        }
        Body::PreparedQueries(rows) => filter_queries(subject, op, rows)?,
        // As in Consul, the permission for its first service is sufficient for a whole chain.
        Body::ConfigEntries(_) if matches!(op, Op::ConfigEntryRead(ConfigEntryRead::Chain(_))) => {
            false
        }
        Body::ConfigEntries(rows) => {
            let before = rows.len();
            rows.retain(|row| config_entry::reads(subject, row));
            if matches!(op, Op::ConfigEntryRead(ConfigEntryRead::All)) {
                // A datacenter that copies the entries must know whether the list is complete, even
                // if it has no token.
                let removed = rows.len() < before;
                return Ok((body, removed));
            }
            rows.len() < before
        }
        Body::Changes(batch) => {
            let Op::History(op) = op else { return Err(RpcError::unexpected_reply()) };
            let HistoryOp::Changes(read) = &**op else { return Err(RpcError::unexpected_reply()) };
            ranges::filter_changes(subject, read, batch)
        }
        // Like all znodes, these were filtered while they were read.
        Body::ListDelta(delta) if matches!(delta.rows, ListRows::Children(_)) => false,
        // The keys are filtered while they are sent.
        Body::KvExport(_) => false,
        // The events were filtered while they were read, because the counts depend on that.
        Body::Timeline(timeline) => {
            timeline.is_filtered &= !subject.is_anonymous();
            timeline.is_filtered
        }
        Body::TimelineGaps(_) => false,
        // `UndoCaller` has checked each part.
        Body::Undo(_) => false,
        // Only the agent of the node may ask, and it must see all that it has registered.
        Body::NodeCopies(_) | Body::NamespaceLives(_) => false,
        // Lists are shortened, summed up and lent after they were filtered, or have handlers that check them.
        Body::RetiredInstanceDelta(_)
        | Body::ListDelta(_)
        | Body::CatalogSummary(_)
        | Body::Primary(_)
        | Body::RemoteService(_) => {
            return Err(RpcError::unexpected_reply());
        }
        Body::EtcdAuth(reply) => {
            if let EtcdAuthReply::OwnPermissions(own) = &mut **reply {
                *own = subject.etcd_roles().cloned();
            }
            false
        }
        Body::Txn(Ok(results)) => {
            results.retain(|result| reads_result(subject, result));
            // As in Consul, the response to a transaction does not say that results were removed.
            false
        }
        // These responses contain nothing that needs a permission to read, or the permission was
        // checked before the operation.
        Body::Txn(Err(_))
        | Body::KvEntry(_)
        | Body::RangeTxn(_)
        | Body::History(_)
        | Body::LockQueue(_)
        | Body::ClientLease(_)
        | Body::Znode(_)
        | Body::Address(_)
        | Body::ServerStatus(_)
        | Body::Names(_)
        | Body::RaftServers { .. }
        | Body::Done
        | Body::Bool(_)
        | Body::Session(_)
        | Body::Batch(_)
        | Body::Autopilot(_)
        | Body::AutopilotState(_)
        | Body::ConnectRoots(_)
        | Body::CoordinateMaps(_)
        | Body::QuotaGrants(_)
        | Body::Usage(_)
        | Body::CatalogHealth(_)
        | Body::PreparedQueryId(_)
        | Body::PreparedQueryOutcome(_)
        | Body::Acl(_)
        | Body::AgentCertificate(_)
        | Body::Lease(_) => false,
        // The filter of these needs the state, so the endpoint calls it by itself.
        Body::AppConfig(_) | Body::Diagnosis(_) => false,
        // The endpoint filters intentions while it takes them from their entries.
        Body::Connect(_) => false,
    };
    Ok((body, removed && !subject.is_anonymous()))
}

/// The permissions on which the visibility of instances and checks depends.
const CATALOG: [Resource; 2] = [Resource::Node, Resource::Service];

/// Removes the rows that the subject may not read. Returns whether it has removed any. Does not
/// look at the rows if the subject may read all objects of these resources.
fn retain<T>(
    subject: &AclSubject,
    resources: &[Resource],
    rows: &mut Vec<T>,
    readable: impl Fn(&T) -> bool,
) -> bool {
    if resources.iter().all(|resource| subject.reads_all(*resource)) {
        return false;
    }
    let before = rows.len();
    rows.retain(readable);
    rows.len() < before
}

fn reads_key(subject: &AclSubject, key: &[u8]) -> bool {
    subject.allows(Resource::Key, Access::Read, key)
}

pub(super) fn reads_check(subject: &AclSubject, check: &CheckV1) -> bool {
    subject.reads(Resource::Node, &check.node)
        && (check.service_name.is_empty() || subject.reads(Resource::Service, &check.service_name))
}

/// Removes unreadable keys. If the request has a separator, also shortens each remaining key, so
/// that the key ends with the first separator after the prefix.
fn filter_keys(subject: &AclSubject, op: &Op, keys: &mut Vec<Bytes>) -> bool {
    let removed = retain(subject, &[Resource::Key], keys, |key| reads_key(subject, key));
    if needs_whole_keys(subject, op)
        && let Op::KvKeys { prefix, separator } = op
    {
        for key in keys.iter_mut() {
            let rest = key.get(prefix.len()..).unwrap_or_default();
            let found = rest.windows(separator.len()).position(|part| part == separator);
            if let Some(at) = found {
                key.truncate(prefix.len() + at + separator.len());
            }
        }
        // The keys are sorted, so equal ones are adjacent.
        keys.dedup();
    }
    removed
}

fn filter_instances(subject: &AclSubject, op: &Op, rows: &mut InstanceList) -> bool {
    // The proxies of a service have other names than the service. A token that may not read the
    // service must not find its proxies either. As in Consul, the response does not say that
    // something was removed.
    if let Op::ServiceNodes { service, connect: true, .. } = op
        && !subject.reads(Resource::Service, service)
    {
        *rows = InstanceList::default();
        return false;
    }
    let is_readable = |row: &Instance| {
        subject.reads(Resource::Node, &row.node.name)
            && subject.reads(Resource::Service, &row.service.name)
    };
    // The list is shared, so copy it only if an instance must be removed.
    if CATALOG.iter().all(|resource| subject.reads_all(*resource)) || rows.iter().all(is_readable) {
        return false;
    }
    *rows = rows.iter().filter(|row| is_readable(row)).cloned().collect();
    true
}

/// Removes unreadable queries from a list, and hides the tokens of the remaining queries.
///
/// A query that has neither a name nor a template can be read by any client that knows its id. In
/// the list, such queries are only visible to tokens that manage ACLs.
fn filter_queries(
    subject: &AclSubject,
    op: &Op,
    rows: &mut Vec<Arc<PreparedQueryV1>>,
) -> Result<bool, RpcError> {
    if subject.manages() {
        return Ok(false);
    }
    let readable = |row: &PreparedQueryV1| subject.reads(Resource::Query, &row.name);
    let mut removed = false;
    if matches!(op, Op::PreparedQueries) {
        removed = rows.iter().any(|row| has_acl_prefix(row) && !readable(row));
        rows.retain(|row| has_acl_prefix(row) && readable(row));
    } else if rows.iter().any(|row| has_acl_prefix(row) && !readable(row)) {
        // As in Consul, this text does not name the permission.
        return Err(RpcError::Forbidden(PERMISSION_DENIED.to_owned()));
    }
    for row in rows.iter_mut().filter(|row| !row.token.0.is_empty()) {
        Arc::make_mut(row).token = SecretV1(HIDDEN.into());
    }
    Ok(removed)
}

fn reads_result(subject: &AclSubject, result: &TxnResultV1) -> bool {
    match result {
        TxnResultV1::Kv(row) => reads_key(subject, &row.key),
        TxnResultV1::Node(row) => subject.reads(Resource::Node, &row.name),
        TxnResultV1::Service(row) => subject.reads(Resource::Service, &row.name),
        TxnResultV1::Check(row) if row.service_name.is_empty() => {
            subject.reads(Resource::Node, &row.node)
        }
        TxnResultV1::Check(row) => subject.reads(Resource::Service, &row.service_name),
    }
}
