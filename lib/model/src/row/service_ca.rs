//! The certificate authority of services.

use serde::{Deserialize, Serialize};

use super::{ConnectCaV1, ConnectRootV1, SecretV1};
use crate::id::{LogIndex, Name};

/// The authority that signs the certificates of services; at most one row, in the namespace
/// `default`. The primary datacenter has none until its authority is configured, and signs with the
/// root of [`ConnectCaV1`]. A secondary datacenter has none until a service needs a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCaV1 {
    /// Id of the primary datacenter's cluster. The trust domain is this id followed by `.consul`.
    pub cluster_id: Name,
    /// The settings of this datacenter.
    pub settings: CaSettingsV1,
    /// The trusted roots, oldest first. The last is active. Only that one has its key, and only in
    /// the primary datacenter.
    pub roots: Vec<ServiceRootV1>,
    /// Certificates in PEM format for the keys of the newest roots, newest first. Each was signed by
    /// the root before, so that peers who know only that root accept the new one.
    pub cross_signed: Vec<Name>,
    /// The certificate with which a secondary datacenter signs.
    pub intermediate: Option<IntermediateCaV1>,
    /// Index of the log entry that created the row. Ignored in commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row. In commands: the index that the stored row
    /// must have, or zero if there must be none.
    pub modify_index: LogIndex,
}

/// A trusted root.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRootV1 {
    /// The certificate.
    pub root: ConnectRootV1,
    /// When the primary datacenter removes a root that was replaced, in Unix milliseconds.
    pub removal_ms: Option<u64>,
}

/// A certificate that the primary datacenter has signed for a secondary one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntermediateCaV1 {
    /// Id of the root that signed it.
    pub root_id: Name,
    /// The certificate in PEM format.
    pub cert_pem: Name,
    /// The private key in PEM format.
    pub key_pem: SecretV1,
    /// When to replace the certificate, in Unix milliseconds.
    pub renewal_ms: u64,
}

/// The settings of an authority.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CaSettingsV1 {
    /// Validity of the certificates of services, in milliseconds.
    pub leaf_ttl_ms: u64,
    /// Validity of the certificates of secondary datacenters, in milliseconds.
    pub intermediate_ttl_ms: u64,
    /// Validity of new roots, in milliseconds.
    pub root_ttl_ms: u64,
    /// Type (`ec` or `rsa`) and size in bits of the keys of new roots, if the operator named them.
    pub key: Option<(Name, u32)>,
    /// How many certificates each server signs in a second; 0 for no limit.
    pub signatures_per_second: u32,
}

impl ServiceCaV1 {
    /// Returns the authority of a primary datacenter that has no row.
    pub fn of_first_root(first: &ConnectCaV1, settings: CaSettingsV1) -> Self {
        let trusted = |root: &ConnectRootV1| ServiceRootV1 {
            root: root.clone(),
            removal_ms: (!root.active).then_some(root.not_after_ms),
        };
        Self {
            cluster_id: Name::clone(&first.cluster_id),
            settings,
            roots: first.roots.iter().map(trusted).collect(),
            cross_signed: Vec::new(),
            intermediate: None,
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        }
    }

    /// Returns the newest root.
    pub fn active_root(&self) -> Option<&ConnectRootV1> {
        self.roots.last().map(|trusted| &trusted.root)
    }
}
