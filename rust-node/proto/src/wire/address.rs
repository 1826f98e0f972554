//! Reads and writes node addresses. Each address has exactly one valid text (chapter 4).

use core::net::SocketAddr;

use super::jcs::write_integer;
use crate::prelude::*;

/// Parses an address. Returns `None` unless it is usable, and the text is its canonical form.
pub fn read_address(text: &str) -> Option<SocketAddr> {
    let address: SocketAddr = text.parse().ok()?;
    let canonical = match address {
        // The parser refuses leading zeros in IPv4 addresses, but not in ports.
        SocketAddr::V4(_) => !text.contains(":0"),
        SocketAddr::V6(_) => text == address.to_string(),
    };
    (canonical && is_usable(address)).then_some(address)
}

/// Appends the text of an address. This is much faster than `Display`, which matters for the
/// heartbeats of a large cluster.
pub(super) fn write_address(out: &mut String, address: SocketAddr) {
    let SocketAddr::V4(v4) = address else {
        out.push_str(&address.to_string());
        return;
    };

    for (octet, end) in v4.ip().octets().into_iter().zip(['.', '.', '.', ':']) {
        write_integer(out, u64::from(octet));
        out.push(end);
    }
    write_integer(out, u64::from(v4.port()));
}

/// True for an address that a node can have.
pub fn is_usable(address: SocketAddr) -> bool {
    let is_valid_in_family = match address {
        SocketAddr::V4(v4) => !v4.ip().is_broadcast(),
        SocketAddr::V6(v6) => v6.scope_id() == 0 && v6.ip().to_ipv4_mapped().is_none(),
    };
    let ip = address.ip();
    is_valid_in_family && address.port() > 0 && !ip.is_unspecified() && !ip.is_multicast()
}

/// The address as nodes write it, with an IPv4-mapped address as IPv4, and without a scope.
pub fn canonical_address(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
