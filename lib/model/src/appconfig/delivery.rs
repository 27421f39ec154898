//! The releases that clients have received, as agents report them and the leader lists them.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::reply::SubscriberList;
use super::request::FileSubscriber;
use crate::id::Name;

/// The clients of one agent, in all namespaces, with the releases that they have received or say that
/// they have. A report replaces the agent's previous one. The agent repeats it every
/// [`REPORT_INTERVAL`](super::limits::REPORT_INTERVAL) while it has clients.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DeliveryReport {
    /// Name of the agent's node.
    pub node: Name,
    /// The clients, with at most [`REPORT_FILES_MAX`](super::limits::REPORT_FILES_MAX) files in all.
    pub clients: Vec<ReportedClient>,
    /// Whether clients were left out because of a limit.
    pub truncated: bool,
}

/// A client in a [`DeliveryReport`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ReportedClient {
    /// The client with its files.
    pub subscriber: FileSubscriber,
    /// See [`AppClient::loopback`](super::AppClient::loopback).
    pub loopback: Option<IpAddr>,
    /// Why a template has not installed its file; empty if it has, and for other clients.
    pub error: Name,
}

/// The clients of a file, each compared with the release that it should have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryList {
    /// The clients, ordered by the nodes of their agents.
    pub clients: Vec<ListedClient>,
    /// False if clients may be missing, because the leader is new or a limit was reached.
    pub complete: bool,
}

/// A client in a [`DeliveryList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedClient {
    /// The client with only the requested file.
    pub subscriber: FileSubscriber,
    /// Whether the client has the content that it should have.
    pub state: DeliveryState,
    /// See [`ReportedClient::error`].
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

impl From<DeliveryList> for SubscriberList {
    fn from(DeliveryList { clients, complete }: DeliveryList) -> Self {
        Self {
            subscribers: clients.into_iter().map(|client| client.subscriber).collect(),
            complete,
        }
    }
}
