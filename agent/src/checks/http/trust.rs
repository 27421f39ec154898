//! Verifies the certificates of servers. The system's certificates are trusted, unless others are
//! configured.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tls::Credentials;
use tokio::sync::OnceCell;

/// TLS settings of the HTTP clients in checks, in the handlers of watches, and in the command line.
/// They are created when they are first needed, because plain HTTP needs no certificates.
#[derive(Debug, Default)]
pub struct Trust {
    /// The certificate to show to servers, and the authorities to trust. If this contains no
    /// authorities, those of the system are trusted.
    credentials: Option<Credentials>,
    /// Name that certificates must have. `None` for the name in the URL.
    server_name: Option<ServerName<'static>>,
    verifying: OnceCell<Arc<ClientConfig>>,
    trusting: OnceLock<Arc<ClientConfig>>,
}

impl Trust {
    /// Creates settings with the authorities and the certificate of `credentials`. If there are no
    /// authorities, those of the system are trusted. `server_name` is the name that certificates
    /// must have, if it is not the one in the URL.
    pub fn new(credentials: Credentials, server_name: Option<ServerName<'static>>) -> Self {
        Self { credentials: Some(credentials), server_name, ..Self::default() }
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
            settings(Arc::new(Anyone(Arc::new(aws_lc_rs::default_provider()))), self.certificate())
        };
        Arc::clone(self.trusting.get_or_init(settings))
    }

    fn certificate(&self) -> Option<&Arc<CertifiedKey>> {
        self.credentials.as_ref()?.certificate()
    }

    async fn load(&self) -> Result<Arc<ClientConfig>, String> {
        let configured = self.credentials.as_ref().map(Credentials::authorities);
        let mut verifier = match configured.filter(|authorities| !authorities.is_empty()) {
            Some(authorities) => TrustedCertificates::of(Arc::clone(authorities))?,
            None => TrustedCertificates::new(system_certificates().await?)?,
        };
        verifier.name.clone_from(&self.server_name);
        Ok(settings(Arc::new(verifier), self.certificate()))
    }
}

/// Loads the system's certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
async fn system_certificates() -> Result<Vec<CertificateDer<'static>>, String> {
    let found = rt::on_thread("certificates", rustls_native_certs::load_native_certs).await;
    let found = found.map_err(|error| error.to_string())?;
    for error in &found.errors {
        tracing::warn!(%error,
            "cannot load a CA certificate of this machine; HTTPS checks and watch handlers do not \
             trust it");
    }
    Ok(found.certs)
}

fn settings(
    verifier: Arc<dyn ServerCertVerifier>,
    certificate: Option<&Arc<CertifiedKey>>,
) -> Arc<ClientConfig> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider supports TLS 1.2 and 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut settings = match certificate {
        None => builder.with_no_client_auth(),
        Some(own) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(own))))
        }
    };
    settings.alpn_protocols = vec![b"http/1.1".to_vec()];
    // Do not resume TLS sessions: a resumed session would hide that the certificate has expired.
    settings.resumption = Resumption::disabled();
    Arc::new(settings)
}

/// Accepts a server's certificate if its chain ends at a trusted certificate, or if it is itself a
/// trusted certificate.
#[derive(Debug)]
pub(super) struct TrustedCertificates {
    chains: Arc<WebPkiServerVerifier>,
    trusted: Arc<RootCertStore>,
    /// Name that certificates must have. `None` for the name that the connection requests.
    name: Option<ServerName<'static>>,
}

impl TrustedCertificates {
    /// Trusts these certificates. Ignores those that cannot be parsed.
    pub(super) fn new(trusted: Vec<CertificateDer<'static>>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted);
        if roots.is_empty() {
            return Err("tls: failed to verify certificate: this machine has no CA certificates; \
                        install them, or set tls_skip_verify"
                .to_owned());
        }
        Self::of(Arc::new(roots))
    }

    fn of(trusted: Arc<RootCertStore>) -> Result<Self, String> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let chains =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&trusted), provider).build();
        Ok(Self { chains: chains.map_err(|error| error.to_string())?, trusted, name: None })
    }

    /// Returns whether a certificate has the name and the key of a trusted one. The server has
    /// proved that it has the key, so the certificate need not be compared byte by byte.
    fn is_trusted(&self, certificate: &CertificateDer<'_>) -> bool {
        let shown = webpki::anchor_from_trusted_cert(certificate);
        shown.is_ok_and(|shown| self.trusted.roots.contains(&shown))
    }
}

impl ServerCertVerifier for TrustedCertificates {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let name = self.name.as_ref().unwrap_or(name);
        let verified = self.chains.verify_server_cert(end_entity, intermediates, name, ocsp, now);
        // `openssl req -x509` creates a CA certificate. webpki does not accept a CA certificate as
        // the certificate of a server. It checks the dates first, so a certificate with this error
        // has not expired.
        let Err(Error::InvalidCertificate(CertificateError::Other(cause))) = &verified else {
            return verified;
        };
        let is_authority = cause.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity);
        if is_authority && self.is_trusted(end_entity) {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
            return Ok(ServerCertVerified::assertion());
        }
        verified
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Accepts every certificate, for `tls_skip_verify`.
#[derive(Debug)]
struct Anyone(Arc<CryptoProvider>);

impl ServerCertVerifier for Anyone {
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
