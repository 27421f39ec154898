//! Reads, publishes and removes configuration files.

use std::collections::btree_map::{BTreeMap, Entry};
use std::time::{Duration, UNIX_EPOCH};

use adapter::http::{self, HeaderValue, HttpResponse, StatusCode};
use model::appconfig::{AppOp, AppReply};
use model::row::AppFormatV1;
use serde_json::{Map, Value, json};

use super::HttpApi;
use super::call::{ApiVersion, HttpAnswer, HttpCall};
use crate::config::publish::PublishRequest;
use crate::config::{BETA_RULE, ConfigContent, file_id, tag_rule};
use crate::error::{NacosError, NacosResult};
use crate::fields::object;

/// Maximum number of releases that are read for a list of listeners. Further ones get an empty sum.
const LISTED_RELEASES_MAX: usize = 32;

impl HttpApi {
    /// Answers a read of a file, or one of the requests that differ from it only in a parameter.
    pub(super) async fn get_config(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let has = |name: &str, value: &str| call.params.get(name) == Some(value);
        if has("export", "true") || has("exportV2", "true") {
            Box::pin(self.export(call)).await
        } else if has("search", "accurate") || has("search", "blur") {
            Box::pin(self.search(call)).await
        } else if call.is_set("beta")? {
            let beta = Box::pin(self.describe_beta(call)).await?;
            Ok(HttpAnswer::coded(200, "query beta ok", beta.into()))
        } else if has("show", "all") || call.version == ApiVersion::V3Admin {
            Box::pin(self.describe_file(call)).await
        } else {
            self.get_content(call).await
        }
    }

    /// Returns the content that the grey rules choose for this client.
    async fn get_content(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let file = file_id(call.fields())?;
        let dismissal = &self.access.context.agent.cluster.dismissal;
        dismissal.admit_read(call.scope.sender.address, &file.name, false)?;

        let client = call.identity(&self.access.context);
        let tag = call.params.filled("tag");
        let content = match self.configs.get(&call.scope.sender, &file, &client, tag).await {
            Err(error) if call.version.is_v3() && error.status == StatusCode::NOT_FOUND => {
                return Ok(HttpAnswer::coded(error.code, &error.message, Value::Null));
            }
            found => found?,
        };

        Ok(match call.version {
            ApiVersion::V1 => HttpAnswer::Response(raw_response(&content)),
            ApiVersion::V2 => HttpAnswer::Value(String::from_utf8_lossy(&content.text).into()),
            ApiVersion::V3 | ApiVersion::V3Admin => HttpAnswer::Encoded(object(|answer| {
                answer.number("resultCode", 200_u32);
                answer.number("errorCode", 0_u32);
                answer.bool("success", true);
                answer.text("dataId", &file.name);
                answer.text("groupName", &file.app);
                content.write_fields(answer);
            })),
        })
    }

    pub(super) async fn publish(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        if call.params.get("import") == Some("true") {
            return Box::pin(self.import(call)).await;
        }
        if call.params.get("clone") == Some("true") {
            return Err(NacosError::not_offered("clone=true", "export the files and import them"));
        }

        let fields = call.fields();
        let (file, content) = (file_id(fields)?, fields.required("content")?);
        let charset = call.lookup("Content-Type").unwrap_or_default().to_ascii_lowercase();
        if charset.contains("charset=gb") && !content.is_ascii() {
            return Err(NacosError::illegal("content", "encoded as UTF-8"));
        }
        let (cas_md5, beta_ips) = (call.lookup("casMd5"), call.lookup("betaIps"));
        let publication = PublishRequest { content: &content, cas_md5, beta_ips, fields };
        self.configs.publish(&call.scope, &file, publication).await?;
        Ok(HttpAnswer::Value(true.into()))
    }

    pub(super) async fn remove(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        if call.params.get("delType") == Some("ids") {
            return Err(NacosError::not_offered(
                "delType=ids",
                "delete each file by its group and dataId",
            ));
        }
        if call.is_set("beta")? {
            self.end_beta(call).await?;
            return Ok(HttpAnswer::coded(200, "stop beta ok", true.into()));
        }

        let rule = call.params.filled("tag").map(tag_rule);
        self.configs.remove(&call.scope.sender, &file_id(call.fields())?, rule).await?;
        Ok(HttpAnswer::Value(true.into()))
    }

    pub(super) async fn end_beta(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let file = file_id(call.fields())?;
        self.configs.remove(&call.scope.sender, &file, Some(BETA_RULE.to_owned())).await?;
        Ok(HttpAnswer::Value(true.into()))
    }

    /// Lists the clients of a file on all agents, with the MD5 sums of their contents.
    pub(super) async fn list_listeners(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let (file, sender) = (file_id(call.fields())?, &call.scope.sender);
        let is_local = call.version.is_v3() && call.fields().flag(&["aggregation"])? == Some(false);
        let mut sums = Map::new();
        let mut sums_of_releases = BTreeMap::new();
        if let Some(AppReply::Subscribers(list)) =
            self.configs.ask(sender, AppOp::Subscribers(file.clone()).into()).await?
        {
            for subscriber in list.subscribers {
                if is_local && subscriber.client.node != self.access.context.agent.node_name {
                    continue;
                }
                let Some(address) = subscriber.client.address else { continue };
                let number = subscriber.files.first().map_or(0, |file| file.release);
                if sums_of_releases.len() < LISTED_RELEASES_MAX
                    && let Entry::Vacant(entry) = sums_of_releases.entry(number)
                {
                    entry.insert(self.configs.md5_of_release(sender, &file, number).await?);
                }
                let sum = sums_of_releases.get(&number).cloned().flatten();
                sums.insert(address.to_string(), json!(sum.unwrap_or_default()));
            }
        }

        // Nacos spells the name like this.
        let mut answer = json!({"collectStatus": 200, "lisentersGroupkeyStatus": sums});
        if call.version.is_v3() {
            answer["queryType"] = "config".into();
            answer["listenersStatus"] = sums.into();
        }
        Ok(HttpAnswer::Value(answer))
    }
}

/// Returns the response of version 1, whose body is the content.
fn raw_response(content: &ConfigContent) -> HttpResponse {
    // A browser must never run a file as a page.
    let media_type = match content.info.format {
        AppFormatV1::Json => "application/json;charset=UTF-8",
        _ => "text/plain;charset=UTF-8",
    };
    let mut response = http::response(StatusCode::OK, media_type, content.text.clone());
    let headers = response.headers_mut();
    headers.insert("cache-control", HeaderValue::from_static("no-cache,no-store"));
    headers.insert("pragma", HeaderValue::from_static("no-cache"));
    headers.insert("expires", HeaderValue::from_static("0"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    let modified =
        httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(content.info.time_ms));
    for (name, value) in [
        ("config-type", content.content_type()),
        ("content-md5", &*content.md5),
        ("last-modified", modified.as_str()),
        ("encrypted-data-key", content.attributes.get("encryptedDataKey")),
        ("isbeta", if content.is_beta { "true" } else { "" }),
    ] {
        if !value.is_empty()
            && let Ok(value) = HeaderValue::from_str(value)
        {
            headers.insert(name, value);
        }
    }
    response
}
