//! Starts a connection: first TLS if the settings ask for it, then the handshake in the module
//! `handshake`. The caller must limit the total time.
//!
//! | module | purpose |
//! |---|---|
//! | `open` | the connecting side |
//! | `accept` | the accepting side, which decides who may connect |

mod accept;
mod open;

use std::io;

use tls::KeyTls;
use tokio_rustls::rustls;

pub(crate) use self::accept::{AcceptRules, accept};
pub(crate) use self::open::{OpenedConnection, ServerTarget, open};
use crate::connection::Transport;
use crate::handshake::HandshakeError;
use crate::policy::PeerProof;

const WRONG_KEY: &str =
    "the two nodes have different gossip keys, or one has none; give both the same key";

/// Error text for a server that answers the first byte in plain text.
const KEY_UNKNOWN: &str = "the server cannot prove a gossip key; its release is probably older";

/// Returns the proof of a TLS stream that was just established with these keys.
fn key_proof(keys: &KeyTls, stream: &Transport) -> Result<PeerProof, HandshakeError> {
    let both = keys.primary().cloned().zip(stream.shown().first().cloned());
    let (ours, theirs) = both.ok_or_else(wrong_key)?;
    Ok(PeerProof::Key { ours, theirs })
}

fn wrong_key() -> HandshakeError {
    HandshakeError::Tls(WRONG_KEY.to_owned())
}

/// Explains an error of a connection with certificates, if TLS is the cause.
fn explained(error: HandshakeError) -> HandshakeError {
    match &error {
        HandshakeError::Io(cause) => tls::explain(cause).map_or(error, HandshakeError::Tls),
        _ => error,
    }
}

/// Like [`explained`], for a connection with gossip keys.
fn explained_by_key(error: HandshakeError) -> HandshakeError {
    let HandshakeError::Io(cause) = &error else { return error };
    match tls::find_error(cause) {
        None => error,
        // Gossip may not have named the server's release yet, so the next attempt must come soon.
        Some(rustls::Error::InvalidMessage(_)) => io::Error::other(KEY_UNKNOWN).into(),
        Some(_) => wrong_key(),
    }
}

#[cfg(test)]
mod tests;
