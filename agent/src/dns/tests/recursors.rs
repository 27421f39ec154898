//! Queries that recursors answer: names outside our domains, unknown addresses, and host names of
//! services. The recursors are servers on loopback sockets.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, TXT};
use hickory_proto::rr::{Name, RData, Record as HickoryRecord, RecordType};
use rt::Tasks;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use crate::config::DnsSettings;
use crate::dns::DnsSockets;
use crate::dns::message::query::DnsTransport;

use super::fixture::{DnsFixture, LIMIT, Servers, fixture_with, framed, udp, until_answers, web};
use super::goldens::check;
use super::{Catalog, TestClient, ip, lines, question, with_edns};

type Script = dyn Fn(&Message, DnsTransport) -> Option<Message> + Send + Sync;

/// A DNS server for UDP and TCP. A function computes its answers. If the function returns `None`,
/// the server does not answer.
pub(in crate::dns) struct Recursor {
    pub(in crate::dns) address: SocketAddr,
    asked: Mutex<Vec<(DnsTransport, Vec<u8>)>>,
    script: Box<Script>,
}

impl Recursor {
    pub(in crate::dns) async fn start(
        script: impl Fn(&Message, DnsTransport) -> Option<Message> + Send + Sync + 'static,
    ) -> Arc<Self> {
        let (udp, tcp) = loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.expect("a socket");
            let address = tcp.local_addr().expect("bound");
            // If another process uses this port for UDP, try the next port.
            if let Ok(udp) = UdpSocket::bind(address).await {
                break (udp, tcp);
            }
        };
        let address = tcp.local_addr().expect("bound");
        let recursor =
            Arc::new(Self { address, asked: Mutex::default(), script: Box::new(script) });
        // The tasks end when the test drops its runtime.
        let tasks = Tasks::new();
        tasks.spawn("udp", Arc::clone(&recursor).serve_udp(udp));
        tasks.spawn("tcp", Arc::clone(&recursor).serve_tcp(tcp));
        recursor
    }

    fn answer(&self, packet: &[u8], transport: DnsTransport) -> Option<Vec<u8>> {
        self.asked.lock().expect("not poisoned").push((transport, packet.to_vec()));
        let asked = Message::from_vec(packet).expect("a question");
        (self.script)(&asked, transport).map(|answer| answer.to_vec().expect("an answer"))
    }

    async fn serve_udp(self: Arc<Self>, socket: UdpSocket) {
        let mut buffer = vec![0; 65_535];
        while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
            if let Some(answer) = self.answer(&buffer[..length], DnsTransport::Udp) {
                socket.send_to(&answer, from).await.expect("sent");
            }
        }
    }

    async fn serve_tcp(self: Arc<Self>, listener: TcpListener) {
        // Keep connections without an answer open, so that the agent continues to wait.
        let mut silent = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let length = stream.read_u16().await.expect("a length");
            let mut packet = vec![0; usize::from(length)];
            stream.read_exact(&mut packet).await.expect("a question");
            match self.answer(&packet, DnsTransport::Tcp) {
                Some(answer) => {
                    let length = (answer.len() as u16).to_be_bytes();
                    stream.write_all(&[&length[..], &answer].concat()).await.expect("sent");
                }
                None => silent.push(stream),
            }
        }
    }

    /// Returns the packets received so far, with their transport.
    pub(in crate::dns) fn asked(&self) -> Vec<(DnsTransport, Vec<u8>)> {
        self.asked.lock().expect("not poisoned").clone()
    }
}

/// Returns an answer to `asked` that contains these addresses.
pub(in crate::dns) fn found(asked: &Message, addresses: &[&str]) -> Message {
    let mut answer = failed(asked, ResponseCode::NoError);
    for address in addresses {
        let data = match ip(address) {
            std::net::IpAddr::V4(v4) => RData::A(v4.into()),
            std::net::IpAddr::V6(v6) => RData::AAAA(v6.into()),
        };
        answer.add_answer(HickoryRecord::from_rdata(asked.queries[0].name().clone(), 60, data));
    }
    answer
}

pub(in crate::dns) fn failed(asked: &Message, code: ResponseCode) -> Message {
    let mut answer = Message::response(asked.metadata.id, asked.metadata.op_code);
    answer.metadata.response_code = code;
    answer.metadata.recursion_available = true;
    answer.add_queries(asked.queries.iter().cloned());
    answer.edns = asked.edns.clone();
    answer
}

/// Starts an agent with these recursors.
fn agent(recursors: &[&Arc<Recursor>], timeout: Duration) -> DnsFixture {
    let recursors = recursors.iter().map(|recursor| recursor.address).collect();
    let settings = DnsSettings { recursors, recursor_timeout: timeout, ..DnsSettings::default() };
    let listeners = DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port");
    fixture_with(listeners, Servers::new(web(2)), settings)
}

fn recursing(catalog: Catalog) -> TestClient {
    let mut client = TestClient::new(catalog);
    client.dns.recursors = vec![([127, 0, 0, 1], 53).into()];
    client
}

#[test]
fn host_names_outside_our_domains_come_with_their_addresses() {
    let catalog = Catalog::default()
        .node("foo", "10.1.2.3")
        .service("db", 5432)
        .at("db.example.com")
        .service("lost", 1)
        .at("lost.example.com")
        .node("ext", "db.example.com");
    let mut client = recursing(catalog);
    client.dns.service_ttl.insert("db".into(), Duration::from_secs(9));
    client.outside.insert("db.example.com", vec![ip("192.0.2.4"), ip("2001:db8::4")]);
    let cname = "an db.service.consul. 9 CNAME db.example.com.";
    for kind in ["A", "ANY", "MX"] {
        let wanted = ["ok", cname, "an db.example.com. 9 A 192.0.2.4"];
        check(&client, &format!("db.service.consul {kind}"), &wanted);
    }
    let wanted = ["ok", cname, "an db.example.com. 9 AAAA 2001:db8::4"];
    check(&client, "db.service.consul AAAA", &wanted);
    let srv = "an db.service.consul. 9 SRV 1 1 5432 db.example.com.";
    let wanted = ["ok", srv, "ad db.example.com. 9 A 192.0.2.4"];
    check(&client, "db.service.consul SRV", &wanted);
    // In the answer for a node, the records from recursors keep their own TTL.
    let cname = "an ext.node.consul. 0 CNAME db.example.com.";
    let wanted = ["ok", cname, "an db.example.com. 60 A 192.0.2.4"];
    check(&client, "ext.node.consul A", &wanted);
    let cname = "an lost.service.consul. 0 CNAME lost.example.com.";
    check(&client, "lost.service.consul A", &["ok", cname]);
}

#[test]
fn a_service_with_several_host_names_returns_one_with_its_addresses() {
    let catalog = Catalog::default().node("foo", "10.1.2.3");
    let catalog = catalog.service("db", 1).at("a.example.com").service("db", 2).at("b.example.com");
    let mut client = recursing(catalog);
    client.outside.insert("a.example.com", vec![ip("192.0.2.1")]);
    client.outside.insert("b.example.com", vec![ip("192.0.2.2")]);
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..50 {
        client.seed = seed;
        let answers = lines(&client.ask("db.service.consul", RecordType::A).answers);
        assert_eq!(answers.len(), 2, "{answers:?}");
        seen.insert(answers[1].clone());
    }
    let both = ["a.example.com. 0 A 192.0.2.1", "b.example.com. 0 A 192.0.2.2"];
    assert!(seen.iter().eq(&both), "{seen:?}");
}

#[test]
fn answers_say_whether_recursion_is_available() {
    let catalog = Catalog::default().node("foo", "10.1.2.3");
    for (client, available) in
        [(recursing(catalog.clone()), true), (TestClient::new(catalog), false)]
    {
        for name in ["foo.node.consul", "no.node.consul", "3.2.1.10.in-addr.arpa", "example.com"] {
            let answer = client.ask(name, RecordType::A);
            assert_eq!(answer.metadata.recursion_available, available, "{name}");
        }
    }
}

#[tokio::test]
async fn a_foreign_query_is_passed_on_as_the_client_sent_it() {
    let recursor = Recursor::start(|asked, _| Some(found(asked, &["192.0.2.1"]))).await;
    let DnsFixture { address, settings, .. } = agent(&[&recursor], LIMIT);
    let mut asked = with_edns(question("wWw.Example.COM", RecordType::A), 1_400);
    asked.edns.as_mut().expect("set above").set_dnssec_ok(true);
    let answer = udp(address, &asked).await;
    assert_eq!(answer.metadata.id, asked.metadata.id);
    assert_eq!(lines(&answer.answers), ["wWw.Example.COM. 60 A 192.0.2.1"]);
    let mut stream = TcpStream::connect(address).await.expect("connected");
    assert_eq!(framed(&mut stream, &asked).await.expect("answered"), answer);
    let sent = asked.to_vec().expect("a question");
    let received = recursor.asked();
    assert_eq!(received.len(), 2);
    // `disable_compression` applies to these answers too.
    let recursors = vec![recursor.address];
    let changed = DnsSettings { recursors, disable_compression: true, ..DnsSettings::default() };
    settings.send_replace(Arc::new(changed));
    let packet = async {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
        socket.connect(address).await.expect("connected");
        let mut buffer = vec![0; 1_024];
        loop {
            socket.send(&sent).await.expect("sent");
            let length = socket.recv(&mut buffer).await.expect("received");
            // The name of the record is written out again, not as a pointer.
            if buffer[..length].windows(8).filter(|part| part == b"\x07Example").count() == 2 {
                return Message::from_vec(&buffer[..length]).expect("readable");
            }
        }
    };
    assert_eq!(tokio::time::timeout(LIMIT, packet).await.expect("in time"), answer);
    for ((transport, packet), wanted) in received.iter().zip([DnsTransport::Udp, DnsTransport::Tcp])
    {
        assert_eq!((*transport, &packet[2..]), (wanted, &sent[2..]));
    }
}

#[tokio::test]
async fn a_truncated_answer_makes_the_client_ask_over_tcp() {
    let recursor = Recursor::start(|asked, transport| {
        let mut answer = found(asked, &["192.0.2.1"]);
        answer.metadata.truncation = transport == DnsTransport::Udp;
        Some(answer)
    });
    let recursor = recursor.await;
    let DnsFixture { address, servers, .. } = agent(&[&recursor], LIMIT);
    let asked = question("www.example.com", RecordType::A);
    assert!(udp(address, &asked).await.metadata.truncation);
    let mut stream = TcpStream::connect(address).await.expect("connected");
    assert!(!framed(&mut stream, &asked).await.expect("answered").metadata.truncation);
    // To look up the host name of a service, the agent itself repeats the truncated query over TCP.
    servers.put(web(0).service("db", 1).at("db.example.com"));
    until_answers(address, &question("db.service.consul", RecordType::A), 2).await;
    let transports: Vec<DnsTransport> =
        recursor.asked().iter().map(|(transport, _)| *transport).collect();
    assert!(transports.ends_with(&[DnsTransport::Udp, DnsTransport::Tcp]), "{transports:?}");
}

/// A recursor may return other records in addition to addresses. The answer for a node contains all
/// of them. The answer for a service contains only the records that lead to its address.
#[tokio::test]
async fn records_of_a_host_name_are_passed_on() {
    let recursor = Recursor::start(|asked, _| {
        let host = |name: &str| Name::from_ascii(name).expect("a name");
        let mut answer = failed(asked, ResponseCode::NoError);
        for (name, data) in [
            ("www.example.com.", RData::CNAME(CNAME(host("web.example.com.")))),
            ("web.example.com.", RData::A(std::net::Ipv4Addr::new(192, 0, 2, 1).into())),
            ("web.example.com.", RData::TXT(TXT::try_from("text".to_owned()).expect("short"))),
        ] {
            answer.add_answer(HickoryRecord::from_rdata(host(name), 60, data));
        }
        Some(answer)
    });
    let recursor = recursor.await;
    let DnsFixture { address, servers, .. } = agent(&[&recursor], LIMIT);
    servers.put(web(0).node("ext", "www.example.com").service("db", 1));
    let asked = with_edns(question("ext.node.consul", RecordType::A), 1_232);
    until_answers(address, &asked, 4).await;
    let records = ["CNAME www.example.com.", "CNAME web.example.com.", "A 192.0.2.1", "TXT text"];
    for (name, ttl, count) in [("ext.node.consul", 60, 4), ("db.service.consul", 0, 3)] {
        let answer = udp(address, &with_edns(question(name, RecordType::A), 1_232)).await;
        let owners = [name, "www.example.com", "web.example.com", "web.example.com"];
        let ttls = [0, ttl, ttl, ttl];
        let lines_of = owners.iter().zip(ttls).zip(records);
        let wanted: Vec<String> = lines_of
            .map(|((owner, ttl), record)| format!("{owner}. {ttl} {record}"))
            .take(count)
            .collect();
        assert_eq!(lines(&answer.answers), wanted);
    }
}

#[tokio::test]
async fn the_next_recursor_is_asked_after_a_failure() {
    let failing = Recursor::start(|asked, _| Some(failed(asked, ResponseCode::ServFail))).await;
    let refusing = Recursor::start(|asked, _| Some(failed(asked, ResponseCode::Refused))).await;
    let working = Recursor::start(|asked, _| match asked.queries[0].query_type() {
        RecordType::A => Some(found(asked, &["192.0.2.1"])),
        _ => Some(failed(asked, ResponseCode::NXDomain)),
    });
    let working = working.await;
    let all = agent(&[&failing, &refusing, &working], LIMIT);
    let asked = question("www.example.com", RecordType::A);
    assert_eq!(udp(all.address, &asked).await.answers.len(), 1);
    assert_eq!((failing.asked().len(), refusing.asked().len()), (1, 1));
    // The agent passes on NXDOMAIN, because it is an answer and not a failure of the recursor.
    let answer = udp(all.address, &question("www.example.com", RecordType::MX)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::NXDomain);
    let none = agent(&[&failing, &refusing], LIMIT);
    let answer = udp(none.address, &with_edns(asked, 1_400)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::ServFail);
    assert!(answer.metadata.recursion_available && !answer.metadata.authoritative);
    assert_eq!(answer.edns.expect("an OPT record").max_payload(), 1_400);
}

#[tokio::test]
async fn a_silent_recursor_is_given_up() {
    let silent = Recursor::start(|_, _| None).await;
    let working = Recursor::start(|asked, _| Some(found(asked, &["192.0.2.1"]))).await;
    let DnsFixture { address, settings, .. } = agent(&[&silent], Duration::from_millis(100));
    let asked = question("www.example.com", RecordType::A);
    assert_eq!(udp(address, &asked).await.metadata.response_code, ResponseCode::ServFail);
    // A reload adds another recursor.
    let recursors = vec![silent.address, working.address];
    let recursor_timeout = Duration::from_millis(500);
    let changed = DnsSettings { recursors, recursor_timeout, ..DnsSettings::default() };
    settings.send_replace(Arc::new(changed));
    until_answers(address, &asked, 1).await;
}

#[tokio::test]
async fn addresses_of_host_names_are_not_looked_up_for_each_query() {
    let recursor = Recursor::start(|asked, _| Some(found(asked, &["192.0.2.1"]))).await;
    let DnsFixture { address, servers, .. } = agent(&[&recursor], LIMIT);
    let catalog = Catalog::default().node("foo", "10.1.2.3");
    let catalog = catalog.service("db", 1).at("a.example.com").service("db", 2).at("b.example.com");
    servers.put(catalog);
    for kind in [RecordType::SRV, RecordType::A] {
        let before = recursor.asked().len();
        for _ in 0..50 {
            let answer = udp(address, &question("db.service.consul", kind)).await;
            assert_eq!(answer.answers.len(), 2, "{kind}");
        }
        let looked_up = recursor.asked().len() - before;
        assert!((1..50).contains(&looked_up), "{kind}: {looked_up}");
    }
}

#[tokio::test]
async fn slow_recursors_do_not_delay_answers_for_our_own_domain() {
    let silent = Recursor::start(|_, _| None).await;
    let DnsFixture { address, .. } = agent(&[&silent], LIMIT);
    let own = question("web.service.consul", RecordType::A);
    let mut stream = TcpStream::connect(address).await.expect("connected");
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    socket.connect(address).await.expect("connected");
    for i in 0..10 {
        let foreign = question(&format!("{i}.example.com"), RecordType::A);
        let packet = foreign.to_vec().expect("a question");
        socket.send(&packet).await.expect("sent");
        stream.write_u16(packet.len() as u16).await.expect("sent");
        stream.write_all(&packet).await.expect("sent");
    }
    // Queries for our own domain are answered on the same connection and socket on which the
    // queries to the recursor still wait.
    assert_eq!(framed(&mut stream, &own).await.expect("answered").answers.len(), 2);
    socket.send(&own.to_vec().expect("a question")).await.expect("sent");
    let mut buffer = vec![0; 1_024];
    let length = tokio::time::timeout(LIMIT, socket.recv(&mut buffer)).await;
    let length = length.expect("in time").expect("received");
    assert_eq!(Message::from_vec(&buffer[..length]).expect("readable").answers.len(), 2);
}

#[tokio::test]
async fn only_unknown_addresses_are_passed_on() {
    let recursor = Recursor::start(|asked, _| Some(found(asked, &["192.0.2.1"]))).await;
    let DnsFixture { address, servers, .. } = agent(&[&recursor], LIMIT);
    let known = udp(address, &question("3.2.1.10.in-addr.arpa", RecordType::PTR)).await;
    assert_eq!(lines(&known.answers), ["3.2.1.10.in-addr.arpa. 0 PTR foo.node.dc1.consul."]);
    assert!(recursor.asked().is_empty());
    let unknown = question("9.9.9.9.in-addr.arpa", RecordType::PTR);
    for _ in 0..2 {
        assert_eq!(
            lines(&udp(address, &unknown).await.answers)[0],
            "9.9.9.9.in-addr.arpa. 60 A 192.0.2.1"
        );
    }
    assert_eq!(recursor.asked().len(), 2);
    // The agent stops asking the recursor when the address appears in the catalog.
    servers.put(web(0).node("new", "9.9.9.9"));
    let known =
        async { while udp(address, &unknown).await.answers[0].record_type() != RecordType::PTR {} };
    tokio::time::timeout(LIMIT, known).await.expect("the new node was never found");
    // Queries for names in our domain are not forwarded, except those for DS records, which belong
    // to the parent zone.
    let before = recursor.asked().len();
    let missing = udp(address, &question("no.service.consul", RecordType::A)).await;
    assert_eq!(missing.metadata.response_code, ResponseCode::NXDomain);
    assert_eq!(recursor.asked().len(), before);
    udp(address, &question("consul", RecordType::DS)).await;
    assert_eq!(recursor.asked().len(), before + 1);
}

/// The recursor sends each question back to the agent, like a resolver that uses the agent for all
/// names.
#[tokio::test]
async fn a_loop_ends() {
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await.expect("a socket"));
    let recursors = vec![socket.local_addr().expect("bound")];
    let recursor_timeout = Duration::from_secs(1);
    let settings = DnsSettings { recursors, recursor_timeout, ..DnsSettings::default() };
    let listeners = DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port");
    let DnsFixture { address, tasks, .. } = fixture_with(listeners, Servers::new(web(0)), settings);
    let (asked, seen) = tokio::sync::watch::channel(0);
    tasks.spawn_until_stop("resolver", async move {
        let mut buffer = vec![0; 1_024];
        while let Ok((length, _)) = socket.recv_from(&mut buffer).await {
            asked.send_modify(|asked| *asked += 1);
            socket.send_to(&buffer[..length], address).await.expect("sent");
        }
    });
    let answer = udp(address, &question("www.example.com", RecordType::A)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::ServFail);
    assert!((1..10).contains(&*seen.borrow()), "the question went round {} times", *seen.borrow());
}

#[tokio::test]
async fn an_agent_never_asks_itself() {
    let listeners = DnsSockets::bind(&[([0, 0, 0, 0], 0).into()]).expect("a free port");
    let port = listeners.addresses()[0].port();
    let recursors = vec![([127, 0, 0, 1], port).into(), ([127, 0, 0, 2], port).into()];
    let settings = DnsSettings { recursors, ..DnsSettings::default() };
    let _fixture = fixture_with(listeners, Servers::new(web(0)), settings);
    let answer = udp(([127, 0, 0, 1], port).into(), &question("example.com", RecordType::A)).await;
    // Without other recursors, the agent refuses foreign names.
    assert_eq!(answer.metadata.response_code, ResponseCode::Refused);
}
