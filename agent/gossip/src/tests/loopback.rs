//! Pools with real sockets and threads, each on its own loopback address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use model::gossip::keyring::{GossipKey, KeyringAnswer, KeyringDatacenter, KeyringOp};
use model::gossip::members::{Member, MemberState, Members, Membership as _};
use model::gossip::tags::Tags;
use rt::{Clock, ConnectionLimit, Rng, Tasks};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::core::Core;
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::everywhere::ClusterKeyring as _;
use crate::io::relay;
use crate::io::stream::{self, IoStepResult};
use crate::keyring::handshake::EncryptionSettings;
use crate::keyring::query::KeyringRequest;
use crate::keyring::relay::{RelayRequest, reply};
use crate::sync::dial;
use crate::wire::buckets::BucketHashes;
use crate::wire::exchange::{FullState, HelloRefusal, RefusalKind, SyncEntry, frame};
use crate::wire::identity::Id;
use crate::{
    AnsweringNode, Gossip, GossipConfig, GossipError, JoinSettings, PoolKind, PoolSecurity,
    TOMBSTONE_TIMEOUT, Timing, join,
};

/// Time limit for each expected change.
const LIMIT: Duration = Duration::from_secs(60);

struct Node {
    gossip: Arc<Gossip>,
    tasks: Tasks,
}

fn config(host: u8, name: &str, data_dir: Option<PathBuf>) -> GossipConfig {
    let bind = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 77, 0, host)), 0);
    GossipConfig {
        pool: PoolKind::Lan,
        node_id: NodeId([host; 16]),
        node_name: name.to_owned(),
        datacenter: "dc1".to_owned(),
        label: String::new(),
        bind,
        advertise: bind,
        tags: BTreeMap::from([("role".into(), "node".into())]),
        data_dir,
        rejoin_after_leave: false,
        reconnect_timeout: Duration::from_secs(3600),
        tombstone_timeout: TOMBSTONE_TIMEOUT,
        timing: Timing::lan(),
        security: PoolSecurity::default(),
    }
}

async fn start(config: GossipConfig) -> Node {
    let tasks = Tasks::new();
    let gossip =
        crate::start(config, Clock::system(), Rng::from_seed(1), &tasks).await.expect("starts");
    gossip.open();
    Node { gossip, tasks }
}

async fn wait(node: &Node, what: &str, condition: impl Fn(&Members) -> bool) {
    let found = tokio::time::timeout(LIMIT, async {
        let mut members = node.gossip.members();
        while !condition(&members) {
            members = node.gossip.changed(members.sequence).await;
        }
    })
    .await;
    assert!(found.is_ok(), "{what}: {:?}", node.gossip.members());
}

fn state(members: &Members, name: &str) -> Option<MemberState> {
    members.by_name(name).map(|member| member.state)
}

fn settings(addresses: &[SocketAddr]) -> JoinSettings {
    JoinSettings {
        addresses: addresses.iter().map(SocketAddr::to_string).collect(),
        interval: Duration::from_secs(30),
        attempts_max: 2,
    }
}

#[tokio::test]
async fn four_real_nodes_join_leave_fail_and_come_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().to_owned();
    let first = start(config(1, "a", None)).await;
    let seed = first.gossip.local_addr();
    assert_eq!(first.gossip.members().list.len(), 1, "ourselves, from the start");
    let mut others = Vec::new();
    for (host, name) in [(2, "b"), (3, "c")] {
        others.push(start(config(host, name, None)).await);
    }
    others.push(start(config(4, "d", Some(data.clone()))).await);
    for other in &others {
        let gossip = Arc::clone(&other.gossip);
        join::run(gossip, settings(&[seed]), Clock::system(), Rng::from_seed(2))
            .await
            .expect("joined");
        assert_eq!(state(&other.gossip.members(), "a"), Some(MemberState::Alive));
    }
    for node in others.iter().chain([&first]) {
        wait(node, "all alive", |members| members.alive().count() == 4).await;
    }

    // Node `c` stops without leaving, and node `d` leaves.
    others[1].tasks.stop_and_wait(LIMIT).await;
    others[2].gossip.leave().await.expect("left");
    others[2].tasks.stop_and_wait(LIMIT).await;
    for node in [&first, &others[0]] {
        wait(node, "c failed, d left", |members| {
            state(members, "c") == Some(MemberState::Failed)
                && state(members, "d") == Some(MemberState::Left)
        })
        .await;
    }

    // Node `d` uses its saved peers only if it is configured to rejoin.
    let mut again = config(4, "d", Some(data.clone()));
    let quiet = start(again.clone()).await;
    assert!(quiet.gossip.peers.is_empty());
    let back_at = quiet.gossip.coordinate();
    quiet.tasks.stop_and_wait(LIMIT).await;
    again.rejoin_after_leave = true;
    let peers = PoolKind::Lan.peers_path(&data);
    let mut known = crate::io::peers::load(&peers).expect("readable");
    assert!(!known.left, "the last run did not leave");
    let began = back_at.expect("somewhere");
    assert_eq!(known.coordinate, Some(began), "it goes on where the run before it was");
    known.known.members = vec![seed];
    crate::io::peers::store(&peers, &known).expect("writable");
    let back = start(again).await;
    join::run(Arc::clone(&back.gossip), settings(&[]), Clock::system(), Rng::from_seed(3))
        .await
        .expect("rejoined");
    wait(&first, "d is back", |members| state(members, "d") == Some(MemberState::Alive)).await;
    assert!(first.gossip.stats()["members"] == "4");
}

#[tokio::test]
async fn joining_oneself_succeeds_and_marks_no_member_failed() {
    let node = start(config(11, "a", None)).await;
    let own = node.gossip.local_addr();
    assert_eq!(node.gossip.contact(own).await, Ok(AnsweringNode::Ourselves));
    assert_eq!(node.gossip.join(vec![own.to_string()]).await, Ok(1));
    let run = |addresses: &[SocketAddr]| {
        let gossip = Arc::clone(&node.gossip);
        join::run(gossip, settings(addresses), Clock::system(), Rng::from_seed(4))
    };
    run(&[own]).await.expect("ourselves only");
    let nobody: SocketAddr = "127.77.0.250:1".parse().expect("address");
    let error = run(&[nobody]).await.expect_err("nobody is there");
    assert!(error.to_string().starts_with("agent: max join LAN retry exhausted, exiting"));
    let error = node.gossip.join(vec![nobody.to_string()]).await.expect_err("nobody");
    assert!(error.to_string().contains("127.77.0.250:1"), "{error}");
}

#[tokio::test]
async fn a_node_that_is_alone_joins_again() {
    let first = start(config(51, "a", None)).await;
    let second = start(config(52, "b", None)).await;
    let soon = Duration::from_millis(50);
    let keep = join::keep_with(
        join::RejoinDelays { second_look: soon, thin: soon, serverless: LIMIT * 10 },
        Arc::clone(&second.gossip),
        settings(&[first.gossip.local_addr()]),
        Clock::system(),
        Rng::from_seed(5),
    );
    let joined = async {
        wait(&second, "joined", |members| members.alive().count() == 2).await;
        first.tasks.stop_and_wait(LIMIT).await;
        wait(&second, "alone", |members| members.alive().count() == 1).await;
        // The new node has the address of the stopped one, but another name and id. So `second` can
        // find the new node only through the join address.
        let mut other = config(51, "c", None);
        other.node_id = NodeId([53; 16]);
        other.bind = first.gossip.local_addr();
        other.advertise = other.bind;
        let other = start(other).await;
        wait(&second, "joined again", |members| state(members, "c") == Some(MemberState::Alive))
            .await;
        other.tasks.stop();
    };
    tokio::select! {
        never = keep => match never {},
        () = joined => {}
    }
}

#[tokio::test]
async fn members_find_the_servers_that_replace_those_of_a_datacenter() {
    // Columns: the pool, the first of four addresses, and the role and datacenter of the two members
    // that remain.
    for (pool, host, role, datacenter) in
        [(PoolKind::Lan, 201, "node", "dc1"), (PoolKind::Wan, 205, "consul", "dc2")]
    {
        let member = |host: u8, name: &str, role: &str, datacenter: &str| {
            let tags = [("role".into(), role.into()), ("dc".into(), datacenter.into())].into();
            GossipConfig { pool, tags, datacenter: datacenter.into(), ..config(host, name, None) }
        };
        let old = start(member(host, "old", "consul", "dc1")).await;
        let seed = old.gossip.local_addr();
        let first = start(member(host + 1, "a", role, datacenter)).await;
        let second = start(member(host + 2, "b", role, datacenter)).await;
        for node in [&second, &first] {
            node.gossip.contact(seed).await.expect("joined");
        }
        // One of the join addresses always answers, but does not lead to a server.
        let keep = join::keep_with(
            join::RejoinDelays {
                second_look: LIMIT * 10,
                thin: LIMIT * 10,
                serverless: Duration::from_millis(50),
            },
            Arc::clone(&first.gossip),
            settings(&[seed, second.gossip.local_addr()]),
            Clock::system(),
            Rng::from_seed(5),
        );
        let replaced = async {
            wait(&first, "joined", |members| members.alive().count() == 3).await;
            old.tasks.stop_and_wait(LIMIT).await;
            wait(&first, "no server", |members| members.alive().count() == 2).await;
            let new = member(host + 3, "new", "consul", "dc1");
            let new = start(GossipConfig { bind: seed, advertise: seed, ..new }).await;
            wait(&second, "found", |members| state(members, "new") == Some(MemberState::Alive))
                .await;
            new.tasks.stop();
        };
        tokio::select! {
            never = keep => match never {},
            () = replaced => {}
        }
    }
}

#[tokio::test]
async fn dead_peers_of_the_last_run_are_not_contacted_once_there_are_live_members() {
    let dir = tempfile::tempdir().expect("a directory");
    let nobody: SocketAddr = "127.77.0.251:1".parse().expect("address");
    let mut known = crate::io::peers::PeersFile::default();
    known.known.members = vec![nobody];
    let path = PoolKind::Lan.peers_path(dir.path());
    crate::io::peers::store(&path, &known).expect("writable");
    let node = start(config(61, "a", Some(dir.path().to_owned()))).await;
    assert_eq!(node.gossip.peers.members, [nobody]);
    let other = start(config(62, "b", None)).await;
    other.gossip.contact(node.gossip.local_addr()).await.expect("joined");
    let gossip = Arc::clone(&node.gossip);
    let run = join::run(gossip, settings(&[]), Clock::system(), Rng::from_seed(6));
    tokio::time::timeout(LIMIT, run).await.expect("it ends").expect("joined");
}

#[tokio::test]
async fn a_bound_pool_answers_no_requests_until_it_is_open() {
    let node = start(config(21, "a", None)).await;
    let tasks = Tasks::new();
    let closed = crate::start(config(22, "b", None), Clock::system(), Rng::from_seed(1), &tasks)
        .await
        .expect("starts");
    let to = closed.local_addr();
    let gossip = Arc::clone(&node.gossip);
    let mut asked = Box::pin(async move { gossip.contact(to).await });
    let early = tokio::time::timeout(Duration::from_millis(300), &mut asked).await;
    assert!(early.is_err(), "{early:?}");
    closed.open();
    assert_eq!(asked.await, Ok(AnsweringNode::Member("b".into())));
}

fn key(n: u8) -> GossipKey {
    GossipKey::new(&[n; 32]).expect("32 bytes")
}

/// Starts the LAN pool and the WAN pool of a server, with key 1.
async fn start_server(host: u8, datacenter: &str) -> (Node, Node) {
    let tags = [("role", "consul"), ("dc", datacenter), ("wan_join_port", "1")];
    let tags: BTreeMap<_, _> = tags.map(|(name, value)| (name.into(), value.into())).into();
    let mut lan = config(host, "a", None);
    (lan.datacenter, lan.tags) = (datacenter.to_owned(), tags.clone());
    lan.security.keys = vec![key(1)];
    let mut wan = config(host, &format!("a.{datacenter}"), None);
    (wan.datacenter, wan.tags) = (datacenter.to_owned(), tags);
    wan.pool = PoolKind::Wan;
    let lan = start(lan).await;
    let tasks = Tasks::new();
    let wan = crate::start(wan, Clock::system(), Rng::from_seed(1), &tasks).await;
    let wan = wan.expect("starts");
    lan.gossip.set_wan(Arc::clone(&wan));
    wan.open();
    (lan, Node { gossip: wan, tasks })
}

#[tokio::test]
async fn wan_pool_uses_the_keys_of_the_lan_pool_and_refuses_lan_members() {
    let (lan, wan) = start_server(81, "dc1").await;
    let (other_lan, other_wan) = start_server(82, "dc2").await;
    let to = other_wan.gossip.local_addr();
    // Retry, because the WAN pools get their keys a moment after their start.
    while wan.gossip.contact(to).await != Ok(AnsweringNode::Member("a.dc2".into())) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    wait(&other_wan, "the servers of both", |members| members.alive().count() == 2).await;
    assert_eq!(lan.gossip.wan_members(), wan.gossip.members());
    for (from, to) in [(&lan, to), (&wan, other_lan.gossip.local_addr())] {
        let error = from.gossip.contact(to).await.expect_err("another kind of pool").to_string();
        assert!(error.contains("gossip port"), "{error}");
    }

    let said = lan.gossip.keyring(KeyringOp::Install(key(2))).await.expect("answered");
    assert!(matches!(said[0].answer, KeyringAnswer::Keys(_)), "{said:?}");
    lan.gossip.keyring(KeyringOp::Use(key(2))).await.expect("answered");
    let error = loop {
        match wan.gossip.contact(to).await {
            Ok(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            Err(error) => break error.to_string(),
        }
    };
    assert!(error.contains("wrong gossip key"), "the other server lacks the new key: {error}");
}

#[tokio::test]
async fn keys_are_changed_in_all_datacenters_or_in_none() {
    let (one, one_wan) = start_server(83, "dc1").await;
    let (two, two_wan) = start_server(84, "dc2").await;
    while one_wan.gossip.contact(two_wan.gossip.local_addr()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // A client agent does not know the other datacenter, so it has to ask a server.
    let mut client = config(85, "c", None);
    client.tags.insert("dc".into(), "dc1".into());
    client.security.keys = vec![key(1)];
    let client = start(client).await;
    client.gossip.contact(one.gossip.local_addr()).await.expect("joined");
    for node in [&one, &client, &one_wan, &two_wan] {
        wait(node, "both members", |members| members.alive().count() == 2).await;
    }
    // Makes a keyring request at `node`. Returns one text for each member: the first byte of each
    // of its keys, or the reason for its refusal.
    let ask = async |node: &Node, op: KeyringOp| {
        let shown = |key: &model::Name| match key.parse::<GossipKey>() {
            Ok(key) => key.bytes()[0].to_string(),
            Err(_) => key.to_string(),
        };
        let mut found = Vec::new();
        for datacenter in node.gossip.request(op, false).await.expect("answered").datacenters {
            for member in datacenter.members.expect("reached") {
                found.push(match member.answer {
                    KeyringAnswer::Keys(keys) => {
                        let keys: Vec<_> = keys.iter().map(shown).collect();
                        format!("{}.{} {}", member.name, datacenter.name, keys.join(" "))
                    }
                    KeyringAnswer::Refused(why) | KeyringAnswer::Silent(why) => why,
                });
            }
        }
        found
    };
    let all = |keys: &str| ["a.dc1", "c.dc1", "a.dc2"].map(|name| format!("{name} {keys}"));
    const MISSING: &str = "requested key is not in the keyring";
    assert_eq!(ask(&client, KeyringOp::List).await, all("1"));
    assert_eq!(ask(&client, KeyringOp::Use(key(2))).await, [MISSING; 3]);
    assert_eq!(ask(&client, KeyringOp::Install(key(2))).await, all("1 2"));
    let from_two = ask(&two, KeyringOp::Use(key(2))).await;
    assert_eq!(from_two, ["a.dc2 2 1", "a.dc1 2 1", "c.dc1 2 1"]);
    assert_eq!(ask(&client, KeyringOp::Remove(key(1))).await, all("2"));
    // Only one datacenter has key 3. So this key cannot become primary, not even in that
    // datacenter.
    one.gossip.keyring(KeyringOp::Install(key(3))).await.expect("installed");
    let refused = ask(&one, KeyringOp::Use(key(3))).await;
    assert_eq!(refused, ["a.dc1 2 3", "c.dc1 2 3", MISSING]);
    assert_eq!(ask(&one, KeyringOp::List).await, ["a.dc1 2 3", "c.dc1 2 3", "a.dc2 2"]);
}

/// Parameters for streams without encryption.
fn plain() -> HandshakeParams {
    let terms = EncryptionSettings::new(&PoolSecurity::default());
    HandshakeParams { terms, nonce: [1; 16], source: [0; 4].into() }
}

/// Listens on a free port, and returns a member with the address of this port.
async fn listen(name: &str) -> (TcpListener, Arc<Member>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let member = Member {
        id: NodeId([1; 16]),
        generation: 1,
        name: name.into(),
        address: listener.local_addr().expect("an address"),
        tags: Tags::default(),
        state: MemberState::Alive,
    };
    (listener, Arc::new(member))
}

#[tokio::test]
async fn a_relayed_request_to_a_silent_member_ends() {
    let (listener, member) = listen("silent").await;
    let relays = ConnectionLimit::new(1, 1);
    let permit = relays.admit(member.address.ip()).expect("none is open");
    let (done, reply) = oneshot::channel();
    let asked =
        relay::ask(member, RelayRequest::Views, plain(), permit, Duration::from_millis(200), done);
    // The accepted stream stays open until both futures have ended.
    let both = async { tokio::join!(asked, listener.accept()) };
    let (stepped, accepted) = tokio::time::timeout(LIMIT, both).await.expect("ends");
    assert!(matches!(stepped, IoStepResult::Done) && accepted.is_ok());
    assert_eq!(reply.await, Ok(Err("no reply in time".to_owned())));
    assert_eq!(relays.open(), 0, "another request can be sent");
}

/// Accepts a stream and replies to its first frame.
async fn reply_once(listener: &TcpListener, reply: &[u8]) {
    let (stream, _) = listener.accept().await.expect("a stream");
    let mut stream = PeerStream::accept(stream, &plain()).await.expect("accepted");
    stream.read_frame(1_024).await.expect("a request");
    stream.write_frame(reply).await.expect("sent");
}

#[tokio::test]
async fn keyring_requests_skip_servers_that_refuse_them() {
    let node = start(config(95, "a", None)).await;
    let (first, first_server) = listen("first").await;
    let (second, second_server) = listen("second").await;
    let refusal = HelloRefusal::new(RefusalKind::Version, "malformed".to_owned()).encode();
    let known = vec![KeyringDatacenter { name: "dc2".into(), members: Ok(Vec::new()) }];
    let known_reply = reply(&known);
    let servers = [first_server, second_server];
    let list = KeyringRequest::from(None);
    let asked = async {
        let asked = node.gossip.ask_first(&servers, &list);
        tokio::join!(asked, reply_once(&first, &refusal), reply_once(&second, &known_reply)).0
    };
    assert_eq!(tokio::time::timeout(LIMIT, asked).await, Ok(Ok(known)));
    let asked = async {
        let asked = node.gossip.ask_first(&servers[..1], &list);
        tokio::join!(asked, reply_once(&first, &refusal)).0
    };
    let refused = Err("first: it has refused the request".to_owned());
    assert_eq!(tokio::time::timeout(LIMIT, asked).await, Ok(refused));
}

#[tokio::test]
async fn a_port_in_use_is_one_line_with_address_and_flag() {
    let node = start(config(31, "a", None)).await;
    let mut second = config(31, "b", None);
    second.bind = node.gossip.local_addr();
    let tasks = Tasks::new();
    let error = crate::start(second, Clock::system(), Rng::from_seed(1), &tasks)
        .await
        .err()
        .expect("in use");
    assert!(matches!(error, GossipError::Bind { .. }));
    let text = error.to_string();
    assert!(
        text.contains(&node.gossip.local_addr().to_string()) && text.contains("-bind"),
        "{text}"
    );
    assert_eq!(text.lines().count(), 1);
}

#[tokio::test]
async fn random_bytes_on_both_ports_change_nothing() {
    use tokio::io::AsyncWriteExt as _;

    let node = start(config(41, "a", None)).await;
    let to = node.gossip.local_addr();
    let socket = tokio::net::UdpSocket::bind("127.77.0.42:0").await.expect("bound");
    let rng = Rng::from_seed(9);
    for length in [0, 1, 31, 34, 600, 1_400, 1_401, 9_000] {
        let bytes: Vec<u8> = (0..length).map(|_| rng.below(256) as u8).collect();
        socket.send_to(&bytes, to).await.expect("sent");
        let mut stream = tokio::net::TcpStream::connect(to).await.expect("connected");
        let _ = stream.write_all(&bytes).await;
    }
    let other = start(config(43, "b", None)).await;
    assert_eq!(other.gossip.contact(to).await, Ok(AnsweringNode::Member("a".into())));
    wait(&node, "only b is new", |members| members.list.len() == 2).await;
}

#[tokio::test]
async fn a_new_process_learns_since_when_a_member_is_gone() {
    let node = start(config(91, "a", None)).await;
    let to = node.gossip.local_addr();
    let mut settings = config(92, "b", None);
    settings.advertise.set_port(1);
    let now = Duration::from_secs(10_000);
    let mut other = Core::new(settings, 1, Rng::from_seed(1), now);
    let gone = NodeId([93; 16]);
    let failed = SyncEntry {
        id: Id::new(gone, to, 1),
        incarnation: 0,
        state: MemberState::Failed,
        age: 1_800,
        intent: None,
        record: None,
    };
    other.merge(now, 0, vec![failed]);
    let hello = dial::hello(&other.context, BucketHashes::NONE).encode(frame::HELLO);
    let state = FullState { ltime: 1, entries: other.entries(now) }.encode();
    let stepped = stream::dial(1, to, hello, state, plain(), LIMIT).await;
    assert!(matches!(stepped, IoStepResult::Dialed { answer: Ok(_), .. }));
    let members = node.gossip.inspect().await.expect("running").members;
    let found = members.iter().find(|found| found.member.id == gone).expect("told");
    assert!(found.since >= Duration::from_secs(1_800), "{:?}", found.since);
}

#[tokio::test]
async fn members_exchange_small_and_large_messages() {
    let mut nodes = Vec::new();
    for (host, name) in [(101, "a"), (102, "b")] {
        let security = PoolSecurity { keys: vec![key(1)], ..PoolSecurity::default() };
        nodes.push(start(GossipConfig { security, ..config(host, name, None) }).await);
    }
    let (sender, receiver) = (&nodes[0].gossip, &nodes[1].gossip);
    let mut messages = receiver.messages();
    sender.contact(receiver.local_addr()).await.expect("joined");
    for size in [1, 1_200, 1_201, 1 << 20] {
        let body = vec![7; size];
        let arrival = async {
            loop {
                sender.send_messages(vec![(NodeId([102; 16]), body.clone())]);
                let next = tokio::time::timeout(Duration::from_secs(2), messages.recv()).await;
                if let Some(message) = next.ok().flatten().filter(|it| it.body == body) {
                    return message.from;
                }
            }
        };
        assert_eq!(tokio::time::timeout(LIMIT, arrival).await, Ok(NodeId([101; 16])), "{size}");
    }
}
