//! The start and the end of a connection, the order of its requests, and its heartbeat.

use std::time::Duration;

use model::LogIndex;
use model::client_lease::RenewalResult;
use model::rpc::RpcError;
use model::znode::{SessionErrorV1, ZnodeOp, ZnodeRead, ZnodeReply, password_hash};

use super::{Fixture, SESSION, delete, exists};
use crate::codec::{ConnectRequest, ConnectResponse, Request};
use crate::{CloseReason, DriverAction};

const RENEWED: Result<RenewalResult, RpcError> = Ok(RenewalResult::Renewed(12_000));

fn response(fixture: &mut Fixture) -> ConnectResponse {
    ConnectResponse::decode(&fixture.take_output()[4..]).expect("a response")
}

#[test]
fn a_new_session_gets_a_timeout_within_the_limits() {
    for (timeout_ms, granted) in [(-1, 4_000), (5_000, 5_000), (i32::MAX, 180_000)] {
        let mut it = Fixture::connecting(&ConnectRequest { timeout_ms, ..Default::default() });
        let password_hash = password_hash(&[9; 16]);
        assert_eq!(it.op(), ZnodeOp::Open { timeout_ms: granted as u64, password_hash });
        it.reply(10, ZnodeReply::Attached(SESSION));
        let (session_id, password) = (77, vec![9; 16].into());
        let wanted = ConnectResponse { timeout_ms: granted, session_id, password, read_only: None };
        assert_eq!(response(&mut it), wanted);
    }
}

#[test]
fn a_session_that_moves_never_goes_back_in_time() {
    let request = ConnectRequest { last_zxid: 20, session_id: 77, ..Default::default() };
    let attach = |index, reply| {
        let mut it = Fixture::connecting(&request);
        assert!(matches!(it.op(), ZnodeOp::Attach { id: 77, .. }));
        it.reply(index, reply);
        it
    };
    let mut it = attach(25, ZnodeReply::Attached(SESSION));
    it.send(&[exists("/a", false)]);
    assert_eq!(it.reads().not_before, LogIndex(25));

    let mut it = attach(19, ZnodeReply::Attached(SESSION));
    assert_eq!(it.action(), Some(DriverAction::Close(CloseReason::FromFuture)));
    assert!(it.take_output().is_empty());

    let mut it = attach(19, ZnodeReply::Lost(SessionErrorV1::Expired));
    assert_eq!(it.action(), Some(DriverAction::Close(CloseReason::Expired)));
    assert_eq!(response(&mut it).timeout_ms, 0);
}

#[test]
fn requests_take_effect_in_order_and_only_pings_overtake() {
    let mut it = Fixture::open();
    let other = Request::Other(99);
    it.send(&[delete("/a"), delete("/b"), delete("/c"), exists("/a", false), other, Request::Ping]);
    let next_writes = |it: &mut Fixture| match it.op() {
        ZnodeOp::Write(batch) => (batch.first, batch.writes.len()),
        other => panic!("{other:?}"),
    };
    assert_eq!(next_writes(&mut it), (0, 3));
    assert_eq!(it.received(), "6@0");
    it.written(&[11, 12]);
    assert_eq!(next_writes(&mut it), (2, 1));

    it.session.on_reply(Err(RpcError::Busy), it.now);
    assert_eq!(it.received(), "1@11 2@12");
    assert_eq!(it.session.deadline(), it.now + Duration::from_millis(100));
    it.pass(100);
    assert_eq!(next_writes(&mut it), (2, 1));
    it.written(&[15]);
    assert_eq!(it.reads().not_before, LogIndex(15));
    it.answer(16, &[0]);
    assert_eq!(it.received(), "3@15 4@16:-101 5@16:-6");
}

#[test]
fn a_write_with_an_unknown_outcome_is_the_last_of_its_connection() {
    let mut it = Fixture::open();
    it.send(&[delete("/a")]);
    it.op();
    it.send(&[delete("/b")]);
    it.session.on_reply(Err(RpcError::NoLeader), it.now);
    assert_eq!(
        it.action(),
        Some(DriverAction::Close(CloseReason::Unavailable(RpcError::NoLeader)))
    );
    assert_eq!(it.last_received(), "");
}

#[test]
fn a_client_can_leave_without_waiting_for_the_end_of_its_session() {
    let mut it = Fixture::open();
    it.send(&[Request::CloseSession]);
    it.session.on_end_of_input();
    assert_eq!(it.op(), ZnodeOp::Close(SESSION));
    it.reply(11, ZnodeReply::Closed);
    assert_eq!(it.action(), Some(DriverAction::Close(CloseReason::SessionClosed)));
    assert_eq!((it.last_received().as_str(), it.session.unrenewed()), ("1@11", None));
}

#[test]
fn a_client_gets_answers_only_while_the_leader_confirms_its_session() {
    let mut it = Fixture::open();
    it.send(&[Request::Ping]);
    assert_eq!((it.received().as_str(), it.session.unrenewed()), ("1@0", Some(77)));
    it.pass(1_500);
    assert_eq!((it.action(), it.action()), (Some(DriverAction::Renew(77)), None));
    it.session.on_renewal(RENEWED, it.now);
    assert_eq!(it.session.unrenewed(), None);

    it.pass(4_000);
    it.send(&[Request::Ping]);
    assert_eq!((it.action(), it.received()), (Some(DriverAction::Renew(77)), String::new()));
    it.session.on_renewal(RENEWED, it.now);
    assert_eq!(it.received(), "2@0");

    it.pass(4_000);
    it.send(&[Request::Ping]);
    for _ in 0..40 {
        assert_eq!((it.action(), it.received()), (Some(DriverAction::Renew(77)), String::new()));
        it.session.on_renewal(Err(RpcError::NoLeader), it.now);
        it.pass(100);
    }
    assert_eq!(it.action(), Some(DriverAction::Close(CloseReason::Unconfirmed)));
    assert_eq!(it.last_received(), "");
}

#[test]
fn a_late_confirmation_is_repeated_before_the_client_gets_an_answer() {
    let mut it = Fixture::connecting(&ConnectRequest::default());
    it.op();
    it.pass(5_000);
    it.reply(10, ZnodeReply::Attached(SESSION));
    assert_eq!((it.action(), it.take_output().len()), (Some(DriverAction::Renew(77)), 0));
    it.session.on_renewal(RENEWED, it.now);
    assert_eq!(response(&mut it).session_id, 77);
}

#[test]
fn a_silent_client_is_not_renewed() {
    let mut it = Fixture::open();
    assert_eq!(it.session.deadline(), it.now + Duration::from_secs(12));
    it.pass(12_000);
    assert_eq!(it.action(), Some(DriverAction::Close(CloseReason::Silent)));
}

#[test]
fn a_connection_with_many_requests_is_not_read_any_further() {
    let mut it = Fixture::open();
    it.send(&vec![exists("/a", false); 1_500]);
    assert_eq!((it.session.wants_input(), it.reads().reads.len()), (false, 1_024));
    it.answer(10, &[0; 1_000]);
    assert_eq!((it.reads().reads.len(), it.session.wants_input()), (500, true));
}

#[test]
fn a_multi_read_is_one_read() {
    let mut it = Fixture::open();
    let part = Request::GetData { path: "/a".into(), watch: false };
    it.send(&[Request::MultiRead(vec![part; 1_500])]);
    assert_eq!(it.reads().reads, [ZnodeRead::Together(vec![("/a".into(), false); 1_500])]);
}

#[test]
fn reads_between_writes_share_their_operation() {
    let mut it = Fixture::open();
    it.send(&[delete("/a"), exists("/a", false), delete("/b"), exists("/b", false)]);
    let ZnodeOp::Mixed(batch, reads) = it.op() else { panic!("not mixed") };
    assert_eq!((batch.writes.len(), reads), (2, vec![vec![ZnodeRead::Stat("/a".into())]]));
}

/// The error may also mean a broken stream, so the connection must not go on with other operations.
#[test]
fn an_error_of_the_protocol_closes_the_connection() {
    let mut it = Fixture::open();
    it.send(&[exists("/a", false)]);
    assert_eq!(it.reads().reads, [ZnodeRead::Stat("/a".into())]);

    let error = RpcError::Protocol("the stream ended without a response".into());
    it.session.on_reply(Err(error.clone()), it.now);
    assert_eq!(it.session.end, Some(CloseReason::Unavailable(error)));
}
