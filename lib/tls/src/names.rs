//! Checks the names in the certificates of servers.

use rustls::pki_types::{CertificateDer, ServerName};

/// Whether a certificate is valid for the name `name`, such as `server.dc1.consul`. The caller must
/// already have verified the certificate itself.
pub(crate) fn is_for_server(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let Ok(certificate) = webpki::EndEntityCert::try_from(certificate) else { return false };
    ServerName::try_from(name)
        .is_ok_and(|name| certificate.verify_is_valid_for_subject_name(&name).is_ok())
}
