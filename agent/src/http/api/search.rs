//! `/v1/search`: one search over services and files, which a server runs.

use model::api::json::{Json, ObjectWriter};
use model::appconfig::{AppOp, FileMatch, SearchQuery, SearchResults, ServiceMatch};

use super::appconfig::encode;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::params::invalid;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// Number of services, and of files, that a response has at most unless the request says otherwise.
const LIMIT_DEFAULT: u64 = 100;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::get("/v1/search", search)]
}

async fn search(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.options()?;
    let query = query(&call)?;
    let reply = call.ask(&options, AppOp::Search(query).into()).await?;
    let results = SearchResults::try_from(reply.body)?;
    Ok(ApiResponse::json(as_json(&results)).meta(&reply.meta))
}

fn query(call: &Call) -> Result<SearchQuery, ApiError> {
    let label = call.params.text("label");
    let only_public = call.params.is_on("public")?;
    let (services, files) = match &*call.params.text("kind") {
        "" => (label.is_empty() && !only_public, true),
        "services" => (true, false),
        "files" => (false, true),
        other => return Err(invalid("kind", other, "services or files")),
    };
    let limit = call.params.number("limit")?.unwrap_or(LIMIT_DEFAULT);
    let query = SearchQuery {
        text: call.params.text("q").trim().into(),
        services,
        files,
        label: label.trim().into(),
        only_public,
        limit: u32::try_from(limit).unwrap_or(u32::MAX),
    };
    query.validate().map_err(ApiError::BadRequest)?;
    Ok(query)
}

fn as_json(results: &SearchResults) -> Vec<u8> {
    Json::build_object(|fields| {
        encode::objects(fields.name("Services"), &results.services, service);
        encode::objects(fields.name("Files"), &results.files, file);
        fields.bool("Truncated", results.truncated);
        fields.bool("TimedOut", results.timed_out);
    })
}

fn service(fields: &mut ObjectWriter<'_>, service: &ServiceMatch) {
    fields.text("Name", &service.name);

    let (instances, has_more) = first(&service.instances, ServiceMatch::INSTANCES_SHOWN);
    fields.bool("MoreInstances", has_more);
    encode::objects(fields.name("Instances"), instances, |fields, instance| {
        fields.text("Node", &instance.node);
        fields.text("ID", &instance.id);
        fields.text("Address", &instance.address);
    });
}

fn file(fields: &mut ObjectWriter<'_>, file: &FileMatch) {
    encode::file_name(fields, &file.id);
    fields.bool("Public", file.public);
    fields.bool("Secret", file.secret);
    fields.name("Labels").texts(&file.labels);

    let (lines, has_more) = first(&file.lines, FileMatch::LINES_SHOWN);
    fields.bool("MoreLines", has_more);
    encode::objects(fields.name("Lines"), lines, |fields, line| {
        fields.number("Line", line.number);
        fields.text("Before", &line.before);
        fields.text("Match", &line.matched);
        fields.text("After", &line.after);
    });
}

/// Returns the first `count` items, and whether there are more.
fn first<T>(items: &[T], count: usize) -> (&[T], bool) {
    (items.get(..count).unwrap_or(items), items.len() > count)
}
