//! Finds out whether this host has an address, without sending anything.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv6Addr, UdpSocket};

const ROUTES: &str = "/proc/self/net/ipv6_route";
/// A router's full table would take too long to read.
const MAX_ROUTES: usize = 4_096;
/// Linux's flag for a route to an address of this host.
const RTF_LOCAL: u128 = 0x8000_0000;

// The columns of a line in `ROUTES`, all of which are hexadecimal.
const PREFIX_COLUMN: usize = 0;
const LENGTH_COLUMN: usize = 1;
const FLAGS_COLUMN: usize = 8;

/// Whether this host has the address. Binding alone does not show this, because `ip_nonlocal_bind`
/// lets a socket bind to any address.
pub(super) fn is_own(address: IpAddr) -> bool {
    is_own_source(address) || matches!(address, IpAddr::V6(address) if has_local_route(address))
}

/// IPv4 refuses to connect from a foreign source. IPv6 allows that, but chooses the destination as
/// the source exactly if an interface has it (RFC 6724).
fn is_own_source(address: IpAddr) -> bool {
    let source = if address.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { address };
    let chosen = UdpSocket::bind((source, 0)).and_then(|probe| {
        probe.connect((address, probe.local_addr()?.port()))?;
        probe.local_addr()
    });
    chosen.is_ok_and(|chosen| chosen.ip() == address)
}

/// Whether Linux has the address from `ip -6 route add local`, and lets sockets use it.
fn has_local_route(address: Ipv6Addr) -> bool {
    UdpSocket::bind((address, 0)).and_then(|_| File::open(ROUTES)).is_ok_and(|file| {
        let mut routes = BufReader::new(file).lines().map_while(Result::ok).take(MAX_ROUTES);
        routes.any(|route| is_local_route_to(address, &route))
    })
}

/// A local default route does not count, because transparent proxies have one for foreign addresses.
fn is_local_route_to(address: Ipv6Addr, route: &str) -> bool {
    let field = |index| u128::from_str_radix(route.split_whitespace().nth(index)?, 16).ok();
    let (Some(prefix), Some(length @ 1..=128), Some(flags)) =
        (field(PREFIX_COLUMN), field(LENGTH_COLUMN), field(FLAGS_COLUMN))
    else {
        return false;
    };

    let has_prefix = (prefix ^ address.to_bits()) >> (128 - length) == 0;
    flags & RTF_LOCAL != 0 && has_prefix
}
