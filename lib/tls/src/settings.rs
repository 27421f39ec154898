//! The TLS settings of one interface, RPC or HTTPS (Consul docs, agent configuration, `tls`).

use std::path::PathBuf;

/// TLS settings of RPC or of HTTPS.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// File with the certificates of the authorities that are trusted.
    pub ca_file: Option<PathBuf>,
    /// Directory with files like `ca_file`.
    pub ca_path: Option<PathBuf>,
    /// File with our certificate and the rest of its chain.
    pub cert_file: Option<PathBuf>,
    /// File with the private key of our certificate.
    pub key_file: Option<PathBuf>,
    /// Lowest version that is accepted.
    pub min_version: Version,
    /// Names of the cipher suites that may be used with TLS 1.2; empty for all that are secure.
    pub cipher_suites: Vec<String>,
    /// Whether clients must have a certificate of a trusted authority. For RPC, this also rejects
    /// clients that do not use TLS.
    pub verify_incoming: bool,
    /// Whether our own connections use TLS and check the certificate of the other side.
    pub verify_outgoing: bool,
    /// Whether the certificate of a server must have the name `server.<datacenter>.<domain>`.
    /// Without this, every node with a certificate of the authority can pretend to be a server.
    pub verify_server_hostname: bool,
    /// Whether this server issues certificates to agents, and accepts them (`auto_encrypt.allow_tls`).
    pub issues_certificates: bool,
    /// Whether this agent gets its certificate from the servers (`auto_encrypt.tls`).
    pub requests_certificate: bool,
}

/// A version of TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}
