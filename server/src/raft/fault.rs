//! The errors that prevent Raft from starting, and the handler that ends the process after a
//! storage failure.
//!
//! On a full disk, the log and the snapshots wait for space. Any other storage error at run time is
//! final: the process logs one line and ends with exit code 1.
//! The failed write or sync is not repeated, because the kernel may already have dropped the data. In
//! that case, a later sync would succeed although the data is lost.
//!
//! A damaged log file is reported by name and never treated as empty. Otherwise the server would
//! forget its votes and the entries that it has acknowledged.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::command::STATE_VERSION;

/// Why Raft does not start. Each error text is one line that names the file, the problem and the
/// remedy.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A file or directory cannot be read, written or created.
    #[error("cannot {action} {path}: {cause}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// Path of the file or directory.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        cause: std::io::Error,
    },
    /// The file's content is not what was written, or something is missing.
    #[error("{path} is damaged: {what}; {remedy}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The problem with the file.
        what: String,
        /// Advice for the operator.
        remedy: &'static str,
    },
    /// A newer release wrote the file.
    #[error(
        "{path} was written by a newer release ({release}) in format {format}, and this release reads \
         format {known}; start that release or a newer one"
    )]
    Newer {
        /// The file.
        path: PathBuf,
        /// The release that wrote the file.
        release: String,
        /// The format in which the file was written.
        format: u32,
        /// The newest format that this release reads.
        known: u32,
    },
    /// A newer release has raised the state version in the log or in a snapshot.
    #[error(
        "{path} has {what}, and this release supports state version {STATE_VERSION}; the data was not \
         changed; start the newer release that has written it"
    )]
    NewerState {
        /// The file.
        path: PathBuf,
        /// What is too new.
        what: String,
    },
    /// The log belongs to another server.
    #[error(
        "{path} belongs to server {owner}, but this server is {us}; restore the file node-id that \
         belongs to it, or run `muster operator raft reset -force -data-dir=…` to join as a new \
         server"
    )]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The server that owns the log.
        owner: String,
        /// This server.
        us: String,
    },
    /// The directory holds the Raft log of a Consul server.
    #[error(
        "{path} holds the Raft log of a Consul server, which Muster cannot read; choose a new \
         directory with -data-dir; `muster docs migrating-from-consul` says how to take the data along"
    )]
    OfConsul {
        /// The directory.
        path: PathBuf,
    },
    /// Another process has the file open.
    #[error("{path} is in use by another process; stop it first")]
    InUse {
        /// The file.
        path: PathBuf,
    },
    /// The requested recovery with `peers.json` is not possible.
    #[error("{path}: {what}; correct or remove it to start")]
    Recovery {
        /// The `peers.json` file.
        path: PathBuf,
        /// The reason.
        what: String,
    },
    /// A setting is out of range.
    #[error("raft settings: {0}")]
    Settings(String),
    /// openraft or the runtime failed to start.
    #[error("raft cannot start: {0}")]
    Raft(String),
}

/// The remedy for a damaged log or snapshot.
pub(super) const REJOIN: &str = "if the other servers have a leader, run `muster operator raft \
                                 reset -data-dir=…` here and start again: this server then \
                                 refetches all data; otherwise restore the data directory from a \
                                 backup";

/// Returns the version of this release in the form in which files store it: cut to `N` bytes and
/// padded with zeros.
pub(super) fn release<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    for (to, from) in bytes.iter_mut().zip(env!("CARGO_PKG_VERSION").bytes()) {
        *to = from;
    }
    bytes
}

/// Formats a release version that was read from a file. Even if the bytes are damaged, the result
/// is one printable word.
pub(super) fn release_text(bytes: &[u8]) -> String {
    let text = bytes.iter().take_while(|byte| byte.is_ascii_graphic());
    let text: String = text.map(|byte| char::from(*byte)).collect();
    if text.is_empty() { "unnamed".to_owned() } else { text }
}

impl StartError {
    pub(super) fn io(action: &'static str, path: &Path, cause: std::io::Error) -> Self {
        Self::Io { action, path: path.to_owned(), cause }
    }

    pub(super) fn damaged(path: &Path, what: impl fmt::Display) -> Self {
        // Error texts of libraries may have several lines. Ours must be one line.
        let what = what.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        Self::Damaged { path: path.to_owned(), what, remedy: REJOIN }
    }
}

/// Handles a storage failure at run time. The handler's arguments are the problem, its location and
/// the remedy.
///
/// In production, the handler ends the process ([`rt::fatal`]) and never returns. In tests and
/// simulations, it may return. If it does, the caller must reject all further work.
#[derive(Clone)]
pub(crate) struct StorageFaultHandler(Arc<Handler>);

type Handler = dyn Fn(&str, &str, &str) + Send + Sync;

impl StorageFaultHandler {
    /// Returns a handler that ends the process.
    pub(crate) fn fatal() -> Self {
        Self(Arc::new(|what, place, remedy| rt::fatal(what, place, remedy)))
    }

    /// Returns a handler that reports the failure to a test or a simulation. The test or simulation
    /// must stop the server itself.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn new(handler: impl Fn(&str, &str, &str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(handler))
    }

    pub(crate) fn raise(&self, what: &str, place: &str, remedy: &str) {
        (self.0)(what, place, remedy);
    }
}

impl fmt::Debug for StorageFaultHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnFault")
    }
}

impl From<super::storage::snapshot::SnapshotError> for StartError {
    fn from(cause: super::storage::snapshot::SnapshotError) -> Self {
        use super::storage::snapshot::SnapshotError;
        match cause {
            SnapshotError::Io { action, path, cause } => Self::Io { action, path, cause },
            SnapshotError::Damaged { path, what } => Self::Damaged { path, what, remedy: REJOIN },
            SnapshotError::NewerState { path, what } => Self::NewerState { path, what },
            SnapshotError::Newer { path, release, found, known } => {
                Self::Newer { path, release, format: found, known }
            }
        }
    }
}
