//! Writes a Service and its EndpointSlices.
//!
//! Each write depends on the version of the object that the watch has shown. So the sync never
//! changes an object that has become another's, and it needs no request to read one.

use std::cell::RefCell;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, PostParams, Preconditions};
use kube::{Api, Client, ResourceExt};
use model::Name;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::client::explain;
use super::export::{ServiceExport, SliceWrite};
use super::objects::{ACCEPT_ANNOTATION, ServiceObjects};
use super::store::ObjectStore;
use crate::services::record::ServiceChange;

/// Longest wait until the watch shows a write.
const ECHO_MAX: Duration = Duration::from_secs(10);

/// Carries out one change.
pub(super) struct ServiceWriter<'a> {
    services: Api<Service>,
    slices: Api<EndpointSlice>,
    store: &'a RefCell<ObjectStore>,
    store_changed: &'a Notify,
    change: &'a ServiceChange,
}

impl<'a> ServiceWriter<'a> {
    pub(super) fn new(
        client: Client,
        store: &'a RefCell<ObjectStore>,
        store_changed: &'a Notify,
        change: &'a ServiceChange,
    ) -> Self {
        let services = Api::default_namespaced(client.clone());
        Self { services, slices: Api::default_namespaced(client), store, store_changed, change }
    }

    pub(super) async fn write(&self) -> Result<(), String> {
        let export = ServiceExport::new(self.change);
        if !export.is_empty() && self.look(|objects| objects.service.is_none()) {
            let created = self.services.create(&PostParams::default(), &export.service()).await;
            unless_overtaken(created, 409)?;
            self.wait_until(|objects| objects.service.is_some()).await?;
        }
        for write in self.look(|objects| export.slice_writes(objects)) {
            self.write_slice(write).await?;
        }
        let (service, is_unused) = self.look(|it| (it.service.clone(), it.slices.is_empty()));
        let Some(service) = service else { return Ok(()) };
        if !export.is_empty() && !service.accepts_copies {
            return Err(format!(
                "Kubernetes has a Service with this name; to add the instances to it, give it the \
                 annotation {ACCEPT_ANNOTATION}=true"
            ));
        }
        let is_own = service.mark.is_some_and(|mark| mark.owner == self.change.mark.owner);
        if self.store.borrow().is_cleanup && export.is_empty() && is_unused && is_own {
            let condition = if_unchanged(&service.version);
            unless_overtaken(self.services.delete(&self.change.service, &condition).await, 404)?;
            self.wait_until(|it| {
                it.service.as_ref().is_none_or(|it| it.version != service.version)
            })
            .await?;
        }
        Ok(())
    }

    async fn write_slice(&self, write: SliceWrite) -> Result<(), String> {
        let (name, old): (Name, Option<Name>) = match write {
            SliceWrite::Put(slice) => {
                let (name, old) = (slice.name_any(), slice.resource_version());
                let written = match old {
                    Some(_) => self.slices.replace(&name, &PostParams::default(), &slice).await,
                    None => self.slices.create(&PostParams::default(), &slice).await,
                };
                if written.map_err(|error| explain(&error))?.resource_version() == old {
                    return Ok(());
                }
                (name.into(), old.map(Name::from))
            }
            SliceWrite::Delete { name, version } => {
                unless_overtaken(self.slices.delete(&name, &if_unchanged(&version)).await, 404)?;
                (name, Some(version))
            }
        };
        self.wait_until(|it| it.slices.get(&name).map(|slice| &slice.version) != old.as_ref()).await
    }

    fn look<T>(&self, look: impl FnOnce(&ServiceObjects) -> T) -> T {
        look(
            self.store.borrow().at_home(&self.change.service).unwrap_or(&ServiceObjects::default()),
        )
    }

    /// Waits until the watch has shown a write, so that the next one starts from it.
    async fn wait_until(&self, is_shown: impl Fn(&ServiceObjects) -> bool) -> Result<(), String> {
        let shown = async {
            while !self.look(&is_shown) {
                self.store_changed.notified().await;
            }
        };
        timeout(ECHO_MAX, shown).await.map_err(|_| "Kubernetes does not show a write".to_owned())
    }
}

fn if_unchanged(version: &str) -> DeleteParams {
    let resource_version = Some(version.to_owned());
    DeleteParams::default().preconditions(Preconditions { resource_version, uid: None })
}

/// Accepts the HTTP status which says that another client has just done the same.
fn unless_overtaken<T>(result: kube::Result<T>, status: u16) -> Result<(), String> {
    match result {
        Err(kube::Error::Api(refusal)) if refusal.code == status => Ok(()),
        result => result.map(drop).map_err(|error| explain(&error)),
    }
}
