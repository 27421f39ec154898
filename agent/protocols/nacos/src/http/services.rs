//! The settings and the names of services.

use std::collections::BTreeSet;

use model::Name;
use model::catalog::protection::Threshold;
use model::instance::names::{DEFAULT_GROUP, group_and_name};
use model::instance::{InstanceChangeV1, InstanceReply};
use model::row::ServiceSettingsV1;
use serde_json::{Map, Value, json};

use super::HttpApi;
use super::call::{Answer, Call, Version};
use crate::error::{NacosError, NacosResult};
use crate::fields::{Fields, object, parse_json, write_pairs};
use crate::names::ServiceName;
use crate::naming::hosts::{cluster_of, distinct};

fn exists(reply: &InstanceReply) -> bool {
    reply.settings.is_some() || !reply.instances.is_empty()
}

fn no_service(service: &ServiceName) -> NacosError {
    let error = NacosError::invalid(format!("service {service} is not found!"));
    error.with_code(NacosError::SERVICE_NOT_FOUND)
}

impl HttpApi {
    /// Stores the settings of a new service, or of one that exists.
    pub(super) async fn put_service(&self, call: &Call, is_new: bool) -> NacosResult<Answer> {
        let (fields, service) = (call.fields(), ServiceName::parse(call.fields())?);
        let threshold = fields.text("protectThreshold").unwrap_or("0".into());
        if Threshold::parse(&threshold).is_none() {
            return Err(NacosError::illegal("protectThreshold", "from 0 to 1"));
        }
        if !is_none(fields, "selector")? {
            return Err(NacosError::invalid(
                "not match any type of selector! Muster has only none",
            ));
        }
        let metadata = fields.metadata()?;
        let settings = ServiceSettingsV1 {
            name: Name::clone(&service.catalog),
            protection_threshold: threshold.trim().into(),
            record: object(|record| write_pairs(record.name("metadata"), &metadata)).into(),
            ..ServiceSettingsV1::default()
        };
        let is_known =
            exists(&self.naming.current_service(&call.scope.sender, &service.catalog).await?);
        if is_known && is_new {
            let error = NacosError::invalid(format!("specified service {service} already exists!"));
            return Err(error.with_code(NacosError::SERVICE_EXISTS));
        }
        if !is_known && !is_new {
            return Err(no_service(&service));
        }
        let change = InstanceChangeV1::PutSettings(settings);
        self.naming.write(&call.scope, &service.catalog, change).await?;
        Ok(Answer::ok())
    }

    pub(super) async fn delete_service(&self, call: &Call) -> NacosResult<Answer> {
        let service = ServiceName::parse(call.fields())?;
        if !self
            .naming
            .current_service(&call.scope.sender, &service.catalog)
            .await?
            .instances
            .is_empty()
        {
            let error =
                NacosError::invalid(format!("Service {service} is not empty, can't be delete."));
            return Err(error.with_code(NacosError::SERVICE_NOT_EMPTY));
        }
        // A service without settings has ended with its last instance, so there may be nothing to
        // do.
        let change = InstanceChangeV1::DeleteSettings(Name::clone(&service.catalog));
        self.naming.write(&call.scope, &service.catalog, change).await?;
        Ok(Answer::ok())
    }

    pub(super) async fn get_service(&self, call: &Call) -> NacosResult<Answer> {
        let service = ServiceName::parse(call.fields())?;
        let reply = self.naming.service(&call.scope.sender, &service.catalog).await?;
        if !exists(&reply) {
            return Err(no_service(&service));
        }
        let settings = reply.settings.as_deref();
        let threshold = settings.and_then(|it| it.protection_threshold.parse::<f64>().ok());
        let record = settings.and_then(|it| serde_json::from_slice::<Value>(&it.record).ok());
        let tenant = if call.scope.tenant.is_empty() { "public" } else { &*call.scope.tenant };
        let mut answer = json!({
            "groupName": service.group,
            "protectThreshold": threshold.unwrap_or_default(),
            "metadata": record.map_or_else(|| json!({}), |record| record["metadata"].clone()),
            "selector": {"type": "none"},
        });
        let names: BTreeSet<&str> = reply.instances.iter().map(cluster_of).collect();
        let is_v1 = call.version == Version::V1;
        let clusters = names.into_iter().map(|name| {
            let mut cluster = json!({"healthChecker": {"type": "NONE"}, "metadata": {}});
            cluster[if is_v1 { "name" } else { "clusterName" }] = name.into();
            (name.to_owned(), cluster)
        });
        if is_v1 {
            answer["namespaceId"] = tenant.into();
            answer["name"] = json!(service.name);
            answer["clusters"] = clusters.map(|(_, cluster)| cluster).collect();
        } else {
            answer["namespace"] = tenant.into();
            answer["serviceName"] = json!(service.name);
            answer["clusterMap"] = clusters.collect::<Map<String, Value>>().into();
        }
        Ok(Answer::Value(answer))
    }

    pub(super) async fn list_services(&self, call: &Call) -> NacosResult<Answer> {
        let group = call.params.filled("groupName").unwrap_or(DEFAULT_GROUP);
        let names = self.naming.names_in(&call.scope.sender, group).await?;
        let page = call.fields().page(&names)?;
        Ok(Answer::Encoded(object(|list| {
            list.number("count", names.len() as u64);
            list.name(if call.version == Version::V1 { "doms" } else { "services" }).texts(page);
        })))
    }

    /// Lists the services of all groups, as the console of Nacos does.
    pub(super) async fn catalog_services(&self, call: &Call) -> NacosResult<Answer> {
        let mut names = self.naming.names(&call.scope.sender).await?;
        let part = |name: &str| call.params.get(name).unwrap_or_default();
        names.retain(|name| {
            let (group, name) = group_and_name(name);
            group.contains(part("groupNameParam")) && name.contains(part("serviceNameParam"))
        });
        let mut services = Vec::new();
        for name in call.fields().page(&names)? {
            let reply = self.naming.current_service(&call.scope.sender, name).await?;
            let (instances, (group, name)) = (distinct(&reply.instances), group_and_name(name));
            let clusters: BTreeSet<&str> = instances.iter().map(|it| cluster_of(it)).collect();
            let healthy = instances.iter().filter(|instance| instance.is_healthy()).count();
            services.push(json!({"name": name, "groupName": group, "clusterCount": clusters.len(),
                "ipCount": instances.len(), "healthyInstanceCount": healthy}));
        }
        Ok(Answer::Value(json!({"count": names.len(), "serviceList": services})))
    }
}

/// Accepts only the settings that every cluster has: no health checks by the server.
pub(super) fn put_cluster(call: &Call) -> NacosResult<Answer> {
    ServiceName::parse(call.fields())?;
    call.fields().required("healthChecker")?;
    if is_none(call.fields(), "healthChecker")? && call.fields().metadata()?.is_empty() {
        return Ok(Answer::ok());
    }
    Err(NacosError::invalid("in Muster, clusters have the health checker NONE and no metadata"))
}

/// Whether a parameter is missing, or is a JSON object with the type `none`.
fn is_none(fields: Fields<'_>, name: &str) -> NacosResult<bool> {
    let Some(text) = fields.text(name) else { return Ok(true) };
    let value = parse_json(text.as_bytes())?;
    Ok(value["type"].as_str().is_none_or(|kind| kind.eq_ignore_ascii_case("none")))
}
