//! TLS of RPC connections.

use std::fmt;
use std::sync::Arc;

use model::Name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

use crate::auto_encrypt::{AgentVerifier, AutoEncrypt};
use crate::credentials::Credentials;
use crate::error::TlsError;
use crate::expiry::CertificateLifetime;
use crate::names::is_for_server;
use crate::settings::Settings;

/// The current TLS settings of RPC. A reload replaces them. Open connections keep the old ones.
pub type RpcTlsSource = watch::Receiver<Arc<RpcTls>>;

/// Returns the current TLS settings of RPC. Copies the reference, because a reload cannot replace
/// the settings while they are borrowed.
pub fn current(source: &RpcTlsSource) -> Arc<RpcTls> {
    Arc::clone(&source.borrow())
}

/// Names that the certificate of a server must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerNames {
    /// Any name, except that of a client agent with a certificate from the servers.
    Any,
    /// The name with which the connection was requested.
    Requested,
    /// The same, unless the user trusts exactly this certificate. It then needs no name.
    RequestedUnlessListed,
    /// The requested name, or else this one.
    RequestedOr(ServerName<'static>),
    /// This name, whichever was requested.
    Fixed(ServerName<'static>),
}

/// Decides which RPC connections use TLS, and which certificates they need.
#[derive(Default)]
pub struct RpcTls {
    settings: Settings,
    domain: String,
    accept: Option<Arc<ServerConfig>>,
    connect: Option<Arc<ClientConfig>>,
    /// Like `accept` and `connect`, for agents that do not have a certificate yet.
    accept_newcomer: Option<Arc<ServerConfig>>,
    connect_as_newcomer: Option<Arc<ClientConfig>>,
    /// Accepts the certificates of the authorities in the settings, but not those that servers
    /// issue to agents. `None` if this server issues no certificates, or does not check clients.
    configured: Option<Arc<dyn ClientCertVerifier>>,
    auto_encrypt: Arc<AutoEncrypt>,
    provider: Option<Arc<CryptoProvider>>,
    lifetimes: Vec<CertificateLifetime>,
}

impl fmt::Debug for RpcTls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("RpcTls").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl RpcTls {
    /// Reads the files that the settings name. `domain` is the DNS domain of the cluster.
    pub fn load(settings: &Settings, domain: &str) -> Result<Self, TlsError> {
        let domain = domain.trim_matches('.').to_ascii_lowercase();
        let credentials = Credentials::load(settings)?;
        let auto_encrypt = Arc::new(AutoEncrypt::default());
        let uses_tls = settings.verify_outgoing
            || settings.verify_server_hostname
            || settings.requests_certificate;
        let mut connect = match uses_tls {
            false => None,
            true => {
                let names = match settings.verify_server_hostname {
                    false => ServerNames::Any,
                    true => ServerNames::Requested,
                };
                let config = credentials.client_config(names);
                Some(config.map_err(|error| match error {
                    TlsError::NoAuthority(_) if settings.requests_certificate => {
                        TlsError::NoAuthority("auto_encrypt.tls")
                    }
                    other => other,
                })?)
            }
        };
        let connect_as_newcomer = connect.clone().filter(|_| settings.requests_certificate);
        if let Some(config) = &connect_as_newcomer {
            let mut config = ClientConfig::clone(config);
            config.client_auth_cert_resolver = Arc::clone(&auto_encrypt) as _;
            connect = Some(Arc::new(config));
        }
        let (mut clients, mut configured, mut accept_newcomer) =
            (credentials.client_verifier(), None, None);
        if settings.issues_certificates {
            if !credentials.can_accept() {
                return Err(TlsError::NoCertificate("auto_encrypt.allow_tls"));
            }
            accept_newcomer = credentials.accepting(&[], None)?;
            configured = clients.clone();
            clients = clients.map(|configured| {
                let cluster = Arc::clone(&auto_encrypt);
                Arc::new(AgentVerifier { configured, cluster }) as _
            });
        }
        Ok(Self {
            accept: credentials.accepting(&[], clients)?,
            connect,
            accept_newcomer,
            connect_as_newcomer,
            configured,
            auto_encrypt,
            provider: Some(Arc::clone(credentials.provider())),
            lifetimes: credentials.lifetimes().to_vec(),
            settings: settings.clone(),
            domain,
        })
    }

    /// Reads the files of a listener, such as that of HTTPS. If they have no certificate, and this agent
    /// gets one from the servers, the listener always shows the newest of those.
    pub fn listener_credentials(&self, settings: &Settings) -> Result<Credentials, TlsError> {
        let issued = self.requests_certificate().then(|| Arc::clone(&self.auto_encrypt));
        Credentials::load_with(settings, issued)
    }

    /// Returns a source for a process that never uses TLS.
    pub fn off() -> RpcTlsSource {
        watch::channel(Arc::default()).1
    }

    /// Returns the configuration for accepting connections with TLS. `None` if there is no
    /// certificate, so that only connections without TLS can be accepted.
    pub fn acceptor(&self) -> Option<&Arc<ServerConfig>> {
        self.accept.as_ref()
    }

    /// Like [`RpcTls::acceptor`], for agents that request a certificate and have none yet. `None` if
    /// this server does not issue certificates.
    pub fn newcomer_acceptor(&self) -> Option<&Arc<ServerConfig>> {
        self.accept_newcomer.as_ref()
    }

    /// Returns the settings from which this was loaded.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether connections without TLS are rejected.
    pub fn rejects_plain(&self) -> bool {
        self.settings.verify_incoming
    }

    /// Returns the configuration for connecting to a server of `datacenter`, and the name to
    /// request. `None` if connections do not use TLS.
    pub fn connector(&self, datacenter: &str) -> Option<(Arc<ClientConfig>, ServerName<'static>)> {
        Some((Arc::clone(self.connect.as_ref()?), self.requested_name(datacenter)))
    }

    /// Like [`RpcTls::connector`], for an agent that requests a certificate. `None` if this agent
    /// requests none.
    pub fn newcomer_connector(
        &self,
        datacenter: &str,
    ) -> Option<(Arc<ClientConfig>, ServerName<'static>)> {
        Some((Arc::clone(self.connect_as_newcomer.as_ref()?), self.requested_name(datacenter)))
    }

    fn requested_name(&self, datacenter: &str) -> ServerName<'static> {
        // Some names of datacenters are not allowed in host names, for example if they end with
        // `-`. In this case, request a name that no certificate has. The connection succeeds only
        // if names are not checked.
        let name = ServerName::try_from(self.server_name(datacenter));
        name.unwrap_or_else(|_| ServerName::try_from("server.invalid").expect("valid"))
    }

    /// Returns the name that the certificates of a datacenter's servers must have.
    pub fn server_name(&self, datacenter: &str) -> String {
        format!("server.{datacenter}.{}", self.domain)
    }

    /// Whether a peer may act as a server of this datacenter. `certificate` is the checked
    /// certificate of the peer, if it has shown one.
    pub fn may_be_server(
        &self,
        certificate: Option<&CertificateDer<'_>>,
        datacenter: &str,
    ) -> bool {
        !(self.settings.verify_incoming && self.settings.verify_server_hostname)
            || certificate.is_some_and(|shown| is_for_server(shown, &self.server_name(datacenter)))
    }

    /// Whether a peer has shown a certificate that this cluster has issued to an agent. Such a peer
    /// may never act as a server. `shown` is the checked certificate with its chain.
    pub fn is_agent(&self, shown: &[CertificateDer<'_>]) -> bool {
        let (Some(configured), [own, rest @ ..]) = (&self.configured, shown) else { return false };
        configured.verify_client_cert(own, rest, UnixTime::now()).is_err()
    }

    /// Whether servers of this cluster can have this DNS name in their certificate, or the name is
    /// a wildcard that covers such a name.
    pub fn is_reserved(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let inside = name.strip_suffix(&self.domain).is_some_and(|rest| rest.ends_with('.'));
        inside && (name.starts_with("server.") || name.starts_with("*."))
    }

    /// Whether this agent gets its certificate from the servers.
    pub fn requests_certificate(&self) -> bool {
        self.settings.requests_certificate
    }

    /// Whether this server issues certificates to agents.
    pub fn issues_certificates(&self) -> bool {
        self.settings.issues_certificates
    }

    /// Sets the function that returns the root certificates of the cluster's authority, in PEM
    /// format. This authority issues the certificates of agents.
    pub fn trust_agents_of(&self, roots: impl Fn() -> Vec<Name> + Send + Sync + 'static) {
        self.auto_encrypt.trust(Arc::new(roots));
    }

    /// Whether this agent must get a certificate from a server before it can connect to others.
    pub fn lacks_certificate(&self) -> bool {
        self.settings.requests_certificate && self.auto_encrypt.certificate().is_none()
    }

    /// Returns the lifetimes of the certificates in the files, and of one that a server has issued.
    pub fn lifetimes(&self) -> Vec<CertificateLifetime> {
        let mut lifetimes = self.lifetimes.clone();
        if let Some(own) = self.auto_encrypt.certificate() {
            let place = || "from the servers (auto_encrypt)".to_owned();
            let chain: Vec<_> = own.cert.iter().map(|one| (one, place())).collect();
            lifetimes.extend(CertificateLifetime::all(&chain, &[]));
        }
        lifetimes
    }

    /// From now on, uses this certificate for new connections. A server has issued it. All
    /// parameters are in PEM format. Fails if the certificate is not valid now, or does not come
    /// from one of the `roots`.
    pub fn use_certificate(
        &self,
        certificate: &str,
        key: &str,
        roots: &[Name],
    ) -> Result<(), TlsError> {
        match &self.provider {
            Some(provider) => self.auto_encrypt.set_certificate(certificate, key, roots, provider),
            None => Ok(()),
        }
    }

    /// Takes over the issued certificate and the trusted roots from `previous`, the settings before
    /// a reload. From now on, a renewal applies to both.
    pub fn inherit(&self, previous: &Self) {
        self.auto_encrypt.inherit(&previous.auto_encrypt);
    }
}
