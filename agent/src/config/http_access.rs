//! Access rules of the HTTP server.

use std::net::IpAddr;

use listener::{HostRule, SocketFile};
use model::text::network::IpNetwork;
use rt::net::SourceFilter;

/// Limits the use of the HTTP API: blocked paths, clients that may write, and number of
/// connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpAccess {
    /// Paths that start with one of these are refused.
    pub block_endpoints: Vec<String>,
    /// Networks whose clients may write. If the list is empty, all clients may write. Clients of a
    /// Unix socket are limited only by the permissions of the socket file.
    pub allow_write_from: Vec<IpNetwork>,
    /// Networks of the proxies whose header `X-Forwarded-For` counts for grey rules.
    pub trusted_proxies: Vec<IpNetwork>,
    /// The addresses of the clients that need no certificate, at the HTTP API and at the adapters. If
    /// ACLs deny by default, it admits all.
    pub sources: SourceFilter,
    /// The names that plain listeners on loopback accept in the header `Host`.
    pub hosts: HostRule,
    /// Owner and permissions of socket files.
    pub socket: SocketFile,
    /// Maximum number of connections, of all clients together.
    pub connections_max: usize,
}

impl Default for HttpAccess {
    fn default() -> Self {
        Self {
            block_endpoints: Vec::new(),
            allow_write_from: Vec::new(),
            trusted_proxies: Vec::new(),
            sources: SourceFilter::default(),
            hosts: HostRule::default(),
            socket: SocketFile::default(),
            connections_max: usize::MAX,
        }
    }
}

impl HttpAccess {
    pub(crate) fn blocks(&self, path: &[u8]) -> bool {
        self.block_endpoints.iter().any(|prefix| path.starts_with(prefix.as_bytes()))
    }

    /// Whether a client with this address may write. `None` if the client uses a Unix socket.
    pub(crate) fn may_write(&self, client: Option<IpAddr>) -> bool {
        client.is_none_or(|client| IpNetwork::allow(&self.allow_write_from, client))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_need_an_address_on_the_list_if_there_is_one() {
        let mut access = HttpAccess::default();
        let client = |text: &str| Some(text.parse::<IpAddr>().expect(text));
        assert!(access.may_write(client("192.0.2.1")));
        access.allow_write_from = vec!["127.0.0.0/8".parse().expect("a network")];
        assert!(access.may_write(client("127.0.0.1")) && access.may_write(None));
        assert!(!access.may_write(client("192.0.2.1")));
        access.block_endpoints = vec!["/v1/agent/".to_owned()];
        assert!(access.blocks(b"/v1/agent/self") && !access.blocks(b"/v1/kv/agent"));
    }
}
