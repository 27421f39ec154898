//! The connector for `nacos://`. It serves one namespace; a group is part of a service's name.
//!
//! Copies are ephemeral instances, because a service cannot have both kinds. Each heartbeat makes
//! such an instance healthy, so only healthy instances have copies.

pub(crate) mod api;
pub(crate) mod http;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::Name;
use model::instance::checker::DEFAULT_CLUSTER;
use model::instance::names::{group_and_name, grouped_name};
use model::row::InstanceStatusV1;
use serde_json::{Value, json};

use self::api::{InstanceAction, NacosApi, ServiceQuery};
use self::http::NacosHttp;
use super::connector::{
    ConnectOptions, Connector, ConnectorScheme, InstanceSource, Observer, poll,
};
use super::record::{Instance, ObservedInstances, ServiceChange};

pub(crate) const PORT: u16 = 8848;
pub(crate) const SCHEME: ConnectorScheme = ConnectorScheme {
    name: "nacos",
    flags: &[super::FROM_NAMESPACE],
    connect: |options| Box::pin(connect(options)),
};

/// Number of services that are read at the same time.
const READS_AT_ONCE: usize = 4;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The times of a copy's heartbeats, in milliseconds. Nacos's defaults would not outlast a takeover.
const HEARTBEAT_TIMES: [(&str, &str); 3] = [
    ("preserved.heart.beat.interval", "10000"),
    ("preserved.heart.beat.timeout", "60000"),
    ("preserved.ip.delete.timeout", "90000"),
];

async fn connect(options: ConnectOptions<'_>) -> Result<Box<dyn Connector>, String> {
    let api =
        NacosApi::new(NacosHttp::new(options.given, &options.server(SCHEME.name, PORT)?).await?);
    let namespace = options.given.get(super::FROM_NAMESPACE.name).unwrap_or_default().to_owned();
    Ok(Box::new(NacosConnector { api, namespace }))
}

/// What the record of an instance has besides its metadata. Muster's adapter reads the same text.
pub(crate) struct NacosRecord<'a> {
    pub(crate) cluster: &'a str,
    pub(crate) weight: f64,
}

impl<'a> NacosRecord<'a> {
    fn of(instance: &'a Instance) -> Self {
        let mut words =
            instance.record.strip_prefix("nacos ").into_iter().flat_map(|it| it.split(' '));
        let cluster = words.next().unwrap_or(DEFAULT_CLUSTER);
        let weight = words.next().and_then(|weight| weight.parse().ok());
        Self { cluster, weight: weight.unwrap_or(instance.weight.into()) }
    }

    pub(crate) fn encode(&self, metadata: &Value) -> String {
        format!("nacos {} {} {metadata}", self.cluster, self.weight)
    }
}

struct NacosConnector {
    api: NacosApi,
    /// The id of the namespace; empty for `public`.
    namespace: String,
}

impl NacosConnector {
    async fn read(
        &self,
        observer: &dyn Observer,
    ) -> Result<BTreeMap<Name, ObservedInstances>, String> {
        let listed = self.api.services(&self.namespace).await?;
        let services = listed.iter().map(|row| ServiceQuery::of(&self.namespace, row));
        let wanted =
            services.filter(|it| observer.is_target() || observer.wants(&it.catalog_name()));
        let reads = stream::iter(wanted).map(async |service| {
            let seen = match self.api.hosts(&service).await? {
                Ok(hosts) => observation(&hosts, &service),
                Err(why) => ObservedInstances::unknown(why),
            };
            Ok::<_, String>((service.catalog_name(), seen))
        });
        reads.buffer_unordered(READS_AT_ONCE).try_collect().await
    }

    /// Returns false if Nacos does not know the copy.
    async fn act(
        &self,
        action: InstanceAction,
        service: &str,
        copy: &Instance,
    ) -> Result<bool, String> {
        let ((group, name), record) = (group_and_name(service), NacosRecord::of(copy));
        let (service, port) =
            (ServiceQuery::new(&self.namespace, group, name), copy.port.to_string());
        let own = [
            ("ip", &*copy.address),
            ("port", &port),
            ("clusterName", record.cluster),
            ("ephemeral", "true"),
        ];
        let (weight, metadata) = (record.weight.to_string(), copy.marked_metadata().to_string());
        let form = [("weight", &*weight), ("metadata", &metadata)];
        let form = if action == InstanceAction::Register { &form[..] } else { &[] };
        self.api.act(action, &service, &own, form).await
    }
}

impl InstanceSource for NacosConnector {
    fn origin(&self) -> String {
        format!("{} {}", self.api.http.url, self.namespace).trim_end().to_owned()
    }

    fn watch<'a>(&'a self, observer: &'a dyn Observer) -> LocalBoxFuture<'a, Result<!, String>> {
        Box::pin(poll(observer, async move || self.read(observer).await))
    }
}

impl Connector for NacosConnector {
    fn service_name(&self, name: &str) -> Name {
        let (group, name) = group_and_name(name);
        grouped_name(group, name)
    }

    fn stored_form(&self, service: &str, mut copy: Instance) -> Result<Option<Instance>, String> {
        if copy.status != InstanceStatusV1::Up {
            return Ok(None);
        }
        copy.metadata
            .extend(HEARTBEAT_TIMES.map(|(key, value)| (Name::from(key), Name::from(value))));
        let (NacosRecord { cluster, weight }, (group, name)) =
            (NacosRecord::of(&copy), group_and_name(service));
        let weight = if weight > 0.0 { weight.clamp(0.01, 10_000.0) } else { 0.0 };
        let host = json!({"ip": copy.address, "port": copy.port, "clusterName": cluster,
            "weight": weight, "metadata": copy.marked_metadata()});
        instance(&host, group, name).map(Some)
    }

    fn write<'a>(&'a self, change: &'a ServiceChange) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let mut result = Ok(());
            let steps = [
                (InstanceAction::Register, &change.put),
                (InstanceAction::Deregister, &change.remove),
            ];
            for (action, copies) in steps {
                for copy in copies {
                    result = result.and(self.act(action, &change.service, copy).await.map(drop));
                }
            }
            result
        })
    }

    /// Two reads with the longest pause.
    fn lag(&self) -> Duration {
        Duration::from_secs(30)
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(HEARTBEAT_INTERVAL)
    }

    fn heartbeat<'a>(
        &'a self,
        service: &'a str,
        copy: &'a Instance,
    ) -> LocalBoxFuture<'a, Result<bool, String>> {
        Box::pin(self.act(InstanceAction::Heartbeat, service, copy))
    }
}

/// Converts the instances that the clients of a service get.
pub(crate) fn observation(hosts: &[Value], service: &ServiceQuery<'_>) -> ObservedInstances {
    let (mut instances, mut problems) = (Vec::new(), Vec::new());
    for host in hosts {
        match instance(host, service.group, service.name) {
            Ok(instance) => instances.push(instance),
            Err(why) => {
                problems.push(format!("cannot copy an instance of {}: {why}", service.full_name))
            }
        }
    }
    ObservedInstances { instances: Some(instances), problems }
}

fn instance(host: &Value, group: &str, name: &str) -> Result<Instance, String> {
    let (found, record) = ::nacos::read_mirrored(host, group, name)?;
    let base = Instance::new(
        format!("{}:{}", found.address, found.port).into(),
        found.address,
        found.port,
    );
    let (status, weight) = (found.status, found.weight.rounded());
    Ok(Instance { status, weight, record, ..base }.with_marked_metadata(found.metadata))
}
