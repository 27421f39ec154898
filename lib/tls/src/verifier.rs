//! Verifies the certificates that servers and clients show in handshakes.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::KeyUsage;

use crate::names::{is_for_agent, is_for_server};
use crate::provider::provider;
use crate::rpc::ServerNames;
use crate::trusted::TrustedCertificates;

/// Accepts servers and clients by the rules of [`TrustedCertificates`], and checks the names of
/// servers.
#[derive(Debug)]
pub struct PeerVerifier {
    trusted: Arc<TrustedCertificates>,
    names: ServerNames,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    /// Creates a verifier that requires the requested name in the certificates of servers.
    pub fn new(trusted: Arc<TrustedCertificates>) -> Self {
        let algorithms = provider().signature_verification_algorithms;
        Self { trusted, names: ServerNames::Requested, algorithms }
    }

    /// Sets the names that the certificates of servers must have.
    pub fn with_names(self, names: ServerNames) -> Self {
        Self { names, ..self }
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        requested: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let purpose = KeyUsage::server_auth();
        self.trusted.verify(shown, intermediates, purpose, now, self.algorithms.all)?;
        let name = match &self.names {
            ServerNames::Any if is_for_agent(shown) => {
                return Err(CertificateError::NotValidForName.into());
            }
            ServerNames::Any => return Ok(ServerCertVerified::assertion()),
            ServerNames::RequestedUnlessListed if self.trusted.lists(shown) => {
                return Ok(ServerCertVerified::assertion());
            }
            ServerNames::RequestedOr(other) if is_for_server(shown, &other.to_str()) => other,
            ServerNames::Requested
            | ServerNames::RequestedUnlessListed
            | ServerNames::RequestedOr(_) => requested,
            ServerNames::Fixed(name) => name,
        };
        verify_server_name(&ParsedCertificate::try_from(shown)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, shown, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, shown, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trusted.issuers()
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let purpose = KeyUsage::client_auth();
        self.trusted.verify(shown, intermediates, purpose, now, self.algorithms.all)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, shown, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, shown, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
