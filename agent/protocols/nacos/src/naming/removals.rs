//! Decides which removals subscribers learn of only after a moment (no I/O).
//!
//! Dubbo applies a rule by deregistering all providers and registering them again. It relies on
//! Nacos, which merges all changes of 500 ms. Here, only removals wait, and only those that would
//! leave less than half of the instances that took calls a moment ago.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use model::Name;
use model::instance::{CatalogInstance, InstanceReply};
use tokio::time::Instant;

use super::hosts::ServiceQuery;

/// Longest time for which a removed instance is still listed next to others.
const HOLD: Duration = Duration::from_millis(500);
/// The same while no other instance takes calls. These would fail without it too, and a provider on a
/// busy machine can need more than [`HOLD`] to register again.
const LAST_HOLD: Duration = Duration::from_secs(2);

/// The removed instances of one query that are still listed.
#[derive(Default)]
pub(super) struct HeldRemovals {
    /// Each with the end of its time, the earliest first.
    held: Vec<(CatalogInstance, Instant)>,
    /// The number of instances that took calls before the recent removals, and until when it counts.
    peak: Option<(usize, Instant)>,
}

impl HeldRemovals {
    /// Records a change. With `is_routed`, a route may depend on a single instance, so the last one
    /// with its tags and metadata is held too.
    pub(super) fn on_change(
        &mut self,
        now: Instant,
        [old, new]: [&InstanceReply; 2],
        query: &ServiceQuery,
        is_routed: bool,
    ) {
        let selected = new.instances.iter().filter(|it| query.selects(it));
        let present: BTreeSet<_> = selected.map(place).collect();
        let (mut gone, left) = (callable(old, query), callable(new, query));
        let before = gone.len();
        gone.retain(|instance| !present.contains(&place(instance)));
        self.peak.take_if(|(_, end)| *end <= now && self.held.is_empty());
        if !gone.is_empty() {
            self.peak.get_or_insert((before, now + HOLD));
        }
        let peak = self.peak.map_or(0, |(count, _)| count);
        if left.len() >= peak {
            *self = Self::default();
            return;
        }
        self.held.retain(|(instance, _)| !present.contains(&place(instance)));
        if left.len() * 2 >= peak {
            gone.retain(|one| is_routed && !left.iter().any(|other| is_routed_alike(one, other)));
        }
        let latest = now + if left.is_empty() { LAST_HOLD } else { HOLD };
        self.held.iter_mut().for_each(|(_, end)| *end = latest.min(*end));
        self.held.extend(gone.into_iter().map(|instance| (instance.clone(), latest)));
    }

    /// Returns the current instances together with those that are still held.
    pub(super) fn listed<'a>(
        &mut self,
        now: Instant,
        current: &'a InstanceReply,
    ) -> Cow<'a, InstanceReply> {
        self.held.retain(|(_, end)| now < *end);
        let mut listed = Cow::Borrowed(current);
        for (instance, _) in &self.held {
            listed.to_mut().instances.push(instance.clone());
        }
        listed
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.held.first().map(|(_, end)| *end)
    }
}

fn place(instance: &CatalogInstance) -> (&Name, u16) {
    (instance.address(), instance.port())
}

fn callable<'a>(reply: &'a InstanceReply, query: &ServiceQuery) -> Vec<&'a CatalogInstance> {
    let selected = reply.instances.iter().filter(|it| query.selects(it));
    selected.filter(|it| it.is_healthy() && !it.is_taken_out() && it.weight() > 0.0).collect()
}

fn is_routed_alike(one: &CatalogInstance, other: &CatalogInstance) -> bool {
    let (one, other) = (&one.rows.service, &other.rows.service);
    one.tags == other.tags && one.meta == other.meta
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fields::RequestFields;
    use crate::naming::hosts::tests::instance;

    #[tokio::test]
    async fn only_removals_that_leave_too_few_instances_wait() {
        let query = ServiceQuery::parse(RequestFields::Json(&json!({"serviceName": "web"}).into()))
            .expect("valid");
        // The states of the catalog, 200 ms apart, and the ports that are listed for each.
        for (states, is_routed, wanted) in [
            ("1+,,1+", false, "1,1,1"),
            ("1+,,,,,,,,,,,", false, "1,1,1,1,1,1,1,1,1,1,1,"),
            ("1+ 2+,,3+,3+,3+,3+", false, "12,12,312,312,312,3"),
            ("1+,,2+", false, "1,1,2"),
            ("1+,1-,", false, "1,1,"),
            ("1+ 2-,2-", false, "12,21"),
            ("1+ 2+,2+,,1+,1+ 2+", false, "12,2,2,12,12"),
            ("1+ 2+ 3+ 4+,3+ 4+,4+,4+ 5+", false, "1234,34,43,453"),
            ("1+a 2+b 3+b,2+b 3+b", false, "123,23"),
            ("1+a 2+b 3+b,2+b 3+b", true, "123,231"),
            ("1+a 2+b 3+b,1+a 2+b", true, "123,12"),
        ] {
            let (mut removals, mut now) = (HeldRemovals::default(), Instant::now());
            let (mut old, mut found) = (InstanceReply::default(), Vec::<String>::new());
            for state in states.split(',') {
                let instances = state.split_whitespace().map(instance).collect();
                let new = InstanceReply { instances, ..InstanceReply::default() };
                removals.on_change(now, [&old, &new], &query, is_routed);
                found.push(
                    removals
                        .listed(now, &new)
                        .instances
                        .iter()
                        .map(|it| it.port().to_string())
                        .collect(),
                );
                (old, now) = (new, now + Duration::from_millis(200));
            }
            assert_eq!(found.join(","), wanted, "{states}");
        }
    }
}
