//! Examples of messages and log entries for replication and promotions.

use std::sync::Arc;

use model::command::Command;
use model::primary::{
    DatacenterStatus, Difference, DifferenceList, GlobalObject, ObjectList, PrimaryCommandV1,
    PrimaryOp, PrimaryOverview, PrimaryReply, PromotionKind, PromotionReport,
};
use model::row::{
    ChangeStampV1, CopyRecordV1, CopyRoundV1, GroupProgressV1, HeldDifferenceV1, HoldReasonV1,
    ObjectGroupV1, ObjectKeyV1, ObjectVersionV1, PeriodId, PrimaryChoiceV1, SeenChangesV1,
};
use model::rpc::{Body, Op};
use model::{AclId, LogIndex};

const ID: AclId = AclId([4; 16]);
const STAMP: ChangeStampV1 = ChangeStampV1 { period: PeriodId(7_000), index: LogIndex(300) };
const VERSION: ObjectVersionV1 =
    ObjectVersionV1 { created: ChangeStampV1 { index: LogIndex(3), ..STAMP }, modified: STAMP };

fn choice() -> PrimaryChoiceV1 {
    PrimaryChoiceV1 {
        number: 2,
        datacenter: "dc2".into(),
        primaries: vec!["dc1".into(), "dc2".into()],
    }
}

fn seen() -> Vec<(ObjectGroupV1, SeenChangesV1)> {
    ObjectGroupV1::ALL.map(|group| (group, SeenChangesV1(vec![STAMP]))).into()
}

fn status() -> DatacenterStatus {
    DatacenterStatus {
        name: "dc3".into(),
        primary: "dc2".into(),
        configured: "dc1".into(),
        choice: Some(choice()),
        handover: None,
        is_upgraded: true,
        has_tokens: false,
        needs_token: true,
        copies_age_ms: Some(900),
        held: 5,
        seen: seen(),
        auth_methods: Some(vec![("company".into(), true)]),
        namespaces: vec!["shop".into()],
    }
}

fn differences() -> DifferenceList {
    let reason = HoldReasonV1::Linked;
    let first = Difference { kind: "token".into(), id: Some(ID), name: "web".into(), reason };
    DifferenceList { count: 5, listed: vec![first] }
}

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    vec![
        ("primary overview", PrimaryOp::Overview.into()),
        ("primary promote", PrimaryOp::Promote { is_forced: true, is_dry_run: false }.into()),
        ("primary follow", PrimaryOp::Follow { is_dry_run: true }.into()),
        ("primary status", PrimaryOp::Status.into()),
        ("primary choice", PrimaryOp::Choice(Some(choice())).into()),
        ("primary objects", PrimaryOp::Objects(ObjectGroupV1::ALL.into()).into()),
        ("primary hand over", PrimaryOp::HandOver(choice()).into()),
        ("primary own token", PrimaryOp::OwnToken.into()),
    ]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let others = vec![("dc1".into(), Err("silent".into())), ("dc2".into(), Ok(status()))];
    let overview = PrimaryOverview { own: status(), others, differences: differences() };
    let promotion = PromotionReport {
        kind: PromotionKind::Forced,
        datacenter: "dc2".into(),
        previous: "dc1".into(),
        cause: "silent".into(),
        copies_age_ms: Some(900),
        newer: vec!["dc3".into()],
        silent: vec!["dc4".into()],
        auth_methods: vec!["company".into()],
        differences: differences(),
    };
    let [policy, _] = model::acl::builtin_policies();
    let policy = model::row::AclPolicyV1 { rules: "r".into(), description: "d".into(), ..policy };
    let list = ObjectList {
        seen: seen(),
        declined: vec![(ObjectKeyV1::entry("mesh", "mesh"), STAMP)],
        objects: vec![(GlobalObject::Policy(Arc::new(policy)), VERSION)],
    };

    vec![
        ("primary overview", PrimaryReply::Overview(overview).into()),
        ("primary promotion", PrimaryReply::Promotion(promotion).into()),
        (
            "primary followed",
            PrimaryReply::Followed(differences(), DifferenceList::default()).into(),
        ),
        ("primary status", PrimaryReply::Status(status()).into()),
        ("primary choice", PrimaryReply::Choice(Some(choice())).into()),
        ("primary objects", PrimaryReply::Objects(Some(list)).into()),
        ("primary token", PrimaryReply::Token(ID, VERSION).into()),
    ]
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let id = PeriodId(7_000);
    let held = HeldDifferenceV1 {
        reason: HoldReasonV1::Returning,
        label: "web".into(),
        created: STAMP,
        refused_secret: Some([9; 32]),
    };
    let record = CopyRecordV1 {
        version: Some(VERSION),
        declined: Some(STAMP),
        held: Some(held),
        ..CopyRecordV1::empty(ObjectKeyV1::Token(ID))
    };
    let copied = Some(CopyRoundV1 { choice: 2, time_ms: 9_000 });
    let progress = GroupProgressV1 { seen: SeenChangesV1(vec![STAMP]), copied };

    vec![
        (
            "primary turn",
            PrimaryCommandV1::Turn { id, is_primary: true, after: LogIndex(300) }.into(),
        ),
        (
            "primary choose",
            PrimaryCommandV1::Choose { choice: choice(), id, is_primary: false }.into(),
        ),
        (
            "primary hand over",
            PrimaryCommandV1::HandOver { next: choice(), token: Some(ID) }.into(),
        ),
        ("primary records", PrimaryCommandV1::Records(vec![record]).into()),
        (
            "primary copied",
            PrimaryCommandV1::Copied(vec![(ObjectGroupV1::Tokens, progress)]).into(),
        ),
        ("primary trusted root", PrimaryCommandV1::TrustedRoot(Some(("ab".into(), 9_000))).into()),
    ]
}
