"""Embedding of a program in Python, which calls its handlers without a server.

The program runs on its own event loop, so any thread and any asyncio or trio task can call it.
Arguments are validated against the declared types, as those of requests are.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import Self
lazy from contextlib import AbstractAsyncContextManager
lazy from types import EllipsisType

from .core.context.call_context import SYSTEM, Identity
from .core.errors import as_soma_error, no_handler
from .core.values import Value
from .core.values.from_python import from_python, to_python
lazy from .core.executor.app import App, configured
lazy from .core.model.program_spec import HandlerInfo
lazy from .core.node.event_loop_thread import LoopPortal
lazy from .core.node.lifespan import app_lifespan, storage_of
lazy from .core.txn.program import ProgramSpec
lazy from .core.validation.claims import check_guards, stated_request
lazy from .core.validation.handler_signature import HandlerContract
lazy from .core.validation.python_arguments import arguments_of
lazy from .core.validation.request_type import with_request

GRACE_SECONDS = 30.0
"""Grace period for in-flight calls at close: as long as a handler may wait for another server."""


class EmbeddedApp:
    """A running program whose cells are attributes and whose handlers are functions.

    `app.Orders.place("o1", 5)` is equivalent to `app.call("Orders", "place", "o1", 5)`. A call is
    one transaction, durable on return. Any failure raises SomaError and changes nothing.
    """

    def __init__(self, spec: ProgramSpec, lifespan: AbstractAsyncContextManager[App]) -> None:
        self._spec = spec
        self._caller: Identity | None = None
        self._contracts: dict[tuple[str, str], HandlerContract] = {}
        self._request: dict[str, Value] | None = None
        grace = spec.manifest.serve.grace
        try:
            self.portal = LoopPortal(lifespan, spec.name, GRACE_SECONDS if grace is None else grace)
        except Exception as error:
            raise as_soma_error(error) from error.__cause__
        self._codecs = self.portal.value.codecs

    def call(self, cell: str, handler: str, /, *args: object, **named: object) -> Value:
        """Call a handler from any thread and wait for its result."""
        values = self._arguments(cell, handler, args, named)
        return self.portal.call(self._invoke, cell, handler, values)

    async def acall(self, cell: str, handler: str, /, *args: object, **named: object) -> Value:
        """Call a handler from an asyncio or trio task without blocking the event loop.

        Cancelling the task cancels the call, which then changes nothing unless it had already
        finished.
        """
        values = self._arguments(cell, handler, args, named)
        return await self.portal.acall(self._invoke, cell, handler, values)

    def as_user(
        self,
        user: str | None,
        roles: Sequence[str] = (),
        claims: Mapping[str, object] | None = None,
    ) -> Self:
        """Return a view of the app whose calls come from `user`, or are anonymous for None.

        Access rules and row policies apply to them, and their `Request` parameters are filled in.
        """
        view, stated = copy(self), from_python([user, roles, dict(claims or {})])
        view._request, view._contracts = stated_request(self._spec, self._codecs, *stated), {}
        view._caller = Identity.of(view._request)
        return view

    def as_system(self) -> Self:
        """Return a view of the app to whose calls no row policy applies."""
        view = copy(self)
        view._caller = SYSTEM
        return view

    def close(self) -> None:
        """Wait for in-flight calls to finish, then release the data directory."""
        self.portal.close()

    async def aclose(self) -> None:
        """Close the app from an asyncio or trio task, like `close`."""
        await self.portal.aclose()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def __getattr__(self, name: str) -> CellOutside:
        if name.startswith("_"):  # a Python protocol lookup, or `__init__` is incomplete
            raise AttributeError(name)
        cells = {cell.soma_name: cell for cell in self._spec.live}
        if name not in cells:
            raise AttributeError(f"the program has no cell '{name}'{_meant(name, cells)}")
        return CellOutside(self, name, cells[name].soma_handlers)

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *(cell.soma_name for cell in self._spec.live)]

    # --- calls -----------------------------------------------------------------------------------

    async def _invoke(self, cell: str, handler: str, values: Sequence[Value]) -> Value:
        app = self.portal.value
        call = partial(app.invoke, cell, handler, values, caller=self._caller)
        result = to_python(await app.with_loaded_files(call))
        return self._codecs.python_objects(result, app.ready(cell, handler).info.returns)

    def _arguments(
        self, cell: str, handler: str, args: Sequence[object], named: Mapping[str, object]
    ) -> list[Value]:
        contract = self._contracts.get((cell, handler))
        if contract is None:
            contract = self._contracts[cell, handler] = self._contract(cell, handler)
        if self._request is None:
            return arguments_of(contract, args, named)
        info = self.portal.value.lookup(cell, handler)[0]
        check_guards(info, self._request)
        return with_request(info, arguments_of(contract, args, named), self._request)

    def _contract(self, cell: str, handler: str) -> HandlerContract:
        for found in self._spec.cells:  # among namesakes, the first with the handler wins
            if found.soma_name == cell and handler in found.soma_handlers:
                info = found.soma_handlers[handler]
                return HandlerContract(info.given if self._request else info, self._codecs)
        raise no_handler(handler, cell)


class CellOutside:
    """A proxy for a cell, with one function for each handler."""

    def __init__(self, app: EmbeddedApp, name: str, handlers: Mapping[str, HandlerInfo]) -> None:
        self._app = app
        self._name = name
        self._handlers = handlers

    def __getattr__(self, name: str) -> Callable[..., Value]:
        if name.startswith("__") or name not in self._handlers:
            meant = _meant(name, self._handlers)
            raise AttributeError(f"cell '{self._name}' has no handler '{name}'{meant}")

        def call(*args: object, **named: object) -> Value:
            return self._app.call(self._name, name, *args, **named)

        call.__name__ = name
        call.__doc__ = f"{self._name}.{name}({', '.join(self._handlers[name].params)})"
        return call

    def __dir__(self) -> list[str]:
        return [*super().__dir__(), *self._handlers]


def _meant(name: str, names: Iterable[str]) -> str:
    close = get_close_matches(name, list(names), 1)
    return f" (did you mean '{close[0]}'?)" if close else ""


def open_app(
    spec: ProgramSpec,
    data: str | Path | EllipsisType | None,
    *,
    timers: bool = False,
    database: str | Sequence[str] | None = None,
    key_file: str | Path | None = None,
    settings: Mapping[str, object] | None = None,
) -> EmbeddedApp:
    """Open a store and start the program as a node does.

    `on init` runs first. With `timers`, `every` and `after` blocks run too. `data` is a directory,
    None for memory, or `...` for a node's default. `database` is a URL, or one per shard.
    `settings` override the environment. Raises SomaError if they or the data cannot be used.
    """
    spec = configured(spec, settings)
    return EmbeddedApp(spec, app_lifespan(spec, storage_of(spec, data, database, key_file), timers))
