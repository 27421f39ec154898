//! Follows the events of Docker, and compares the full list of containers after each connection
//! and every minute.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rt::Clock;
use tokio::sync::oneshot;
use tokio::time::{MissedTickBehavior, sleep, sleep_until};

use super::engine::{self, EventStream};
use super::queue::InspectionQueue;
use super::tracker::ContainerTracker;
use crate::checks::{DockerClient, DockerError};
use crate::definition::ContainerId;
use crate::problems;

/// Time between two comparisons of the full list.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(60);
/// Pause before a connection or an inspection that has failed is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The connection between Docker and the tracker.
#[derive(Debug)]
pub(super) struct DockerFollower {
    pub(super) client: DockerClient,
    pub(super) tracker: Mutex<ContainerTracker>,
    pub(super) clock: Clock,
}

impl DockerFollower {
    /// Runs until the future is dropped. Drops `compared` when the first comparison has ended or
    /// failed.
    pub(super) async fn run(self: Arc<Self>, compared: oneshot::Sender<()>) {
        let mut compared = Some(compared);
        loop {
            let Err(error) = self.follow(&mut compared).await;
            compared = None;
            problems::CONTAINERS.fail("", &error);
            rt::lock(&self.tracker).on_unreachable(&error.to_string());
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Follows Docker until the connection fails. Subscribes before it reads the list, so that no
    /// change falls between the two.
    async fn follow(&self, compared: &mut Option<oneshot::Sender<()>>) -> Result<!, DockerError> {
        let events = EventStream::open(&self.client, self.clock.wall_ms() / 1_000).await?;
        let mut event = pin!(events.changed());
        let mut listing = pin!(self.list_after(Duration::ZERO));
        let (mut queue, mut is_listed) = (InspectionQueue::default(), false);
        let mut inspections = FuturesUnordered::new();
        let mut retries = tokio::time::interval(RETRY_PAUSE);
        retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            while let Some(id) = queue.start() {
                inspections.push(async move { (id, engine::inspect(&self.client, id).await) });
            }
            if is_listed && inspections.is_empty() {
                *compared = None;
                rt::lock(&self.tracker).measure();
            }
            let review = queue.next_review();
            tokio::select! {
                changed = &mut event => {
                    let (events, id) = changed?;
                    queue.on_event(id, self.clock.now());
                    event.set(events.changed());
                }
                listed = &mut listing => {
                    let mut ids = listed?;
                    let mut tracker = rt::lock(&self.tracker);
                    tracker.on_reached();problems::CONTAINERS.succeed("");
                    ids.extend(tracker.ids());
                    queue.on_listed(ids);
                    is_listed = true;
                    listing.set(self.list_after(COMPARISON_INTERVAL));
                }
                Some((id, found)) = inspections.next() => {
                    queue.on_ended(id, found.is_err());
                    let mut tracker = rt::lock(&self.tracker);
                    match found {
                        Ok(found) => {
                            for waiting in tracker.on_inspected(id, found.as_ref()) {
                                queue.on_changed(waiting);
                            }
                        }
                        Err(error) => tracker.on_inspection_failed(id, &error.to_string()),
                    }
                }
                () = sleep_until(review.unwrap_or(self.clock.now())), if review.is_some() => {
                    queue.review(self.clock.now());
                }
                _ = retries.tick(), if queue.has_failed() => queue.retry(),
            }
        }
    }

    async fn list_after(&self, pause: Duration) -> Result<BTreeSet<ContainerId>, DockerError> {
        sleep(pause).await;
        engine::list(&self.client).await
    }
}
