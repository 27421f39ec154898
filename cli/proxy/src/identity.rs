//! The proxy's own certificate, the roots that it trusts, and the identities of its peers.

use std::sync::{Arc, Mutex};

use model::Name;
use model::connect::{LeafCertificate, ServiceIdentity, TrustedRoots};
use rt::Clock;
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::{CipherSuite, ClientConfig, ServerConfig};
use serde_json::Value;
use tls::{PeerVerifier, ServerNames, TrustedCertificates};
use tokio::sync::watch;
use tokio_util::sync::DropGuard;
use x509_parser::extensions::GeneralName;

use crate::api::{AgentRequest, AnswerHandler, ProxyContext, json};

/// The settings for mutual TLS with one leaf certificate and one set of roots. Sessions that were
/// made with other settings cannot be resumed.
pub(crate) struct MeshTls {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: ClientConfig,
    trust_domain: Name,
}

impl MeshTls {
    pub(crate) fn new(
        roots: &TrustedRoots,
        chain_pem: &str,
        key_pem: &str,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let mut trusted = TrustedCertificates::default();
        for root in &roots.roots {
            trusted.add(CertificateDer::from_pem_slice(root.as_bytes())?)?;
        }
        // The verifier checks only the chain. `peer` checks the name after the handshake.
        let verifier = Arc::new(PeerVerifier::new(Arc::new(trusted)).with_names(ServerNames::Any));
        let chain: Vec<_> =
            CertificateDer::pem_slice_iter(chain_pem.as_bytes()).collect::<Result<_, _>>()?;
        // Leave out the cause, which can quote the key.
        let key =
            PrivateKeyDer::from_pem_slice(key_pem.as_bytes()).or(Err("the key is damaged"))?;
        let mut provider = tls::provider();
        // Prefer the fastest cipher, as Go does.
        let fastest = CipherSuite::TLS13_AES_128_GCM_SHA256;
        provider.cipher_suites.sort_by_key(|suite| suite.suite() != fastest);
        let provider = Arc::new(provider);
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(chain.clone(), key.clone_key())?;
        // A ticket contains its session, so clients that never resume take no memory here.
        server.ticketer = Ticketer::new()?;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 1;
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_auth_cert(chain, key)?;
        Ok(Self { server: Arc::new(server), client, trust_domain: roots.trust_domain.clone() })
    }

    /// Returns the service that a verified chain of certificates names. Also checks the expiry,
    /// because a resumed handshake does not.
    pub(crate) fn peer(
        &self,
        chain: Option<&[CertificateDer<'_>]>,
        clock: &Clock,
    ) -> Result<ServiceIdentity, String> {
        let leaf = chain.and_then(<[_]>::first).ok_or("it has no certificate")?;
        let (_, leaf) =
            x509_parser::parse_x509_certificate(leaf).or(Err("its certificate is damaged"))?;
        let end = u64::try_from(leaf.validity().not_after.timestamp()).unwrap_or(0);
        if end < clock.wall().as_secs() {
            return Err("its certificate has expired".to_owned());
        }
        let names = leaf.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let mut uris = names
            .filter_map(|name| if let GeneralName::URI(uri) = name { Some(*uri) } else { None });
        let (Some(uri), None) = (uris.next(), uris.next()) else {
            return Err("its certificate must have exactly one URI".to_owned());
        };
        let identity = ServiceIdentity::parse(uri).map_err(|error| format!("{uri} is {error}"))?;
        if !identity.trust_domain.eq_ignore_ascii_case(&self.trust_domain) {
            return Err(format!("{uri} is not in the trust domain {}", self.trust_domain));
        }
        Ok(identity)
    }
}

/// Follows the leaf certificate of a service and the roots. After an error, the last ones stay in
/// use.
pub(crate) struct CertificateFollower {
    pub(crate) service: String,
    /// `None` until both are known.
    current: watch::Receiver<Option<Arc<MeshTls>>>,
    _following: [DropGuard; 2],
}

/// The latest answers of the agent.
#[derive(Default)]
struct KnownCertificates {
    roots: Option<TrustedRoots>,
    leaf: Option<LeafCertificate>,
}

impl CertificateFollower {
    pub(crate) fn start(context: &Arc<ProxyContext>, service: &str) -> Arc<Self> {
        let (sender, current) = watch::channel(None);
        let known = Arc::new(Mutex::new(KnownCertificates::default()));
        let handler = |store: fn(&mut KnownCertificates, &Value) -> Option<()>| -> AnswerHandler {
            let (known, sender) = (Arc::clone(&known), sender.clone());
            Box::new(move |result| {
                let Ok(answer) = result else { return Ok(()) };
                let mut known = rt::lock(&known);
                store(&mut known, &json(answer)?).ok_or("the answer has no certificate")?;
                let (Some(roots), Some(leaf)) = (&known.roots, &known.leaf) else { return Ok(()) };
                let tls = MeshTls::new(roots, &leaf.cert_pem, &leaf.key_pem.0)
                    .map_err(|error| format!("cannot use the certificates: {error}"))?;
                sender.send_replace(Some(Arc::new(tls)));
                tracing::info!(
                    identity = &*leaf.uri,
                    serial = &*leaf.serial,
                    roots = roots.roots.len(),
                    "certificates loaded"
                );
                Ok(())
            })
        };
        let roots = handler(|known, json| {
            TrustedRoots::from_json(json).map(|roots| known.roots = Some(roots))
        });
        let leaf = handler(|known, json| {
            LeafCertificate::from_json(json).map(|leaf| known.leaf = Some(leaf))
        });
        let following = [
            context.follow(AgentRequest::get("/v1/agent/connect/ca/roots", ""), roots),
            context.follow(AgentRequest::get("/v1/agent/connect/ca/leaf", service), leaf),
        ];
        Arc::new(Self { service: service.to_owned(), current, _following: following })
    }

    /// Waits until [`CertificateFollower::tls`] has a result.
    pub(crate) async fn ready(&self) {
        let _ = self.current.clone().wait_for(Option::is_some).await;
    }

    /// Returns the settings for a new connection.
    pub(crate) fn tls(&self) -> Option<Arc<MeshTls>> {
        self.current.borrow().clone()
    }
}
