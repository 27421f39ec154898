//! Finds the rows for a read, and removes those that its token may not see.

use bytes::Bytes;
use model::acl::Resource;
use model::appconfig::AppRead;
use model::catalog::delta;
use model::catalog::summary::CatalogSummary;
use model::instance::{CatalogInstance, InstanceRead};
use model::rpc::{Body, Op, Request, RpcError};
use model::znode::ZnodeOp;
use state::{QueryResult, State, query, query_revisions};

use super::{appconfig, timeline, znodes};
use crate::acl::{self, AclSubject, AppPermissions};
use crate::endpoint::family::namespace;
use crate::endpoint::rejected;
use crate::lists::{self, ListChanges, ListContext};

/// The rows for a read, before they are filtered.
pub(super) struct FoundRows {
    /// With `changes`, it may have only the changed instances.
    pub(super) result: QueryResult,
    pub(super) changes: Option<ListChanges>,
}

/// Runs `op`, which is the operation of the request or stands in for it.
pub(super) fn look(state: &State, request: &Request, op: &Op) -> Result<QueryResult, RpcError> {
    namespace::require(state, &request.namespace)?;
    let found = match op {
        Op::AclRead(_) => acl::look(state, op, &request.token),
        Op::RangeTxn(_) | Op::History(_) | Op::AtIndex { .. } => {
            query_revisions(state, &request.namespace, op)?
        }
        op => query(state, &request.namespace, op),
    };
    found.ok_or_else(|| rejected("this operation does not read tables"))
}

/// Like [`look`], for a response that will be filtered for the subject.
pub(super) fn look_for(
    context: &ListContext<'_>,
    request: &Request,
) -> Result<FoundRows, RpcError> {
    let service = request.known.and_then(|_| delta::service_of(&request.op));
    let changes = service.and_then(|service| context.changes(request, service, ()));
    let result = match changes.as_ref().and_then(|changes| changes.look(context, request)) {
        Some(result) => result,
        None => look_at_all(context, request)?,
    };
    Ok(FoundRows { result, changes })
}

/// Whether [`look_for`] finds the same as [`look`].
pub(super) fn is_same_for(subject: &AclSubject, request: &Request) -> bool {
    request.known.is_none()
        && !matches!(request.op, Op::Timeline(_))
        && !acl::needs_whole_keys(subject, &request.op)
        && limited_page(subject, &request.op).is_none()
        && !matches!(InstanceRead::of(&request.op), Some(InstanceRead::Page(_)))
}

/// Returns the body of the reply, and whether it must say that rows were left out.
pub(super) fn filtered(
    subject: &AclSubject,
    op: &Op,
    body: Body,
    changes: Option<ListChanges>,
) -> Result<(Body, bool), RpcError> {
    let (mut body, is_filtered) = acl::filter(subject, op.unordered(), body)?;
    // The answer must not tell whether a hidden node has the guessed metadata.
    let is_filtered = is_filtered || selects_by_node_meta(op) && !subject.reads_all(Resource::Node);
    if let Op::Filtered(read) = op {
        return Ok((read.apply(body).map_err(|why| rejected(&why))?, is_filtered));
    }
    match (&mut body, op) {
        // The limit counts only the keys that the token may read.
        (Body::LockedKeys(rows), Op::LockedKeys { limit, .. }) => {
            rows.truncate(usize::try_from(*limit).unwrap_or(usize::MAX));
        }
        (Body::FullNodes(nodes), Op::CatalogSummary(scope)) => {
            body = Body::CatalogSummary(Box::new(CatalogSummary::of(nodes, scope, &|_| true)));
        }
        _ => {}
    }
    if let Some((changes, (service, _))) = changes.zip(delta::service_of(op)) {
        body = changes.reply(subject, service, body, lists::order_of(op));
    }
    Ok((body, is_filtered))
}

/// Whether a read has the parameter `node-meta`.
fn selects_by_node_meta(op: &Op) -> bool {
    match op {
        Op::Nodes { meta }
        | Op::Services { meta }
        | Op::AllInstances { meta }
        | Op::ServiceNodes { meta, .. }
        | Op::HealthService { meta, .. }
        | Op::HealthChecks { meta, .. }
        | Op::HealthState { meta, .. } => !meta.is_empty(),
        Op::Nearest { op, .. } => selects_by_node_meta(op),
        Op::Filtered(read) => selects_by_node_meta(&read.op),
        _ => false,
    }
}

/// Returns the read of a page of files or releases, if its end depends on the permissions of the subject.
fn limited_page<'a>(subject: &AclSubject, op: &'a Op) -> Option<&'a AppRead> {
    let (read, _) = appconfig::file_read(op)?;
    let is_page = matches!(read, AppRead::List { .. } | AppRead::NewReleases { .. });
    (is_page && !subject.is_unlimited()).then_some(read)
}

fn look_at_all(context: &ListContext<'_>, request: &Request) -> Result<QueryResult, RpcError> {
    let ListContext { state, subject, .. } = *context;
    if let Some(InstanceRead::Page(after)) = InstanceRead::of(&request.op) {
        namespace::require(state, &request.namespace)?;
        let is_visible = |it: &CatalogInstance| it.is_readable(|of, name| subject.reads(of, name));
        return Ok(state.clients(&request.namespace).page(after.as_ref(), &is_visible));
    }
    if let Some(read) = limited_page(subject, &request.op) {
        let namespace = &*request.namespace;
        namespace::require(state, &request.namespace)?;
        return Ok(state
            .appconfig(namespace)
            .read_for(read, &AppPermissions { subject, state, namespace }));
    }
    if let Op::Timeline(read) = &request.op {
        return timeline::look(state, subject, request, read);
    }
    if let Op::Znode(op) = &request.op
        && let ZnodeOp::Read(reads) = &**op
    {
        namespace::require(state, &request.namespace)?;
        let changes = znodes::look_at_changes(context, request, reads);
        return Ok(
            changes.unwrap_or_else(|| znodes::look(subject, state, &request.namespace, reads))
        );
    }
    if let Op::KvKeys { prefix, separator } = &request.op
        && acl::needs_whole_keys(subject, &request.op)
    {
        let mut found = look(state, request, &request.op)?;
        if let Body::Keys(keys) = &mut found.body {
            let is_folder = |key: &[u8]| key[prefix.len()..].ends_with(separator);
            let samples = |key: Bytes| match is_folder(&key) {
                true => acl::deciding_keys(
                    subject,
                    &state.key_listing(&request.namespace, key.clone()),
                    &key,
                ),
                false => [Some(key), None],
            };
            *keys = keys.drain(..).flat_map(samples).flatten().collect();
        }
        return Ok(found);
    }
    if let Op::KvKeys { prefix, .. } = request.op.unordered()
        && acl::needs_whole_keys(subject, &request.op)
    {
        let mut op = Op::KvKeys { prefix: prefix.clone(), separator: Bytes::new() };
        if let Op::AtIndex { index, .. } = request.op {
            op = Op::AtIndex { index, op: Box::new(op) };
        }
        return look(state, request, &op);
    }
    look(state, request, &request.op)
}
