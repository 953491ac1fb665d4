"""Gives the server of `soma serve --watch` new methods without a restart (design/tooling.md).

The watcher sends a `MethodEdit` over the socket pair that it shares with the server. The server
applies it at a moment without calls, or declines, and is then replaced.
"""

import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import groupby
from types import CodeType, FunctionType
from typing import Any, cast

import trio

from somart.core.context.call_context import CAUSE
from somart.core.errors import SomaError
from somart.core.executor.app import configured
from somart.core.executor.node_events import build_of
from somart.core.txn.sessions import SOUGHT_BUILTINS, names_in_code
lazy from somart.core.http.servers.server import HttpServer
lazy from somart.core.operations.site import Site

from ..pipeline.proof_store import stored_proofs
from .method_code import new_code_of
from .method_edit import MethodEdit
from .pinned_methods import pinned_methods

IDLE_WAIT_SECONDS = 0.5
"""How long a server waits for a moment without calls. A restart takes about as long."""
_IDLE_POLL_SECONDS = 0.005
_REPLY_SECONDS = 5.0
_SIZE_BYTES = 8
_APPLIED, _DECLINED = b"y", b"n"


def send_edit(channel: socket.socket, edit: MethodEdit) -> bool:
    """Return whether the server has applied an edit. If not, the channel is closed for good."""
    message = edit.encode()
    with suppress(OSError):  # the server has ended, hangs, or takes no edits
        channel.settimeout(_REPLY_SECONDS)
        channel.sendall(len(message).to_bytes(_SIZE_BYTES) + message)
        if channel.recv(1) == _APPLIED:
            return True
    channel.close()  # a late reply must not be taken for that to the next edit
    return False


async def receive_edits(channel: socket.socket, site: Site, server: HttpServer) -> None:
    """Apply the watcher's edits until it closes the channel."""
    swapper = _MethodSwapper(site, server)
    with suppress(OSError):
        while True:
            await trio.lowlevel.wait_readable(channel)
            size = int.from_bytes(channel.recv(_SIZE_BYTES, socket.MSG_WAITALL))
            message = channel.recv(size, socket.MSG_WAITALL) if size else b""
            if not message or len(message) < size:
                return
            is_applied = await swapper.apply(MethodEdit.decode(message))
            channel.sendall(_APPLIED if is_applied else _DECLINED)


class _MethodSwapper:
    """Replaces the code of a node's methods, if that has the same result as a restart."""

    def __init__(self, site: Site, server: HttpServer) -> None:
        self._site = site
        self._server = server
        self._app = site.app
        self._spec = site.app.spec

    @cached_property
    def _pinned(self) -> set[str]:
        return pinned_methods(self._spec)  # no swap can change these, or what they call

    async def apply(self, edit: MethodEdit) -> bool:
        """Apply the whole edit and return True, or change nothing."""
        if not (self._may_swap() and self._would_start_alike(edit)):
            return False
        new_code = self._new_code(edit)
        if new_code is None or not await self._wait_until_idle():
            return False
        # Nothing is awaited in between, so no call can see a part of the edit. The functions keep
        # their identity, so bound methods and the runtime's wrappers run the new code too.
        for function, code in new_code.items():
            function.__code__ = code
        source_map = cast("Any", self._spec.source_map)  # its mappings are those of the compiler
        source_map.lines.update(edit.lines)
        source_map.sources.update(edit.sources)
        source_map.stages.update(edit.stages)
        self._spec.derived.clear()
        self._site.dashboard.build = build_of(self._spec)
        with suppress(SomaError):  # as at a start, a full disk only loses the event
            await self._app.run(self._app.top_level[0], False, self._app.node_events.begin)
        return True

    def _may_swap(self) -> bool:
        """Return whether the node is ready and alone, and no debugger holds on to its code."""
        if self._site.startup.unready_reason() is not None or self._spec.source_map.relocated:
            return False
        return len(cast("list[object]", self._site.status()["members"])) == 1

    def _would_start_alike(self, edit: MethodEdit) -> bool:
        """Return whether a start would run the same code, with the same proofs and settings."""
        spec = self._spec
        if any(method.name in self._pinned for method in edit.methods):
            return False
        if spec.proved_rules and stored_proofs(edit.digest) != spec.proofs:
            return False
        try:
            fresh = configured(replace(spec, env_file={}, setting_values=None))
        except SomaError:
            return False
        return fresh.env_file == spec.env_file and fresh.setting_values == spec.setting_values

    def _new_code(self, edit: MethodEdit) -> dict[FunctionType, CodeType] | None:
        """Return the new code of each function, or None if one cannot take it."""
        new_code: dict[FunctionType, CodeType] = {}
        for filename, methods in groupby(edit.methods, lambda method: method.filename):
            module = sys.modules[f"{self._spec.package}.{filename.removesuffix('.py')}"]
            if (of_module := new_code_of(module, list(methods))) is None:
                return None
            new_code |= of_module
        if any(_interface(old.__code__) != _interface(new) for old, new in new_code.items()):
            return None
        return new_code

    async def _wait_until_idle(self) -> bool:
        """Return True at a moment without calls, or False if none comes soon."""
        with trio.move_on_after(IDLE_WAIT_SECONDS):
            while not self._is_idle():  # noqa: ASYNC110 - an event would cost every request
                await trio.sleep(_IDLE_POLL_SECONDS)
            return True
        return False

    def _is_idle(self) -> bool:
        if not self._server.is_idle or self._app.events.has_subscribers:
            return False
        # A job, timer or signal has a `CAUSE` until it ends, also between its transactions.
        tasks = _tasks_under(trio.lowlevel.current_root_task())
        return all(task.context.get(CAUSE) is None for task in tasks)


def _interface(code: CodeType) -> object:
    """Return what the function object and the started node assume about some code."""
    return code.co_flags, code.co_freevars, names_in_code(code) & SOUGHT_BUILTINS


def _tasks_under(task: trio.lowlevel.Task | None) -> Iterator[trio.lowlevel.Task]:
    assert task is not None
    yield task
    for nursery in task.child_nurseries:
        for child in nursery.child_tasks:
            yield from _tasks_under(child)
