//! The TLS settings of the clients in these tests.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use support::certificates::Issued;

/// Returns the settings of a client that trusts only `authority`, and shows a certificate if it has one.
pub(crate) fn config(authority: &Path, own: Option<&Issued>) -> ClientConfig {
    let certificate = |file: &Path| CertificateDer::from_pem_file(file).expect("a certificate");
    let mut roots = RootCertStore::empty();
    roots.add(certificate(authority)).expect("an authority");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots);

    let Some(own) = own else { return builder.with_no_client_auth() };
    let key = PrivateKeyDer::from_pem_file(&own.key).expect("a key");
    builder.with_client_auth_cert(vec![certificate(&own.certificate)], key).expect("they fit")
}
