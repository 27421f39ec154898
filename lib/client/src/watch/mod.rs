//! The logic of watches: which request to send, which responses count as changes, and when to send
//! the next request. The command `watch` and the agent's setting `watches` both use it. It does
//! no I/O, and only `follow` waits.

mod definition;
mod follow;
mod plan;
mod spec;

pub use definition::{WatchDefinition, WatchHandler, WatchHttpCall};
pub use follow::{WatchSource, next_change};
pub use plan::WatchState;
pub use spec::{WatchError, WatchParameters, WatchSpec};

use std::time::Duration;

use serde_json::Value;

/// Maximum wait of one blocking query: Consul's default.
pub const WAIT: Duration = Duration::from_secs(300);
/// Time limit of a watch's blocking query. It is above the maximum wait, because servers may wait
/// up to a sixteenth longer than requested, and may need a moment to find a leader.
pub const ANSWER_MAX: Duration = Duration::from_secs(300 + 20 + 20);

/// Encodes data for a handler: on one line, with `<`, `>` and `&` escaped as in Go.
pub fn encode(data: &Value) -> Vec<u8> {
    // Escape `<`, `>` and `&` by a simple replacement: in JSON, these characters occur only inside
    // strings.
    let text = data.to_string();
    text.replace('<', "\\u003c").replace('>', "\\u003e").replace('&', "\\u0026").into_bytes()
}

#[cfg(test)]
mod tests {
    #[test]
    fn data_are_encoded_as_go_does() {
        let data = serde_json::json!({"b": "<&>", "a": null});
        assert_eq!(super::encode(&data), br#"{"b":"\u003c\u0026\u003e","a":null}"#);
    }
}
