"""One step of a trace, and its textual form."""

import json
import re
from collections.abc import Callable, Hashable, Sequence
from dataclasses import field, replace
from hashlib import sha256
from typing import Any, Literal, NamedTuple

from somart.core.base.lazy_dataclass import Frozen
from somart.core.values.byte_strings import base64_of
lazy from somart.core.context.call_context import Identity

RESTART = "the program is restarted"
TEST_DATA = "start with the data of"
RESUMED = "the `each` runs to its end"
DELIVERY = "receives the writes of"
NO_RESPONSE = "no response"
"""The error of a job whose handler has run, but whose outcome is lost."""
_CALL = re.compile(
    r"(?P<name>[^( ]+)\((?P<args>.*)\)(?: as (?P<user>[^ ,]+))?[^()]*?"
    r"(?:, up to transaction (?P<stopped>\d))?",
    re.DOTALL,
)


# The kinds of draw, as a report names them.
HTTP = "HTTP responses"
RANDOM = "random numbers"
PYTHON = "Python results"
JOB = "job failures"
CLOCK = "the clock"
SETTINGS = "settings"
FAILURE = 1
"""The index of the outcome in which a request, Python call or job fails."""
Script = tuple[int, ...]
"""The index of the outcome of each draw of a step."""

_UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-8[0-9a-f]{3}-(\d{12})")
_NAME = re.compile(r"\bnew-(\d+)\b")


class Draw(NamedTuple):
    """The outcome `value` of an operation on `subject`. It is at `index` among `outcomes` many."""

    kind: str
    subject: str
    value: Any
    index: int  # type: ignore[assignment]
    outcomes: int

    @property
    def is_invented(self) -> bool:
        """Whether this is a result that the real Python function may never return."""
        return self.kind == PYTHON and self.index != FAILURE

    @property
    def is_sample(self) -> bool:
        """Whether a search that tried its usual outcomes may still have missed some states."""
        return self.kind == PYTHON or (self.kind == SETTINGS and self.outcomes > 1)

    @property
    def remark(self) -> str:
        """What must happen for this outcome, or "" if nothing remarkable."""
        value = json.dumps(self.value, default=scalar_text)
        if self.kind == RANDOM:
            return f"and `random` returns {value}"
        if self.kind == SETTINGS:
            return f"and {self.subject} is {value}" if self.outcomes > 1 else ""
        if self.index == FAILURE:
            subject = f"the request to {self.subject}" if self.kind == HTTP else self.subject
            return f"and {subject} fails"
        verb = "responds with" if self.kind == HTTP else "returns"
        return "" if self.kind == JOB else f"and {self.subject} {verb} {value}"


class TraceEvent(Frozen):
    """A handler call, with Python values as arguments, or an internal event of the program.

    For an internal event `handler` is empty and `description` describes it. `wait` is the time that
    passes, in milliseconds. `node` is the replica, if there are several, and `user` the
    authenticated caller, with `roles` and `claims`. `draws` are the outcomes of its requests.
    `forgets` marks a restart that loses data. `stopped` is the number of
    transactions after which a handler with an `each` is interrupted, or 0 if it completes.
    It `has_failed_partly` if an `each` has committed some of its writes before it failed.
    `activity` names the job or state timeout that runs, without its arguments or its entity.
    """

    description: str = ""
    cell: str = ""
    handler: str = ""
    args: tuple[object, ...] = ()
    wait: int = 0
    node: str = ""
    user: str = ""
    draws: tuple[Draw, ...] = ()
    stopped: int = 0
    forgets: bool = False
    roles: tuple[str, ...] = field(default=(), compare=False, repr=False)
    claims: object = field(default=None, compare=False, repr=False)
    to_wire: Callable[[object], object] | None = field(default=None, compare=False, repr=False)
    kind: Literal["ordinary", "restart", "resumption", "delivery", "test data"] = field(
        default="ordinary", compare=False, repr=False
    )
    activity: str = field(default="", compare=False, repr=False)
    has_failed_partly: bool = field(default=False, compare=False, repr=False)

    def by(self, caller: Identity) -> TraceEvent:
        """Return this call as a caller makes it."""
        claims = caller.claims if caller.user else None
        return replace(self, user=caller.user or "", roles=tuple(caller.roles), claims=claims)

    @property
    def sent(self) -> tuple[object, ...]:
        """The arguments as a client sends them, with the wire names of variants."""
        return self.args if self.to_wire is None else tuple(map(self.to_wire, self.args))

    @property
    def is_fault(self) -> bool:
        """Whether the step is an injected fault: a loss of memory or an interrupted handler."""
        return bool(self.stopped) or self.forgets

    @property
    def is_restart(self) -> bool:
        """Whether the node stops and starts again in this step."""
        return self.kind == "restart"

    @property
    def is_delivery(self) -> bool:
        """Whether a node receives another's writes in this step."""
        return self.kind == "delivery"

    @property
    def is_test_data(self) -> bool:
        """Whether the step loads data that a test has stored. It can only be the first."""
        return self.kind == "test data"

    @property
    def remarks(self) -> tuple[str, ...]:
        """Phrases that say what the environment must do in this step, such as its responses."""
        return tuple(filter(None, (draw.remark for draw in self.draws)))

    @property
    def call_key(self) -> Hashable:
        """A value that is equal for the calls that do the same in any state."""
        return self.cell, self.handler, repr(self.args), self.user, self.stopped, self.script

    @property
    def script(self) -> Script:
        """The script that repeats the outcomes of this step."""
        return tuple(draw.index for draw in self.draws)

    @property
    def short(self) -> str:
        """The short form of the step, such as `charge("a", 1)`."""
        if not self.handler:
            return self.description
        arguments = (json.dumps(arg, default=scalar_text) for arg in self.sent)
        return f"{self.handler}({', '.join(arguments)})"

    @property
    def title(self) -> str:
        """A string that identifies the step among all steps enabled in the same state.

        It omits the outcomes of draws.
        """
        cell = f"{self.cell}." if self.cell else ""
        user = f" as {self.user}" if self.user else ""
        node = f" on {self.node}" if self.node and not self.is_delivery else ""
        stopped = f", up to transaction {self.stopped}" if self.stopped else ""
        return f"{cell}{self.short}{user}{node}{stopped}"


def starts_from_test(steps: Sequence[TraceEvent]) -> bool:
    """Return whether a trace starts from a test's data, which clients may be unable to store."""
    return bool(steps) and steps[0].is_test_data


def parse_call(title: str) -> TraceEvent | None:
    """Parse a step's title as a handler call. Return None if it is not one."""
    match = _CALL.fullmatch(title)
    if match is None:
        return None
    cell, _, handler = match["name"].rpartition(".")
    try:
        args = json.loads(f"[{match['args']}]")
    except ValueError:
        return None
    return TraceEvent(
        "", cell, handler, tuple(args), user=match["user"] or "", stopped=int(match["stopped"] or 0)
    )


def nth_uuid(number: int) -> str:
    """Return a UUID whose parts all differ from those of the others."""
    text = sha256(str(number).encode()).hexdigest()
    return f"{text[:8]}-{text[8:12]}-4{text[12:15]}-8{text[15:18]}-{number:012}"


def uuid_numbers(text: str) -> list[int]:
    """Return the argument of `nth_uuid` for each of its results in `text`."""
    matches = _UUID.finditer(text)
    return [int(match[1]) for match in matches if match[0] == nth_uuid(int(match[1]))]


def with_names(text: str) -> str:
    """Return `text` with each result of `nth_uuid` replaced by a short name such as `new-1`."""
    return _UUID.sub(lambda match: f"new-{int(match[1])}", text)


def with_uuids(text: str) -> str:
    """Undo `with_names`."""
    return _NAME.sub(lambda match: nth_uuid(int(match[1])), text)


def scalar_text(value: object) -> str:
    """Return the string that a client sends for a value that is not a JSON scalar."""
    return base64_of(value) if isinstance(value, bytes) else str(value)
