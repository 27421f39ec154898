//! Looks up SRV records (RFC 2782), which the system's resolver does not support.

use std::net::SocketAddr;
use std::time::Duration;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};
use rt::os::{self, RESOLVER_SOURCE};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// The port of DNS servers.
pub(crate) const PORT: u16 = 53;
/// Timeout of one query to a DNS server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Number of times that each DNS server is queried.
const ROUNDS: usize = 2;
/// Maximum number of DNS servers that are queried, as in the C library.
const SERVERS_MAX: usize = 3;
/// Maximum number of search domains that are tried. Kubernetes allows as many.
const DOMAINS_MAX: usize = 32;
const RESOLV_CONF_MAX: usize = 64 * 1_024;

/// An SRV name to look up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SrvQuery {
    /// The name in the form `_service._protocol.domain`.
    pub(crate) name: String,
    /// The DNS server to ask; `None` for the system's servers.
    pub(crate) server: Option<SocketAddr>,
}

/// Returns the hosts and ports of the SRV records. Ignores priorities and weights, because all
/// hosts are contacted.
pub(crate) async fn lookup(question: &SrvQuery) -> Result<Vec<(String, u16)>, String> {
    let name = &question.name;
    let fail = |why: String| format!("cannot look up SRV {name}: {why}");
    let found = match question.server {
        Some(server) => search(&[server], std::slice::from_ref(name)).await,
        None => srv_records(name).await,
    };
    // RFC 2782: the root as the target means that the service is not available.
    let available = found.map_err(fail)?.into_iter().filter(|srv| !srv.target.is_root());
    let targets: Vec<_> =
        available.map(|srv| (srv.target.to_ascii(), srv.port)).take(super::ADDRESSES_MAX).collect();
    if targets.is_empty() {
        return Err(fail("there is no such name, or it has no SRV records".to_owned()));
    }
    Ok(targets)
}

/// Returns the records of a name, from the DNS servers and with the search domains of
/// the system. A name that does not exist has none.
pub async fn srv_records(name: &str) -> Result<Vec<SRV>, String> {
    let text = os::resolver_settings().await;
    let mut text = text.map_err(|cause| format!("cannot read {RESOLVER_SOURCE}: {cause}"))?;
    text.truncate(RESOLV_CONF_MAX);
    let text = String::from_utf8_lossy(&text);
    search(&servers_of(&text), &candidates(name, &text)).await
}

/// Returns the names to try, in the order of resolv.conf(5): the name itself comes first only if it has at
/// least `ndots` dots.
fn candidates(name: &str, resolv_conf: &str) -> Vec<String> {
    let words = |keyword| {
        let lines = resolv_conf.lines().filter_map(move |line| line.strip_prefix(keyword));
        lines.flat_map(str::split_whitespace)
    };
    let ndots =
        words("options").filter_map(|it| it.strip_prefix("ndots:")?.parse().ok()).next_back();
    let domains = words("search").filter(|domain| *domain != "." && !name.ends_with('.'));

    let mut names = Vec::from_iter(domains.take(DOMAINS_MAX).map(|it| format!("{name}.{it}")));
    let is_short = name.matches('.').count() < ndots.unwrap_or(1);
    names.insert(if is_short { names.len() } else { 0 }, name.to_owned());
    names
}

/// Tries the names until one has records. If none has, any failure counts, because its name may exist.
async fn search(servers: &[SocketAddr], names: &[String]) -> Result<Vec<SRV>, String> {
    let mut result = Ok(Vec::new());
    for name in names {
        match ask_in_turn(servers, name).await {
            Ok(found) if found.is_empty() => {}
            Ok(found) => return Ok(found),
            Err(why) => result = result.and(Err(why)),
        }
    }
    result
}

/// Queries the servers in turn, and returns the first conclusive answer. After a timeout or a
/// failure (SERVFAIL, REFUSED), the next server is queried, as in the C library.
async fn ask_in_turn(servers: &[SocketAddr], name: &str) -> Result<Vec<SRV>, String> {
    let mut last = format!("{RESOLVER_SOURCE} lists no DNS server");
    for server in servers.iter().cycle().take(servers.len() * ROUNDS) {
        last = match timeout(TIMEOUT, ask(*server, name)).await {
            Ok(Ok(message)) => match message.metadata.response_code {
                ResponseCode::NoError | ResponseCode::NXDomain => return Ok(records(message)),
                other => format!("{server}: {other}"),
            },
            Ok(Err(why)) => format!("{server}: {why}"),
            Err(_) => format!("the DNS server {server} did not answer"),
        };
    }
    Err(last)
}

fn servers_of(resolv_conf: &str) -> Vec<SocketAddr> {
    let server = |line: &str| {
        let mut words = line.split_whitespace();
        let ip = (words.next() == Some("nameserver")).then(|| words.next()).flatten()?;
        Some(SocketAddr::new(ip.parse().ok()?, PORT))
    };
    resolv_conf.lines().filter_map(server).take(SERVERS_MAX).collect()
}

async fn ask(server: SocketAddr, name: &str) -> Result<Message, String> {
    let text = |cause: &dyn std::fmt::Display| cause.to_string();
    let mut asked = Message::query();
    let mut name = Name::from_ascii(name).map_err(|cause| text(&cause))?;
    name.set_fqdn(true);
    asked.add_query(Query::query(name, RecordType::SRV));
    asked.metadata.recursion_desired = true;
    let bytes = asked.to_vec().map_err(|cause| text(&cause))?;
    let answer = over_udp(server, &bytes, &asked).await.map_err(|cause| text(&cause))?;
    if !answer.metadata.truncation {
        return Ok(answer);
    }
    let answer = over_tcp(server, &bytes).await.map_err(|cause| text(&cause))?;
    Message::from_vec(&answer).map_err(|cause| text(&cause))
}

async fn over_udp(server: SocketAddr, bytes: &[u8], asked: &Message) -> std::io::Result<Message> {
    let any: SocketAddr = if server.is_ipv4() {
        ([0, 0, 0, 0], 0).into()
    } else {
        (std::net::Ipv6Addr::UNSPECIFIED, 0).into()
    };
    let socket = UdpSocket::bind(any).await?;
    // From now on, the kernel accepts only packets from this server.
    socket.connect(server).await?;
    socket.send(bytes).await?;
    let mut buffer = vec![0; 4_096];
    loop {
        let length = socket.recv(&mut buffer).await?;
        // Ignore other packets, such as late answers to an earlier query and forged answers. The
        // right answer may still arrive.
        if let Ok(answer) = Message::from_vec(&buffer[..length])
            && answer.metadata.id == asked.metadata.id
            && answer.queries == asked.queries
        {
            return Ok(answer);
        }
    }
}

async fn over_tcp(server: SocketAddr, bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(bytes.len()).map_err(std::io::Error::other)?;
    stream.write_all(&length.to_be_bytes()).await?;
    stream.write_all(bytes).await?;
    let mut answer = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

fn records(message: Message) -> Vec<SRV> {
    let srv = |data| if let RData::SRV(srv) = data { Some(srv) } else { None };
    message.answers.into_iter().filter_map(|record| srv(record.data)).collect()
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::MessageType;
    use hickory_proto::rr::Record;
    use tokio::net::TcpListener;

    use super::*;

    /// Builds a DNS server's answer to a query.
    fn answer(asked: &[u8], ports: &[u16], code: ResponseCode) -> Message {
        let mut message = Message::from_vec(asked).expect("a question");
        message.metadata.message_type = MessageType::Response;
        message.metadata.response_code = code;
        for port in ports {
            let target = Name::from_ascii(format!("host-{port}.example.")).expect("a name");
            let data = RData::SRV(SRV::new(1, 1, *port, target));
            let name = message.queries[0].name().clone();
            message.answers.push(Record::from_rdata(name, 0, data));
        }
        message
    }

    async fn server() -> (UdpSocket, SrvQuery) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let server = Some(socket.local_addr().expect("bound"));
        (socket, SrvQuery { name: "_muster._tcp.example".to_owned(), server })
    }

    async fn question(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
        let mut buffer = vec![0; 512];
        let (length, from) = socket.recv_from(&mut buffer).await.expect("a question");
        buffer.truncate(length);
        (buffer, from)
    }

    /// Answers all queries with the messages that `answers` returns. A lookup repeats its query if
    /// the answer is late.
    async fn serve(socket: &UdpSocket, answers: impl Fn(&[u8]) -> Vec<Message>) {
        loop {
            let (bytes, from) = question(socket).await;
            for message in answers(&bytes) {
                let bytes = message.to_vec().expect("encoded");
                socket.send_to(&bytes, from).await.expect("sent");
            }
        }
    }

    /// Answers all connections with 200 ports.
    async fn serve_tcp(listener: &TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            // A lookup closes its connection if the answer is late.
            let _ = answer_tcp(stream).await;
        }
    }

    async fn answer_tcp(mut stream: TcpStream) -> std::io::Result<()> {
        let mut bytes = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut bytes).await?;
        let ports: Vec<u16> = (1..=200).collect();
        let long = answer(&bytes, &ports, ResponseCode::NoError).to_vec().expect("encoded");
        stream.write_u16(long.len() as u16).await?;
        stream.write_all(&long).await
    }

    #[tokio::test]
    async fn forged_answers_are_ignored_and_failures_are_explained() {
        for (ports, code, wanted) in [
            (&[8_301_u16, 99][..], ResponseCode::NoError, Ok(2)),
            (&[], ResponseCode::NoError, Err("no SRV records")),
            (&[], ResponseCode::NXDomain, Err("no such name")),
        ] {
            let (socket, asked) = server().await;
            let answers = |bytes: &[u8]| {
                let mut forged = answer(bytes, &[1], ResponseCode::NoError);
                forged.metadata.id ^= 1;
                vec![forged, answer(bytes, ports, code)]
            };
            let found = tokio::select! {
                found = lookup(&asked) => found,
                () = serve(&socket, answers) => unreachable!("it does not end"),
            };
            match (found, wanted) {
                (Ok(found), Ok(count)) => {
                    assert_eq!(found.len(), count);
                    assert_eq!(found[0], ("host-8301.example.".to_owned(), 8_301));
                }
                (Err(error), Err(why)) => assert!(error.contains(why), "{error}"),
                (found, _) => panic!("{found:?}"),
            }
        }
    }

    #[tokio::test]
    async fn the_next_server_is_asked_after_a_failure() {
        for code in [ResponseCode::ServFail, ResponseCode::Refused] {
            let ((broken, first), (working, second)) = (server().await, server().await);
            let servers = [first, second].map(|question| question.server.expect("given"));
            let fails = |bytes: &[u8]| vec![answer(bytes, &[], code)];
            let works = |bytes: &[u8]| vec![answer(bytes, &[8_301], ResponseCode::NoError)];
            let found = tokio::select! {
                found = ask_in_turn(&servers, "_muster._tcp.example") => found,
                () = serve(&broken, fails) => unreachable!("it does not end"),
                () = serve(&working, works) => unreachable!("it does not end"),
            };
            assert_eq!(found.map(|found| found.len()), Ok(1), "{code}");
        }
    }

    #[tokio::test]
    async fn a_truncated_answer_is_requested_again_over_tcp() {
        let (socket, asked, listener) = loop {
            let (socket, asked) = server().await;
            // Another program may have the TCP port with the same number.
            if let Ok(listener) = TcpListener::bind(asked.server.expect("given")).await {
                break (socket, asked, listener);
            }
        };
        let short = |bytes: &[u8]| {
            let mut short = answer(bytes, &[], ResponseCode::NoError);
            short.metadata.truncation = true;
            vec![short]
        };
        let found = tokio::select! {
            found = lookup(&asked) => found,
            () = serve(&socket, short) => unreachable!("it does not end"),
            () = serve_tcp(&listener) => unreachable!("it does not end"),
        };
        assert_eq!(found.expect("found").len(), 200);
    }

    #[tokio::test]
    async fn search_domains_are_tried_and_a_failure_is_no_empty_list() {
        let (socket, asked) = server().await;
        let servers = [asked.server.expect("given")];
        let answers = |bytes: &[u8]| {
            let name = Message::from_vec(bytes).expect("a question").queries[0].name().to_ascii();
            vec![match name.as_str() {
                "db.test." | "_db._tcp.test." => answer(bytes, &[5_432], ResponseCode::NoError),
                "broken." | "_db._tcp." => answer(bytes, &[], ResponseCode::ServFail),
                _ => answer(bytes, &[], ResponseCode::NXDomain),
            }]
        };
        for (name, wanted) in
            [("db", Some(1)), ("db.", Some(0)), ("broken", None), ("_db._tcp", Some(1))]
        {
            let names = candidates(name, "search other test");
            let found = tokio::select! {
                found = search(&servers, &names) => found,
                () = serve(&socket, answers) => unreachable!("it does not end"),
            };
            assert_eq!(found.ok().map(|found| found.len()), wanted, "{name}");
        }
    }

    #[test]
    fn ndots_decides_whether_the_search_domains_come_first() {
        assert_eq!(candidates("_a._tcp", "search b"), ["_a._tcp", "_a._tcp.b"]);
        assert_eq!(
            candidates("_a._tcp", "search b\noptions edns0 ndots:5"),
            ["_a._tcp.b", "_a._tcp"]
        );
    }

    #[test]
    fn the_systems_servers_are_read_from_resolv_conf() {
        let text = "# nameserver 1.1.1.1\nsearch example\nnameserver 10.0.0.53\nnameserver ::1 \n\
                    nameserver nonsense\nnameserver 10.0.0.54\nnameserver 10.0.0.55\n";
        let wanted = ["10.0.0.53:53", "[::1]:53", "10.0.0.54:53"];
        assert_eq!(servers_of(text), wanted.map(|text| text.parse().expect("an address")));
    }
}
