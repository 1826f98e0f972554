"""The options that a node sets on its sockets."""

from __future__ import annotations

import socket
from unittest import mock

from mumbai_gossip._runtime import sockets

EXCLUSIVE = -5


def test_on_windows_only_a_socket_for_one_address_is_exclusive() -> None:
    """Windows refuses to bind one address beside an exclusive socket for all addresses."""
    main, second = mock.Mock(), mock.Mock()
    main.getsockname.return_value = ("0.0.0.0", 9100)
    with (
        mock.patch.object(sockets, "_IS_WINDOWS", True),
        mock.patch.object(sockets, "is_own", return_value=True),
        mock.patch.object(socket, "SO_EXCLUSIVEADDRUSE", EXCLUSIVE, create=True),
        mock.patch.object(socket, "socket", side_effect=[main, second]),
    ):
        sockets.Sockets("0.0.0.0:9100").advertise("192.0.2.1:9100")
    second.bind.assert_called_once_with(("192.0.2.1", 9100))
    exclusive = mock.call(socket.SOL_SOCKET, EXCLUSIVE, 1)
    assert [exclusive in udp.setsockopt.call_args_list for udp in (main, second)] == [False, True]
