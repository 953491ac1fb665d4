"""The traces of a program's own tests, which the searches take as starting points.

    accounts.set("ann", …)              start with the data of the test "t" after 2 direct writes
    accounts.set("bob", …)      →
    create_org("Acme")                  create_org("Acme")

A *direct write* is a change that no client's call makes, like that of a slot method or a fixture.
It begins a new trace, whose first step loads the whole state. Searches remove and reorder steps, so
a step for each write would let them build states that no test has had.

A trace also has the calls that the program has rejected, which are often close to a limit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial, wraps
from inspect import isawaitable, markcoroutinefunction
from random import Random
from types import MethodType
from typing import Any, NamedTuple

from somart.cell_tests.scenario import instant_of
from somart.core.context.call_context import SYSTEM, Identity, call_scope, fields_of
from somart.core.errors import FAILURES, SomaError
from somart.core.model.program_spec import HandlerInfo, TestBlock
from somart.core.node.doubles import is_call_of
from somart.core.txn.outcomes.error_responses import with_error_rollback
from somart.core.txn.transaction import CURRENT, SESSION, drive
from somart.core.validation.claims import stated_request
from somart.core.validation.codecs import TESTED_CODECS
from somart.core.validation.request_type import request_value
from somart.core.values.each_steps import Steps
lazy from somart.core.executor.app import App
lazy from somart.core.txn.cell import Cell

from ..model.actions import VIA, request_from
from ..model.external_stubs import RecordedTest
from ..model.input_values import MANY_IDS
from ..model.program_state import Action, ModelWorld, State
from ..model.progress import HandlerTimeout
from ..model.properties import StateProperty
from ..model.trace_runner import NodeModel, Step, Trace
from ..model.trace_step import TEST_DATA, TraceEvent, starts_from_test
lazy from .scenario_requests import ModelServer, session_cookie

STEPS_MAX = 200
"""Maximum number of steps of one test."""
TESTS_MAX = 200


class ScenarioTraces:
    """Runs the test blocks of a program on a model, each only once its traces are needed."""

    def __init__(self, model: NodeModel) -> None:
        self._model = model
        self._results: dict[Hashable, tuple[Any, State]] = {}
        """The results of the calls so far. Most tests begin with the same fixture."""
        self._with_writes: list[_Test] = []
        """The tests that have turned out to write directly."""
        self._tests = list(_titled_tests(model.world.app))[:TESTS_MAX]

    def reachable(self) -> Iterator[Trace]:
        """Yield the steps of each test without its direct writes, so each state is reachable."""
        for test in self._tests:
            yield from self._traces(test, keeps_writes=False)

    def with_data(self, props: Sequence[StateProperty]) -> Iterator[Trace]:
        """Yield the traces on one node, except those whose data violates one of `props`."""
        model = self._model
        safety = [prop for prop in props if not (prop.is_goal or prop.definition_error)]
        judge = NodeModel(model.actions, safety)
        for trace in (*self._traces(test, keeps_writes=True) for test in self._tests):
            data = model.world.test_states.get(trace[0].description)
            if data is None or not judge.decided(data):
                yield trace

    def all(self, props: Sequence[StateProperty]) -> Iterator[Trace]:
        """Yield the traces `with_data`, and then the `reachable` ones that differ from those."""
        # A search may lack the time for all tests, and should not spend it on one file.
        Random(0).shuffle(self._tests)
        yield from self.with_data(props)
        for test in self._with_writes:
            yield from self._traces(test, keeps_writes=False)

    def _traces(self, test: _Test, keeps_writes: bool) -> list[Trace]:
        """Run one test block, and return its traces."""
        world = self._model.world
        recorded = world.stubs.test = RecordedTest({}, [], [])
        recorder = _Recorder(self._model, recorded, test.title, keeps_writes, self._results)
        world.watchdog.busy = True
        token = TESTED_CODECS.set(world.app.codecs)
        try:
            with _recording_calls(world), suppress(_TooLong, *FAILURES):
                test.run(recorder)
        except HandlerTimeout:
            world.meter.timed_out = True
        world.watchdog.busy = False
        world.stubs.test = None
        TESTED_CODECS.reset(token)
        if any(map(starts_from_test, recorder.traces)):
            self._with_writes.append(test)
        return [tuple(trace) for trace in recorder.traces if trace]


class _Test(NamedTuple):
    title: str
    run: Callable[[_Recorder], object]


def _titled_tests(app: App) -> Iterator[_Test]:
    namesakes = Counter[str]()
    for cell in app.cells.values():
        for test in (test for test in cell.soma_checks if isinstance(test, TestBlock)):
            namesakes[test.name] += 1
            title = f'the test "{test.name}"'
            if namesakes[test.name] > 1:
                title += f" no. {namesakes[test.name]}"
            yield _Test(title, getattr(cell, test.method))


@contextmanager
def _recording_calls(world: ModelWorld) -> Iterator[None]:
    """Record the arguments of the handlers that a test can stub, such as one that sends mail."""

    def recording(name: str, info: HandlerInfo, method: Callable[..., Any]) -> Callable[..., Any]:
        @wraps(method)
        def call(_: Cell, *args: Any) -> Any:
            if world.stubs.test is not None:
                named = {**info.defaults, **dict(zip(info.params, args, strict=False))}
                world.stubs.test.calls.append((name, named))
            return method(*args)

        return markcoroutinefunction(call) if info.is_async else call

    with ExitStack() as originals:
        for cell in world.app.cells.values():
            for info in cell.soma_handlers.values():
                if info.outside or info.python:
                    method = getattr(cell, info.method)
                    originals.callback(setattr, cell, info.method, method)
                    wrapper = recording(f"{cell.soma_name}.{info.name}", info, method)
                    setattr(cell, info.method, MethodType(wrapper, cell))
        yield


class _TooLong(BaseException):
    """A test has taken `STEPS_MAX` steps. No `try` in the test can catch this."""


class _Recorder:
    """What the generated code of a test calls, in place of the runtime's `Scenario`."""

    def __init__(
        self,
        model: NodeModel,
        test: RecordedTest,
        title: str,
        keeps_writes: bool,
        results: dict[Hashable, tuple[Any, State]],
    ) -> None:
        self._model = model
        self._title = title
        self._results = results
        self._keeps_writes = keeps_writes
        self._state = model.start
        self._caller = Identity()
        self._signed_in: str | None = None
        self._logins = 0
        """How often the test has signed in or out."""
        self._test = test
        self._steps = 0
        self._taken: list[TraceEvent] = []
        self._direct_writes = 0
        self._is_setting_up = False
        """Whether the test has called no handler since its latest direct write."""
        self.traces: list[list[TraceEvent]] = [[]]

    def check(self, *_: object) -> None:
        """Ignore an assertion. The states of a failing test are as reachable as any other."""

    compare = stub = passthrough = failure = check  # the search chooses external results itself

    def send_request(self, method: object, path: object, options: object = None, *_: object) -> Any:
        user, logins = self._caller.user or self._signed_in, self._logins
        response: Any = self._server.send(user, method, path, options or {})
        if self._logins > logins and self._signed_in:
            response["headers"]["set-cookie"] = session_cookie(self._signed_in)
        return response

    @cached_property
    def _server(self) -> ModelServer:
        world = self._model.world
        world.watchdog.busy = False  # Loading the server can take longer than a call may.
        with world.meter.paused():
            server = ModelServer(world.app, self._call_as, self.run)
        world.watchdog.busy = True
        return server

    def calls(self, target: object, *_: object) -> list[object]:
        """Return the calls or requests to `target`, in which a test may find a mailed token."""
        calls = self._test.calls
        sent: list[object] = [args for name, args in calls if target in (name, name.split(".")[1])]
        return sent + [
            request
            for request in self._test.requests
            if is_call_of(str(target), f"{request['method']} {request['url']}")
        ]

    def as_user(self, user: Any, roles: object = None, claims: object = None, *_: object) -> None:
        world = self._model.world
        request = stated_request(world.app.spec, world.app.codecs, user, roles, claims)
        self._caller = Identity.of(request)
        self._signed_in = None
        # The search's own users must stay the same, or its earlier traces would not replay.
        if user and user not in (*MANY_IDS, *world.tested_roles):
            world.test_users.setdefault(user, self._caller)

    def test_request(self) -> object:
        return request_value(VIA, fields_of(self._caller))

    def advance_clock(self, milliseconds: int, *_: object) -> None:
        """Run the jobs and timers that are due, and wait for at least `milliseconds`."""
        while events := self._model.events(self._state, 0):
            events = [action for action in events if not action.event.is_restart]
            waits = [action for action in events if action.event.wait]
            due = [action for action in events if not action.event.wait]
            if due and self._take_due(due[0]):
                continue
            if milliseconds <= 0 or not waits:
                return
            wait = min(waits, key=lambda action: abs(action.event.wait - milliseconds))
            milliseconds -= wait.event.wait
            self._take(partial(self._model.step, self._state, 0, wait))

    def set_clock(self, time: object, *_: object) -> None:
        """Go on at another time. No client can skip the timers, so this is a direct write."""
        world = self._model.world
        world.load_state(self._model.facts(self._state, 0))
        # The clock of a search never goes back, or its counterexamples would not replay.
        if (instant := instant_of(time)) > world.now:
            self._write_directly(world.state_at(instant))

    def _take_due(self, action: Action) -> bool:
        """Take a job or timer, and note the requests that it sends with the test's settings."""
        step = partial(self._model.step, self._state, 0, action)
        step()
        return self._take(step)

    def call(self, cell: Cell, name: str, args: Sequence[object]) -> Any:
        typed = self._model.world.app.codecs.arguments(cell.soma_handlers[name], args)
        return self._call_as(self._caller.user, cell, name, typed)

    def _call_as(self, user: str | None, cell: Cell, name: str, args: Sequence[object]) -> Any:
        """Return the result of a handler. Unless a client can repeat it, it is a direct write."""
        info = cell.soma_handlers[name]
        pairs = zip(info.params, args, strict=False)
        given = tuple(arg for param, arg in pairs if param not in info.requests)
        named = (user or "") if info.requests or info.runs_as == "caller" else ""
        call = TraceEvent("", cell.soma_path, name, given, user=named)
        if not info.private and type(cell) in self._model.world.app.spec.live:
            self._is_setting_up = False
        logins = self._logins
        try:
            result, after = self._result(cell, info, args, self._identity(user, info))
        except SomaError:
            if self._model.actions.entry_point_of(call):
                self.traces[-1].append(call)
            raise
        if not self._take(partial(self._model.repeat, self._state, call)):
            self._write_directly(after)
        if self._logins > logins and self._signed_in and not starts_from_test(self.traces[-1]):
            self._model.world.sign_ups.setdefault(self._signed_in, tuple(self.traces[-1]))
        return result

    def _result(
        self, cell: Cell, info: HandlerInfo, args: Sequence[object], caller: Identity
    ) -> tuple[Any, State]:
        """Return the result of a handler under the test's settings, and the state after it."""
        test = self._test
        inputs = repr((args, caller, caller is SYSTEM, test.settings))
        key = self._state, cell.soma_path, info.name, inputs
        if key in self._results:
            self._count_step()
            return self._results[key]
        effects = len(test.requests), len(test.calls), self._logins
        with call_scope(cell.soma_path, info.name, caller=caller):
            method = with_error_rollback(info, getattr(cell, info.method))
            outcome = self._try(partial(method, *args))
        if effects == (len(test.requests), len(test.calls), self._logins):
            self._results[key] = outcome
        return outcome

    def _identity(self, user: str | None, info: HandlerInfo) -> Identity:
        """Return the caller whose policies apply to a call by `user`."""
        if not self._keeps_writes:  # The rows that entitle the user may be missing.
            return SYSTEM
        if user is None or user == self._caller.user:
            return self._caller
        request: Any = request_from(self._model.world, info, user)
        return Identity.of(request)

    def remote(self, target: Any) -> _Remote:
        return _Remote(self, target)

    def run(self, function: Callable[..., Any], /, *args: Any, **named: Any) -> Any:
        """Return the result of a slot method or builtin, whose changes are a direct write."""
        result, after = self._try(partial(function, *args, **named))
        self._write_directly(after)
        return result

    def _try(self, function: Callable[[], Any]) -> tuple[Any, State]:
        """Return the result of `function` in the current state, and the state that it leads to."""
        world = self._model.world
        results = []

        def body() -> Steps | None:
            result = function()
            results.append(drive(result, "a test") if isawaitable(result) else result)
            if (session := CURRENT.get().session) is not None and SESSION in session.data:
                entry = session.data[SESSION]
                self._signed_in = entry.value.user if entry else None
                self._logins += 1
            return results[0] if type(results[0]) is Steps else None

        self._count_step()
        world.load_state(self._model.facts(self._state, 0))
        world.stubs.begin()
        outcome = world.run(body)
        if outcome.error:
            raise outcome.error
        world.watchdog.busy = True
        return results[0], outcome.state

    def _write_directly(self, state: State) -> None:
        """Begin a new trace in `state`, unless direct writes are discarded."""
        if not self._keeps_writes or state == self._state:
            return
        if self._is_setting_up:  # The state between two writes of a fixture is incomplete.
            self.traces.pop()
        self._is_setting_up = True
        self._state = state
        self._direct_writes += 1
        writes = "direct write" if self._direct_writes == 1 else "direct writes"
        description = f"{TEST_DATA} {self._title} after {self._direct_writes} {writes}"
        self._model.world.test_states[description] = state
        self._model.world.test_steps[description] = tuple(self._taken)
        self.traces.append([TraceEvent(description, kind="test data")])

    def _take(self, take: Callable[[], Step | None]) -> bool:
        """Take a step, and record it if it changes the state. Return whether it does."""
        self._count_step()
        world = self._model.world
        # The search must be able to repeat the step without the test's settings.
        world.stubs.test = None
        step = take()
        world.stubs.test = self._test
        world.watchdog.busy = True
        if step is None or step.state == self._state:
            return False
        self._state = step.state
        self.traces[-1].append(step.event)
        self._taken.append(step.event)
        self._is_setting_up = False
        return True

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
