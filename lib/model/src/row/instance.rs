//! The rows that the catalog has for instances of Nacos and Eureka in addition to their services
//! and checks.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{ClientKindV1, LeaseKeyV1, NameMap};
use crate::id::{LogIndex, Name};
use crate::text::case::fold;

/// Identifies an instance in its namespace, without regard to case.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct InstanceKeyV1 {
    /// Name of the node.
    pub node: Name,
    /// Id of the instance on that node.
    pub id: Name,
}

impl InstanceKeyV1 {
    /// Returns the key in lower case, which is how keys are compared.
    pub fn folded(&self) -> Self {
        Self { node: fold(&self.node), id: fold(&self.id) }
    }
}

/// The status that a client or an operator gives an instance. Nacos's `healthy = false` is `Down`,
/// and its `enabled = false` is `OutOfService`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum InstanceStatusV1 {
    /// The instance takes requests.
    #[default]
    Up,
    /// It has failed. Its check is critical.
    Down,
    /// It is not ready yet. Its check is critical.
    Starting,
    /// It is taken out, which Consul calls maintenance mode.
    OutOfService,
    /// Its status is not known. Its check is critical.
    Unknown,
}

/// The weight of an instance in millionths, from 0 to 65,535.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct InstanceWeightV1(pub u64);

/// The values that an operator has set for an instance. New registrations of the client do not
/// change them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceOverrideV1 {
    /// Replaces the client's status, except that it makes no failed instance healthy.
    pub status: Option<InstanceStatusV1>,
    /// Replaces the client's weight.
    pub weight: Option<InstanceWeightV1>,
    /// Replaces the client's metadata with the same keys.
    pub metadata: NameMap,
}

/// The values that a client of Nacos or Eureka has registered. The weight and metadata of the
/// instance's [`ServiceV1`](super::ServiceV1), and its checks, follow from this row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceDetailsV1 {
    /// The instance.
    pub key: InstanceKeyV1,
    /// Name of the service as the client registered it.
    pub service: Name,
    /// The protocol of the client.
    pub kind: ClientKindV1,
    /// Id of its lease of that kind. `None` if the instance stays until it is deregistered.
    pub lease: Option<u64>,
    /// The status that the client gave.
    pub status: InstanceStatusV1,
    /// The weight that the client gave.
    pub weight: InstanceWeightV1,
    /// All metadata that the client gave, also the pairs that Consul's rules forbid.
    pub metadata: NameMap,
    /// Everything else that the protocol must return. Only its adapter understands these bytes.
    pub record: Bytes,
    /// A registration with a lower number is outdated and leaves the instance as it is.
    pub version: u64,
    /// The values that an operator has set; `None` if there are none.
    pub overrides: Option<Box<InstanceOverrideV1>>,
    /// Time of the first registration, in Unix milliseconds. For display only.
    pub registered_ms: u64,
    /// Time of the last change of this row, in Unix milliseconds. For display only.
    pub updated_ms: u64,
    /// Index of the log entry that created the row.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row.
    pub modify_index: LogIndex,
}

/// The override of an instance of Nacos that has just gone. A program that restarts gets it back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptOverrideV1 {
    /// The instance, in lower case.
    pub key: InstanceKeyV1,
    /// The values that the operator had set.
    pub overrides: InstanceOverrideV1,
    /// Cluster time in milliseconds from which the row no longer counts.
    pub until_ms: u64,
}

/// Settings of a service, which exist also while it has no instances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ServiceSettingsV1 {
    /// Name of the service; unique without regard to case.
    pub name: Name,
    /// A number from 0 to 1 as text, or empty. Instances with details get it in their metadata,
    /// where DNS finds it (see [`crate::catalog::protection`]).
    pub protection_threshold: Name,
    /// Everything else: a [`ServiceRecord`](crate::instance::checker::ServiceRecord).
    pub record: Bytes,
    /// Index of the log entry that created the row; zero in commands.
    pub create_index: LogIndex,
    /// Index of the log entry that last changed the row; zero in commands.
    pub modify_index: LogIndex,
}

impl InstanceStatusV1 {
    /// Returns the name that users see, which is Eureka's.
    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "UP",
            Self::Down => "DOWN",
            Self::Starting => "STARTING",
            Self::OutOfService => "OUT_OF_SERVICE",
            Self::Unknown => "UNKNOWN",
        }
    }

    /// Whether this status makes the check of the instance critical.
    pub fn is_failure(self) -> bool {
        !matches!(self, Self::Up | Self::OutOfService)
    }
}

impl InstanceWeightV1 {
    /// The weight with which an instance gets no calls.
    pub const ZERO: Self = Self(0);
    /// The weight of an instance that was given none.
    pub const ONE: Self = Self(1_000_000);
    /// The highest weight, which is that of DNS.
    pub const MAX: Self = Self(65_535 * Self::ONE.0);

    /// Converts a number. `None` if it is not between 0 and 65,535.
    pub fn new(weight: f64) -> Option<Self> {
        let in_range = (0.0..=Self::MAX.number()).contains(&weight);
        in_range.then(|| Self((weight * Self::ONE.0 as f64).round() as u64))
    }

    /// Returns the weight as a number.
    pub fn number(self) -> f64 {
        self.0 as f64 / Self::ONE.0 as f64
    }

    /// Returns the weight for Consul's API and DNS: rounded, and at least 1.
    pub fn rounded(self) -> u16 {
        let whole = self.0.saturating_add(Self::ONE.0 / 2) / Self::ONE.0;
        u16::try_from(whole).unwrap_or(u16::MAX).max(1)
    }
}

// Applying commands depends on these functions, so their results must never change.
impl InstanceDetailsV1 {
    /// Returns the key of the instance's lease.
    pub fn lease_key(&self) -> Option<LeaseKeyV1> {
        self.lease.map(|id| LeaseKeyV1 { kind: self.kind, id })
    }

    /// Returns the status that an operator has set.
    pub fn overridden_status(&self) -> Option<InstanceStatusV1> {
        self.overrides.as_ref()?.status
    }

    /// Returns the status that makes the instance critical: the client's, or else the operator's.
    pub fn failure(&self) -> Option<InstanceStatusV1> {
        std::iter::once(self.status).chain(self.overridden_status()).find(|it| it.is_failure())
    }

    /// Whether the operator, or else the client, has taken the instance out.
    pub fn is_taken_out(&self) -> bool {
        self.overridden_status().unwrap_or(self.status) == InstanceStatusV1::OutOfService
    }

    /// Returns the operator's weight, or else the client's.
    pub fn effective_weight(&self) -> InstanceWeightV1 {
        self.overrides.as_ref().and_then(|set| set.weight).unwrap_or(self.weight)
    }

    /// Returns the client's metadata, with the operator's in place of that with the same keys.
    pub fn effective_metadata(&self) -> NameMap {
        let mut metadata = self.metadata.clone();
        if let Some(set) = &self.overrides {
            metadata.extend(set.metadata.clone());
        }
        metadata
    }

    /// Returns the pairs of [`InstanceDetailsV1::effective_metadata`] that the row of the service gets.
    /// Consul's rules forbid the others. Leaves room for the protection threshold.
    pub fn service_metadata(&self) -> NameMap {
        let allowed = self.effective_metadata().into_iter().filter(|(key, value)| {
            (1..=128).contains(&key.len())
                && key.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'_'))
                && !key.starts_with("consul-")
                && value.len() <= 512
        });
        allowed.take(63).collect()
    }

    /// Divides [`InstanceDetailsV1::effective_metadata`] into the pairs that the row of the service
    /// gets, and the others.
    pub fn split_metadata(&self) -> (NameMap, NameMap) {
        let shared = self.service_metadata();
        let all = self.effective_metadata().into_iter();
        let hidden = all.filter(|(key, _)| !shared.contains_key(key)).collect();
        (shared, hidden)
    }
}
