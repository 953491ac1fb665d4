"""Looks up host names in threads of their own, because a dead name server blocks one for long.

trio's resolver uses its default threads, and a thread for each caller.
"""

import socket
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

import trio

from .worker_threads import Work, in_thread

_kind = ContextVar("the threads for lookups", default=Work.LOOKUPS)


def use_lookup_threads() -> None:
    """Resolve names here in the running event loop, unless it has a resolver of its own."""
    previous = trio.socket.set_custom_hostname_resolver(None)
    trio.socket.set_custom_hostname_resolver(previous or _Resolver())


@contextmanager
def lookups_as(kind: Work) -> Iterator[None]:
    """Look up the names in a block in the threads of another kind than the program's requests."""
    use_lookup_threads()
    token = _kind.set(kind)
    try:
        yield
    finally:
        _kind.reset(token)


async def untrusted_addresses(host: str, port: int) -> list[str]:
    """Return the addresses of a host that a stranger has named. Raises OSError."""
    with lookups_as(Work.UNTRUSTED_LOOKUPS):
        records = await trio.socket.getaddrinfo(host, port, type=trio.socket.SOCK_STREAM)
    return [str(address[0]) for *_, address in records]


class _Lookup:
    """A lookup in progress. If its caller is cancelled, it ends without a result or an error."""

    def __init__(self) -> None:
        self.ended = trio.Event()
        self.records: Any = None
        self.error: OSError | None = None


class _Resolver(trio.abc.HostnameResolver):
    """Lets concurrent callers share one lookup. No result is kept afterwards."""

    def __init__(self) -> None:
        self._running: dict[Hashable, _Lookup] = {}

    async def getaddrinfo(
        self,
        host: bytes | None,
        port: bytes | str | int | None,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> Any:
        query = host, port, family, type, proto, flags
        key = _kind.get(), query
        while (running := self._running.get(key)) is not None:
            await running.ended.wait()
            if running.error is not None:
                raise running.error.__class__(*running.error.args)
            if running.records is not None:
                return list(running.records)
        lookup = self._running[key] = _Lookup()
        try:
            lookup.records = await in_thread(
                _kind.get(), socket.getaddrinfo, *query, abandon_on_cancel=True
            )
            return list(lookup.records)
        except OSError as error:
            lookup.error = error
            raise
        finally:
            del self._running[key]
            lookup.ended.set()

    async def getnameinfo(self, sockaddr: Any, flags: int) -> tuple[str, str]:
        return await in_thread(
            Work.LOOKUPS, socket.getnameinfo, sockaddr, flags, abandon_on_cancel=True
        )
