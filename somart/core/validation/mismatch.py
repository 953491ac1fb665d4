"""The error for a value that does not have its declared type, with the path of each problem."""

from collections.abc import Mapping
from itertools import takewhile
from typing import NamedTuple

from ..base.secret_text import without_settings
from ..values import Value
from ..values.file_references import described
from ..values.json_codec import to_json

FieldPath = tuple[str | int, ...]

NOTHING = "nothing"
MAX_PROBLEMS = 100
"""Validation of a value stops at this many, which bounds the size of its error."""
LONGEST_NAME = 100
_SHOWN_CHARS = 40


class Reason(NamedTuple):
    """Why a value is invalid, in a form from which a client can word its own message."""

    code: str
    params: Mapping[str, Value]

    def as_value(self) -> dict[str, Value]:
        return {"code": self.code, "params": dict(self.params)}


INVALID = Reason("invalid", {})
REQUIRED = Reason("required", {})
UNKNOWN_FIELD = Reason("unknown_field", {})


class Problem(NamedTuple):
    """One part of a value that is not what its type demands."""

    wanted: str
    got: str
    location: FieldPath = ()
    reason: Reason = INVALID

    @property
    def prefix(self) -> str:
        """The location as a message begins with it, such as `lines[0].item: `."""
        path = "".join(f"[{at}]" if type(at) is int else f".{at}" for at in self.location)
        return f"{path.removeprefix('.')}: " if path else ""

    def __str__(self) -> str:
        return f"{self.prefix}expected {self.wanted}, got {self.got}"


class InvalidInput(Exception):
    """A value, or the arguments of a call, failed validation."""


class TypeMismatch(InvalidInput, ValueError):
    """A value does not match its declared type."""

    def __init__(self, *problems: Problem) -> None:
        self.problems = problems[:MAX_PROBLEMS]

    def __str__(self) -> str:
        return "; ".join(map(str, self.problems))

    def inside(self, key: str | int) -> list[Problem]:
        """Return the problems with `key` prepended to their paths."""
        key = key[:LONGEST_NAME] if isinstance(key, str) else key
        return [problem._replace(location=(key, *problem.location)) for problem in self.problems]


def mismatch(wanted: str, value: Value, reason: Reason = INVALID) -> TypeMismatch:
    """Return the error for a value that is not what `wanted` describes."""
    return TypeMismatch(Problem(wanted, preview_value(value), (), reason))


def preview_value(value: Value) -> str:
    """Return a value as truncated JSON, for an error message."""
    found = to_json(described(_beginning(value, [_SHOWN_CHARS])))
    return found if len(found) <= _SHOWN_CHARS else f"{found[: _SHOWN_CHARS - 1]}…"


def _beginning(value: Value, budget: list[int]) -> Value:
    """Return enough of a value to fill a preview; `budget` counts the items that are left."""
    budget[0] -= 1
    if type(value) is list:
        return [_beginning(item, budget) for item in takewhile(lambda _: budget[0] > 0, value)]
    if type(value) is dict:
        items = takewhile(lambda _: budget[0] > 0, value.items())
        return {key[:_SHOWN_CHARS]: _beginning(item, budget) for key, item in items}
    value = without_settings(value) if type(value) is str else value
    return value[:_SHOWN_CHARS] if type(value) in (str, bytes) else value
