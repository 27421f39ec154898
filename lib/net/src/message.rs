//! Encodes and decodes the requests and answers of the channel `Rpc`. README.md describes the
//! bytes.
//!
//! A message has the encoding of `model::wire`, with a header in front, called the head. A release can
//! append fields to the head without a new version of the protocol, because readers ignore additional
//! bytes at its end.

use std::net::IpAddr;

use bytes::Bytes;
use model::LogIndex;
use model::NodeId;
use model::catalog::delta::ListVersion;
use model::rpc::{Body, ClientProtocol, Op, Reply, Request, RpcError, RpcResult};
use model::wire::{self, WireError, WireKind};

use crate::Limits;

/// Second byte of a message that has a head. It differs from [`wire::VERSION`].
const WITH_HEAD: u8 = 2;
/// Memory that is allocated for a message before it is encoded. Most messages are smaller, so their
/// memory need not grow.
const USUAL_BYTES: usize = 512;

/// Size in bytes above which an answer is decoded away from the runtime's workers.
const LARGE_BYTES: usize = 256 << 10;

/// Flag in the head of a request: another server has forwarded the request.
const FORWARDED: u8 = 1;
/// Flag in the head of a request: it is a read that may wait for a change.
const WAITS: u8 = 2;
/// Flag in the head of a request: the known list is only padding, and [`Request::agent`] follows it.
const WITH_AGENT: u8 = 4;
/// Flag in the head of a request: the head ends with [`Request::if_index`].
const WITH_CONDITION: u8 = 8;
/// Size of the known list in the head of a request, in bytes.
const KNOWN_BYTES: usize = 16;
/// Flag in the head of an answer. See [`model::rpc::Meta::filtered`].
const FILTERED: u8 = 1;
/// Flag in the head of an answer. See [`model::query::QueryOutcome::protected`].
const PROTECTED: u8 = 2;

/// A request as a server receives it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedRequest {
    /// The request.
    pub request: Request,
    /// Whether another server has forwarded the request.
    pub forwarded: bool,
}

/// Encodes a request. `forwarded` says whether this process is a server that forwards it.
pub fn encode_request(request: &Request, forwarded: bool) -> Bytes {
    let forwarded = if forwarded { FORWARDED } else { 0 };
    let waits = if request.is_blocking_read() { WAITS } else { 0 };

    // The padding stands in the place of a known list, which these operations never have.
    let allows_padding = || request.op.is_write() || matches!(request.op, Op::AppConfig(_));
    let agent =
        request.agent.filter(|_| forwarded != 0 && request.known.is_none() && allows_padding());
    let with_agent = if agent.is_some() { WITH_AGENT } else { 0 };

    let with_condition = if request.if_index.is_some() { WITH_CONDITION } else { 0 };

    let mut head = vec![forwarded | waits | with_agent | with_condition];
    match request.client {
        None => head.push(0),
        Some(IpAddr::V4(ip)) => {
            head.push(4);
            head.extend(ip.octets());
        }
        Some(IpAddr::V6(ip)) => {
            head.push(16);
            head.extend(ip.octets());
        }
    }
    let has_more = request.known.is_some() || agent.is_some() || request.if_index.is_some();
    if request.protocol != ClientProtocol::RPC || has_more {
        head.push(request.protocol.0);
    }
    if let Some(ListVersion { index, context }) = request.known {
        head.extend([index.0, context].into_iter().flat_map(u64::to_be_bytes));
    }
    if let Some(agent) = agent {
        head.extend([0; KNOWN_BYTES]);
        head.extend(agent.0);
    }
    if let Some(index) = request.if_index {
        head.extend(index.0.to_be_bytes());
    }
    wire::append(prefixed(WireKind::Request, &head), WireKind::Request, request).into()
}

/// Returns whether the head of an encoded request marks it as a blocking read.
pub(crate) fn waits_for_change(bytes: &[u8]) -> bool {
    matches!(split(WireKind::Request, bytes), Ok(([flags, ..], _)) if flags & WAITS != 0)
}

/// Decodes a request.
pub fn decode_request(bytes: &[u8]) -> Result<ReceivedRequest, RpcError> {
    let limit = Limits::default().frame_bytes_max;
    let decoded = split(WireKind::Request, bytes).and_then(|(head, body)| {
        let request: Request = wire::decode(WireKind::Request, body, limit)?;
        let (flags, rest) = head.split_first().unwrap_or((&0, &[]));
        // The protocol follows the address, which begins with its length.
        let after = rest.first().and_then(|length| rest.get(1 + usize::from(*length)..));
        let (protocol, after) = after.and_then(<[u8]>::split_first).unwrap_or((&0, &[]));
        let protocol = ClientProtocol(*protocol);
        let (known, agent) = match flags & WITH_AGENT {
            0 => (list_version(after), None),
            _ => {
                (None, after.get(KNOWN_BYTES..).and_then(<[u8]>::first_chunk).copied().map(NodeId))
            }
        };
        let condition = after.last_chunk().filter(|_| flags & WITH_CONDITION != 0);
        let if_index = condition.map(|index| LogIndex(u64::from_be_bytes(*index)));
        let request =
            Request { client: address(rest)?, protocol, known, agent, if_index, ..request };
        let forwarded = flags & FORWARDED != 0;
        Ok(ReceivedRequest { request, forwarded })
    });
    decoded.map_err(|error| RpcError::Protocol(error.to_string()))
}

fn list_version(bytes: &[u8]) -> Option<ListVersion> {
    let (index, rest) = bytes.split_first_chunk()?;
    let (index, context) = (u64::from_be_bytes(*index), u64::from_be_bytes(*rest.first_chunk()?));
    Some(ListVersion { index: LogIndex(index), context })
}

/// Reads the length of an IP address, then the address. Returns `None` if the length is 0 or
/// missing.
fn address(bytes: &[u8]) -> Result<Option<IpAddr>, WireError> {
    let malformed = || WireError::Malformed("not the address of a client");
    match bytes.split_first() {
        None | Some((0, _)) => Ok(None),
        Some((4, rest)) => {
            rest.first_chunk::<4>().map(|ip| Some((*ip).into())).ok_or_else(malformed)
        }
        Some((16, rest)) => {
            rest.first_chunk::<16>().map(|ip| Some((*ip).into())).ok_or_else(malformed)
        }
        Some(_) => Err(malformed()),
    }
}

/// Encodes an answer.
pub fn encode_answer(answer: &RpcResult) -> Bytes {
    let head = prefixed(WireKind::Answer, &[answer.as_ref().map_or(0, answer_flags)]);
    wire::append(head, WireKind::Answer, answer).into()
}

/// Like [`encode_answer`], but a large answer does not occupy one of the runtime's workers.
pub async fn encode_any_answer(answer: RpcResult) -> Bytes {
    match answer.as_ref().is_ok_and(|reply| reply.body.is_large()) {
        true => Box::pin(rt::large_work(move || encode_answer(&answer))).await,
        false => encode_answer(&answer),
    }
}

fn answer_flags(reply: &Reply) -> u8 {
    let protected = match &reply.body {
        Body::PreparedQueryOutcome(outcome) => outcome.protected,
        _ => false,
    };
    let filtered = if reply.meta.filtered { FILTERED } else { 0 };
    filtered | if protected { PROTECTED } else { 0 }
}

/// Decodes an answer.
pub fn decode_answer(bytes: &[u8]) -> RpcResult {
    let limit = Limits::default().answer_bytes_max;
    let decoded = split(WireKind::Answer, bytes).and_then(|(head, body)| {
        let mut answer: RpcResult = wire::decode(WireKind::Answer, body, limit)?;
        if let Ok(reply) = &mut answer {
            let flags = head.first().copied().unwrap_or(0);
            reply.meta.filtered = flags & FILTERED != 0;
            if let Body::PreparedQueryOutcome(outcome) = &mut reply.body {
                outcome.protected = flags & PROTECTED != 0;
            }
        }
        Ok(answer)
    });
    decoded.unwrap_or_else(|error| Err(RpcError::Protocol(error.to_string())))
}

/// Like [`decode_answer`], but a large answer does not occupy one of the runtime's workers.
pub async fn decode_any_answer(bytes: Bytes) -> RpcResult {
    match bytes.len() > LARGE_BYTES {
        true => Box::pin(rt::large_work(move || decode_answer(&bytes))).await,
        false => decode_answer(&bytes),
    }
}

/// Returns the beginning of a message with this head. The rest is appended to it.
fn prefixed(kind: WireKind, head: &[u8]) -> Vec<u8> {
    let length = u8::try_from(head.len()).expect("our own heads are short");
    let mut message = Vec::with_capacity(USUAL_BYTES);
    message.extend([kind as u8, WITH_HEAD, length]);
    message.extend(head);
    message
}

/// Splits a message into its head and the rest.
fn split(kind: WireKind, bytes: &[u8]) -> Result<(&[u8], &[u8]), WireError> {
    match bytes {
        [found, WITH_HEAD, length, rest @ ..] if *found == kind as u8 => {
            let parts = rest.split_at_checked(usize::from(*length));
            parts.ok_or(WireError::Malformed("cut short"))
        }
        _ => Err(WireError::Malformed("the head is missing")),
    }
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::query::QueryOutcome;
    use model::rpc::{Consistency, Meta};

    use super::*;

    fn request(client: Option<&str>) -> Request {
        let client = client.map(|ip| ip.parse().expect("an address"));
        Request { client, ..Request::new(Op::StatusLeader) }
    }

    fn answer(filtered: bool) -> RpcResult {
        let consistency = Consistency::Stale;
        let meta = Meta {
            index: LogIndex(7),
            known_leader: true,
            last_contact_ms: 0,
            consistency,
            filtered,
        };
        Ok(Reply { meta, body: Body::Done })
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn the_known_list_follows_the_protocol_in_the_head() {
        let known = Some(ListVersion { index: LogIndex(300), context: u64::MAX });
        for client in [None, Some(IpAddr::from([10, 0, 0, 1]))] {
            let request = Request { client, known, ..Request::new(model::rpc::Op::SessionList) };
            let received = decode_request(&encode_request(&request, false));
            assert_eq!(received.map(|it| it.request), Ok(request));
        }
    }

    #[test]
    fn only_a_forwarded_write_names_its_agent() {
        let agent = Some(NodeId([7; 16]));
        let write = Op::from(model::appconfig::AppOp::RotateDataKey);
        for (op, forwarded, expected) in
            [(write.clone(), true, agent), (write, false, None), (Op::SessionList, true, None)]
        {
            let request = Request { agent, ..Request::new(op) };
            let received = decode_request(&encode_request(&request, forwarded));
            assert_eq!(received.map(|it| it.request), Ok(Request { agent: expected, ..request }));
        }
    }

    #[test]
    fn condition_of_a_write_ends_the_head() {
        for agent in [None, Some(NodeId([7; 16]))] {
            let write = Request::new(Op::SessionDestroy { id: "s".into() });
            let sent = Request { agent, if_index: Some(LogIndex(300)), ..write };
            let received = decode_request(&encode_request(&sent, true));
            assert_eq!(received.map(|it| it.request), Ok(sent));
        }
    }

    #[test]
    fn messages_keep_their_bytes() {
        let plain = hex(&wire::encode(WireKind::Request, &request(None)));
        for (client, forwarded, head) in [
            (None, false, "02020200".to_owned() + "00"),
            (None, true, "0202020100".to_owned()),
            (Some("10.0.0.7"), true, "02020601040a000007".to_owned()),
            (Some("fe80::1"), false, format!("0202120010fe80{}01", "00".repeat(13))),
        ] {
            let bytes = encode_request(&request(client), forwarded);
            assert_eq!(hex(&bytes), format!("{head}{plain}"));
            let received = decode_request(&bytes).expect("decodes");
            assert_eq!(received, ReceivedRequest { request: request(client), forwarded });
        }
        let plain = hex(&wire::encode(WireKind::Answer, &answer(true)));
        for (filtered, head) in [(false, "03020100"), (true, "03020101")] {
            let bytes = encode_answer(&answer(filtered));
            assert_eq!(hex(&bytes), format!("{head}{plain}"));
            assert_eq!(decode_answer(&bytes), answer(filtered));
        }
        let without_head = wire::encode(WireKind::Answer, &answer(true));
        assert!(matches!(decode_answer(&without_head), Err(RpcError::Protocol(_))));
    }

    #[test]
    fn protocol_of_the_client_follows_its_address() {
        for (client, protocol, head) in [
            (None, ClientProtocol::HTTP, "020203000001"),
            (Some("10.0.0.7"), ClientProtocol(200), "02020700040a000007c8"),
        ] {
            let sent = Request { protocol, ..request(client) };
            let bytes = encode_request(&sent, false);
            assert!(hex(&bytes).starts_with(head), "{}", hex(&bytes));
            assert_eq!(decode_request(&bytes).expect("decodes").request, sent);
        }
    }

    #[test]
    fn result_of_a_query_says_whether_it_is_protected() {
        for (protected, flags) in [(false, 0), (true, PROTECTED)] {
            let mut sent = answer(false);
            let outcome = QueryOutcome {
                service: "web".into(),
                instances: Vec::new(),
                dns_ttl: "".into(),
                datacenter: "dc1".into(),
                peer: "".into(),
                failovers: 0,
                protected,
            };
            if let Ok(reply) = &mut sent {
                reply.body = Body::PreparedQueryOutcome(Box::new(outcome));
            }
            let bytes = encode_answer(&sent);
            assert_eq!(bytes[3], flags);
            assert_eq!(decode_answer(&bytes), sent);
        }
    }

    #[test]
    fn unknown_fields_in_heads_are_skipped_and_invalid_heads_refused() {
        let plain = wire::encode(WireKind::Request, &request(None));
        let with = |head: &[u8]| [&prefixed(WireKind::Request, head)[..], &plain].concat();
        for head in [&[][..], &[0], &[1, 0], &[0, 4, 10, 0, 0, 7], &[0xff, 0, 1, 2, 3]] {
            assert!(decode_request(&with(head)).is_ok(), "{head:?}");
        }
        for head in [&[0, 4, 10, 0, 0][..], &[0, 16, 1], &[0, 5, 1, 2, 3, 4, 5]] {
            assert!(decode_request(&with(head)).is_err(), "{head:?}");
        }
        assert!(decode_request(&plain).is_err(), "a request needs a head");
        let whole = with(&[1, 0]);
        for cut in 0..whole.len() {
            assert!(decode_request(&whole[..cut]).is_err(), "{cut}");
        }
        // The part after a head must not have a head of its own.
        let twice = [&prefixed(WireKind::Request, &[0])[..], &whole].concat();
        assert!(decode_request(&twice).is_err());
    }
}
