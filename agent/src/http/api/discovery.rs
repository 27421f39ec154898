//! Query parameters of both catalog and health reads: selectors and filters.

use std::sync::Arc;

use model::Name;
use model::row::NameMap;
use model::rpc::{self, Op};
use model::text::filter::{Filter, FilterSchema};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;

/// Parses `node-meta=key:value`. All given pairs must match; without a colon, the value is empty.
pub(crate) fn node_meta(call: &Call) -> NameMap {
    call.params
        .all("node-meta")
        .map(|pair| match pair.split_once(':') {
            Some((key, value)) => (key.into(), value.into()),
            None => (pair.as_ref().into(), "".into()),
        })
        .collect()
}

/// Sorts the results of a read by distance from the node that `near=` names. Distances are known
/// only within our datacenter.
pub(crate) fn near(call: &Call, options: &Options, op: Op) -> Op {
    let config = &call.context.config;
    let to = match &*call.params.text("near") {
        "" => return op,
        _ if config.disable_coordinates || !options.dc.is_empty() => return op,
        "_agent" => config.node_name.as_str().into(),
        node => node.into(),
    };
    Op::Nearest { to, op: Box::new(op) }
}

/// Parses `tag=`. All given tags must match; an empty value is a tag, too.
pub(crate) fn tags(call: &Call) -> Vec<Name> {
    call.params.all("tag").map(|tag| tag.as_ref().into()).collect()
}

/// Compiles the expression of `filter=` for records of this schema; `None` without one.
pub(crate) fn filter(
    call: &Call,
    schema: &'static FilterSchema,
) -> Result<Option<Filter>, ApiError> {
    let text = call.params.text("filter");
    if text.is_empty() {
        return Ok(None);
    }
    Filter::compile(&text, schema).map(Some).map_err(|error| {
        ApiError::Internal(format!("Failed to create boolean expression evaluator: {error}"))
    })
}

/// Whether the request selects a cluster peer or a sameness group. Muster supports neither, so the
/// result of such a request is empty.
pub(crate) fn elsewhere(call: &Call) -> Result<bool, ApiError> {
    let given = |name: &str| !call.params.text(name).is_empty();
    let group = given("sg") || given("sameness-group");
    if given("peer") && group {
        return Err(ApiError::BadRequest(
            "peer-name and sameness-group are mutually exclusive".into(),
        ));
    }
    Ok(given("peer") || group)
}

/// Returns the name of the datacenter that answers the request, for use in the rows of the answer.
pub(crate) fn shown_dc<'a>(call: &'a Call, options: &'a Options) -> &'a str {
    if options.dc.is_empty() { &call.context.config.datacenter } else { &options.dc }
}

/// Returns the instances of a reply.
pub(crate) fn instances(body: rpc::Body) -> Result<Arc<[rpc::Instance]>, ApiError> {
    Ok(body.try_into()?)
}
