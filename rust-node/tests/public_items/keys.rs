//! Encryption: `sealed`, and `Node::follow_key_file`.

use mumbai_gossip::protocol::ConfigError;
use mumbai_gossip::sealed::{self, KeyId, Keyring, KeyringError, Plain, new_key};
use mumbai_gossip::wire::{DecodeOptions, Reason, SizeLimits, TooLarge, decode};
use mumbai_gossip::{Config, KeyFileError, Node};
use tempfile::TempDir;

const KEY: &str = "1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f";

fn file(directory: &TempDir, name: &str, text: &str) -> std::path::PathBuf {
    let path = directory.path().join(name);
    std::fs::write(&path, text).unwrap();
    path
}

#[test]
fn keyring_reads_the_text_of_a_key_file() {
    let keyring: Keyring = format!("# comment\n{KEY}  # note\n\n{}\n", new_key()).parse().unwrap();
    let ids: Vec<KeyId> = keyring.ids().collect();
    assert_eq!((ids.len(), ids[0]), (2, keyring.first()));
    assert_eq!(ids[0].to_string().len(), 8);
}

#[test]
fn keyring_says_what_is_wrong() {
    let error = |text: &str| text.parse::<Keyring>().unwrap_err();
    assert_eq!(error("xyz"), KeyringError::Line(1));
    assert_eq!(error(""), KeyringError::Empty);
    assert!(matches!(error(&format!("{KEY}\n{KEY}")), KeyringError::SameId { line: 2, id: _ }));
    let many: String = (0..100).map(|_| new_key() + "\n").collect();
    assert!(matches!(error(&many), KeyringError::TooMany(_)));
}

#[test]
fn keyring_seals_and_opens() {
    let keyring: Keyring = KEY.parse().unwrap();
    let sealed: Vec<u8> = keyring.seal(b"{}", 1_800_000_000_000);
    let (frame, id): (Vec<u8>, KeyId) = keyring.open(&sealed, 1_800_000_000_000, 1_000).unwrap();
    assert_eq!((frame.as_slice(), id), (&b"{}"[..], keyring.first()));
    assert_eq!(keyring.open(b"{}", 0, 0), Err(Reason::SealMissing));
}

#[test]
fn sealed_encodes_a_frame() {
    let ping = br#"{"protocolVersion":1,"type":"PING","senderId":"p1","address":"127.0.0.1:9001","updated":7,"timestamp":8,"data":{"pingId":"x"}}"#;
    let message = decode(ping, DecodeOptions::default()).unwrap().message;
    let frame: Result<Vec<u8>, TooLarge> = sealed::encode(&message, SizeLimits::default());
    assert_eq!(decode(&frame.unwrap(), DecodeOptions::default()).unwrap().message, message);
}

#[test]
fn keyring_reads_a_key_file() {
    let directory = TempDir::new().unwrap();
    let good = file(&directory, "good", KEY);
    assert_eq!(Keyring::from_file(&good).unwrap().ids().count(), 1);
    match Keyring::from_file(file(&directory, "bad", "xyz")) {
        Err(KeyFileError::Invalid { path: _, why }) => assert_eq!(why, KeyringError::Line(1)),
        other => panic!("{other:?}"),
    }
    assert!(matches!(
        Keyring::from_file("no such file"),
        Err(KeyFileError::Read { path: _, why: _ })
    ));
    assert!(matches!(Keyring::from_file(KEY), Err(KeyFileError::KeyAsName)));
}

#[tokio::test]
async fn node_takes_keys_and_follows_the_file() {
    let directory = TempDir::new().unwrap();
    let path = file(&directory, "node", KEY);
    let mut config = Config::new("a", "127.0.0.1:0".parse().unwrap());
    let plain = Node::start(config.clone()).await.unwrap();
    assert_eq!(plain.follow_key_file(&path), Err(ConfigError::NoKeys));
    config.keyring = Some(Keyring::from_file(&path).unwrap());
    config.plain = Plain::Accept;
    let node = Node::start(config).await.unwrap();
    assert_eq!(node.follow_key_file(path), Ok(()));
}

#[test]
fn plain_is_read_from_text() {
    assert_eq!("send".parse(), Ok::<_, <Plain as std::str::FromStr>::Err>(Plain::Send));
    assert_eq!("accept".parse::<Plain>().ok(), Some(Plain::Accept));
    assert_eq!("refuse".parse::<Plain>().ok(), Some(Plain::Refuse));
    assert!("other".parse::<Plain>().is_err());
    assert_eq!(Plain::default(), Plain::Refuse);
}
