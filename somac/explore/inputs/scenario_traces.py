"""The traces of a program's own tests, which a guided search takes as starting points.

Only what clients and timers can do is recorded, so each state along such a trace is reachable.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from inspect import isawaitable
from typing import TYPE_CHECKING, Any

from somart.core.errors import FAILURES
from somart.core.model.program_spec import TestBlock
from somart.core.txn.transaction import CURRENT, SESSION, drive
from somart.core.validation.codecs import TESTED_CODECS
from somart.core.validation.request_type import request_value

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ...resolve.code.scenario_helpers import with_most_scenario_helpers
from ..model.actions import VIA
from ..model.program_state import Action
from ..model.progress import HandlerTimeout
from ..model.trace_runner import NodeModel, Trace
from ..model.trace_step import TraceEvent

if TYPE_CHECKING:
    from somart.core.txn.cell import Cell

    from .scenario_requests import ModelServer

STEPS_MAX = 200
"""Maximum number of steps of one test."""
TESTS_MAX = 200


def with_assertions_as_tests(program: Program) -> Program:
    """Return the program with one more test block for the single assertions of each test cell.

    Helpers run as part of their tests wherever they can, so that their calls are recorded too.
    """

    def with_test(cell: n.Cell) -> n.Cell:
        rules = [rule for block in sections(cell, n.Rules) for rule in block.rules]
        values = [rule.value for rule in rules if isinstance(rule, n.Assert)]
        if cell.kind != "test" or not values:
            return cell
        statements = tuple(
            n.ExprStmt(n.Try(value, span=value.span), span=value.span) for value in values
        )
        others = tuple(part for part in cell.sections if not isinstance(part, n.Rules))
        test = n.Test("assertions", n.Block(statements, span=cell.span), span=cell.span)
        return replace(cell, sections=(*others, test))

    return with_most_scenario_helpers(program.with_cells(tuple(map(with_test, program.cells))))


def traces_of_tests(model: NodeModel) -> Iterator[Trace]:
    """Run each test block on `model`, and yield its steps."""
    cells = model.world.app.cells.values()
    tests = [
        (cell, test) for cell in cells for test in cell.soma_checks if isinstance(test, TestBlock)
    ]
    for cell, test in tests[:TESTS_MAX]:
        recorder = _Recorder(model)
        model.world.watchdog.busy = True
        token = TESTED_CODECS.set(model.world.app.codecs)
        try:
            with suppress(_TooLong, *FAILURES):
                getattr(cell, test.method)(recorder)
        except HandlerTimeout:
            model.world.meter.timed_out = True
        model.world.watchdog.busy = False
        TESTED_CODECS.reset(token)
        yield tuple(recorder.trace)


class _TooLong(BaseException):
    """A test has taken `STEPS_MAX` steps. No `try` in the test can catch this."""


class _Recorder:
    """What the generated code of a test calls, in place of the runtime's `Scenario`."""

    def __init__(self, model: NodeModel) -> None:
        self._model = model
        self._state = model.start
        self._user: Any = None
        self._signed_in: str | None = None
        self._steps = 0
        self.trace: list[TraceEvent] = []

    def check(self, *_: object) -> None:
        """Ignore an assertion. The states of a failing test are as reachable as any other."""

    compare = stub = passthrough = failure = check  # the search chooses external results itself

    def send_request(self, method: object, path: object, options: object = None, *_: object) -> Any:
        return self._server.send(self._user or self._signed_in, method, path, options or {})

    @cached_property
    def _server(self) -> ModelServer:
        world = self._model.world
        world.watchdog.busy = False  # Loading the server can take longer than a call may.
        with world.meter.paused():
            from .scenario_requests import ModelServer

            server = ModelServer(world.app, self._call_as, self.run)
        world.watchdog.busy = True
        return server

    def calls(self, *_: object) -> list[object]:
        return []

    def as_user(self, user: object, *_: object) -> None:
        self._user = user
        self._signed_in = None

    def test_request(self) -> object:
        return request_value(VIA, {"user": self._user})

    def advance_clock(self, milliseconds: int, *_: object) -> None:
        """Run the jobs and timers that are due, and wait for at least `milliseconds`."""
        while events := self._model.events(self._state, 0):
            events = [action for action in events if not action.event.is_restart]
            waits = [action for action in events if action.event.wait]
            due = [action for action in events if not action.event.wait]
            if due and self._take(due[0]):
                continue
            if milliseconds <= 0 or not waits:
                return
            wait = min(waits, key=lambda action: abs(action.event.wait - milliseconds))
            milliseconds -= wait.event.wait
            self._take(wait)

    def call(self, cell: Cell, name: str, args: Sequence[object]) -> Any:
        return self._call_as(self._user, cell, name, args)

    def _call_as(self, user: str | None, cell: Cell, name: str, args: Sequence[object]) -> Any:
        """Return the result of a handler, and keep its writes if a client could have called it."""
        info = cell.soma_handlers[name]
        result = self.run(getattr(cell, info.method), *args)
        pairs = zip(info.params, args, strict=False)
        given = tuple(arg for param, arg in pairs if param not in info.requests)
        user = str(user or "") if info.requests or info.runs_as == "caller" else ""
        if action := self._model.actions.call_of(
            TraceEvent("", cell.soma_path, name, given, user=user)
        ):
            self._take(action)
        return result

    def remote(self, target: Any) -> _Remote:
        return _Remote(self, target)

    def run(self, function: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        """Return the result of `function` in the current state, and discard its writes."""
        world = self._model.world
        results = []

        def body() -> None:
            result = function(*args, **named)
            results.append(drive(result, "a test") if isawaitable(result) else result)
            if (session := CURRENT.get().session) is not None and SESSION in session.data:
                entry = session.data[SESSION]
                self._signed_in = entry.value.user if entry else None

        self._count_step()
        world.load_state(self._model.facts(self._state, 0))
        world.stubs.begin()
        if error := world.run(body).error:
            raise error
        world.watchdog.busy = True
        return results[0]

    def _take(self, action: Action) -> bool:
        """Take an action, and record it if it changes the state. Return whether it does."""
        self._count_step()
        step = self._model.step(self._state, 0, action)
        changed = bool(step.state != self._state)
        self._state = step.state
        if changed:
            self.trace.append(step.event)
        self._model.world.watchdog.busy = True
        return changed

    def _count_step(self) -> None:
        """Count a step, and end the test if it has taken too many."""
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise _TooLong


class _Remote:
    """A cell, slot or builtin, as a test sees it."""

    def __init__(self, recorder: _Recorder, target: Any) -> None:
        self.__recorder = recorder  # Mangled, so that they hide no slot of the target.
        self.__target = target

    def __getattr__(self, name: str) -> _Remote:
        return _Remote(self.__recorder, getattr(self.__target, name))

    def __call__(self, *args: Any, **named: Any) -> Any:
        return self.__recorder.run(self.__target, *args, **named)
