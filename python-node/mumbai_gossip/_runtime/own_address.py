"""Finds out whether this host has an address, without sending anything."""

import socket
from itertools import islice

_ROUTES = "/proc/self/net/ipv6_route"
# A router's full table would take too long to read.
_MAX_ROUTES = 4_096
_RTF_LOCAL = 0x8000_0000


def is_own(host: str) -> bool:
    """Binding alone does not show this, because `ip_nonlocal_bind` lets a socket bind to any address."""
    return _is_own_source(host) or (":" in host and _has_local_route(host))


def _is_own_source(host: str) -> bool:
    # IPv4 refuses to connect from a foreign source. IPv6 allows that, but chooses the destination as the source exactly
    # if an interface has it (RFC 6724).
    family, source = (socket.AF_INET6, "::") if ":" in host else (socket.AF_INET, host)
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((source, 0))
            probe.connect((host, probe.getsockname()[1]))
            return socket.inet_pton(family, probe.getsockname()[0]) == socket.inet_pton(family, host)
    except OSError:
        return False


def _has_local_route(host: str) -> bool:
    """Whether Linux has the address from `ip -6 route add local`, and lets sockets use it."""
    try:
        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
        address = int.from_bytes(socket.inet_pton(socket.AF_INET6, host), "big")
        with open(_ROUTES, "rb") as routes:
            return any(_is_local_route_to(address, route.split()) for route in islice(routes, _MAX_ROUTES))
    except OSError, ValueError, IndexError:
        return False


def _is_local_route_to(address: int, route: list[bytes]) -> bool:
    """A local default route does not count, because transparent proxies have one for foreign addresses."""
    # The columns of `_ROUTES` that hold the destination, its length in bits, and the flags.
    prefix = int(route[0], 16)
    length = int(route[1], 16)
    flags = int(route[8], 16)

    if flags & _RTF_LOCAL == 0 or length <= 0:
        return False
    return (prefix ^ address) >> (128 - length) == 0
