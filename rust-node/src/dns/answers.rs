//! The answers: `api.gossip` has the addresses of the services below `api/`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use simple_dns::rdata::{A, AAAA, OPT, RData, SRV};
use simple_dns::{CLASS, Name, OPCODE, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};

use crate::services::address;
use mumbai_gossip::wire::Entry;

/// All names end with it.
const ZONE: &str = "gossip";
/// The names of addresses end with it, because SRV records need names.
const ADDRESSES: &str = "ip";
/// Services come and go: nobody may keep an answer.
const TTL: u32 = 0;
/// What every client can read (RFC 1035, section 4.2.1).
const LEAST_BYTES: u16 = 512;

/// What a name stands for.
#[derive(Debug, PartialEq, Eq)]
enum Subject {
    Address(IpAddr),
    /// The entry with this key, and those below it.
    Services(String),
    /// It is not in the zone.
    Foreign,
}

impl Subject {
    /// `_api._tcp.gossip` and `api.gossip` are `api`; `v2.api.gossip` is `api/v2`.
    fn of(name: &str) -> Self {
        // Some resolvers mix capitals in, to notice forged answers.
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let Some(name) = name.strip_suffix(ZONE).and_then(|name| name.strip_suffix('.')) else {
            return Self::Foreign;
        };
        let ip = name.strip_suffix(ADDRESSES).and_then(|name| name.strip_suffix('.'));
        if let Some(ip) = ip.and_then(|ip| address_of(ip.rsplit('.').next()?)) {
            return Self::Address(ip);
        }
        let labels = name.split('.').filter(|label| !matches!(*label, "_tcp" | "_udp"));
        let labels: Vec<_> = labels.map(|label| label.trim_start_matches('_')).rev().collect();
        Self::Services(labels.join("/"))
    }
}

/// `10-0-0-1` for 10.0.0.1, `fd00--1` for fd00::1.
fn label_of(ip: IpAddr) -> String {
    ip.to_string().replace(['.', ':'], "-")
}

fn address_of(label: &str) -> Option<IpAddr> {
    let v4 = || label.replace('-', ".").parse().map(IpAddr::V4);
    v4().or_else(|_| label.replace('-', ":").parse().map(IpAddr::V6)).ok()
}

/// A query with one question.
#[derive(Debug)]
pub(super) struct Query<'a> {
    packet: Packet<'a>,
    subject: Subject,
}

impl<'a> Query<'a> {
    /// `None` if these bytes need no answer.
    pub(super) fn read(bytes: &'a [u8]) -> Option<Self> {
        let packet = Packet::parse(bytes).ok()?;
        let name = packet.questions.first()?.qname.to_string();
        let is_query = !packet.has_flags(PacketFlag::RESPONSE) && packet.questions.len() == 1;
        is_query.then(|| Self { packet, subject: Subject::of(&name) })
    }

    /// The longest datagram that the client can read.
    pub(super) fn most_bytes(&self) -> u16 {
        self.packet.opt().map_or(LEAST_BYTES, |opt| opt.udp_packet_size.max(LEAST_BYTES))
    }

    /// What the keys of the entries that it asks for begin with.
    pub(super) fn path(&self) -> Option<String> {
        match &self.subject {
            Subject::Services(path) => Some(path.clone()),
            _ => None,
        }
    }

    /// The answer from the entries below its path; `None` if they are not known yet.
    pub(super) fn answer(&self, entries: Option<&[Arc<Entry>]>, most: u16) -> Option<Vec<u8>> {
        let question = self.packet.questions.first()?;
        let mut reply = Packet::new_reply(self.packet.id());
        reply.questions = vec![question.clone()];
        reply.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        if self.packet.has_flags(PacketFlag::RECURSION_DESIRED) {
            reply.set_flags(PacketFlag::RECURSION_DESIRED);
        }
        if self.packet.opt().is_some() {
            *reply.opt_mut() =
                Some(OPT { opt_codes: Vec::new(), udp_packet_size: 4096, version: 0 });
        }
        let wanted = |kind| matches!(question.qtype, QTYPE::ANY) || question.qtype == kind;
        let (addresses, services) = match (&self.subject, entries) {
            _ if self.packet.opcode() != OPCODE::StandardQuery => {
                *reply.rcode_mut() = RCODE::NotImplemented;
                Default::default()
            }
            (Subject::Foreign, _) => {
                *reply.rcode_mut() = RCODE::Refused;
                Default::default()
            }
            (Subject::Address(ip), _) => (BTreeSet::from([*ip]), BTreeSet::new()),
            (Subject::Services(_), None) => {
                *reply.rcode_mut() = RCODE::ServerFailure;
                Default::default()
            }
            (Subject::Services(path), Some(entries)) => {
                let services = services(path, entries);
                if services.is_empty() {
                    *reply.rcode_mut() = RCODE::NameError;
                }
                (services.iter().filter_map(|(host, _)| host.parse().ok()).collect(), services)
            }
        };
        for ip in &addresses {
            if wanted(kind(*ip).into()) {
                reply.answers.push(record(question.qname.clone(), *ip));
            }
        }
        if wanted(TYPE::SRV.into()) {
            for (host, port) in &services {
                let target = match host.parse() {
                    Ok(ip) => name_of(ip, *port)?,
                    // `address` has checked the lengths of its labels.
                    Err(_) => Name::new_unchecked(host).into_owned(),
                };
                let data = SRV { priority: 0, weight: 1, port: *port, target };
                let name = question.qname.clone();
                reply.answers.push(ResourceRecord::new(name, CLASS::IN, TTL, RData::SRV(data)));
            }
            for (host, port) in &services {
                if let Ok(ip) = host.parse() {
                    reply.additional_records.push(record(name_of(ip, *port)?, ip));
                }
            }
        }
        // Each client should begin with another service.
        let count = reply.answers.len().max(1);
        reply.answers.rotate_left(usize::from(self.packet.id()) % count);
        let fits = |bytes: &Vec<u8>| bytes.len() <= most.into();
        if let Some(bytes) = reply.build_bytes_vec_compressed().ok().filter(fits) {
            return Some(bytes);
        }
        reply.additional_records.clear();
        if let Some(bytes) = reply.build_bytes_vec_compressed().ok().filter(fits) {
            return Some(bytes);
        }
        // The client asks again by TCP.
        reply.answers.clear();
        reply.set_flags(PacketFlag::TRUNCATION);
        reply.build_bytes_vec_compressed().ok()
    }
}

/// Host and port of the services at a path or below it.
fn services(path: &str, entries: &[Arc<Entry>]) -> BTreeSet<(String, u16)> {
    let is_below = |key: &str| {
        key.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let entries = entries.iter().filter(|entry| is_below(&entry.key));
    let addresses = entries.filter_map(|entry| address(&entry.value.to_value()));
    let parts = addresses.filter_map(|address| {
        let (host, port) = address.rsplit_once(':')?;
        Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
    });
    parts.collect()
}

/// HAProxy takes services with one name for one, so the port is part of it.
fn name_of(ip: IpAddr, port: u16) -> Option<Name<'static>> {
    let name = format!("{port}.{}.{ADDRESSES}.{ZONE}", label_of(ip));
    Some(Name::new(&name).ok()?.into_owned())
}

fn kind(ip: IpAddr) -> TYPE {
    if ip.is_ipv4() { TYPE::A } else { TYPE::AAAA }
}

fn record(name: Name<'_>, ip: IpAddr) -> ResourceRecord<'_> {
    let data = match ip {
        IpAddr::V4(ip) => RData::A(A { address: Ipv4Addr::to_bits(ip) }),
        IpAddr::V6(ip) => RData::AAAA(AAAA { address: Ipv6Addr::to_bits(ip) }),
    };
    ResourceRecord::new(name, CLASS::IN, TTL, data)
}

#[cfg(test)]
mod tests {
    use super::*;
    use mumbai_gossip::wire::CanonicalJson;
    use serde_json::{Value, json};
    use simple_dns::Question;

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

    /// The status, and the answers as text.
    fn answer(name: &str, kind: TYPE, entries: Option<&[Arc<Entry>]>) -> (RCODE, Vec<String>) {
        let bytes = query(name, kind);
        let bytes = Query::read(&bytes).unwrap().answer(entries, 512).unwrap();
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
        let services = ["80.10-0-0-1.ip.gossip:80", "81.fd00--1.ip.gossip:81", "db.example:82"];
        let services = (RCODE::NoError, services.map(str::to_owned).to_vec());
        assert_eq!(found("_api._tcp.gossip", TYPE::SRV), services);
        assert_eq!(found("api.gossip", TYPE::SRV), services);
    }

    #[test]
    fn the_names_in_srv_records_have_addresses() {
        assert_eq!(answer("80.10-0-0-1.ip.gossip", TYPE::A, None).1, ["10.0.0.1"]);
        for ip in ["::1", "fd00::", "fd00::1", "2001:db8:1:2:3:4:5:6"] {
            let name = format!("80.{}.ip.gossip", label_of(ip.parse().unwrap()));
            assert_eq!(answer(&name, TYPE::AAAA, None).1, [ip], "{name}");
        }
    }

    #[test]
    fn a_node_that_still_loads_hides_nothing() {
        assert_eq!(answer("api.gossip", TYPE::A, None).0, RCODE::ServerFailure);
    }

    #[test]
    fn an_answer_that_does_not_fit_sends_the_client_to_tcp() {
        let entries: Vec<_> = (0..200)
            .map(|n| entry(&format!("api/{n}"), &json!(format!("10.0.0.{n}:80"))))
            .collect();
        let bytes = query("api.gossip", TYPE::A);
        let query = Query::read(&bytes).unwrap();
        let short = query.answer(Some(&entries), query.most_bytes()).unwrap();
        let long = query.answer(Some(&entries), u16::MAX).unwrap();
        let (short, long) = (Packet::parse(&short).unwrap(), Packet::parse(&long).unwrap());
        assert!(short.has_flags(PacketFlag::TRUNCATION) && !long.has_flags(PacketFlag::TRUNCATION));
        assert_eq!((short.answers.len(), long.answers.len()), (0, 200));
    }

    #[test]
    fn damaged_queries_get_an_answer_or_none() {
        let whole = query("_api._tcp.gossip", TYPE::SRV);
        for at in 0..whole.len() {
            for byte in 0..=255 {
                let mut bytes = whole.clone();
                bytes[at] = byte;
                for bytes in [&bytes[..], &bytes[..at]] {
                    Query::read(bytes).map(|query| query.answer(Some(&entries()), 512));
                }
            }
        }
    }
}
