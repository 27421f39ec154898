//! Certificates, private key and trusted authorities of one interface (RPC or HTTPS).

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use crate::error::TlsError;
use crate::files;
use crate::names::NameVerifier;
use crate::rpc::ServerNames;
use crate::settings::{Settings, Version};

static TLS13_ONLY: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13];

/// Certificate, private key and trusted authorities of one interface, read from files. Clones share
/// their content.
#[derive(Debug, Clone)]
pub struct Credentials(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    settings: Settings,
    provider: Arc<CryptoProvider>,
    versions: &'static [&'static SupportedProtocolVersion],
    authorities: Arc<RootCertStore>,
    own: Option<Arc<CertifiedKey>>,
}

impl Credentials {
    /// Reads the files that the settings name.
    pub fn load(settings: &Settings) -> Result<Self, TlsError> {
        let provider = Arc::new(provider(&settings.cipher_suites)?);
        let own = match (&settings.cert_file, &settings.key_file) {
            (Some(certificate), Some(key)) => Some(Arc::new(pair(certificate, key, &provider)?)),
            (None, None) => None,
            _ => return Err(TlsError::HalfPair),
        };
        if settings.verify_incoming && own.is_none() {
            return Err(TlsError::NoCertificate("verify_incoming"));
        }
        let authorities = Arc::new(files::authorities(settings)?);
        if authorities.is_empty() {
            // Only these two settings need a trusted authority. Without them, the list may be
            // empty, and HTTP clients trust the authorities of the operating system.
            if settings.verify_incoming {
                return Err(TlsError::NoAuthority("verify_incoming"));
            }
            if settings.verify_server_hostname {
                return Err(TlsError::NoAuthority("verify_server_hostname"));
            }
        }
        let versions = match settings.min_version {
            Version::Tls12 => rustls::ALL_VERSIONS,
            Version::Tls13 => TLS13_ONLY,
        };
        Ok(Self(Arc::new(Inner {
            settings: settings.clone(),
            provider,
            versions,
            authorities,
            own,
        })))
    }

    /// Returns the settings that name the files.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// Returns the authorities that are trusted. The list is empty if the settings name none.
    pub fn authorities(&self) -> &Arc<RootCertStore> {
        &self.0.authorities
    }

    /// Returns our certificate with its chain and its key, if the settings name one.
    pub fn certificate(&self) -> Option<&Arc<CertifiedKey>> {
        self.0.own.as_ref()
    }

    /// Whether there is a certificate. Without one, no connection can be accepted.
    pub fn can_accept(&self) -> bool {
        self.0.own.is_some()
    }

    /// Returns the configuration for accepting connections, or `None` if there is no certificate.
    /// `protocols` are the names of the protocols that are offered with ALPN.
    ///
    /// With `verify_incoming`, clients must show a certificate of a trusted authority. Without it,
    /// the server requests no certificate, because a request would make browsers ask their users to
    /// choose one.
    pub fn server_config(
        &self,
        protocols: &[&[u8]],
    ) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        self.accepting(protocols, self.client_verifier()?)
    }

    /// Returns the verifier for the certificates of clients. `None` if clients need no certificate.
    pub(crate) fn client_verifier(&self) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
        let Inner { settings, provider, authorities, .. } = &*self.0;
        match settings.verify_incoming {
            true => client_verifier(Arc::clone(authorities), provider).map(Some),
            false => Ok(None),
        }
    }

    /// Returns the cryptographic algorithms that are allowed.
    pub(crate) fn provider(&self) -> &Arc<CryptoProvider> {
        &self.0.provider
    }

    /// Like [`Credentials::server_config`], but `clients` checks the certificates of clients.
    pub(crate) fn accepting(
        &self,
        protocols: &[&[u8]],
        clients: Option<Arc<dyn ClientCertVerifier>>,
    ) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let Inner { provider, versions, own, .. } = &*self.0;
        let Some(own) = own else { return Ok(None) };
        let asks_clients = clients.is_some();
        let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(versions)
            .map_err(invalid)?;
        let builder = match clients {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(verifier),
        };
        let resolver = SingleCertAndKey::from(Arc::clone(own));
        let mut config = builder.with_cert_resolver(Arc::new(resolver));
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        if asks_clients {
            // Do not resume sessions, because the client's certificate would not be checked again.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        Ok(Some(Arc::new(config)))
    }

    /// Returns the configuration for our own connections. `names` says which names the certificate
    /// of the server must have.
    pub fn client_config(&self, names: ServerNames) -> Result<Arc<ClientConfig>, TlsError> {
        let Inner { provider, versions, authorities, own, .. } = &*self.0;
        if authorities.is_empty() {
            return Err(TlsError::NoAuthority("verify_outgoing"));
        }
        let inner: Arc<dyn ServerCertVerifier> = WebPkiServerVerifier::builder_with_provider(
            Arc::clone(authorities),
            Arc::clone(provider),
        )
        .build()
        .map_err(invalid)?;
        let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
            .with_protocol_versions(versions)
            .map_err(invalid)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(NameVerifier { inner, names }));
        let mut config = match own {
            Some(own) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(own))))
            }
            None => builder.with_no_client_auth(),
        };
        // Do not resume sessions, because a resumed session would hide that the certificate has
        // expired.
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }
}

/// Returns a verifier that accepts only clients with a certificate of these authorities.
pub(crate) fn client_verifier(
    authorities: Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(authorities, Arc::clone(provider)).build();
    verifier.map_err(invalid)
}

pub(crate) fn invalid(cause: impl std::fmt::Display) -> TlsError {
    TlsError::Invalid(cause.to_string())
}

/// Returns the cryptographic algorithms of the TLS library. `names` restricts the cipher suites of
/// TLS 1.2. All cipher suites of TLS 1.3 remain allowed.
fn provider(names: &[String]) -> Result<CryptoProvider, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    if names.is_empty() {
        return Ok(provider);
    }
    // For the cipher suites of TLS 1.2, the library uses the same names as Consul's settings, such
    // as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
    let name = |suite: &rustls::SupportedCipherSuite| format!("{:?}", suite.suite());
    let old = |suite: &rustls::SupportedCipherSuite| suite.tls13().is_none();
    let known: Vec<String> = provider.cipher_suites.iter().filter(|s| old(s)).map(name).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(name)) {
        return Err(TlsError::Cipher(unknown.clone(), known.join(", ")));
    }
    provider.cipher_suites.retain(|suite| !old(suite) || names.contains(&name(suite)));
    Ok(provider)
}

fn pair(
    certificate: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let (chain, private) = (files::certificates(certificate)?, files::private_key(key)?);
    CertifiedKey::from_der(chain, private, provider).map_err(|cause| TlsError::Pair {
        certificate: certificate.to_owned(),
        key: key.to_owned(),
        cause: match cause {
            rustls::Error::InconsistentKeys(_) => "it is the key of another certificate".to_owned(),
            other => other.to_string(),
        },
    })
}
