//! Connections of checks to servers, with or without TLS.

use std::sync::Arc;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::dial::{self, Dialer};
use crate::config::CheckTls;
use crate::definition::ProbeTls;

/// A TCP connection, with or without TLS.
pub(super) trait ProbeStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> ProbeStream for T {}

pub(super) type ProbeConnection = Box<dyn ProbeStream>;

/// How to verify the server's certificate.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TlsVerification<'a> {
    pub(super) skip_verify: bool,
    /// Name for SNI and verification. If it is empty, the host of the address is used.
    pub(super) server_name: &'a str,
}

impl<'a> From<&'a ProbeTls> for TlsVerification<'a> {
    fn from(tls: &'a ProbeTls) -> Self {
        Self { skip_verify: tls.skip_verify, server_name: &tls.server_name }
    }
}

impl TlsVerification<'_> {
    /// Does a TLS handshake with a server that was reached as `host`. `protocol` is offered to the
    /// server (ALPN, RFC 7301).
    pub(super) async fn secure(
        &self,
        shared: &CheckTls,
        host: &str,
        protocol: Option<&[u8]>,
        connection: ProbeConnection,
    ) -> Result<ProbeConnection, String> {
        let (name, trust) = match self.server_name {
            "" => (host, shared.trust_with_agent_name.as_ref().unwrap_or(&shared.trust)),
            name => (name, &shared.trust),
        };
        let name = ServerName::try_from(name.to_owned()).map_err(|error| error.to_string())?;
        let mut settings = trust.settings(self.skip_verify).await?;
        let protocols: Vec<Vec<u8>> = protocol.into_iter().map(<[u8]>::to_vec).collect();
        if settings.alpn_protocols != protocols {
            Arc::make_mut(&mut settings).alpn_protocols = protocols;
        }
        let connected = TlsConnector::from(settings).connect(name, connection).await;
        let connected = connected.map_err(|error| {
            let cause = tls::explain_server(&error).unwrap_or_else(|| error.to_string());
            format!("TLS with the server failed: {cause}")
        });
        Ok(Box::new(connected?))
    }
}

/// Connects to `host:port`, with TLS if `tls` is given.
pub(super) async fn open(
    dialer: &Dialer,
    shared: &CheckTls,
    address: &str,
    tls: Option<TlsVerification<'_>>,
    protocol: Option<&[u8]>,
) -> Result<ProbeConnection, String> {
    let (host, port) = dial::split(address)?;
    let connection = Box::new(dialer.connect(host, port).await?);
    match tls {
        None => Ok(connection),
        Some(tls) => tls.secure(shared, host, protocol, connection).await,
    }
}
