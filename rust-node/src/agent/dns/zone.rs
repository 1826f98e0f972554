//! The `gossip` zone, in which `api.gossip` has the addresses of the services below `api/`.

use std::collections::HashSet;
use std::hash::Hash;
use std::net::IpAddr;

use rand::seq::SliceRandom;

use super::message::{Answer, Query, Record, Status, kind};
use crate::agent::services::Address;

const ZONE: &str = "gossip";
/// The subdomain that gives every IP address a name, because the target of an SRV record is a name.
const ADDRESSES: &str = "ip";
/// The size of an A record, which is the smallest.
const MIN_RECORD_SIZE: usize = 16;

/// What a name stands for.
#[derive(Debug)]
enum Subject {
    Apex,
    Address(IpAddr),
    /// The entry with this key, and the entries below it.
    Services(String),
    /// A name outside the zone.
    Foreign,
}

impl Subject {
    /// Both `_api._tcp.gossip` and `api.gossip` stand for `api`, and `v2.api.gossip` for `api/v2`.
    fn of(labels: &[String]) -> Self {
        let labels = match labels {
            [zone] if zone == ZONE => return Self::Apex,
            [labels @ .., zone] if zone == ZONE => labels,
            _ => return Self::Foreign,
        };

        if let [.., label, parent] = labels
            && parent == ADDRESSES
            && let Some(ip) = ip_of(label)
        {
            return Self::Address(ip);
        }

        let labels = labels.iter().filter(|label| !matches!(label.as_str(), "_tcp" | "_udp"));
        let labels: Vec<_> = labels.map(|label| label.trim_start_matches('_')).rev().collect();
        Self::Services(labels.join("/"))
    }
}

/// The key of the services whose addresses are needed to answer a query, if it needs any.
pub(super) fn path(query: &Query) -> Option<String> {
    match Subject::of(&query.question().ok()?.labels) {
        Subject::Services(path) => Some(path),
        _ => None,
    }
}

/// Answers a query from the addresses at its [`path`]. `None` means that they are not known yet.
pub(super) fn answer(query: &Query, addresses: Option<&[Address]>, max_size: u16) -> Answer {
    let question = match query.question() {
        Ok(question) => question,
        Err(status) => return status.into(),
    };

    let mut status = Status::NoError;
    let mut records = match (Subject::of(&question.labels), addresses) {
        (Subject::Foreign, _) => return Status::Refused.into(),
        (Subject::Services(_), None) => return Status::ServerFailure.into(),
        (Subject::Apex, _) => vec![Record::StartOfAuthority, Record::NameServer],
        (Subject::Address(ip), _) => vec![Record::Address(ip)],
        (Subject::Services(path), Some(addresses)) => {
            // NXDOMAIN for `_tcp.gossip` or `ip.gossip` would deny every name below it (RFC 8020).
            if addresses.is_empty() && !path.is_empty() && path != ADDRESSES {
                status = Status::NoSuchName;
            }
            // One more than can fit, so that the response is still marked as truncated.
            service_records(addresses, question.kind, usize::from(max_size) / MIN_RECORD_SIZE + 1)
        }
    };

    records.retain(|record| question.kind == kind::ANY || question.kind == record.kind());
    // Clients use the first record, and a truncated response has only the first few.
    records.shuffle(&mut rand::rng());
    Answer { status, records, zone: Some(ZONE) }
}

/// The address and SRV records that a question of this kind asks for: at most `limit` of each,
/// chosen at random.
fn service_records(addresses: &[Address], asked: u16, limit: usize) -> Vec<Record> {
    let is_asked = |kind| asked == kind::ANY || asked == kind;

    let mut ips = Vec::from_iter(addresses.iter().filter_map(Address::ip));
    ips.retain(|ip| is_asked(Record::Address(*ip).kind()));
    let services = if is_asked(kind::SRV) { addresses.iter().collect() } else { Vec::new() };

    let services = sample(services, limit).map(|address| {
        let ip = address.ip();
        let port = address.port();
        // HAProxy merges servers that have the same name, so the name includes the port.
        let target = match ip {
            Some(ip) => format!("{port}.{}.{ADDRESSES}.{ZONE}", label_of(ip)),
            None => address.host().to_owned(),
        };
        Record::Service { port, target, ip }
    });
    sample(ips, limit).map(Record::Address).chain(services).collect()
}

/// At most `limit` different items, chosen at random.
fn sample<T: Copy + Eq + Hash>(mut items: Vec<T>, limit: usize) -> impl Iterator<Item = T> {
    items.shuffle(&mut rand::rng());
    let mut seen = HashSet::new();
    items.into_iter().filter(move |item| seen.insert(*item)).take(limit)
}

/// `10-0-0-1` for 10.0.0.1, and `fd00-0-0-0-0-0-0-1` for fd00::1. The short form of an IPv6 address
/// could put a hyphen at either end of the label, which is not allowed in a host name.
fn label_of(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string().replace('.', "-"),
        IpAddr::V6(ip) => ip.segments().map(|segment| format!("{segment:x}")).join("-"),
    }
}

fn ip_of(label: &str) -> Option<IpAddr> {
    let v4 = label.replace('-', ".").parse().map(IpAddr::V4);
    v4.or_else(|_| label.replace('-', ":").parse().map(IpAddr::V6)).ok()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use mumbai_gossip::wire::{CanonicalJson, Entry};
    use serde_json::{Value, json};
    use simple_dns::rdata::RData;
    use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, ResourceRecord, TYPE};
    use std::collections::BTreeSet;
    use std::net::{Ipv4Addr, Ipv6Addr};
    use std::sync::Arc;

    fn entry(key: &str, value: &Value) -> Arc<Entry> {
        Arc::new(Entry {
            key: key.to_owned(),
            value: CanonicalJson::from_value(value).unwrap(),
            timestamp: 1,
            source_node: "a".to_owned(),
            deleted: false,
            registered: true,
        })
    }

    fn entries() -> Vec<Arc<Entry>> {
        vec![
            entry("api/1", &json!("10.0.0.1:80")),
            entry("api/2", &json!({"host": "fd00::1", "port": 81})),
            entry("api/3", &json!("db.example:82")),
            entry("api/note", &json!("closed on Sunday")),
            entry("apis/1", &json!("10.0.0.9:80")),
        ]
    }

    fn query(name: &str, kind: TYPE) -> Vec<u8> {
        let mut packet = Packet::new_query(4);
        let name = Name::new_unchecked(name);
        packet.questions.push(Question::new(name, kind.into(), CLASS::IN.into(), false));
        packet.build_bytes_vec().unwrap()
    }

    /// Adds an OPT record to a query.
    fn with_edns(mut query: Vec<u8>, size: u16, version: u8) -> Vec<u8> {
        let additional_count = &mut query[11];
        *additional_count += 1;

        let root_name_and_type = [0, 0, 41];
        let version_flags_and_length = [0, version, 0, 0, 0, 0];
        [&query[..], &root_name_and_type, &size.to_be_bytes(), &version_flags_and_length].concat()
    }

    fn udp_response(query: &[u8], entries: Option<&[Arc<Entry>]>) -> Vec<u8> {
        let query = Query::parse(query).unwrap();
        // The catalog makes this selection for the server.
        let path = path(&query).unwrap_or_default();
        let is_below = |key: &str| key == path || key.starts_with(&format!("{path}/"));
        let addresses = entries.map(|entries| {
            let below = entries.iter().filter(|entry| is_below(&entry.key));
            Vec::from_iter(below.filter_map(|entry| Address::of(&entry.value.to_value())))
        });
        let size = query.udp_size();
        query.respond(&super::answer(&query, addresses.as_deref(), size), size)
    }

    fn instances(count: u32) -> Vec<Arc<Entry>> {
        let address = |n| json!(format!("{}:80", Ipv4Addr::from(0x0A00_0000 + n)));
        (0..count).map(|n| entry(&format!("api/{n}"), &address(n))).collect()
    }

    /// The status and the records, as an independent parser reads them.
    fn answer(name: &str, kind: TYPE, entries: Option<&[Arc<Entry>]>) -> (RCODE, Vec<String>) {
        let bytes = udp_response(&query(name, kind), entries);
        let reply = Packet::parse(&bytes).unwrap();

        let text = |record: &ResourceRecord<'_>| match &record.rdata {
            RData::A(a) => Ipv4Addr::from(a.address).to_string(),
            RData::AAAA(a) => Ipv6Addr::from(a.address).to_string(),
            RData::SRV(srv) => format!("{}:{}", srv.target, srv.port),
            other => format!("{other:?}"),
        };

        let mut answers: Vec<_> = reply.answers.iter().map(text).collect();
        answers.sort();
        (reply.rcode(), answers)
    }

    #[test]
    fn a_name_has_the_addresses_of_the_services_below_its_key() {
        let found = |name, kind| answer(name, kind, Some(&entries()));
        let v4 = (RCODE::NoError, vec!["10.0.0.1".to_owned()]);
        assert_eq!(found("api.gossip", TYPE::A), v4);
        assert_eq!(found("API.Gossip", TYPE::A), v4);
        assert_eq!(found("1.api.gossip", TYPE::A), v4);
        assert_eq!(found("api.gossip", TYPE::AAAA), (RCODE::NoError, vec!["fd00::1".to_owned()]));
        assert_eq!(found("3.api.gossip", TYPE::A), (RCODE::NoError, vec![]));
        assert_eq!(found("web.gossip", TYPE::A), (RCODE::NameError, vec![]));
        assert_eq!(found("example.org", TYPE::A), (RCODE::Refused, vec![]));

        let services =
            ["80.10-0-0-1.ip.gossip:80", "81.fd00-0-0-0-0-0-0-1.ip.gossip:81", "db.example:82"];
        let services = (RCODE::NoError, services.map(str::to_owned).to_vec());
        assert_eq!(found("_api._tcp.gossip", TYPE::SRV), services);
        assert_eq!(found("api.gossip", TYPE::SRV), services);
    }

    #[test]
    fn the_names_in_srv_records_have_addresses() {
        assert_eq!(answer("80.10-0-0-1.ip.gossip", TYPE::A, None).1, ["10.0.0.1"]);
        for ip in ["::1", "fd00::", "::ffff:127.0.0.1", "2001:db8:1:2:3:4:5:6"] {
            let name = format!("80.{}.ip.gossip", label_of(ip.parse().unwrap()));
            assert_eq!(answer(&name, TYPE::AAAA, None).1, [ip], "{name}");
            assert!(!name.contains(".-"), "{name}");
            assert!(!name.contains("-."), "{name}");
        }
        assert_eq!(answer("80.fd00--1.ip.gossip", TYPE::AAAA, None).1, ["fd00::1"]);
    }

    #[test]
    fn a_node_that_still_loads_hides_nothing() {
        assert_eq!(answer("api.gossip", TYPE::A, None).0, RCODE::ServerFailure);
    }

    #[test]
    fn truncated_answers_are_full_and_together_cover_every_instance() {
        let entries = instances(200);
        let mut seen = BTreeSet::new();
        for _ in 0..200 {
            let bytes = udp_response(&query("api.gossip", TYPE::A), Some(&entries));
            let reply = Packet::parse(&bytes).unwrap();
            assert!(reply.has_flags(PacketFlag::TRUNCATION));
            assert!(bytes.len() <= 512);
            assert_eq!(reply.answers.len(), 30);
            seen.extend(reply.answers.iter().map(|record| format!("{:?}", record.rdata)));
        }
        assert_eq!(seen.len(), 200);
    }

    #[test]
    fn a_large_answer_has_the_address_of_each_target() {
        let query = with_edns(query("_api._tcp.gossip", TYPE::SRV), u16::MAX, 0);
        // Compression pointers reach only the first 16 KiB.
        let bytes = udp_response(&query, Some(&instances(600)));

        let reply = Packet::parse(&bytes).unwrap();
        assert!(!reply.has_flags(PacketFlag::TRUNCATION));
        assert_eq!(reply.answers.len(), 600);
        assert_eq!(reply.additional_records.len(), 600);
        for (service, address) in reply.answers.iter().zip(&reply.additional_records) {
            assert_matches!(&service.rdata, RData::SRV(srv) if srv.target == address.name);
        }
    }

    #[test]
    fn parents_of_names_exist_and_negative_answers_have_an_soa() {
        for (name, status) in [
            ("gossip", RCODE::NoError),
            ("_tcp.gossip", RCODE::NoError),
            ("ip.gossip", RCODE::NoError),
            ("api.gossip", RCODE::NoError),
            ("web.gossip", RCODE::NameError),
        ] {
            let bytes = udp_response(&query(name, TYPE::MX), Some(&entries()));
            let reply = Packet::parse(&bytes).unwrap();
            assert_eq!(reply.rcode(), status, "{name}");
            assert_eq!(reply.answers.len(), 0, "{name}");
            assert_matches!(&reply.name_servers[0].rdata, RData::SOA(soa) if soa.minimum == 0);
        }
    }

    #[test]
    fn unusual_queries_get_the_status_that_the_rfcs_require() {
        const NO_ERROR: u8 = 0;
        const FORMAT_ERROR: u8 = 1;
        const NOT_IMPLEMENTED: u8 = 4;
        const REFUSED: u8 = 5;

        let plain = query("api.gossip", TYPE::A);
        let changed = |at: usize, byte: u8| {
            let mut query = plain.clone();
            query[at] = byte;
            query
        };

        // The offsets of the bytes that are changed.
        let flags = 2;
        let question_count = 5;
        let type_high = plain.len() - 4;
        let type_low = plain.len() - 3;
        let class = plain.len() - 1;

        for (what, query, status) in [
            ("unknown type", changed(type_high, 3), NO_ERROR),
            ("two questions", changed(question_count, 2), FORMAT_ERROR),
            ("two OPT records", with_edns(with_edns(plain.clone(), 512, 0), 512, 0), FORMAT_ERROR),
            ("opcode STATUS", changed(flags, 2 << 3), NOT_IMPLEMENTED),
            ("class CH", changed(class, 3), REFUSED),
            ("zone transfer", changed(type_low, 252), REFUSED),
        ] {
            let reply = udp_response(&query, Some(&entries()));
            let opcode = reply[2] & 0x78;
            let answers = reply[7];
            assert_eq!(reply[3] & 0xf, status, "{what}");
            assert_eq!(opcode, query[2] & 0x78, "{what}");
            assert_eq!(answers, 0, "{what}");
        }

        let reply = udp_response(&with_edns(plain.clone(), 512, 1), Some(&entries()));
        assert_eq!(reply[reply.len() - 6..][..2], [1, 0], "BADVERS, in version 0");
        assert!(Query::parse(&changed(flags, 0x80)).is_none(), "a response gets no response");
    }

    #[test]
    fn damaged_queries_cause_no_panic_and_any_response_has_their_id() {
        let whole = with_edns(query("_api._tcp.gossip", TYPE::SRV), 1_232, 0);
        let entries = entries();

        for at in 0..whole.len() {
            for byte in 0..=255 {
                let mut bytes = whole.clone();
                bytes[at] = byte;
                for bytes in [&bytes[..], &bytes[..at]] {
                    if Query::parse(bytes).is_some() {
                        let reply = udp_response(bytes, Some(&entries));
                        let is_response = reply[2] & 0x80 != 0;
                        assert!(is_response, "{bytes:?}");
                        assert!(reply[..2] == bytes[..2], "{bytes:?}");
                    }
                }
            }
        }
    }
}
