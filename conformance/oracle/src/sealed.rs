//! Chapter 15: key files, and datagrams that are sealed with a key.
//!
//! ```text
//! 0      1        5      11     21
//! | 0xE1 | key id | time | salt | encrypted frame | tag |
//! ```

use std::borrow::Cow;
use std::ops::Range;
use std::sync::LazyLock;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};

use crate::spec::parameters;

/// First byte of a sealed datagram.
const FIRST_BYTE: u8 = 0xE1;
/// Length of everything before the frame.
const HEADER: usize = 21;
/// Where the header has its fields. The nonce is its last 12 bytes.
const KEY_ID: Range<usize> = 1..5;
const TIME: Range<usize> = 5..11;
const SALT: Range<usize> = 11..HEADER;
const NONCE: Range<usize> = 9..HEADER;
/// The bytes that sealing adds to a frame: the header and the tag.
pub const OVERHEAD: usize = 37;
/// Most keys in a file (MGP1-SEA-012).
const MAX_KEYS: usize = 8;
/// The first byte of the hash input that derives a key id.
const KEY_ID_LABEL: u8 = 0;
/// The first byte of the hash input that derives a salt.
const SALT_LABEL: u8 = 1;

/// A cluster key. Its `Debug` output does not reveal the secret.
#[derive(Debug, Clone)]
pub struct Key {
    secret: hmac::Key,
    id: [u8; 4],
}

impl Key {
    /// The key with these bytes.
    pub fn new(bytes: &[u8; 32]) -> Self {
        let key = Self { secret: hmac::Key::new(HMAC_SHA256, bytes), id: [0; 4] };
        let id = key.hash(&[&[KEY_ID_LABEL]])[..4].try_into().expect("4 bytes");
        Self { id, ..key }
    }

    /// H(x) of chapter 15, over the parts of x.
    fn hash(&self, parts: &[&[u8]]) -> [u8; 32] {
        let mut context = hmac::Context::with_key(&self.secret);
        for part in parts {
            context.update(part);
        }
        context.sign().as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
    }

    /// The key id.
    pub fn id(&self) -> [u8; 4] {
        self.id
    }

    fn salt(&self, time: &[u8], frame: &[u8]) -> [u8; 10] {
        self.hash(&[&[SALT_LABEL], time, frame])[..10].try_into().expect("10 bytes")
    }

    /// Seals a frame at a time in milliseconds.
    pub fn seal(&self, frame: &[u8], time: u64) -> Vec<u8> {
        self.seal_with_salt(frame, time, self.salt(&time_bytes(time), frame))
    }

    /// Seals a frame with any salt, as a faulty node would.
    pub fn seal_with_salt(&self, frame: &[u8], time: u64, salt: [u8; 10]) -> Vec<u8> {
        let mut datagram = vec![FIRST_BYTE];
        datagram.extend(self.id());
        datagram.extend(time_bytes(time));
        datagram.extend(salt);

        let (cipher, nonce) = self.cipher(&datagram);
        let mut text = frame.to_vec();
        cipher
            .seal_in_place_append_tag(nonce, Aad::from(&datagram), &mut text)
            .expect("a datagram is short enough for AES-GCM");
        datagram.append(&mut text);
        datagram
    }

    /// The frame in a datagram whose header names this key.
    fn open(&self, datagram: &[u8]) -> Result<Vec<u8>, &'static str> {
        let (header, text) = datagram.split_at(HEADER);
        let (cipher, nonce) = self.cipher(header);
        let mut text = text.to_vec();
        let frame = cipher.open_in_place(nonce, Aad::from(header), &mut text);
        let frame = frame.map_err(|_| "seal.tag")?.to_vec();

        if self.salt(&header[TIME], &frame) != header[SALT] {
            return Err("seal.salt");
        }
        Ok(frame)
    }

    fn cipher(&self, header: &[u8]) -> (LessSafeKey, Nonce) {
        let key = UnboundKey::new(&AES_256_GCM, &self.hash(&[header])).expect("32 bytes");
        let nonce = Nonce::try_assume_unique_for_key(&header[NONCE]).expect("12 bytes");
        (LessSafeKey::new(key), nonce)
    }
}

/// The time as the header has it: its low 48 bits in big-endian order.
fn time_bytes(time: u64) -> [u8; 6] {
    let [_, _, low @ ..] = time.to_be_bytes();
    low
}

/// What a node with keys does with plain datagrams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plain {
    /// The node sends and accepts plain datagrams.
    Send,
    /// The node accepts plain datagrams, but seals its own.
    Accept,
    /// The node rejects plain datagrams.
    Refuse,
}

/// The keys of a node, and how it uses them.
#[derive(Debug, Clone)]
pub struct Keyring {
    /// Its keys, in the order of the file.
    pub keys: Vec<Key>,
    /// The parameter `plain`.
    pub plain: Plain,
    /// `sealWindow`, in milliseconds.
    pub window: u64,
}

impl Keyring {
    /// Reads the text of a key file (MGP1-SEA-011). `None` if it is invalid (MGP1-SEA-012).
    pub fn read(text: &str) -> Option<Self> {
        let mut keys: Vec<Key> = Vec::new();
        for line in text.lines() {
            let line = line.split('#').next().unwrap_or_default().trim_matches([' ', '\t']);
            if line.is_empty() {
                continue;
            }

            // The decoder would accept `0x` before the digits.
            let digits = Some(line).filter(|line| line.len() == 64)?;
            let key = Key::new(&hex::decode(digits).ok()?.try_into().ok()?);
            if keys.iter().any(|other| other.id() == key.id()) {
                return None;
            }
            keys.push(key);
        }

        if !(1..=MAX_KEYS).contains(&keys.len()) {
            return None;
        }
        Some(Self { keys, plain: Plain::Refuse, window: parameters::default("sealWindow") })
    }

    /// The frame of a datagram that arrives when the receiver's wall clock shows `wall`.
    ///
    /// # Errors
    /// The reason of chapter 15.
    pub fn open<'a>(&self, datagram: &'a [u8], wall: u64) -> Result<Cow<'a, [u8]>, &'static str> {
        match datagram.first() {
            None => return Err("size.empty"),
            Some(&FIRST_BYTE) => {}
            Some(_) if self.plain == Plain::Refuse => return Err("seal.missing"),
            Some(_) => return Ok(Cow::Borrowed(datagram)),
        }

        if datagram.len() <= OVERHEAD {
            return Err("seal.short");
        }

        let key = self.keys.iter().find(|key| key.id() == datagram[KEY_ID]).ok_or("seal.key")?;
        let frame = key.open(datagram)?;
        if time(datagram).abs_diff(wall) > self.window {
            return Err("seal.time");
        }
        Ok(Cow::Owned(frame))
    }
}

/// Whether a datagram has the first byte and the least length of a sealed one.
pub fn is_sealed(datagram: &[u8]) -> bool {
    datagram.first() == Some(&FIRST_BYTE) && datagram.len() > OVERHEAD
}

/// The key id in the header of a sealed datagram, in hex. Empty if it has no whole id.
pub fn key_id(datagram: &[u8]) -> String {
    hex::encode(datagram.get(KEY_ID).unwrap_or_default())
}

/// The time in the header of a sealed datagram, in milliseconds. 0 if it has no whole header.
pub fn time(datagram: &[u8]) -> u64 {
    let bytes = datagram.get(TIME).unwrap_or_default();
    bytes.iter().fold(0, |time, byte| time << 8 | u64::from(*byte))
}

/// Removes a datagram's seal if it has one of the suite's own keys, so that reports can show it.
pub fn readable(datagram: &[u8]) -> Cow<'_, [u8]> {
    static KEYRING: LazyLock<Keyring> =
        LazyLock::new(|| Keyring { plain: Plain::Accept, window: u64::MAX, keys: own_keys() });
    KEYRING.open(datagram, 0).unwrap_or(Cow::Borrowed(datagram))
}

/// The number of the suite's own keys.
pub const OWN_KEYS: u8 = 3;

/// What reports show instead of a key.
pub const HIDDEN_KEY: &str = "[key]";

/// One of the suite's own keys, by its number from 0.
pub fn own_key(number: u8) -> Key {
    Key::new(&own_key_bytes(number))
}

/// All of the suite's own keys.
pub fn own_keys() -> Vec<Key> {
    (0..OWN_KEYS).map(own_key).collect()
}

/// The line of a key file with one of the suite's own keys.
pub fn key_line(number: u8) -> String {
    format!("{}\n", hex::encode(own_key_bytes(number)))
}

/// The text with `[key]` instead of each of the suite's own keys.
pub fn without_keys(text: &str) -> String {
    let mut text = text.to_owned();
    for digits in (0..OWN_KEYS).map(key_line) {
        while let Some(place) = text.to_ascii_lowercase().find(digits.trim()) {
            text.replace_range(place..place + digits.trim().len(), HIDDEN_KEY);
        }
    }
    text
}

fn own_key_bytes(number: u8) -> [u8; 32] {
    std::array::from_fn(|index| 32 * number + index as u8)
}
