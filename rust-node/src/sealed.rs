//! Encrypts and authenticates datagrams with shared keys. [Chapter 15](crate#specification) calls
//! such datagrams *sealed*.
//!
//! ```
//! use mumbai_gossip::sealed::{self, Keyring};
//!
//! let keyring: Keyring = sealed::new_key().parse()?;
//! let datagram = keyring.seal(b"{}", 1_760_000_000_000);
//! let (frame, _) = keyring.open(&datagram, 1_760_000_000_500, 300_000)?;
//! assert_eq!(frame, b"{}");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[doc(inline)]
pub use mumbai_gossip_proto::sealed::{KeyId, Keyring, KeyringError, Plain, encode};

/// Generates a random key, and returns it as a line for a key file, with its id as a comment.
pub fn new_key() -> String {
    mumbai_gossip_proto::internal::key_line(&rand::random())
}
