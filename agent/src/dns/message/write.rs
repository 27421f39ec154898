//! Encodes records, with names compressed (RFC 1035 §4.1.4).

use std::net::IpAddr;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::rdata::opt::EdnsCode;

use super::query::{DnsQuery, Edns, HEADER, NAME_MAX, Rcode, kind};
use super::record::{DnsName, DnsRecord, NameSuffix, RecordData};
use super::spelling::NameSuffixes;

/// Largest offset that a compression pointer can hold.
const POINTER_MAX: usize = 0x3fff;

/// Length of a compression pointer, in bytes.
const POINTER_LEN: usize = 2;

/// The DO bit among the flags of an OPT record (RFC 3225 §3).
const DNSSEC_OK: u16 = 0x8000;

/// Field values of SOA records.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Soa {
    /// Unix time in seconds.
    pub(crate) serial: u32,
    /// Refresh, retry, expire and minimum TTL, in seconds.
    pub(crate) timers: (u32, u32, u32, u32),
}

/// Encodes one message into a reusable buffer.
pub(crate) struct MessageWriter<'a> {
    out: &'a mut Vec<u8>,
    names: &'a mut CompressionTable,
    spelling: NameSuffixes<'a>,
    soa: Soa,
    compress: bool,
    /// Offset of the name written last.
    last_name: usize,
}

/// Record counts of the sections that follow the question.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SectionCounts {
    pub(crate) answers: usize,
    pub(crate) authority: usize,
    pub(crate) additional: usize,
}

impl<'a> MessageWriter<'a> {
    /// Starts a message: writes its id and question, and leaves the rest of the header to
    /// [`MessageWriter::finish`].
    pub(crate) fn start(
        out: &'a mut Vec<u8>,
        names: &'a mut CompressionTable,
        query: &DnsQuery<'_>,
        spelling: NameSuffixes<'a>,
        soa: Soa,
        compress: bool,
    ) -> Self {
        out.clear();
        names.clear();
        out.extend_from_slice(&query.id.to_be_bytes());
        out.extend_from_slice(&[0; HEADER - 2]);
        let mut writer = Self { out, names, spelling, soa, compress, last_name: HEADER };
        writer.parts(&[], NameSuffix::Question);
        writer.u16(query.kind);
        writer.u16(query.class);
        writer
    }

    /// Returns the length of the message so far, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.out.len()
    }

    /// Returns how many bytes the additional records in `glue` will take. They must belong to the
    /// record written last, which ends with the name of its target. The result is exact unless
    /// there are CNAME records, which may take more.
    pub(crate) fn glue_len(&self, glue: &[DnsRecord]) -> usize {
        if !self.compress {
            return glue.iter().map(|record| plain_len(record, &self.spelling)).sum();
        }
        // A compression pointer cannot hold every offset. If the name is too far into the message,
        // it is written out again.
        let written = self.out.len() - self.last_name;
        let mut owner = if self.last_name <= POINTER_MAX { POINTER_LEN } else { written };
        let mut length = 0;
        for record in glue {
            let data = match &record.data {
                RecordData::Address(IpAddr::V4(_)) => 4,
                RecordData::Address(IpAddr::V6(_)) => 16,
                _ => POINTER_LEN,
            };
            length += owner + 10 + data;
            owner = POINTER_LEN;
        }
        length
    }

    /// Fills in flags and counts once all sections are written.
    pub(crate) fn finish(self, flags: [u8; 2], counts: SectionCounts) {
        let count = |n: usize| u16::try_from(n).unwrap_or(u16::MAX).to_be_bytes();
        let counts = [1, counts.answers, counts.authority, counts.additional].map(count);
        let header = flags.into_iter().chain(counts.into_iter().flatten());
        for (byte, value) in self.out.iter_mut().skip(2).zip(header) {
            *byte = value;
        }
    }

    fn u16(&mut self, value: u16) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    fn u32(&mut self, value: u32) {
        self.out.extend_from_slice(&value.to_be_bytes());
    }

    fn name(&mut self, name: &DnsName) {
        self.parts(&name.labels, name.tail);
    }

    /// Writes a name, given as its labels and its tail.
    fn parts(&mut self, labels: &[u8], tail: NameSuffix) {
        let tail = self.spelling.tail(tail);
        self.last_name = self.out.len();
        if self.compress {
            self.names.write(self.out, labels, tail);
        } else {
            self.out.extend_from_slice(labels);
            self.out.extend_from_slice(tail);
        }
    }

    pub(crate) fn record(&mut self, record: &DnsRecord) {
        if self.compress && record.owner.tail == NameSuffix::Question {
            // The question's name directly follows the header.
            self.u16(0xc000 | HEADER as u16);
        } else {
            self.name(&record.owner);
        }
        self.u16(record.data.kind());
        self.u16(1);
        self.u32(record.ttl);
        let length_at = self.out.len();
        self.u16(0);
        self.data(&record.data);
        let length = self.out.len() - length_at - 2;
        let length = u16::try_from(length).unwrap_or(u16::MAX).to_be_bytes();
        for (byte, value) in self.out.iter_mut().skip(length_at).zip(length) {
            *byte = value;
        }
    }

    fn data(&mut self, data: &RecordData) {
        match data {
            RecordData::Address(IpAddr::V4(v4)) => self.out.extend_from_slice(&v4.octets()),
            RecordData::Address(IpAddr::V6(v6)) => self.out.extend_from_slice(&v6.octets()),
            RecordData::Cname(name) | RecordData::Ns(name) | RecordData::Ptr(name) => {
                self.name(name)
            }
            RecordData::Srv { weight, port, target } => {
                self.u16(1);
                self.u16(*weight);
                self.u16(*port);
                // RFC 2782 forbids compressing the target name. Consul compresses it anyway, and
                // resolvers accept that.
                self.name(target);
            }
            RecordData::Txt(strings) => self.out.extend_from_slice(strings),
            RecordData::Soa => {
                let Soa { serial, timers: (refresh, retry, expire, minimum) } = self.soa;
                for label in [&b"\x02ns"[..], b"\x0ahostmaster"] {
                    self.parts(label, NameSuffix::ZoneLower);
                }
                for field in [serial, refresh, retry, expire, minimum] {
                    self.u32(field);
                }
            }
        }
    }

    /// Writes the OPT record. Its subnet has scope 0 if the answer is valid for all subnets (RFC 7871
    /// §7.2.1).
    pub(crate) fn opt(&mut self, edns: &Edns, per_subnet: bool) {
        opt_start(self.out, edns, ResponseCode::NoError);
        self.u16(opt_data_len(edns));

        let Some(mut subnet) = edns.subnet else { return };
        subnet.set_scope_prefix(if per_subnet { subnet.source_prefix() } else { 0 });
        self.u16(EdnsCode::Subnet.into());
        self.u16(subnet.len());
        // hickory can encode each subnet that it has decoded.
        self.out.extend(Vec::<u8>::try_from(&subnet).unwrap_or_default());
    }
}

/// Writes an OPT record of version 0, up to the length of its data. It repeats the client's message
/// size and DO bit, and has the upper bits of `code` (RFC 6891 §6.1.3).
fn opt_start(out: &mut Vec<u8>, edns: &Edns, code: ResponseCode) {
    let flags = if edns.dnssec_ok { DNSSEC_OK } else { 0 };
    out.push(0);
    out.extend_from_slice(&kind::OPT.to_be_bytes());
    out.extend_from_slice(&edns.size.to_be_bytes());
    out.extend_from_slice(&[code.high(), 0]);
    out.extend_from_slice(&flags.to_be_bytes());
}

fn opt_data_len(edns: &Edns) -> u16 {
    edns.subnet.map_or(0, |subnet| 4 + subnet.len())
}

/// Returns the length of an OPT record, in bytes.
pub(crate) fn opt_len(edns: &Edns) -> usize {
    11 + usize::from(opt_data_len(edns))
}

/// Returns the length of a record in bytes, with its names uncompressed.
pub(crate) fn plain_len(record: &DnsRecord, spelling: &NameSuffixes<'_>) -> usize {
    let data = match &record.data {
        RecordData::Address(IpAddr::V4(_)) => 4,
        RecordData::Address(IpAddr::V6(_)) => 16,
        RecordData::Cname(name) | RecordData::Ns(name) | RecordData::Ptr(name) => {
            spelling.name_len(name)
        }
        RecordData::Srv { target, .. } => 6 + spelling.name_len(target),
        RecordData::Txt(strings) => strings.len(),
        // The data of an SOA record consists of two names and five integers. The names are the
        // labels `ns` (3 bytes) and `hostmaster` (11 bytes), each followed by the name of the zone,
        // which is also the name of the record.
        RecordData::Soa => 3 + 11 + 2 * spelling.name_len(&record.owner) + 20,
    };
    spelling.name_len(&record.owner) + 10 + data
}

/// Writes a response that is only a header, for a packet that was not parsed or not accepted.
pub(crate) fn header_only(out: &mut Vec<u8>, id: u16, flags: [u8; 2], rcode: Rcode) {
    // The response to a malformed message always has opcode QUERY, whatever opcode the message had.
    let opcode = if rcode == Rcode::NotImp { flags[0] & 0x78 } else { 0 };
    out.clear();
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(&[0x80 | opcode | (flags[0] & 1), (flags[1] & 0x10) | rcode as u8]);
    out.extend_from_slice(&[0; HEADER - 4]);
}

/// Writes the response BADVERS: the question, and an OPT record with the version that we support.
pub(crate) fn bad_version(out: &mut Vec<u8>, query: &DnsQuery<'_>) {
    let counts = [1, 0, 0, u16::from(query.edns.is_some())];
    out.clear();
    out.extend_from_slice(&query.id.to_be_bytes());
    // Set QR; copy opcode, RD and CD from the query. The lower bits of BADVERS are 0.
    out.extend_from_slice(&[0x80 | (query.flags[0] & 0x79), query.flags[1] & 0x10]);
    out.extend(counts.into_iter().flat_map(u16::to_be_bytes));

    out.extend_from_slice(query.name);
    out.extend([query.kind, query.class].into_iter().flat_map(u16::to_be_bytes));

    if let Some(edns) = &query.edns {
        opt_start(out, edns, ResponseCode::BADVERS);
        out.extend_from_slice(&[0, 0]);
    }
}

/// Offsets of all names in the current message and of their suffixes, for compression. The hash
/// table is reused, so that encoding a message allocates nothing.
#[derive(Debug)]
pub(crate) struct CompressionTable {
    /// A hash table with open addressing. A slot is in use only if its stamp equals `stamp`, so
    /// increasing `stamp` clears the table.
    slots: Vec<NameSlot>,
    stamp: u32,
    used: usize,
    /// Buffers for the name being written: its bytes, and the offset of each label. Each offset
    /// comes with a hash of the part of the name that begins there.
    wire: Vec<u8>,
    ends: Vec<(usize, u32)>,
}

#[derive(Debug, Clone, Copy, Default)]
struct NameSlot {
    stamp: u32,
    hash: u32,
    offset: u16,
}

impl Default for CompressionTable {
    fn default() -> Self {
        Self {
            slots: vec![NameSlot::default(); 256],
            stamp: 0,
            used: 0,
            wire: Vec::with_capacity(NAME_MAX),
            ends: Vec::with_capacity(16),
        }
    }
}

impl CompressionTable {
    fn clear(&mut self) {
        self.used = 0;
        self.stamp = self.stamp.wrapping_add(1);
        if self.stamp == 0 {
            self.slots.fill(NameSlot::default());
            self.stamp = 1;
        }
    }

    /// Writes a name. Its longest suffix that is already in the message becomes a pointer; the
    /// other suffixes are added to the table.
    fn write(&mut self, out: &mut Vec<u8>, labels: &[u8], tail: &[u8]) {
        // Move the buffers out of `self`, so that the table can change while they are borrowed.
        let (mut wire, mut ends) = (std::mem::take(&mut self.wire), std::mem::take(&mut self.ends));
        wire.clear();
        wire.extend_from_slice(labels);
        wire.extend_from_slice(tail);
        hash_ends(&wire, &mut ends);
        let begin = out.len();
        let known = ends.iter().find_map(|(start, hash)| {
            let end = wire.get(*start..)?;
            Some((*start, self.find(out, *hash, end)?))
        });
        let new = known.map_or(wire.len(), |(start, _)| start);
        match known {
            Some((start, offset)) => {
                out.extend_from_slice(wire.get(..start).unwrap_or_default());
                out.extend_from_slice(&(0xc000 | offset).to_be_bytes());
            }
            None => out.extend_from_slice(&wire),
        }
        self.remember(&ends, new, begin);
        (self.wire, self.ends) = (wire, ends);
    }

    /// Adds suffixes of a name to the table. The name was written at offset `begin` of the message.
    /// Only suffixes that start before offset `until` of the name are added, because a pointer
    /// replaces the rest of the name.
    fn remember(&mut self, ends: &[(usize, u32)], until: usize, begin: usize) {
        for (start, hash) in ends.iter().take_while(|(start, _)| *start < until) {
            let offset = begin + start;
            if offset > POINTER_MAX {
                return;
            }
            self.insert(*hash, offset as u16);
        }
    }

    fn insert(&mut self, hash: u32, offset: u16) {
        if self.used * 2 >= self.slots.len() {
            let old = std::mem::take(&mut self.slots);
            self.slots = vec![NameSlot::default(); old.len() * 2];
            self.used = 0;
            let stamp = self.stamp;
            for slot in old.into_iter().filter(|slot| slot.stamp == stamp) {
                self.insert(slot.hash, slot.offset);
            }
        }
        let mask = self.slots.len() - 1;
        let mut at = hash as usize & mask;
        while let Some(slot) = self.slots.get_mut(at) {
            if slot.stamp != self.stamp {
                *slot = NameSlot { stamp: self.stamp, hash, offset };
                self.used += 1;
                return;
            }
            at = (at + 1) & mask;
        }
    }

    fn find(&self, out: &[u8], hash: u32, end: &[u8]) -> Option<u16> {
        let mask = self.slots.len() - 1;
        let mut at = hash as usize & mask;
        while let Some(slot) = self.slots.get(at).filter(|slot| slot.stamp == self.stamp) {
            if slot.hash == hash && stands_at(out, usize::from(slot.offset), end) {
                return Some(slot.offset);
            }
            at = (at + 1) & mask;
        }
        None
    }
}

/// Finds the offset of each label of a name, with a hash of the part of the name that begins there.
/// The hash is FNV-1a over the labels from last to first, so that equal suffixes have equal hashes.
fn hash_ends(wire: &[u8], ends: &mut Vec<(usize, u32)>) {
    ends.clear();
    let mut at = 0;
    while let Some(length) = wire.get(at).filter(|length| **length != 0) {
        ends.push((at, 0));
        at += usize::from(*length) + 1;
    }
    let (mut hash, mut until) = (0x811c_9dc5_u32, at);
    for (start, end_hash) in ends.iter_mut().rev() {
        for byte in wire.get(*start..until).unwrap_or_default() {
            hash = (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
        }
        *end_hash = hash ^ (hash >> 15);
        until = *start;
    }
}

/// True if the message contains exactly this name at offset `at`, in the same case. Compression
/// pointers cannot form a loop, because we wrote them ourselves and they always point backwards.
fn stands_at(out: &[u8], mut at: usize, mut name: &[u8]) -> bool {
    loop {
        match out.get(at).copied().map(usize::from) {
            None => return false,
            Some(pointer) if pointer >= 0xc0 => {
                let low = out.get(at + 1).copied().map_or(0, usize::from);
                at = ((pointer & 0x3f) << 8) | low;
            }
            Some(length) => {
                let (Some(written), Some((label, rest))) =
                    (out.get(at..=at + length), name.split_at_checked(length + 1))
                else {
                    return false;
                };
                if written != label {
                    return false;
                }
                if length == 0 {
                    return true;
                }
                at += length + 1;
                name = rest;
            }
        }
    }
}
