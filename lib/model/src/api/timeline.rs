//! The JSON of the timeline.

use super::json::{Json, ObjectWriter};
use crate::text::date::rfc3339;
use crate::timeline::{EventKindV1, HealthV1, Timeline, TimelineEntry, TimelineGap};

/// Encodes a timeline. `now_ms` is the agent's time in Unix milliseconds.
pub fn timeline(timeline: &Timeline, gaps: &[TimelineGap], now_ms: u64) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.name("Events").array(&timeline.entries, |json, it| json.object(|to| entry(to, it)));
        fields.bool("More", timeline.has_more);
        fields.text("KeptSince", &rfc3339(timeline.kept_since_ms));
        fields.name("Gaps").array(gaps, |json, it| json.object(|to| gap(to, it)));
        fields.text("Now", &rfc3339(now_ms));
        count(fields, "HealthyBefore", timeline.healthy_before);
    })
}

fn entry(fields: &mut ObjectWriter<'_>, TimelineEntry { event, healthy, by }: &TimelineEntry) {
    fields.number("Index", event.index.0);
    fields.text("Time", &rfc3339(event.wall_ms));
    fields.text("Kind", event.kind.name());
    fields.text("Text", &event.text());

    let (service, id) = event.instance.as_ref().map_or(("", ""), |(name, id)| (name, id));
    fields.text("Node", event.node.as_deref().unwrap_or_default());
    fields.text("Service", service);
    fields.text("ServiceID", id);
    fields.bool("OfNode", event.is_of_node);
    fields.text("Status", event.after.map_or("", HealthV1::name));
    count(fields, "Healthy", *healthy);

    fields.text_unless_empty("Check", event.check.as_deref().unwrap_or_default());
    fields.text_unless_empty("Detail", event.detail.as_deref().unwrap_or_default());
    fields.text_unless_empty("Cause", event.kind.cause().map_or("", |cause| cause.name()));
    fields.text_unless_empty("By", by.as_deref().unwrap_or_default());
    match &event.kind {
        EventKindV1::Registered(port) => fields.number("Port", *port),
        EventKindV1::Check(status) => fields.text("CheckStatus", status.as_str()),
        EventKindV1::LockLost { key, others, .. } => {
            fields.name("Key").bytes_as_text(key);
            fields.number("OtherKeys", *others);
        }
        _ => {}
    }
}

fn gap(fields: &mut ObjectWriter<'_>, gap: &TimelineGap) {
    fields.text("Service", &gap.service);
    fields.bool("Prefix", gap.is_prefix);
    fields.text("KeptSince", &rfc3339(gap.kept_since_ms));
}

fn count(fields: &mut ObjectWriter<'_>, name: &str, count: Option<u32>) {
    match count {
        Some(count) => fields.number(name, count),
        None => fields.name(name).null(),
    }
}
