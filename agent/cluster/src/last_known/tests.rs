//! Tests with fake servers and a real file.

mod erasures;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use model::acl::AclReply;
use model::appconfig::{AppRead, AppReply, PlainText};
use model::id::AclId;
use model::query::QueryOutcome;
use model::row::{AppFileIdV1, ServiceV1};
use model::rpc::{Instance, Request, RpcResult};
use tokio::time::{sleep, timeout};

use super::*;
use crate::fake::{self, FakeServers, file_at, identity, policy};
use crate::settings::AclSettings;

/// Time after which a request that gets no answer is given up in these tests.
const LIMIT: Duration = Duration::from_secs(30);

/// Servers that answer every read with the name of one service. The name contains the servers'
/// current index. While they are down, requests to them hang. The only valid tokens are `reader`
/// and the anonymous one.
struct Servers {
    fake: FakeServers,
    index: Arc<AtomicU64>,
    up: watch::Sender<bool>,
}

impl Servers {
    fn new() -> Self {
        let (index, up) = (Arc::new(AtomicU64::new(1)), watch::Sender::new(true));
        let (current, waiting, responding) = (Arc::clone(&index), up.subscribe(), up.subscribe());
        let delay = move |_: &Request| {
            let mut up = waiting.clone();
            async move {
                up.wait_for(|up| *up).await.expect("the sender exists");
            }
        };
        let fake = FakeServers::delayed(delay, move |request| match *responding.borrow() {
            true => answer(request, current.load(Ordering::SeqCst)),
            false => Err(RpcError::NoServers),
        });
        Self { fake, index, up }
    }

    fn set_up(&self, up: bool) {
        self.up.send_replace(up);
        self.fake.set_link(up, up);
        if up {
            self.fake.notify();
        }
    }

    fn set_index(&self, index: u64) {
        self.index.store(index, Ordering::SeqCst);
        self.fake.notify();
    }
}

fn answer(request: &Request, index: u64) -> RpcResult {
    if !matches!(&*request.token, "" | "reader") {
        return Err(RpcError::AclNotFound);
    }
    let meta = Meta {
        index: LogIndex(index),
        known_leader: true,
        last_contact_ms: 0,
        consistency: request.consistency,
        filtered: true,
    };
    let body = match request.op {
        Op::AclRead(_) => Body::Acl(Box::new(AclReply::Identity(identity(AclId([7; 16]), "")))),
        _ => Body::Services(vec![(format!("s{index}").into(), Vec::new())]),
    };
    Ok(Reply { meta, body })
}

struct Fixture {
    last_known: Arc<LastKnown>,
    tasks: Tasks,
}

fn config(folder: &Path) -> ClusterSettings {
    let acl = AclSettings { enabled: true, ..AclSettings::default() };
    ClusterSettings { server: false, data_dir: Some(folder.to_owned()), acl, ..fake::settings() }
}

fn start(servers: &Servers, folder: &Path) -> Fixture {
    start_with(servers, &config(folder))
}

fn start_with(servers: &Servers, config: &ClusterSettings) -> Fixture {
    let tasks = Tasks::new();
    match policy(servers.fake.backend(), config, &tasks) {
        OutagePolicy::LastKnown(last_known) => Fixture { last_known, tasks },
        OutagePolicy::Memory | OutagePolicy::Nothing => panic!("answers are stored by default"),
    }
}

/// Name of the service in an answer, and whether the servers sent it. `None` if there was no answer
/// within [`LIMIT`].
type Seen = Option<(String, bool)>;

fn seen(name: &str, from_servers: bool) -> Seen {
    Some((name.to_owned(), from_servers))
}

impl Fixture {
    fn read(&self, token: &str) -> ReadKey {
        let op = Op::Services { meta: Default::default() };
        self.last_known.key(&op, "", &"default".into(), &token.into()).expect("a discovery read")
    }

    async fn ask(&self, servers: &Servers, token: &str) -> Seen {
        self.ask_within(servers, token, ReadBounds::default()).await
    }

    async fn ask_within(&self, servers: &Servers, token: &str, bounds: ReadBounds) -> Seen {
        let read = self.read(token);
        let request = Request {
            token: token.into(),
            min_index: bounds.after,
            wait_ms: rt::millis(bounds.wait),
            ..Request::new(Op::Services { meta: Default::default() })
        };
        let asking =
            async { self.last_known.checked(&read, servers.fake.backend().ask(request).await) };
        let asked =
            self.last_known.or_last_known(&read, bounds, asking, |it| it.kind().is_outage());
        let (reply, from_servers) = match timeout(LIMIT, asked).await.ok()?.ok()? {
            AnswerWithOrigin::Servers(reply) => (reply, true),
            AnswerWithOrigin::LastKnown(reply) => (reply, false),
        };
        assert_eq!((reply.meta.known_leader, reply.meta.filtered), (from_servers, true));
        let Body::Services(services) = reply.body else { panic!("services were asked for") };
        Some((services[0].0.to_string(), from_servers))
    }

    /// Stores the answer about a secret file with the content `password`, and returns its key.
    fn put_secret(&self, name: &str) -> ReadKey {
        self.put_file(("default", name), "", "password", true)
    }

    /// Stores the answer about a file of a namespace for a token, and returns its key.
    fn put_file(&self, file: (&str, &str), token: &str, text: &str, is_secret: bool) -> ReadKey {
        let id = AppFileIdV1::new("shop", file.1);
        let mut view = file_at(&id, 1);
        Arc::make_mut(&mut view.file).secret = is_secret;
        view.current.content.secret = is_secret;
        view.current.content.body = ContentBody::Plain(PlainText(text.to_owned().into()));
        let request = Request::new(AppRead::File(id).into());
        let read =
            self.last_known.key(&request.op, "", &file.0.into(), &token.into()).expect("stored");
        let meta = answer(&request, 10 + u64::from(is_secret)).expect("answered").meta;
        let reply = Reply { meta, body: AppReply::File(Some(view)).into() };
        self.last_known.checked(&read, Ok(reply)).expect("accepted");
        read
    }

    /// Returns the size of the content that the agent has of a file.
    async fn content_bytes(&self, read: &ReadKey) -> Option<usize> {
        let reply = self.last_known.look_up(read).await?;
        app_files::contents(&reply.body).map(app_files::carried_bytes).max()
    }

    /// Waits until the answer for a token is on disk.
    async fn written(&self, token: &str) {
        let read = self.read(token);
        let is_written = || {
            let answer = self.last_known.answers(read.share()).get(&read.bytes, 0);
            answer.is_some_and(|(info, rows)| info.bytes > 0 && rows.is_none())
        };
        while !is_written() {
            sleep(Duration::from_millis(100)).await;
        }
    }

    async fn stop(self) {
        let left = self.tasks.stop_and_wait(Duration::from_secs(10)).await;
        assert!(left.unfinished.is_empty(), "{left:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn last_answer_is_returned_without_servers_also_after_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    assert_eq!(agent.ask(&servers, "reader").await, seen("s1", true));
    agent.written("reader").await;
    servers.set_index(2);
    assert_eq!(agent.ask(&servers, "reader").await, seen("s2", true));
    servers.set_up(false);
    for limit_ms in [150, 0] {
        let before = Instant::now();
        assert_eq!(agent.ask(&servers, "reader").await, seen("s2", false));
        assert!(before.elapsed() <= Duration::from_millis(limit_ms), "{:?}", before.elapsed());
    }
    // Other tokens get nothing, whether they exist or not.
    assert_eq!((agent.ask(&servers, "").await, agent.ask(&servers, "x").await), (None, None));
    agent.stop().await;

    let agent = start(&servers, folder.path());
    let before = Instant::now();
    assert_eq!(agent.ask(&servers, "reader").await, seen("s2", false));
    assert!(before.elapsed() <= Duration::from_millis(150), "{:?}", before.elapsed());
    assert_eq!((agent.ask(&servers, "").await, agent.ask(&servers, "x").await), (None, None));
    // A server responds, but there is no leader yet.
    servers.fake.set_link(true, false);
    assert_eq!(agent.ask(&servers, "reader").await, seen("s2", false));
    servers.set_index(3);
    servers.set_up(true);
    agent.last_known.contact.until_leader().await;
    assert_eq!(agent.ask(&servers, "reader").await, seen("s3", true));
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn blocking_reads_wait_as_long_as_with_servers() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    servers.set_index(5);
    assert_eq!(agent.ask(&servers, "").await, seen("s5", true));
    let after = |index| ReadBounds {
        after: LogIndex(index),
        wait: Duration::from_secs(20),
        ..ReadBounds::default()
    };
    let wait = async |index| {
        let before = Instant::now();
        (agent.ask_within(&servers, "", after(index)).await, before.elapsed().as_secs())
    };
    let outage = async {
        sleep(Duration::from_secs(10)).await;
        servers.set_up(false);
    };
    // The servers disappear during the wait.
    assert_eq!(tokio::join!(wait(5), outage).0, (seen("s5", false), 20));
    // The servers cannot be reached when the wait begins.
    assert_eq!(wait(5).await, (seen("s5", false), 20));
    assert_eq!(wait(4).await, (seen("s5", false), 0));
    // The servers come back during the wait.
    let back = async {
        sleep(Duration::from_secs(10)).await;
        servers.set_index(6);
        servers.set_up(true);
    };
    assert_eq!(tokio::join!(wait(5), back).0, (seen("s6", true), 10));
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn impatient_read_does_not_wait_for_a_server_that_hangs() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    assert_eq!(agent.ask(&servers, "").await, seen("s1", true));
    // The servers stop responding, but the connection to them stays open.
    servers.up.send_replace(false);
    let timeout = Duration::from_millis(150);
    let bounds =
        ReadBounds { silence: Some(SilenceTimeout::fixed(timeout)), ..ReadBounds::default() };
    let before = Instant::now();
    assert_eq!(agent.ask_within(&servers, "", bounds).await, seen("s1", false));
    assert!((timeout..timeout + LOOK * 2).contains(&before.elapsed()), "{:?}", before.elapsed());
    assert_eq!(agent.ask(&servers, "").await, None, "other reads wait");
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn answers_of_servers_that_lag_behind_the_agent_are_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    servers.set_index(5);
    assert_eq!(agent.ask(&servers, "").await, seen("s5", true));
    for (index, known_leader, accepted) in [(4, false, false), (5, false, true), (4, true, true)] {
        let request = Request::new(Op::Services { meta: Default::default() });
        let mut reply = answer(&request, index).expect("answered");
        reply.meta.known_leader = known_leader;
        let checked = agent.last_known.checked(&agent.read(""), Ok(reply));
        assert_eq!(checked.is_ok(), accepted, "{index} {known_leader}");
    }
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn answer_of_a_server_without_a_leader_is_stored_if_it_is_the_first_or_newer() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    servers.set_up(false);
    for (index, stored) in [(5, "s5"), (7, "s7"), (6, "s7")] {
        let request = Request::new(Op::Services { meta: Default::default() });
        let mut reply = answer(&request, index).expect("answered");
        reply.meta.known_leader = false;
        drop(agent.last_known.checked(&agent.read(""), Ok(reply)));
        assert_eq!(agent.ask(&servers, "").await, seen(stored, false));
    }
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn answer_with_the_same_index_and_other_rows_replaces_the_stored_one() {
    for known_leader in [true, false] {
        let folder = tempfile::tempdir().expect("a folder");
        let servers = Servers::new();
        let agent = start(&servers, folder.path());
        assert_eq!(agent.ask(&servers, "reader").await, seen("s1", true));
        agent.written("reader").await;
        // The policy of the token now allows another service in place of the first.
        let request = Request::new(Op::Services { meta: Default::default() });
        let mut reply = answer(&request, 1).expect("answered");
        reply.body = Body::Services(vec![("other".into(), Vec::new())]);
        reply.meta.known_leader = known_leader;
        agent.last_known.checked(&agent.read("reader"), Ok(reply)).expect("accepted");
        servers.set_up(false);
        assert_eq!(agent.ask(&servers, "reader").await, seen("other", false));
        agent.stop().await;
        let agent = start(&servers, folder.path());
        assert_eq!(agent.ask(&servers, "reader").await, seen("other", false));
        agent.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn old_answer_is_returned_only_after_the_search_for_servers() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    let request = Request::new(Op::Services { meta: Default::default() });
    let mut reply = answer(&request, 1).expect("answered");
    reply.meta.last_contact_ms = rt::millis(RECENT) + 1;
    agent.last_known.checked(&agent.read(""), Ok(reply)).expect("accepted");
    servers.set_up(false);
    let before = Instant::now();
    assert_eq!(agent.ask(&servers, "").await, seen("s1", false));
    let took = before.elapsed();
    assert!((SEARCH_TIME / 2..SEARCH_TIME * 2).contains(&took), "{took:?}");
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn refused_reads_and_old_answers_are_not_answered() {
    let folder = tempfile::tempdir().expect("a folder");
    let servers = Servers::new();
    let agent = start(&servers, folder.path());
    for token in ["", "reader"] {
        assert_eq!(agent.ask(&servers, token).await, seen("s1", true));
        agent.written(token).await;
    }
    let refused = agent.last_known.checked(&agent.read("reader"), Err(RpcError::AclNotFound));
    assert_eq!(refused, Err(RpcError::AclNotFound));
    servers.set_up(false);
    assert_eq!(agent.ask(&servers, "reader").await, None);
    assert_eq!(agent.ask(&servers, "").await, seen("s1", false));
    // Ages are measured with the wall clock, which does not stand still in this test.
    std::thread::sleep(Duration::from_millis(5));
    let bounds = ReadBounds { age_max: Some(Duration::from_millis(1)), ..ReadBounds::default() };
    assert_eq!(agent.ask_within(&servers, "", bounds).await, None);
    agent.stop().await;
    let agent = start(&servers, folder.path());
    assert_eq!(agent.ask(&servers, "reader").await, None);
    assert_eq!(agent.ask(&servers, "").await, seen("s1", false));
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn answers_are_kept_while_the_servers_are_too_busy_to_check_the_token() {
    let folder = tempfile::tempdir().expect("a folder");
    let busy = Arc::new(AtomicBool::new(true));
    let is_busy = Arc::clone(&busy);
    let fake = FakeServers::new(move |request| match request.op {
        Op::AclRead(_) if is_busy.load(Ordering::SeqCst) => Err(RpcError::Busy),
        _ => answer(request, 1),
    });
    let servers = Servers { fake, ..Servers::new() };
    let agent = start(&servers, folder.path());
    assert_eq!(agent.ask(&servers, "reader").await, seen("s1", true));
    let is_check = |request: &Request| matches!(request.op, Op::AclRead(_));
    while !servers.fake.requests().iter().any(is_check) {
        sleep(Duration::from_millis(100)).await;
    }
    sleep(Duration::from_secs(1)).await;
    assert!(agent.last_known.may_have(&agent.read("reader")));
    busy.store(false, Ordering::SeqCst);
    agent.written("reader").await;
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn settings_decide_whether_answers_are_stored() {
    let deny =
        AclSettings { enabled: true, down_policy: DownPolicy::Deny, ..AclSettings::default() };
    type Case = (&'static str, fn(&mut ClusterSettings), bool);
    let cases: [Case; 3] = [
        ("default", |_| {}, true),
        ("off", |config| config.last_known_good_max_age = Duration::ZERO, false),
        ("server", |config| config.server = true, true),
    ];
    for (what, change, kept) in cases {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join(FILE);
        std::fs::write(&path, "").expect("written");
        let (servers, tasks) = (Servers::new(), Tasks::new());
        let mut config = config(folder.path());
        change(&mut config);
        let backend = || servers.fake.backend();
        let stores = matches!(policy(backend(), &config, &tasks), OutagePolicy::LastKnown(_));
        assert_eq!(stores, what != "off");
        tasks.stop_and_wait(Duration::from_secs(10)).await;
        assert_eq!(path.exists(), kept, "{what}");
        let config = ClusterSettings { acl: deny, ..config };
        let nothing = matches!(policy(backend(), &config, &tasks), OutagePolicy::Nothing);
        assert_eq!(nothing, what != "server");
    }
}

#[tokio::test(start_paused = true)]
async fn secrets_survive_a_restart_only_if_the_setting_allows_it() {
    for cache_secrets in [false, true] {
        let (folder, servers) = (tempfile::tempdir().expect("a folder"), Servers::new());
        let mut config = config(folder.path());
        config.last_known.cache_secrets = cache_secrets;
        let agent = start_with(&servers, &config);
        let read = agent.put_secret("db");
        while agent.last_known.answers(read.share()).has_unsaved() {
            sleep(Duration::from_millis(100)).await;
        }
        sleep(Duration::from_secs(1)).await;
        assert_eq!(agent.content_bytes(&read).await, Some(8));
        agent.stop().await;
        let agent = start_with(&servers, &config);
        assert_eq!(agent.content_bytes(&read).await, Some(if cache_secrets { 8 } else { 0 }));
        agent.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn contents_leave_the_disk_when_their_file_becomes_secret() {
    let (folder, servers) = (tempfile::tempdir().expect("a folder"), Servers::new());
    let is_on_disk = |text: &str| {
        let bytes = std::fs::read(folder.path().join(FILE)).unwrap_or_default();
        bytes.windows(text.len()).any(|window| window == text.as_bytes())
    };
    let until = async |text: &str, is_wanted: bool| {
        let waiting = async {
            while is_on_disk(text) != is_wanted {
                sleep(Duration::from_secs(1)).await;
            }
        };
        timeout(3 * LIMIT, waiting).await.expect(text);
    };

    let agent = start(&servers, folder.path());
    let elsewhere = agent.put_file(("dev", "db"), "", "harmless", false);
    // The second file must wait for the pause after the first copy.
    for name in ["db", "queue"] {
        let text = format!("password of {name}");
        agent.put_file(("default", name), "", &text, false);
        agent.put_file(("default", name), "reader", &text, false);
        until(&text, true).await;

        let read = agent.put_file(("default", name), "", &text, true);
        until(&text, false).await;
        assert_eq!(agent.content_bytes(&read).await, Some(text.len()));
    }

    agent.stop().await;
    let agent = start(&servers, folder.path());
    assert_eq!(agent.content_bytes(&elsewhere).await, Some("harmless".len()));
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn files_do_not_displace_services() {
    let (folder, servers) = (tempfile::tempdir().expect("a folder"), Servers::new());
    let mut config = config(folder.path());
    (config.last_known.discovery.answers, config.last_known.configuration.answers) = (1, 5);
    let agent = start_with(&servers, &config);
    assert_eq!(agent.ask(&servers, "").await, seen("s1", true));
    agent.written("").await;
    let files: Vec<ReadKey> = (0..100).map(|n| agent.put_secret(&n.to_string())).collect();
    assert_eq!(files.iter().filter(|read| agent.last_known.may_have(read)).count(), 5);
    servers.set_up(false);
    assert_eq!(agent.ask(&servers, "").await, seen("s1", false));
    agent.stop().await;
}

#[tokio::test]
async fn query_result_with_as_many_other_instances_replaces_the_stored_one_at_once() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = ClusterSettings { acl: AclSettings::default(), ..config(folder.path()) };
    let Fixture { last_known, .. } = &start_with(&Servers::new(), &config);
    let op = Op::PreparedQueryExecute(Box::default());
    let read = last_known.key(&op, "", &"default".into(), &"".into()).expect("a discovery read");
    for id in ["old", "new"] {
        let service = Arc::new(ServiceV1 { id: id.into(), ..ServiceV1::default() });
        let body = Body::PreparedQueryOutcome(Box::new(QueryOutcome {
            service: "web".into(),
            instances: vec![Instance { node: Arc::default(), service, checks: Vec::new() }],
            dns_ttl: Name::default(),
            datacenter: Name::default(),
            peer: Name::default(),
            failovers: 0,
            protected: false,
        }));
        let reply = Reply { body, ..answer(&Request::new(op.clone()), 1).expect("a reply") };
        last_known.store(&read, &reply);
        assert_eq!(last_known.find(&read, Some(RECENT)).await.map(|it| it.body), Some(reply.body));
    }
}
