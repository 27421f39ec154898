//! Tests with a fake leader and a fake follower that can lag behind it.

use std::sync::Mutex;

use model::LogIndex;
use model::acl::AgentTokens;
use model::appconfig::AppOp;
use model::row::AppFileIdV1;
use model::rpc::{Consistency, Meta, Op, Request};
use rt::Rng;
use tokio::time::sleep;

use super::*;
use crate::fake::{self, FakeServers, file_at};

struct Fixture {
    servers: FakeServers,
    /// The current release of every file on the leader and on the follower; 0 if there is no file.
    releases: Arc<Mutex<(u64, u64)>>,
    follower: Arc<FileFollower>,
    _tasks: Tasks,
}

fn client() -> FileClient {
    FileClient {
        identity: AppClient::default(),
        protocol: ClientProtocol::HTTP,
        dc: "".into(),
        namespace: "default".into(),
        token: "".into(),
        is_remote: false,
        hold: Duration::from_secs(7),
    }
}

fn id(name: &str) -> AppFileIdV1 {
    AppFileIdV1::new("shop", name)
}

fn app_op(request: &Request) -> &AppOp {
    let Op::AppConfig(op) = &request.op else { panic!("{request:?}") };
    op
}

impl Fixture {
    fn new(on_leader: u64, on_follower: u64) -> Self {
        let releases = Arc::new(Mutex::new((on_leader, on_follower)));
        let current = Arc::clone(&releases);
        let servers = FakeServers::new(move |request| {
            let (consistency, (on_leader, on_follower)) =
                (request.consistency, *rt::lock(&current));
            let number = if consistency == Consistency::Stale { on_follower } else { on_leader };
            let body = match app_op(request) {
                AppOp::Read { read: AppRead::File(id), .. } => {
                    AppReply::File((number > 0).then(|| file_at(id, number))).into()
                }
                _ => Body::Done,
            };
            let index = LogIndex((10 * number).max(1));
            let meta = Meta::new(index, consistency);
            Ok(Reply { meta, body })
        });
        let (tasks, clock) = (Tasks::new(), Clock::system());
        let view = View::new(servers.backend(), clock.clone(), Rng::from_seed(1), &tasks);
        let tokens = Arc::new(TokenStore::open(AgentTokens::default(), None));
        let settings = ClusterSettings { server: false, ..fake::settings() };
        let follower =
            FileFollower::start(&settings, view, servers.backend(), tokens, clock, &tasks);
        Self { servers, releases, follower, _tasks: tasks }
    }

    /// Changes the releases, and gives the view time to notice it.
    async fn set(&self, on_leader: u64, on_follower: u64) {
        *rt::lock(&self.releases) = (on_leader, on_follower);
        self.servers.notify();
        sleep(Duration::from_millis(500)).await;
    }

    /// Opens a stream for a client that has this release. Returns it with the releases that it
    /// gets.
    async fn open(&self, has: u64) -> (FileStream, Vec<u64>) {
        let known = KnownFile { release: has, hash: (has > 0).then_some([has as u8; 32]) };
        let request = StreamRequest { files: vec![(id("a"), known)], ..StreamRequest::default() };
        let opened = FileStream::open(&self.follower, client(), request).await;
        let (stream, first) = opened.expect("it opens");
        (stream, numbers(&first))
    }
}

fn numbers(update: &StreamUpdate) -> Vec<u64> {
    update.changes.iter().map(|change| change.number).collect()
}

/// Returns the releases in the next update. A heartbeat has none.
async fn next(stream: &mut FileStream) -> Vec<u64> {
    numbers(&stream.next_update().await.expect("it continues"))
}

const NOTHING: [u64; 0] = [];

#[tokio::test(start_paused = true)]
async fn a_stream_that_resumes_on_a_lagging_server_does_not_go_back() {
    let fixture = Fixture::new(4, 0);
    let (mut stream, first) = fixture.open(3).await;
    assert_eq!(first, [4]);
    for on_follower in [1, 3, 4] {
        fixture.set(4, on_follower).await;
        assert_eq!(next(&mut stream).await, NOTHING, "{on_follower}");
    }
    fixture.set(5, 5).await;
    assert_eq!(next(&mut stream).await, [5]);
    // The agent now asks another server, which lags.
    fixture.set(5, 2).await;
    assert_eq!(next(&mut stream).await, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn an_older_release_is_sent_once_the_leader_confirms_it() {
    for restored in [2, 0] {
        let fixture = Fixture::new(restored, restored);
        fixture.servers.set_link(true, false);
        sleep(Duration::from_secs(1)).await;
        let (mut stream, first) = fixture.open(3).await;
        assert_eq!(first, NOTHING);
        let heartbeat = stream.next_update().await.expect("it continues");
        assert!(heartbeat.changes.is_empty() && heartbeat.is_last_known, "{heartbeat:?}");
        fixture.servers.set_link(true, true);
        assert_eq!(next(&mut stream).await, [restored]);
    }
}

#[tokio::test(start_paused = true)]
async fn slow_readers_skip_releases_and_all_share_one_read() {
    let fixture = Fixture::new(1, 1);
    let mut streams = Vec::new();
    for _ in 0..100 {
        streams.push(fixture.open(1).await.0);
    }
    for number in 2..=5 {
        fixture.set(number, number).await;
    }
    assert_eq!(*fixture.servers.waiting().borrow(), 1);
    assert!(fixture.servers.request_count() < 10, "{}", fixture.servers.request_count());
    for stream in &mut streams {
        assert_eq!(next(stream).await, [5]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_poll_gets_nothing_older_than_its_index() {
    let fixture = Fixture::new(3, 1);
    let condition = PollCondition { index: LogIndex(30), hash: None, wait: Duration::from_secs(5) };
    let poll = async || {
        let polled = fixture.follower.poll(&client(), &id("a"), condition).await.expect("answered");
        polled.map(|polled| polled.answer.reply.meta.index.0)
    };
    assert_eq!(tokio::join!(poll(), fixture.set(3, 2)).0, None);
    let catch_up = async {
        fixture.set(3, 3).await;
        fixture.set(4, 4).await;
    };
    assert_eq!(tokio::join!(poll(), catch_up).0, Some(40));
}

#[tokio::test(start_paused = true)]
async fn subscribers_are_reported_only_while_there_are_any() {
    let fixture = Fixture::new(1, 1);
    let reports_within = async |seconds| {
        let before = fixture.servers.request_count();
        sleep(Duration::from_secs(seconds)).await;
        let sizes = |request: &Request| match app_op(request) {
            AppOp::ReportPresence(report) => Some(report.clients.len()),
            _ => None,
        };
        fixture.servers.requests()[before..].iter().filter_map(sizes).collect::<Vec<_>>()
    };
    assert!(reports_within(60).await.is_empty());
    let stream = fixture.open(0).await;
    assert_eq!(reports_within(25).await, [1, 1, 1]);
    drop(stream);
    assert_eq!(reports_within(60).await, [0]);
}

#[tokio::test(start_paused = true)]
async fn an_agent_follows_a_limited_number_of_files() {
    let fixture = Fixture::new(1, 1);
    let subscribe =
        |n: usize| fixture.follower.subscribe(&client(), AppRead::File(id(&n.to_string())));
    let mut all: Vec<_> =
        (0..FOLLOWED_ON_CLIENT_MAX).map(|n| subscribe(n).expect("room")).collect();
    all[0].answer().await.expect("answered");
    assert_eq!(subscribe(FOLLOWED_ON_CLIENT_MAX).err(), Some(RpcError::Busy.into()));
    assert!(subscribe(0).is_ok(), "a further client of the same file costs no read");
    let other = FileClient { token: "other".into(), ..client() };
    assert!(fixture.follower.subscribe(&other, AppRead::File(id("0"))).is_ok(), "the reserve");
    all.pop();
    assert!(subscribe(FOLLOWED_ON_CLIENT_MAX).is_ok());
}

#[test]
fn hashes_are_read_as_they_are_written() {
    let hash: [u8; 32] = std::array::from_fn(|at| at as u8 * 8 + 3);
    assert_eq!(parse_hash(&hash_text(&hash).to_uppercase()), Some(hash));
    for text in [String::new(), "g".repeat(64), "0".repeat(65), "\u{e9}".repeat(32)] {
        assert_eq!(parse_hash(&text), None, "{text}");
    }
}
