//! The list of a file's clients, from reports that arrive at given seconds.

use std::sync::Arc;
use std::time::Duration;

use model::appconfig::StayState::{Answered, HungUp, Waiting};
use model::appconfig::{
    AppClient, ClientStay, LeftOutFiles, ListGap, PresenceList, PresenceReport, PresentClient,
    ReportedFile, StayState, SubscribedFile, UNLISTED_TAG,
};
use model::gossip::members::{Member, MemberState, Members};
use model::row::AppFileIdV1;
use model::{LogIndex, NodeId};
use state::State;
use tokio::time::Instant;

use super::SubscriberReports;
use super::subscribers::BYTES_MAX;

/// The seconds at which a stay has begun and ended. The end does not matter while it lasts.
type Stay = (u64, u64, StayState);

struct Leader {
    reports: SubscriberReports,
    members: Members,
    start: Instant,
}

impl Leader {
    fn new() -> Self {
        Self { reports: Default::default(), members: Members::default(), start: Instant::now() }
    }

    fn at(&self, second: u64) -> Instant {
        self.start + Duration::from_secs(second)
    }

    fn put(&self, second: u64, report: PresenceReport) {
        self.reports.put(report, &self.members, self.at(second));
    }

    fn report(&self, second: u64, node: &str, stays: &[Stay]) {
        self.put(second, report(second, node, stays));
    }

    fn list(&self, second: u64, name: &str) -> PresenceList {
        let (state, file) = (State::default(), AppFileIdV1::new("shop", name));
        self.reports.of(state.appconfig("dev"), "dev", &file, &self.members, self.at(second))
    }

    /// Returns the node and the doubt of each client, and then the gaps.
    fn shown(&self, second: u64) -> String {
        let list = self.list(second, "a");
        let clients = list.clients.iter().map(|(listed, doubt)| {
            let doubt = doubt.map(|it| format!("?{}", it.as_str())).unwrap_or_default();
            format!("{}{doubt}", listed.subscriber.client.node)
        });
        Vec::from_iter(clients.chain(list.gaps.iter().map(|gap| format!("{gap:?}")))).join(" ")
    }

    fn set_member(&mut self, state: MemberState, tags: &[&str]) {
        self.members.list = vec![Arc::new(Member {
            id: NodeId([1; 16]),
            generation: 1,
            name: "a".into(),
            address: ([127, 0, 0, 1], 8301).into(),
            tags: tags.iter().map(|name| ((*name).into(), "1".into())).collect(),
            state,
        })];
    }
}

/// Returns the report of programs that describe themselves alike, as it is at this second.
fn report(second: u64, node: &str, stays: &[Stay]) -> PresenceReport {
    let stay = |&(began, ended, state): &Stay| {
        let end_age_ms = if state == Waiting { 0 } else { (second - ended) * 1_000 };
        ClientStay { age_ms: (second - began) * 1_000, end_age_ms, state }
    };
    let file = AppFileIdV1::new("shop", "a");
    let client = PresentClient {
        client: AppClient::default(),
        loopback: None,
        read_label: None,
        protocol: "apollo".into(),
        namespace: "dev".into(),
        error: "".into(),
        files: vec![ReportedFile {
            held: SubscribedFile { file, release: 1, rule: "".into(), since_ms: 0 },
            read_age_ms: None,
            notified: LogIndex::ZERO,
            stays: stays.iter().map(stay).collect(),
        }],
    };
    PresenceReport { node: node.into(), clients: vec![client], ..PresenceReport::default() }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_moves_counts_once_and_leaves_when_it_hangs_up() {
    let leader = Leader::new();
    leader.report(5, "a", &[(0, 0, Waiting)]);
    leader.report(11, "b", &[(10, 0, Waiting)]);
    assert_eq!(leader.shown(11), "b?several");

    leader.report(12, "a", &[(0, 10, Answered)]);
    assert_eq!(leader.shown(12), "b");

    leader.report(16, "b", &[(10, 15, HungUp)]);
    assert_eq!(leader.shown(16), "");
}

#[tokio::test(start_paused = true)]
async fn programs_that_wait_at_the_same_time_count_as_several() {
    let leader = Leader::new();
    leader.report(5, "a", &[(0, 0, Waiting), (5, 0, Waiting)]);
    assert_eq!(leader.shown(5), "a a");

    leader.report(11, "b", &[(10, 0, Waiting)]);
    assert_eq!(leader.shown(11), "a b?several");
    leader.report(15, "a", &[(0, 0, Waiting), (5, 0, Waiting)]);
    assert_eq!(leader.shown(15), "a a b");

    // One moves, and another one does not poll again.
    leader.report(21, "a", &[(0, 20, Answered), (5, 20, Answered)]);
    leader.report(21, "b", &[(10, 0, Waiting), (20, 0, Waiting)]);
    assert_eq!(leader.shown(21), "a b b");
    assert_eq!(leader.shown(23), "a?ended b b");
}

#[tokio::test(start_paused = true)]
async fn the_last_read_counts_at_any_agent() {
    let leader = Leader::new();
    let with_read = |node, stays, release, age_ms| {
        let mut report = report(10, node, stays);
        let file = &mut report.clients[0].files[0];
        (file.held.release, file.read_age_ms) = (release, Some(age_ms));
        report
    };
    leader.put(10, with_read("b", &[], 3, 1_000));
    assert_eq!(leader.shown(10), "", "a client that only reads");

    leader.put(10, with_read("a", &[(0, 0, Waiting)], 2, 9_000));
    assert_eq!(leader.shown(10), "a");
    assert_eq!(leader.list(10, "a").clients[0].0.subscriber.files[0].release, 3);
}

#[tokio::test(start_paused = true)]
async fn the_list_is_incomplete_until_the_clients_of_a_stopped_agent_have_turned_up() {
    let stops: [fn(&mut Leader); 3] = [
        |leader| leader.reports.withdraw(&"a".into(), leader.at(6)),
        |leader| leader.set_member(MemberState::Failed, &[]),
        |leader| leader.put(6, PresenceReport { run: 1, ..report(6, "a", &[]) }),
    ];
    for stop in stops {
        let mut leader = Leader::new();
        leader.set_member(MemberState::Alive, &[]);
        leader.report(5, "a", &[(0, 0, Waiting), (0, 0, Waiting)]);
        stop(&mut leader);
        assert_eq!(leader.shown(6), r#"Stopped("a")"#);
        assert_eq!(leader.list(6, "other").gaps, []);

        leader.report(8, "b", &[(7, 0, Waiting)]);
        assert_eq!(leader.shown(8), r#"b Stopped("a")"#);
        leader.report(9, "b", &[(7, 0, Waiting), (8, 0, Waiting)]);
        assert_eq!(leader.shown(9), "b b");
    }
}

#[tokio::test(start_paused = true)]
async fn elections_silence_and_agents_that_cannot_report_leave_gaps() {
    let mut leader = Leader::new();
    leader.reports.reset(leader.start);
    leader.report(10, "a", &[(0, 0, Waiting)]);
    let shown = [29, 30, 40, 70].map(|second| leader.shown(second));
    assert_eq!(shown, ["a NewLeader", "a", r#"Stopped("a")"#, ""]);

    leader.set_member(MemberState::Alive, &[UNLISTED_TAG]);
    assert_eq!(leader.shown(70), r#"CannotReport("a")"#);
}

#[tokio::test(start_paused = true)]
async fn a_limit_spoils_only_the_lists_of_the_files_that_it_has_left_out() {
    let leader = Leader::new();
    let left_out =
        LeftOutFiles::new(vec![LeftOutFiles::hash("dev", &AppFileIdV1::new("shop", "b"))]);
    leader.put(0, PresenceReport { left_out, ..report(0, "a", &[(0, 0, Waiting)]) });
    assert_eq!(leader.shown(0), "a");
    assert_eq!(leader.list(0, "b").gaps, [ListGap::LeftOut("a".into())]);

    let mut large = report(0, "", &[(0, 0, Waiting)]);
    for node in 1..=8 {
        large.clients[0].client.id = node.to_string().repeat(BYTES_MAX / 8).into();
        leader.put(0, PresenceReport { node: node.to_string().into(), ..large.clone() });
    }
    assert_eq!(leader.shown(0), r#"1 2 3 4 5 6 7 a LeaderFull("8")"#);
    assert_eq!(leader.list(0, "c").gaps, []);
}
