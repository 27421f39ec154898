//! Which datacenter is the primary one, and what a datacenter knows about the global objects.
//!
//! The *global objects* are policies, roles, global tokens, users and config entries. Only the primary
//! datacenter changes them, and each of its changes belongs to a *period*. A period ends with every election,
//! restore and promotion, so a period and an index name the same change in all datacenters, for ever.

use serde::{Deserialize, Serialize};

use crate::id::{AclId, LogIndex, Name};

/// Random id of a period. No period has the id 0.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct PeriodId(pub u64);

/// Names one change of a global object. The default names a change that no datacenter knows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeStampV1 {
    /// The period in which the change was made.
    pub period: PeriodId,
    /// Its index in the datacenter that made it.
    pub index: LogIndex,
}

/// The first and the last change of a global object.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectVersionV1 {
    /// Its creation.
    pub created: ChangeStampV1,
    /// Its last change.
    pub modified: ChangeStampV1,
}

/// The changes that a datacenter has seen: the last one of each period, with the oldest period first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenChangesV1(pub Vec<ChangeStampV1>);

/// The global objects that are always copied together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ObjectGroupV1 {
    /// Policies and roles.
    Policies,
    /// Global tokens and users.
    Tokens,
    /// Config entries, which include intentions.
    Entries,
}

/// Identifies a global object.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ObjectKeyV1 {
    /// A policy.
    Policy(AclId),
    /// A role.
    Role(AclId),
    /// A user, by the accessor id of its token.
    User(AclId),
    /// A token.
    Token(AclId),
    /// A config entry, by its kind and its name in lower case.
    Entry(Name, Name),
}

/// The result of a promotion.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PrimaryChoiceV1 {
    /// Rises with each promotion.
    pub number: u64,
    /// The primary datacenter.
    pub datacenter: Name,
    /// All datacenters that are or were the primary one, sorted. A datacenter whose primary one is not
    /// among them ignores the choice.
    pub primaries: Vec<Name>,
}

/// A period in which this datacenter was the primary one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnPeriodV1 {
    /// Its id.
    pub id: PeriodId,
    /// The last index before it.
    pub after: LogIndex,
    /// Its last index. `None` while it lasts.
    pub until: Option<LogIndex>,
}

/// What a datacenter knows about one group of objects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupProgressV1 {
    /// The changes that it has copied, or has made in a period that has ended.
    pub seen: SeenChangesV1,
    /// The last round of replication that was stored, if there was one.
    pub copied: Option<CopyRoundV1>,
}

/// A round of replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRoundV1 {
    /// The number of the choice at that time; 0 if there was none.
    pub choice: u64,
    /// Its time in Unix milliseconds.
    pub time_ms: u64,
}

/// The part of this datacenter in replication; at most one row, in the namespace `default`. A datacenter
/// has none until it copies, is copied from, is promoted, or is restored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryStateV1 {
    /// The last promotion. Without one, the setting `primary_datacenter` decides.
    pub choice: Option<PrimaryChoiceV1>,
    /// The promotion for which this datacenter has stopped changing global objects.
    pub handover: Option<PrimaryChoiceV1>,
    /// The token that a handover has created for this datacenter's replication.
    pub replication_token: Option<AclId>,
    /// The periods of this datacenter, oldest first. Only the last can be open.
    pub periods: Vec<OwnPeriodV1>,
    /// The progress of each [`ObjectGroupV1`], in their order.
    pub groups: [GroupProgressV1; 3],
    /// The root that this datacenter has added after its promotion, and since when all reachable
    /// datacenters trust it, in Unix milliseconds.
    pub trusted_root: Option<(Name, u64)>,
}

/// Why a secondary datacenter has not taken over the primary one's side of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HoldReasonV1 {
    /// The primary datacenter lacks the object, and has never seen it.
    OnlyHere,
    /// The primary datacenter has a version that was replaced here.
    OlderVersion,
    /// The primary datacenter has an object that was deleted here.
    Returning,
    /// Another object of this datacenter has the name or the secret.
    NameTaken,
    /// The object links to one whose name is taken.
    Linked,
}

/// A difference that a secondary datacenter holds back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldDifferenceV1 {
    /// Its cause.
    pub reason: HoldReasonV1,
    /// The name of the object, or the beginning of a token's description.
    pub label: Name,
    /// The creation of the primary datacenter's object, if that has one.
    pub created: ChangeStampV1,
    /// The hash of a secret that the primary datacenter accepts again, and this one does not.
    pub refused_secret: Option<[u8; 32]>,
}

/// What a datacenter remembers about one global object.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRecordV1 {
    /// The object.
    pub key: ObjectKeyV1,
    /// The version that this datacenter had at `index`. Later changes in its own periods replace it.
    pub version: Option<ObjectVersionV1>,
    /// A change that counts as not seen, although later ones of its period were: it was never taken over.
    pub declined: Option<ChangeStampV1>,
    /// The difference from the primary datacenter, if there is one.
    pub held: Option<HeldDifferenceV1>,
    /// Index of the log entry that stored the record. Ignored in commands.
    pub index: LogIndex,
}

impl SeenChangesV1 {
    /// Number of periods above which those without objects are forgotten, the oldest first.
    pub const PERIODS_MAX: usize = 512;

    /// Whether a change was seen.
    pub fn contains(&self, change: ChangeStampV1) -> bool {
        self.0.iter().rev().any(|last| last.period == change.period && last.index >= change.index)
    }

    /// Whether all changes of `other` were seen.
    pub fn covers(&self, other: &Self) -> bool {
        other.0.iter().all(|last| self.contains(*last))
    }

    /// Adds a change, and all earlier ones of its period.
    pub fn add(&mut self, change: ChangeStampV1) {
        match self.0.iter_mut().rfind(|last| last.period == change.period) {
            Some(last) => last.index = last.index.max(change.index),
            None => self.0.push(change),
        }
    }

    /// Forgets the oldest periods beyond [`Self::PERIODS_MAX`], except those that are in use.
    pub fn trim(&mut self, is_used: impl Fn(PeriodId) -> bool) {
        let mut surplus = self.0.len().saturating_sub(Self::PERIODS_MAX);
        self.0.retain(|last| {
            surplus = match surplus.checked_sub(1) {
                Some(left) => left,
                None => return true,
            };
            is_used(last.period)
        });
    }
}

impl ObjectGroupV1 {
    /// All groups.
    pub const ALL: [Self; 3] = [Self::Policies, Self::Tokens, Self::Entries];
}

impl ObjectKeyV1 {
    /// Returns the key of a config entry.
    pub fn entry(kind: &str, name: &str) -> Self {
        Self::Entry(kind.into(), name.to_lowercase().into())
    }

    /// Returns the group of the object.
    pub fn group(&self) -> ObjectGroupV1 {
        match self {
            Self::Policy(_) | Self::Role(_) => ObjectGroupV1::Policies,
            Self::User(_) | Self::Token(_) => ObjectGroupV1::Tokens,
            Self::Entry(..) => ObjectGroupV1::Entries,
        }
    }
}

impl PrimaryChoiceV1 {
    /// Returns the order of choices: the higher one wins. The name decides between two promotions at once.
    pub fn rank(&self) -> (u64, &str) {
        (self.number, &self.datacenter)
    }

    /// Whether a datacenter is or was the primary one.
    pub fn has_primary(&self, datacenter: &str) -> bool {
        self.primaries.iter().any(|name| **name == *datacenter)
    }

    /// Adds to the datacenters that were the primary one.
    pub fn add_primaries<'a>(&mut self, names: impl IntoIterator<Item = &'a Name>) {
        self.primaries.extend(names.into_iter().cloned());
        self.primaries.sort_unstable();
        self.primaries.dedup();
    }
}

impl PrimaryStateV1 {
    /// Returns the progress of a group.
    pub fn group(&self, group: ObjectGroupV1) -> &GroupProgressV1 {
        &self.groups[group as usize]
    }

    /// Whether this datacenter has ever copied from another one, at state version 14 or later.
    pub fn has_copied(&self) -> bool {
        self.groups.iter().any(|group| group.copied.is_some())
    }

    /// Returns the period that has not ended.
    pub fn open_period(&self) -> Option<&OwnPeriodV1> {
        self.periods.last().filter(|period| period.until.is_none())
    }

    /// Returns the stamp of a change at this index, if that belongs to a period of this datacenter.
    pub fn own_stamp(&self, index: LogIndex) -> Option<ChangeStampV1> {
        let later = self.periods.partition_point(|period| period.after < index);
        let period = self.periods.get(later.checked_sub(1)?)?;
        let is_inside = period.until.is_none_or(|until| index <= until);
        is_inside.then_some(ChangeStampV1 { period: period.id, index })
    }
}

impl CopyRecordV1 {
    /// Returns a record that remembers nothing. Storing it removes the record.
    pub fn empty(key: ObjectKeyV1) -> Self {
        Self { key, version: None, declined: None, held: None, index: LogIndex::ZERO }
    }

    /// Whether the record remembers nothing.
    pub fn is_empty(&self) -> bool {
        self.version.is_none() && self.declined.is_none() && self.held.is_none()
    }
}
