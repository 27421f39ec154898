//! Examples of the timeline, and of the actions that agents report.

use model::catalog::agent_action::{AgentAction, AgentActionKind};
use model::row::Status;
use model::rpc::{Body, Op};
use model::timeline::{
    CauseV1, EventKindV1, HealthV1, Timeline, TimelineEntry, TimelineEventV1, TimelineRead,
};
use model::{AclId, LogIndex};

pub(super) fn ops() -> Vec<(&'static str, Op)> {
    let read = TimelineRead {
        service: Some("web".into()),
        node: Some("n1".into()),
        since_ms: 1,
        until_ms: Some(2),
        limit: 3,
    };
    let action = AgentAction {
        kind: AgentActionKind::EndDrain,
        id: "web-1".into(),
        cause: CauseV1::AgentRequest,
        accessor: Some(AclId([4; 16])),
        client: Some([127, 0, 0, 1].into()),
        trace_id: 5,
    };
    vec![("timeline", read.into()), ("agent action", Op::AgentAction(Box::new(action)))]
}

pub(super) fn bodies() -> Vec<(&'static str, Body)> {
    let kinds = [
        EventKindV1::Registered(80),
        EventKindV1::Deregistered(CauseV1::UnknownToAgent),
        EventKindV1::Check(Status::Warning),
        EventKindV1::DrainEnded,
        EventKindV1::NodeRemoved(CauseV1::NodeReaped),
        EventKindV1::LockLost { key: "a".into(), others: 1, cause: CauseV1::CheckFailed },
        EventKindV1::Restored,
    ];
    let entry = |kind| {
        let event = TimelineEventV1 {
            index: LogIndex(7),
            wall_ms: 8,
            kind,
            node: Some("n1".into()),
            instance: Some(("web".into(), "web-1".into())),
            is_of_node: false,
            is_from_agent: true,
            before: Some(HealthV1::Maintenance),
            after: None,
            check: Some("c".into()),
            detail: Some("d".into()),
            accessor: Some("e".into()),
        };
        TimelineEntry { event: event.into(), healthy: Some(2), by: Some("f".into()) }
    };
    let timeline = Timeline {
        entries: kinds.map(entry).into(),
        has_more: true,
        is_filtered: false,
        kept_since_ms: 6,
        healthy_before: Some(1),
    };
    vec![("timeline", Body::Timeline(Box::new(timeline)))]
}
