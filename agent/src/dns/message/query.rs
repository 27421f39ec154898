//! Parses queries with hickory, and decides which of them are answered.

use std::net::IpAddr;

use hickory_proto::op::{self, Header, HeaderCounts, Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::opt::{ClientSubnet, EdnsCode, EdnsOption};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};

/// Length of a message header, in bytes.
pub(crate) const HEADER: usize = 12;

/// Longest name in wire format, in bytes, including the final zero (RFC 1035 §2.3.4).
pub(crate) const NAME_MAX: usize = 255;

/// Longest label, in bytes (RFC 1035 §2.3.4).
pub(crate) const LABEL_MAX: usize = 63;

/// Record types that the answers depend on (RFC 1035 §3.2.2 and its successors).
pub(crate) mod kind {
    pub(crate) const A: u16 = 1;
    pub(crate) const NS: u16 = 2;
    pub(crate) const CNAME: u16 = 5;
    pub(crate) const SOA: u16 = 6;
    pub(crate) const PTR: u16 = 12;
    pub(crate) const TXT: u16 = 16;
    pub(crate) const AAAA: u16 = 28;
    pub(crate) const SRV: u16 = 33;
    pub(crate) const OPT: u16 = 41;
    pub(crate) const DS: u16 = 43;
    pub(crate) const AXFR: u16 = 252;
    pub(crate) const ANY: u16 = 255;
}

/// Response codes (RFC 1035 §4.1.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Rcode {
    NoError = 0,
    FormErr = 1,
    ServFail = 2,
    NxDomain = 3,
    NotImp = 4,
    Refused = 5,
}

/// Transport of a query. Limits and truncation depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DnsTransport {
    /// A UDP datagram.
    Udp,
    /// A TCP connection.
    Tcp,
}

/// Where a query came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DnsClient {
    pub(crate) address: IpAddr,
    pub(crate) transport: DnsTransport,
}

/// A valid query. Borrows the packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DnsQuery<'a> {
    pub(crate) id: u16,
    /// Flags: third and fourth byte of the header.
    pub(crate) flags: [u8; 2],
    /// Question name in wire format, uncompressed, as the client spelled it.
    pub(crate) name: &'a [u8],
    pub(crate) kind: u16,
    pub(crate) class: u16,
    pub(crate) edns: Option<Edns>,
}

/// Contents of the client's OPT record (RFC 6891).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Edns {
    /// Largest UDP message that the client claims to accept, in bytes. It is at least 512.
    pub(crate) size: u16,
    /// Version of EDNS. Only 0 is defined.
    version: u8,
    /// The DO bit, which the response repeats (RFC 3225 §3).
    pub(crate) dnssec_ok: bool,
    /// Client subnet option (RFC 7871), which the response repeats.
    pub(crate) subnet: Option<ClientSubnet>,
}

impl From<op::Edns> for Edns {
    fn from(edns: op::Edns) -> Self {
        let subnet = match edns.option(EdnsCode::Subnet) {
            Some(EdnsOption::Subnet(subnet)) => Some(*subnet),
            _ => None,
        };
        Self {
            size: edns.max_payload(),
            version: edns.version(),
            dnssec_ok: edns.flags().dnssec_ok,
            subnet,
        }
    }
}

/// Result of validating a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScreenedPacket<'a> {
    /// A packet that must not be answered: it is a response, or shorter than a header.
    Silent,
    /// An invalid or unsupported packet. The answer is a header without records.
    Refused { id: u16, flags: [u8; 2], rcode: Rcode },
    /// A query with an unknown version of EDNS. The answer is BADVERS (RFC 6891 §6.1.3).
    UnknownVersion(DnsQuery<'a>),
    /// A valid query.
    Query(DnsQuery<'a>),
}

/// Validates a packet by the rules of miekg/dns, the library that Consul uses (its
/// `DefaultMsgAcceptFunc`).
pub(crate) fn screen(packet: &[u8]) -> ScreenedPacket<'_> {
    let mut decoder = BinDecoder::new(packet);
    let Ok(header) = Header::read(&mut decoder) else { return ScreenedPacket::Silent };
    if header.message_type == MessageType::Response {
        return ScreenedPacket::Silent;
    }

    let id = header.id;
    // The header is complete, so it has these bytes.
    let flags = [packet[2], packet[3]];
    if !matches!(header.op_code, OpCode::Query | OpCode::Notify) {
        return ScreenedPacket::Refused { id, flags, rcode: Rcode::NotImp };
    }

    match read_query(packet, &mut decoder, &header, flags) {
        None => ScreenedPacket::Refused { id, flags, rcode: Rcode::FormErr },
        Some(query) if query.edns.is_some_and(|edns| edns.version != 0) => {
            ScreenedPacket::UnknownVersion(query)
        }
        Some(query) => ScreenedPacket::Query(query),
    }
}

/// Reads the sections that follow the header. Returns `None` if they are malformed. Unlike
/// [`Message::from_vec`], this checks the counts first, and allocates nothing for a plain question.
fn read_query<'a>(
    packet: &'a [u8],
    decoder: &mut BinDecoder<'a>,
    header: &Header,
    flags: [u8; 2],
) -> Option<DnsQuery<'a>> {
    let HeaderCounts { queries, answers, authorities, additionals, .. } = header.counts;
    if queries != 1 || answers > 1 || authorities > 1 || additionals > 2 {
        return None;
    }

    let question = Query::read(decoder).ok()?;
    // Type and class take four bytes.
    let name = packet.get(HEADER..decoder.index().checked_sub(4)?)?;
    // hickory follows a compression pointer even into the header, where no name is.
    if name.len() != question.name().iter().map(|label| 1 + label.len()).sum::<usize>() + 1 {
        return None;
    }

    Message::read_records(decoder, usize::from(answers + authorities), false, header.op_code)
        .ok()?;
    let (_, edns, _) =
        Message::read_records(decoder, usize::from(additionals), true, header.op_code).ok()?;

    Some(DnsQuery {
        id: header.id,
        flags,
        name,
        kind: question.query_type().into(),
        class: question.query_class().into(),
        edns: edns.map(Edns::from),
    })
}

/// Parses the name of a reverse lookup: exactly 4 labels and `in-addr.arpa`, or 32 and `ip6.arpa`
/// (RFC 1035 §3.5, RFC 3596 §2.5). `labels` must be in lower case.
pub(crate) fn reverse_address(labels: &[&[u8]]) -> Option<IpAddr> {
    match labels {
        [d, c, b, a, b"in-addr", b"arpa"] => {
            let mut octets = [0; 4];
            for (octet, label) in octets.iter_mut().zip([a, b, c, d]) {
                *octet = std::str::from_utf8(label).ok()?.parse().ok()?;
            }
            Some(IpAddr::from(octets))
        }
        [nibbles @ .., b"ip6", b"arpa"] if nibbles.len() == 32 => {
            let mut octets = [0_u8; 16];
            for (i, label) in nibbles.iter().rev().enumerate() {
                let [digit] = label else { return None };
                let digit = u8::try_from(char::from(*digit).to_digit(16)?).ok()?;
                let octet = octets.get_mut(i / 2)?;
                *octet = (*octet << 4) | digit;
            }
            Some(IpAddr::from(octets))
        }
        _ => None,
    }
}

/// Whether names of reverse lookups end with these labels. They must be in lower case, and the last
/// one must be `arpa`.
pub(crate) fn is_reverse_parent(labels: &[&[u8]]) -> bool {
    let whole = if labels.contains(&b"ip6".as_slice()) { 34 } else { 6 };
    let mut padded: Vec<&[u8]> = vec![b"0"; usize::saturating_sub(whole, labels.len())];
    padded.extend(labels);
    labels.len() == 1 || labels.len() < whole && reverse_address(&padded).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reverse_names_have_an_exact_number_of_labels() {
        let address = |name: &str| {
            let labels: Vec<&[u8]> = name.split('.').map(str::as_bytes).collect();
            reverse_address(&labels).map(|address| address.to_string())
        };
        let v6 = "1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa";
        for (name, wanted) in [
            ("4.3.2.1.in-addr.arpa", Some("1.2.3.4")),
            (v6, Some("2001:db8::1")),
            ("3.2.1.in-addr.arpa", None),
            ("5.4.3.2.1.in-addr.arpa", None),
            ("256.3.2.1.in-addr.arpa", None),
            ("4.3.2.1.ip6.arpa", None),
            ("4.3.2.1.in-addr.example", None),
            (&v6[2..], None),
            (&v6.replace('8', "g"), None),
            (&v6.replace('8', "08"), None),
            ("arpa", None),
        ] {
            assert_eq!(address(name).as_deref(), wanted, "{name}");
        }
    }
}
