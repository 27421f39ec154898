//! TLS between agents that share a gossip key, without certificates.
//!
//! Each gossip key stands for one Ed25519 key pair. Both sides of a connection show the pair of their
//! primary key as a raw public key (RFC 7250), and accept the pair of any key in their keyring.

use std::sync::Arc;

use aws_lc_rs::signature::Ed25519KeyPair;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::aws_lc_rs::sign::any_eddsa_type;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, ServerConfig, SignatureScheme,
};
use tokio::sync::watch;

use crate::provider::provider;

/// The secret from which the key pair of one gossip key is made.
pub type KeySeed = [u8; 32];

/// The public half of such a pair, as a peer shows it in a handshake.
pub type PublicKey = CertificateDer<'static>;

/// The current [`KeyTls`]. Each change of the keyring replaces it.
pub type KeyTlsSource = watch::Receiver<Arc<KeyTls>>;

/// The TLS settings for one state of the keyring. The default value has no keys.
#[derive(Debug, Default)]
pub struct KeyTls {
    /// The primary key comes first.
    public_keys: Vec<PublicKey>,
    accept: Option<Arc<ServerConfig>>,
    connect: Option<Arc<ClientConfig>>,
}

impl KeyTls {
    /// Creates the settings for these keys, of which the first is the primary one.
    pub fn new(seeds: &[KeySeed]) -> Self {
        let pairs: Vec<_> = seeds.iter().map(key_pair).collect();
        let Some(primary) = pairs.first() else { return Self::default() };
        let public_keys: Vec<_> = pairs.iter().flat_map(|pair| pair.cert.clone()).collect();

        let provider = Arc::new(provider());
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Arc::new(KeyVerifier { accepted: public_keys.clone(), algorithms });

        let mut accept = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .with_client_cert_verifier(Arc::clone(&verifier) as _)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(primary.clone())));
        let own = AlwaysResolvesClientRawPublicKeys::new(primary.clone());
        let mut connect = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("the provider has TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(own));

        // A resumed session would outlive the removal of its key.
        accept.session_storage = Arc::new(NoServerSessionStorage {});
        accept.send_tls13_tickets = 0;
        connect.resumption = Resumption::disabled();

        Self { public_keys, accept: Some(Arc::new(accept)), connect: Some(Arc::new(connect)) }
    }

    /// Returns the configuration for accepting connections, or `None` if there is no key.
    pub fn acceptor(&self) -> Option<Arc<ServerConfig>> {
        self.accept.clone()
    }

    /// Returns the configuration for connecting, and a name that is neither sent nor checked. `None` if
    /// there is no key.
    pub fn connector(&self) -> Option<(Arc<ClientConfig>, ServerName<'static>)> {
        let any_address = std::net::Ipv4Addr::UNSPECIFIED;
        Some((self.connect.clone()?, ServerName::from(any_address)))
    }

    /// Returns the key that this side shows.
    pub fn primary(&self) -> Option<&PublicKey> {
        self.public_keys.first()
    }

    /// Whether a peer may show this key.
    pub fn accepts(&self, key: &PublicKey) -> bool {
        self.public_keys.contains(key)
    }
}

fn key_pair(seed: &KeySeed) -> Arc<CertifiedKey> {
    let pair = Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed");
    let document = pair.to_pkcs8v1().expect("a key pair can be encoded");
    let key = any_eddsa_type(&document.as_ref().into()).expect("it is a key of Ed25519");

    let public = key.public_key().expect("Ed25519 has a public key").to_vec();
    Arc::new(CertifiedKey::new(vec![public.into()], key))
}

/// Accepts a server or a client that owns one of the key pairs.
#[derive(Debug)]
struct KeyVerifier {
    accepted: Vec<PublicKey>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl KeyVerifier {
    fn check_key(&self, shown: &CertificateDer<'_>) -> Result<(), Error> {
        if !self.accepted.iter().any(|key| key == shown) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        Ok(())
    }

    /// Any client learns the public key from a server, so only the signature proves anything.
    fn check_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(shown.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }
}

impl ServerCertVerifier for KeyVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_key(shown).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for KeyVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_key(shown).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio_rustls::{TlsAcceptor, TlsConnector};

    use super::*;

    fn ring(keys: &[u8]) -> KeyTls {
        KeyTls::new(&keys.iter().map(|key| [*key; 32]).collect::<Vec<_>>())
    }

    /// Returns whether the server and the client complete their parts of the handshake.
    async fn handshake(server: &KeyTls, client: &KeyTls) -> (bool, bool) {
        let (near, far) = duplex(1 << 16);
        let (config, name) = client.connector().expect("a key");
        let accepting = TlsAcceptor::from(server.acceptor().expect("a key")).accept(far);

        let (accepted, connected) =
            tokio::join!(accepting, TlsConnector::from(config).connect(name, near));
        (accepted.is_ok(), connected.is_ok())
    }

    #[tokio::test]
    async fn each_side_needs_the_primary_key_of_the_other() {
        for (server, client, is_accepted) in [
            (&[1][..], &[1][..], true),
            (&[1, 2], &[2, 1], true),
            (&[1], &[2], false),
            (&[1], &[2, 1], false),
            (&[2, 1], &[1], false),
        ] {
            let found = handshake(&ring(server), &ring(client)).await.0;
            assert_eq!(found, is_accepted, "{server:?} {client:?}");
        }
    }

    #[tokio::test]
    async fn the_public_key_alone_proves_nothing() {
        let member = ring(&[1]);
        let public = member.public_keys.clone();
        let forged = Arc::new(CertifiedKey::new(public, Arc::clone(&key_pair(&[2; 32]).key)));

        let mut accept = ServerConfig::clone(&member.acceptor().expect("a key"));
        accept.cert_resolver = Arc::new(AlwaysResolvesServerRawPublicKeys::new(forged.clone()));
        let mut connect = ClientConfig::clone(&member.connector().expect("a key").0);
        connect.client_auth_cert_resolver =
            Arc::new(AlwaysResolvesClientRawPublicKeys::new(forged));
        let forger =
            KeyTls { accept: Some(accept.into()), connect: Some(connect.into()), ..ring(&[1]) };

        assert!(!handshake(&member, &forger).await.0, "the server refuses it");
        assert!(!handshake(&forger, &member).await.1, "the client refuses it");
    }
}
