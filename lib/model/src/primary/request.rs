//! The operations about the primary datacenter, and their replies. The leader handles all of them.

use serde::{Deserialize, Serialize};

use super::ObjectList;
use crate::id::{AclId, Name};
use crate::row::{HoldReasonV1, ObjectGroupV1, ObjectVersionV1, PrimaryChoiceV1, SeenChangesV1};
use crate::rpc::{Body, Op};

/// Body of [`Op::Primary`].
#[expect(missing_docs, reason = "the line above each variant says what its fields are")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PrimaryOp {
    /// Asks all datacenters for their status, and lists what this one holds back.
    Overview,
    /// Makes this datacenter the primary one. It needs `is_forced` if the old one cannot hand over.
    Promote { is_forced: bool, is_dry_run: bool },
    /// Accepts the primary datacenter's side of all differences.
    Follow { is_dry_run: bool },
    /// Reads the status of this datacenter. Only for servers.
    Status,
    /// Reads the stored choice. A blocking read waits for another one than this. Only for servers.
    Choice(Option<PrimaryChoiceV1>),
    /// Reads the objects of these groups. A blocking read waits for any other index than its own.
    Objects(Vec<ObjectGroupV1>),
    /// Makes the primary datacenter stop changing global objects, before this choice. Only for servers.
    HandOver(PrimaryChoiceV1),
    /// Reads the version of the request's token.
    OwnToken,
}

/// Body of [`Body::Primary`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrimaryReply {
    /// `Overview`.
    Overview(PrimaryOverview),
    /// `Promote`.
    Promotion(PromotionReport),
    /// `Follow`: the differences before it, and those that remain.
    Followed(DifferenceList, DifferenceList),
    /// `Status`, `HandOver`.
    Status(DatacenterStatus),
    /// `Choice`.
    Choice(Option<PrimaryChoiceV1>),
    /// `Objects`. `None` if a blocking read has ended without a change.
    Objects(Option<ObjectList>),
    /// `OwnToken`: its accessor id and its version.
    Token(AclId, ObjectVersionV1),
}

/// What one datacenter says about its part in replication.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatacenterStatus {
    /// Its name.
    pub name: Name,
    /// The datacenter that it takes for the primary one.
    pub primary: Name,
    /// The datacenter that its leader's settings name, or its own name.
    pub configured: Name,
    /// The last promotion that it knows.
    pub choice: Option<PrimaryChoiceV1>,
    /// The promotion for which it has stopped changing global objects.
    pub handover: Option<PrimaryChoiceV1>,
    /// Whether all its servers support promotions.
    pub is_upgraded: bool,
    /// Whether it has all tokens, or needs none because ACLs are disabled.
    pub has_tokens: bool,
    /// Whether it is a former primary datacenter without a token for replication.
    pub needs_token: bool,
    /// Milliseconds since the primary datacenter last confirmed its copies. `None` if it has no copies.
    pub copies_age_ms: Option<u64>,
    /// Number of differences that it holds back.
    pub held: u64,
    /// The changes that it has seen of each group that it copies.
    pub seen: Vec<(ObjectGroupV1, SeenChangesV1)>,
    /// Its auth methods, each with whether it creates global tokens. `None` without ACLs.
    pub auth_methods: Option<Vec<(Name, bool)>>,
    /// Its namespaces except `default`.
    pub namespaces: Vec<Name>,
}

/// The status of all datacenters, as one of them sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryOverview {
    /// The status of that datacenter.
    pub own: DatacenterStatus,
    /// The other datacenters by name, each with its status or the reason why it has given none.
    pub others: Vec<(Name, Result<DatacenterStatus, Name>)>,
    /// What that datacenter holds back.
    pub differences: DifferenceList,
}

/// The differences that a secondary datacenter holds back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DifferenceList {
    /// Their number.
    pub count: u64,
    /// The first of those that the token may read.
    pub listed: Vec<Difference>,
}

/// A difference between a secondary datacenter and the primary one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The kind of the object, such as `token` or `service-intentions`.
    pub kind: Name,
    /// Its id, if it has one.
    pub id: Option<AclId>,
    /// Its name, or the description of a token.
    pub name: Name,
    /// Why it is held back.
    pub reason: HoldReasonV1,
}

/// The ways in which a datacenter becomes the primary one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PromotionKind {
    /// It is the primary one already.
    Unneeded,
    /// The old primary datacenter hands over all its changes.
    Handover,
    /// The promotion happens without a handover by the old primary datacenter.
    Forced,
}

/// What a promotion does, or would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromotionReport {
    /// Its kind.
    pub kind: PromotionKind,
    /// The promoted datacenter.
    pub datacenter: Name,
    /// The datacenter that loses the role.
    pub previous: Name,
    /// In a forced promotion, why the previous primary datacenter could not hand over.
    pub cause: Name,
    /// See [`DatacenterStatus::copies_age_ms`].
    pub copies_age_ms: Option<u64>,
    /// The reachable datacenters that have changes which a forced promotion leaves out.
    pub newer: Vec<Name>,
    /// The other datacenters that do not answer. They follow when they return.
    pub silent: Vec<Name>,
    /// The auth methods of `previous` that create global tokens, and so stop working.
    pub auth_methods: Vec<Name>,
    /// The differences in which the side of the promoted datacenter wins.
    pub differences: DifferenceList,
}

impl PrimaryOp {
    /// Whether the operation changes something.
    pub fn is_change(&self) -> bool {
        matches!(
            self,
            Self::Promote { is_dry_run: false, .. }
                | Self::Follow { is_dry_run: false }
                | Self::HandOver(_)
        )
    }

    /// Whether only servers may send the operation.
    pub fn is_for_servers(&self) -> bool {
        matches!(self, Self::Status | Self::Choice(_) | Self::HandOver(_))
    }
}

impl DatacenterStatus {
    /// Whether both datacenters have, or once had, the same primary one.
    pub fn is_related(&self, other: &Self) -> bool {
        let has_had = |name: &Name| {
            self.primary == *name || self.choice.as_ref().is_some_and(|it| it.has_primary(name))
        };
        has_had(&other.primary) || other.choice.iter().flat_map(|it| &it.primaries).any(has_had)
    }
}

impl HoldReasonV1 {
    /// Returns its name in the HTTP API.
    pub fn word(self) -> &'static str {
        match self {
            Self::OnlyHere => "only-here",
            Self::OlderVersion => "older-version",
            Self::Returning => "returning",
            Self::NameTaken => "name-taken",
            Self::Linked => "linked",
        }
    }
}

impl From<PrimaryOp> for Op {
    fn from(op: PrimaryOp) -> Self {
        Op::Primary(Box::new(op))
    }
}

impl From<PrimaryReply> for Body {
    fn from(reply: PrimaryReply) -> Self {
        Body::Primary(Box::new(reply))
    }
}
