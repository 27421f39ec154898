//! The algorithms and cipher suites that TLS may use.

use aws_lc_rs::agreement::{
    ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey, agree_ephemeral,
};
use aws_lc_rs::rand::SystemRandom;
use rustls::crypto::{ActiveKeyExchange, CryptoProvider, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, SupportedCipherSuite};

use crate::error::TlsError;

/// Returns all algorithms that connections may use.
pub fn provider() -> CryptoProvider {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.kx_groups.push(&P521Group);
    provider
}

/// Whether this is the name of a cipher suite that Consul knows, but that is too weak to be
/// supported. Such names in the settings are ignored.
pub fn is_obsolete_suite(name: &str) -> bool {
    name.starts_with("TLS_RSA_WITH_")
        || name.starts_with("TLS_") && (name.contains("_CBC_") || name.contains("_RC4_"))
}

/// Like [`provider`], but with only these cipher suites for TLS 1.2. If `names` has no supported
/// suite, all remain allowed. So do all suites of TLS 1.3.
pub(crate) fn with_suites(names: &[String]) -> Result<CryptoProvider, TlsError> {
    let mut provider = provider();
    // The library uses the same names as Consul's settings, such as
    // `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
    let name = |suite: &SupportedCipherSuite| format!("{:?}", suite.suite());
    let old = |suite: &SupportedCipherSuite| suite.tls13().is_none();
    let known: Vec<String> = provider.cipher_suites.iter().filter(|s| old(s)).map(name).collect();
    let mut chosen = Vec::new();
    for wanted in names.iter().filter(|name| !is_obsolete_suite(name)) {
        // Go also has names without the hash for the suites with ChaCha20.
        let full = match wanted.ends_with("_POLY1305") {
            true => format!("{wanted}_SHA256"),
            false => wanted.clone(),
        };
        if !known.contains(&full) {
            return Err(TlsError::Cipher(wanted.clone(), known.join(", ")));
        }
        chosen.push(full);
    }
    if !chosen.is_empty() {
        provider.cipher_suites.retain(|suite| !old(suite) || chosen.contains(&name(suite)));
    }
    Ok(provider)
}

/// Offers aws-lc's key exchange on the curve P-521, which rustls leaves out. In TLS 1.2, a server
/// may use a certificate with a P-521 key only if the client offers this group (RFC 8422 §5.1).
#[derive(Debug)]
struct P521Group;

impl SupportedKxGroup for P521Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let failed = |_| Error::FailedToGetRandomBytes;
        let private =
            EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new()).map_err(failed)?;
        let public = private.compute_public_key().map_err(failed)?;
        Ok(Box::new(P521Exchange { private, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct P521Exchange {
    private: EphemeralPrivateKey,
    public: PublicKey,
}

impl ActiveKeyExchange for P521Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = Error::from(PeerMisbehaved::InvalidKeyShare);
        // aws-lc reads several formats, but TLS allows only uncompressed points (RFC 8446
        // §4.2.8.2).
        if peer.first() != Some(&4) {
            return Err(invalid);
        }
        let peer = UnparsedPublicKey::new(&ECDH_P521, peer);
        agree_ephemeral(self.private, peer, invalid, |secret| Ok(SharedSecret::from(secret)))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
