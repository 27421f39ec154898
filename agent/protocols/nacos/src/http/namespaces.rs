//! Lists and changes namespaces.

use std::sync::Arc;

use adapter::Sender;
use bytes::Bytes;
use model::Name;
use model::acl::Resource;
use model::appconfig::{AppRead, AppReply};
use model::command::{NamespaceCommandV1, NamespaceSettingsV1};
use model::namespace::nacos::{TITLE_KEY, namespace_id, namespace_name, namespace_settings};
use model::row::NamespaceV1;
use model::rpc::{Body, Op, RpcError};
use serde_json::{Value, json};

use super::HttpApi;
use super::call::{ApiVersion, HttpAnswer, HttpCall};
use crate::error::{NacosError, NacosResult};

impl HttpApi {
    pub(super) async fn get_namespace(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let id = self.named_id(call)?;
        if call.params.get("checkNamespaceIdExist") == Some("true") {
            let exists = id == "public" || self.namespace_row(call, id).await?.is_some();
            return Ok(HttpAnswer::Value(exists.into()));
        }

        let is_list = match call.version {
            ApiVersion::V1 => call.params.get("show") != Some("all"),
            _ => id.is_empty() && call.params.get("namespaceId").is_none(),
        };
        if is_list {
            return self.list_namespaces(call).await;
        }

        let row = self.namespace_row(call, id).await?;
        if row.is_none() && namespace_name(id).is_some() {
            return Err(NacosError::not_found("namespace not exist")
                .with_code(NacosError::NAMESPACE_NOT_FOUND));
        }
        Ok(HttpAnswer::Value(self.describe_namespace(call, row.as_deref()).await?))
    }

    /// Counts the namespaces with an id. As in Nacos, `public` does not count.
    pub(super) async fn check_namespace(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let id =
            call.params.get("namespaceId").ok_or_else(|| NacosError::missing("namespaceId"))?;
        let row = self.namespace_row(call, id).await?;
        Ok(HttpAnswer::Value(u8::from(row.is_some()).into()))
    }

    pub(super) async fn create_namespace(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let (title, description) = title_and_description(call);
        let id = match self.named_id(call)? {
            "" if title.is_empty() => return Err(NacosError::missing("namespaceName")),
            "" => model::AclId::from_random(self.access.context.rng.bytes16()).to_string(),
            id => id.to_owned(),
        };

        let is_created = match namespace_settings(&id, title, description) {
            Some(settings) => {
                self.change_namespace(call, NamespaceCommandV1::Create(settings)).await?
            }
            None => false,
        };
        if is_created || call.version == ApiVersion::V1 {
            return Ok(HttpAnswer::Value(is_created.into()));
        }
        let code = if call.version.is_v3() {
            NacosError::NAMESPACE_EXISTS
        } else {
            NacosError::BAD_NAMESPACE
        };
        Err(NacosError::invalid(format!("the namespace {id} exists already")).with_code(code))
    }

    pub(super) async fn update_namespace(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let Some(row) = self.namespace_row(call, self.named_id(call)?).await? else {
            return Ok(HttpAnswer::Value(false.into()));
        };

        let (title, description) = title_and_description(call);
        let mut meta = row.meta.clone();
        meta.insert(TITLE_KEY.into(), title.into());
        let name = Name::clone(&row.name);
        let settings = NamespaceSettingsV1 {
            name,
            description: description.into(),
            meta,
            ..Default::default()
        };
        let is_changed = self.change_namespace(call, NamespaceCommandV1::Put(settings)).await?;
        Ok(HttpAnswer::Value(is_changed.into()))
    }

    pub(super) async fn delete_namespace(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let Some(row) = self.namespace_row(call, self.named_id(call)?).await? else {
            return Ok(HttpAnswer::Value(false.into()));
        };

        let name = Name::clone(&row.name);
        self.require_empty(&Sender { namespace: Name::clone(&name), ..call.scope.sender.clone() })
            .await?;
        let is_deleted = self.change_namespace(call, NamespaceCommandV1::Delete(name)).await?;
        Ok(HttpAnswer::Value(is_deleted.into()))
    }

    pub(super) async fn list_namespaces(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let mut list = vec![self.describe_namespace(call, None).await?];
        for row in self.namespace_rows(&call.scope.sender, None).await? {
            if row.name != call.scope.public {
                list.push(self.describe_namespace(call, Some(&row)).await?);
            }
        }
        Ok(match call.version {
            ApiVersion::V1 => {
                HttpAnswer::bare(&json!({"code": 200, "message": null, "data": list}))
            }
            _ => HttpAnswer::Value(list.into()),
        })
    }

    /// Returns the id that a request is about, or an empty text. The console adds the `namespaceId`
    /// that it shows to each request, so the other names come first.
    fn named_id<'a>(&self, call: &'a HttpCall) -> NacosResult<&'a str> {
        let params = &call.params;
        let own = match (call.version, call.request.method.as_str()) {
            (ApiVersion::V1, "POST") => params.get("customNamespaceId"),
            (ApiVersion::V1, "PUT") => params.filled("namespace"),
            _ => params.filled("customNamespaceId"),
        };
        let id =
            own.or(params.filled("namespaceId")).or(params.filled("namespace")).unwrap_or_default();
        self.access.scope(&call.scope.sender, id)?;
        Ok(id.trim())
    }

    /// Returns `None` for `public`, and for a namespace that is missing or hidden from the caller.
    async fn namespace_row(
        &self,
        call: &HttpCall,
        id: &str,
    ) -> NacosResult<Option<Arc<NamespaceV1>>> {
        let Some(name) = namespace_name(id) else { return Ok(None) };
        Ok(self.namespace_rows(&call.scope.sender, Some(name)).await?.pop())
    }

    async fn namespace_rows(
        &self,
        sender: &Sender,
        name: Option<Name>,
    ) -> Result<Vec<Arc<NamespaceV1>>, RpcError> {
        self.access.ask_in_default(sender, Op::Namespaces { name }).await?.try_into()
    }

    /// Describes a namespace. Without a row, it is `public`.
    async fn describe_namespace(
        &self,
        call: &HttpCall,
        row: Option<&NamespaceV1>,
    ) -> NacosResult<Value> {
        let (public_id, custom_type) = if call.version.is_v3() { ("public", 1) } else { ("", 2) };
        let id = row.map_or(public_id, |row| namespace_id(row));
        let title = row.map_or("public", |row| row.meta.get(TITLE_KEY).map_or(id, |title| title));
        let name = row.map_or(&call.scope.public, |row| &row.name);
        let sender = Sender { namespace: Name::clone(name), ..call.scope.sender.clone() };
        let files = self.count_files(&sender).await?;
        Ok(json!({
            "namespace": id,
            "namespaceShowName": title,
            "namespaceDesc": row.map_or("Default Namespace", |row| &row.description),
            "quota": 200,
            "configCount": files,
            "type": if row.is_some() { custom_type } else { 0 },
        }))
    }

    async fn count_files(&self, sender: &Sender) -> NacosResult<u64> {
        let read = AppRead::Apps { after: Name::default(), limit: u32::MAX };
        Ok(match self.configs.ask(sender, read.into()).await? {
            Some(AppReply::Apps(apps)) => apps.iter().map(|app| app.files).sum(),
            _ => 0,
        })
    }

    /// Nacos keeps the data of a deleted namespace, but Muster does not.
    async fn require_empty(&self, sender: &Sender) -> NacosResult<()> {
        let caller = self.access.context.agent.cluster.authorizer.resolve(&sender.token).await?;
        let caller = caller.in_namespace(&sender.namespace);
        let listed = [Resource::Key, Resource::AppConfig, Resource::Service, Resource::Node];
        if !listed.into_iter().all(|resource| caller.authority().allows_read_all(resource)) {
            let text = "the token cannot see whether the namespace is empty";
            return Err(caller.refusal(text.to_owned()).into());
        }
        let keys = Op::KvKeys { prefix: Bytes::new(), separator: Bytes::from_static(b"/") };
        let keys = self.access.ask(sender, keys).await?;
        if matches!(keys, Some(Body::Keys(keys)) if !keys.is_empty())
            || self.count_files(sender).await? > 0
            || !self.naming.names(sender).await?.is_empty()
        {
            return Err(NacosError::invalid(
                "the namespace is not empty; `muster namespace delete` deletes it with its data",
            ));
        }
        Ok(())
    }

    async fn change_namespace(
        &self,
        call: &HttpCall,
        command: NamespaceCommandV1,
    ) -> NacosResult<bool> {
        let write = Op::NamespaceWrite(Box::new(command));
        Ok(self.access.ask_in_default(&call.scope.sender, write).await? != Body::Bool(false))
    }
}

fn title_and_description(call: &HttpCall) -> (&str, &str) {
    let title = call.params.filled("namespaceName").or(call.params.filled("namespaceShowName"));
    (title.unwrap_or_default(), call.params.get("namespaceDesc").unwrap_or_default())
}
