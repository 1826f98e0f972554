//! The sealed datagrams that a node with keys must reject.

use std::ops::Range;
use std::time::Duration;

use crate::cases::udp::shared::keys::{
    CustomPing, KEY_ID, UNKNOWN_KEY, ping_as, seal, send_and_find_answered, shared_node, with_keys,
};
use crate::cases::udp::shared::members::check_stayed_alive;
use crate::cases::{Case, Level, declare};
use crate::checks::expect;
use crate::oracle::frame::deflate;
use crate::oracle::sealed::own_key;
use crate::spec::message::wall_ms;
use crate::udp::{UdpHarness, UdpPeer, excused_if_members_get_pings};
use crate::verdict::CaseError;

/// The length of a sealed datagram's header, and the bytes of the header that hold the salt.
const HEADER_LENGTH: usize = 21;
const SALT: Range<usize> = 11..HEADER_LENGTH;

pub(super) fn changed_datagrams() -> Case {
    let case = declare(
        "MGP1-SEA-006/changed-datagrams",
        "accepts a datagram that was changed, cut or extended on its way",
    )
    .describe(
        "A member of a node with two keys seals valid PINGs with the first key, and then damages \
         each datagram in one way. It flips one bit in each of the bytes 0 to 20, in every tenth \
         byte from 21 to 141, or in the last byte. It cuts the datagram to 1, 5, 20, 21, 36, 37, \
         38 or 100 bytes, removes the last byte, or appends a zero byte. The node must answer none \
         of these PINGs, but must answer an intact PING afterward.",
    );
    case.over_udp(|harness| {
        let mut datagrams = Vec::new();
        // Every byte of the header, and some of the frame.
        for place in (0..HEADER_LENGTH).chain((HEADER_LENGTH..150).step_by(10)) {
            let what = format!("a datagram with another bit in byte {place}");
            datagrams.push(ping_as(&what, move |text| {
                let mut datagram = sealed(text);
                datagram[place] ^= 1 << (place % 8);
                datagram
            }));
        }

        // The key id ends after 5 bytes and the header after 21. Header and tag together have 37.
        for length in [1, 5, 20, 21, 36, 37, 38, 100] {
            let what = format!("the first {length} bytes of a datagram");
            datagrams.push(ping_as(&what, move |text| sealed(text)[..length].to_vec()));
        }

        datagrams.extend([
            ping_as("a datagram with another last bit", |text| {
                let mut datagram = sealed(text);
                *datagram.last_mut().expect("it has a tag") ^= 1;
                datagram
            }),
            ping_as("a datagram without its last byte", |text| {
                let datagram = sealed(text);
                datagram[..datagram.len() - 1].to_vec()
            }),
            ping_as("a datagram with an additional byte", |text| [sealed(text), vec![0]].concat()),
        ]);

        check_rejected(harness, "MGP1-SEA-006", &datagrams)
    })
}

pub(super) fn unknown_key() -> Case {
    let case = declare(
        "MGP1-SEA-005/other-keys",
        "accepts a datagram that is sealed with another key",
    )
    .describe(
        "A member of a node with two keys sends two PINGs that are sealed with a third key. In the \
         second datagram, the key id is then overwritten with that of the node's first key. The \
         node must answer neither PING, but must answer a correctly sealed PING afterward.",
    );
    case.over_udp(|harness| {
        let datagrams = [
            ping_as("a datagram that is sealed with an unknown key", |text| {
                seal(UNKNOWN_KEY, text)
            }),
            ping_as("a datagram with the id of a known key that is sealed with another", |text| {
                let mut datagram = seal(UNKNOWN_KEY, text);
                datagram[KEY_ID].copy_from_slice(&own_key(0).id());
                datagram
            }),
        ];
        check_rejected(harness, "MGP1-SEA-005", &datagrams)
    })
}

pub(super) fn one_header() -> Case {
    let case = declare(
        "MGP1-SEA-007/one-header-for-two-frames",
        "accepts datagrams of a node that uses a key and nonce twice",
    )
    .describe(
        "A member of a node with two keys seals a PING with the first key and the current time, \
         but with the salt that belongs to an empty JSON object at that time. The datagram \
         decrypts and its tag is right, so only the check of the salt can reject it. The node must \
         not answer that PING, but must answer a correctly sealed PING afterward.",
    );
    case.over_udp(|harness| {
        let second = ping_as("a datagram with the time and salt of another frame", |text| {
            let key = own_key(0);
            let now = wall_ms();
            let first = key.seal(b"{}", now);
            key.seal_with_salt(text, now, first[SALT].try_into().expect("10 bytes"))
        });
        check_rejected(harness, "MGP1-SEA-007", &[second])
    })
}

pub(super) fn invalid_frames() -> Case {
    let case = declare(
        "MGP1-SEA-009/invalid-frames",
        "trusts what is sealed: a text that inflates to megabytes, invalid JSON, a second seal",
    )
    .describe(
        "A member of a node with two keys sends four datagrams with valid seals and invalid \
         frames. The frames are a zlib stream of a PING followed by 1,000,000 spaces, a PING \
         without its last brace, a PING that is sealed already, and a PING after a line feed. The \
         node must answer none of them, but must answer a valid PING afterward.",
    );
    case.over_udp(|harness| {
        let datagrams = [
            ping_as("a sealed text that inflates to 1 MB", |text| {
                let padding = vec![b' '; 1_000_000];
                sealed(&deflate(&[text, &padding].concat(), 9))
            }),
            ping_as("sealed invalid JSON", |text| sealed(&text[..text.len() - 1])),
            ping_as("a sealed datagram in a sealed datagram", |text| sealed(&sealed(text))),
            ping_as("a sealed frame of an unknown kind", |text| sealed(&[b"\n", text].concat())),
        ];
        check_rejected(harness, "MGP1-SEA-009", &datagrams)
    })
}

/// Fails under the requirement `id` if the shared node answers one of these PINGs from a member.
fn check_rejected(
    harness: &UdpHarness<'_>,
    id: &str,
    pings: &[CustomPing],
) -> Result<(), CaseError> {
    let peer = harness.join_member("sealed", &*shared_node(harness)?)?;
    check_not_answered(harness, &peer, id, pings)
}

pub(super) fn check_not_answered(
    harness: &UdpHarness<'_>,
    peer: &UdpPeer,
    requirement: &str,
    datagrams: &[CustomPing],
) -> Result<(), CaseError> {
    let (what, datagram) = send_and_find_answered(harness, peer, datagrams)?.unzip();
    expect(requirement, format!("no answer to {}", what.unwrap_or_default()))
        .showing(&datagram)
        .that(datagram.is_none(), "a PONG")
}

/// Seals a frame correctly, with the node's first key.
pub(super) fn sealed(frame: &[u8]) -> Vec<u8> {
    seal(0, frame)
}

pub(super) fn flood() -> Case {
    const DATAGRAMS: usize = 20_000;
    const FRAME_SIZE: usize = 1_300;
    /// After this many datagrams the suite waits for the node, because a full socket would drop the
    /// answers of the members.
    const DATAGRAMS_PER_PING: usize = 40;
    const DATAGRAMS_PER_CHECK: usize = 1_000;
    /// The pause after each PING grows with `gossipInterval`, which is longer on a busy machine.
    /// All pauses together last 20 intervals, so a neglected member has time to become DEAD.
    const PAUSES_PER_INTERVAL: u64 = 25;
    /// With a longer `gossipInterval`, the pauses last 12 s, twice the default `failureTimeout`.
    const LONGEST_INTERVAL: u64 = 600;

    let case = declare(
        "MGP1-SEA-006/flood",
        "loses members in a flood of datagrams with its key id and a wrong tag",
    )
    .also(&["MGP1-ERR-002"])
    .at_level(Level::Flood)
    .describe(format!(
        "A node with two keys has three members, which answer its probes. A non-member sends \
         {DATAGRAMS} sealed datagrams with frames of {FRAME_SIZE} bytes, the id of the node's \
         first key, and changed salts that make their tags wrong. After every {DATAGRAMS_PER_PING} \
         datagrams, one member sends a PING and waits for the answer. The other two members must \
         stay ALIVE and get no PING, which the suite checks after every {DATAGRAMS_PER_CHECK} \
         datagrams. The node must send nothing to the non-member."
    ));
    case.over_udp(excused_if_members_get_pings(|harness| {
        let node = harness.start_node(with_keys(&[0, 1]))?;
        let members = harness.join_members(&["flood-1", "flood-2"], &node)?;
        let attacker = harness.silent_peer("attacker", node.address)?;
        let pacer = harness.join_member("flood-3", &node)?;

        let mut datagram = sealed(&vec![b'x'; FRAME_SIZE]);
        let interval = node.timing.gossip_interval.min(LONGEST_INTERVAL);
        let pause = Duration::from_millis(interval / PAUSES_PER_INTERVAL);

        for count in 0..DATAGRAMS {
            // A changed salt makes each datagram different, and its tag wrong.
            datagram[SALT][..8].copy_from_slice(&count.to_be_bytes());
            harness.in_any_order(|| attacker.send_raw(&datagram));
            if count % DATAGRAMS_PER_PING == 0 {
                harness.in_any_order(|| pacer.ping_and_wait())?;
                std::thread::sleep(pause);
            }

            if (count + 1) % DATAGRAMS_PER_CHECK == 0 {
                let after = "a flood of datagrams with wrong tags";
                check_stayed_alive(harness, "MGP1-SEA-006", &pacer, &members, after)?;
            }
        }

        let reply = attacker.all_received().into_iter().next();
        expect("MGP1-ERR-002", "nothing sent to the attacker")
            .showing(&reply)
            .none(reply.as_ref(), |reply| format!("a {}", reply.kind()))
    }))
}
