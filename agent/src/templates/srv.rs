//! Looks up SRV records, for which the standard library has no function. Blocks the thread.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use template::SrvRecord;

/// Longest time to wait for one name server.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the records of a name, from the name servers and with the search domains of
/// `/etc/resolv.conf`.
pub(super) fn look_up(name: &str) -> io::Result<Vec<SrvRecord>> {
    let settings = std::fs::read_to_string("/etc/resolv.conf")?;
    let values = |keyword: &str| -> Vec<&str> {
        let lines = settings.lines().filter_map(|line| line.strip_prefix(keyword));
        lines.flat_map(str::split_whitespace).collect()
    };
    let servers: Vec<SocketAddr> = values("nameserver")
        .into_iter()
        .filter_map(|ip| Some(SocketAddr::new(ip.parse().ok()?, 53)))
        .collect();
    search(name, &values("search"), &servers)
}

/// Tries the name itself, and then with each of the domains, until one has records.
fn search(name: &str, domains: &[&str], servers: &[SocketAddr]) -> io::Result<Vec<SrvRecord>> {
    let longer =
        domains.iter().filter(|_| !name.ends_with('.')).map(|domain| format!("{name}.{domain}"));
    for name in std::iter::once(name.to_owned()).chain(longer) {
        let mut found = Err(io::Error::other("/etc/resolv.conf names no name server"));
        for server in servers {
            found = found.or_else(|_| ask(*server, &name));
        }
        let found = found?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

fn ask(server: SocketAddr, name: &str) -> io::Result<Vec<SrvRecord>> {
    let mut name = Name::from_ascii(name).map_err(io::Error::other)?;
    name.set_fqdn(true);
    let mut question = Message::query();
    question.metadata.recursion_desired = true;
    question.add_query(Query::query(name, RecordType::SRV));
    let packet = question.to_vec().map_err(io::Error::other)?;
    let mut answer = Message::from_vec(&over_udp(server, &packet)?).map_err(io::Error::other)?;
    if answer.metadata.truncation {
        answer = Message::from_vec(&over_tcp(server, &packet)?).map_err(io::Error::other)?;
    }
    if answer.metadata.id != question.metadata.id {
        return Err(io::Error::other("the response belongs to another query"));
    }
    let code = answer.metadata.response_code;
    if !matches!(code, ResponseCode::NoError | ResponseCode::NXDomain) {
        return Err(io::Error::other(format!("the name server {server} says: {code}")));
    }
    let record = |data: RData| match data {
        RData::SRV(it) => Some(SrvRecord {
            target: it.target.to_ascii(),
            port: it.port,
            priority: it.priority,
            weight: it.weight,
        }),
        _ => None,
    };
    let mut records: Vec<SrvRecord> =
        answer.answers.into_iter().filter_map(|it| record(it.data)).collect();
    records.sort();
    Ok(records)
}

fn over_udp(server: SocketAddr, packet: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.connect(server)?;
    socket.send(packet)?;
    let mut answer = vec![0; usize::from(u16::MAX)];
    let length = socket.recv(&mut answer)?;
    answer.truncate(length);
    Ok(answer)
}

fn over_tcp(server: SocketAddr, packet: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut length = u16::try_from(packet.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all(&[&length, packet].concat())?;
    stream.read_exact(&mut length)?;
    let mut answer = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut answer)?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::OpCode;
    use hickory_proto::rr::Record;
    use hickory_proto::rr::rdata::SRV;

    use super::*;

    #[test]
    fn search_domains_are_tried_and_a_failure_is_no_empty_list() {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("bound");
        let servers = [socket.local_addr().expect("an address")];
        let serve = move || {
            for _ in 0..4 {
                let mut packet = [0; 512];
                let (length, client) = socket.recv_from(&mut packet).expect("a question");
                let question = Message::from_vec(&packet[..length]).expect("readable");
                let name = question.queries[0].name().clone();
                let mut answer = Message::response(question.metadata.id, OpCode::Query);
                answer.metadata.response_code = match name.to_ascii().as_str() {
                    "_db._tcp.shop.test." => {
                        let server =
                            SRV::new(1, 2, 5432, Name::from_ascii("a.test.").expect("a name"));
                        answer.add_answer(Record::from_rdata(name, 0, RData::SRV(server)));
                        ResponseCode::NoError
                    }
                    "broken." => ResponseCode::ServFail,
                    _ => ResponseCode::NXDomain,
                };
                socket.send_to(&answer.to_vec().expect("encoded"), client).expect("sent");
            }
        };
        std::thread::Builder::new().name("name server".into()).spawn(serve).expect("started");
        let record = SrvRecord { target: "a.test.".into(), port: 5432, priority: 1, weight: 2 };
        assert_eq!(search("_db._tcp.shop", &["test"], &servers).expect("found"), [record]);
        assert_eq!(search("none.", &["test"], &servers).expect("answered"), []);
        search("broken.", &[], &servers).expect_err("the server has failed");
    }
}
