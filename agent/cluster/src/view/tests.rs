mod long_lists;
mod merge;
mod outage;
mod permissions;
mod queries;
mod read_plan;

use std::sync::Mutex;

use model::rpc::{Body, Instance, Meta};
use tokio::time::Instant;

use super::follow::{BURST, MISSING_IDLE_MAX, SIZE_PAUSE_MAX};
use super::missing_names::READS_BEFORE_FOLLOWING;
use super::*;
use crate::fake::FakeServers;

/// Servers that answer every question with one list of names, or with an error.
struct Servers {
    fake: FakeServers,
    content: Arc<Mutex<Content>>,
}

struct Content {
    index: u64,
    names: Vec<Name>,
    failure: Option<RpcError>,
}

impl Servers {
    fn new() -> Self {
        let content = Content { index: 1, names: Vec::new(), failure: None };
        let content = Arc::new(Mutex::new(content));
        let current = Arc::clone(&content);
        // Delay each answer, so that other requests can arrive in the meantime.
        let delay = |_: &Request| tokio::time::sleep(Duration::from_millis(5));
        let fake = FakeServers::delayed(delay, move |request| {
            let content = rt::lock(&current);
            if let Some(error) = &content.failure {
                return Err(error.clone());
            }
            let meta = Meta {
                index: LogIndex(content.index),
                known_leader: true,
                last_contact_ms: 3,
                consistency: request.consistency,
                filtered: false,
            };
            Ok(Reply { meta, body: Body::Names(content.names.clone()) })
        });
        Self { fake, content }
    }

    fn put(&self, index: u64, names: &[&str]) {
        let names = names.iter().map(|name| Name::from(*name)).collect();
        let mut content = rt::lock(&self.content);
        (content.index, content.names) = (index, names);
        drop(content);
        self.fake.notify();
    }

    /// Makes every request fail with this error. `None` lets requests succeed again.
    fn set_failure(&self, failure: Option<RpcError>) {
        rt::lock(&self.content).failure = failure;
        self.fake.notify();
    }

    /// Makes all servers unreachable, or brings them back.
    fn set_reachable(&self, reachable: bool) {
        self.fake.set_link(reachable, reachable);
        self.set_failure((!reachable).then_some(RpcError::NoServers));
    }

    fn asked(&self) -> usize {
        self.fake.request_count()
    }

    /// Returns the number of reads that wait for a change.
    fn waiting(&self) -> usize {
        *self.fake.waiting().borrow()
    }
}

fn question(service: &str) -> ViewQuery {
    ViewQuery::new(Op::HealthService {
        service: service.into(),
        tags: Vec::new(),
        meta: Default::default(),
        connect: false,
    })
}

struct ViewFixture {
    servers: Servers,
    view: Arc<View>,
    tasks: Tasks,
}

fn fixture() -> ViewFixture {
    let (servers, tasks) = (Servers::new(), Tasks::new());
    let view = View::new(servers.fake.backend(), Clock::system(), Rng::from_seed(7), &tasks);
    ViewFixture { servers, view, tasks }
}

fn names(answer: &ViewAnswer) -> Vec<String> {
    let Body::Names(names) = &answer.reply.body else { panic!("names were put") };
    names.iter().map(|name| name.to_string()).collect()
}

/// Lets other tasks run until `done` returns true, while the clock is paused.
async fn until(mut done: impl FnMut() -> bool) {
    for _ in 0..100_000 {
        if done() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    panic!("never came true");
}

#[tokio::test(start_paused = true)]
async fn equal_questions_share_one_read() {
    let ViewFixture { servers, view, tasks } = fixture();
    servers.put(5, &["a"]);
    let asked = (0..50).map(|_| view.ask(question("web")));
    for answer in futures_util::future::join_all(asked).await {
        assert_eq!(names(&answer.expect("answered")), ["a"]);
    }
    // All 50 requests share the first read. A second read then waits for a change.
    until(|| servers.waiting() == 1).await;
    for _ in 0..100 {
        view.ask(question("web")).await.expect("held");
    }
    assert_eq!(servers.asked(), 2);
    assert_eq!(view.len(), 1);
    assert!(tasks.stop_and_wait(Duration::from_secs(1)).await.unfinished.is_empty());
}

#[tokio::test(start_paused = true)]
async fn version_changes_only_with_the_rows() {
    let ViewFixture { servers, view, .. } = fixture();
    servers.put(5, &["a"]);
    let (held, answer) =
        view.hold(question("web"), view.deadline(ASK_HOLD)).await.expect("answered");
    let first = held.version_of(&answer).expect("held");
    servers.put(6, &["a", "b"]);
    until(|| held.version() != Some(first)).await;
    let (_, answer) = view.held(&question("web")).expect("held");
    assert_eq!(names(&answer), ["a", "b"]);
    // The index has changed, the rows have not.
    let second = held.version();
    let asked = servers.asked();
    servers.put(7, &["a", "b"]);
    until(|| servers.asked() > asked).await;
    assert_eq!(held.version(), second);
    // A change is also noticed if the index went back.
    servers.put(2, &["c"]);
    until(|| held.version() != second).await;
    let (_, answer) = view.held(&question("web")).expect("held");
    assert_eq!(names(&answer), ["c"]);
    assert_eq!(held.age(), Duration::from_millis(3));
}

#[tokio::test(start_paused = true)]
async fn errors_are_not_cached() {
    let ViewFixture { servers, view, .. } = fixture();
    servers.set_failure(Some(RpcError::NoLeader));
    let failed = view.ask(question("web")).await;
    assert_eq!(failed, Err(ViewError::Rpc(RpcError::NoLeader)));
    until(|| view.is_empty()).await;
    servers.set_failure(None);
    servers.put(5, &["a"]);
    assert_eq!(names(&view.ask(question("web")).await.expect("answered")), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn outage_ages_cached_answers_and_fails_new_questions() {
    let ViewFixture { servers, view, .. } = fixture();
    servers.put(5, &["a"]);
    let (held, _) = view.hold(question("web"), view.deadline(ASK_HOLD)).await.expect("answered");
    servers.set_reachable(false);
    until(|| !held.current()).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(names(&view.ask(question("web")).await.expect("held")), ["a"]);
    assert!(held.age() >= Duration::from_secs(30));
    let before = tokio::time::Instant::now();
    assert_eq!(view.ask(question("db")).await, Err(ViewError::Outage));
    assert_eq!(before.elapsed(), Duration::ZERO);
    // The servers can be reached again, and there is a change.
    servers.put(9, &["b"]);
    servers.set_reachable(true);
    until(|| held.current()).await;
    assert_eq!(names(&view.ask(question("web")).await.expect("held")), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn refusal_replaces_the_cached_answer() {
    let ViewFixture { servers, view, .. } = fixture();
    let (held, _) = view.hold(question("web"), view.deadline(ASK_HOLD)).await.expect("answered");
    let refusal = RpcError::PermissionDenied("service:read".into());
    servers.set_failure(Some(refusal.clone()));
    until(|| held.version().is_none()).await;
    assert_eq!(view.ask(question("web")).await, Err(ViewError::Rpc(refusal)));
}

#[tokio::test(start_paused = true)]
async fn a_service_without_instances_is_followed_only_while_it_is_asked_for() {
    let servers = FakeServers::new(|request| {
        let meta = Meta::new(LogIndex(1), request.consistency);
        Ok(Reply { meta, body: Body::Instances([].into()) })
    });
    let tasks = Tasks::new();
    let view = View::new(servers.backend(), Clock::system(), Rng::from_seed(7), &tasks);

    view.ask(question("gone")).await.expect("answered");
    let (held, _) = view.hold(question("wanted"), view.deadline(ASK_HOLD)).await.expect("answered");
    for _ in 0..4 {
        tokio::time::sleep(MISSING_IDLE_MAX / 2).await;
        held.touch();
    }

    assert_eq!(view.len(), 1);
    assert!(held.version().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_missing_name_is_followed_only_after_repeated_lookups_and_found_once_it_appears() {
    let rows = Arc::new(Mutex::new(Vec::new()));
    let current = Arc::clone(&rows);
    let servers = FakeServers::new(move |request| {
        let meta = Meta { known_leader: true, ..Meta::new(LogIndex(1), request.consistency) };
        Ok(Reply { meta, body: Body::Instances(rt::lock(&current).clone().into()) })
    });
    let tasks = Tasks::new();
    let view = View::new(servers.backend(), Clock::system(), Rng::from_seed(7), &tasks);
    let look_up = async |name| {
        let found = view.look_up(question(name), view.deadline(ASK_HOLD)).await;
        let (handle, answer) = found.expect("answered");
        tokio::time::sleep(Duration::from_secs(1)).await;
        (handle.version().is_some(), answer.reply.body != Body::Instances([].into()))
    };

    for _ in 0..READS_BEFORE_FOLLOWING {
        assert_eq!(look_up("wanted").await, (false, false));
        assert_eq!((view.len(), *servers.waiting().borrow()), (0, 0));
    }
    assert_eq!(look_up("wanted").await, (true, false), "it is followed now");

    assert_eq!(look_up("late").await, (false, false));
    let instance = Instance { node: Arc::default(), service: Arc::default(), checks: Vec::new() };
    rt::lock(&rows).push(instance);
    assert_eq!(look_up("late").await, (true, true));
}

#[tokio::test(start_paused = true)]
async fn unused_questions_are_dropped() {
    let ViewFixture { servers, view, .. } = fixture();
    let (held, _) = view.hold(question("web"), view.deadline(ASK_HOLD)).await.expect("answered");
    view.ask(question("db")).await.expect("answered");
    for _ in 0..20 {
        tokio::time::sleep(IDLE_MAX / 10).await;
        held.touch();
    }
    assert_eq!(view.len(), 1);
    assert_eq!(servers.waiting(), 1);
    tokio::time::sleep(IDLE_MAX * 2).await;
    assert_eq!(view.len(), 0);
    assert_eq!(held.version(), None);
    assert_eq!(servers.waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn more_questions_than_fit_into_the_cache_are_answered() {
    let ViewFixture { servers, view, .. } = fixture();
    for _ in 0..2 {
        view.ask(question("web")).await.expect("answered");
    }
    let asked = (0..ENTRIES_MAX * 2).map(|i| view.ask(question(&format!("sweep-{i}"))));
    for answer in futures_util::future::join_all(asked).await {
        answer.expect("the servers are well");
    }
    assert!(view.len() <= ENTRIES_MAX);
    assert!(view.held(&question("web")).is_some(), "what is used again stays");
    until(|| servers.waiting() <= ENTRIES_MAX).await;
}

#[tokio::test(start_paused = true)]
async fn memory_of_cached_answers_is_limited() {
    let ViewFixture { servers, view, .. } = fixture();
    let name = "x".repeat(HELD_MEMORY.bytes() / 8);
    servers.put(5, &[&name]);
    for i in 0..20 {
        let answer = view.ask(question(&format!("large-{i}"))).await.expect("answered");
        assert_eq!(names(&answer).len(), 1);
        assert!(view.table.bytes() <= HELD_MEMORY.bytes());
    }
    assert!((4..8).contains(&view.len()), "{}", view.len());
    assert!(view.held(&question("large-19")).is_some(), "the newest stay");
}

#[tokio::test(start_paused = true)]
async fn answers_are_kept_while_no_server_can_be_reached() {
    let ViewFixture { servers, view, .. } = fixture();
    servers.put(5, &["a"]);
    view.ask(question("web")).await.expect("answered");
    servers.set_reachable(false);
    tokio::time::sleep(IDLE_MAX * 5).await;
    assert_eq!(names(&view.ask(question("web")).await.expect("held")), ["a"]);
    tokio::time::sleep(IDLE_MAX * 5).await;
    assert_eq!(view.len(), 1);
    // The idle time starts again when the servers are back.
    servers.set_reachable(true);
    tokio::time::sleep(IDLE_MAX / 2).await;
    assert_eq!(view.len(), 1);
    tokio::time::sleep(IDLE_MAX).await;
    assert_eq!(view.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn large_answer_that_changes_constantly_is_read_rarely() {
    const SECONDS: u64 = 20;
    for (size, fetched) in [(100, 150..1_500), (200 << 10, 11..16)] {
        let ViewFixture { servers, view, .. } = fixture();
        let name = "x".repeat(size);
        servers.put(1, &[&name]);
        view.ask(question("web")).await.expect("answered");
        let asked = servers.asked();
        for change in 0..SECONDS * 100 {
            servers.put(change + 2, &[&name, &change.to_string()]);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let count = servers.asked() - asked;
        assert!(fetched.contains(&count), "{size} bytes: {count} times");
        // After a quiet time, each of a few changes arrives at once.
        tokio::time::sleep(BURST + SIZE_PAUSE_MAX * 2).await;
        for change in 1_000_000..1_000_005 {
            servers.put(change, &[&name, &change.to_string()]);
            tokio::time::sleep(Duration::from_millis(20)).await;
            let held = view.ask(question("web")).await.expect("held");
            assert_eq!(held.reply.meta.index.0, change);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn answer_ages_while_the_servers_have_no_leader() {
    let ViewFixture { servers, view, .. } = fixture();
    let (held, _) = view.hold(question("web"), view.deadline(ASK_HOLD)).await.expect("answered");
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!((held.age(), held.current()), (Duration::from_millis(3), true));
    servers.fake.set_link(true, false);
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert!(held.age() >= Duration::from_secs(30) && !held.current(), "{:?}", held.age());
    servers.fake.set_link(true, true);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!((held.age(), held.current()), (Duration::from_millis(3), true));
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_for_a_change_share_one_read() {
    let ViewFixture { servers, view, .. } = fixture();
    servers.put(5, &["a"]);
    let wait = Duration::from_secs(600);
    let after =
        |index| view.hold_after(question("web"), view.deadline(ASK_HOLD), LogIndex(index), wait);
    let (_, answer) = after(4).await.expect("answered");
    assert_eq!(names(&answer), ["a"]);
    let watchers = futures_util::future::join_all((0..100).map(|_| after(5)));
    let change = async {
        // Wait longer than an unused entry is kept.
        tokio::time::sleep(IDLE_MAX + Duration::from_secs(100)).await;
        let asked = servers.asked();
        servers.put(6, &["b"]);
        asked
    };
    let (answers, asked) = tokio::join!(watchers, change);
    for answer in answers {
        assert_eq!(names(&answer.expect("answered").1), ["b"]);
    }
    assert!(servers.asked() <= asked + 1, "one read for all");
    // When the wait is over, the cached answer is returned.
    let began = Instant::now();
    let (_, answer) = after(6).await.expect("answered");
    assert_eq!((names(&answer), began.elapsed()), (vec!["b".to_owned()], wait));
}

#[tokio::test(start_paused = true)]
async fn stopping_agent_ends_waiting_requests() {
    let ViewFixture { view, tasks, .. } = fixture();
    let (asked, ()) = tokio::join!(view.ask(question("web")), async { tasks.stop() });
    assert_eq!(asked, Err(ViewError::Stopping));
    assert!(view.is_empty());
}

#[tokio::test(start_paused = true)]
async fn consistent_reads_are_not_cached() {
    let ViewFixture { servers, view, .. } = fixture();
    let fresh = ViewQuery { consistency: Consistency::Default, ..question("web") };
    for wanted in 1..=3 {
        view.ask(fresh.clone()).await.expect("answered");
        assert_eq!(servers.asked(), wanted);
    }
    assert!(view.is_empty());
}

#[tokio::test(start_paused = true)]
async fn cached_answer_is_never_older_than_one_of_the_leader() {
    let ViewFixture { servers, view, tasks: _tasks } = fixture();
    view.ask(question("web")).await.expect("answered");
    until(|| servers.waiting() == 1).await;
    // The read that waits is not woken, as at a server that has gone silent.
    *rt::lock(&servers.content) = Content { index: 2, names: vec!["new".into()], failure: None };
    for consistency in [Consistency::Default, Consistency::Stale] {
        let answer =
            view.ask(ViewQuery { consistency, ..question("web") }).await.expect("answered");
        assert_eq!(names(&answer), ["new"]);
    }
}
