//! Publications and removals. Beta and tag releases are grey rules.

use adapter::{ErrorKind, Sender};
use model::Name;
use model::appconfig::attributes::belongs_to_file;
use model::appconfig::{
    AppAttributesV1, AppChangeV1, AppRead, AppRejectionV1, AppReply, AppWrite, FileEditV1,
    PlainText, RuleUpdateV1, has_cipher_prefix,
};
use model::command::Rejection;
use model::row::{AppConditionV1, AppFileIdV1, AppFormatV1, AppNetworkV1};
use model::rpc::{Op, RpcError};
use serde_json::Value;

use super::{BETA_RULE, ConfigAttributes, ConfigService, TAG_LABEL, tag_rule};
use crate::access::RequestScope;
use crate::error::{NacosError, NacosResult};
use crate::fields::{RequestFields, object};

/// The attributes that are stored with a release. Each can be sent under one of several names.
const ATTRIBUTES: [&[&str]; 6] = [
    &["appName"],
    &["encryptedDataKey"],
    &["configTags", "config_tags"],
    &["use"],
    &["effect"],
    &["schema"],
];

/// A request to publish a file.
pub(crate) struct PublishRequest<'a> {
    pub(crate) content: &'a str,
    /// The MD5 sum that the file must have, if it exists.
    pub(crate) cas_md5: Option<&'a str>,
    /// The addresses that get a beta release, with commas between them.
    pub(crate) beta_ips: Option<&'a str>,
    /// The tag, the type and further attributes.
    pub(crate) fields: RequestFields<'a>,
}

impl ConfigService {
    pub(crate) async fn publish(
        &self,
        scope: &RequestScope,
        file: &AppFileIdV1,
        publication: PublishRequest<'_>,
    ) -> NacosResult<()> {
        let sender = &scope.sender;
        let mut edit = publication.edit(file)?;
        if let FileEditV1::Publish { attributes, .. } = &mut edit
            && publication.fields.given("appName").is_none()
        {
            let app_name = self.app_name(sender, file).await?;
            attributes.adapter_data = Some(encode_attributes(publication.fields, &app_name).into());
        }

        if let (Some(md5), FileEditV1::Publish { cas, .. }) = (publication.cas_md5, &mut edit) {
            *cas = Some(match self.current(sender, file).await? {
                None => 0,
                Some(view) if *self.md5(&view.current)? == *md5 => view.file.current,
                Some(_) => return Err(NacosError::cas_failed()),
            });
        }
        if !self.edit(sender, file, edit.clone()).await? {
            self.access.create_namespace(scope).await?;
            if !self.edit(sender, file, edit).await? {
                return Err(NacosError::unavailable("the namespace has just been deleted"));
            }
        }
        Ok(())
    }

    /// Returns the attribute `appName` of a file, or an empty text.
    async fn app_name(&self, sender: &Sender, file: &AppFileIdV1) -> NacosResult<String> {
        let read = AppRead::Files {
            app: Name::clone(&file.app),
            variant: Some(Name::default()),
            names: Some(vec![Name::clone(&file.name)]),
            content_bytes_max: 0,
        };
        let found = match self.ask(sender, read.into()).await {
            Ok(Some(AppReply::Files(found))) => found,
            Err(error) if ErrorKind::of(&error) != ErrorKind::Denied => return Err(error.into()),
            // The client and the audit log should learn that the write is denied, and not this read.
            _ => Vec::new(),
        };

        let attributes = found.first().map(|view| ConfigAttributes::of(&view.current.info));
        Ok(attributes.map(|it| it.get("appName").to_owned()).unwrap_or_default())
    }

    /// Removes a file, or only its grey rule with this id.
    pub(crate) async fn remove(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
        rule: Option<String>,
    ) -> NacosResult<()> {
        let edit = match rule {
            Some(id) => FileEditV1::EndRule { id: Some(id.into()) },
            None => FileEditV1::Delete { cas: None },
        };
        self.edit(sender, file, edit).await.map(drop)
    }

    /// Changes a file. Returns false if the namespace does not exist.
    async fn edit(
        &self,
        sender: &Sender,
        file: &AppFileIdV1,
        edit: FileEditV1<PlainText>,
    ) -> NacosResult<bool> {
        let changes = vec![AppChangeV1::File(file.clone(), edit)];
        // Nacos does not check contents against their types.
        let op = Op::from(AppWrite { ignore_problems: true, ..AppWrite::new(changes) });
        Ok(self.ask(sender, op).await.map_err(explained)?.is_some())
    }
}

fn explained(error: RpcError) -> NacosError {
    let RpcError::Rejected(Rejection::AppConfig(rejection)) = &error else { return error.into() };
    match **rejection {
        AppRejectionV1::Conflict { .. } => NacosError::cas_failed(),
        AppRejectionV1::NoFile(_) => NacosError::invalid(format!(
            "{rejection}; publish it for all clients before a beta or tag release"
        )),
        _ => NacosError::invalid(rejection.to_string()),
    }
}

impl PublishRequest<'_> {
    fn edit(&self, file: &AppFileIdV1) -> NacosResult<FileEditV1<PlainText>> {
        if !file.name.chars().all(|c| c.is_alphanumeric() || "_-.:".contains(c)) {
            return Err(NacosError::illegal("dataId", "made of letters, digits and _ - . :"));
        }
        // A template that has rendered nothing must not wipe the file.
        if self.content.trim_start_matches('\u{feff}').trim().is_empty() {
            return Err(NacosError::missing("content"));
        }

        let content = PlainText(self.content.to_owned().into());
        let format = AppFormatV1::parse(&self.fields.text("type").unwrap_or_default());
        let adapter_data = Some(encode_attributes(self.fields, "").into());
        if let Some((id, priority, condition)) = self.rule()? {
            return Ok(FileEditV1::SetRule(RuleUpdateV1 {
                id: Some(id),
                priority: Some(priority),
                conditions: Some(vec![condition]),
                content: Some(content),
                adapter_data,
            }));
        }
        // With a data key, the client has encrypted the content itself.
        let is_encrypted = self.fields.text("encryptedDataKey").is_some();
        let attributes = AppAttributesV1 {
            // Clients send `text` by default, so then the file keeps the format of its name.
            format: format.filter(|format| *format != AppFormatV1::Text),
            description: self.fields.given("desc").map(Name::from),
            public: None,
            secret: (has_cipher_prefix(&file.name) && !is_encrypted).then_some(true),
            adapter_data,
        };
        Ok(FileEditV1::Publish { content, attributes, import: false, force: true, cas: None })
    }

    /// Returns id, priority and condition of the grey rule, if this is a beta or tag release.
    fn rule(&self) -> NacosResult<Option<(Name, i32, AppConditionV1)>> {
        let mut condition = AppConditionV1::default();
        let (id, priority) = match (self.beta_ips, self.fields.text("tag")) {
            (Some(addresses), _) => {
                let addresses = addresses.split(',').map(str::trim).filter(|it| !it.is_empty());
                let parsed: Result<Vec<AppNetworkV1>, _> = addresses.map(str::parse).collect();
                let wanted = "IP addresses with commas between them";
                condition.addresses = parsed.map_err(|_| NacosError::illegal("betaIps", wanted))?;
                (BETA_RULE.to_owned(), i32::MAX)
            }
            (None, Some(tag)) => {
                condition.labels.insert(TAG_LABEL.into(), vec![Name::from(&*tag)]);
                (tag_rule(&tag), i32::MAX - 1)
            }
            (None, None) => return Ok(None),
        };
        if self.cas_md5.is_some() {
            return Err(NacosError::invalid("casMd5 cannot be used with betaIps or a tag"));
        }
        Ok(Some((id.into(), priority, condition)))
    }
}

/// Returns the adapter's data for a file that a Nacos server has described; `None` if the file has
/// no attributes, such as an app name or tags.
pub fn file_attributes(file: &Value) -> Option<String> {
    let mut file = file.as_object()?.clone();
    file.retain(|_, value| *value != "");
    let file = Value::Object(file).into();
    let fields = RequestFields::Json(&file);
    let has_any = ATTRIBUTES.iter().any(|names| fields.any(names).is_some());
    String::from_utf8(encode_attributes(fields, "")).ok().filter(|_| has_any)
}

/// Encodes what [`ConfigAttributes`] reads. `old_app_name` applies if the fields have none.
pub(super) fn encode_attributes(fields: RequestFields<'_>, old_app_name: &str) -> Vec<u8> {
    let named = fields.text("type").unwrap_or_default();
    let other = if named == "html" { "html" } else { "text" };
    object(|data| {
        data.name("nacos").object(|own| {
            own.text("type", AppFormatV1::parse(&named).map_or(other, AppFormatV1::as_str));
            for names in ATTRIBUTES {
                let is_given = names.iter().any(|name| fields.given(name).is_some());
                let value = fields.any(names).unwrap_or_default();
                match names[0] {
                    "appName" if !is_given => own.text_unless_empty("appName", old_app_name),
                    // The servers keep the old value unless they get an empty one.
                    name if is_given && belongs_to_file(name, &value) => own.text(name, &value),
                    name => own.text_unless_empty(name, &value),
                }
            }
        });
    })
}
