//! `/v1/appconfig`: configuration files with releases, drafts, tags and grey rules.
//!
//! | module | contents |
//! |---|---|
//! | `content` | returns the content of a file for a client, at once or when it changes |
//! | `watch` | the stream of changes of many files |
//! | `reads` | all other reads: lists, history, drafts, rules, tags, policies |
//! | `writes` | all changes |
//! | `approvals` | proposed changes and votes |
//! | `compare` | differences, and checks of formats |
//! | `properties` | lists and changes the keys of a properties file |
//! | `transfer` | packs and unpacks archives |
//! | `request` | reads paths and parameters, and sends operations |
//! | `client` | reads how a client describes itself to grey rules |
//! | `body`, `encode` | the JSON of requests and responses |
//!
//! The servers check permissions, formats and limits. The agent chooses the grey rule for each
//! client.

mod approvals;
mod body;
pub(in crate::http) mod client;
mod compare;
mod content;
pub(super) mod encode;
mod properties;
mod reads;
mod releases;
mod request;
mod transfer;
mod watch;
mod writes;

use std::sync::Arc;

use model::appconfig::limits::BATCH_BYTES_MAX;

use crate::http::context::RoutePermission;
use crate::http::route::Route;

/// Maximum size of a content in bytes. The servers apply the limit of the namespace.
const CONTENT_MAX: usize = BATCH_BYTES_MAX;

/// Maximum size of a JSON body with contents, in bytes. Escapes and base64 make them larger.
const JSON_MAX: usize = 2 * BATCH_BYTES_MAX;

/// Maximum size of a request for a stream or an export, in bytes. It is enough for 5,000 of the
/// longest names.
const WATCH_MAX: usize = 4 << 20;

pub(crate) fn routes() -> Vec<Route> {
    let encoded = Arc::default();
    let stream = move |call| watch::open(call, Arc::clone(&encoded));
    vec![
        Route::watch("/v1/appconfig/file/", content::get),
        Route::put("/v1/appconfig/file/", writes::publish).body_max(CONTENT_MAX),
        Route::delete("/v1/appconfig/file/", writes::delete),
        Route::watch("/v1/appconfig/apps", reads::apps),
        Route::watch("/v1/appconfig/files/", reads::files),
        Route::watch("/v1/appconfig/draft/", reads::draft),
        Route::put("/v1/appconfig/draft/", writes::save_draft).body_max(CONTENT_MAX),
        Route::delete("/v1/appconfig/draft/", writes::drop_draft),
        Route::watch("/v1/appconfig/approvals", approvals::list),
        Route::put("/v1/appconfig/approve/", |call| approvals::vote(call, true)),
        Route::put("/v1/appconfig/reject/", |call| approvals::vote(call, false)),
        Route::watch("/v1/appconfig/releases", releases::list),
        Route::watch("/v1/appconfig/history/", reads::history),
        Route::delete("/v1/appconfig/history/", writes::remove_releases),
        Route::get("/v1/appconfig/diff/", compare::diff),
        Route::query("/v1/appconfig/diff/", compare::diff).body_max(CONTENT_MAX),
        Route::query("/v1/appconfig/check", compare::check)
            .body_max(CONTENT_MAX)
            .needs(RoutePermission::ByHandler),
        Route::query("/v1/appconfig/properties", properties::edit)
            .body_max(JSON_MAX)
            .needs(RoutePermission::ByHandler),
        Route::query("/v1/appconfig/export", transfer::export).body_max(WATCH_MAX).uncompressed(),
        Route::query("/v1/appconfig/unpack", transfer::unpack)
            .body_max(transfer::ARCHIVE_MAX)
            .needs(RoutePermission::ByHandler),
        Route::put("/v1/appconfig/rollback/", writes::rollback),
        Route::watch("/v1/appconfig/grey/", reads::rules),
        Route::put("/v1/appconfig/grey/", writes::set_rule).body_max(JSON_MAX),
        Route::delete("/v1/appconfig/grey/", writes::end_rule),
        Route::put("/v1/appconfig/promote/", writes::promote),
        Route::watch("/v1/appconfig/tags/", reads::tags),
        Route::watch("/v1/appconfig/tag/", reads::tag),
        Route::put("/v1/appconfig/tag/", writes::set_tag),
        Route::delete("/v1/appconfig/tag/", writes::delete_tag),
        Route::put("/v1/appconfig/batch", writes::batch).body_max(JSON_MAX),
        Route::query("/v1/appconfig/watch", stream)
            .body_max(WATCH_MAX)
            .uncompressed()
            .following_changes(),
        Route::get("/v1/appconfig/subscribers/", reads::subscribers),
        Route::watch("/v1/appconfig/policy/", reads::policy),
        Route::put("/v1/appconfig/policy/", writes::set_policy),
        Route::delete("/v1/appconfig/policy/", writes::delete_policy),
        Route::watch("/v1/appconfig/bound/", reads::bound),
        Route::watch("/v1/appconfig/keys", reads::data_keys),
        Route::put("/v1/appconfig/keys", writes::change_data_keys),
    ]
}
