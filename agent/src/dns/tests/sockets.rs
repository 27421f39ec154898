//! Tests with real sockets on the loopback interface, and a view with a fake backend.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RecordType;
use model::acl::AgentTokens;
use model::catalog::protection::HealthyThreshold;
use model::row::{SecretV1, Status};
use model::rpc::{Op, Request, RpcError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::Instant;

use crate::config::DnsSettings;
use crate::dns::DnsSockets;

use super::fixture::{
    DnsFixture, LIMIT, Servers, fixture, fixture_on, fixture_with, framed, udp, until_answers, web,
};
use super::recursors::{Recursor, found};
use super::{Catalog, lines, question, with_edns};

#[tokio::test]
async fn both_transports_answer_and_follow_changes() {
    let DnsFixture { servers, address, tasks, .. } = fixture(Servers::new(web(2)));
    let asked = question("web.service.consul", RecordType::A);
    for _ in 0..50 {
        assert_eq!(udp(address, &asked).await.answers.len(), 2);
    }
    let mut stream = TcpStream::connect(address).await.expect("connected");
    assert_eq!(framed(&mut stream, &asked).await.expect("answered").answers.len(), 2);
    // At most two reads reach the servers: one for the query, and a blocking read that waits for a
    // change.
    assert!(servers.fake.request_count() <= 2);
    servers.put(web(1));
    until_answers(address, &asked, 1).await;
    servers.put(web(0));
    until_answers(address, &asked, 0).await;
    let gone = udp(address, &asked).await;
    assert_eq!(gone.metadata.response_code, ResponseCode::NXDomain);
    assert!(tasks.stop_and_wait(LIMIT).await.unfinished.is_empty());
}

#[tokio::test]
async fn queries_use_the_agents_token_and_answers_are_not_shared_between_tokens() {
    let DnsFixture { servers, address, tokens, settings: _settings, .. } =
        fixture(Servers::new(web(1)));
    let asked = question("web.service.consul", RecordType::A);
    let token = |text: &str| SecretV1(text.into());
    for (default, dns, used) in [("", "", ""), ("d", "", "d"), ("d", "n", "n"), ("", "", "")] {
        let new =
            AgentTokens { default: token(default), dns: token(dns), ..AgentTokens::default() };
        tokens.send_replace(new);
        let asking = async {
            // Ask for a new name each time. It is in no cache, so its query shows which token is in
            // use.
            let mut number = 0;
            while number == 0 || &*servers.fake.last_request().token != used {
                number += 1;
                let other = format!("{default}{dns}{number}.service.consul");
                udp(address, &question(&other, RecordType::A)).await;
            }
        };
        tokio::time::timeout(LIMIT, asking).await.expect("the new token is used");
        assert_eq!(udp(address, &asked).await.answers.len(), 1);
        let web = |request: &Request| match &request.op {
            Op::HealthService { service, .. } => &**service == "web" && &*request.token == used,
            _ => false,
        };
        assert!(servers.fake.requests().iter().any(web), "{used:?}");
    }
}

#[tokio::test]
async fn every_question_of_a_burst_is_answered() {
    // This is more than two batches of the receive loop, but few enough queries for the kernel's
    // socket buffer.
    const BURST: u16 = 140;
    let listeners = DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port");
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    socket.connect(listeners.addresses()[0]).await.expect("connected");
    for id in 0..BURST {
        let mut asked = question("web.service.consul", RecordType::A);
        asked.metadata.id = id;
        socket.send(&asked.to_vec().expect("a question")).await.expect("sent");
    }
    // All queries are already in the buffer when the server starts to read.
    let _fixture = fixture_on(listeners, Servers::new(web(1)));
    let mut answered = std::collections::BTreeSet::new();
    let mut buffer = vec![0; 1_024];
    while answered.len() < usize::from(BURST) {
        let received = tokio::time::timeout(LIMIT, socket.recv(&mut buffer)).await;
        let missing = (0..BURST).filter(|id| !answered.contains(id)).collect::<Vec<_>>();
        let length = received.unwrap_or_else(|_| panic!("not answered: {missing:?}"));
        let answer = Message::from_vec(&buffer[..length.expect("received")]).expect("readable");
        answered.insert(answer.metadata.id);
    }
}

#[tokio::test]
async fn answers_come_from_the_address_that_was_asked() {
    for all in ["0.0.0.0:0", "[::]:0"] {
        let all: SocketAddr = all.parse().expect("an address");
        let listeners = match DnsSockets::bind(&[all]) {
            Ok(listeners) => listeners,
            Err(_) if all.is_ipv6() => return support::skip("this machine has no IPv6"),
            Err(error) => panic!("{error}"),
        };
        let port = listeners.addresses()[0].port();
        let _fixture = fixture_on(listeners, Servers::new(web(1)));
        // The first answer needs a read, the others come from the view.
        let asked = question("web.service.consul", RecordType::A);
        for _ in 0..2 {
            for host in 1..=3 {
                // A connected socket only receives datagrams from this address.
                let answer = udp(([127, 0, 0, host], port).into(), &asked).await;
                assert_eq!(answer.answers.len(), 1, "{all}");
            }
        }
        if all.is_ipv6() {
            let socket = UdpSocket::bind("[::1]:0").await.expect("a socket");
            socket.connect(("::1", port)).await.expect("connected");
            socket.send(&asked.to_vec().expect("a question")).await.expect("sent");
            let received = tokio::time::timeout(LIMIT, socket.recv(&mut [0; 512])).await;
            received.expect("in time").expect("received");
        }
    }
}

#[tokio::test]
async fn a_reverse_lookup_asks_once_and_follows_changes() {
    let DnsFixture { servers, address, .. } = fixture(Servers::new(web(1)));
    let asked = question("9.9.9.9.in-addr.arpa", RecordType::PTR);
    for _ in 0..20 {
        assert_eq!(udp(address, &asked).await.metadata.response_code, ResponseCode::NXDomain);
    }
    // At most two reads reach the servers: one for the query, and a blocking read that waits for a
    // change. None of them reads the whole catalog.
    assert!(servers.fake.request_count() <= 2);
    assert_eq!(servers.whole(), 0);
    servers.put(web(1).node("new", "9.9.9.9"));
    until_answers(address, &asked, 1).await;
}

#[tokio::test]
async fn recursors_are_asked_only_about_addresses_that_are_not_in_the_catalog() {
    let catalog = web(1).service("db", 5432).at("10.9.9.9");
    let DnsFixture { settings, address, .. } = fixture(Servers::new(catalog));
    let recursor = Recursor::start(|asked, _| Some(found(asked, &["192.0.2.1"]))).await;
    let recursors = vec![recursor.address];
    settings.send_replace(Arc::new(DnsSettings { recursors, ..DnsSettings::default() }));

    until_answers(address, &question("9.8.8.8.in-addr.arpa", RecordType::PTR), 1).await;
    let known = udp(address, &question("9.9.9.10.in-addr.arpa", RecordType::PTR)).await;
    assert_eq!(lines(&known.answers), ["9.9.9.10.in-addr.arpa. 0 PTR db.service.dc1.consul."]);
    assert_eq!(recursor.asked().len(), 1);
}

/// The response for a large service is built only once for all clients, and outside the receive
/// loop.
#[tokio::test]
async fn a_large_service_is_answered_to_many_askers() {
    let large = |count: u16| {
        (0..count).fold(Catalog::default(), |catalog, i| {
            catalog
                .node(&format!("n{i}"), &format!("10.0.{}.{}", i / 250, i % 250))
                .service("web", 80)
        })
    };
    let DnsFixture { servers, address, .. } = fixture(Servers::new(large(1_500)));
    let asked = with_edns(question("web.service.consul", RecordType::SRV), 1_232);
    let mut askers = tokio::task::JoinSet::new();
    for _ in 0..20 {
        let asked = asked.clone();
        askers.spawn(async move { udp(address, &asked).await.answers.len() });
    }
    while let Some(answers) = askers.join_next().await {
        assert!(answers.expect("answered") > 10);
    }
    assert!(servers.fake.request_count() <= 2);
    servers.put(large(2));
    until_answers(address, &asked, 2).await;
}

#[tokio::test]
async fn instances_are_returned_in_every_order() {
    let DnsFixture { address, .. } = fixture(Servers::new(web(3)));
    let asked = question("web.service.consul", RecordType::A);
    let mut orders = std::collections::BTreeSet::new();
    let all = async {
        while orders.len() < 6 {
            orders.insert(lines(&udp(address, &asked).await.answers));
        }
    };
    tokio::time::timeout(LIMIT, all).await.expect("every order occurs");
}

#[tokio::test]
async fn a_reload_changes_the_next_answer() {
    let DnsFixture { settings, address, .. } = fixture(Servers::new(web(3)));
    let asked = question("web.service.consul", RecordType::A);
    until_answers(address, &asked, 3).await;
    let changed = DnsSettings { a_record_limit: 1, ..DnsSettings::default() };
    settings.send_replace(Arc::new(changed));
    until_answers(address, &asked, 1).await;
}

#[tokio::test]
async fn a_reload_changes_the_protection_threshold() {
    let web = |catalog: Catalog, status| catalog.service("web", 80).check(status);
    let catalog = web(Catalog::default().node("a", "10.0.0.1"), Status::Passing);
    let catalog = web(catalog.node("b", "10.0.0.2"), Status::Critical);
    let fixture = fixture(Servers::new(catalog));
    let asked = question("web.service.consul", RecordType::A);
    until_answers(fixture.address, &asked, 1).await;
    let threshold = HealthyThreshold::new(0.6).expect("valid");
    fixture.protection_threshold.send_replace(threshold);
    until_answers(fixture.address, &asked, 2).await;
}

#[tokio::test]
async fn a_reload_does_not_change_an_answer_that_is_being_built() {
    let listeners = DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port");
    let servers = Servers::new(web(3));
    servers.set_answering(false);
    let before = DnsSettings { a_record_limit: 1, ..DnsSettings::default() };
    let DnsFixture { servers, settings, address, .. } = fixture_with(listeners, servers, before);
    let asked = question("web.service.consul", RecordType::A);
    let reload = async {
        while servers.fake.request_count() == 0 {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let node_ttl = Duration::from_secs(7);
        settings.send_replace(Arc::new(DnsSettings { node_ttl, ..DnsSettings::default() }));
        // This name contains its address, so the answer needs no servers.
        let constant = question("0a010203.addr.consul", RecordType::A);
        while udp(address, &constant).await.answers[0].ttl != 7 {}
        servers.set_answering(true);
    };
    let reload = tokio::time::timeout(LIMIT, reload);
    let (answer, reloaded) = tokio::join!(udp(address, &asked), reload);
    reloaded.expect("the reload takes effect");
    assert_eq!(answer.answers.len(), 1);
    assert_eq!(udp(address, &asked).await.answers.len(), 3);
}

#[tokio::test]
async fn without_servers_a_new_question_fails_at_once() {
    let catalog = Catalog { down: Some(RpcError::NoServers), ..web(1) };
    let DnsFixture { servers, address, .. } = fixture(Servers::new(catalog));
    servers.fake.set_link(false, false);
    // The view waits for some time before it gives up. Skip this time.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(2)).await;
    tokio::time::resume();
    let asked = question("web.service.consul", RecordType::A);
    let answer = udp(address, &asked).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::ServFail);
    let mut stream = TcpStream::connect(address).await.expect("connected");
    let answer = framed(&mut stream, &asked).await.expect("answered");
    assert_eq!(answer.metadata.response_code, ResponseCode::ServFail);
    assert_eq!(servers.fake.request_count(), 0);
}

#[tokio::test]
async fn cached_answers_are_returned_while_no_server_responds() {
    let DnsFixture { servers, address, .. } = fixture(Servers::new(web(2)));
    let asked = question("web.service.consul", RecordType::SRV);
    until_answers(address, &asked, 2).await;
    servers.put(Catalog { down: Some(RpcError::NoServers), ..web(2) });
    let other = question("db.service.consul", RecordType::A);
    let code = udp(address, &other).await.metadata.response_code;
    assert_eq!(code, ResponseCode::ServFail);
    for name in ["web.service.consul", "WEB.service.consul"] {
        for kind in [RecordType::SRV, RecordType::A] {
            assert_eq!(udp(address, &question(name, kind)).await.answers.len(), 2);
        }
    }
}

#[tokio::test]
async fn a_copy_that_is_too_old_is_asked_for_again_at_the_leader() {
    let queries = [("web", ["web", "", "dc1"])].into();
    let old = Servers::new(Catalog { queries, ..web(2) });
    old.set_last_contact_ms(60_000);
    let DnsFixture { servers, settings, address, .. } = fixture(old);
    let asked = question("web.service.consul", RecordType::A);
    assert_eq!(udp(address, &asked).await.answers.len(), 2);
    assert_eq!(servers.fresh(), 0);
    let max_stale = Duration::from_secs(59);
    settings.send_replace(Arc::new(DnsSettings { max_stale, ..DnsSettings::default() }));
    let asking = async {
        while servers.fresh() < 2 {
            assert_eq!(udp(address, &asked).await.answers.len(), 2);
        }
    };
    tokio::time::timeout(LIMIT, asking).await.expect("the leader was never asked");
    let before = servers.fresh();
    let prepared = question("web.query.consul", RecordType::A);
    assert_eq!(udp(address, &prepared).await.answers.len(), 2);
    assert_eq!(servers.fresh(), before + 1);
    // Without stale reads, each answer comes from the leader.
    settings.send_replace(Arc::new(DnsSettings { allow_stale: false, ..DnsSettings::default() }));
    let before = servers.fresh();
    for _ in 0..5 {
        assert_eq!(udp(address, &asked).await.answers.len(), 2);
    }
    assert!(servers.fresh() >= before + 5);
}

#[tokio::test]
async fn many_new_questions_are_answered_with_few_reads() {
    let DnsFixture { servers, address, .. } = fixture(Servers::new(web(1)));
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    socket.connect(address).await.expect("connected");
    let mut answered = 0;
    for round in 0..50 {
        for i in 0..40 {
            let asked = question(&format!("s{round}x{i}.service.consul"), RecordType::A);
            socket.send(&asked.to_vec().expect("a question")).await.expect("sent");
        }
        let mut buffer = vec![0; 65_535];
        for _ in 0..40 {
            let length = tokio::time::timeout(LIMIT, socket.recv(&mut buffer)).await;
            let length = length.expect("in time").expect("received");
            let answer = Message::from_vec(&buffer[..length]).expect("readable");
            assert_eq!(answer.metadata.response_code, ResponseCode::NXDomain);
            answered += 1;
        }
    }
    assert_eq!(answered, 2_000);
    // Each query causes at most two reads: one for its answer, and a blocking read that waits for a
    // change.
    assert!(servers.fake.request_count() <= 2 * answered);
}

#[tokio::test]
async fn a_connection_is_closed_after_a_limited_number_of_queries() {
    let DnsFixture { address, .. } = fixture(Servers::new(web(1)));
    let mut stream = TcpStream::connect(address).await.expect("connected");
    stream.set_nodelay(true).expect("set");
    let asked = question("web.service.consul", RecordType::A);
    for _ in 0..128 {
        framed(&mut stream, &asked).await.expect("answered");
    }
    assert!(framed(&mut stream, &asked).await.is_err());
}

/// A client that sends more queries than a connection allows still gets all answers up to the
/// limit.
#[tokio::test]
async fn queries_above_the_limit_of_a_connection_do_not_lose_earlier_answers() {
    // Responses take 16 KB each, so that many are in transit when the last one is written.
    let DnsFixture { address, .. } = fixture(Servers::new(web(1_000)));
    let asked = question("web.service.consul", RecordType::A);
    let packet = asked.to_vec().expect("a question");
    let mut framed = (packet.len() as u16).to_be_bytes().to_vec();
    framed.extend(packet);
    let queries = framed.repeat(300);
    for _ in 0..5 {
        let begin = Instant::now();
        let answers = count_answers(address, &queries).await;
        if matches!(answers, Ok(128)) {
            return;
        }
        // The agent closes a connection if the client reads nothing for 2 s. That may have happened
        // if this machine was too slow.
        assert!(begin.elapsed() >= Duration::from_secs(2), "{answers:?}");
    }
    panic!("no connection gets all answers");
}

/// Sends these bytes on a new connection, and counts the answers until the connection is closed.
async fn count_answers(address: SocketAddr, queries: &[u8]) -> std::io::Result<u32> {
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4_096)?;
    let mut stream = socket.connect(address).await?;
    stream.write_all(queries).await?;
    let mut answers = 0;
    loop {
        let length = tokio::time::timeout(LIMIT, stream.read_u16()).await?;
        let Ok(length) = length else { return Ok(answers) };
        stream.read_exact(&mut vec![0; usize::from(length)]).await?;
        answers += 1;
    }
}

#[tokio::test]
async fn a_silent_connection_is_closed() {
    let DnsFixture { address, .. } = fixture(Servers::new(web(1)));
    let mut stream = TcpStream::connect(address).await.expect("connected");
    // Send only the first of the two length bytes.
    stream.write_all(&[0]).await.expect("sent");
    let closed = tokio::time::timeout(LIMIT, stream.read(&mut [0; 8])).await.expect("closed");
    assert!(matches!(closed, Ok(0) | Err(_)));
}

#[tokio::test]
async fn a_port_in_use_is_named() {
    let first = DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port");
    let address = first.addresses()[0];
    let error = DnsSockets::bind(&[address]).err().expect("the port is in use").to_string();
    assert!(error.contains(&address.to_string()), "{error}");
    assert!(error.contains("-dns-port") && error.contains("-client"), "{error}");
    assert!(!error.contains('\n'), "{error}");
    // Only the UDP port is in use.
    let (_udp, address) = loop {
        let udp = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
        let address = udp.local_addr().expect("bound");
        // A connection of another program may have the TCP port with the same number.
        if std::net::TcpListener::bind(address).is_ok() {
            break (udp, address);
        }
    };
    let error = DnsSockets::bind(&[address]).err().expect("the port is in use");
    assert_eq!((error.address, error.transport), (address, "UDP"));
}
