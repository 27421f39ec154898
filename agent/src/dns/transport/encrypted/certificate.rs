//! The certificate that the agent presents to clients of DNS over TLS and HTTPS.

use std::sync::Arc;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::sync::watch;

use crate::config::DnsSettings;

/// Provides the current certificate for each TLS handshake, so that a new certificate takes effect
/// after a reload.
#[derive(Debug)]
pub(super) struct CurrentCertificate(pub(super) watch::Receiver<Arc<DnsSettings>>);

impl ResolvesServerCert for CurrentCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.borrow().certificate.as_ref()?.certificate().cloned()
    }
}
