"""What one entry point does: its requirements, its operations, and where it puts values."""

from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from ..frontend import nodes as n
from . import values as v
from .values import Row, Value
from .wording import negated


class Condition(NamedTuple):
    """A test on the way to some code. A loop, a job or a `try` is one too, with its own `heading`.

    It `is_own` if the entry point's own body has it in an `if`.
    """

    value: Value
    text: str = ""
    is_own: bool = False
    heading: str = "if"
    opposite_text: str = ""

    @property
    def opposite(self) -> Condition:
        text = self.opposite_text or negated(self.text)
        return self._replace(value=v.negation(self.value), text=text, opposite_text=self.text)


Path = tuple[Condition, ...]


def all_hold(path: Path) -> Value:
    return v.junction("&&", (condition.value for condition in path))


class HelperCall(NamedTuple):
    """A call of the handler `name`, which began after `depth` conditions."""

    name: str
    text: str
    depth: int


class Kind(Enum):
    REQUIREMENT = auto()  # the call fails if `value` holds
    READ = auto()
    WRITE = auto()
    OUTPUT = auto()  # an event, a message or a request to another system
    STREAM = auto()  # a subscription to events
    CHANNELS = auto()  # where an event is sent
    AUDIENCE = auto()  # the limited audience of an event or a job
    PUBLIC = auto()  # the audience of one that all can see
    FILTER = auto()  # a test of unchecked rows, which is only shown


class Step(NamedTuple):
    """Something that happens under the conditions of `path`, after `earlier` requirements.

    It `bypasses` if a policy would restrict it but is not asked, or if it gives out an identity.
    The `operations` on its `slot` are those of policies, and a write has the `row` that it leaves.
    """

    kind: Kind
    text: str
    node: n.Node
    value: Value
    path: Path = ()
    earlier: int = 0
    as_system: bool = False
    bypasses: bool = False
    slot: n.Slot | None = None
    operations: tuple[str, ...] = ()
    row: Row | None = None
    calls: tuple[HelperCall, ...] = ()


class Sink(NamedTuple):
    """A value that those see who can read all `rows`. Without any, it is public.

    If it `is_stored`, it is the only one of these rows.
    """

    value: Value
    name: str
    rows: tuple[Row, ...]
    node: n.Node
    path: Path
    as_system: bool
    is_stored: bool = False
    calls: tuple[HelperCall, ...] = ()


@dataclass
class Trace:
    """The findings so far, and the position of the evaluation.

    `scope` identifies the enclosing loops and jobs, and `versions` the writes to each slot so far.
    `draws` counts the calls that have a new result each time. With `has_commits`, a requirement
    does not undo all that comes before it, and `commits` counts those so far. To find a row in
    one of the `guarding_slots`, which are ids, is a test of the caller.
    """

    as_system: bool = False
    guarding_slots: Collection[int] = ()
    steps: list[Step] = field(default_factory=list)
    sinks: list[Sink] = field(default_factory=list)
    requirements: list[Value] = field(default_factory=list)
    errors: list[Value] = field(default_factory=list)
    path: Path = ()
    scope: Value = v.UNIT
    versions: dict[str, Value] = field(default_factory=dict)
    draws: Counter[str] = field(default_factory=Counter)
    first_requirement: int = 0
    """The number of requirements before the current transaction."""
    has_commits: bool = False
    commits: int = 0
    words: dict[str, str] = field(default_factory=dict)
    """The source of the tests so far, by their digests."""
    tested_in: dict[str, tuple[HelperCall, ...]] = field(default_factory=dict)
    """The `calls` in which each test of the caller was first made, by its digest."""
    tests: list[Value] = field(default_factory=list)
    """The conditions of all branches so far."""
    filters: list[Value] = field(default_factory=list)
    """The results of the lambdas that builtins have applied to items so far."""
    calls: tuple[HelperCall, ...] = ()
    """The enclosing calls of helpers that have several callers."""
    tenant: Value | None = None
    """The tenant within which this job runs. The rows that such jobs read are `confined`."""
    confined: set[Row] = field(default_factory=set)

    def text_of(self, test: Value) -> str:
        """Return a test in the words of the program."""
        if text := self.words.get(test.digest):
            return text
        if text := self.words.get(v.negation(test).digest):
            return negated(text)
        if test.operator == "!":
            return negated(self.text_of(test.operands[0]))
        if test.operator in ("&&", "||"):
            return f" {test.operator} ".join(map(self.text_of, test.operands))
        return "…"

    def note_test(self, test: Value) -> None:
        if v.CALLER in test.uses:
            for value in (test, v.negation(test)):
                self.tested_in.setdefault(value.digest, self.calls)

    def add(self, step: Step) -> None:
        step = step._replace(path=self.path, calls=self.calls, as_system=self.as_system)
        self.steps.append(step._replace(earlier=len(self.requirements)))

    def add_sink(
        self, value: Value, name: str, rows: tuple[Row, ...], node: n.Node, is_stored: bool = False
    ) -> None:
        sink = Sink(value, name, rows, node, self.path, self.as_system, is_stored, self.calls)
        self.sinks.append(sink)

    def reject(self, condition: Condition | None, node: n.Node) -> None:
        """Note that the call fails here, if the condition holds."""
        path = (*self.path, condition) if condition else self.path
        self.requirements.append(all_hold(path))
        is_plain = bool(path) and path[-1].heading == "if" and bool(path[-1].text)
        text = f"require {path[-1].opposite.text}" if is_plain else "fail"
        outer = path[:-1] if is_plain else path
        value = self.requirements[-1]
        if self.commits:  # It does not protect what is committed already.
            value = v.junction("&&", (value, v.apply(f"after {self.commits} commits")))
        self.steps.append(Step(Kind.REQUIREMENT, text, node, value, outer, calls=self.calls))

    def irrevocable(self, value: Value) -> Value:
        """Return an output that a later failure does not take back."""
        return v.apply(
            "after", value, v.junction("||", self.requirements[self.first_requirement :])
        )

    def drawn(self, name: str) -> Value:
        self.draws[name] += 1
        return v.apply(f"{name} {self.draws[name]}", self.scope)

    @contextmanager
    def inside(self, scope: Value, text: str = "") -> Iterator[None]:
        """Evaluate the body of a loop, a lambda, a job or a `try`."""
        outer = self.path, self.scope
        self.scope = v.outcome("inside", self.scope, scope)
        self.path = (*self.path, Condition(self.scope, text, heading=""))
        yield
        self.path, self.scope = outer

    @contextmanager
    def in_job(self, outcome: Value, text: str) -> Iterator[None]:
        """Evaluate a later transaction, whose writes the current one does not see."""
        outer = self.versions, self.first_requirement
        self.versions = {}
        self.first_requirement = len(self.requirements)
        with self.inside(v.outcome("job", self.drawn("job"), outcome), text):
            yield
        self.versions, self.first_requirement = outer

    @contextmanager
    def trial(self) -> Iterator[None]:
        """Evaluate code only for its values."""
        steps, sinks, requirements = len(self.steps), len(self.sinks), len(self.requirements)
        versions, draws = dict(self.versions), self.draws.copy()
        yield
        del self.steps[steps:], self.sinks[sinks:], self.requirements[requirements:]
        self.versions, self.draws = versions, draws
