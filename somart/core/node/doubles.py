"""The test doubles of one app: supplied results, recorded calls, and the guard against sending."""

import re
from collections.abc import Callable, Sequence
from difflib import get_close_matches
from functools import wraps
from types import MethodType
from typing import Any

from .. import parts
from ..context.external_effects import begin_effect, end_call
from ..errors import SomaError
from ..txn.slots.file_store import with_contents
from ..txn.transaction import check_final
from ..validation.declared_types import WITHIN
from ..validation.mismatch import TypeMismatch
from ..validation.results import is_response
from ..values import Value
from ..values.from_python import from_python, to_python
lazy from ..executor.app import App
lazy from ..model.program_spec import HandlerInfo
lazy from ..txn.cell import Cell

CONNECTIONS = ("link", "subscribe", "ws_connect", "ws_send")
_REQUEST = re.compile(r"([A-Z]+|\*) (https?://|\*)\S*")
_REAL: Any = sentinel("_REAL")


class StubbedFailure(SomaError):
    """A failure that a test has supplied."""


class Doubles:
    """Intercepts the external calls of `app`.

    A target is a handler, one of `CONNECTIONS`, or `METHOD URL` with `*` as a wildcard. A mistake
    in a test raises AssertionError, which no `try` catches. `failure` describes the first call that
    had no stub; the runner reads it, because the program may have handled that call's error.
    """

    def __init__(self, app: App) -> None:
        self._app = app
        self._handlers: dict[str, HandlerInfo] = {}
        self._stubs: list[tuple[str, list[Any]]] = []
        self._calls: list[tuple[str, Value]] = []
        self.failure = ""
        for cell in app.cells.values():
            for info in cell.soma_handlers.values():
                if info.outside or info.python:
                    self._wrap(cell, info)

    # --- what tests call --------------------------------------------------------------------------

    def stub(self, target: str, *results: object) -> None:
        """Make calls of `target` give `results` in turn; the last repeats. An exception fails."""
        target = self._resolve(target)
        if not results:
            raise AssertionError(f'stub("{target}", …) needs a result')
        try:
            checked = [self._checked(target, result) for result in results]
        except (ValueError, TypeError, SomaError) as error:
            raise AssertionError(f'invalid result for stub("{target}", …): {error}') from None
        self._stubs.insert(0, (target, checked))

    def passthrough(self, target: str) -> None:
        """Let calls of `target` take place. "*" allows all that have no stub."""
        if target == "*":
            self._stubs.append((target, [_REAL]))
        else:
            self._stubs.insert(0, (self._resolve(target), [_REAL]))

    def calls(self, target: str) -> list[Value]:
        """Return the arguments of each call of `target` so far, by name."""
        target = self._resolve(target)
        return [to_python(sent) for name, sent in self._calls if is_call_of(target, name)]

    def _resolve(self, target: object) -> str:
        name = str(target)
        if name in CONNECTIONS or _REQUEST.fullmatch(name):
            return name
        found = [one for one in self._handlers if name in (one, one.partition(".")[2])]
        if len(found) == 1:
            return found[0]
        if found:
            raise AssertionError(f"'{name}' is ambiguous: write {' or '.join(found)}")
        near = get_close_matches(name, self._handlers, 1, 0.4)
        hint = f"did you mean '{near[0]}'?" if near else 'a request is written "POST https://…"'
        raise AssertionError(f"'{name}' is not an [outside] or Python handler ({hint})")

    def _checked(self, target: str, result: Any) -> Any:
        if isinstance(result, Exception):
            return result
        codecs, info = self._app.codecs, self._handlers.get(target)
        if info is not None and info.outside and is_response(result):
            return result
        value = from_python(result)
        if info is None:
            if target in CONNECTIONS:
                return value
            return parts.load("http_client").response_of(codecs.to_wire(value))
        try:
            return codecs.of("" if info.inferred else info.returns).convert(value, WITHIN)
        except TypeMismatch:
            if info.python or type(value) is not dict or not value.get("error"):
                raise
            return value  # how a job reports a failure

    # --- what the program calls -------------------------------------------------------------------

    def http_client(self, request: Any) -> Any:
        """Return the client that responds to an httpx request, or None if it is to be sent."""
        http_client = parts.load("http_client")
        name, sent = http_client.describe_request(request)
        if (result := self._record(name, sent)) is not _REAL:
            return http_client.mock_client(result)
        self.before_send(name, '{ "status": 200, "json": … }')
        return None

    async def connection(self, builtin: Callable[..., Any], args: Sequence[Value]) -> Value:
        """Call one of `CONNECTIONS`, or return its stubbed result."""
        name = builtin.__name__
        sent = dict(zip(["message" if name == "ws_send" else "url"], args, strict=False))
        if (result := self._record(name, sent)) is not _REAL:
            return _returned(result)
        self.before_send(name)
        return await builtin(*args)

    def before_send(self, name: str, example: str = "RESULT") -> None:
        """Raise SomaError unless the test allows this call."""
        if self._results(name):
            return
        name = name.partition("?")[0]  # the query may hold a credential
        fix = f'in the test, write stub("{name}", {example}) or passthrough("{name}")'
        self.failure = self.failure or f"no stub for {name}\n{fix}"
        raise SomaError(f"no stub for {name}")

    def _results(self, name: str) -> list[Any]:
        return next((results for target, results in self._stubs if is_call_of(target, name)), [])

    def _record(self, name: str, sent: Value) -> Any:
        """Record a call, and return its next result."""
        self._calls.append((name, to_python(with_contents(sent))))
        results = self._results(name) or [_REAL]
        return results.pop(0) if len(results) > 1 else results[0]

    def _wrap(self, cell: Cell, info: HandlerInfo) -> None:
        """Replace a handler's method on this instance only."""
        name = f"{cell.soma_name}.{info.name}"
        real = getattr(cell, info.method).__func__  # that of the class lacks `bypass_policies`
        self._handlers[name] = info

        def result_of(args: Sequence[Value]) -> Any:
            if self._results(name):
                check_final(info.name)  # a restarted transaction would use up a second result
                args = self._app.codecs.arguments(info, args)
            omitted = [info.defaults.get(param) for param in info.params[len(args) :]]
            return self._record(name, dict(zip(info.params, [*args, *omitted], strict=False)))

        def call(owner: Cell, *args: Value) -> Value:
            result = result_of(args)
            return real(owner, *args) if result is _REAL else _returned(result)

        async def call_async(owner: Cell, *args: Value) -> Value:
            result = result_of(args)
            return await real(owner, *args) if result is _REAL else _returned(result)

        wrapper = wraps(real)(call_async if info.is_async else call)
        setattr(cell, info.method, MethodType(wrapper, cell))


def _returned(result: Any) -> Value:
    begin_effect()
    if isinstance(result, Exception):
        raise StubbedFailure(str(result))
    end_call(result)
    return result


def is_call_of(target: str, name: str) -> bool:
    """Return whether a call is one of `target`, which ignores the query unless it has one."""
    pattern = ".*".join(map(re.escape, target.split("*")))
    return bool(re.fullmatch(pattern, name if "?" in target else name.partition("?")[0]))
