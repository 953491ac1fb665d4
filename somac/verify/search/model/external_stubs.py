"""Deterministic stubs for everything outside the explored program.

Exploration sends and writes nothing. Each request, random number and Python call is a *draw* among
a few outcomes. A *script* selects the outcomes, so that repeating a call gives the same result.

For a handler that makes two requests, the script `(0, 1)` lets the first succeed and the second
fail.
"""

import sys
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import repeat
from typing import Any, NamedTuple, TextIO, cast
from uuid import uuid4

from somart import std
from somart.core.context.external_effects import begin_effect, end_request
from somart.core.context.job_context import ATTEMPT
from somart.core.executor.python import handler_call
from somart.core.executor.python.function_loader import call_function
from somart.core.http.auth import passwords
from somart.core.model.http_options import STREAM_OPTIONS
from somart.core.std.numbers import randomness
from somart.core.std.times.clock import ClockOverride
from somart.core.txn.outcomes.failed_requests import failed_request
from somart.core.values import Value, text

from ....frontend.catalogue.builtins import BUILTINS, Effect
from .trace_step import CLOCK, FAILURE, HTTP, PYTHON, RANDOM, Draw, Script

LOST = "no response (injected failure)"
COMPARED = "\0compared"
"""The marker that instrumented rules print before a value (see `with_compared_values`)."""
SCRIPTS_MAX = 64
"""Maximum number of combinations of outcomes that an exhaustive search tries for one step."""
EXHAUSTED = {HTTP: 8, RANDOM: 2, PYTHON: 4}
"""How many outcomes of a draw an exhaustive search tries. The others are only sampled."""
STATUSES = (500, 404)


class RecordedTest(NamedTuple):
    """The settings that a test has assigned, and what its calls have sent.

    `calls` are those of the handlers that a test can stub, each with its arguments by name.
    """

    settings: dict[str, Value]
    requests: list[dict[str, Value]]
    calls: list[tuple[str, dict[str, Value]]]


class StubEnvironment(ClockOverride):
    """The source of the time, random numbers, UUIDs and responses during exploration.

    `draws` lists the draws of the current step. `simulated` collects the kinds of draw of all
    steps, and `CLOCK` if one has read the time.
    """

    def __init__(self, wall: Callable[[], int], new_name: Callable[[], str]) -> None:
        super().__init__(wall)
        self.draws: list[Draw] = []
        self.compared: dict[str, None] = {}
        """The computed strings that rules have compared with `_id`."""
        self.job_key: str | None = None
        """The result of `call_key`."""
        self.generated: list[str] = []
        """The results of `uuid` and `call_key` in the current step."""
        self.simulated: set[str] = set()
        self.numbers: Sequence[int] = ()
        """The numbers that the program compares with, for random numbers and statuses."""
        self.words: Mapping[str, Sequence[str]] = {}
        """The strings that the program compares each setting with."""
        self.bodies: Callable[[object], Sequence[object]] = lambda sent: [sent]
        """Returns the bodies of the responses to a request body."""
        self.results: Mapping[str, Sequence[object]] = {}
        """The invented results of each Python function."""
        self.test: RecordedTest | None = None
        """The test on whose behalf the current step runs, if any."""
        self._script: Script = ()
        self._new_name = new_name
        self._responses: dict[tuple[str, str], list[object]] = {}

    def begin(self, script: Script = ()) -> None:
        """Start a step. Draws beyond the end of `script` get their first outcome."""
        self._script = script
        self.draws = []
        self.generated = []

    @contextmanager
    def aside(self) -> Iterator[None]:
        """Give the draws in the block their first outcomes, and keep them out of the step."""
        step = self._script, self.draws, self.generated
        self.begin()
        yield
        self._script, self.draws, self.generated = step

    def identifier(self, make: Callable[[], str | None]) -> str | None:
        """Return the result of `uuid` or `call_key`."""
        if (value := make()) is not None:
            self.generated.append(value)
        return value

    def draw(self, kind: str, subject: str, outcomes: Sequence[Any]) -> Any:
        """Return the outcome that the script selects.

        For an operation that can fail, `outcomes[FAILURE]` must be its failure.
        """
        position = len(self.draws)
        index = self._script[position] % len(outcomes) if position < len(self._script) else 0
        self.draws.append(Draw(kind, subject, outcomes[index], index, len(outcomes)))
        self.simulated.add(kind)
        return outcomes[index]

    def each_script[T](self, run: Callable[[Script], T], every: bool = False) -> Iterator[T]:
        """Yield the result of `run` for each combination of outcomes, the most ordinary first.

        `run` must start a step. With `every`, outcomes that are usually sampled are included.
        """
        queue: deque[Script] = deque([()])
        limit = SCRIPTS_MAX * SCRIPTS_MAX if every else SCRIPTS_MAX
        for _ in range(limit):
            script = queue.popleft()
            result = run(script)
            # Each draw beyond the script has had its first outcome, so queue its other ones.
            for skipped, draw in enumerate(self.draws[len(script) :]):
                count = draw.outcomes if every else min(draw.outcomes, EXHAUSTED.get(draw.kind, 2))
                prefix = (*script, *repeat(0, skipped))
                queue.extend((*prefix, index) for index in range(1, count))
            yield result
            if not queue:
                return

    def take(self, name: str, draw: Callable[[], Any]) -> Any:
        """Return a deterministic result for the builtin `name`, whose real result `draw` gives."""
        if name in BUILTINS and BUILTINS[name].effects is Effect.CLOCK:
            self.simulated.add(CLOCK)
            return super().take(name, draw)
        if name == "uuid":
            return self.identifier(self._new_name)
        if name == "hash_password":
            return "salt"  # A fixed salt; otherwise no state would ever be seen twice.
        if name != "random":
            return draw()
        # The builtin calls `randrange` below. The draw then records the builtin's own result.
        before = randomness.generator
        randomness.generator = cast("Any", self)
        try:
            value = draw()
        finally:
            randomness.generator = before
        self.draws[-1] = self.draws[-1]._replace(value=value)
        return value

    async def take_async(self, name: str, draw: Callable[[], Awaitable[Any]]) -> Any:
        return await draw()

    def randrange(self, low: int, high: int | None = None) -> int:
        """Draw a number of the range, in place of the random number generator."""
        numbers = range(low) if high is None else range(low, high)
        near = (number + step for number in self.numbers for step in (0, 1, -1))
        others = (
            number for number in (*near, (numbers[0] + numbers[-1]) // 2) if number in numbers
        )
        return int(self.draw(RANDOM, "", [*dict.fromkeys((numbers[0], numbers[-1], *others))]))

    # --- Requests and Python calls ----------------------------------------------------------------

    async def request(self, method: Value, url: Value = "", options: Value = None) -> Value:
        """Stand in for `http_request`."""
        given = options if type(options) is dict else {}
        body = next((given[name] for name in ("json", "form", "body") if name in given), None)
        streamed = not given.keys().isdisjoint(STREAM_OPTIONS)
        response = self._respond(text(method).upper(), text(url), body)
        if "error" in response:
            return failed_request(dict(response))
        whole = {**response, "headers": {}, "url": text(url), **({"body": []} if streamed else {})}
        return failed_request(whole) if whole["status"] >= 400 else whole

    def _respond(self, method: str, url: str, sent: Value) -> Any:
        """Draw the status and the body of the response to a request, or its failure."""
        if self.test is not None:
            self.test.requests.append({"method": method, "url": url, "body": sent})
        outcomes = self._responses.get((url, repr(sent)))
        if outcomes is None:
            bodies = list(self.bodies(sent))
            statuses = dict.fromkeys(
                (*STATUSES, *(status for status in self.numbers if 200 < status < 600))
            )
            others = [{"status": status, "body": bodies[0]} for status in statuses]
            first, *rest = ({"status": 200, "body": body} for body in bodies)
            outcomes = [first, *others[: len(STATUSES)], *rest, *others[len(STATUSES) :]]
            outcomes.insert(FAILURE, {"status": 0, "error": f"{url}: {LOST}"})
            self._responses[url, repr(sent)] = outcomes
        response = self.draw(HTTP, url, outcomes)
        begin_effect()
        end_request(method, response["status"])
        return response

    async def call_python(
        self, bridge: handler_call.PythonBridge, target: str, args: list[Value], pure: bool, *_: Any
    ) -> handler_call.Outcome:
        """Call a `pure` Python function. Others may have side effects, so invent their result."""
        if pure:
            return handler_call.encode_outcome(target, call_function(bridge.folder, target, args))
        results = self.results.get(target) or [None]
        result = self.draw(PYTHON, target, [results[0], None, *results[1:]])
        if self.draws[-1].index == FAILURE:
            return {"failed": f"{target} failed (injected failure)"}
        return handler_call.encode_outcome(target, result)


class ReplayStubs(StubEnvironment):
    """Stubs for ordinary nodes, with the same outcomes as a search's `original` stubs.

    The clock starts at `now`.
    """

    def __init__(self, original: StubEnvironment, now: int) -> None:
        super().__init__(lambda: self._now, lambda: str(uuid4()))
        self.numbers = original.numbers
        self.words = original.words
        self.bodies = original.bodies
        self.results = original.results
        self._now = now
        self._planned = iter(list[str]())

    def begin_step(self, script: Script, generated: Iterable[str]) -> None:
        """Start a step in which `uuid` and `call_key` return what they did in the search."""
        self.begin(script)
        self._planned = iter(generated)

    def identifier(self, make: Callable[[], str | None]) -> str | None:
        """Return the identifier that the search has generated at this point, if there is one."""
        value = make()
        return None if value is None and ATTEMPT.get() is None else next(self._planned, value)

    def advance(self, time: int) -> None:
        """Move the clock forward to `time`, but never back."""
        self._now = max(self._now, time)


class _NullOutput:
    """A stream that discards its output."""

    def write(self, words: str) -> int:
        return len(words)

    def flush(self) -> None:
        return


@contextmanager
def sandboxed(stubs: StubEnvironment) -> Iterator[None]:
    """Isolate handlers from the network, the clock and the terminal inside the block."""

    async def sleep(*_: Value) -> None:
        return

    def print_(*values: Value) -> None:
        # An instrumented rule reports the values that it compares by printing them with a marker.
        if len(values) == 2 and values[0] == COMPARED and type(values[1]) is str:
            stubs.compared[values[1]] = None

    replacements: dict[tuple[object, str], object] = {
        (std, "http_request"): stubs.request,
        (std, "sleep"): sleep,
        (std, "print"): print_,
        (std, "call_key"): lambda *_: stubs.identifier(lambda: stubs.job_key),
        (handler_call, "asking"): stubs.call_python,
        (handler_call, "check_final"): lambda _: None,
        (handler_call.PythonBridge, "share"): lambda *_: None,
        (sys, "stdout"): cast("TextIO", _NullOutput()),
        (sys, "stderr"): cast("TextIO", _NullOutput()),
    }
    originals = {attribute: getattr(*attribute) for attribute in replacements}
    for (module, name), replacement in replacements.items():
        setattr(module, name, replacement)
    quick = passwords.QUICK.set(True)
    try:
        with stubs.running():
            yield
    finally:
        passwords.QUICK.reset(quick)
        for (module, name), original in originals.items():
            setattr(module, name, original)
