//! The targets for the HTTP service discovery of Prometheus.

use std::collections::BTreeSet;
use std::sync::Arc;

use adapter::Sender;
use model::instance::CatalogInstance;
use model::instance::names::group_and_name;
use model::row::NamespaceV1;
use model::rpc::Op;
use model::text::network::plain_host;
use model::{DEFAULT_NAMESPACE, Name};
use serde_json::{Map, json};

use super::HttpApi;
use super::call::{HttpAnswer, HttpCall};
use crate::error::NacosResult;
use crate::naming::hosts::{cluster_of, weight_and_metadata};

pub(super) const PATHS: &[&str] = &[
    "/prometheus",
    "/prometheus/namespaceId/{namespace}",
    "/prometheus/namespaceId/{namespace}/service/{service}",
];

impl HttpApi {
    /// Lists the instances of all groups that the caller may read, also unhealthy and disabled ones.
    pub(super) async fn targets(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let sender = &call.scope.sender;
        let namespaces = match call.request.part("namespace") {
            "" => self.visible_namespaces(sender).await?,
            id => {
                BTreeSet::from([self.access.scope(&call.scope.in_public(), id)?.sender.namespace])
            }
        };

        let mut targets = BTreeSet::new();
        for namespace in namespaces {
            let sender = Sender { namespace, ..sender.clone() };
            let instances = match call.request.part("service") {
                "" => self.naming.all_instances(&sender).await?,
                service => self.instances_in_all_groups(&sender, service).await?,
            };
            targets.extend(instances.iter().map(encode_target));
        }
        Ok(HttpAnswer::Encoded(format!("[{}]", Vec::from_iter(targets).join(",")).into_bytes()))
    }

    async fn visible_namespaces(&self, sender: &Sender) -> NacosResult<BTreeSet<Name>> {
        let in_default = Sender { namespace: DEFAULT_NAMESPACE.into(), ..sender.clone() };
        let answer = self.access.context.read(&in_default, Op::Namespaces { name: None }).await?;
        let rows: Vec<Arc<NamespaceV1>> = answer.reply.body.clone().try_into()?;
        Ok(rows.iter().map(|row| &row.name).chain([&sender.namespace]).cloned().collect())
    }

    async fn instances_in_all_groups(
        &self,
        sender: &Sender,
        service: &str,
    ) -> NacosResult<Vec<CatalogInstance>> {
        let mut instances = Vec::new();
        for name in self.naming.names(sender).await? {
            if group_and_name(&name).1 == service {
                instances.extend(self.naming.service(sender, &name).await?.instances);
            }
        }
        Ok(instances)
    }
}

fn encode_target(instance: &CatalogInstance) -> String {
    let mut labels = Map::new();
    for (key, value) in weight_and_metadata(instance).1.iter() {
        labels.insert(label_name(key), json!(value));
    }
    labels.insert("__meta_clusterName".to_owned(), cluster_of(instance).into());

    let host = plain_host(instance.address());
    let port = instance.port();
    let target =
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    json!({"targets": [target], "labels": labels}).to_string()
}

/// Returns a valid name for a label. A single invalid one would make Prometheus refuse the whole list.
fn label_name(key: &str) -> String {
    let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    if name.starts_with(|c: char| !c.is_ascii_digit()) { name } else { format!("_{name}") }
}
