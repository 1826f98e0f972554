//! Types that are not `#[non_exhaustive]`: users may build them with all fields, take them apart,
//! and match all variants without `_`. So even a new field or variant breaks programs.

use mumbai_gossip::protocol::*;
use mumbai_gossip::sealed::{KeyringError, Plain};
use mumbai_gossip::wire::{
    CanonicalJson, Data, DecodeOptions, Decoded, Dialect, Entry, Message, Reason, SizeLimits,
    Skipped, TooLarge, Type,
};
use mumbai_gossip::{
    KeyChange, KeyFileError, Missed, NodeError, StartError, StateError, Statistics,
};

#[test]
fn config_is_built_with_all_fields() {
    let config = Config {
        node_id: "a".into(),
        address: "127.0.0.1:1".parse().unwrap(),
        cluster: String::new(),
        metadata: CanonicalJson::empty_object(),
        seeds: Vec::new(),
        awaits_seeds: false,
        legacy: false,
        keyring: None,
        plain: Plain::Refuse,
        parameters: Parameters::default(),
    };
    assert_eq!(config.check(), Ok(()));
}

#[test]
fn parameters_are_built_with_all_fields() {
    let parameters = Parameters {
        gossip_interval: 1_000,
        suspect_timeout: 3_500,
        failure_timeout: 6_000,
        verify_timeout: 2_000,
        reconnect_interval: 10_000,
        dead_retention: 60_000,
        remembered_retention: 86_400_000,
        sync_interval: 10_000,
        broadcast_interval: 10,
        fanout: 3,
        max_packet_size: 1_400,
        compression_threshold: 200,
        max_members: 1_024,
        max_entries: 65_536,
        max_tombstones: 1_048_576,
        max_future_skew: 86_400_000,
        tombstone_retention: 86_400_000,
        seal_window: 300_000,
        clock_warning: 5_000,
    };
    assert_eq!(parameters, Parameters::default());
}

#[test]
fn a_match_on_event_needs_no_wildcard_arm() {
    fn _name(event: Event) -> &'static str {
        match event {
            Event::Member(MemberChange { id: _, address: _, before: _, after: _ }) => "member",
            Event::Restarted { id: _, address: _ } => "restarted",
            Event::Entry { key: _, before: _, after: _ } => "entry",
            Event::IdConflict { address: _ } => "id conflict",
            Event::ClockSkew { id: _, address: _, difference } => {
                let _: i64 = difference;
                "clock skew"
            }
            Event::SeedsSilent { addresses: _ } => "seeds silent",
            Event::Synchronized => "synchronized",
        }
    }
}

#[test]
fn a_match_on_state_needs_no_wildcard_arm() {
    fn _name(state: State) -> &'static str {
        match state {
            State::Alive => "alive",
            State::Suspect => "suspect",
            State::Dead => "dead",
        }
    }
}

#[test]
fn a_match_on_a_startup_error_needs_no_wildcard_arm() {
    fn _start(error: StartError) {
        match error {
            StartError::Bind { address: _, why: _ }
            | StartError::Config(_)
            | StartError::State(_) => {}
        }
    }
    fn _state(error: StateError) {
        match error {
            StateError::Access { path: _, why: _ } => {}
            StateError::InUse(_) => {}
            StateError::Cluster { path: _, cluster: _ } => {}
        }
    }
    fn _config(error: ConfigError) {
        match error {
            ConfigError::NodeId(_) | ConfigError::Cluster(_) | ConfigError::Seed(_) => {}
            ConfigError::Address(_) | ConfigError::Metadata(_) => {}
            ConfigError::LegacyRefused | ConfigError::NoKeys => {}
            ConfigError::Parameter(ParameterError::Unknown(_)) => {}
            ConfigError::Parameter(ParameterError::Range { name: _, min: _, max: _, value: _ }) => {
            }
        }
    }
}

#[test]
fn a_match_on_a_key_error_needs_no_wildcard_arm() {
    fn _file(error: KeyFileError) {
        match error {
            KeyFileError::Read { path: _, why: _ } | KeyFileError::KeyAsName => {}
            KeyFileError::Invalid { path: _, why } => match why {
                KeyringError::Line(_) | KeyringError::TooMany(_) | KeyringError::Empty => {}
                KeyringError::SameId { line: _, id: _ } => {}
            },
        }
    }
}

#[test]
fn a_match_on_node_error_needs_no_wildcard_arm() {
    fn _call(error: NodeError) {
        match error {
            NodeError::Stopped => {}
            NodeError::Refused(_) => {}
        }
    }
}

#[test]
fn a_match_on_plain_type_or_dialect_needs_no_wildcard_arm() {
    fn _match(plain: Plain, kind: Type, dialect: Dialect) {
        match plain {
            Plain::Send | Plain::Accept | Plain::Refuse => {}
        }
        match kind {
            Type::Gossip | Type::Ping | Type::Pong | Type::Membership | Type::Sync => {}
        }
        match dialect {
            Dialect::Java | Dialect::Python => {}
        }
    }
}

#[test]
fn an_exhaustive_match_on_reason_still_compiles() {
    fn _known(reason: Reason) {
        use Reason::*;
        match reason {
            SizeEmpty | SealMissing | SealShort | SealKey | SealTag | SealSalt | SealTime => {}
            SealOtherKey | FrameUnknown | InflateTooBig | InflateInvalid | JsonEncoding => {}
            JsonNotObject | JsonSyntax | JsonDuplicate | JsonDepth | JsonSurrogate | JsonNumber => {
            }
            VersionUnsupported | LegacyInvalid | ClusterMismatch | EnvelopeType => {}
            EnvelopeSenderId | EnvelopeAddress | EnvelopeUpdated | EnvelopeTimestamp => {}
            EnvelopeData | BodyPingId | BodyMetadata | BodyHeartbeats | BodyLocalData => {}
            BodyPrefix | BodyDigests | BodyMore | SenderSelf | PongUnsolicited | SenderUnknown => {}
            HeartbeatInvalid | EntryKey | EntryShape | EntryTombstone | EntrySize => {}
            EntryFuture | EntryExpired | EntryCapacity | EntryUnknown => {}
        }
    }
}

#[test]
fn results_are_taken_apart_completely() {
    fn _statistics(it: Statistics) {
        let Statistics {
            alive: _,
            suspect: _,
            dead: _,
            entries: _,
            free_entries: _,
            synchronized: _,
            sent_datagrams: _,
            sent_bytes: _,
            failed_sends: _,
            received_datagrams: _,
            received_bytes: _,
            counters: _,
        } = it;
    }
    fn _status(it: Status) {
        let Status { own, address: _, members: _, entries: _, counters: _, synchronized: _ } = it;
        let MemberStatus { id: _, state: _, updated: _, metadata: _, silence: _ } = own;
    }
}

#[test]
fn changes_are_built_with_all_fields() {
    let _ = KeyChange { key: String::new(), before: None, after: None };
    let address = "127.0.0.1:1".parse().unwrap();
    let _ = MemberChange { id: String::new(), address, before: None, after: Some(State::Alive) };
    let _ = Missed(1);
}

#[test]
fn machine_types_are_built_with_all_fields() {
    let _ = Now { wall: 1, mono: 1 };
    let _ = Effects { sent: Vec::new(), events: Vec::new() };
    let _ = Transmit { to: "127.0.0.1:1".parse().unwrap(), datagram: Vec::new() };
    let _ = Snapshot { updated: 1, members: Vec::new(), entries: Vec::new() };
}

#[test]
fn wire_types_are_built_with_all_fields() {
    let data = Data {
        ping_id: None,
        metadata: None,
        heartbeats: None,
        local_data: None,
        prefix: None,
        digests: None,
        more: None,
    };
    let message = Message {
        dialect: None,
        cluster: String::new(),
        kind: Type::Ping,
        sender_id: String::new(),
        address: "127.0.0.1:1".parse().unwrap(),
        updated: 1,
        timestamp: 1,
        data,
    };
    let skipped = Skipped { name: String::new(), reason: Reason::EntryKey };
    let _ = Decoded { message, skipped: vec![skipped] };
    let _ = DecodeOptions { cluster: None, legacy: false };
    let _ = SizeLimits { max_packet_size: 1, compression_threshold: 1 };
    let _ = TooLarge { bytes: 1, limit: 1 };
    let _ = Entry {
        key: String::new(),
        value: CanonicalJson::null(),
        timestamp: 1,
        source_node: String::new(),
        deleted: false,
        registered: false,
    };
}
