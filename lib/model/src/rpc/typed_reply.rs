//! Converts the [`Body`] of a reply into the type that the caller expects.
//!
//! A server of another release may answer with another variant. The conversion then fails with
//! [`RpcError::unexpected_reply`]. A type can stand for only one variant, so callers match a variant
//! themselves if its content has a general type, such as a name or a number.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    AutopilotState, Body, CatalogLease, CatalogUsage, CoordinateMap, Instance, LockQueue,
    LockedKey, Reply, RpcError, ServerStatus,
};
use crate::acl::{AclIdentity, AclReply, GrantReply, RecheckReply};
use crate::appconfig::{
    AppReply, AppSummary, DataKeySummary, FileSummary, NewRelease, ProposedChange, SearchResults,
    SubscriberList, TagSummary,
};
use crate::catalog::node_copy::NodeCopies;
use crate::catalog::overview::{CatalogHealth, FullNode};
use crate::client_lease::LeaseReply;
use crate::connect::{CaRoots, ConnectReply, SignedCertificate};
use crate::diagnosis::{DiagnosisReply, ServerFacts};
use crate::etcd_auth::EtcdAuthReply;
use crate::history::{ChangeBatch, HistoryStatus};
use crate::id::{Name, QueryId, SessionId};
use crate::instance::{CatalogRegistration, InstanceReply};
use crate::primary::{DatacenterStatus, PrimaryOverview, PrimaryReply, PromotionReport};
use crate::range::RangeTxnOutcomeV1;
use crate::row::{
    AppPolicyV1, AutopilotV1, CheckV1, ConfigEntryV1, KvV1, NamespaceV1, NodeCoordinateV1, NodeV1,
    PreparedQueryV1, ServiceV1, SessionV1,
};
use crate::timeline::Timeline;
use crate::txn::TxnOutcomeV1;
use crate::undo::{
    KeyGaps, KeyVersions, ServerFiles, SnapshotList, UndoOverview, UndoReply, UndoReportV1,
    UndoRoom,
};
use crate::znode::ZnodeReply;

/// A node with its services, which are sorted by id.
pub type NodeWithServices = (Arc<NodeV1>, Vec<Arc<ServiceV1>>);

impl Reply {
    /// Converts the body into the type that the operation returns, and keeps the metadata.
    pub fn typed<T: TryFrom<Body>>(self) -> Result<Reply<T>, RpcError> {
        let body = self.body.try_into().map_err(|_| RpcError::unexpected_reply())?;
        Ok(Reply { meta: self.meta, body })
    }
}

/// Implements `TryFrom<Body>` for the contents of variants of `$family`, which is `Body` or a type
/// into which it converts. `boxed` says that the variants hold their contents in a `Box`.
macro_rules! contents {
    (boxed $family:ident { $($variant:ident($content:ty),)+ }) => {
        $(contents!(@one $family::$variant(found) => *found, $content);)+
    };
    ($family:ident { $($variant:ident($content:ty),)+ }) => {
        $(contents!(@one $family::$variant(found) => found, $content);)+
    };
    (@one $family:ident::$variant:ident($found:ident) => $value:expr, $content:ty) => {
        impl TryFrom<Body> for $content {
            type Error = RpcError;

            #[inline]
            fn try_from(body: Body) -> Result<Self, RpcError> {
                match $family::try_from(body) {
                    Ok($family::$variant($found)) => Ok($value),
                    _ => Err(RpcError::unexpected_reply()),
                }
            }
        }
    };
}

contents!(@one Body::Instances(found) => found.into(), Arc<[Instance]>);

contents!(Body {
    Autopilot(Option<Arc<AutopilotV1>>),
    AutopilotState(Option<Arc<AutopilotState>>),
    Batch(Vec<Result<Body, RpcError>>),
    Bool(bool),
    Checks(Vec<Arc<CheckV1>>),
    ConfigEntries(Vec<Arc<ConfigEntryV1>>),
    CoordinateMaps(Vec<CoordinateMap>),
    Coordinates(Vec<Arc<NodeCoordinateV1>>),
    FullNodes(Vec<FullNode>),
    History(Vec<HistoryStatus>),
    Keys(Vec<Bytes>),
    KvEntries(Vec<Arc<KvV1>>),
    KvEntry(Option<Arc<KvV1>>),
    Lease(CatalogLease),
    LockedKeys(Vec<LockedKey>),
    Names(Vec<Name>),
    NamespaceLives(Vec<crate::namespace::NamespaceLife>),
    Namespaces(Vec<Arc<NamespaceV1>>),
    Node(Option<NodeWithServices>),
    Nodes(Vec<Arc<NodeV1>>),
    PreparedQueries(Vec<Arc<PreparedQueryV1>>),
    PreparedQueryId(QueryId),
    Registrations(Vec<CatalogRegistration>),
    Services(Vec<(Name, Vec<Name>)>),
    Session(SessionId),
    Sessions(Vec<Arc<SessionV1>>),
    Txn(TxnOutcomeV1),
    Usage(CatalogUsage),
});

contents!(PrimaryReply {
    Overview(PrimaryOverview),
    Promotion(PromotionReport),
    Status(DatacenterStatus),
});

contents!(boxed Body {
    NodeCopies(NodeCopies),
    Acl(AclReply),
    AppConfig(AppReply),
    CatalogHealth(CatalogHealth),
    Changes(ChangeBatch),
    ClientInstances(InstanceReply),
    ClientLease(LeaseReply),
    Connect(ConnectReply),
    Diagnosis(DiagnosisReply),
    EtcdAuth(EtcdAuthReply),
    LockQueue(LockQueue),
    Primary(PrimaryReply),
    RangeTxn(RangeTxnOutcomeV1),
    ServerStatus(ServerStatus),
    Timeline(Timeline),
    Undo(UndoReply),
    Znode(ZnodeReply),
});

contents!(AclReply {
    Grants(GrantReply),
    Identity(AclIdentity),
    Recheck(RecheckReply),
});

contents!(AppReply {
    Apps(Vec<AppSummary>),
    DataKeys(Vec<DataKeySummary>),
    List(Vec<FileSummary>),
    NewReleases(Vec<NewRelease>),
    Policy(Arc<AppPolicyV1>),
    Proposals(Vec<ProposedChange>),
    Search(SearchResults),
    Subscribers(SubscriberList),
    Tags(Vec<TagSummary>),
});

contents!(ConnectReply {
    Certificate(SignedCertificate),
    Roots(CaRoots),
});

contents!(DiagnosisReply {
    Report(Arc<ServerFacts>),
});

contents!(UndoReply {
    Files(ServerFiles),
    Overview(UndoOverview),
    Room(UndoRoom),
    Gaps(KeyGaps),
    Report(UndoReportV1),
    Snapshots(SnapshotList),
    Versions(KeyVersions),
});

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LogIndex;
    use crate::rpc::{Consistency, Meta};

    #[test]
    fn typed_reply_keeps_its_metadata() {
        let meta = Meta::new(LogIndex(7), Consistency::Stale);
        let reply = Reply { meta, body: Body::Bool(true) };
        assert_eq!(reply.typed(), Ok(Reply { meta, body: true }));
    }

    #[test]
    fn other_variants_are_unexpected() {
        let tags = |body| Vec::<TagSummary>::try_from(body);
        assert_eq!(tags(AppReply::Tags(Vec::new()).into()), Ok(Vec::new()));
        assert_eq!(tags(AppReply::Apps(Vec::new()).into()), Err(RpcError::unexpected_reply()));
        assert_eq!(tags(Body::Done), Err(RpcError::unexpected_reply()));
        assert_eq!(bool::try_from(Body::Done), Err(RpcError::unexpected_reply()));
    }
}
