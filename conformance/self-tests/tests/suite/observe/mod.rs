//! `observe` reads what capture tools write, reports no healthy node, and names a broken one.

mod files;
mod trial;

use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use conformance_audit::{self as audit, Copy, Fault};
use conformance_runner::cluster::Recorded;
use conformance_runner::implementation::build::checkout;
use conformance_runner::implementation::test_paths::suite_binary;
use conformance_runner::observe::capture::Capture;
use conformance_runner::observe::{Observation, observe, report};
use conformance_runner::oracle::sealed::{self, Keyring};
use conformance_runner::run::in_parallel;
use conformance_runner::spec::message;
use flate2::Compression;
use flate2::write::GzEncoder;
use pcap_file::DataLink;
use pcap_file::pcap::{PcapHeader, PcapPacket, PcapWriter};
use pcap_file::pcapng::PcapNgWriter;
use pcap_file::pcapng::blocks::enhanced_packet::EnhancedPacketBlock;
use pcap_file::pcapng::blocks::interface_description::InterfaceDescriptionBlock;
use serde_json::{Value, json};
use simulation::random::Stream;

use self::files::{START, block, packet, pcap, truncated, whole};
use crate::assert_none;

/// The default `maxPacketSize`.
const PACKET_SIZE: usize = 1_400;

fn address(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

fn node(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

fn read(file: &[u8]) -> Capture {
    Capture::read(file, &[]).unwrap()
}

#[test]
fn every_link_type_and_ip_version_is_read() {
    // A link-layer header of this length, with the EtherType at this place.
    let link_header = |length: usize, place: usize, ether_type: u16| {
        let mut header = vec![0; length];
        header[place..place + 2].copy_from_slice(&ether_type.to_be_bytes());
        header
    };

    for (from, to, ether_type, address_family) in [
        (node(9_000), node(9_001), 0x0800, 2),
        (address("[::1]:9000"), address("[2001:db8::1]:9001"), 0x86DD, 30),
    ] {
        for (link, header) in [
            (DataLink::ETHERNET, link_header(14, 12, ether_type)),
            (DataLink::LINUX_SLL, link_header(16, 14, ether_type)),
            (DataLink::LINUX_SLL2, link_header(20, 0, ether_type)),
            (DataLink::NULL, vec![address_family, 0, 0, 0]),
            (DataLink::RAW, vec![]),
        ] {
            let packet = [header, packet(1, from, to, b"text")].concat();
            let capture = read(&pcap(link, &[whole(5, packet.clone())]));

            let found = &capture.datagrams[0];
            let at = Duration::from_millis(START + 5);
            assert_eq!(found.number, 1, "{link:?}");
            assert_eq!(found.at, at, "{link:?}");
            assert_eq!((found.from, found.to), (from, to), "{link:?}");
            assert_eq!(found.payload, b"text", "{link:?}");

            let mut writer = PcapNgWriter::new(Vec::new()).unwrap();
            writer.write_pcapng_block(InterfaceDescriptionBlock::new(link, 0)).unwrap();
            let block = EnhancedPacketBlock {
                timestamp: at,
                original_len: u32::try_from(packet.len()).unwrap(),
                data: packet.into(),
                ..EnhancedPacketBlock::default()
            };
            writer.write_pcapng_block(block).unwrap();
            assert_eq!(read(&writer.into_inner()).datagrams, capture.datagrams, "{link:?}");
        }
    }
}

#[test]
fn tunnels_are_opened() {
    // Link types.
    const ETHERNET: u32 = 1;
    const PPP: u32 = 9;
    const RAW: u32 = 101;
    // IP protocols.
    const IP_IN_IP: u8 = 4;
    const GRE: u8 = 47;
    const ESP: u8 = 50;
    // EtherTypes.
    const IPV4: u16 = 0x0800;
    const MPLS: u16 = 0x8847;
    const PPPOE: u16 = 0x8864;

    let inner = packet(7, node(9_000), node(9_001), b"text");
    let datagram =
        |content: &[u8]| packet(1, address("10.0.0.1:1"), address("10.0.0.2:2"), content);
    let outer = |protocol: u8, content: Vec<u8>| {
        let mut packet = datagram(&content);
        // Set the protocol, remove the UDP header, and correct the total length.
        packet[9] = protocol;
        packet.drain(20..28);
        let length = u16::try_from(packet.len()).unwrap();
        packet[2..4].copy_from_slice(&length.to_be_bytes());
        packet
    };

    let ether = |kind: u16, content: &[u8]| [&[0; 12], &kind.to_be_bytes()[..], content].concat();
    let frame = ether(IPV4, &inner);
    let after = |header: &[u8], content: &[u8]| [header, content].concat();
    let ppp = after(&[0x11, 0, 0, 1, 0, 0, 0, 0x21], &inner);
    let labels = [0, 1, 0, 64, 0, 2, 1, 64];
    let gre_with_key = after(&[0x20, 0, 8, 0, 1, 2, 3, 4], &inner);
    let vxlan = datagram(&after(&[8, 0, 0, 0, 0, 0, 5, 0], &frame));
    let geneve = datagram(&after(&[1, 0, 0x65, 0x58, 0, 0, 5, 0, 1, 1, 0, 0], &frame));

    for (name, link, packet) in [
        ("IP in IP", RAW, outer(IP_IN_IP, inner.clone())),
        ("GRE", RAW, outer(GRE, gre_with_key)),
        ("GRE with Ethernet", RAW, outer(GRE, after(&[0, 0, 0x65, 0x58], &frame))),
        ("VXLAN", RAW, vxlan.clone()),
        ("VXLAN in IP in IP", RAW, outer(IP_IN_IP, vxlan)),
        ("Geneve", RAW, geneve),
        ("PPPoE", ETHERNET, ether(PPPOE, &ppp)),
        ("PPP", PPP, after(&[0xFF, 3, 0, 0x21], &inner)),
        ("MPLS", ETHERNET, ether(MPLS, &after(&labels, &inner))),
        ("Ethernet in MPLS", ETHERNET, ether(MPLS, &after(&after(&labels, &[0; 4]), &frame))),
        ("Ethernet with checksums", 0x1400_0001, after(&frame, &[1, 2, 3, 4])),
        ("raw IP of a system", 12, inner.clone()),
    ] {
        let capture = read(&pcap(link.into(), &[whole(0, packet.clone())]));
        let found = capture.datagrams.iter().map(|it| (it.from, it.to, &*it.payload));
        let expected = (node(9_000), node(9_001), &b"text"[..]);
        assert_eq!(Vec::from_iter(found), [expected], "{name}");

        // No part of a packet stops the reader.
        for length in 0..packet.len() {
            read(&pcap(link.into(), &[truncated(0, &packet, length)]));
        }
    }

    let capture = read(&pcap(DataLink::RAW, &[whole(0, outer(ESP, vec![1; 99]))]));
    let text = report::render(&capture, &observe(&capture, PACKET_SIZE));
    assert!(text.contains("1 packets without UDP, most of ESP"), "{text}");

    let capture = read(&pcap(DataLink::IEEE802_11, &[whole(0, inner)]));
    let text = report::render(&capture, &observe(&capture, PACKET_SIZE));
    assert!(text.contains("1 packets of link type IEEE802_11: capture with"), "{text}");
}

#[test]
fn a_wrong_greatest_length_is_ignored() {
    let mut file = pcap(DataLink::RAW, &[whole(0, packet(1, node(1), node(2), b"text"))]);
    for length in [0, 20] {
        // The `snaplen` in the file's header.
        file[16..20].copy_from_slice(&u32::to_ne_bytes(length));
        assert_eq!(read(&file).datagrams.len(), 1);
    }
}

#[test]
fn a_second_capture_in_a_file_is_not_passed_over() {
    let file = pcap(DataLink::RAW, &[whole(0, packet(1, node(1), node(2), b"text"))]);
    assert!(read(&[&file[..], &file].concat()).broken_end.unwrap().contains("`mergecap`"));
}

/// The blocks of a capture with three valid PINGs, in which every string is `text`.
fn pcapng_blocks(text: &[u8]) -> Vec<Vec<u8>> {
    const COMMENT: u16 = 1;
    const INTERFACE_NAME: u16 = 2;
    const TIME_RESOLUTION: u16 = 9;
    const MILLISECONDS: &[u8] = &[3];

    const SECTION_HEADER: u32 = 0x0A0D_0D0A;
    const INTERFACE: u32 = 1;
    const STATISTICS: u32 = 5;
    const PACKET: u32 = 6;

    let section = [&0x1A2B_3C4D_u32.to_le_bytes()[..], &[1, 0, 0, 0], &[0xFF; 8]].concat();
    let raw_ip = [101, 0, 0, 0, 0, 0, 0, 0];
    let mut blocks = vec![
        block(SECTION_HEADER, &section, &[(COMMENT, text)]),
        block(INTERFACE, &raw_ip, &[(INTERFACE_NAME, text), (TIME_RESOLUTION, MILLISECONDS)]),
    ];

    for id in 1..=3 {
        let ping =
            sent(0, 1, 1 + id, "PING", json!({"pingId": format!("probe-number-{id}")})).message;
        let packet = packet(id, node(1), node(1 + id), ping.to_string().as_bytes());
        let length = packet.len() as u32;
        let fields = [0, (START >> 32) as u32, START as u32, length, length].map(u32::to_le_bytes);
        blocks.push(block(PACKET, &[fields.as_flattened(), &packet].concat(), &[(COMMENT, text)]));
        blocks.push(block(STATISTICS, &[0; 12], &[(COMMENT, text)]));
    }
    blocks
}

#[test]
fn strings_in_a_pcapng_file_need_not_be_utf_8() {
    let capture = read(&pcapng_blocks(b"B\xFCro").concat());
    assert_eq!(capture.broken_end, None);
    assert_eq!(capture.datagrams.len(), 3);
    assert_eq!(capture.start, Duration::from_millis(START));
    assert_eq!(capture.datagrams, read(&pcapng_blocks(b"office").concat()).datagrams);
}

#[test]
fn custom_blocks_have_packet_numbers_as_in_wireshark() {
    const CUSTOM: u32 = 0xBAD;
    let mut blocks = pcapng_blocks(b"text");
    blocks.insert(2, block(CUSTOM, &[0; 8], &[]));

    let capture = read(&blocks.concat());
    assert_eq!(Vec::from_iter(capture.datagrams.iter().map(|it| it.number)), [2, 3, 4]);
    assert_eq!(capture.start, Duration::from_millis(START));
}

#[test]
fn an_appended_capture_starts_with_its_earliest_packet() {
    let at = |at| whole(at, packet(1, node(1), node(2), b"text"));
    let capture = read(&pcap(DataLink::RAW, &[at(100_000), at(0)]));
    assert_eq!(capture.end - capture.start, Duration::from_secs(100));
}

#[test]
fn a_damaged_capture_does_not_pass_unless_only_its_last_packet_is_incomplete() {
    let status = |file: &[u8]| {
        let mut saved = tempfile::NamedTempFile::new().unwrap();
        saved.write_all(file).unwrap();
        let mut suite = Command::new(suite_binary());
        suite.arg("observe").arg(saved.path()).output().unwrap().status.code()
    };

    let blocks = pcapng_blocks(b"text");
    let intact = blocks.concat();

    // The length of the second packet now points beyond the end of the file.
    let mut too_long = blocks.clone();
    too_long[4][6] += 1;

    // The length of the block after the second packet is off by one.
    let mut wrong_length = blocks;
    wrong_length[5][4] += 1;

    let datagrams = read(&intact).datagrams.into_iter();
    let packets = datagrams.map(|it| whole(0, packet(0, it.from, it.to, &it.payload)));
    let classic = pcap(DataLink::RAW, &Vec::from_iter(packets));

    for (name, file, expected) in [
        ("intact", &intact[..], 0),
        ("pcapng, cut off", &intact[..intact.len() - 60], 0),
        ("pcap, cut off", &classic[..classic.len() - 1], 0),
        ("a wrong length", &wrong_length.concat(), 3),
        ("a length beyond the end", &too_long.concat(), 3),
        ("two captures", &[&classic[..], &classic].concat(), 3),
    ] {
        assert_eq!(status(file), Some(expected), "{name}");
    }
}

#[test]
fn no_damaged_byte_of_a_pcapng_file_causes_a_panic() {
    let file = pcapng_blocks(b"text").concat();
    for (place, value) in (0..file.len()).flat_map(|place| [(place, 0), (place, 0xFC)]) {
        let mut damaged = file.clone();
        damaged[place] = value;
        let packets = Capture::read(&damaged[..], &[]).map_or(0, |capture| capture.packets);
        assert!(packets <= 3, "byte {place}");
    }
}

#[test]
fn gigabytes_of_other_protocols_need_no_memory() {
    let probe = sent(0, 1, 2, "PING", json!({"pingId": "the-first-probe"})).message.to_string();
    let mut packets = vec![
        whole(0, packet(1, node(1), node(2), b"what a faulty node sends")),
        whole(0, packet(2, node(1), node(2), probe.as_bytes())),
    ];
    let size = 60_000;
    packets.extend((3..1_000).map(|id| whole(1, packet(id, node(3), node(4), &vec![1; size]))));
    // A copy of the probe.
    packets.push(packets[1].clone());

    let capture = read(&pcap(DataLink::RAW, &packets));
    assert!(capture.datagrams.len() * size < 33 << 20, "{}", capture.datagrams.len());
    assert_eq!(capture.datagrams[1].copies, 1);

    let observation = observe(&capture, PACKET_SIZE);
    assert_eq!(observation.others.count, 997);
    assert_eq!(observation.others.first, 3);
    assert_eq!(observation.findings.len(), 1);
}

/// The suite's message about wrong arguments.
fn usage_error(arguments: &[&str]) -> String {
    let program = suite_binary();
    let output = Command::new(program).args(arguments).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stderr).unwrap();
    text.trim_end().trim_start_matches("mumbai-conformance: ").to_owned()
}

#[cfg(unix)]
#[test]
fn a_file_without_an_end_is_an_error() {
    let why = "/dev/zero: it has more than 16 MB, so it is probably another file";
    assert_eq!(usage_error(&["simulate", "replay", "/dev/zero"]), why);
    assert!(usage_error(&["run", "--impl", "/dev/zero"]).contains(why));
    assert!(usage_error(&["replay", "/dev/zero"]).starts_with(why));
}

#[test]
fn messages_say_how_to_get_a_capture() {
    let why = |file: &[u8]| Capture::read(file, &[]).unwrap_err();
    let zstd = why(&[0x28, 0xB5, 0x2F, 0xFD, 0, 0]);
    assert_eq!(zstd, "compressed by zstd: unpack it with `zstd -d`");
    assert!(why(b"12:00:01.5 IP a.9100 > b.9100: UDP").contains("`tcpdump -w` writes one"));
    assert_eq!(
        usage_error(&["observe", "a.pcap", "b.pcap"]),
        "observe reads one capture; merge the files with `mergecap -w all.pcapng a.pcap b.pcap`"
    );
}

#[test]
fn fragments_and_parts_of_datagrams_are_counted_and_not_checked() {
    let packet = packet(1, node(9_000), node(9_001), b"{\"protocolVersion\":1}");
    let mut fragment = packet.clone();
    // The flag "more fragments".
    fragment[6] = 0x20;
    let file = pcap(
        DataLink::RAW,
        &[whole(0, fragment), truncated(1, &packet, 40), whole(2, packet.clone())],
    );

    let capture = read(&file);
    assert_eq!((capture.fragments.count, capture.fragments.first), (1, 1));
    assert_eq!((capture.truncated.count, capture.truncated.first), (1, 2));
    assert_eq!(capture.datagrams.len(), 1);

    let capture = read(&file[..file.len() - 1]);
    assert!(capture.broken_end.is_some());
    assert_eq!(capture.packets, 2);

    assert!(Capture::read(&b"{\"protocolVersion\":1}"[..], &[]).is_err());
    assert_eq!(Capture::read(file.as_slice(), &[9_002]).unwrap().datagrams, []);
}

/// A message of the node `p<from>`. `from` and `to` are ports.
#[derive(Debug)]
struct Sent {
    /// The milliseconds after [`START`].
    at: u64,
    from: u16,
    to: u16,
    message: Value,
}

fn sent(at: u64, from: u16, to: u16, kind: &str, data: Value) -> Sent {
    let id = format!("p{from}");
    let message = message::envelope(kind, &id, node(from), START - 1, START + at, data);
    Sent { at, from, to, message }
}

fn observed(messages: &[Sent]) -> Observation {
    let mut packets = Vec::new();
    for (id, Sent { at, from, to, message }) in (1..).zip(messages) {
        let payload = message.to_string();
        packets.push(whole(*at, packet(id, node(*from), node(*to), payload.as_bytes())));
    }
    observe(&read(&pcap(DataLink::RAW, &packets)), PACKET_SIZE)
}

/// The requirements that each node breaks.
fn broken(messages: &[Sent]) -> Vec<(String, &'static str)> {
    let findings = observed(messages).findings.into_iter();
    findings.map(|finding| (finding.node, finding.violation.requirement.as_str())).collect()
}

fn entry(value: Value, timestamp: u64) -> Value {
    json!({"localData": {"k": message::entry(value, timestamp, "p1")}})
}

#[test]
fn missing_datagrams_are_no_fault() {
    let answer = json!({"pingId": "the-first-probe", "heartbeats": {"127.0.0.1:3": 4}});
    let messages = [
        // Its probe came before the capture.
        sent(0, 1, 2, "PONG", json!({"pingId": "before-the-capture"})),
        // The answer that made p2 a member is missing.
        sent(5, 1, 2, "GOSSIP", json!({"pingId": "the-first-probe"})),
        sent(6, 2, 1, "PONG", answer),
        // Nobody answers.
        sent(7, 2, 1, "GOSSIP", json!({"pingId": "the-second-probe"})),
        sent(900, 1, 2, "MEMBERSHIP", json!({})),
    ];
    assert_eq!(broken(&messages), []);
}

#[test]
fn a_broken_node_is_named() {
    let start = || sent(0, 2, 1, "PING", json!({"pingId": "a-probe-of-its-own"}));
    let probe = || sent(0, 1, 2, "PING", json!({"pingId": "the-first-probe"}));
    let mut elsewhere = sent(0, 2, 1, "PING", json!({"pingId": "the-first-probe"}));
    elsewhere.message["address"] = json!("127.0.0.1:3");

    for (messages, requirement) in [
        // The answer to a PING has heartbeats.
        (
            vec![
                start(),
                probe(),
                sent(1, 2, 1, "PONG", json!({"pingId": "the-first-probe", "heartbeats": {}})),
            ],
            "MGP1-LIV-002",
        ),
        // The node sends after it has left.
        (
            vec![sent(0, 2, 1, "MEMBERSHIP", json!({})), sent(5, 2, 1, "GOSSIP", json!({}))],
            "MGP1-LIV-019",
        ),
        // The node rounds a value that it relays.
        (
            vec![
                sent(0, 1, 2, "GOSSIP", entry(json!(0.123_456_789), START)),
                sent(5, 2, 3, "GOSSIP", entry(json!(0.123_457), START)),
            ],
            "MGP1-JSN-014",
        ),
        // The node gossips an entry long after it held a newer one.
        (
            vec![
                sent(0, 2, 1, "GOSSIP", entry(json!(2), START)),
                sent(3_500, 2, 1, "GOSSIP", entry(json!(1), START - 9)),
            ],
            "MGP1-STO-006",
        ),
    ] {
        assert_eq!(broken(&messages), [("p2 127.0.0.1:2".to_owned(), requirement)], "{messages:?}");
    }
    assert_eq!(broken(&[elsewhere]), [("p2 127.0.0.1:3".to_owned(), "MGP1-ENV-002")]);
}

#[test]
fn a_replaced_entry_may_be_gossiped_while_it_is_recent() {
    let gossip = |at, timestamp| {
        let entry = json!({"value": 1, "timestamp": timestamp, "sourceNode": "p1"});
        sent(at, 2, 1, "GOSSIP", json!({"localData": {"k": entry}}))
    };
    assert_eq!(broken(&[gossip(0, START), gossip(2_900, START - 9)]), []);
}

#[test]
fn a_step_of_a_nodes_clock_does_not_make_a_replaced_entry_look_old() {
    for step in [4_000, 3_600_000] {
        let mut later = sent(900, 2, 1, "GOSSIP", entry(json!(1), START - 9));
        later.message["timestamp"] = json!(START + 900 + step);
        assert_eq!(broken(&[sent(0, 2, 1, "GOSSIP", entry(json!(2), START)), later]), []);
    }
}

#[test]
fn a_delay_in_the_network_does_not_make_a_replaced_entry_look_old() {
    let mut delayed = sent(900, 2, 1, "GOSSIP", entry(json!(1), START - 9));
    delayed.at += 4_000;
    assert_eq!(broken(&[sent(0, 2, 1, "GOSSIP", entry(json!(2), START)), delayed]), []);
}

#[test]
fn a_second_answer_is_only_a_fault_if_each_probe_gets_one() {
    let mut messages = Vec::new();
    for number in 0..12 {
        let at = number * 1_000;
        let id = || json!({"pingId": format!("probe-number-{number}")});
        let answer = |at: u64| sent(at, 2, 1, "PONG", id());
        messages.extend([sent(at, 1, 2, "PING", id()), answer(at + 1), answer(at + 2)]);
    }
    // The network can repeat a probe after it was captured.
    assert_eq!(broken(&messages[..3]), []);
    assert!(broken(&messages).contains(&("p2 127.0.0.1:2".to_owned(), "MGP1-LIV-001")));
}

#[test]
fn an_answer_to_an_invalid_probe_is_a_fault() {
    let id = json!({"pingId": "0123456789abcdef"});
    let text = |kind, id: &str, own, data| {
        message::envelope(kind, id, own, START, START, data).to_string()
    };
    let twice = text("PING", "a", node(1), id.clone()).replacen('{', r#"{"type":"PING","#, 1);
    let answer = text("PONG", "b", node(2), json!({"pingId": id["pingId"], "metadata": {}}));

    let packets = [
        whole(0, packet(1, node(1), node(2), twice.as_bytes())),
        whole(1, packet(2, node(2), node(1), answer.as_bytes())),
    ];

    let observation = observe(&read(&pcap(DataLink::IPV4, &packets)), PACKET_SIZE);
    let reported: Vec<_> = observation
        .findings
        .iter()
        .filter(|finding| finding.node.starts_with("b "))
        .map(|finding| (&*finding.node, finding.violation.requirement.as_str()))
        .collect();
    assert_eq!(reported, [("b 127.0.0.1:2", "MGP1-JSN-004")]);
}

#[test]
fn an_answer_to_a_ping_has_no_heartbeats() {
    let id = "0123456789abcdef";
    let answer = json!({"pingId": id, "metadata": {}, "heartbeats": {}});
    let messages = [sent(0, 1, 2, "PING", json!({"pingId": id})), sent(1, 2, 1, "PONG", answer)];
    let broken = broken(&messages);
    assert!(broken.iter().any(|(_, rule)| *rule == "MGP1-LIV-002"), "{broken:?}");
}

#[test]
fn a_short_ping_id_and_an_empty_local_data_in_its_answer_are_no_violations() {
    let answer = sent(1, 2, 1, "PONG", json!({"pingId": "short", "localData": {}}));
    assert_eq!(broken(&[sent(0, 1, 2, "PING", json!({"pingId": "short"})), answer]), []);
}

/// The traffic of p1 with p2 and p3, where p1 is in a container with a published port. Its
/// datagrams to p2 leave its host from another port. `sides` are the sides of NAT that are captured.
fn behind_a_published_port(sides: &[Side]) -> Vec<Sent> {
    const IN_CONTAINER: u16 = 100;
    const OTHER_PORT: u16 = 101;

    let mut random = Stream::new(1, "rounds");
    let mut messages = Vec::new();
    for round in 0..30 {
        let peer = 2 + random.below(2) as u16;
        let at = round * 1_000 + u64::from(random.below(100));
        for (prober, target) in [(1, peer), (peer, 1)] {
            let id = format!("{:08x}{:08x}", random.below(u32::MAX), random.below(u32::MAX));
            messages.push(sent(at, prober, target, "GOSSIP", json!({"pingId": id})));
            messages.push(sent(at + 1, target, prober, "PONG", json!({"pingId": id})));
        }
    }

    let mut captured = Vec::new();
    for Sent { at, from, to, mut message } in messages {
        message["run"] = json!(format!("run-of-the-node-{from}"));
        let is_translated = (from, to) == (1, 2) || (from == 2 && message["type"] == "PONG");
        for side in sides {
            let seen = |port| match (port, side) {
                (1, Side::Container) => IN_CONTAINER,
                (1, Side::Network) if is_translated => OTHER_PORT,
                _ => port,
            };
            captured.push(Sent { at, from: seen(from), to: seen(to), message: message.clone() });
        }
    }
    captured
}

#[derive(Debug)]
enum Side {
    Container,
    Network,
}

#[test]
fn a_node_behind_nat_is_known_by_the_address_that_it_names() {
    use Side::{Container, Network};

    for sides in [&[Network][..], &[Container], &[Container, Network], &[Network, Container]] {
        let mut messages = behind_a_published_port(sides);
        let Observation { nodes, findings, hints, .. } = observed(&messages);
        let addresses = Vec::from_iter(nodes.iter().map(|observed| observed.address));
        assert_eq!(addresses, [node(1), node(2), node(3)], "{sides:?}");
        assert_eq!(nodes[0].datagrams, 60, "{sides:?}");
        assert_eq!(findings, [], "{sides:?}");
        assert_eq!(hints.len(), 1, "{sides:?}: {hints:#?}");
        assert!(hints[0].ends_with("behind NAT, or violates MGP1-ENV-002"), "{sides:?}: {hints:?}");

        // The checks of a conversation apply to that node too.
        for Sent { message, .. } in &mut messages {
            if message["senderId"] == "p1" && message["type"] == "GOSSIP" {
                message["data"]["pingId"] = json!("always-the-same");
            }
        }
        let violation = ("p1 127.0.0.1:1".to_owned(), "MGP1-ENV-007");
        assert!(broken(&messages).contains(&violation), "{sides:?}");
    }
}

#[test]
fn one_broadcast_to_a_node_behind_nat_and_to_another_node_is_two_datagrams() {
    const IN_CONTAINER: u16 = 100;

    let mut messages = behind_a_published_port(&[Side::Container]);
    let before = observed(&messages).nodes[1].datagrams;
    for to in [IN_CONTAINER, 3] {
        messages.push(sent(31_000, 2, to, "GOSSIP", json!({})));
    }
    assert_eq!(observed(&messages).nodes[1].datagrams, before + 2);
}

#[test]
fn a_node_that_lacks_the_store_may_probe_its_seed_at_a_fixed_pace() {
    let mut random = Stream::new(1, "ids");
    let mut messages = Vec::new();
    for at in (0..60_000).step_by(500) {
        for (prober, target, kind) in [(2, 1, "PING"), (1, 2, "GOSSIP")] {
            let id = format!("{:016x}", random.bits());
            messages.push(sent(at, prober, target, kind, json!({"pingId": id})));
            messages.push(sent(at, target, prober, "PONG", json!({"pingId": id})));
        }
    }
    let fixed_pace = ("p1 127.0.0.1:1".to_owned(), "MGP1-DIS-001");
    assert!(broken(&messages).contains(&fixed_pace));

    for Sent { message, .. } in messages.iter_mut().filter(|sent| sent.message["type"] == "PONG") {
        message["loading"] = json!(node(2));
    }
    assert!(!broken(&messages).contains(&fixed_pace));
}

#[test]
fn a_capture_can_be_compressed() {
    let packets = [whole(0, packet(1, node(1), node(2), b"text"))];
    let file = pcap(DataLink::IPV4, &packets);
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(&file).unwrap();
    assert_eq!(read(&encoder.finish().unwrap()).datagrams, read(&file).datagrams);
}

#[test]
fn a_datagram_that_was_captured_twice_is_one_datagram() {
    let probe = sent(0, 1, 2, "PING", json!({"pingId": "the-first-probe"})).message.to_string();
    let copy = |at: u64| whole(at, packet(7, node(1), node(2), probe.as_bytes()));
    // The last copy is from a host whose clock is a minute ahead.
    let capture = read(&pcap(DataLink::RAW, &[copy(0), copy(1), copy(60_000)]));
    assert_eq!(capture.datagrams.len(), 1);
    assert_eq!(observe(&capture, PACKET_SIZE).findings, []);
}

#[test]
fn sealed_datagrams_are_checked_with_their_key() {
    let text = |data: Value| sent(0, 1, 2, "GOSSIP", data).message.to_string();
    let mixed =
        json!({"heartbeats": {"127.0.0.1:3": 4}, "localData": entry(json!(1), START)["localData"]});
    let sealed = |text: String| sealed::own_key(0).seal(text.as_bytes(), START);
    let packets = [text(json!({})), text(mixed)]
        .map(|text| whole(0, packet(7, node(1), node(2), &sealed(text))));
    let file = pcap(DataLink::RAW, &packets);

    let mut capture = read(&file);
    capture.unseal(Keyring::read(&sealed::key_line(0)).as_ref());
    let observation = observe(&capture, PACKET_SIZE);
    let violations =
        observation.findings.iter().map(|it| (it.violation.requirement.as_str(), it.number));
    assert_eq!(violations.collect::<Vec<_>>(), [("MGP1-SEA-002", 2)]);

    assert!(Keyring::read(&format!("0x{}", sealed::key_line(0))).is_none(), "MGP1-SEA-012");
    for other in [None, Keyring::read(&sealed::key_line(1))] {
        let mut capture = read(&file);
        capture.unseal(other.as_ref());
        assert_eq!(capture.sealed.count, 2);
        assert_eq!(capture.datagrams.len(), 0);
    }
}

/// Observes a valid PING from port 1 to port 2, and another datagram from port 3 to the port `to`.
fn beside_a_ping(to: u16, payload: &[u8]) -> (Capture, Observation) {
    let ping = sent(0, 1, 2, "PING", json!({"pingId": "the-first-probe"})).message.to_string();
    let packets =
        [packet(1, node(1), node(2), ping.as_bytes()), packet(2, node(3), node(to), payload)];
    let mut capture = read(&pcap(DataLink::RAW, &packets.map(|packet| whole(0, packet))));
    capture.unseal(None);
    let observation = observe(&capture, PACKET_SIZE);
    (capture, observation)
}

#[test]
fn json_of_another_protocol_is_no_finding_even_if_it_has_a_protocol_version() {
    for text in [
        r#"{"type":"phone.identity","body":{"protocolVersion":7}}"#,
        r#"{"protocolVersion":1,"type":"log","senderId":"a","timestamp":1}"#,
        r#"{"body":{"protocolVersion":1},"type":"PING","address":"a","timestamp":1}"#,
        r#"{"protocolVersion":1} and a trailer"#,
    ] {
        let (_, observation) = beside_a_ping(4, text.as_bytes());
        assert_eq!(observation.findings.len(), 0, "{text}");
        assert_eq!(observation.others.count, 1, "{text}");
    }
}

#[test]
fn a_node_that_sends_only_invalid_messages_is_known_by_its_envelope_or_its_peer() {
    for (to, text) in [
        (4, r#"{"protocolVersion":1,"type":"PING","sender_id":"a","updated":1,"timestamp":1}"#),
        (4, r#"{"protocolVersion":1,"senderId":"a","timestamp":NaN}"#),
        (1, r#"{"protocolVersion":1}"#),
    ] {
        let (_, observation) = beside_a_ping(to, text.as_bytes());
        assert_eq!(observation.findings.len(), 1, "{text}");
    }
}

#[test]
fn a_datagram_counts_as_encrypted_only_if_its_time_is_plausible_or_its_peer_is_a_node() {
    let quic = [&[0xE1, 0, 0, 0, 1, 8][..], &[7; 100]].concat();
    let sealed_at = |time| sealed::own_key(0).seal(b"{}", time);
    for (to, payload, encrypted) in [(4, quic, 0), (4, sealed_at(START), 1), (1, sealed_at(5), 1)] {
        let (capture, observation) = beside_a_ping(to, &payload);
        assert_eq!(capture.sealed.count, encrypted);
        assert_eq!(observation.others.count, 1 - encrypted);
        assert_eq!(observation.findings, []);
    }
}

#[test]
fn hints_name_what_else_goes_wrong() {
    let mut messages = Vec::new();
    for round in 0..6 {
        let at = round * 1_000;
        let id = |to: u16| json!({"pingId": format!("probe-number-{round}-to-{to}")});
        let probe = |from, to| sent(at, from, to, "PING", id(to));
        // p2 answers, no node has port 3, p4 has another cluster and a wrong clock.
        messages.extend([probe(1, 2), sent(at, 2, 1, "PONG", id(2)), probe(1, 3)]);

        let mut other = sent(at, 4, 2, "GOSSIP", json!({}));
        other.message["cluster"] = json!("c");
        other.message["timestamp"] = json!(START + at + 60_000);
        messages.push(other);

        let mut twin = sent(at, 5, 2, "GOSSIP", json!({}));
        twin.message["senderId"] = json!("p1");
        messages.push(twin);
    }

    let observation = observed(&messages);
    assert_eq!(observation.findings, []);

    for expected in [
        "127.0.0.1:1 and 127.0.0.1:5 have the same id",
        "the clock of p4 127.0.0.1:4 is 60.0 s ahead",
        "127.0.0.1:3 got 6 probes and sent nothing",
        "6 datagrams from cluster \"c\" to cluster \"\"",
    ] {
        let is_there = observation.hints.iter().any(|hint| hint.starts_with(expected));
        assert!(is_there, "{expected} is not in {:#?}", observation.hints);
    }
}

/// Random parts of a capture: it begins in the middle, or lacks datagrams.
fn with_gaps(mut capture: Capture, seed: u64) -> Capture {
    let mut random = Stream::new(seed, "gaps");
    let first = random.below(capture.datagrams.len() as u32 / 2 + 1) as usize;
    let lost = [0, 10, 50, 80][random.below(4) as usize];
    capture.datagrams.drain(..first);
    capture.datagrams.retain(|_| random.below(100) >= lost);
    capture
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn correct_nodes_are_never_reported() {
    let keys = Keyring::read(&sealed::key_line(0));
    let seeds: Vec<u64> = (0..8).collect();
    let wrong = in_parallel(&seeds, 2, |seed| {
        let mut rust = trial::rust();
        let traffic = trial::random_traffic(&mut *rust, *seed).expect("a cluster that runs");
        let mut wrong = Vec::new();
        for host in [None, Some(trial::FIRST)] {
            for gaps in [false, true] {
                let mut capture = trial::capture(&traffic, host);
                capture.unseal(keys.as_ref());
                if gaps {
                    capture = with_gaps(capture, *seed);
                }
                let findings = observe(&capture, PACKET_SIZE).findings;
                let describe = |it| format!("seed {seed}, host {host:?}, gaps {gaps}: {it:?}");
                wrong.extend(findings.into_iter().map(describe));
            }
        }
        wrong
    });
    assert_none("findings about correct nodes", &wrong.concat());
}

/// Merges the captures of all hosts. Compared with the previous host, each host's clock is `skew`
/// ms ahead and a little faster, and its capture starts a second later.
fn merged(traffic: &[Recorded], skew: u64) -> Capture {
    /// A quartz clock without NTP can gain 50 parts per million.
    const DRIFT: f64 = 50e-6;

    let hosts = BTreeSet::from_iter(traffic.iter().map(|datagram| datagram.from));
    let mut packets = Vec::new();
    for (number, host) in (0..).zip(hosts) {
        let capture = trial::capture(traffic, Some(host));
        let start = capture.start + Duration::from_secs(number);
        for datagram in capture.datagrams.iter().filter(|datagram| datagram.at >= start) {
            let drift = (datagram.at - start).mul_f64(DRIFT * number as f64);
            let at = datagram.at + Duration::from_millis(number * skew) + drift;
            packets.push((at, packet(0, datagram.from, datagram.to, &datagram.payload)));
        }
    }
    packets.sort_by_key(|(at, _)| *at);

    let header = PcapHeader { datalink: DataLink::RAW, ..PcapHeader::default() };
    let mut writer = PcapWriter::with_header(Vec::new(), header).unwrap();
    for (at, bytes) in &packets {
        let length = u32::try_from(bytes.len()).unwrap();
        writer.write_packet(&PcapPacket::new(*at, length, bytes.as_slice()).unwrap()).unwrap();
    }
    read(&writer.into_inner())
}

/// Aligns a capture of one exchange per second for 30 s, and returns its length. The last `copied`
/// exchanges have a copy 20 s later.
fn aligned_span(copied: u64) -> Duration {
    let [prober, responder] = ["192.0.2.1:9100", "192.0.2.2:9100"].map(|it| it.parse().unwrap());
    let mut records = Vec::new();
    for number in 0..30 {
        let at = number * 1_000;
        let data = json!({"pingId": format!("probe-{number}"), "metadata": {}});
        let datagram = |kind, from, to| {
            let message = message::envelope(kind, "a", from, START, START + at, data.clone());
            packet(0, from, to, message.to_string().as_bytes())
        };
        let ping = datagram("PING", prober, responder);
        let pong = datagram("PONG", responder, prober);

        if number + copied >= 30 {
            records.extend([whole(at + 20_001, ping.clone()), whole(at + 20_002, pong.clone())]);
        }
        records.extend([whole(at, ping), whole(at + 3, pong)]);
    }

    let mut capture = read(&pcap(DataLink::RAW, &records));
    capture.align_clocks();
    capture.end - capture.start
}

#[test]
fn the_copies_of_a_second_host_show_its_skew_but_a_few_late_repetitions_do_not() {
    assert_eq!(aligned_span(30), Duration::from_millis(29_003));
    assert_eq!(aligned_span(9), Duration::from_millis(49_002));
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn merged_captures_of_hosts_with_different_clocks_have_no_finding() {
    let keys = Keyring::read(&sealed::key_line(0));
    let mut wrong = Vec::new();
    // Of the first 120 seeds, these have the rarest coincidences of clock steps, loss and delays.
    for seed in [1, 4, 13, 15, 16, 49, 76, 87, 99] {
        let traffic =
            trial::random_traffic(&mut *trial::rust(), seed).expect("a cluster that runs");
        for skew in [0, 300, 1_500, 60_000] {
            let mut capture = merged(&traffic, skew);
            capture.unseal(keys.as_ref());
            capture.align_clocks();
            let findings = observe(&capture, PACKET_SIZE).findings;
            wrong.extend(findings.iter().map(|it| format!("seed {seed}, skew {skew}: {it:?}")));
        }
    }
    assert_none("findings about correct nodes", &wrong);
}

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn an_hour_of_a_healthy_cluster_has_no_finding() {
    let traffic = trial::long_traffic(&mut *trial::rust()).expect("a cluster that runs");
    assert_eq!(observe(&trial::capture(&traffic, None), PACKET_SIZE).findings, []);
}

/// What `observe` says about a cluster in which the Python node has a fault.
struct Diagnosis {
    /// The requirements that it names for the Python node.
    named: Vec<String>,
    /// Whether the fault breaks one of those requirements.
    is_named: bool,
    /// Whether it reports a correct node.
    reports_others: bool,
}

fn diagnose(fault: &Fault) -> Diagnosis {
    let copy = Copy::new(&checkout().expect("a checkout"), Some(fault)).expect("a broken node");
    let node = copy.implementation.adapter().expect("its adapter");
    // A node that does not start sends nothing.
    let traffic = trial::traffic(node).unwrap_or_default();
    let findings = observe(&trial::capture(&traffic, None), PACKET_SIZE).findings;

    let (suspect, others): (Vec<_>, Vec<_>) =
        findings.into_iter().partition(|finding| finding.node == trial::SUSPECT);
    let named: Vec<String> =
        suspect.iter().map(|finding| finding.violation.requirement.to_string()).collect();
    let mut broken = std::iter::once(&fault.breaks).chain(&fault.also);
    let is_named = broken.any(|requirement| named.contains(requirement));
    Diagnosis { named, is_named, reports_others: !others.is_empty() }
}

/// One fault for each kind of check.
const VISIBLE: [&str; 9] = [
    "sends the time of each message as `updated`",
    "uses 16 random bits as pingId",
    "does not answer a GOSSIP with a pingId",
    "leaves recent entries out of answers",
    "rounds numbers to six decimals",
    "sends no heartbeats in its rounds",
    "does not broadcast",
    "gossips without jitter",
    "gossips with members in the order of their names",
];

#[test]
#[ignore = "slow; add `-- --ignored` and its name, or run `.ci/run slow-tests`"]
fn faults_of_the_python_node_that_show_in_traffic_are_named() {
    let faults = audit::read(&checkout().expect("a checkout")).expect("a collection of faults");
    let wrong = in_parallel(&VISIBLE, 2, |name| {
        let fault = faults.iter().find(|fault| fault.name == *name).expect("a fault of that name");
        let Diagnosis { named, is_named, reports_others } = diagnose(fault);
        let is_right = is_named && !reports_others;
        (!is_right).then(|| format!("{name}: {named:?}, reports others: {reports_others}"))
    });
    assert_none("faults are not named", &wrong.into_iter().flatten().collect::<Vec<_>>());
}

/// Prints a line for each fault. It takes minutes; audit/README.md has the command.
#[test]
#[ignore = "a measurement of all faults"]
fn all_faults_of_the_python_node() {
    let faults = audit::read(&checkout().expect("a checkout")).expect("a collection of faults");
    let rows = in_parallel(&faults, 2, |fault| {
        let diagnosis = diagnose(fault);
        let mark = if diagnosis.is_named { "✓" } else { "✗" };
        println!("{mark} {} {}: {}", fault.breaks, fault.name, diagnosis.named.join(", "));
        diagnosis
    });

    let count = rows.iter().filter(|row| row.is_named).count();
    println!("{count} of {} faults named", rows.len());
    assert!(rows.iter().all(|row| !row.reports_others), "a correct node was reported");
}
