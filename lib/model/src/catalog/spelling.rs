//! The spelling in which clients get an address.
//!
//! Rows have an address as it was registered, because the keys of instances are derived from it. The
//! protocol that has registered it gets that text back. All others get an IP address in its plain
//! spelling: they would add a second pair of brackets, or take it for a host name.

use std::borrow::Cow;

use crate::instance::CatalogInstance;
use crate::instance::names::is_node_of;
use crate::row::{ClientKindV1, NodeV1, ServiceV1};
use crate::text::network::plain_host;

impl NodeV1 {
    /// Returns the address for clients of Consul's API.
    pub fn consul_address(&self) -> Cow<'_, str> {
        for_consul(&self.name, &self.address)
    }
}

impl ServiceV1 {
    /// Returns the address for clients of Consul's API.
    pub fn consul_address(&self) -> Cow<'_, str> {
        for_consul(&self.node, &self.address)
    }
}

impl CatalogInstance {
    /// Returns the [address](Self::address) for clients of this protocol.
    pub fn address_for(&self, kind: ClientKindV1) -> Cow<'_, str> {
        let address = self.address();
        if self.details_of(kind).is_some() { Cow::Borrowed(address) } else { plain_host(address) }
    }
}

/// The instances of other protocols are on nodes that are named after their addresses.
fn for_consul<'a>(node: &str, address: &'a str) -> Cow<'a, str> {
    match plain_host(address) {
        Cow::Owned(plain) if is_node_of(node, address) => Cow::Owned(plain),
        _ => Cow::Borrowed(address),
    }
}
