//! Limits for the names, tags and notes of nodes, services and checks. Consul has none.
//!
//! The limits apply where a client or a file registers something. They do not apply to rows that
//! are already stored.

use crate::row::{CheckV1, NodeV1, ServiceV1};

/// Maximum length of a name, an id or an address of a node or service, in bytes.
const NAME_BYTES_MAX: usize = 2 << 10;
/// Maximum length of the name or id of a check, in bytes. Their defaults contain the name or id of
/// the service, so they must be allowed to be longer.
const CHECK_NAME_BYTES_MAX: usize = 2 * NAME_BYTES_MAX;
/// Maximum length of the notes of a check, in bytes.
const NOTES_BYTES_MAX: usize = 64 << 10;
/// Maximum number of tags of a service.
const TAGS_MAX: usize = 4_096;
/// Maximum length of all tags of a service together, in bytes. A single tag can be long, because
/// programs such as Traefik read their settings from tags.
const TAGS_BYTES_MAX: usize = 256 << 10;
/// Maximum number of tagged addresses of a node or service.
const ADDRESSES_MAX: usize = 256;

/// Checks the sizes of a node. Errors do not repeat the oversized text.
pub fn check_node(node: &NodeV1) -> Result<(), String> {
    length("node name", &node.name, NAME_BYTES_MAX)?;
    length("node address", &node.address, NAME_BYTES_MAX)?;
    let tagged = node.tagged_addresses.iter().flatten();
    tagged_addresses(tagged.map(|(tag, address)| (&**tag, &**address)))
}

/// Checks the sizes of a service.
pub fn check_service(service: &ServiceV1) -> Result<(), String> {
    for (what, text) in [
        ("service name", &service.name),
        ("service ID", &service.id),
        ("service kind", &service.kind),
        ("service address", &service.address),
        ("socket path", &service.socket_path),
    ] {
        length(what, text, NAME_BYTES_MAX)?;
    }
    if service.tags.len() > TAGS_MAX {
        return Err(format!("too many tags ({}, limit: {TAGS_MAX})", service.tags.len()));
    }
    let bytes: usize = service.tags.iter().map(|tag| tag.len()).sum();
    if bytes > TAGS_BYTES_MAX {
        return Err(format!("tags are too long together ({bytes} bytes, limit: {TAGS_BYTES_MAX})"));
    }
    let tagged = service.tagged_addresses.iter();
    tagged_addresses(tagged.map(|(tag, tagged)| (&**tag, &*tagged.address)))
}

/// Checks the sizes of a health check.
pub fn check_health_check(check: &CheckV1) -> Result<(), String> {
    length("check name", &check.name, CHECK_NAME_BYTES_MAX)?;
    length("check ID", &check.id, CHECK_NAME_BYTES_MAX)?;
    length("check type", &check.kind, NAME_BYTES_MAX)?;
    length("text of the notes", &check.notes, NOTES_BYTES_MAX)
}

fn tagged_addresses<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Result<(), String> {
    for (earlier, (tag, address)) in pairs.enumerate() {
        if earlier == ADDRESSES_MAX {
            return Err(format!("too many tagged addresses (limit: {ADDRESSES_MAX})"));
        }
        length("tag of an address", tag, NAME_BYTES_MAX)?;
        length("tagged address", address, NAME_BYTES_MAX)?;
    }
    Ok(())
}

fn length(what: &str, text: &str, limit: usize) -> Result<(), String> {
    if text.len() > limit {
        return Err(format!("{what} is too long ({} bytes, limit: {limit})", text.len()));
    }
    Ok(())
}
