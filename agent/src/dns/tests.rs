//! Tests of the DNS server. Most of them use no sockets: see [`super::fake`]. The responses are
//! decoded with hickory-proto.

mod checklist;
mod coverage;
mod dual_stack;
mod encrypted;
mod fixture;
mod goldens;
mod outage;
mod packets;
mod parents;
mod prepared;
pub(super) mod recursors;
mod sizes;
mod sockets;

use hickory_proto::op::{Edns, Message, OpCode, Query as HickoryQuery};
use hickory_proto::rr::{Name as HickoryName, Record as HickoryRecord, RecordType};

pub(super) use super::fake::{Catalog, TestClient, ip, map, tagged, zone};

/// Builds a query as a resolver sends it.
pub(super) fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.id = 4_711;
    message.metadata.op_code = OpCode::Query;
    message.metadata.recursion_desired = true;
    let mut name = HickoryName::from_ascii(name).expect("a name");
    name.set_fqdn(true);
    message.add_query(HickoryQuery::query(name, kind));
    message
}

pub(super) fn with_edns(mut message: Message, size: u16) -> Message {
    let mut edns = Edns::new();
    edns.set_max_payload(size);
    message.set_edns(edns);
    message
}

impl TestClient {
    pub(super) fn send(&self, question: &Message) -> Message {
        let packet = question.to_vec().expect("a question can be encoded");
        let bytes = self.bytes(&packet).expect("a question is answered");
        Message::from_vec(&bytes).expect("our answers can be read")
    }

    pub(super) fn ask(&self, name: &str, kind: RecordType) -> Message {
        self.send(&question(name, kind))
    }
}

/// Formats a record as `owner ttl type data`.
pub(super) fn line(record: &HickoryRecord) -> String {
    let data = record.data.to_string();
    format!("{} {} {} {data}", record.name, record.ttl, record.record_type())
}

pub(super) fn lines(records: &[HickoryRecord]) -> Vec<String> {
    records.iter().map(line).collect()
}
