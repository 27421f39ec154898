//! The settings and the names of services.

use std::collections::{BTreeMap, BTreeSet};

use model::Name;
use model::catalog::protection::HealthyThreshold;
use model::instance::checker::{InstanceCheckKind, NacosClusterSettings, NacosServiceSettings};
use model::instance::names::{DEFAULT_GROUP, group_and_name};
use model::instance::{InstanceChangeV1, InstanceReply};
use model::row::{ClientKindV1, ServiceSettingsV1};
use serde_json::{Map, Value, json};

use super::HttpApi;
use super::call::{ApiVersion, HttpAnswer, HttpCall};
use crate::error::{NacosError, NacosResult};
use crate::fields::{RequestFields, object, parse_json};
use crate::names::ServiceName;
use crate::naming::hosts::{cluster_of, distinct};
use crate::naming::instance::check_cluster_name;

/// Maximum size of a health checker as JSON, in bytes.
const CHECKER_BYTES_MAX: usize = 4_096;

fn exists(reply: &InstanceReply) -> bool {
    reply.settings.is_some() || !reply.instances.is_empty()
}

fn no_service(service: &ServiceName) -> NacosError {
    let error = NacosError::invalid(format!("service {service} is not found!"));
    error.with_code(NacosError::SERVICE_NOT_FOUND)
}

impl HttpApi {
    /// Stores the settings of a new service, or of one that exists.
    pub(super) async fn put_service(
        &self,
        call: &HttpCall,
        is_new: bool,
    ) -> NacosResult<HttpAnswer> {
        let (fields, service) = (call.fields(), ServiceName::parse(call.fields())?);
        let threshold = fields.text("protectThreshold").unwrap_or("0".into());
        if HealthyThreshold::parse(&threshold).is_none() {
            return Err(NacosError::illegal("protectThreshold", "from 0 to 1"));
        }
        if !is_none(fields, "selector")? {
            return Err(NacosError::invalid(
                "not match any type of selector! Muster has only none",
            ));
        }
        let reply = self.naming.current_service(&call.scope.sender, &service.catalog).await?;
        let record = NacosServiceSettings {
            metadata: metadata(fields)?,
            ..NacosServiceSettings::of(reply.settings.as_deref())
        };
        let settings = ServiceSettingsV1 {
            name: Name::clone(&service.catalog),
            protection_threshold: threshold.trim().into(),
            record: record.encode(),
            ..ServiceSettingsV1::default()
        };
        let is_known = exists(&reply);
        if is_known && is_new {
            let error = NacosError::invalid(format!("specified service {service} already exists!"));
            return Err(error.with_code(NacosError::SERVICE_EXISTS));
        }
        if !is_known && !is_new {
            return Err(no_service(&service));
        }
        let change = InstanceChangeV1::PutSettings(settings);
        self.naming.write(&call.scope, &service.catalog, change).await?;
        Ok(HttpAnswer::ok())
    }

    /// Stores the settings of a cluster. Its service need not exist yet.
    pub(super) async fn put_cluster(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let (fields, service) = (call.fields(), ServiceName::parse(call.fields())?);
        let (name, usual) = (fields.required("clusterName")?, NacosClusterSettings::default());
        check_cluster_name(&name)?;
        let cluster = NacosClusterSettings {
            health_checker: health_checker(&fields.required("healthChecker")?)?,
            healthy_check_port: fields.number("checkPort")?.unwrap_or(usual.healthy_check_port),
            use_instance_port_for_check: fields.flag(&["useInstancePort4Check"])? != Some(false),
            metadata: metadata(fields)?,
        };
        let old = self.naming.current_service(&call.scope.sender, &service.catalog).await?.settings;
        let mut record = NacosServiceSettings::of(old.as_deref());
        record.clusters.insert(name.into_owned(), cluster);
        let change = InstanceChangeV1::PutSettings(ServiceSettingsV1 {
            name: Name::clone(&service.catalog),
            protection_threshold: old
                .map(|old| old.protection_threshold.clone())
                .unwrap_or_default(),
            record: record.encode(),
            ..ServiceSettingsV1::default()
        });
        self.naming.write(&call.scope, &service.catalog, change).await?;
        Ok(HttpAnswer::ok())
    }

    pub(super) async fn delete_service(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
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
        Ok(HttpAnswer::ok())
    }

    pub(super) async fn get_service(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let service = ServiceName::parse(call.fields())?;
        let reply = self.naming.service(&call.scope.sender, &service.catalog).await?;
        if !exists(&reply) {
            return Err(no_service(&service));
        }
        let settings = reply.settings.as_deref();
        let threshold = settings.and_then(|it| it.protection_threshold.parse::<f64>().ok());
        let mut record = NacosServiceSettings::of(settings);
        let tenant = if call.scope.tenant.is_empty() { "public" } else { &*call.scope.tenant };
        let mut answer = json!({
            "groupName": service.group,
            "protectThreshold": threshold.unwrap_or_default(),
            "metadata": record.metadata,
            "selector": {"type": "none"},
        });
        // A cluster without settings shows TCP as in Nacos, unless all its instances are exempt.
        let mut unset = BTreeMap::<&str, bool>::new();
        for instance in &reply.instances {
            let (name, row) = (cluster_of(instance), instance.details_of(ClientKindV1::Nacos));
            *unset.entry(name).or_default() |=
                row.is_some_and(|row| row.lease.is_some() || record.checker(name, row).is_some());
        }
        for (name, is_checked) in unset {
            let health_checker =
                if is_checked { InstanceCheckKind::Tcp } else { InstanceCheckKind::None };
            record.clusters.entry(name.to_owned()).or_insert(NacosClusterSettings {
                health_checker,
                ..NacosClusterSettings::default()
            });
        }
        let is_v1 = call.version == ApiVersion::V1;
        let clusters = record.clusters.into_iter().map(|(name, settings)| {
            let mut cluster = json!(settings);
            cluster[if is_v1 { "name" } else { "clusterName" }] = name.as_str().into();
            (name, cluster)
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
        Ok(HttpAnswer::Value(answer))
    }

    pub(super) async fn list_services(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let group = call.params.filled("groupName").unwrap_or(DEFAULT_GROUP);
        let names = self.naming.names_in(&call.scope.sender, group).await?;
        let page = call.fields().page(&names)?;
        Ok(HttpAnswer::Encoded(object(|list| {
            list.number("count", names.len() as u64);
            list.name(if call.version == ApiVersion::V1 { "doms" } else { "services" }).texts(page);
        })))
    }

    /// Lists the services of all groups, as the console of Nacos does.
    pub(super) async fn catalog_services(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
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
        Ok(HttpAnswer::Value(json!({"count": names.len(), "serviceList": services})))
    }
}

fn metadata(fields: RequestFields<'_>) -> NacosResult<BTreeMap<String, String>> {
    Ok(fields.metadata()?.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect())
}

/// Reads a health checker. The user and password for MySQL are not needed, and so are not stored.
fn health_checker(text: &str) -> NacosResult<InstanceCheckKind> {
    if text.len() > CHECKER_BYTES_MAX {
        return Err(NacosError::illegal("healthChecker", "at most 4096 bytes long"));
    }
    let given = parse_json(text.as_bytes())?;
    let field = |name: &str| given[name].as_str().unwrap_or_default().to_owned();
    match field("type").to_ascii_uppercase().as_str() {
        "NONE" | "" => Ok(InstanceCheckKind::None),
        "TCP" => Ok(InstanceCheckKind::Tcp),
        "HTTP" => Ok(InstanceCheckKind::Http { path: field("path"), headers: field("headers") }),
        "MYSQL" if field("cmd").contains("read_only") => Err(NacosError::invalid(
            "Muster's check of MySQL runs no SQL, so it cannot tell a primary from a replica",
        )),
        "MYSQL" => Ok(InstanceCheckKind::Mysql),
        _ => Err(NacosError::illegal("healthChecker", "of the type TCP, HTTP, MYSQL or NONE")),
    }
}

/// Whether a parameter is missing, or is a JSON object with the type `none`.
fn is_none(fields: RequestFields<'_>, name: &str) -> NacosResult<bool> {
    let Some(text) = fields.text(name) else { return Ok(true) };
    let value = parse_json(text.as_bytes())?;
    Ok(value["type"].as_str().is_none_or(|kind| kind.eq_ignore_ascii_case("none")))
}
