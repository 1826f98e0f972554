"""The options that a node sets on its sockets."""

import socket
from unittest import mock

import pytest

from mumbai_gossip._runtime import sockets

EXCLUSIVE = -5
MACOS_SEND_BUFFER = 9_216
LINUX_SEND_BUFFER = 212_992


def mock_socket(send_buffer: int = LINUX_SEND_BUFFER) -> mock.Mock:
    udp = mock.Mock()
    udp.getsockopt.return_value = send_buffer
    return udp


def test_on_windows_only_a_socket_for_one_address_is_exclusive() -> None:
    """Windows refuses to bind one address beside an exclusive socket for all addresses."""
    main = mock_socket()
    second = mock_socket()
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
    assert exclusive not in main.setsockopt.call_args_list
    assert exclusive in second.setsockopt.call_args_list


@pytest.mark.parametrize(("default", "expected"), [(MACOS_SEND_BUFFER, [65_536]), (LINUX_SEND_BUFFER, [])])
def test_only_a_small_send_buffer_is_raised_and_the_system_may_refuse(default: int, expected: list[int]) -> None:
    udp = mock_socket(default)
    udp.setsockopt.side_effect = OSError

    with mock.patch.object(socket, "socket", return_value=udp):
        sockets._open("127.0.0.1:9100", shares_port=False)

    options = [call.args for call in udp.setsockopt.call_args_list]
    assert [size for _, name, size in options if name == socket.SO_SNDBUF] == expected
