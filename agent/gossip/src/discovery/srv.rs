//! Looks up SRV records (RFC 2782), which the system's resolver does not support.
//!
//! hickory asks one server for one name. The order of servers and names is ours: hickory asks no other
//! server after SERVFAIL, and forgets a failure if a later search domain lacks the name.

use std::net::SocketAddr;
use std::time::Duration;

use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData};
use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::{Resolver, system_conf};
use rt::os::RESOLVER_SOURCE;

/// The port of DNS servers.
pub(crate) const PORT: u16 = 53;
/// Timeout of one query to a DNS server that an entry names.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Number of times that such a server is queried.
const ROUNDS: usize = 2;
/// The limits of the C library for the system's settings; see resolv.conf(5).
const SERVERS_MAX: usize = 3;
const ROUNDS_MAX: usize = 5;
const TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// Maximum number of search domains that are tried. Kubernetes allows as many.
const DOMAINS_MAX: usize = 32;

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
        Some(server) => DnsServers::at(vec![server]).search(std::slice::from_ref(name)).await,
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
    let unreadable = |cause: String| format!("cannot read {RESOLVER_SOURCE}: {cause}");
    let read = rt::spawn_blocking(|| system_conf::read_system_conf().map_err(|it| it.to_string()));
    let (config, options) =
        read.await.map_err(|it| unreadable(it.to_string()))?.map_err(unreadable)?;

    let servers = config.name_servers().iter().take(SERVERS_MAX);
    let servers = DnsServers {
        addresses: servers.map(|server| SocketAddr::new(server.ip, PORT)).collect(),
        timeout: options.timeout.clamp(Duration::from_secs(1), TIMEOUT_MAX),
        rounds: options.attempts.clamp(1, ROUNDS_MAX),
    };
    servers.search(&candidates(name, config.search(), options.ndots)).await
}

/// Returns the names to try, in the order of resolv.conf(5): the name itself comes first only if it has at
/// least `ndots` dots.
fn candidates(name: &str, domains: &[Name], ndots: usize) -> Vec<String> {
    let domains = domains.iter().filter(|domain| domain.num_labels() > 0 && !name.ends_with('.'));
    let mut names =
        Vec::from_iter(domains.take(DOMAINS_MAX).map(|it| format!("{name}.{}", it.to_ascii())));

    let is_short = name.matches('.').count() < ndots;
    names.insert(if is_short { names.len() } else { 0 }, name.to_owned());
    names
}

/// The DNS servers of a lookup.
struct DnsServers {
    addresses: Vec<SocketAddr>,
    /// Timeout of one query.
    timeout: Duration,
    /// Number of times that each server is queried.
    rounds: usize,
}

impl DnsServers {
    fn at(addresses: Vec<SocketAddr>) -> Self {
        Self { addresses, timeout: TIMEOUT, rounds: ROUNDS }
    }

    /// Tries the names until one has records. If none has, any failure counts, because its name may
    /// exist.
    async fn search(&self, names: &[String]) -> Result<Vec<SRV>, String> {
        let mut result = Ok(Vec::new());
        for name in names {
            match self.ask_in_turn(name).await {
                Ok(found) if found.is_empty() => {}
                Ok(found) => return Ok(found),
                Err(why) => result = result.and(Err(why)),
            }
        }
        result
    }

    /// Queries the servers in turn, and returns the first conclusive answer. After a timeout or a
    /// failure (SERVFAIL, REFUSED), the next server is queried, as in the C library.
    async fn ask_in_turn(&self, name: &str) -> Result<Vec<SRV>, String> {
        let mut name = Name::from_ascii(name).map_err(|cause| cause.to_string())?;
        name.set_fqdn(true);

        let mut last = format!("{RESOLVER_SOURCE} lists no DNS server");
        for server in self.addresses.iter().cycle().take(self.addresses.len() * self.rounds) {
            last = match self.ask(*server, name.clone()).await {
                Ok(found) => return Ok(found),
                Err(cause) if cause.is_no_records_found() => return Ok(Vec::new()),
                Err(NetError::Timeout) => format!("the DNS server {server} did not answer"),
                Err(cause) => format!("{server}: {cause}"),
            };
        }
        Err(last)
    }

    async fn ask(&self, address: SocketAddr, name: Name) -> Result<Vec<SRV>, NetError> {
        let mut server = NameServerConfig::udp_and_tcp(address.ip());
        server.connections.iter_mut().for_each(|connection| connection.port = address.port());

        let mut options = ResolverOpts::default();
        options.timeout = self.timeout;
        options.attempts = 0;
        options.cache_size = 0;
        options.use_hosts_file = ResolveHosts::Never;
        options.os_port_selection = true;

        let config = ResolverConfig::from_name_servers(vec![server]);
        let builder = Resolver::builder_with_config(config, TokioRuntimeProvider::default());
        let found = builder.with_options(options).build()?.srv_lookup(name).await?;

        let srv = |data: &RData| if let RData::SRV(srv) = data { Some(srv.clone()) } else { None };
        Ok(found.answers().iter().filter_map(|record| srv(&record.data)).collect())
    }
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{Message, MessageType, ResponseCode};
    use hickory_proto::rr::Record;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream, UdpSocket};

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
            let servers =
                DnsServers::at([first, second].map(|it| it.server.expect("given")).into());
            let fails = |bytes: &[u8]| vec![answer(bytes, &[], code)];
            let works = |bytes: &[u8]| vec![answer(bytes, &[8_301], ResponseCode::NoError)];
            let found = tokio::select! {
                found = servers.ask_in_turn("_muster._tcp.example") => found,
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
        let servers = DnsServers::at(vec![asked.server.expect("given")]);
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
            let names = candidates(name, &domains(&["other", "test"]), 1);
            let found = tokio::select! {
                found = servers.search(&names) => found,
                () = serve(&socket, answers) => unreachable!("it does not end"),
            };
            assert_eq!(found.ok().map(|found| found.len()), wanted, "{name}");
        }
    }

    #[test]
    fn ndots_decides_whether_the_search_domains_come_first() {
        let domains = domains(&["b", "."]);
        assert_eq!(candidates("_a._tcp", &domains, 1), ["_a._tcp", "_a._tcp.b"]);
        assert_eq!(candidates("_a._tcp", &domains, 5), ["_a._tcp.b", "_a._tcp"]);
    }

    fn domains(names: &[&str]) -> Vec<Name> {
        names.iter().map(|name| Name::from_ascii(name).expect("a name")).collect()
    }
}
