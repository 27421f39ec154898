//! The requests of sessions and the four-letter words, on one agent.

use std::io::Read as _;
use std::time::Duration;

use rt::Clock;
use support::eventually;
use support::zookeeper::{
    PORT, ZookeeperClient, children, create, get, names, new_session, set, socket, sync, word,
};
use zookeeper_core::codec::{
    ConnectRequest, CreateRequest, Reply, Request, Response, WatchEvent, op,
};

use crate::harness::{DevAgent, ServerAndClient};

#[test]
fn a_connection_beyond_the_limit_is_closed_without_a_response() {
    let agent = DevAgent::start(&format!("{PORT}\nlimits {{ http_max_conns_per_client = 3 }}"));
    let _sessions = [(); 3].map(|()| ZookeeperClient::of(&agent));
    assert_eq!(socket(&agent, 2181).read(&mut [0]).expect("the end"), 0);
}

#[test]
fn the_level_debug_logs_why_a_connection_has_closed() {
    let agent = DevAgent::start(&format!("{PORT}\nlog_level = \"debug\""));
    drop(ZookeeperClient::of(&agent));
    agent.wait_for_log("connection of a ZooKeeper client closed");
}

#[test]
fn a_session_reads_and_writes_znodes_in_the_order_of_its_requests() {
    let agent = DevAgent::start(PORT);
    let mut client = ZookeeperClient::of(&agent);
    client.ok(&[create("/a", 0), create("/a/s-", 3), create("/a/c", 4), create("/a/c/d", 0)]);
    assert_eq!(client.call(children("/a", false)), names(&["c", "s-0000000000"]));
    let ephemerals = Request::GetEphemerals { prefix: "/".into() };
    assert_eq!(client.call(ephemerals), names(&["/a/s-0000000000"]));
    let descendants = Request::GetAllChildrenNumber { path: "/a".into() };
    assert_eq!(client.call(descendants), Ok(Response::Number(3)));
    let config = client.call(get("/zookeeper/config", true));
    assert!(matches!(&config, Ok(Response::Data(Some(data), _)) if data.is_empty()), "{config:?}");

    let new = CreateRequest::new("/t", b"", 5);
    let with_ttl =
        |ttl_ms| Request::Create(CreateRequest { op: op::CREATE_TTL, ttl_ms, ..new.clone() });
    let without_acl = Request::Create(CreateRequest { acl: Vec::new(), flags: 0, ..new.clone() });
    let refused = [create("/a", 0), create("/b", 9), get("a", false), without_acl, with_ttl(0)];
    assert_eq!(client.codes(&refused), [-110, -8, -8, -114, -8]);
    assert!(matches!(client.call(with_ttl(600_000)), Ok(Response::Created(..))));
    assert_eq!(client.codes(&[Request::Other(op::RECONFIG), Request::Other(99)]), [-123, -6]);

    let check = Request::Check { path: "/a".into(), version: 7 };
    let failed = client.call(Request::Multi(vec![create("/m", 0), check, set("/a", "")]));
    assert_eq!(failed, Ok(Response::Multi(vec![Err(0), Err(-103), Err(-2)])));
    let read = client.call(Request::MultiRead(vec![get("/m", false), children("/a/c", false)]));
    let listed = names(&["d"]).map(|names| (op::GET_CHILDREN, names));
    assert_eq!(read, Ok(Response::Multi(vec![Err(-101), listed])));

    let round = |_| [set("/a", "1"), set("/a", "2"), get("/a", true)];
    let results = client.try_all(&(0..30).flat_map(round).collect::<Vec<_>>()).expect("answers");
    for (results, round) in results.chunks(3).zip(1..) {
        let Ok(Response::Data(_, stat)) = &results[2] else { panic!("{results:?}") };
        assert_eq!(stat.version, 2 * round);
    }
    assert_eq!(client.events(), ["3/a"; 29]);

    let server = eventually("statistics", || {
        let text = word(&agent, "stat");
        if text.contains("Mode: standalone\nNode count: 9\n") { Ok(text) } else { Err(text) }
    });
    assert!(server.starts_with("Zookeeper version: 3.9.6-") && server.contains("Clients:\n /127."));
    let id = format!("{:#x}", client.session.session_id);
    for (asked, part) in [
        ("ruok", "imok"),
        ("isro", "rw"),
        ("conf", "minSessionTimeout=1000\n"),
        ("mntr", "\nzk_ephemerals_count\t1\n"),
        ("cons", &format!(",sid={id},to=3600000,")),
        ("dump", &format!("{id}:\n\t/a/s-0000000000\n")),
        ("wchs", "1 connections watching 2 paths\nTotal watches:2\n"),
        ("srst", "Server stats reset.\n"),
        ("srvr", "\nReceived: 0\n"),
        ("wchp", "not in the whitelist"),
    ] {
        eventually(asked, || match word(&agent, asked) {
            text if text.contains(part) => Ok(()),
            text => Err(text),
        });
    }
}

#[test]
fn ephemeral_znodes_end_with_their_session_and_bad_packets_only_with_their_connection() {
    let agent = DevAgent::start(PORT);
    let (mut watcher, mut first) = (ZookeeperClient::of(&agent), ZookeeperClient::of(&agent));
    first.ok(&[create("/closed", 1), set("/closed", &"x".repeat(1_048_376))]);
    watcher.ok(&[Request::AddWatch { path: "/".into(), is_recursive: true }]);

    // A body that cannot be read is refused, and a packet above the limit ends the connection.
    first.write(&[0, 0, 0, 9, 0, 0, 0, 5, 0, 0, 0, 4, 1]);
    let reply = Reply::decode(&first.frame().expect("a reply"), op::GET_DATA).expect("a reply");
    assert_eq!((reply.xid, reply.result), (5, Err(-5)));
    assert_eq!(first.try_all(&[set("/closed", &"x".repeat(1 << 20))]), None);
    let future = ConnectRequest { last_zxid: 1 << 40, ..new_session() };
    assert!(ZookeeperClient::over(Box::new(socket(&agent, 2181)), &future).is_none());
    let wrong = ConnectRequest { password: vec![1; 16].into(), ..first.session.clone() };
    assert_eq!(ZookeeperClient::resume(&agent, &wrong).session.timeout_ms, 0);

    let mut second = ZookeeperClient::resume(&agent, &first.session);
    second.ok(&[sync()]);
    let mut third = ZookeeperClient::resume(&agent, &first.session);
    assert_eq!(second.frame(), None);
    third.ok(&[get("/closed", true), Request::CloseSession]);
    assert_eq!((third.events(), third.frame()), (vec!["2/closed".to_owned()], None));
    assert_eq!(watcher.next_event(), "2/closed");
    assert_eq!(ZookeeperClient::resume(&agent, &first.session).session.timeout_ms, 0);

    let mut silent = ZookeeperClient::of(&agent);
    silent.ok(&[create("/silent", 1)]);
    let short = ConnectRequest { timeout_ms: 1_000, ..silent.session.clone() };
    let _silent = ZookeeperClient::resume(&agent, &short);
    assert_eq!([watcher.next_event(), watcher.next_event()], ["1/silent", "2/silent"]);
    let metrics = agent.get("/v1/agent/metrics?format=prometheus").text();
    assert!(
        metrics.contains("muster_zookeeper_connections_closed{reason=\"refused\"}"),
        "{metrics}"
    );
}

#[test]
fn concurrent_writes_of_many_sessions_are_each_applied_once_and_keep_to_rate_limits() {
    const SESSIONS: usize = 16;
    const WRITES: usize = 20;
    const RATE: u32 = 100;
    // Columns: the limits, and the number of requests that they allow at once.
    for (limits, burst) in
        [(String::new(), SESSIONS * WRITES), (format!("rpc_rate = {RATE}, rpc_max_burst = 20"), 20)]
    {
        let agents = ServerAndClient::start(&format!("{PORT}\nlimits {{ {limits} }}"));
        let mut clients = [(); SESSIONS].map(|()| ZookeeperClient::of(&agents.client));
        clients[0].ok(&[create("/a", 0)]);
        let began = Clock::system().now();
        std::thread::scope(|scope| {
            for (number, client) in clients.iter_mut().enumerate() {
                scope.spawn(move || {
                    for write in 0..WRITES {
                        let path = format!("/a/{number}-{write}");
                        assert_eq!(client.call(create(&path, 0)), Ok(Response::Path(path.into())));
                    }
                });
            }
        });
        let least = Duration::from_secs((SESSIONS * WRITES - burst) as u64) / RATE;
        assert!(began.elapsed() >= least, "{limits}: {:?}", began.elapsed());
        let found = clients[0].call(children("/a", false));
        assert!(matches!(found, Ok(Response::Names(names)) if names.len() == SESSIONS * WRITES));
    }
}

#[test]
fn a_create_in_a_multi_returns_its_stat_and_its_event_has_the_same_zxid() {
    let agent = DevAgent::start(PORT);
    let (mut watcher, mut writer) = (ZookeeperClient::of(&agent), ZookeeperClient::of(&agent));
    watcher.ok(&[children("/", true)]);
    let with_stat =
        Request::Create(CreateRequest { op: op::CREATE2, ..CreateRequest::new("/a", b"", 0) });
    let result = writer.call(Request::Multi(vec![with_stat, create("/b", 0)]));
    let Ok(Response::Multi(parts)) = result else { panic!("{result:?}") };
    let [Ok((op::CREATE2, Response::Created(_, stat))), Ok((op::CREATE, _))] = &parts[..] else {
        panic!("{parts:?}")
    };
    let event = WatchEvent::decode(&watcher.frame().expect("a frame")).expect("an event");
    assert_eq!(event.zxid, stat.czxid);
}

#[test]
fn a_large_multi_read_sees_one_state() {
    let agents = ServerAndClient::start(PORT);
    let [mut reader, mut writer] = [(); 2].map(|()| ZookeeperClient::of(&agents.client));
    let data = "x".repeat(2_000);
    reader.ok(&[create("/a", 0), set("/a", &data)]);
    std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            for _ in 0..5 {
                let result = reader.call(Request::MultiRead(vec![get("/a", false); 3_000]));
                let Ok(Response::Multi(parts)) = result else { panic!("{result:?}") };
                assert!(
                    parts.len() == 3_000 && parts.iter().all(|it| it.is_ok() && *it == parts[0])
                );
            }
        });
        while !reading.is_finished() {
            writer.ok(&[set("/a", &data)]);
        }
    });
}
