//! A datagram from a packet capture.

use std::net::SocketAddr;
use std::time::Duration;

/// A UDP datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CapturedDatagram {
    /// The number of its packet in the capture, from 1. Wireshark shows it as `No.`.
    pub number: u64,
    /// Unix time at which it was captured.
    pub at: Duration,
    /// Source.
    pub from: SocketAddr,
    /// Destination.
    pub to: SocketAddr,
    /// The payload, decrypted if it was encrypted.
    pub payload: Vec<u8>,
    /// Whether the datagram was encrypted.
    pub is_sealed: bool,
    /// How often it was captured again: on another interface or host, or because the network repeated it.
    pub copies: u32,
    /// The latest time that any copy has, by the clock of the host that captured that copy.
    pub last_copy: Duration,
}
