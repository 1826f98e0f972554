//! The DNS wire format (RFC 1035, section 4; EDNS in RFC 6891), as far as an authoritative server
//! for one small zone needs it.

use std::net::IpAddr;

/// The UDP payload that every client accepts.
const MIN_UDP_SIZE: u16 = 512;
/// The largest payload of a UDP datagram over IPv4.
const MAX_UDP_SIZE: u16 = 65_507;
/// The largest UDP query that the server reads.
pub(super) const MAX_QUERY_SIZE: u16 = 4_096;

const HEADER_SIZE: usize = 12;
const OPT_SIZE: usize = 11;
const MAX_NAME_SIZE: usize = 255;
/// The two bits that mark a compression pointer. The other 14 bits are an offset.
const POINTER: u16 = 0xc000;
/// Services come and go, so nothing may be cached, including negative answers.
const TTL: u32 = 0;

/// The record types.
pub(super) mod kind {
    pub(crate) const A: u16 = 1;
    pub(crate) const NS: u16 = 2;
    pub(crate) const SOA: u16 = 6;
    pub(crate) const AAAA: u16 = 28;
    pub(crate) const SRV: u16 = 33;
    pub(crate) const OPT: u16 = 41;
    pub(crate) const IXFR: u16 = 251;
    pub(crate) const AXFR: u16 = 252;
    pub(crate) const ANY: u16 = 255;
}

mod class {
    pub(super) const IN: u16 = 1;
    pub(super) const ANY: u16 = 255;
}

mod flag {
    pub(super) const RESPONSE: u16 = 0x8000;
    pub(super) const OPCODE: u16 = 0x7800;
    pub(super) const AUTHORITATIVE: u16 = 0x0400;
    pub(super) const TRUNCATED: u16 = 0x0200;
    pub(super) const RECURSION_DESIRED: u16 = 0x0100;
    pub(super) const CHECKING_DISABLED: u16 = 0x0010;
    /// In the flags of the OPT record.
    pub(super) const DNSSEC_OK: u16 = 0x8000;
}

/// The response code.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Status {
    #[default]
    NoError = 0,
    FormatError = 1,
    ServerFailure = 2,
    NoSuchName = 3,
    NotImplemented = 4,
    Refused = 5,
    BadVersion = 16,
}

#[derive(Debug, Clone)]
pub(super) enum Record {
    Address(IpAddr),
    /// An SRV record. If the target's `ip` is known, it is added to the additional section.
    Service {
        port: u16,
        target: String,
        ip: Option<IpAddr>,
    },
    NameServer,
    StartOfAuthority,
}

impl Record {
    pub(super) fn kind(&self) -> u16 {
        match self {
            Self::Address(IpAddr::V4(_)) => kind::A,
            Self::Address(IpAddr::V6(_)) => kind::AAAA,
            Self::Service { .. } => kind::SRV,
            Self::NameServer => kind::NS,
            Self::StartOfAuthority => kind::SOA,
        }
    }

    fn data(&self) -> Vec<u8> {
        // The server listens only on loopback. RFC 6303 suggests the mailbox for such zones.
        let server = "localhost";
        let mailbox = "nobody.invalid";

        match self {
            Self::Address(IpAddr::V4(ip)) => ip.octets().into(),
            Self::Address(IpAddr::V6(ip)) => ip.octets().into(),
            Self::Service { port, target, .. } => {
                let priority = 0;
                let weight = 1;
                [words(&[priority, weight, *port]), name(target)].concat()
            }
            Self::NameServer => name(server),
            Self::StartOfAuthority => {
                let serial = 1;
                let refresh = 3_600;
                let retry = 600;
                let expire = 86_400;
                let times = [serial, refresh, retry, expire, TTL].map(u32::to_be_bytes);
                [name(server), name(mailbox), times.concat()].concat()
            }
        }
    }

    fn encode(&self, owner: &[u8]) -> Vec<u8> {
        let data = self.data();
        let length = u16::try_from(data.len()).unwrap_or(u16::MAX).to_be_bytes();
        [owner, &words(&[self.kind(), class::IN]), &TTL.to_be_bytes(), &length, &data].concat()
    }
}

/// The contents of a response, before they are cut to size.
#[derive(Debug, Default)]
pub(super) struct Answer {
    pub(super) status: Status,
    /// Records of the name in the question.
    pub(super) records: Vec<Record>,
    /// The zone for which this answer is authoritative.
    pub(super) zone: Option<&'static str>,
}

impl From<Status> for Answer {
    fn from(status: Status) -> Self {
        Self { status, ..Self::default() }
    }
}

#[derive(Debug)]
pub(super) struct Question {
    /// The labels of the name in lowercase. Some resolvers randomize the case to detect forgeries.
    pub(super) labels: Vec<String>,
    pub(super) kind: u16,
    class: u16,
    /// The question as it was sent, which the response must repeat exactly.
    bytes: Vec<u8>,
}

#[derive(Debug, Clone, Copy)]
struct Edns {
    udp_size: u16,
    version: u8,
    flags: u16,
}

/// What a query has after its header.
#[derive(Debug, Default)]
struct Sections {
    question: Option<Question>,
    edns: Option<Edns>,
}

#[derive(Debug)]
pub(super) struct Query {
    id: u16,
    flags: u16,
    /// `None` unless the query is well-formed and has exactly one question.
    question: Option<Question>,
    edns: Option<Edns>,
}

impl Query {
    /// Returns `None` for a message that must not be answered: a response, or less than a header.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let [id, flags, questions, answers, authorities, additionals] = reader.words()?;
        let records = usize::from(answers) + usize::from(authorities) + usize::from(additionals);
        let Sections { question, edns } = reader.sections(questions, records).unwrap_or_default();

        let is_query = flags & flag::RESPONSE == 0;
        is_query.then_some(Self { id, flags, question, edns })
    }

    /// The question, or the reason why the server does not look it up.
    pub(super) fn question(&self) -> Result<&Question, Status> {
        if self.edns.is_some_and(|edns| edns.version > 0) {
            return Err(Status::BadVersion);
        }
        if self.flags & flag::OPCODE != 0 {
            return Err(Status::NotImplemented);
        }

        let question = self.question.as_ref().ok_or(Status::FormatError)?;
        let is_transfer = matches!(question.kind, kind::AXFR | kind::IXFR);
        if is_transfer || !matches!(question.class, class::IN | class::ANY) {
            return Err(Status::Refused);
        }
        Ok(question)
    }

    /// The largest datagram that the client accepts.
    pub(super) fn udp_size(&self) -> u16 {
        self.edns.map_or(MIN_UDP_SIZE, |edns| edns.udp_size.clamp(MIN_UDP_SIZE, MAX_UDP_SIZE))
    }

    /// Encodes a response of at most `max_size` bytes.
    ///
    /// A truncated response keeps the records that fit, because HAProxy and older versions of musl
    /// use it instead of retrying over TCP.
    pub(super) fn respond(&self, answer: &Answer, max_size: u16) -> Vec<u8> {
        let reserved = if self.edns.is_some() { OPT_SIZE } else { 0 };
        let mut out =
            Writer { bytes: vec![0; HEADER_SIZE], limit: usize::from(max_size) - reserved };

        let questions = out.add_all(self.question.iter().map(|question| question.bytes.clone()));
        let (answers, addresses) = out.add_answers(&answer.records);

        // A negative answer carries the zone's SOA record (RFC 2308).
        let negative_zone = if answer.records.is_empty() { answer.zone } else { None };
        let start_of_authority =
            negative_zone.map(|zone| Record::StartOfAuthority.encode(&name(zone)));
        let authorities = out.add_all(start_of_authority);

        let mut additionals = out.add_all(addresses);
        if let Some(edns) = self.edns {
            out.add_opt(edns, answer.status);
            additionals += 1;
        }

        let flags = self.response_flags(answer, answers);
        let header = words(&[self.id, flags, questions, answers, authorities, additionals]);
        out.bytes[..HEADER_SIZE].copy_from_slice(&header);
        out.bytes
    }

    /// The flags of a response that has room for `included` of the answer's records.
    fn response_flags(&self, answer: &Answer, included: u16) -> u16 {
        let copied = flag::OPCODE | flag::RECURSION_DESIRED | flag::CHECKING_DISABLED;
        let lower_status = answer.status as u16 & 0xf;
        let mut flags = flag::RESPONSE | (self.flags & copied) | lower_status;
        if answer.zone.is_some() {
            flags |= flag::AUTHORITATIVE;
        }
        if usize::from(included) < answer.records.len() {
            flags |= flag::TRUNCATED;
        }
        flags
    }
}

/// A domain name as a query encodes it.
struct RawName<'a> {
    labels: Vec<&'a [u8]>,
    /// Whether the labels are followed by a compression pointer to the rest of the name.
    is_compressed: bool,
}

/// The bytes of a query that have not been read yet.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    /// Reads big-endian 16-bit numbers.
    fn words<const N: usize>(&mut self) -> Option<[u16; N]> {
        let (pairs, _) = self.take(2 * N)?.as_chunks();
        Some(std::array::from_fn(|at| u16::from_be_bytes(pairs[at])))
    }

    fn name(&mut self) -> Option<RawName<'a>> {
        let mut labels = Vec::new();
        loop {
            // The first byte is the length of a label, or else the first half of a pointer.
            match self.take(1)?[0] {
                0 => return Some(RawName { labels, is_compressed: false }),
                length @ 1..64 => labels.push(self.take(length.into())?),
                0xc0.. => {
                    self.take(1)?;
                    return Some(RawName { labels, is_compressed: true });
                }
                _ => return None,
            }
        }
    }

    fn question(&mut self) -> Option<Question> {
        let start = self.0;
        let RawName { labels, is_compressed } = self.name()?;
        // No name precedes the question, so a pointer in it has nothing to point at.
        if is_compressed || start.len() - self.0.len() > MAX_NAME_SIZE {
            return None;
        }

        let labels = labels.iter().map(|label| String::from_utf8_lossy(label).to_ascii_lowercase());
        let [kind, class] = self.words()?;
        let bytes = start[..start.len() - self.0.len()].to_vec();
        Some(Question { labels: labels.collect(), kind, class, bytes })
    }

    /// Reads everything after the header. Returns `None` if it is malformed.
    fn sections(&mut self, questions: u16, records: usize) -> Option<Sections> {
        let mut question = None;
        for _ in 0..questions {
            question = Some(self.question()?);
        }

        let mut edns = None;
        for _ in 0..records {
            self.name()?;
            let [kind, udp_size, status_and_version, flags, length] = self.words()?;
            self.take(length.into())?;
            if kind != kind::OPT {
                continue;
            }

            // A second OPT record is a format error, which a missing question stands for.
            let is_duplicate = edns.is_some();
            let [_, version] = status_and_version.to_be_bytes();
            edns = Some(Edns { udp_size, version, flags });
            if is_duplicate {
                return Some(Sections { question: None, edns });
            }
        }

        let question = if questions == 1 { question } else { None };
        Some(Sections { question, edns })
    }
}

/// A response that may grow to `limit` bytes.
struct Writer {
    bytes: Vec<u8>,
    limit: usize,
}

impl Writer {
    /// Appends a record if it fits.
    fn add(&mut self, record: &[u8]) -> bool {
        let fits = self.bytes.len() + record.len() <= self.limit;
        if fits {
            self.bytes.extend_from_slice(record);
        }
        fits
    }

    /// Appends the records that fit, and counts them.
    fn add_all(&mut self, records: impl IntoIterator<Item = Vec<u8>>) -> u16 {
        let mut count = 0;
        for record in records {
            if self.add(&record) {
                count += 1;
            }
        }
        count
    }

    /// Appends records of the question's name until one does not fit. Returns their number, and
    /// the address records of their SRV targets, which belong in the additional section.
    fn add_answers(&mut self, records: &[Record]) -> (u16, Vec<Vec<u8>>) {
        let question_name = pointer(HEADER_SIZE).unwrap_or_default();
        let mut count = 0;
        let mut addresses = Vec::new();
        for record in records {
            if !self.add(&record.encode(&question_name)) {
                break;
            }
            count += 1;

            if let Record::Service { target, ip: Some(ip), .. } = record {
                // The target is the last field of the record that was just added.
                let target = name(target);
                let owner = pointer(self.bytes.len() - target.len()).unwrap_or(target);
                addresses.push(Record::Address(*ip).encode(&owner));
            }
        }
        (count, addresses)
    }

    /// Appends the OPT record, for which room was reserved. It holds the upper bits of the status.
    fn add_opt(&mut self, edns: Edns, status: Status) {
        let root_name = 0;
        let status_and_version = (status as u16 >> 4) << 8;
        let flags = edns.flags & flag::DNSSEC_OK;
        let length = 0;

        self.bytes.push(root_name);
        self.bytes.extend(words(&[kind::OPT, MAX_QUERY_SIZE, status_and_version, flags, length]));
    }
}

/// Encodes 16-bit numbers in big-endian order.
fn words(words: &[u16]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

/// Encodes a host name whose labels are known to be valid.
fn name(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len() + 2);
    for label in text.split_terminator('.') {
        bytes.push(u8::try_from(label.len()).unwrap_or_default());
        bytes.extend_from_slice(label.as_bytes());
    }
    bytes.push(0);
    bytes
}

/// A pointer to the name at `offset`, if a pointer can reach that far.
fn pointer(offset: usize) -> Option<Vec<u8>> {
    let offset = u16::try_from(offset).ok().filter(|offset| offset & POINTER == 0)?;
    Some(words(&[POINTER | offset]))
}
