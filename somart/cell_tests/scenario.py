"""The context of one `test "name" { … }` block: its own app, caller and clock."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import partial
from inspect import iscoroutinefunction
from typing import Any

from ..core import ops
from ..core.context.call_context import PYTHON, SYSTEM, Identity, call_scope
from ..core.errors import SomaError, type_error
from ..core.executor.app import App
from ..core.txn.cell import Cell
from ..core.txn.outcomes.caught_failures import as_helper
from ..core.txn.outcomes.error_responses import with_error_rollback
from ..core.txn.program import ProgramSpec
from ..core.txn.slots.file_store import TESTED_READER, loaded
from ..core.validation.claims import check_guards, stated_request, wire_claims
from ..core.validation.codecs import TESTED_CODECS
from ..core.validation.request_type import COMMAND_LINE, request_value
from ..core.values import Value, text
from ..core.values.dates import parse_date, parse_datetime
from ..core.values.file_references import described_text
lazy from ..core.http.access.session_roles import SessionRoles
lazy from ..core.node.event_loop_thread import LoopPortal
lazy from ..core.node.manual_clock import TestClock, doubles_of
lazy from .scenario_client import ScenarioClient

COMPARE: dict[str, Callable[[Value, Value], Value]] = {
    "==": ops.eq,
    "!=": ops.ne,
    "<": ops.lt,
    ">": ops.gt,
    "<=": ops.le,
    ">=": ops.ge,
}
_PARKED_RUNS_MAX = 3
"""How many parked runs the report of a failed test names."""


def compares(op: str, left: Value, right: Value) -> bool:
    """Evaluate a comparison, treating an error as false."""
    try:
        return COMPARE[op](left, right) is True
    except SomaError:
        return False


def instant_of(time: Value) -> int:
    """Return the argument of `set_clock` in Unix milliseconds. A Date begins at midnight UTC."""
    canonical = type(time) is str and (parse_datetime(time) or parse_date(time))
    moment = datetime.fromisoformat(canonical).replace(tzinfo=UTC) if canonical else None
    if moment is None or moment.timestamp() <= 0:
        raise type_error(f"set_clock(time) takes a DateTime or a Date after 1970, got {text(time)}")
    return round(moment.timestamp() * 1000)


class AssertionFailed(BaseException):
    """A failed `assert`, which no `try` in the test can catch. `args` are its details."""


class Scenario:
    """What the generated code of a test block calls. It runs outside the app's event loop."""

    def __init__(self, spec: ProgramSpec, cell: type[Cell]) -> None:
        """Start the program with empty memory. The caller must close `portal`."""
        self._clock = TestClock(self, has_secrets=False)
        self.portal: LoopPortal[App] = LoopPortal(self._clock.running(spec, None), spec.name, 0)
        self.cell: Cell = getattr(self.portal.value, cell.__name__)
        self._stated = request_value(COMMAND_LINE)
        self._states_roles = False
        self._clock.job_errors.watch(self.portal.value)
        self._client: ScenarioClient | None = None
        self._doubles = partial(doubles_of, self.portal.value)

    def run_block(self, method: Callable[[Scenario], object]) -> None:
        """Run the method of a test block."""
        token = TESTED_CODECS.set(self.portal.value.codecs)
        reader = TESTED_READER.set(self._read_file)
        try:
            method(self)
            self._clock.start()
        finally:
            TESTED_READER.reset(reader)
            TESTED_CODECS.reset(token)
        app = self.portal.value
        if self.portal.call(self._clock.job_errors.has_pending_crash, app):
            raise AssertionError("a job has crashed, and has not succeeded since")

    def _read_file(self, content: Value, part: slice) -> Value:
        return self.portal.call(self.portal.value.run, self.cell, False, loaded, [content, part])

    def remarks(self, has_failed: bool) -> list[str]:
        """Return what has happened out of the test's sight, for its report."""
        exchange = self._client.last_exchange if has_failed and self._client else []
        parked = self._clock.parked_runs[:_PARKED_RUNS_MAX] if has_failed else []
        return [*exchange, *self._clock.job_errors.lines(), *parked]

    def check(self, value: Value) -> None:
        if not ops.truthy(value):
            raise AssertionFailed

    def compare(self, left: Value, op: str, right: Value) -> None:
        if not compares(op, left, right):
            raise AssertionFailed(
                f"left:  {described_text(left)}", f"right: {described_text(right)}"
            )

    # --- the builtins of tests --------------------------------------------------------------------

    def as_user(self, user: Value, roles: Value = None, claims: Value = None, *_: Value) -> None:
        """Make the following calls as `user`, or anonymously if that is unit."""
        app = self.portal.value
        self._stated = stated_request(app.spec, app.codecs, user, roles, claims)
        self._states_roles = roles is not None
        if self._client is not None:
            self._client.browser.cookies.clear()

    def send_request(self, method: Value, path: Value, options: Value = None, *_: Value) -> Value:
        """Send a request through the server, and return its `status`, `headers` and `body`."""

        async def connect() -> ScenarioClient:
            return ScenarioClient(self.portal.value)

        client = self._client = self._client or self.portal.call(self._clock.step, connect)
        outgoing = client.browser.prepare(method, path, {} if options is None else options)
        return self.portal.call(self._clock.step, client.send, outgoing, self.test_request())

    def advance_clock(self, milliseconds: Value, *_: Value) -> None:
        """Move the clock, and run the timers and jobs that fall due."""
        if type(milliseconds) is not int or milliseconds < 0:
            raise type_error("advance_clock(duration) takes a duration that is not negative")
        self._clock.move(seconds=milliseconds / 1000)

    def set_clock(self, time: Value, *_: Value) -> None:
        """Set the clock, without running the timers in between or starting the program."""
        self._clock.jump(instant_of(time))

    def stub(self, target: Value, *results: Value) -> None:
        self._doubles().stub(target, *results)

    def passthrough(self, target: Value, *_: Value) -> None:
        self._doubles().passthrough(target)

    def calls(self, target: Value, *_: Value) -> list[Value]:
        self._clock.start()
        return self._doubles().calls(target)

    def failure(self, message: Value, *_: Value) -> Value:
        """Return the result with which a stubbed call fails."""
        return SomaError(text(message))

    def test_request(self) -> Value:
        """Return the value of a `Request` parameter, with the user's current roles."""
        app, request = self.portal.value, dict(self._stated)
        handler = app.spec.exposure.session_roles
        if handler is None or self._states_roles or request["user"] is None:
            return request
        claims = wire_claims(app.spec, app.codecs, request["claims"])
        source = SessionRoles(app, handler)
        roles = self.run(source.read, source.of_login(Identity(request["user"], (), claims)))
        return request_value(COMMAND_LINE) if roles is None else request | {"roles": list(roles)}

    # --- calls into the app -----------------------------------------------------------------------

    def call(self, cell: Cell, name: str, args: Sequence[Value]) -> Value:
        """Call a handler as the current caller, in a transaction of its own."""
        info, request = cell.soma_handlers[name], self.test_request()
        check_guards(info, request)
        typed = self.portal.value.codecs.arguments(info, args)
        method = with_error_rollback(info, getattr(cell, info.method))
        if info.inner or name.startswith("_"):
            method = as_helper(method)
        return self._run(cell, name, method, typed, Identity.of(request))

    def remote(self, target: Any) -> Any:
        """Return a proxy for a cell, slot or builtin, each of whose calls is a transaction."""
        return _Remote(self, target)

    def run(self, function: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        """Call any function of the runtime in a transaction."""

        async def body() -> Any:
            result = function(*args, **named)
            return await result if hasattr(result, "__await__") else result

        return self._run(self.cell, "test", body, (), SYSTEM)

    def _run(
        self,
        cell: Cell,
        name: str,
        body: Callable[..., Any],
        args: Sequence[Value],
        caller: Identity,
    ) -> Any:
        async def in_loop() -> Value:
            with call_scope(cell.soma_path, name, PYTHON, caller):
                return await self.portal.value.run(cell, iscoroutinefunction(body), body, args)

        return self.portal.call(self._clock.step, in_loop)


class _Remote:
    def __init__(self, scenario: Scenario, target: Any) -> None:
        self.__scenario = scenario  # mangled, so that they hide no slot of the target
        self.__target = target

    def __getattr__(self, name: str) -> _Remote:
        return _Remote(self.__scenario, getattr(self.__target, name))

    def __call__(self, *args: Any, **named: Any) -> Any:
        return self.__scenario.run(self.__target, *args, **named)
