//! The protocols in which clients ask agents, for the audit log and the history of releases.

/// The protocol of a client. It is a number and not an enum, so that a server can forward a request
/// in a protocol that only a later release knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClientProtocol(pub u8);

impl ClientProtocol {
    /// The agent asks by itself, or it runs a release that does not name the protocol.
    pub const RPC: Self = Self(0);
    /// The HTTP API.
    pub const HTTP: Self = Self(1);

    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::RPC => "rpc",
            Self::HTTP => "http",
            _ => "unknown",
        }
    }
}
