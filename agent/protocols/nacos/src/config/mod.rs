//! Configuration files, for both transports. The group is the app, and the `dataId` is the name.
//!
//! | module | contents |
//! |---|---|
//! | `publish` | publications and removals, also of beta and tag releases |
//! | `import` | publishes the files of an archive |
//! | `listeners` | follows the files of one client |

pub(crate) mod import;
pub(crate) mod listeners;
pub(crate) mod publish;

use std::sync::{Arc, Mutex};

use adapter::Sender;
use bytes::Bytes;
use cluster::appconfig::FileAnswer;
use model::Name;
use model::api::json::ObjectWriter;
use model::appconfig::{
    AppClient, AppRead, AppReply, ContentBody, FileView, ReleaseSelector, ReleaseView,
};
use model::row::{AppFileIdV1, AppReleaseInfoV1, AppReleaseKindV1};
use model::rpc::{Op, RpcError};
use rt::{BoundedCache, MemoryShare};
use serde_json::Value;

use crate::access::{ClusterAccess, if_namespace_exists};
use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;
use crate::names::md5_text;

/// Id of the grey rule of a beta release.
pub(crate) const BETA_RULE: &str = "beta";

/// The label of a client that selects the release for a tag.
pub(crate) const TAG_LABEL: &str = "vipserver-tag";

/// Reads and publishes configuration files.
pub(crate) struct ConfigService {
    access: Arc<ClusterAccess>,
    /// MD5 sums, by the hash that the content has in Muster.
    sums: Mutex<BoundedCache<[u8; 32], Name>>,
}

/// A release as a client gets it.
pub(crate) struct ConfigContent {
    /// The content in UTF-8.
    pub(crate) text: Bytes,
    pub(crate) md5: Name,
    pub(crate) info: Arc<AppReleaseInfoV1>,
    pub(crate) attributes: ConfigAttributes,
    pub(crate) is_beta: bool,
}

/// The properties that a client of Nacos has published with a content.
pub(crate) struct ConfigAttributes(Value);

impl ConfigAttributes {
    pub(crate) fn of(info: &AppReleaseInfoV1) -> Self {
        let data = info.adapter_data.as_deref().and_then(|data| serde_json::from_slice(data).ok());
        // Other adapters store other data.
        let mut data: Value = data.unwrap_or_default();
        Self(data.get_mut("nacos").map(Value::take).unwrap_or_default())
    }

    /// Returns an attribute, or an empty text.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0[name].as_str().unwrap_or_default()
    }

    /// Returns the type that the publisher has named, or else the format of the release.
    pub(crate) fn content_type(&self, info: &AppReleaseInfoV1) -> &str {
        self.0["type"].as_str().unwrap_or(info.format.as_str())
    }
}

impl ConfigContent {
    pub(crate) fn content_type(&self) -> &str {
        self.attributes.content_type(&self.info)
    }

    /// Writes the fields that gRPC and version 3 of the HTTP API have in common.
    pub(crate) fn write_fields(&self, object: &mut ObjectWriter<'_>) {
        object.name("content").bytes_as_text(&self.text);
        object.text("contentType", self.content_type());
        object.text("md5", &self.md5);
        object.text("encryptedDataKey", self.attributes.get("encryptedDataKey"));
        object.number("lastModified", self.info.time_ms);
        object.bool("beta", self.is_beta);
    }
}

impl ConfigService {
    pub(crate) fn new(access: &Arc<ClusterAccess>) -> Arc<Self> {
        let sums = Mutex::new(BoundedCache::new("nacos_sums", MemoryShare(10)));
        Arc::new(Self { access: Arc::clone(access), sums })
    }

    /// Returns the content of a file for a client, or for the tag that it asks for.
    pub(crate) async fn get(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
        client: &AppClient,
        tag: Option<&str>,
    ) -> NacosResult<ConfigContent> {
        let answer = self.read(sender, file).await?;
        let view = answer.as_ref().and_then(FileAnswer::file).ok_or_else(not_found)?;
        if let Some(tag) = tag {
            return self.content(release_of_rule(view, &tag_rule(tag)).ok_or_else(not_found)?);
        }
        let (release, rule) = view.choose(client);
        let is_beta = rule.is_some_and(|rule| &*rule.id == BETA_RULE);
        Ok(ConfigContent { is_beta, ..self.content(release)? })
    }

    /// Reads a file through the view. Returns `None` if its namespace does not exist.
    async fn read(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
    ) -> Result<Option<FileAnswer>, RpcError> {
        if_namespace_exists(
            self.access.context.read_files(sender, AppRead::File(file.clone())).await,
        )
    }

    /// Sends an operation to the leader. Returns `None` if the namespace does not exist.
    pub(crate) async fn ask(&self, sender: &Sender, op: Op) -> Result<Option<AppReply>, RpcError> {
        self.access.ask(sender, op).await?.map(AppReply::try_from).transpose()
    }

    /// Reads a file from the leader. Returns `None` if it is missing or deleted.
    pub(crate) async fn current(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
    ) -> NacosResult<Option<FileView>> {
        Ok(match self.ask(sender, AppRead::File(file.clone()).into()).await? {
            Some(AppReply::File(view)) => view.filter(|view| !view.file.deleted),
            _ => None,
        })
    }

    /// Like [`ConfigService::current`], but without a leader it returns the last known file.
    pub(crate) async fn newest(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
    ) -> NacosResult<Option<FileView>> {
        if self.access.has_leader() {
            return self.current(sender, file).await;
        }
        Ok(self.read(sender, file).await?.as_ref().and_then(FileAnswer::file).cloned())
    }

    /// Lists the files of the selected apps, without their contents.
    pub(crate) async fn files(
        &self,
        sender: &Sender,
        selects: &(dyn Fn(&str) -> bool + Sync),
    ) -> NacosResult<Vec<FileView>> {
        let limit = u32::MAX;
        let read = AppRead::Apps { after: Name::default(), limit };
        let Some(AppReply::Apps(mut apps)) = self.ask(sender, read.into()).await? else {
            return Ok(Vec::new());
        };
        apps.retain(|app| app.files > 0 && selects(&app.name));

        let mut files = Vec::new();
        for app in apps {
            let variant = Some(Name::default());
            let read = AppRead::List { app: app.name, variant, deleted: false, after: None, limit };
            if let Some(AppReply::List(rows)) = self.ask(sender, read.into()).await? {
                files.extend(
                    rows.into_iter().filter_map(|row| row.file).filter(|it| !it.file.deleted),
                );
            }
        }
        Ok(files)
    }

    /// Returns the releases that all clients have got, newest first and without their contents.
    pub(crate) async fn history(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
    ) -> NacosResult<Vec<ReleaseView>> {
        let read = AppRead::History { file: file.clone(), before: None, limit: u32::MAX };
        let Some(AppReply::History(Some((_, mut releases)))) =
            self.ask(sender, read.into()).await?
        else {
            return Ok(Vec::new());
        };
        releases.retain(|release| release.info.kind != AppReleaseKindV1::Grey);
        Ok(releases)
    }

    /// Returns the MD5 sum of a release; `None` if it does not exist, or the token may not read it.
    pub(crate) async fn md5_of_release(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
        number: u64,
    ) -> NacosResult<Option<Name>> {
        let read = AppRead::Release(file.clone(), ReleaseSelector::Number(number));
        Ok(match self.ask(sender, read.into()).await? {
            Some(AppReply::Release(Some((_, release)))) => self.md5(&release).ok(),
            _ => None,
        })
    }

    pub(crate) fn content(&self, release: &ReleaseView) -> NacosResult<ConfigContent> {
        let (info, attributes) = (Arc::clone(&release.info), ConfigAttributes::of(&release.info));
        let (text, md5) = (as_utf8(bytes_of(release)?), self.md5(release)?);
        Ok(ConfigContent { text, md5, info, attributes, is_beta: false })
    }

    /// Returns the MD5 sum that a client computes from the content of a release.
    pub(crate) fn md5(&self, release: &ReleaseView) -> NacosResult<Name> {
        let (bytes, hash) = (bytes_of(release)?, release.content.hash);
        if let Some(sum) = rt::lock(&self.sums).get(&hash) {
            return Ok(Name::clone(sum));
        }
        let sum = Name::from(md5_text(&as_utf8(bytes)));
        // Secret contents can come without their hash.
        if hash != [0; 32] {
            rt::lock(&self.sums).put(hash, Name::clone(&sum), sum.len());
        }
        Ok(sum)
    }
}

pub(crate) fn bytes_of(release: &ReleaseView) -> NacosResult<&Bytes> {
    match &release.content.body {
        ContentBody::Plain(text) => Ok(&text.0),
        ContentBody::Hidden(refusal) => Err(NacosError::denied(refusal.as_str())),
        ContentBody::Unavailable(reason) => Err(NacosError::unavailable(reason.as_str())),
        ContentBody::Omitted | ContentBody::Encrypted(..) => Err(RpcError::NoServers.into()),
    }
}

/// Nacos knows only texts, but Muster's own API also stores UTF-16 and other bytes.
fn as_utf8(bytes: &Bytes) -> Bytes {
    if str::from_utf8(bytes).is_ok() {
        return bytes.clone();
    }
    formats::text_of(bytes).into_owned().into()
}

/// Reads `dataId` and `group`.
pub(crate) fn file_id(fields: RequestFields<'_>) -> NacosResult<AppFileIdV1> {
    let name = fields.required("dataId")?;
    let group = fields.any(&["group", "groupName"]).ok_or_else(|| NacosError::missing("group"))?;
    let file = AppFileIdV1::new(group, name);
    file.validate().map_err(NacosError::invalid)?;
    Ok(file)
}

pub(crate) fn not_found() -> NacosError {
    NacosError::not_found("config data not exist")
}

/// Returns the id of the grey rule for a tag.
pub(crate) fn tag_rule(tag: &str) -> String {
    format!("tag-{tag}")
}

pub(crate) fn release_of_rule<'a>(view: &'a FileView, id: &str) -> Option<&'a ReleaseView> {
    view.grey.get(view.file.rules.iter().position(|rule| &*rule.id == id)?)
}
