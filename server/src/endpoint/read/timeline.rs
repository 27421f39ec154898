//! Reads the timeline for one token.

use std::sync::Arc;

use model::Name;
use model::acl::{Access, Resource};
use model::rpc::{Body, Request, RpcError};
use model::timeline::TimelineRead;
use state::{QueryResult, State};

use crate::acl::{AclSubject, RemoteAccess, TokenHolder};
use crate::endpoint::family::namespace;
use crate::endpoint::rejected;

pub(super) fn look(
    state: &State,
    subject: &AclSubject,
    request: &Request,
    read: &TimelineRead,
) -> Result<QueryResult, RpcError> {
    namespace::require(state, &request.namespace)?;
    let has_acls = subject.identity().is_some();
    let hides_keys = RemoteAccess::applies(request, has_acls)
        && RemoteAccess::Keys.check(state, &request.namespace).is_err();
    let reads = |resource, name: &[u8]| {
        subject.allows(resource, Access::Read, name) && !(hides_keys && resource == Resource::Key)
    };

    if *read == TimelineRead::gaps() {
        let body = Body::TimelineGaps(state.timeline_gaps(&request.namespace, &reads));
        return Ok(QueryResult { index: state.applied(), body, missing: false });
    }

    let found = state.read_timeline(&request.namespace, read, &reads);
    let mut timeline =
        found.ok_or_else(|| rejected("the timeline begins when all servers are upgraded"))?;

    let reads_tokens = subject.in_default().allows(Resource::Acl, Access::Read, b"");
    for entry in &mut timeline.entries {
        let Some(accessor) = &entry.event.accessor else { continue };
        if reads_tokens {
            entry.by = Some(
                TokenHolder::name_of(state, accessor).unwrap_or_else(|| Name::clone(accessor)),
            );
        } else {
            Arc::make_mut(&mut entry.event).accessor = None;
        }
    }
    Ok(QueryResult {
        index: state.applied(),
        body: Body::Timeline(Box::new(timeline)),
        missing: false,
    })
}
