"""Node ids and addresses (chapters 1 and 4)."""

import re
from functools import lru_cache
from socket import AF_INET6, inet_ntop, inet_pton
from typing import TypeGuard
lazy from ipaddress import IPv6Address

MAX_INTEGER = 2**53 - 1

_ID = re.compile(r"[A-Za-z0-9._:-]{1,64}").fullmatch
_V4 = re.compile(r"(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})\.(0|[1-9]\d{0,2})", re.ASCII).fullmatch
# The first twelve bytes of an IPv4-mapped IPv6 address.
_MAPPED = bytes(10) + b"\xff\xff"
_PORT = re.compile(r"[1-9]\d{0,4}", re.ASCII).fullmatch


def is_id(value: object, longest: int = 64) -> TypeGuard[str]:
    """Whether this is text of 1 to `longest` characters of the id alphabet."""
    return type(value) is str and len(value) <= longest and _is_id(value)


@lru_cache(maxsize=8192)
def _is_id(text: str) -> bool:
    return _ID(text) is not None


def is_cluster(value: object) -> TypeGuard[str]:
    """Whether this is the name of a cluster. It may be empty."""
    return value == "" or is_id(value, 32)


def is_integer(value: object) -> TypeGuard[int]:
    """Whether this is an integer from 0 to 2^53-1."""
    return type(value) is int and 0 <= value <= MAX_INTEGER


def is_address(value: object) -> TypeGuard[str]:
    """Whether this is the canonical text of an address that a node can have."""
    return type(value) is str and len(value) <= 47 and _is_address(value)


@lru_cache(maxsize=8192)
def _is_address(text: str) -> bool:
    host, _, port = text.rpartition(":")
    if _PORT(port) is None or int(port) > 65535:
        return False

    v4 = _V4(host)
    if v4 is not None:
        octets = [int(octet) for octet in v4.groups()]
        # Neither 0.0.0.0, nor a multicast address, nor the broadcast address.
        return max(octets) < 256 and any(octets) and not 224 <= octets[0] < 240 and min(octets) < 255

    if host[:1] != "[" or host[-1:] != "]" or "%" in host:
        return False
    try:
        v6 = inet_pton(AF_INET6, host[1:-1])
    except OSError, ValueError:
        return False
    # Neither ::, nor a multicast address, nor an IPv4 address in disguise.
    if not any(v6) or v6[0] == 0xFF or v6.startswith(_MAPPED):
        return False

    if any(v6[:12]):
        return inet_ntop(AF_INET6, v6) == host[1:-1]
    # `inet_ntop` writes ::102:304 as ::1.2.3.4.
    return str(IPv6Address(v6)) == host[1:-1]


def is_loopback(host: str) -> bool:
    """Whether the host of a canonical address is reachable only from its own machine."""
    return host == "::1" or host.startswith("127.")


def host_of(address: str) -> str:
    """The host in an address."""
    return address[: address.rindex(":")]


def address_of(host: str, port: int) -> str:
    """The canonical text of a socket address. An IPv4-mapped host becomes IPv4."""
    if ":" not in host:
        return f"{host}:{port}"

    host = host.partition("%")[0]
    if host.startswith("::ffff:") and "." in host:
        return f"{host.removeprefix('::ffff:')}:{port}"
    return f"[{host}]:{port}"


@lru_cache(maxsize=8192)
def socket_address(address: str) -> tuple[str, int]:
    """Host and port for a socket."""
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)
