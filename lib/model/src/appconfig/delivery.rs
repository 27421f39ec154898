//! Whether a client has received the release that it should have.

use serde::{Deserialize, Serialize};

use super::request::FileSubscriber;
use crate::id::Name;

/// A client in a [`PresenceList`](super::PresenceList).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedClient {
    /// The client with only the requested file.
    pub subscriber: FileSubscriber,
    /// Whether the client has the content that it should have.
    pub state: DeliveryState,
    /// See [`PresentClient::error`](super::PresentClient::error).
    pub error: Name,
}

/// Says whether a client has the content that the grey rules choose for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeliveryState {
    /// It has that content.
    Current,
    /// It has another content, or none that its agent knows of.
    Behind,
}

impl DeliveryState {
    /// Returns the name in the HTTP API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Behind => "behind",
        }
    }
}
