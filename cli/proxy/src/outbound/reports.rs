//! Reports the results of connections to the agent, whose circuit breakers leave out failing
//! instances.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::traffic::CallReport;
use serde_json::Value;
use tokio::sync::Notify;

use super::chain::TargetKey;
use crate::api::{AgentRequest, ProxyContext};

/// Minimum time between two requests for one target.
const REPORT_PAUSE: Duration = Duration::from_millis(200);
/// Maximum number of reports that wait. Further ones are dropped.
const WAITING_MAX: usize = 512;

/// The results for one target that were not sent yet.
#[derive(Debug, Default)]
pub(super) struct ReportQueue {
    waiting: Mutex<Vec<CallReport>>,
    added: Notify,
}

impl ReportQueue {
    /// Adds a result. Equal results in a row become one report, but their order is kept, because
    /// breakers count failures in a row.
    pub(super) fn add(&self, host: &str, port: u16, is_ok: bool) {
        let mut waiting = rt::lock(&self.waiting);
        let has_room = waiting.len() < WAITING_MAX;
        match waiting.iter_mut().rfind(|report| report.port == port && &*report.address == host) {
            Some(last) if last.is_ok == is_ok => last.count = last.count.saturating_add(1),
            _ if has_room => {
                let (address, duration) = (host.into(), Duration::ZERO);
                waiting.push(CallReport { address, port, is_ok, duration, count: 1 });
                self.added.notify_one();
            }
            _ => {}
        }
    }

    /// Sends the results. Those that the agent does not accept are dropped, as they would be old.
    pub(super) async fn send(self: Arc<Self>, context: Arc<ProxyContext>, target: TargetKey) {
        loop {
            self.added.notified().await;
            let reports = std::mem::take(&mut *rt::lock(&self.waiting));
            if reports.is_empty() {
                continue;
            }
            let body: Value = reports.iter().map(CallReport::to_json).collect();
            let request = AgentRequest::put("/v1/traffic/report", &target.service, Some(&body));
            if let Err(error) = context.send(request.with("dc", &target.datacenter)).await {
                tracing::debug!(error = error.text, "cannot report the results of connections");
            }
            tokio::time::sleep(REPORT_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_equal_results_are_merged_for_each_instance() {
        let queue = ReportQueue::default();
        for (port, is_ok) in [(1, true), (2, false), (1, true), (1, false), (2, false), (1, true)] {
            queue.add("a", port, is_ok);
        }
        let summary = |report: &CallReport| (report.port, report.is_ok, report.count);
        let reports: Vec<_> = rt::lock(&queue.waiting).iter().map(summary).collect();
        assert_eq!(reports, [(1, true, 2), (2, false, 2), (1, false, 1), (1, true, 1)]);
        (0..1_000).for_each(|port| queue.add("b", port, false));
        assert_eq!(rt::lock(&queue.waiting).len(), WAITING_MAX);
    }
}
