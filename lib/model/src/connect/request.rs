//! The operations of service segmentation, and their replies.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{CaConfig, CaRoots, Intention};
use crate::id::{LogIndex, Name};
use crate::row::CaSettingsV1;
use crate::rpc::{Body, Op};

/// Body of [`Op::Connect`].
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ConnectOp {
    /// Reads the trusted roots.
    Roots,
    /// Reads the settings of the authority.
    Settings,
    /// Replaces the settings. Also replaces the root if they ask for another one, or if `rotates`
    /// is set. The new root must be cross-signed, unless `is_forced`.
    Configure { config: CaConfig, rotates: bool, is_forced: bool },
    /// Signs the key of a signing request (PKCS #10, DER) for a service. Any server can do this.
    SignLeaf { service: Name, csr: Bytes },
    /// Signs the key of a signing request for the authority of a secondary datacenter.
    SignIntermediate { datacenter: Name, csr: Bytes },
    /// Reads intentions.
    Intentions(IntentionRead),
    /// Changes an intention, in the primary datacenter.
    WriteIntention(Box<IntentionWrite>),
}

/// The intentions to read.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IntentionRead {
    /// All intentions.
    All,
    /// The intention with this id.
    WithId(Name),
    /// The intention with exactly these names. `peer` is usually empty.
    Exact { peer: Name, source: Name, destination: Name },
    /// The intentions that apply to calls by one of these services.
    BySources(Vec<Name>),
    /// The intentions that apply to calls of one of these services.
    ByDestinations(Vec<Name>),
    /// No intentions, but only whether they allow a connection, as [`Body::Bool`].
    Check { source: Name, destination: Name },
}

/// A change of an intention.
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum IntentionWrite {
    /// Creates an intention with a new id. Fails if there is one with the same names.
    Create(Intention),
    /// Replaces the intention with the same id. Its destination cannot change.
    Update(Intention),
    /// Creates or replaces the intention with the same names.
    Put(Intention),
    /// Deletes the intention with this id. Fails if there is none.
    DeleteWithId(Name),
    /// Deletes the intention with these names, if there is one.
    Delete { source: Name, destination: Name },
}

/// Body of [`Body::Connect`].
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectReply {
    /// `Roots`.
    Roots(CaRoots),
    /// `Settings`, with the indexes of their row.
    Settings { settings: CaSettingsV1, create_index: LogIndex, modify_index: LogIndex },
    /// `SignLeaf`, `SignIntermediate`. The index of the reply is the last that the server applied.
    Certificate(SignedCertificate),
    /// `Intentions`, in the order of [`Intention::sort`], and the servers' default.
    Intentions(Arc<[Intention]>, DefaultIntentionPolicy),
    /// `WriteIntention`: the id of the intention for `Create`, and otherwise an empty text.
    Written(Name),
}

/// A certificate from the authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedCertificate {
    /// The certificate in PEM format. A leaf is followed by its chain.
    pub cert_pem: Name,
    /// The serial number as hexadecimal bytes separated by colons.
    pub serial: Name,
    /// The URI in the certificate.
    pub uri: Name,
    /// Start of the validity, in Unix milliseconds.
    pub not_before_ms: u64,
    /// End of the validity, in Unix milliseconds.
    pub not_after_ms: u64,
    /// Id of the root from which the certificate descends.
    pub root_id: Name,
}

/// The rule for a connection that no intention matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefaultIntentionPolicy {
    /// Nothing: it is allowed.
    Open,
    /// Whether `acl.default_policy` allows it.
    Acl(bool),
    /// Whether `default_intention_policy` allows it.
    Setting(bool),
}

impl DefaultIntentionPolicy {
    /// Whether the connection is allowed.
    pub fn allows(self) -> bool {
        matches!(self, Self::Open | Self::Acl(true) | Self::Setting(true))
    }

    /// Consul's words for the reason.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Open | Self::Acl(_) => "Default behavior configured by ACLs",
            Self::Setting(_) => "Default intention policy",
        }
    }
}

impl ConnectOp {
    /// Whether the operation changes something.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Configure { .. } | Self::WriteIntention(_))
    }

    /// Whether the operation makes a certificate.
    pub fn signs(&self) -> bool {
        matches!(self, Self::SignLeaf { .. } | Self::SignIntermediate { .. })
    }

    /// Whether agents keep the answer for outages, because proxies or the topology need it.
    pub fn is_kept(&self) -> bool {
        matches!(
            self,
            Self::Roots | Self::Intentions(IntentionRead::All | IntentionRead::ByDestinations(_))
        )
    }
}

impl From<ConnectOp> for Op {
    fn from(op: ConnectOp) -> Self {
        Op::Connect(Box::new(op))
    }
}

impl From<ConnectReply> for Body {
    fn from(reply: ConnectReply) -> Self {
        Body::Connect(Box::new(reply))
    }
}

impl Body {
    /// Returns the reply, if it belongs to a [`ConnectOp`].
    pub fn connect(&self) -> Option<&ConnectReply> {
        if let Body::Connect(reply) = self { Some(reply) } else { None }
    }
}
