//! How clients reach a server.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::programs::program::Kind;

/// The address of a server, and what each request to it needs.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) kind: Kind,
    pub(crate) address: SocketAddr,
    /// Secret of the token; empty if there is none.
    pub(crate) token: String,
    /// Further header lines, each with its line end.
    pub(crate) headers: &'static str,
    /// Settings for HTTPS. `None` for HTTP.
    pub(crate) tls: Option<Arc<ClientConfig>>,
}

impl Target {
    /// Returns a target for plain HTTP without a token.
    pub(crate) fn new(kind: Kind, address: SocketAddr) -> Self {
        Self { kind, address, token: String::new(), headers: "", tls: None }
    }
}
