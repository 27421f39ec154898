//! Copies persistent instances as data, because no client will register them again.
//!
//! A copy has a tag that names its source. A registration in Muster replaces the tags, and from then
//! on the instance is left alone.

use std::collections::BTreeMap;

use client::{ApiError, path};
use model::Name;
use model::instance::{
    CatalogInstance, InstanceChangeV1, InstanceRegistrationV1, InstanceReply, NewInstanceV1,
};
use model::row::{InstanceStatusV1, ServiceSettingsV1};
use reqwest::Method;
use serde_json::{Value, json};

use super::target::{CopyReport, CopyTarget};
use crate::migrate::inventory::SkippedItem;
use crate::migrate::plan::DifferenceKind;
use crate::migrate::source::MigrationMode;

const ROUTE: &str = "/v1/internal/nacos/instances";

/// The persistent data of each service that Nacos lists, by its name in the catalog.
pub(super) type PersistentServices = BTreeMap<Name, PersistentService>;

/// The persistent data of a service of Nacos. It is empty if all instances are ephemeral.
#[derive(Default, PartialEq)]
pub(super) struct PersistentService {
    /// Its settings, with the health checkers of its clusters.
    pub(super) settings: Option<ServiceSettingsV1>,
    pub(super) instances: Vec<NewInstanceV1>,
    /// The instances and checkers that Muster cannot store.
    pub(super) omissions: Vec<SkippedItem>,
}

/// Copies the persistent instances of one namespace, once or repeatedly.
pub(super) struct InstanceCopier {
    /// The tag of the copies.
    mark: Name,
    /// The services as they were last copied.
    settled: PersistentServices,
}

impl InstanceCopier {
    pub(super) fn new(origin: &str) -> Self {
        Self { mark: format!("copied-from={origin}").into(), settled: BTreeMap::new() }
    }

    /// Compares the services that have changed since the last call, and writes if the mode says so.
    /// A service that Nacos does not list keeps its copies, because Nacos may have lost its data.
    pub(super) async fn run(
        &mut self,
        services: PersistentServices,
        target: &CopyTarget,
        report: &mut CopyReport,
    ) -> Result<(), String> {
        for (name, service) in services {
            report.total += service.instances.len();
            report.omissions.extend_from_slice(&service.omissions);
            if self.settled.get(&name) != Some(&service) {
                let what = format!("the persistent instances of {name} in {}", target.namespace);
                let result = self.copy(&name, &service, target, report).await;
                if report.accept(what, result)? {
                    self.settled.insert(name, service);
                }
            }
        }
        Ok(())
    }

    async fn copy(
        &self,
        name: &Name,
        service: &PersistentService,
        target: &CopyTarget,
        report: &mut CopyReport,
    ) -> Result<(), ApiError> {
        let present: InstanceReply = target.find(&path(ROUTE, name)).await?.unwrap_or_default();
        let (before, namespace) = (self.settled.get(name), &target.namespace);
        let send = async |change: InstanceChangeV1| match target.writes() {
            true => target.cluster.write(Method::PUT, ROUTE, &json!(change)).await,
            false => Ok(()),
        };
        let what = |address: &str, port: u16| {
            format!("persistent instance {address}:{port} of {name} in {namespace}")
        };
        // The settings come first, so that no instance is probed in the wrong way.
        if let Some(wanted) = &service.settings {
            let copied = before.and_then(|before| before.settings.as_ref());
            let is_outdated = |stored: &ServiceSettingsV1| {
                !same(stored, wanted)
                    && (target.mode != MigrationMode::Follow
                        || copied.is_some_and(|it| same(stored, it)))
            };
            if present.settings.as_deref().is_none_or(is_outdated) {
                send(InstanceChangeV1::PutSettings(wanted.clone())).await?;
                if present.settings.is_some() {
                    let difference = DifferenceKind::Fields(vec!["settings".to_owned()]);
                    report.add(target.mode, &format!("service {name} in {namespace}"), &difference);
                }
            }
        }
        let is_copy = |instance: &CatalogInstance| instance.rows.service.tags.contains(&self.mark);
        let mut stored: BTreeMap<String, &CatalogInstance> =
            present.instances.iter().map(|it| (it.rows.service.id.to_lowercase(), it)).collect();
        for wanted in &service.instances {
            let difference = match stored.remove(&wanted.key.id.to_lowercase()) {
                _ if before.is_some_and(|before| before.instances.contains(wanted)) => None,
                None => Some(DifferenceKind::OnlyInSource),
                Some(stored) if is_copy(stored) => compare(stored, wanted, before.is_some()),
                Some(_) => None,
            };
            let Some(difference) = difference else { continue };
            let mut copy = wanted.clone();
            copy.tags.push(Name::clone(&self.mark));
            let (service, instances) = (Name::clone(name), vec![copy]);
            let registration = InstanceRegistrationV1 { service, lease: None, instances };
            send(InstanceChangeV1::Register(registration)).await?;
            report.add(target.mode, &what(&wanted.address, wanted.port), &difference);
        }
        // The reply also has the services whose names differ only in case.
        for gone in stored.into_values().filter(|it| is_copy(it) && it.rows.service.name == *name) {
            if let (Some(details), MigrationMode::Follow | MigrationMode::Compare) =
                (&gone.details, target.mode)
            {
                send(InstanceChangeV1::Deregister(details.key.clone())).await?;
                report.add(
                    target.mode,
                    &what(gone.address(), gone.port()),
                    &DifferenceKind::OnlyInTarget,
                );
            }
        }
        Ok(())
    }
}

/// Each side checks health by itself, so health counts only if the instance `has_changed` in Nacos.
fn compare(
    stored: &CatalogInstance,
    wanted: &NewInstanceV1,
    has_changed: bool,
) -> Option<DifferenceKind> {
    let details = stored.details.as_ref()?;
    let is_disabled = [details.status, wanted.status].contains(&InstanceStatusV1::OutOfService);
    let fields = [
        ("status", details.status != wanted.status && (is_disabled || has_changed)),
        ("weight", details.weight != wanted.weight),
        ("metadata", details.metadata != wanted.metadata),
        ("cluster", stored.rows.service.tags.split_last().is_some_and(|it| it.1 != wanted.tags)),
    ];
    DifferenceKind::in_marked(&fields)
}

fn same(a: &ServiceSettingsV1, b: &ServiceSettingsV1) -> bool {
    let record = |of: &ServiceSettingsV1| serde_json::from_slice::<Value>(&of.record).ok();
    a.protection_threshold == b.protection_threshold && record(a) == record(b)
}
