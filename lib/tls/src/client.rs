//! Verifies the certificates of servers. The system's certificates are trusted, unless others are
//! configured.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::sync::OnceCell;

use crate::{Credentials, PeerVerifier, ServerNames, TrustedCertificates};

/// TLS settings of the HTTP clients in checks, in the handlers of watches, and in the command line.
/// They are created when they are first needed, because plain HTTP needs no certificates.
#[derive(Debug, Default)]
pub struct ClientTls {
    /// The certificate to show to servers, and the authorities to trust. If this contains no
    /// authorities, those of the system are trusted.
    credentials: Option<Credentials>,
    /// Authorities that are trusted instead of those of `credentials`.
    authorities: Option<Arc<TrustedCertificates>>,
    /// Names that certificates must have. `None` for the name in the URL.
    names: Option<ServerNames>,
    verifying: OnceCell<Arc<ClientConfig>>,
    trusting: OnceLock<Arc<ClientConfig>>,
}

impl ClientTls {
    /// Creates settings with the authorities and the certificate of `credentials`. If there are no
    /// authorities, those of the system are trusted. `server_name` is the name that certificates
    /// must have, if it is not the one in the URL.
    pub fn new(credentials: Credentials, server_name: Option<ServerName<'static>>) -> Self {
        let names = server_name.map(ServerNames::Fixed);
        Self { credentials: Some(credentials), names, ..Self::default() }
    }

    /// Like [`Self::new`], but accepts a certificate for the name in the URL or for `other`. Returns `None`
    /// if no certificate can have that name.
    pub fn with_other_name(credentials: Credentials, other: &str) -> Option<Self> {
        let names = ServerNames::RequestedOr(ServerName::try_from(other.to_owned()).ok()?);
        Some(Self { credentials: Some(credentials), names: Some(names), ..Self::default() })
    }

    /// Trusts only the authorities in this text in PEM format.
    pub fn with_authorities(self, pem: &str) -> Result<Self, String> {
        let found = CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok);
        let trusted = TrustedCertificates::of_readable(found.collect());
        if trusted.is_empty() {
            return Err("it contains no certificate in PEM format".to_owned());
        }
        Ok(Self { authorities: Some(Arc::new(trusted)), ..self })
    }

    /// Returns the TLS settings for a connection.
    pub async fn settings(&self, skip_verify: bool) -> Result<Arc<ClientConfig>, String> {
        if skip_verify {
            return Ok(self.unverified());
        }
        // An error is not stored, so the next check tries again.
        self.verifying.get_or_try_init(|| self.load()).await.cloned()
    }

    /// Returns TLS settings that accept every certificate.
    pub fn unverified(&self) -> Arc<ClientConfig> {
        let settings = || {
            settings(Arc::new(AcceptAllVerifier(Arc::new(crate::provider()))), self.certificate())
        };
        Arc::clone(self.trusting.get_or_init(settings))
    }

    fn certificate(&self) -> Option<Arc<dyn ResolvesClientCert>> {
        self.credentials.as_ref()?.client_certificate()
    }

    async fn load(&self) -> Result<Arc<ClientConfig>, String> {
        let configured = self.credentials.as_ref().map(Credentials::authorities);
        let configured = self.authorities.as_ref().or(configured);
        let trusted = match configured.filter(|authorities| !authorities.is_empty()) {
            Some(authorities) => Arc::clone(authorities),
            None => trusted_by_system(system_certificates().await?)?,
        };
        let names = self.names.clone().unwrap_or(ServerNames::Requested);
        let verifier = PeerVerifier::new(trusted).with_names(names);
        Ok(settings(Arc::new(verifier), self.certificate()))
    }
}

/// Loads the system's certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
async fn system_certificates() -> Result<Vec<CertificateDer<'static>>, String> {
    let found = rt::on_thread("certificates", rustls_native_certs::load_native_certs).await;
    let found = found.map_err(|error| error.to_string())?;
    for error in &found.errors {
        tracing::warn!(target: "agent::checks", %error,
            "cannot load a CA certificate of this machine; HTTPS checks and watch handlers do not \
             trust it");
    }
    Ok(found.certs)
}

/// Trusts the system's certificates. Fails if none of them can be used.
pub fn trusted_by_system(
    certificates: Vec<CertificateDer<'static>>,
) -> Result<Arc<TrustedCertificates>, String> {
    let trusted = TrustedCertificates::of_readable(certificates);
    if trusted.is_empty() {
        return Err("tls: failed to verify certificate: this machine has no CA certificates; \
                    install them, or set tls_skip_verify"
            .to_owned());
    }
    Ok(Arc::new(trusted))
}

fn settings(
    verifier: Arc<dyn ServerCertVerifier>,
    certificate: Option<Arc<dyn ResolvesClientCert>>,
) -> Arc<ClientConfig> {
    let provider = Arc::new(crate::provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut settings = match certificate {
        None => builder.with_no_client_auth(),
        Some(own) => builder.with_client_cert_resolver(own),
    };
    settings.alpn_protocols = vec![b"http/1.1".to_vec()];
    // Do not resume TLS sessions: a resumed session would hide that the certificate has expired.
    settings.resumption = Resumption::disabled();
    Arc::new(settings)
}

/// Accepts every certificate, for `tls_skip_verify`.
#[derive(Debug)]
struct AcceptAllVerifier(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAllVerifier {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
