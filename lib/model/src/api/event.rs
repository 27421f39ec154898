//! Encodes user events (Consul API docs, /v1/event).

use super::json::Json;
use crate::gossip::event::UserEvent;

/// Value of the field `Version` in every event.
const VERSION: u8 = 1;

/// Writes an event. `ltime` is its Lamport time, which is 0 in the response to the request that
/// fired the event.
pub fn event(json: &mut Json, event: &UserEvent, ltime: u64) {
    json.object(|fields| {
        fields.name("ID").plain(event.id);
        fields.text("Name", &event.name);
        fields.name("Payload").base64_or_null(&event.payload);
        fields.text("NodeFilter", &event.node_filter);
        fields.text("ServiceFilter", &event.service_filter);
        fields.text("TagFilter", &event.tag_filter);
        fields.number("Version", VERSION);
        fields.number("LTime", ltime);
    });
}
