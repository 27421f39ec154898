//! Answers the calls of a session.

use std::net::IpAddr;

use adapter::Sender;
use adapter::http::StatusCode;
use model::Name;
use model::api::input::BodyValue;
use model::instance::InstanceChangeV1;
use model::instance::names::DEFAULT_GROUP;

use super::GrpcApi;
use super::payload::GrpcRequest;
use super::session::{GrpcSession, HeldRegistration, service_push};
use crate::access::RequestScope;
use crate::config::listeners::{LISTENED_MAX, ListenedFile, too_many_files};
use crate::config::publish::PublishRequest;
use crate::config::{file_id, tag_rule};
use crate::credentials::Credentials;
use crate::error::{NacosError, NacosResult};
use crate::fields::{RequestFields, object, sized_object};
use crate::fuzzy::WatchedKind;
use crate::names::ServiceName;
use crate::naming::hosts::{HostList, RecordStyle, ServiceQuery};
use crate::naming::instance::{self, InstanceAddress, registration};

/// The requests that a session can send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    SignOfLife,
    Instance,
    PersistentInstance,
    Subscribe,
    ServiceQuery,
    ServiceList,
    ConfigQuery,
    ConfigPublish,
    ConfigRemove,
    ConfigListen,
    FuzzyWatch(WatchedKind),
    Lock,
}

impl RequestKind {
    /// Returns the kind of a type of request, and the type of its response.
    pub(super) fn of(name: &str) -> Option<(Self, &'static str)> {
        Some(match name {
            "HealthCheckRequest" | "PushAckRequest" => (Self::SignOfLife, "HealthCheckResponse"),
            "InstanceRequest" => (Self::Instance, "InstanceResponse"),
            "BatchInstanceRequest" => (Self::Instance, "BatchInstanceResponse"),
            "PersistentInstanceRequest" => (Self::PersistentInstance, "InstanceResponse"),
            "SubscribeServiceRequest" => (Self::Subscribe, "SubscribeServiceResponse"),
            "ServiceQueryRequest" => (Self::ServiceQuery, "QueryServiceResponse"),
            "ServiceListRequest" => (Self::ServiceList, "ServiceListResponse"),
            "ConfigQueryRequest" => (Self::ConfigQuery, "ConfigQueryResponse"),
            "ConfigPublishRequest" => (Self::ConfigPublish, "ConfigPublishResponse"),
            "ConfigRemoveRequest" => (Self::ConfigRemove, "ConfigRemoveResponse"),
            "ConfigBatchListenRequest" => (Self::ConfigListen, "ConfigChangeBatchListenResponse"),
            "ConfigFuzzyWatchRequest" => {
                (Self::FuzzyWatch(WatchedKind::Files), "ConfigFuzzyWatchResponse")
            }
            "NamingFuzzyWatchRequest" => {
                (Self::FuzzyWatch(WatchedKind::Services), "NamingFuzzyWatchResponse")
            }
            "LockOperationRequest" => (Self::Lock, "LockOperationResponse"),
            _ => return None,
        })
    }

    /// Returns the code for an error, and the fields without which clients cannot read the
    /// response.
    pub(super) fn failure(self, error: &NacosError) -> (u16, &'static [u8]) {
        let code = match (self, error.status) {
            (Self::ConfigQuery, StatusCode::NOT_FOUND) => 300,
            _ if matches!(
                error.code,
                NacosError::TOO_MANY_PATTERNS | NacosError::TOO_MANY_MATCHES
            ) =>
            {
                error.code as u16
            }
            (_, status) => status.as_u16(),
        };
        let fields = match self {
            Self::ConfigQuery => r#"{"lastModified":0,"beta":false}"#,
            Self::ServiceList => r#"{"count":0,"serviceNames":[]}"#,
            _ => "",
        };
        (code, fields.as_bytes())
    }
}

impl GrpcApi {
    /// Returns the fields of the response, as a JSON object or empty. Large futures are boxed, because
    /// each read would otherwise allocate and copy the largest one.
    pub(super) async fn answer(
        &self,
        kind: RequestKind,
        request: &GrpcRequest<'_>,
        session: &GrpcSession,
        address: IpAddr,
    ) -> NacosResult<Vec<u8>> {
        let (context, fields) = (&self.access.context, request.fields());
        let credentials = Credentials::find(context, &|name| request.header(name), fields)?;
        let sender = credentials.sender(context, address).await?;
        let tenant = fields.any(&["namespace", "tenant"]).unwrap_or_default();
        let scope = self.access.scope(&sender, &tenant)?;
        match kind {
            RequestKind::SignOfLife => Ok(Vec::new()),
            RequestKind::Instance | RequestKind::PersistentInstance => {
                let session = (kind == RequestKind::Instance).then_some(session);
                Box::pin(self.change_instances(request, &scope, session)).await
            }
            RequestKind::Subscribe => {
                Box::pin(self.subscribe(fields, &scope.sender, session)).await
            }
            RequestKind::ServiceQuery => {
                let (query, time_ms) = (ServiceQuery::parse(fields)?, self.naming.answer_time_ms());
                let list = self.naming.list(&scope.sender, &query, &session.labels).await?;
                Ok(service_info(&list, &query, time_ms))
            }
            RequestKind::ServiceList => {
                let group = fields.text("groupName").unwrap_or(DEFAULT_GROUP.into());
                let names = self.naming.names_in(&scope.sender, &group).await?;
                let page = fields.page(&names)?;
                Ok(object(|list| {
                    list.number("count", names.len() as u64);
                    list.name("serviceNames").texts(page);
                }))
            }
            RequestKind::ConfigQuery => {
                let (file, client) = (file_id(fields)?, session.identity(request));
                let tag = fields.text("tag");
                let content =
                    self.configs.get(&scope.sender, &file, &client, tag.as_deref()).await?;
                Ok(object(|response| content.write_fields(response)))
            }
            RequestKind::ConfigPublish => {
                let (file, content) = (file_id(fields)?, fields.required("content")?);
                let added = RequestFields::Json(&request.body["additionMap"]);
                let (cas_md5, beta_ips) = (fields.text("casMd5"), added.text("betaIps"));
                let (cas_md5, beta_ips) = (cas_md5.as_deref(), beta_ips.as_deref());
                let publication =
                    PublishRequest { content: &content, cas_md5, beta_ips, fields: added };
                Box::pin(self.configs.publish(&scope, &file, publication))
                    .await
                    .map(|()| Vec::new())
            }
            RequestKind::ConfigRemove => {
                let (file, rule) = (file_id(fields)?, fields.text("tag").map(|tag| tag_rule(&tag)));
                Box::pin(self.configs.remove(&scope.sender, &file, rule)).await.map(|()| Vec::new())
            }
            RequestKind::ConfigListen => Box::pin(self.listen(request, &sender, session)).await,
            RequestKind::FuzzyWatch(kind) => {
                Box::pin(self.fuzzy_watch(kind, request, &sender, session)).await?;
                Ok(Vec::new())
            }
            RequestKind::Lock => Box::pin(self.lock(request, &sender, session)).await,
        }
    }

    /// Registers or removes the instances of a session, or else a persistent one.
    async fn change_instances(
        &self,
        request: &GrpcRequest<'_>,
        scope: &RequestScope,
        session: Option<&GrpcSession>,
    ) -> NacosResult<Vec<u8>> {
        let (fields, one) = (request.fields(), &request.body["instance"]);
        let (service, verb) = (ServiceName::parse(fields)?, fields.required("type")?);
        let given = match (&*verb, session) {
            ("registerInstance", _) => std::slice::from_ref(one),
            ("batchRegisterInstance", Some(_)) => request.list("instances"),
            ("deregisterInstance", _) => &[],
            _ => return Err(NacosError::illegal("type", "registerInstance or deregisterInstance")),
        };
        let (instances, name) = (instance::parse_batch(given, &service)?, &service.catalog);
        if let Some(session) = session {
            let _turn = session.turn.acquire().await;
            let (registration, target) = session.registration(&scope.sender, name, instances)?;
            if verb == "deregisterInstance"
                && !session.has_instances(&scope.sender, name)
                && let Ok(endpoint) = InstanceAddress::parse(RequestFields::Json(one))
            {
                Box::pin(self.naming.deregister_earlier(scope, &service, &endpoint, &target))
                    .await?;
            }

            let held = HeldRegistration::of(&registration);
            self.naming.write_to(scope, &target, &InstanceChangeV1::Register(registration)).await?;
            session.on_registered(&scope.sender, held);
        } else if instances.is_empty() {
            let endpoint = InstanceAddress::parse(RequestFields::Json(one))?;
            Box::pin(self.naming.deregister(scope, &service, &endpoint, Some(false))).await?;
        } else {
            self.naming.write(scope, name, registration(&service, None, instances)).await?;
        }
        Ok(object(|response| response.text("type", &verb)))
    }

    async fn subscribe(
        &self,
        fields: RequestFields<'_>,
        sender: &Sender,
        session: &GrpcSession,
    ) -> NacosResult<Vec<u8>> {
        let (query, time_ms) = (ServiceQuery::parse(fields)?, self.naming.answer_time_ms());
        let key = (Name::clone(&sender.namespace), query.clone());
        if fields.flag(&["subscribe"])? != Some(true) {
            session.unsubscribe(&key);
            let list = self.naming.list(sender, &query, &session.labels).await?;
            return Ok(service_info(&list, &query, time_ms));
        }
        let (receiver, snapshot) =
            self.naming.subscribe(sender, &query, session.labels.clone()).await?;
        let time_ms = time_ms.max(snapshot.time_ms);
        // A client that subscribes again after it has reconnected ignores the response. So it also
        // gets the instances in a push.
        session.subscribe(key, service_push(&snapshot, time_ms), receiver)?;
        Ok(service_info(&snapshot.list, &query, time_ms))
    }

    async fn listen(
        &self,
        request: &GrpcRequest<'_>,
        sender: &Sender,
        session: &GrpcSession,
    ) -> NacosResult<Vec<u8>> {
        let given = request.list("configListenContexts");
        if given.len() > LISTENED_MAX {
            return Err(too_many_files());
        }
        // A file with an invalid name can never exist, and must not hold up the client's other
        // files.
        let mut files: Vec<ListenedFile> = given.iter().filter_map(listened_file).collect();
        let mut changed = Vec::new();
        if request.fields().flag(&["listen"])? == Some(false) {
            session.stop_listening(&files);
        } else {
            let client = session.identity(request);
            changed = self.configs.compare(sender, &client, &mut files).await?;
            session.listen(sender, &client, files)?;
        }
        Ok(object(|response| {
            let list = response.name("changedConfigs");
            list.array(&changed, |json, file| json.object(|entry| file.write_fields(entry)));
        }))
    }
}

fn listened_file(context: &BodyValue<'_>) -> Option<ListenedFile> {
    let fields = RequestFields::Json(context);
    let (tenant, md5) = (fields.text("tenant").unwrap_or_default(), fields.text("md5"));
    Some(ListenedFile::new(&tenant, file_id(fields).ok()?, &md5.unwrap_or_default()))
}

fn service_info(list: &HostList, query: &ServiceQuery, time_ms: u64) -> Vec<u8> {
    sized_object(list.hosts.len(), |response| {
        list.write_record(response.name("serviceInfo"), query, time_ms, RecordStyle::V2)
    })
}
