"""Blocks new connections to a listening socket before it is closed.

A connection that the kernel has established but the server has not accepted is reset when the
socket closes, and its client cannot know whether the request ran. One can always arrive between the
last `accept` and the close. On Linux, a socket filter drops SYN packets as if they were lost. The
client retransmits a second later and finds either a closed port or the next process.
"""

import ctypes
import socket
import struct
from contextlib import suppress
from typing import Protocol

from ...base.system import IS_LINUX

_SO_ATTACH_FILTER, _SO_DETACH_FILTER = 26, 27
_FLAGS_AT = 13  # offset of the flags byte in a TCP header
_SYN, _ACK = 0x02, 0x10
_LOAD_BYTE, _AND, _JUMP_IF_EQUAL, _RETURN = 0x30, 0x54, 0x15, 0x06  # classic BPF opcodes
_ALL_BYTES = 0xFFFFFFFF
_PROGRAM = (
    (_LOAD_BYTE, 0, 0, _FLAGS_AT),
    (_AND, 0, 0, _SYN | _ACK),
    (_JUMP_IF_EQUAL, 0, 1, _SYN),
    (_RETURN, 0, 0, 0),
    (_RETURN, 0, 0, _ALL_BYTES),
)


class _Socket(Protocol):
    def setsockopt(self, level: int, option: int, value: bytes, /) -> None: ...


def block_new_connections(listener: _Socket) -> bool:
    """Block new connections, but not those already begun. Return False if unsupported."""
    if not IS_LINUX:
        return False
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *one) for one in _PROGRAM))
    program = struct.pack("HP", len(_PROGRAM), ctypes.addressof(code))
    try:
        listener.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
    except OSError:
        return False
    return True


def admit_new_connections(listener: _Socket) -> None:
    """Undo `block_new_connections`, for a socket that has outlived its previous server."""
    if IS_LINUX:
        with suppress(FileNotFoundError):  # it has no filter
            listener.setsockopt(socket.SOL_SOCKET, _SO_DETACH_FILTER, struct.pack("i", 0))
