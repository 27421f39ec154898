//! Files as operators see them: with their attributes, and regardless of grey rules.

use model::appconfig::{FileView, ReleaseView};
use model::row::{AppFileIdV1, AppReleaseInfoV1, AppReleaseKindV1};
use serde_json::{Value, json};

use super::HttpApi;
use super::call::{ApiVersion, HttpAnswer, HttpCall};
use crate::config::{BETA_RULE, ConfigAttributes, file_id, not_found, release_of_rule};
use crate::error::{NacosError, NacosResult};
use crate::fields::object;
use crate::names::md5_text;

impl HttpApi {
    /// Describes the release that clients get unless a grey rule selects them.
    pub(super) async fn describe_file(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let file = file_id(call.fields())?;
        let view = match self.configs.newest(&call.scope.sender, &file).await? {
            Some(view) => view,
            None if call.version == ApiVersion::V1 => return Ok(HttpAnswer::Value("".into())),
            None => return Err(not_found()),
        };

        let mut item = self.describe_release(call, &view, &view.current)?;
        if self.access.has_leader() {
            let releases = self.configs.history(&call.scope.sender, &file).await?;
            let oldest =
                releases.iter().take_while(|it| it.info.kind != AppReleaseKindV1::Delete).last();
            item["createTime"] = oldest.unwrap_or(&view.current).info.time_ms.into();
        }
        Ok(HttpAnswer::Value(item))
    }

    pub(super) async fn get_beta(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let beta = self.describe_beta(call).await?;
        beta.map(HttpAnswer::Value)
            .ok_or_else(|| NacosError::not_found("the file has no beta release"))
    }

    pub(super) async fn describe_beta(&self, call: &HttpCall) -> NacosResult<Option<Value>> {
        let file = file_id(call.fields())?;
        let Some(view) = self.configs.current(&call.scope.sender, &file).await? else {
            return Ok(None);
        };
        let Some(release) = release_of_rule(&view, BETA_RULE) else { return Ok(None) };

        let rules = view.file.rules.iter().filter(|rule| &*rule.id == BETA_RULE);
        let addresses = rules.flat_map(|rule| &rule.conditions).flat_map(|it| &it.addresses);
        let addresses = addresses.map(ToString::to_string).collect::<Vec<_>>().join(",");
        let rule = object(|rule| {
            rule.text("type", BETA_RULE);
            rule.text("version", "1.0.0");
            rule.text("expr", &addresses);
            rule.number("priority", i32::MAX.unsigned_abs());
        });

        let mut item = self.describe_release(call, &view, release)?;
        item["betaIps"] = addresses.into();
        item["grayName"] = BETA_RULE.into();
        item["grayRule"] = String::from_utf8_lossy(&rule).into();
        Ok(Some(item))
    }

    /// Describes a release of a file, with its content.
    pub(super) fn describe_release(
        &self,
        call: &HttpCall,
        view: &FileView,
        release: &ReleaseView,
    ) -> NacosResult<Value> {
        let content = self.configs.content(release)?;

        let mut item = summary(call, &view.file.id, &release.info);
        item["content"] = String::from_utf8_lossy(&content.text).into();
        item["md5"] = json!(content.md5);
        item["desc"] = json!(view.file.description);
        item["createUser"] = json!(release.info.author.user);
        item["createIp"] = json!(release.info.author.address);
        for name in ["encryptedDataKey", "configTags", "use", "effect", "schema"] {
            item[name] = content.attributes.get(name).into();
        }
        Ok(item)
    }
}

/// Returns the fields that each list of files has. As in Nacos, lists do not tell the time of creation.
pub(super) fn summary(call: &HttpCall, file: &AppFileIdV1, info: &AppReleaseInfoV1) -> Value {
    let attributes = ConfigAttributes::of(info);
    let mut item = json!({
        "id": numeric_id(call, file).to_string(),
        "appName": attributes.get("appName"),
        "type": attributes.content_type(info),
        "createTime": 0,
        "modifyTime": info.time_ms,
        "lastModified": info.time_ms,
    });
    add_names(&mut item, call, file);
    item
}

pub(super) fn add_names(item: &mut Value, call: &HttpCall, file: &AppFileIdV1) {
    item["dataId"] = json!(file.name);
    item["group"] = json!(file.app);
    item["tenant"] = json!(call.scope.tenant);
    if call.version.is_v3() {
        item["groupName"] = json!(file.app);
        item["namespaceId"] = call.namespace_id().into();
    }
}

/// Returns the id by which an export selects a file. It is a hash, because the files of one import
/// share their index in the log. It has 52 bits, so that JavaScript can hold it.
pub(super) fn numeric_id(call: &HttpCall, file: &AppFileIdV1) -> u64 {
    let sum = md5_text(format!("{}/{}", call.scope.sender.namespace, file.path()).as_bytes());
    u64::from_str_radix(&sum[..13], 16).unwrap_or_default()
}
