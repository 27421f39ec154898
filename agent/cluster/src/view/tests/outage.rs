//! Tests of where a read gets its answer when the servers fail, and of how long that takes.

use model::row::Status;
use tempfile::TempDir;

use super::*;
use crate::fake::{self, FakeDatacenter, ServerHealth};

/// A datacenter with `web-1` on `n2` and `web-2` on `n3`.
pub(super) struct WebDatacenter {
    datacenter: FakeDatacenter,
    folder: TempDir,
}

impl WebDatacenter {
    pub(super) async fn start() -> Self {
        Self::with_rules(None).await
    }

    pub(super) async fn with_rules(rules: Option<&str>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let datacenter = FakeDatacenter::with_rules(folder.path(), rules).await;
        datacenter.register(2, "web-1");
        datacenter.register(3, "web-2");

        Self { datacenter, folder }
    }

    /// Stops all agents, and returns the data directory of the first.
    pub(super) async fn stop(self) -> TempDir {
        self.datacenter.tasks.stop_and_wait(IDLE_MAX).await;
        drop(self.datacenter);

        let closed = tokio::time::timeout(IDLE_MAX, fake::until_closed(self.folder.path()));
        closed.await.expect("the file is closed");
        self.folder
    }

    /// Returns the ids of the healthy instances in the answer, sorted and separated by spaces.
    pub(super) async fn healthy(&self, question: ViewQuery) -> Result<String, ViewError> {
        self.view.ask(question).await.map(|answer| healthy(&answer))
    }

    /// Returns the result of a read, and the milliseconds that it took.
    pub(super) async fn timed(&self, question: ViewQuery) -> (Result<String, ViewError>, u64) {
        let start = Instant::now();
        let result = self.healthy(question).await;
        (result, rt::millis(start.elapsed()))
    }
}

impl std::ops::Deref for WebDatacenter {
    type Target = FakeDatacenter;

    fn deref(&self) -> &FakeDatacenter {
        &self.datacenter
    }
}

pub(super) fn healthy(answer: &ViewAnswer) -> String {
    let rows = match &answer.reply.body {
        Body::Instances(rows) => &rows[..],
        Body::PreparedQueryOutcome(outcome) => &outcome.instances[..],
        other => panic!("no instances: {other:?}"),
    };

    let passing =
        rows.iter().filter(|row| row.checks.iter().all(|it| it.status == Status::Passing));
    let mut ids = Vec::from_iter(passing.map(|row| &*row.service.id));
    ids.sort_unstable();
    ids.join(" ")
}

pub(super) fn from_leader(question: ViewQuery) -> ViewQuery {
    ViewQuery { consistency: Consistency::Default, ..question }
}

/// Returns the source of the answer to a read for the leader, and the milliseconds that it took.
async fn source_with(
    dc: &WebDatacenter,
    policy: ReadPolicy,
    op: Op,
) -> (Option<AnswerSource>, u64) {
    let question = from_leader(ViewQuery::new(op));
    let read = ClientRead { policy, ..ClientRead::available(question, dc.view.deadline(ASK_HOLD)) };

    let start = Instant::now();
    let found = dc.view.read(&read, &*dc.view.table).await;
    (found.ok().map(|found| found.source), rt::millis(start.elapsed()))
}

#[tokio::test(start_paused = true)]
async fn the_policy_decides_who_answers_in_place_of_the_leader() {
    use AnswerSource::{LastKnown, LeaderlessServer, Merged};
    use ReadPolicy::{AsNamed, Available, PreferLeader};
    use ServerHealth::{Leaderless, Silent, Stopped};

    let web = || question("web").op;
    let cases = [
        // The outage begins while the read waits.
        (PreferLeader, Leaderless, web(), Merged, 1_990..2_200),
        (AsNamed, Leaderless, web(), Merged, 1_990..2_200),
        (Available, Leaderless, web(), Merged, 1_990..2_200),
        (PreferLeader, Silent, web(), LastKnown, 2_000..2_001),
        (PreferLeader, Stopped, web(), LastKnown, 65..101),
        (Available, Stopped, web(), LastKnown, 65..101),
        // Peers cannot correct a list of keys, and it waits for the election.
        (
            PreferLeader,
            Leaderless,
            Op::KvKeys { prefix: "".into(), separator: "".into() },
            LeaderlessServer,
            1_990..2_000,
        ),
    ];

    for (policy, health, op, expected, time) in cases {
        let dc = WebDatacenter::start().await;
        source_with(&dc, policy, op.clone()).await;
        dc.catalog.set_health(health);
        tokio::time::sleep(Duration::from_millis(10)).await;

        let (source, ms) = source_with(&dc, policy, op).await;
        assert_eq!(source, Some(expected), "{policy:?}, {health:?}");
        assert!(time.contains(&ms), "{policy:?}, {health:?}: {ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_entry_gets_the_last_known_answer_after_150_ms_of_silence() {
    let dc = WebDatacenter::start().await;
    dc.healthy(from_leader(question("web"))).await.unwrap();

    dc.catalog.set_health(ServerHealth::Silent);
    assert_eq!(dc.timed(question("web")).await, (Ok("web-1 web-2".into()), 150));
}

#[tokio::test(start_paused = true)]
async fn a_read_for_the_leader_waits_for_an_election() {
    let dc = WebDatacenter::start().await;
    dc.healthy(from_leader(question("web"))).await.unwrap();

    dc.catalog.set_health(ServerHealth::Leaderless);
    let election = async {
        tokio::time::sleep(Duration::from_millis(900)).await;
        dc.register(4, "web-3");
        dc.catalog.set_health(ServerHealth::Working);
    };
    let (read, ()) = tokio::join!(dc.timed(from_leader(question("web"))), election);

    assert_eq!(read, (Ok("web-1 web-2 web-3".into()), 900));
}

#[tokio::test(start_paused = true)]
async fn a_read_for_the_leader_is_merged_during_an_outage() {
    for health in [ServerHealth::Leaderless, ServerHealth::Stopped] {
        let dc = WebDatacenter::start().await;
        dc.healthy(from_leader(question("web"))).await.unwrap();
        dc.begin_outage(health).await;
        dc.peers.deregister(2, "web-1");
        dc.settle().await;

        let answer = dc.view.ask(from_leader(question("web"))).await.unwrap();
        assert_eq!(healthy(&answer), "web-2", "{health:?}");
        assert_eq!(answer.reply.meta.consistency, Consistency::Stale);
        assert!(answer.is_from_peers && !answer.reply.meta.known_leader);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_waits_when_an_outage_begins_does_not_wait_for_its_hold_time() {
    let dc = WebDatacenter::start().await;
    dc.healthy(from_leader(question("web"))).await.unwrap();

    dc.catalog.set_health(ServerHealth::Leaderless);
    dc.peers.deregister(2, "web-1");
    dc.view.contact().until(|status| !status.link.leader_known).await;
    tokio::time::sleep(Duration::from_secs(1)).await;

    // The first answer of an entry may come before its peers have spoken, but the next one is corrected.
    let (_, ms) = dc.timed(from_leader(question("web"))).await;
    assert!(ms <= 1_200, "{ms} ms");
    dc.settle().await;
    assert_eq!(dc.healthy(from_leader(question("web"))).await.unwrap(), "web-2");
}

#[tokio::test(start_paused = true)]
async fn a_consistent_read_fails_during_an_outage() {
    let dc = WebDatacenter::start().await;
    let consistent = ViewQuery { consistency: Consistency::Consistent, ..question("web") };
    dc.healthy(consistent.clone()).await.unwrap();

    dc.begin_outage(ServerHealth::Leaderless).await;
    assert_eq!(dc.healthy(consistent.clone()).await, Err(RpcError::NoLeader.into()));

    dc.begin_outage(ServerHealth::Stopped).await;
    assert_eq!(dc.timed(consistent).await, (Err(ViewError::Outage), 0));
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_delays_a_merged_read_by_two_seconds() {
    let dc = WebDatacenter::start().await;
    dc.healthy(question("web")).await.unwrap();
    dc.begin_outage(ServerHealth::Stopped).await;
    dc.catalog.set_health(ServerHealth::Working);
    dc.settle().await;

    dc.catalog.set_health(ServerHealth::Silent);
    assert_eq!(dc.timed(from_leader(question("web"))).await, (Ok("web-1 web-2".into()), 2_000));
}
