//! Normalises texts for use as keys. As in Consul, ids and the names of nodes and services are
//! unique without regard to case, so the tables use lower-case names as keys. Addresses are
//! compared as numbers.

use std::net::IpAddr;

use model::Name;
pub(crate) use model::text::case::{fold, fold_str, same};
use model::text::network::ip_address;

/// Parses an IP address in any usual spelling. An IPv4-mapped IPv6 address becomes IPv4.
pub(crate) fn ip(text: &str) -> Option<IpAddr> {
    ip_address(text).map(|address| address.to_canonical())
}

/// Returns the empty name, which sorts before every other.
pub(crate) fn empty() -> Name {
    Name::default()
}
