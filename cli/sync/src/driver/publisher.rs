//! Publishes the state of the process that has the lock: in the record, and as an instance.

use std::time::Duration;

use client::ApiResult;
use model::text::date::rfc3339;
use tokio::time::Instant;

use super::status_record::{StatusRecord, SyncStatus};
use super::status_service::StatusService;
use super::{REQUEST_MAX, SyncDriver};

/// A record whose only change is the time of the last success is written this often.
const REWRITE_INTERVAL: Duration = Duration::from_secs(300);

/// Lasts as long as one session.
pub(super) struct StatusPublisher<'a> {
    driver: &'a SyncDriver,
    service: Option<StatusService<'a>>,
    /// The node of the session.
    node: Option<String>,
    /// The time of the last success of an earlier process.
    earlier_success: Option<String>,
    /// The last record without the time of its last success, and when it was written.
    written: Option<(StatusRecord, Instant)>,
}

impl<'a> StatusPublisher<'a> {
    pub(super) async fn new(driver: &'a SyncDriver) -> Self {
        let service = StatusService::new(&driver.home, &driver.title);
        let instances = match &service {
            Some(service) => service.instances().await.unwrap_or_default(),
            None => Vec::new(),
        };
        let record = StatusRecord::read(&driver.home, &driver.title).await.unwrap_or_default();
        let earlier = instances.iter().map(|it| it.status()).chain(record.map(|it| it.status));
        let earlier_success = earlier.filter_map(|status| status.last_success).max();
        Self { driver, service, node: None, earlier_success, written: None }
    }

    /// Publishes the current report.
    pub(super) async fn publish(&mut self) -> ApiResult<()> {
        let record = self.record().await?;
        self.send(&record).await?;
        let Some(service) = &mut self.service else { return Ok(()) };
        service.displace_others(&record.session).await
    }

    /// Publishes that this process ends.
    pub(super) async fn publish_stop(&mut self) -> ApiResult<()> {
        let mut record = self.record().await?;
        record.status = SyncStatus { details: Vec::new(), ..record.status.stopped() };
        self.send(&record).await
    }

    async fn send(&mut self, record: &StatusRecord) -> ApiResult<()> {
        // The heartbeat is sent in any case, or else other processes would take this one for dead.
        let stored = self.store(record).await;
        let Some(service) = &mut self.service else { return stored };
        service.publish(record).await.and(stored)
    }

    async fn store(&mut self, record: &StatusRecord) -> ApiResult<()> {
        let mut timeless = record.clone();
        timeless.status.last_success = None;
        let is_current = |(old, time): &(StatusRecord, Instant)| {
            *old == timeless && time.elapsed() < REWRITE_INTERVAL
        };
        if !self.written.as_ref().is_some_and(is_current)
            && let Some(condition) = self.driver.lock.condition()
        {
            record.write(&self.driver.home, condition).await?;
            self.written = Some((timeless, Instant::now()));
        }
        Ok(())
    }

    async fn record(&mut self) -> ApiResult<StatusRecord> {
        let SyncDriver { title, kind, address, selection, report, lock, .. } = self.driver;
        let session = lock.session_id().unwrap_or_default();
        if self.node.is_none() && self.service.is_some() {
            let read = self.driver.home.session(&session).within(REQUEST_MAX);
            self.node = read.value().await?.map(|session| session.node);
        }
        let (state, summary, details) = report.describe();
        let status = SyncStatus {
            name: title.clone(),
            kind: (*kind).to_owned(),
            address: address.clone(),
            node: self.node.clone().unwrap_or_default(),
            state,
            summary,
            last_success: report.last_success_ms().map(rfc3339).max(self.earlier_success.clone()),
            details,
        };
        Ok(StatusRecord { status, session, selection: selection.clone() })
    }
}
