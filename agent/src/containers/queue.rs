//! Decides which container is inspected next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::CONTAINERS_MAX;
use crate::definition::ContainerId;

/// Maximum number of inspections at a time. Docker does not answer about a container while it is
/// busy with it, and that must not delay the others.
const RUNNING_MAX: usize = 8;

/// Pauses before the further inspections after an event. Podman sends an event before it has stored the
/// change, and on a busy machine that can take seconds.
const REVIEW_PAUSES: [Duration; 3] =
    [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(7)];

/// The containers that must be inspected. No container is inspected twice at a time, so an older
/// description never replaces a newer one.
#[derive(Debug, Default)]
pub(super) struct InspectionQueue {
    /// Containers that have had an event. They come first.
    changed: BTreeSet<ContainerId>,
    /// Containers of a comparison of the full list.
    listed: BTreeSet<ContainerId>,
    running: BTreeSet<ContainerId>,
    failed: BTreeSet<ContainerId>,
    /// When a container is inspected again after an event, and how many of the pauses are over by then.
    reviews: BTreeMap<ContainerId, (Instant, usize)>,
}

impl InspectionQueue {
    /// Adds a container that may have changed. If too many are waiting, it is left to the next
    /// comparison.
    pub(super) fn on_changed(&mut self, id: ContainerId) {
        if self.changed.len() < CONTAINERS_MAX {
            self.changed.insert(id);
        }
    }

    /// Adds a container that has had an event, and plans its further inspections.
    pub(super) fn on_event(&mut self, id: ContainerId, now: Instant) {
        self.on_changed(id);
        if self.reviews.len() < CONTAINERS_MAX {
            self.reviews.insert(id, (now + REVIEW_PAUSES[0], 1));
        }
    }

    pub(super) fn next_review(&self) -> Option<Instant> {
        self.reviews.values().map(|(due, _)| *due).min()
    }

    /// Queues the containers whose further inspection is due.
    pub(super) fn review(&mut self, now: Instant) {
        self.reviews.retain(|id, (due, pauses)| {
            if *due > now {
                return true;
            }
            self.listed.insert(*id);

            let Some(pause) = REVIEW_PAUSES.get(*pauses) else { return false };
            *due = now + *pause;
            *pauses += 1;
            true
        });
    }

    /// Begins a comparison of these containers.
    pub(super) fn on_listed(&mut self, ids: BTreeSet<ContainerId>) {
        self.listed = ids;
    }

    /// Returns a container whose inspection can start now.
    pub(super) fn start(&mut self) -> Option<ContainerId> {
        if self.running.len() >= RUNNING_MAX {
            return None;
        }
        let id = *self.changed.iter().chain(&self.listed).find(|id| !self.running.contains(*id))?;
        for waiting in [&mut self.changed, &mut self.listed, &mut self.failed] {
            waiting.remove(&id);
        }
        self.running.insert(id);
        Some(id)
    }

    pub(super) fn on_ended(&mut self, id: ContainerId, has_failed: bool) {
        self.running.remove(&id);
        if has_failed && self.failed.len() < CONTAINERS_MAX {
            self.failed.insert(id);
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Queues the containers again whose inspection has failed.
    pub(super) fn retry(&mut self) {
        self.listed.append(&mut self.failed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::tests::id;

    fn started(queue: &mut InspectionQueue) -> Vec<ContainerId> {
        std::iter::from_fn(|| queue.start()).collect()
    }

    #[test]
    fn events_come_before_the_comparison_and_few_run_at_a_time() {
        let mut queue = InspectionQueue::default();
        queue.on_listed((1..=9).map(id).collect());
        queue.on_changed(id(9));
        assert_eq!(started(&mut queue), [9, 1, 2, 3, 4, 5, 6, 7].map(id));
        queue.on_ended(id(9), false);
        queue.on_ended(id(1), false);
        assert_eq!(started(&mut queue), [id(8)]);
    }

    #[tokio::test(start_paused = true)]
    async fn container_is_inspected_again_after_an_event() {
        let start = Instant::now();
        let mut queue = InspectionQueue::default();
        queue.on_event(id(1), start);

        let mut seconds = Vec::new();
        while let Some(due) = queue.next_review() {
            assert_eq!(started(&mut queue), [id(1)]);
            queue.on_ended(id(1), false);
            queue.review(due);
            seconds.push((due - start).as_secs());
        }
        assert_eq!(seconds, [1, 3, 10]);
    }

    #[test]
    fn events_during_an_inspection_cause_one_more_after_it() {
        let mut queue = InspectionQueue::default();
        queue.on_changed(id(1));
        assert_eq!(started(&mut queue), [id(1)]);
        queue.on_changed(id(1));
        queue.on_changed(id(1));
        assert_eq!(queue.start(), None);
        queue.on_ended(id(1), false);
        assert_eq!(started(&mut queue), [id(1)]);
        queue.on_ended(id(1), true);
        assert_eq!((queue.start(), queue.has_failed()), (None, true));
        queue.retry();
        assert_eq!((queue.start(), queue.has_failed()), (Some(id(1)), false));
    }
}
