//! Decides when to call a watch's handler, and when to send the next request.

use std::time::Duration;

use serde_json::Value;

use super::WatchSpec;

/// Pause after the first failure. The pause grows with the square of the number of consecutive
/// failures.
const BACK_OFF: Duration = Duration::from_secs(5);
/// Longest pause after failures.
const BACK_OFF_MAX: Duration = Duration::from_secs(180);

/// Minimum time between two requests if nothing has changed. Usually the agent holds a request for
/// minutes. But an agent that is stopping, or a proxy that does not know `wait`, responds
/// immediately.
const UNCHANGED_MIN: Duration = Duration::from_secs(1);

/// State of a watch.
#[derive(Debug, Default)]
pub struct WatchState {
    index: Option<u64>,
    seen: Value,
    /// For a watch of events, the events that the handler has already received. The handler gets
    /// each event only once.
    seen_events: Option<SeenEvents>,
    /// Whether this is a watch of releases. Its handler gets each release once, from its start on.
    is_of_releases: bool,
    /// Whether the data has a `ContentHash`, and the responses no index.
    uses_hash: bool,
    /// The index up to which that handler has got all releases.
    released_until: Option<u64>,
    /// Whether the last response brought no change: it had the same index as its request.
    unchanged: bool,
    failures: u32,
}

impl WatchState {
    /// Creates the state of a watch that has received no data yet.
    pub fn new(spec: &WatchSpec) -> Self {
        let seen_events = spec.is_of_events().then(SeenEvents::default);
        Self {
            seen_events,
            is_of_releases: spec.is_of_releases(),
            uses_hash: spec.uses_hash(),
            ..Self::default()
        }
    }

    /// Returns the index for the next blocking query. `None` means that the next request returns
    /// immediately.
    pub fn index(&self) -> Option<u64> {
        self.index.filter(|_| !self.uses_hash)
    }

    /// Returns the parameter with which the next request continues a list of releases.
    pub fn continuation(&self) -> Option<(&'static str, String)> {
        if self.uses_hash {
            return self.seen["ContentHash"].as_str().map(|hash| ("hash", hash.to_owned()));
        }
        self.released_until.map(|index| ("after", index.to_string()))
    }

    /// Handles a response. Returns the data to call the handler with, if there is anything new.
    ///
    /// The next request uses the response's index even if this index is lower than before. The
    /// index can fall after a restore, or when deleted entries are cleaned up.
    ///
    /// The first response, and the first one after a failure, count as changes even if the data is
    /// the same as before. Watches of user events are an exception after a failure: their handler
    /// gets only events that it has not received yet.
    pub fn on_answer(&mut self, index: u64, data: Value) -> Option<Value> {
        self.failures = 0;
        let before = self.index.replace(index);
        self.unchanged = before == Some(index) && (!self.uses_hash || self.seen == data);
        if self.unchanged {
            return None;
        }
        if self.is_of_releases {
            return self.on_releases(index, data);
        }
        if let Some(seen_events) = &mut self.seen_events {
            return seen_events.newer(data);
        }
        if before.is_some() && self.seen == data {
            return None;
        }
        self.seen = data.clone();
        Some(data)
    }

    fn on_releases(&mut self, index: u64, data: Value) -> Option<Value> {
        let newest = data.as_array().and_then(|releases| releases.last()?["Index"].as_u64());
        let newest = newest.filter(|_| self.released_until.is_some());
        self.released_until = newest.or(Some(index));
        // The response may have been cut off, so the next request must not wait.
        self.index.take_if(|_| newest.is_some()).map(|_| data)
    }

    /// Returns the pause before the next request. `took` is how long the last request took.
    pub fn pause(&self, took: Duration) -> Duration {
        if self.unchanged { UNCHANGED_MIN.saturating_sub(took) } else { Duration::ZERO }
    }

    /// Handles a failure. Returns the pause before the next request.
    pub fn on_failure(&mut self) -> Duration {
        self.index = None;
        self.failures = self.failures.saturating_add(1);
        BACK_OFF.saturating_mul(self.failures.saturating_mul(self.failures)).min(BACK_OFF_MAX)
    }
}

/// The events that the handler has already received.
#[derive(Debug, Default)]
struct SeenEvents {
    begun: bool,
    /// Id of the newest event that the handler has received.
    last: Value,
}

impl SeenEvents {
    /// Returns the events that the handler has not received yet. `data` lists events by age, the
    /// oldest first.
    fn newer(&mut self, data: Value) -> Option<Value> {
        let Value::Array(mut events) = data else { return None };
        if let Some(at) = events.iter().position(|event| event["ID"] == self.last) {
            events.drain(..=at);
        }
        if let Some(event) = events.last() {
            self.last = event["ID"].clone();
        }
        let first = !std::mem::replace(&mut self.begun, true);
        (first || !events.is_empty()).then_some(Value::Array(events))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_of_the_agent_is_followed_by_its_hash() {
        let mut plan = WatchState { uses_hash: true, ..WatchState::default() };
        assert_eq!(plan.on_answer(0, json!(null)), Some(json!(null)), "not registered yet");
        assert_eq!(plan.on_answer(0, json!(null)), None);
        assert_eq!(plan.pause(Duration::ZERO), UNCHANGED_MIN);

        for hash in ["a1", "b2"] {
            let service = json!({"ContentHash": hash});
            assert_eq!(plan.on_answer(0, service.clone()), Some(service.clone()));
            assert_eq!(plan.on_answer(0, service), None);
            assert_eq!((plan.index(), plan.continuation()), (None, Some(("hash", hash.into()))));
        }
    }

    #[test]
    fn only_changed_data_is_reported() {
        let mut plan = WatchState::default();
        assert_eq!(plan.index(), None);
        let mut counts = |index, data: Value| {
            let given = plan.on_answer(index, data.clone());
            assert!(given.is_none() || given == Some(data));
            given.is_some()
        };
        assert!(counts(5, json!(null)), "the first one, even if there is nothing");
        assert!(!counts(5, json!(null)), "the wait ended without a change");
        assert!(!counts(9, json!(null)), "another index, the same data");
        assert!(counts(12, json!({"a": 1})));
        assert!(counts(3, json!({"a": 2})), "an index that went back");
        assert_eq!(plan.index(), Some(3));
    }

    #[test]
    fn agent_that_does_not_wait_is_not_asked_in_a_loop() {
        let mut plan = WatchState::default();
        let (short, long) = (Duration::from_millis(1), Duration::from_secs(300));
        plan.on_answer(5, json!(1));
        assert_eq!(plan.pause(short), Duration::ZERO, "the first answer comes at once");
        plan.on_answer(5, json!(1));
        assert_eq!(plan.pause(short), Duration::from_millis(999));
        assert_eq!(plan.pause(long), Duration::ZERO, "it has waited");
        plan.on_answer(6, json!(1));
        assert_eq!(plan.pause(short), Duration::ZERO, "the next change may come at once");
    }

    #[test]
    fn failures_space_out_and_start_over() {
        let mut plan = WatchState::default();
        assert!(plan.on_answer(5, json!(1)).is_some());
        let pauses: Vec<u64> = (0..7).map(|_| plan.on_failure().as_secs()).collect();
        assert_eq!(pauses, [5, 20, 45, 80, 125, 180, 180]);
        assert_eq!(plan.index(), None);
        assert!(plan.on_answer(5, json!(1)).is_some(), "the first one after a failure");
        assert_eq!(plan.on_failure().as_secs(), 5);
    }

    #[test]
    fn each_release_after_the_start_is_handed_over_once() {
        let mut plan = WatchState { is_of_releases: true, ..WatchState::default() };
        let after = |plan: &WatchState| (plan.continuation().map(|(_, index)| index), plan.index());
        assert_eq!(plan.on_answer(5, json!([{"Index": 4}])), None, "it is older than the watch");
        assert_eq!(after(&plan), (Some("5".into()), Some(5)));
        assert!(plan.on_answer(9, json!([{"Index": 6}, {"Index": 7}])).is_some());
        assert_eq!(after(&plan), (Some("7".into()), None));
        plan.on_failure();
        assert_eq!(after(&plan), (Some("7".into()), None));
        assert_eq!(plan.on_answer(9, json!([])), None);
        assert_eq!(after(&plan), (Some("9".into()), Some(9)));
    }

    #[test]
    fn each_event_is_handed_over_once() {
        let list = |ids: &[u8]| -> Value { ids.iter().map(|id| json!({"ID": id})).collect() };
        let mut plan =
            WatchState { seen_events: Some(SeenEvents::default()), ..WatchState::default() };
        for (index, heard, given) in [
            (1, &[][..], Some(&[][..])),
            (1, &[], None),
            (7, &[7], Some(&[7])),
            (9, &[7, 8, 9], Some(&[8, 9])),
            (9, &[7, 8, 9], None),
            // The last event that the handler received is no longer in the list, so all events in
            // the list are newer.
            (5, &[4, 5], Some(&[4, 5])),
        ] {
            assert_eq!(plan.on_answer(index, list(heard)), given.map(list), "{heard:?}");
        }
        plan.on_failure();
        assert_eq!(plan.on_answer(5, list(&[4, 5])), None, "not again after a failure");
        plan.on_failure();
        assert_eq!(plan.on_answer(1, list(&[])), None, "the agent was restarted");
        assert_eq!(plan.on_answer(6, list(&[6])), Some(list(&[6])));
    }
}
