//! The releases that clients have received, as agents report them and the leader lists them.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::reply::SubscriberList;
use super::request::{FileSubscriber, SubscriberReport};
use crate::id::Name;

/// Like a [`SubscriberReport`], but each release is one that the client has received, or says that
/// it has. Agents that send only the older report name the releases that their clients should have.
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
    /// Its agent or the leader is too old to know what was delivered.
    Unknown,
}

impl DeliveryState {
    /// Returns the name in the HTTP API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Behind => "behind",
            Self::Unknown => "unknown",
        }
    }
}

impl From<DeliveryReport> for SubscriberReport {
    fn from(DeliveryReport { node, clients, truncated }: DeliveryReport) -> Self {
        let subscribers = clients.into_iter().map(|client| client.subscriber).collect();
        Self { node, subscribers, truncated }
    }
}

impl From<SubscriberReport> for DeliveryReport {
    fn from(SubscriberReport { node, subscribers, truncated }: SubscriberReport) -> Self {
        let client =
            |subscriber| ReportedClient { subscriber, loopback: None, error: Name::default() };
        Self { node, clients: subscribers.into_iter().map(client).collect(), truncated }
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

impl From<SubscriberList> for DeliveryList {
    fn from(SubscriberList { subscribers, complete }: SubscriberList) -> Self {
        let state = DeliveryState::Unknown;
        let client = |subscriber| ListedClient { subscriber, state, error: Name::default() };
        Self { clients: subscribers.into_iter().map(client).collect(), complete }
    }
}
