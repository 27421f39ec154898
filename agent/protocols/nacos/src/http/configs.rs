//! Reads, publishes, removes and searches configuration files.

use std::time::{Duration, UNIX_EPOCH};

use adapter::Sender;
use adapter::http::{self, HeaderValue, HttpResponse, StatusCode};
use model::Name;
use model::appconfig::{AppOp, AppRead, AppReply, ContentBody, FileView, ReleaseView};
use model::row::AppFormatV1;
use model::text::wildcard;
use serde_json::{Map, Value, json};

use super::HttpApi;
use super::call::{ApiVersion, HttpAnswer, HttpCall, page};
use crate::config::publish::PublishRequest;
use crate::config::{
    BETA_RULE, ConfigAttributes, ConfigContent, file_id, not_found, release_of_rule, tag_rule,
};
use crate::error::{NacosError, NacosResult};
use crate::fields::object;

/// Maximum size of the contents on one page of a search, in bytes.
const PAGE_BYTES_MAX: u64 = 64 << 20;

/// Maximum size of a parameter of a search, in bytes. Each is compared with all files.
const FILTER_BYTES_MAX: usize = 1_024;

impl HttpApi {
    pub(super) async fn get_config(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        if call.params.iter().any(|(name, _)| matches!(name, "search" | "show"))
            || call.fields().flag(&["beta"])? == Some(true)
        {
            return Box::pin(self.describe(call)).await;
        }
        let (file, client) = (file_id(call.fields())?, call.identity(&self.access.context));
        let tag = call.params.filled("tag");
        let dismissal = &self.access.context.agent.cluster.dismissal;
        dismissal.admit_read(call.scope.sender.address, &file.name, false)?;
        let content = self.configs.get(&call.scope.sender, &file, &client, tag).await?;
        Ok(match call.version {
            ApiVersion::V1 => HttpAnswer::Response(raw_response(&content)),
            ApiVersion::V2 => HttpAnswer::Value(String::from_utf8_lossy(&content.text).into()),
            ApiVersion::V3 => HttpAnswer::Encoded(object(|answer| {
                answer.text("dataId", &file.name);
                answer.text("groupName", &file.app);
                content.write_fields(answer);
            })),
        })
    }

    /// Answers a search, or describes a file or its beta release.
    async fn describe(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        if call.params.get("search").is_some() {
            return self.search(call).await;
        }
        let file = file_id(call.fields())?;
        let view = self.configs.current(&call.scope.sender, &file).await?;
        if call.fields().flag(&["beta"])? != Some(true) {
            let view = view.ok_or_else(not_found)?;
            return Ok(HttpAnswer::Value(self.item(call, &view, &view.current)?));
        }
        let mut data = Value::Null;
        if let Some(view) = &view
            && let Some(release) = release_of_rule(view, BETA_RULE)
        {
            let rules = view.file.rules.iter().filter(|rule| &*rule.id == BETA_RULE);
            let addresses = rules.flat_map(|rule| &rule.conditions).flat_map(|it| &it.addresses);
            data = self.item(call, view, release)?;
            data["betaIps"] =
                addresses.map(ToString::to_string).collect::<Vec<_>>().join(",").into();
        }
        Ok(HttpAnswer::bare(&json!({"code": 200, "message": "query beta ok", "data": data})))
    }

    /// Describes a release of a file, with its content.
    fn item(&self, call: &HttpCall, view: &FileView, release: &ReleaseView) -> NacosResult<Value> {
        let (content, info) = (self.configs.content(release)?, &release.info);
        let mut item = json!({
            "id": view.file.create_index.0.to_string(),
            "dataId": view.file.id.name,
            "content": String::from_utf8_lossy(&content.text),
            "md5": content.md5,
            "type": content.content_type(),
            "desc": view.file.description,
            "modifyTime": info.time_ms,
            "createUser": info.author.user,
            "createIp": info.author.address,
        });
        let is_v3 = call.version == ApiVersion::V3;
        item[if is_v3 { "groupName" } else { "group" }] = json!(view.file.id.app);
        item[if is_v3 { "namespaceId" } else { "tenant" }] = json!(call.scope.tenant);
        for name in ["appName", "encryptedDataKey", "configTags", "use", "effect", "schema"] {
            item[name] = content.attributes.get(name).into();
        }
        Ok(item)
    }

    pub(super) async fn search(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let (fields, sender) = (call.fields(), &call.scope.sender);
        let is_blur = call.params.get("search") == Some("blur");
        if call.params.iter().any(|(_, value)| value.len() > FILTER_BYTES_MAX) {
            return Err(NacosError::invalid("a parameter of the search is longer than 1024 bytes"));
        }
        let selects = |names: &[&str], text: &str| {
            fields
                .any(names)
                .is_none_or(|it| if is_blur { wildcard::matches(&it, text) } else { it == text })
        };
        let shares = |name: &str, own: &str| {
            let has = |wanted: &str| own.split(',').any(|own| own == wanted);
            fields.text(name).is_none_or(|wanted| wanted.split(',').any(has))
        };
        let mut found = self.files(sender, &|app| selects(&["group", "groupName"], app)).await?;
        found.retain(|view| {
            let attributes = ConfigAttributes::of(&view.current.info);
            selects(&["dataId"], &view.file.id.name)
                && selects(&["appName"], attributes.get("appName"))
                && shares("config_tags", attributes.get("configTags"))
                && shares("types", attributes.content_type(&view.current.info))
        });
        let shown = fields.page(&found)?;
        if shown.iter().map(|view| u64::from(view.current.content.size)).sum::<u64>()
            > PAGE_BYTES_MAX
        {
            return Err(NacosError::invalid(
                "the page would exceed 64 MiB; use a smaller pageSize",
            ));
        }
        let mut items = Vec::new();
        for listed in shown {
            if let Some(view) = self.configs.current(sender, &listed.file.id).await?
                // One secret that the token may not read must not hide the other files.
                && !matches!(view.current.content.body, ContentBody::Hidden(_))
            {
                items.push(self.item(call, &view, &view.current)?);
            }
        }
        page(fields, found.len(), items)
    }

    /// Lists the files of the selected apps, without their contents.
    pub(super) async fn files(
        &self,
        sender: &Sender,
        selects: &(dyn Fn(&str) -> bool + Sync),
    ) -> NacosResult<Vec<FileView>> {
        let (mut files, limit) = (Vec::new(), u32::MAX);
        let read = AppRead::Apps { after: Name::default(), limit };
        let Some(AppReply::Apps(mut apps)) = self.configs.ask(sender, read.into()).await? else {
            return Ok(files);
        };
        apps.retain(|app| app.files > 0 && selects(&app.name));
        for app in apps {
            let variant = Some(Name::default());
            let read = AppRead::List { app: app.name, variant, deleted: false, after: None, limit };
            if let Some(AppReply::List(rows)) = self.configs.ask(sender, read.into()).await? {
                files.extend(
                    rows.into_iter().filter_map(|row| row.file).filter(|it| !it.file.deleted),
                );
            }
        }
        Ok(files)
    }

    pub(super) async fn publish(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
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
        let (file, sender) = (file_id(call.fields())?, &call.scope.sender);
        if call.fields().flag(&["beta"])? == Some(true) {
            self.configs.remove(sender, &file, Some(BETA_RULE.to_owned())).await?;
            return Ok(HttpAnswer::bare(
                &json!({"code": 200, "message": "stop beta ok", "data": true}),
            ));
        }
        self.configs.remove(sender, &file, call.params.filled("tag").map(tag_rule)).await?;
        Ok(HttpAnswer::Value(true.into()))
    }

    /// Lists the clients of a file on all agents, with the MD5 sums of their contents.
    pub(super) async fn list_listeners(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let (file, sender) = (file_id(call.fields())?, &call.scope.sender);
        let view = self.configs.current(sender, &file).await?;
        let mut sums = Map::new();
        if let Some(AppReply::Subscribers(list)) =
            self.configs.ask(sender, AppOp::Subscribers(file).into()).await?
        {
            for subscriber in list.subscribers {
                let Some(address) = subscriber.client.address else { continue };
                let number = subscriber.files.first().map(|file| file.release);
                let mut releases = view.iter().flat_map(|it| it.grey.iter().chain([&it.current]));
                let release = releases.find(|release| Some(release.info.number) == number);
                let sum = release.and_then(|release| self.configs.md5(release).ok());
                sums.insert(address.to_string(), json!(sum.unwrap_or_default()));
            }
        }
        // Nacos spells the name like this.
        Ok(HttpAnswer::Value(json!({"collectStatus": 200, "lisentersGroupkeyStatus": sums})))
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
