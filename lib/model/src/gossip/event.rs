//! Events that gossip delivers to every agent of a datacenter: user events (`consul event`), and
//! messages of the leader to the agents.

use std::sync::Arc;

use bytes::Bytes;
use regex::Regex;
use serde::{Deserialize, Serialize};

use crate::id::{EventId, Name};
use crate::row::ServiceV1;
use crate::text::regexp;

/// Maximum size of an event in a datagram, including the event's header, in bytes. The same limit
/// as in Consul.
pub const EVENT_BYTES_MAX: usize = 512;
/// Maximum total size of name, payload and filters, in bytes. Consul's encoding has more overhead
/// and leaves less space, so Muster accepts every event that Consul accepts.
pub const CONTENT_BYTES_MAX: usize = 448;
/// Maximum memory for one compiled filter, in bytes.
pub const REGEX_BYTES_MAX: usize = 1 << 20;
/// Name prefix of the events that Consul's remote execution (`consul exec`) uses. They are not
/// shown to users.
const INTERNAL_PREFIX: &str = "_rexec";

/// An event for every agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GossipEvent {
    /// A user event. Only agents whose node matches its filters handle it.
    User(UserEvent),
    /// A server has become leader. Contains the name of the server's node.
    NewLeader(Name),
    /// The agent of the node with this name must compare its services with the catalog now. A client
    /// has deregistered one of them there, or has requested a change of maintenance mode.
    CompareServices(Name),
    /// The same for several nodes. Their names, and two bytes for each, take at most
    /// [`CONTENT_BYTES_MAX`].
    CompareServicesOfNodes(Vec<Name>),
}

/// A user event.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct UserEvent {
    /// Id of the event, created by the agent that received it from the client.
    pub id: EventId,
    /// Name of the event, by which handlers select the events they want.
    pub name: Name,
    /// Data for the handlers; may be empty.
    pub payload: Bytes,
    /// Regular expression that the node's name must match. If it is empty, all nodes match.
    pub node_filter: Name,
    /// Regular expression that the id or name of a service on the node must match. If it is empty,
    /// nodes match regardless of their services.
    pub service_filter: Name,
    /// Regular expression that a tag of the matching service must match. If it is empty, tags are
    /// ignored.
    pub tag_filter: Name,
}

/// Reasons why an event is invalid. The error texts are Consul's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EventError {
    /// The event has no name.
    #[error("Missing name")]
    MissingName,
    /// There is a tag filter but no service filter.
    #[error("Cannot provide tag filter without service filter")]
    TagWithoutService,
    /// A filter is not a valid regular expression.
    #[error("Invalid {what} filter: error parsing regexp: {why}")]
    Filter {
        /// Which filter is invalid: `node`, `service` or `tag`.
        what: &'static str,
        /// Description of the error in one line.
        why: String,
    },
    /// The event is too large for a datagram.
    #[error("user event exceeds configured limit of {EVENT_BYTES_MAX} bytes before encoding")]
    TooLarge,
}

impl UserEvent {
    /// Checks whether the event is valid and small enough.
    pub fn check(&self) -> Result<(), EventError> {
        if self.name.is_empty() {
            return Err(EventError::MissingName);
        }
        self.filters()?;
        let filters = self.node_filter.len() + self.service_filter.len() + self.tag_filter.len();
        if self.name.len() + self.payload.len() + filters > CONTENT_BYTES_MAX {
            return Err(EventError::TooLarge);
        }
        Ok(())
    }

    /// Whether the event is internal and hidden from users.
    pub fn is_internal(&self) -> bool {
        self.name.starts_with(INTERNAL_PREFIX)
    }

    /// Index for blocking queries: the two halves of the id combined with XOR, as Consul's Go
    /// client computes it.
    pub fn index(&self) -> u64 {
        let id = u128::from_be_bytes(self.id.0);
        (id >> 64) as u64 ^ id as u64
    }

    /// Whether the event's filters match this node and its services. Consul's service filter
    /// matches only service ids; Muster's also matches service names.
    pub fn is_for(&self, node: &str, services: &[Arc<ServiceV1>]) -> bool {
        let Ok(filters) = self.filters() else {
            return false;
        };
        let fits = |filter: &Option<Regex>, text: &str| {
            filter.as_ref().is_none_or(|filter| filter.is_match(text))
        };
        let service = |row: &Arc<ServiceV1>| {
            (fits(&filters.service, &row.id) || fits(&filters.service, &row.name))
                && (filters.tag.is_none() || row.tags.iter().any(|tag| fits(&filters.tag, tag)))
        };
        fits(&filters.node, node) && (filters.service.is_none() || services.iter().any(service))
    }

    fn filters(&self) -> Result<Filters, EventError> {
        if !self.tag_filter.is_empty() && self.service_filter.is_empty() {
            return Err(EventError::TagWithoutService);
        }
        Ok(Filters {
            node: compile("node", &self.node_filter)?,
            service: compile("service", &self.service_filter)?,
            tag: compile("tag", &self.tag_filter)?,
        })
    }
}

struct Filters {
    node: Option<Regex>,
    service: Option<Regex>,
    tag: Option<Regex>,
}

fn compile(what: &'static str, text: &str) -> Result<Option<Regex>, EventError> {
    if text.is_empty() {
        return Ok(None);
    }
    let compiled = regexp::compile(text, REGEX_BYTES_MAX);
    compiled.map(Some).map_err(|why| EventError::Filter { what, why })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::row::WeightsV1;

    fn event(node: &str, service: &str, tag: &str) -> UserEvent {
        UserEvent {
            id: EventId([7; 16]),
            name: "deploy".into(),
            payload: Bytes::from_static(b"v2"),
            node_filter: node.into(),
            service_filter: service.into(),
            tag_filter: tag.into(),
        }
    }

    fn service(id: &str, name: &str, tags: &[&str]) -> Arc<ServiceV1> {
        Arc::new(ServiceV1 {
            node: "n1".into(),
            id: id.into(),
            name: name.into(),
            kind: "".into(),
            tags: tags.iter().map(|tag| (*tag).into()).collect(),
            address: "".into(),
            port: 0,
            socket_path: "".into(),
            tagged_addresses: Default::default(),
            meta: None,
            weights: WeightsV1 { passing: 1, warning: 1 },
            enable_tag_override: false,
            proxy_json: None,
            connect_native: false,
            locality: None,
            ..ServiceV1::default()
        })
    }

    #[test]
    fn filters_name_the_nodes_that_are_meant() {
        let services = [service("web-1", "web", &["v1", "blue"]), service("db", "db", &["v2"])];
        for (node, service, tag, meant) in [
            ("", "", "", true),
            ("^n1$", "", "", true),
            ("n", "", "", true),
            ("^n$", "", "", false),
            ("", "^web$", "", true),
            ("", "^web-1$", "", true),
            ("", "^web-2$", "", false),
            ("", "web|db", "", true),
            ("", "web", "blue", true),
            ("", "web", "^v2$", false),
            ("", ".", "^v2$", true),
            ("n2", "web", "", false),
        ] {
            let event = event(node, service, tag);
            assert_eq!(event.is_for("n1", &services), meant, "{node} {service} {tag}");
        }
        assert!(!event("", "web", "").is_for("n1", &[]));
        assert!(!event("(", "", "").is_for("n1", &[]), "an invalid filter matches no node");
    }

    #[test]
    fn mistakes_have_consuls_texts() {
        for (event, said) in [
            (UserEvent { name: "".into(), ..event("", "", "") }, "Missing name"),
            (event("", "", "t"), "Cannot provide tag filter without service filter"),
            (
                event("a(", "", ""),
                "Invalid node filter: error parsing regexp: missing closing ): `a(`",
            ),
            (
                event("", "[", ""),
                "Invalid service filter: error parsing regexp: missing closing ]: `[`",
            ),
            (
                event("", "a", "*"),
                "Invalid tag filter: error parsing regexp: missing argument to repetition \
                 operator: `*`",
            ),
            (
                UserEvent { payload: vec![0; 443].into(), ..event("", "", "") },
                "user event exceeds configured limit of 512 bytes before encoding",
            ),
        ] {
            assert_eq!(event.check().expect_err(said).to_string(), said);
        }
        let largest = UserEvent { payload: vec![0; 442].into(), ..event("", "", "") };
        assert_eq!(largest.check(), Ok(()));
    }

    #[test]
    fn the_index_is_that_of_the_go_client() {
        let id = "b54fe110-7af5-cafc-d1fb-afc8ba432b1c".parse().expect("an id");
        let event = UserEvent { id, ..event("", "", "") };
        assert_eq!(event.index(), 0xb54f_e110_7af5_cafc ^ 0xd1fb_afc8_ba43_2b1c);
    }
}
