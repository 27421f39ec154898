//! `/v1/operator/history`: shows and changes how the recent changes of a namespace are kept.

use model::api::input::{InputError, ObjectReader};
use model::api::json::Json;
use model::history::{
    HistoryCommandV1, HistoryModeV1, HistoryOp, HistorySettingsV1, HistoryStatus, TopicV1,
};
use model::rpc::Reply;
use model::text::duration::GoDuration;
use serde_json::Value;

use crate::http::call::{Call, decode_failed, unexpected_reply};
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/operator/history", list).namespaced(),
        Route::put("/v1/operator/history/", configure).namespaced(),
    ]
}

async fn list(call: Call) -> Result<ApiResponse, ApiError> {
    let reply: Reply<Vec<HistoryStatus>> =
        call.ask_for(&call.options()?, HistoryOp::Status.into()).await?;
    Ok(ApiResponse::json(Json::build(|json| json.array(&reply.body, describe))).meta(&reply.meta))
}

async fn configure(call: Call) -> Result<ApiResponse, ApiError> {
    let options = call.write_options()?;
    let topic = TopicV1::parse(&call.named("Missing topic")?).ok_or_else(|| {
        ApiError::BadRequest("The topic must be kv, catalog or znodes".to_owned())
    })?;
    let command = parse(topic, &call.json()?).map_err(decode_failed)?;
    let topics: Vec<HistoryStatus> =
        call.send_for(&options, HistoryOp::Write(command).into()).await?;
    let status = topics.first().ok_or_else(unexpected_reply)?;
    Ok(ApiResponse::json(Json::build(|json| describe(json, status))))
}

fn parse(topic: TopicV1, body: &Value) -> Result<HistoryCommandV1, InputError> {
    let invalid = |text: &str| InputError::Syntax(text.to_owned());
    let mut object = ObjectReader::new(body, "HistorySettings")?;
    let mode = object.text_option(&["Mode"])?.map(|mode| {
        HistoryModeV1::parse(mode).ok_or_else(|| invalid("the mode must be on, off or forbidden"))
    });
    // A negative number becomes 0, which is refused below with the allowed range.
    let age_ms_max = object.duration(&["MaxAge"])?.map(|age| rt::millis(age.to_std()));
    let bytes_max =
        object.int_option(&["MaxBytes"])?.map(|bytes| u64::try_from(bytes).unwrap_or(0));
    // A response can be sent back.
    object.ignore(&["Topic", "Index", "OldestIndex", "Changes", "Bytes"]);
    object.finish()?;
    HistorySettingsV1::check(age_ms_max, bytes_max).map_err(invalid)?;
    Ok(HistoryCommandV1::Configure { topic, mode: mode.transpose()?, age_ms_max, bytes_max })
}

fn describe(json: &mut Json, status: &HistoryStatus) {
    json.object(|fields| {
        fields.text("Topic", status.topic.name());
        fields.text("Mode", status.settings.mode.name());
        fields.name("MaxAge").plain(GoDuration::from_millis(status.settings.age_ms_max));
        fields.number("MaxBytes", status.settings.bytes_max);
        fields.number("Index", status.revision.0);
        fields.number("OldestIndex", status.oldest.0);
        fields.number("Changes", status.changes);
        fields.number("Bytes", status.bytes);
    });
}
