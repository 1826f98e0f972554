"""The seed nodes through which a node joins. Their names can resolve to other addresses at any time."""

import socket
from collections.abc import Callable, Iterable, Iterator

from .._wire.identifiers import address_of


class Seeds:
    """Host names or IP literals with ports, and their last known addresses."""

    def __init__(
        self, hosts: Iterable[tuple[str, int]], family: int, warn: Callable[[str], None], *, needs_peer: bool = False
    ) -> None:
        """`family` is that of the socket of this node. `warn` gets one line for each failure.

        A node that `needs_peer` must not start a cluster of its own, even if its seeds come to stand only for itself.
        """
        # The addresses of each seed, or None until a lookup has succeeded.
        self._found: dict[tuple[str, int], list[str] | None] = dict.fromkeys(hosts)
        self._family = family
        self._warn = warn
        self._needs_peer = needs_peer

    def add(self, host: str, port: int) -> None:
        """Adds a host, which the next `look_up` includes."""
        self._found.setdefault((host, port))

    def unresolved(self) -> list[str]:
        """Returns the seeds for which no lookup has succeeded."""
        return [f"{host}:{port}" for (host, port), found in list(self._found.items()) if found is None]

    def look_up(self) -> Iterator[tuple[list[str], bool]]:
        """Resolves one host after another. After each, yields all known addresses, and whether they are complete.

        Can block for many seconds. A host that does not resolve now keeps its previous addresses.
        """
        # An IPv6 socket also reaches IPv4 addresses, so it takes both families.
        family = self._family if self._family == socket.AF_INET else 0
        # IP literals first, because they need no name server.
        for host, port in sorted(self._found, key=lambda seed: _is_name(seed[0])):
            try:
                self._found[host, port] = find_addresses(host, port, family)
            except OSError as why:
                self._warn(f"cannot resolve seed {host}:{port}: {why.strerror or why}; retrying")

            known = [found for found in list(self._found.values()) if found is not None]
            addresses = dict.fromkeys(address for found in known for address in found)
            yield list(addresses), len(known) == len(self._found) and not self._needs_peer


def _is_name(host: str) -> bool:
    """Whether a host looks like a name rather than an IP literal."""
    return ":" not in host and not host[-1:].isdigit()


def resolve(host: str, port: int) -> str:
    """The address of a host name or IP literal, IPv4 first. Raises OSError."""
    return resolve_all(host, port)[0]


def resolve_advertised(host: str, port: int, warn: Callable[[str], None]) -> str:
    """Works like `resolve`, but warns if the choice depends on the order of the name's addresses."""
    candidates = resolve_all(host, port)
    hosts = [address.rpartition(":")[0].strip("[]") for address in candidates]
    if len(hosts) > 1:
        warn(
            f"`{host}` has several addresses ({', '.join(hosts)}), and this node advertises {hosts[0]}, "
            "which its peers may not reach; advertise an address, or a name that has only one"
        )
    return candidates[0]


def resolve_all(host: str, port: int) -> list[str]:
    """The distinct IPv4 addresses of a host, or its IPv6 addresses if it has none. Raises OSError."""
    try:
        addresses = list(dict.fromkeys(find_addresses(host, port)))
    except OSError as why:
        raise OSError(f"cannot resolve `{host}`: {why.strerror or why}") from why
    ipv4 = [address for address in addresses if not address.startswith("[")]
    return ipv4 or addresses


def find_addresses(host: str, port: int, family: int = 0) -> list[str]:
    """All addresses of a host name or IP literal; raises OSError if there is none."""
    host = host.strip("[]")
    try:
        # Passing bytes avoids the codec for international names, which takes long to load.
        name = host.encode() if host.isascii() else host
        found = socket.getaddrinfo(name, port, family, socket.SOCK_DGRAM)
    except UnicodeError as why:
        raise OSError(str(why)) from why
    return [address_of(str(address[0]), int(address[1])) for *_, address in found]
