//! Errors in TLS settings and in the files that they name.

use std::io;
use std::path::{Path, PathBuf};

/// Errors in TLS settings. Each text is one line that names the file or setting.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file or directory cannot be read.
    #[error("cannot read {path}: {cause}", path = .path.display())]
    Read {
        /// Path of the file.
        path: PathBuf,
        /// Error from the operating system.
        cause: io::Error,
    },
    /// A file or directory contains no certificate or no private key in PEM format.
    #[error("{path} contains no {wanted} in PEM format", path = .path.display())]
    Pem {
        /// Path of the file.
        path: PathBuf,
        /// The missing content: `certificate` or `private key`.
        wanted: &'static str,
    },
    /// A file cannot be used.
    #[error("cannot use {path}: {cause}", path = .path.display())]
    Unusable {
        /// Path of the file.
        path: PathBuf,
        /// The problem, and what to do about it. Never contains a part of the file.
        cause: String,
    },
    /// The key does not belong to the certificate.
    #[error("cannot use {key} with {certificate}: {cause}", key = .key.display(),
        certificate = .certificate.display())]
    Pair {
        /// Path of the certificate.
        certificate: PathBuf,
        /// Path of the key.
        key: PathBuf,
        /// The problem.
        cause: String,
    },
    /// Only one of certificate and key is set.
    #[error("cert_file and key_file must be set together")]
    HalfPair,
    /// A certificate must be checked, but no authority is set.
    #[error("{0} needs a certificate authority: set ca_file or ca_path")]
    NoAuthority(&'static str),
    /// A setting that needs our own certificate is on, but no certificate is set.
    #[error("{0} needs a certificate: set cert_file and key_file")]
    NoCertificate(&'static str),
    /// A cipher suite is unknown.
    #[error("tls_cipher_suites: {0} is not supported; supported are {1}")]
    Cipher(String, String),
    /// The TLS library rejects the settings.
    #[error("invalid TLS settings: {0}")]
    Invalid(String),
}

impl TlsError {
    pub(crate) fn other_key(certificate: &Path, key: &Path) -> Self {
        let cause = "it is the key of another certificate".to_owned();
        Self::Pair { certificate: certificate.to_owned(), key: key.to_owned(), cause }
    }
}
