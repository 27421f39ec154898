//! The clients that watch files, as their agents report them. Only the leader has this list, in its
//! memory. Does no I/O.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use model::Name;
use model::appconfig::limits::{REPORT_FILES_MAX, REPORT_LIFETIME};
use model::appconfig::{
    AppClient, DeliveryList, DeliveryReport, DeliveryState, FileSubscriber, ListedClient,
    SubscribedFile,
};
use model::row::AppFileIdV1;
use state::AppTables;
use tokio::time::Instant;

/// Maximum memory of all reports in bytes. A report that does not fit is dropped.
const BYTES_MAX: usize = 128 << 20;
/// Estimated memory of a report, client, label or file in bytes, in addition to its texts.
const ENTRY_BYTES: usize = 192;
/// Maximum number of clients in a reply.
const LISTED_MAX: usize = 10_000;

/// The last report of each agent.
#[derive(Debug, Default)]
pub(crate) struct SubscriberReports(Mutex<Reports>);

#[derive(Debug, Default)]
struct Reports {
    by_node: BTreeMap<Name, StoredReport>,
    bytes: usize,
    /// The last time at which reports were missing: this server became leader, or dropped one.
    incomplete_at: Option<Instant>,
}

#[derive(Debug)]
struct StoredReport {
    report: Arc<DeliveryReport>,
    bytes: usize,
    received: Instant,
}

impl SubscriberReports {
    /// Forgets all reports. Called when this server gains or loses leadership.
    pub(crate) fn reset(&self, now: Instant) {
        *rt::lock(&self.0) = Reports { incomplete_at: Some(now), ..Reports::default() };
    }

    /// Replaces the previous report of the same agent.
    pub(crate) fn put(&self, report: DeliveryReport, now: Instant) {
        let clients = report.clients.iter().map(|client| &client.subscriber);
        let files: usize = clients.clone().map(|client| client.files.len()).sum();
        let labels: usize = clients.clone().map(|client| client.client.labels.len()).sum();
        let entries = 1 + clients.len() + labels + files;
        let bytes = model::wire::encoded_length(&report) + entries * ENTRY_BYTES;
        let report = Arc::new(report);
        let mut reports = rt::lock(&self.0);
        if let Some(old) = reports.by_node.remove(&report.node) {
            reports.bytes -= old.bytes;
        }
        if files > REPORT_FILES_MAX || reports.bytes + bytes > BYTES_MAX {
            reports.incomplete_at = Some(now);
        } else if files > 0 {
            reports.bytes += bytes;
            let node = Name::clone(&report.node);
            reports.by_node.insert(node, StoredReport { report, bytes, received: now });
        }
    }

    /// Forgets the reports that their agents have not repeated in time.
    pub(crate) fn expire(&self, now: Instant) {
        let mut reports = rt::lock(&self.0);
        reports.by_node.retain(|_, stored| now - stored.received < REPORT_LIFETIME);
        reports.bytes = reports.by_node.values().map(|stored| stored.bytes).sum();
    }

    /// Returns the clients of a file, ordered by the nodes of their agents. `tables` are those of the
    /// namespace.
    pub(crate) fn of(
        &self,
        tables: AppTables<'_>,
        namespace: &str,
        file: &AppFileIdV1,
        now: Instant,
    ) -> DeliveryList {
        self.expire(now);
        let (reports, mut complete) = {
            let all = rt::lock(&self.0);
            let stored = all.by_node.values();
            let reports: Vec<_> = stored.map(|it| Arc::clone(&it.report)).collect();
            (reports, all.incomplete_at.is_none_or(|at| now - at >= REPORT_LIFETIME))
        };

        let mut clients = Vec::new();
        for report in &reports {
            complete &= !report.truncated;
            for reported in
                report.clients.iter().filter(|it| &*it.subscriber.namespace == namespace)
            {
                let found = &reported.subscriber;
                let Some(mut held) = found.files.iter().find(|it| it.file == *file).cloned() else {
                    continue;
                };
                if clients.len() == LISTED_MAX {
                    return DeliveryList { clients, complete: false };
                }

                // The agent has the permission only for its own node.
                let node = Name::clone(&report.node);
                let client =
                    AppClient { node, loopback: reported.loopback, ..found.client.clone() };
                let state = compare(tables, &client, &mut held);
                let subscriber = FileSubscriber {
                    client,
                    protocol: Name::clone(&found.protocol),
                    namespace: Name::clone(&found.namespace),
                    files: vec![held],
                };
                clients.push(ListedClient {
                    subscriber,
                    state,
                    error: Name::clone(&reported.error),
                });
            }
        }
        DeliveryList { clients, complete }
    }
}

/// Compares a client's release with the one that it should have. If their contents are equal, as
/// after a promotion, the client need not read again, and `held` gets the newer number and rule.
fn compare(tables: AppTables<'_>, client: &AppClient, held: &mut SubscribedFile) -> DeliveryState {
    let row = tables.live_file(&held.file);
    let rule = row.and_then(|row| row.rules.iter().find(|rule| rule.matches(client)));
    let wanted = rule.map(|rule| rule.release).or(row.map(|row| row.current)).unwrap_or(0);

    let hash = |number| tables.release(&held.file, number).map(|release| release.content.hash);
    let has_content = hash(wanted).is_some() && hash(wanted) == hash(held.release);
    if held.release != wanted && !has_content {
        return DeliveryState::Behind;
    }

    held.release = wanted;
    held.rule = rule.map(|rule| Name::clone(&rule.id)).unwrap_or_default();
    DeliveryState::Current
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::appconfig::ReportedClient;
    use state::State;

    use super::*;

    /// Returns the report of an agent with one client, which has this release of the files.
    fn report(node: &str, namespace: &str, names: &[&str], release: u64) -> DeliveryReport {
        let files = names.iter().map(|name| SubscribedFile {
            file: AppFileIdV1::new("shop", *name),
            release,
            rule: "".into(),
            since_ms: 0,
        });
        let subscriber = FileSubscriber {
            client: AppClient::default(),
            protocol: "http".into(),
            namespace: namespace.into(),
            files: files.collect(),
        };
        let clients = vec![ReportedClient { subscriber, loopback: None, error: "".into() }];
        DeliveryReport { node: node.into(), clients, truncated: false }
    }

    fn listed(reports: &SubscriberReports, now: Instant) -> (Vec<String>, bool) {
        let state = State::default();
        let list = reports.of(state.appconfig("dev"), "dev", &AppFileIdV1::new("shop", "a"), now);
        let shown = |found: &ListedClient| match &found.subscriber.files[..] {
            [only] => format!("{} {}", found.subscriber.client.node, only.release),
            files => panic!("{files:?}"),
        };
        (list.clients.iter().map(shown).collect(), list.complete)
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_report_of_each_agent_counts_until_it_expires() {
        let (reports, start) = (SubscriberReports::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        reports.reset(start);
        reports.put(report("n1", "dev", &["b", "a"], 1), at(0));
        reports.put(report("n2", "dev", &["a"], 1), at(0));
        reports.put(report("n3", "prod", &["a"], 1), at(0));
        reports.put(report("n2", "dev", &["a"], 2), at(10));
        assert_eq!(listed(&reports, at(10)), (vec!["n1 1".into(), "n2 2".into()], false));
        assert_eq!(listed(&reports, at(30)), (vec!["n2 2".into()], true));
        reports.put(report("n2", "dev", &[], 0), at(31));
        assert_eq!((listed(&reports, at(31)), rt::lock(&reports.0).bytes), ((vec![], true), 0));
    }

    #[tokio::test(start_paused = true)]
    async fn reports_above_the_limit_are_dropped_and_the_list_says_so() {
        let (reports, now) = (SubscriberReports::default(), Instant::now());
        let mut large = report("", "dev", &["a"], 1);
        large.clients[0].subscriber.client.id = "x".repeat(BYTES_MAX / 8).into();
        for node in 0..8 {
            assert!(listed(&reports, now).1);
            let report = DeliveryReport { node: node.to_string().into(), ..large.clone() };
            reports.put(report, now);
        }
        let (found, complete) = listed(&reports, now);
        assert_eq!((found.len(), complete), (7, false));
    }
}
