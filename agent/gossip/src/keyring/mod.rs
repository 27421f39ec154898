//! Encryption of gossip, and changes of the gossip keys on all members.
//!
//! | file | purpose |
//! |---|---|
//! | `ring` | the keys of a pool |
//! | `seal`, `replay` | encrypted datagrams |
//! | `handshake` | encrypted streams |
//! | `query` | requests to all members: list the keys, or change them |
//! | `rekey` | answers such requests, and changes our own keys |
//! | `relay` | passes such requests on to other datacenters |
//! | `unreached` | the members that a request has missed, and whether a change may leave them out |
//! | `record` | what a change of the setting `encrypt` does to the keyring |

pub(crate) mod handshake;
pub(crate) mod query;
pub(crate) mod record;
pub(crate) mod rekey;
pub(crate) mod relay;
pub(crate) mod replay;
pub(crate) mod ring;
pub(crate) mod seal;
pub(crate) mod unreached;

use self::query::KeyringQueries;
use self::rekey::KeyChangeState;
use self::ring::KeyFingerprint;

/// The part of the core that changes the gossip keys. The keys themselves are in
/// [`CoreContext::seal`](crate::context::Context::seal), because all packets need them.
#[derive(Debug, Default)]
pub(crate) struct KeyringManager {
    queries: KeyringQueries,
    rekey: KeyChangeState,
    /// The key of the setting `encrypt`.
    pub(crate) setting: Option<KeyFingerprint>,
}
