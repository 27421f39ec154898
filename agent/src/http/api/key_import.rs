//! `PUT /v1/operator/keys`: writes keys as etcd's clients could have left them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use model::LogIndex;
use model::range::{ImportedKeyV1, KeyImport, REQUEST_BYTES_MAX};
use model::rpc::{KvWrite, Op};
use serde::{Deserialize, Deserializer};

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    vec![Route::put("/v1/operator/keys", import).body_max(REQUEST_BYTES_MAX / 3 * 4)]
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ImportBody {
    revision: u64,
    keys: Vec<WholeKey>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WholeKey {
    #[serde(deserialize_with = "from_base64")]
    key_base64: Bytes,
    #[serde(deserialize_with = "from_base64")]
    value: Bytes,
    #[serde(default)]
    flags: u64,
    #[serde(default)]
    create_index: u64,
    #[serde(default)]
    version: u64,
}

fn from_base64<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    STANDARD.decode(String::deserialize(from)?).map(Bytes::from).map_err(serde::de::Error::custom)
}

async fn import(call: Call) -> Result<ApiResponse, ApiError> {
    let body: ImportBody = serde_json::from_value(call.json()?)
        .map_err(|error| ApiError::BadRequest(format!("Request decode failed: {error}")))?;
    let keys = body.keys.into_iter().map(|it| ImportedKeyV1 {
        key: it.key_base64,
        value: it.value,
        flags: it.flags,
        create_index: LogIndex(it.create_index),
        version: it.version,
    });
    let import = KeyImport { revision: LogIndex(body.revision), keys: keys.collect() };
    import.validate().map_err(|error| ApiError::BadRequest(error.to_string()))?;
    call.send(&call.write_options()?, Op::Kv(KvWrite::Import(import))).await?;
    Ok(ApiResponse::json(b"true".to_vec()))
}
