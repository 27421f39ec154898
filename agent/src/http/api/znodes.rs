//! `GET /v1/znodes/<path>`: a znode of ZooKeeper with its children, for operators.
//! `/v1/operator/znodes`: whole znodes, for a migration.

use model::LogIndex;
use model::api::json::{Json, ObjectWriter};
use model::row::{ZnodeKindV1, ZnodeStatV1};
use model::text::date::rfc3339_millis;
use model::text::duration::GoDuration;
use model::znode::{
    AclEntryV1, PAGE_CHILDREN_MAX, REQUEST_BYTES_MAX, ZnodeAnswer, ZnodeErrorV1, ZnodeOp,
    ZnodePage, ZnodeRead, ZnodeReads, ZnodeReply, copy, permission,
};
use serde_json::{Value, json};

use crate::http::call::{Call, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

/// The letters of the permissions, in the order of ZooKeeper's shell.
const LETTERS: [(i32, char); 5] = [
    (permission::CREATE, 'c'),
    (permission::DELETE, 'd'),
    (permission::READ, 'r'),
    (permission::WRITE, 'w'),
    (permission::ADMIN, 'a'),
];

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/znodes/", browse),
        Route::get("/v1/operator/znodes", export),
        Route::put("/v1/operator/znodes", import).body_max(REQUEST_BYTES_MAX),
    ]
}

async fn export(call: Call) -> Result<ApiResponse, ApiError> {
    let read = ZnodeRead::Export(call.params.text("after").as_ref().into());
    match read_one(&call, read).await? {
        Ok(ZnodeAnswer::Znodes(znodes)) => Ok(list(znodes.iter().map(copy::to_json).collect())),
        Err(ZnodeErrorV1::NoAuth) => Err(ApiError::Forbidden(
            "Permission denied: the token lacks permission 'acl:write'".into(),
        )),
        _ => Err(unexpected_reply()),
    }
}

async fn import(call: Call) -> Result<ApiResponse, ApiError> {
    let Value::Array(items) = call.json()? else {
        return Err(ApiError::BadRequest("The body must be a list of znodes".into()));
    };
    let znodes: Result<Vec<_>, _> = items.iter().map(copy::from_json).collect();
    let op = ZnodeOp::Import(znodes.map_err(ApiError::BadRequest)?);
    let reply = call.send(&call.write_options()?, op.into()).await?;
    let ZnodeReply::Imported(failures) = reply.body.try_into()? else {
        return Err(unexpected_reply());
    };
    let failures = failures.iter().map(|failure| {
        let path = items.get(failure.position as usize).map(|item| &item["Path"]);
        let error = match failure.error {
            ZnodeErrorV1::NoNode => "its parent does not exist".to_owned(),
            ZnodeErrorV1::NodeExists => {
                "a session has an ephemeral znode with this path".to_owned()
            }
            error => error.to_string(),
        };
        json!({"Path": path, "Error": error})
    });
    Ok(list(failures.collect()))
}

fn list(items: Vec<Value>) -> ApiResponse {
    ApiResponse::json(Value::Array(items).to_string().into_bytes())
}

async fn read_one(
    call: &Call,
    read: ZnodeRead,
) -> Result<Result<ZnodeAnswer, ZnodeErrorV1>, ApiError> {
    let options = Options { min_index: LogIndex::ZERO, ..call.options()? };
    let op = ZnodeOp::Read(ZnodeReads { reads: vec![read], ..ZnodeReads::default() });
    let reply = call.ask(&options, op.into()).await?;
    match ZnodeReply::try_from(reply.body) {
        Ok(ZnodeReply::Answers(mut answers)) => answers.pop().ok_or_else(unexpected_reply),
        _ => Err(unexpected_reply()),
    }
}

async fn browse(call: Call) -> Result<ApiResponse, ApiError> {
    let limit = call.params.number_in("limit", 1..=PAGE_CHILDREN_MAX)?;
    let read = ZnodeRead::Browse {
        path: format!("/{}", call.rest_text().trim_matches('/')).into(),
        after: call.params.text("after").as_ref().into(),
        limit: limit.unwrap_or(PAGE_CHILDREN_MAX),
    };
    let page = match read_one(&call, read).await? {
        Ok(ZnodeAnswer::Page(page)) => page,
        Ok(_) => return Err(unexpected_reply()),
        Err(ZnodeErrorV1::NoNode) => {
            return Err(ApiError::NotFound("The znode does not exist".into()));
        }
        Err(ZnodeErrorV1::NoAuth) => {
            return Err(ApiError::Forbidden(
                "Permission denied: the token lacks permission 'znode:read' on this path, or the \
                 ACL of the znode does not let everyone read it"
                    .into(),
            ));
        }
        Err(_) => return Err(ApiError::BadRequest("Invalid path of a znode".into())),
    };
    Ok(ApiResponse::json(Json::build_object(|fields| znode(fields, &page))))
}

fn znode(fields: &mut ObjectWriter<'_>, page: &ZnodePage) {
    let (row, stat) = (&page.znode, &page.znode.stat);
    fields.text("Path", &row.path);
    summary(fields, stat);
    if let Some(session) = stat.kind.owner() {
        fields.text("Session", &format!("{session:#x}"));
    }
    if let ZnodeKindV1::Ttl(ttl_ms) = stat.kind {
        fields.name("TTL").plain(GoDuration::from_millis(ttl_ms));
    }
    fields.number("Version", stat.version);
    fields.number("ChildrenVersion", stat.children_version());
    fields.number("ACLVersion", stat.acl_version);
    fields.text("CreateTime", &rfc3339_millis(stat.create_ms));
    fields.number("CreateIndex", stat.create_index.0);
    fields.number("ModifyIndex", stat.modify_index.0);
    if !page.is_data_hidden {
        fields.name("Data").base64_or_null(row.data.as_deref().unwrap_or_default());
        fields.name("ACL").texts(row.acl.entries().iter().map(acl_entry));
    }
    fields.name("Children").array(&page.children, |json, (name, stat)| {
        json.object(|fields| {
            fields.text("Name", name);
            summary(fields, stat);
        });
    });
    fields.bool("MoreChildren", page.has_more);
}

/// Writes the fields that a znode also has in the list of its parent.
fn summary(fields: &mut ObjectWriter<'_>, stat: &ZnodeStatV1) {
    fields.text("Kind", stat.kind.name());
    fields.number("Size", stat.data_bytes);
    fields.number("ChildCount", stat.children);
    fields.text("ModifyTime", &rfc3339_millis(stat.modify_ms));
}

/// Returns an entry as ZooKeeper's shell takes it, such as `world:anyone:cdrwa`.
fn acl_entry(entry: &AclEntryV1) -> String {
    let granted = LETTERS.iter().filter(|(bit, _)| entry.permissions & bit != 0);
    let letters: String = granted.map(|(_, letter)| letter).collect();
    format!("{}:{}:{letters}", entry.grantee.scheme(), entry.grantee.id())
}
