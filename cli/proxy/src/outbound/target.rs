//! Follows the healthy instances of one target of a chain, or of a prepared query.

use std::sync::Arc;
use std::time::Duration;

use client::health::MESH_ROUTE;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::DropGuard;

use super::chain::TargetKey;
use super::first_answer;
use super::instance::Instance;
use super::reports::ReportQueue;
use crate::api::{AgentRequest, AnswerHandler, ProxyContext, ReadFollower, json, list};

/// Prepared queries have no blocking reads. One runs again after this time if it is in use.
const QUERY_PAUSE: Duration = Duration::from_secs(1);
/// Further time after which a prepared query runs again without a connection.
const QUERY_IDLE: Duration = Duration::from_secs(30);

/// The instances in one answer of the agent.
#[derive(Clone, Default)]
struct InstanceList {
    instances: Arc<[Arc<Instance>]>,
    /// Whether the service has traffic rules. Only then are results reported.
    is_routed: bool,
}

/// The instances to which a part of an upstream's connections can go.
pub(super) struct UpstreamTarget {
    /// `None` until the first request has ended.
    current: watch::Receiver<Option<InstanceList>>,
    source: TargetSource,
    _tasks: Vec<DropGuard>,
}

enum TargetSource {
    Service(Arc<ReportQueue>),
    /// A prepared query. Each connection notifies the task that runs it.
    Query(Arc<Notify>),
}

impl UpstreamTarget {
    pub(super) fn of_service(context: &Arc<ProxyContext>, key: &TargetKey) -> Arc<Self> {
        let read = AgentRequest::get(MESH_ROUTE, &key.service)
            .with("dc", &key.datacenter)
            .with("filter", &key.filter)
            .with("passing", "true")
            .with("routed", "true")
            .with("cached", "true");
        let (sender, current) = watch::channel(None);
        let reports = Arc::new(ReportQueue::default());
        let sending = Arc::clone(&reports).send(Arc::clone(context), key.clone());
        let tasks = vec![
            context.follow(read, list_handler(sender)),
            context.spawn("proxy.report", Box::pin(sending)),
        ];
        Arc::new(Self { current, source: TargetSource::Service(reports), _tasks: tasks })
    }

    pub(super) fn of_query(context: &Arc<ProxyContext>, name: &str, dc: &str) -> Arc<Self> {
        let read = AgentRequest::get("/v1/query", &format!("{name}/execute"))
            .with("dc", dc)
            .with("connect", "true");
        let (sender, current) = watch::channel(None);
        let mut follower = ReadFollower::new(read, list_handler(sender));
        let used = Arc::new(Notify::new());
        let (agent, wanted) = (Arc::clone(context), Arc::clone(&used));
        let running = async move {
            loop {
                let result = agent.send(follower.read.clone()).await;
                follower.on_result(result);
                sleep(QUERY_PAUSE).await;
                let _ = timeout(QUERY_IDLE, wanted.notified()).await;
            }
        };
        let tasks = vec![context.spawn("proxy.query", Box::pin(running))];
        Arc::new(Self { current, source: TargetSource::Query(used), _tasks: tasks })
    }

    /// Returns the instances for a new connection. `None` if the agent has not answered in time.
    pub(super) async fn instances(&self) -> Option<Arc<[Arc<Instance>]>> {
        if let TargetSource::Query(used) = &self.source {
            used.notify_one();
        }
        first_answer(&self.current).await.map(|list| list.instances)
    }

    /// Returns newer instances than `failed`, if there are any. The result of a prepared query may
    /// be old, so this waits until it has run again.
    pub(super) async fn instances_after(
        &self,
        failed: &Arc<[Arc<Instance>]>,
    ) -> Option<Arc<[Arc<Instance>]>> {
        let patience = match self.source {
            TargetSource::Service(_) => return None,
            TargetSource::Query(_) => QUERY_PAUSE * 2,
        };
        let mut current = self.current.clone();
        let newer = current.wait_for(|list| {
            list.as_ref().is_some_and(|list| !Arc::ptr_eq(&list.instances, failed))
        });
        let newer = timeout(patience, newer).await.ok()?.ok()?;
        newer.as_ref().map(|list| Arc::clone(&list.instances))
    }

    /// Records the result of a connection for the circuit breakers.
    pub(super) fn report(&self, instance: &Instance, is_ok: bool) {
        if let TargetSource::Service(reports) = &self.source
            && self.current.borrow().as_ref().is_some_and(|list| list.is_routed)
        {
            reports.add(&instance.host, instance.port, is_ok);
        }
    }
}

/// Returns a handler for health reads and results of prepared queries. After an error, the last
/// instances stay in use, unless the agent has refused the request.
fn list_handler(sender: watch::Sender<Option<InstanceList>>) -> AnswerHandler {
    Box::new(move |result| {
        let instances = match result {
            Ok(answer) => {
                let body = json(answer)?;
                let entries = list(body.get("Nodes").unwrap_or(&body)).iter();
                let instances = entries.filter_map(Instance::of_entry).map(Arc::new).collect();
                InstanceList { instances, is_routed: answer.is_routed }
            }
            // With an empty list, connections go on to the next target without waiting.
            Err(error) if error.is_refusal || sender.borrow().is_none() => InstanceList::default(),
            Err(_) => return Ok(()),
        };
        sender.send_replace(Some(instances));
        Ok(())
    })
}
