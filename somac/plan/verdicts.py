"""What a handler reads: a bound, or the reasons why it has none."""

from dataclasses import dataclass, replace
from enum import IntEnum
from typing import NamedTuple

from ..frontend.source import Span
from .amounts import ZERO, Bound

_STATEMENT = " (on PostgreSQL, it first tries one statement, and starts over if that misses)"


class Growth(IntEnum):
    """How the reads grow with the data, from best to worst."""

    BOUNDED = 0
    KEY = 1  # with the rows of one key or range
    PAGE = 2  # until a page is full or a loop ends
    SLOT = 3


class Cause(NamedTuple):
    """A read that has no bound. If its growth is BOUNDED, `text` is what the bound assumes.

    It `warns` if it scans a persistent slot, and no handler on the way to it has `[scan]`.
    It `is_hidden` if the work grows although the handler's queries return few rows.
    `advice` is the change that would remove it, if the query suggests one.
    An assumption that `is_accepted` does not keep a handler from being `[bounded]`.
    """

    growth: Growth
    text: str
    span: Span
    warns: bool = False
    is_hidden: bool = False
    advice: str = ""
    is_accepted: bool = False

    def __str__(self) -> str:
        return f"{self.text} ({self.span.source.path.rsplit('/', 1)[-1]}:{self.span.line})"


@dataclass(frozen=True)
class Cost:
    """Bounds on the rows read and on the waits for a database, unless `causes` rule them out.

    The call ends unless one of the `repetitions` does not. If it `has_statement`, the bounds
    are those of the run that follows a miss on PostgreSQL, or that does without the statement.
    """

    rows: Bound = ZERO
    round_trips: Bound = ZERO
    causes: tuple[Cause, ...] = ()
    repetitions: tuple[Cause, ...] = ()
    has_statement: bool = False

    def __add__(self, other: Cost) -> Cost:
        if not (self and other):
            return self or other
        causes = tuple(dict.fromkeys(self.causes + other.causes))
        return Cost(self.rows + other.rows, self.round_trips + other.round_trips, causes)

    def __or__(self, other: Cost) -> Cost:
        """Return the cost of one of two branches."""
        rows, round_trips = self.rows | other.rows, self.round_trips | other.round_trips
        return replace(self + other, rows=rows, round_trips=round_trips)

    def __bool__(self) -> bool:
        return bool(self.rows or self.round_trips or self.causes)

    @property
    def cause(self) -> Cause | None:
        """The first of the worst causes."""
        return max(self.causes, key=lambda one: one.growth, default=None)

    @property
    def growth(self) -> Growth:
        return self.cause.growth if self.cause else Growth.BOUNDED

    def __str__(self) -> str:
        if self.growth:
            return str(self.cause)
        text = (
            f"bounded: at most {_counted(self.rows, 'row')}" if self else "bounded: reads no rows"
        )
        text += f" in {_counted(self.round_trips, 'round trip')}" if self.round_trips else ""
        text += "".join(f", {cause}" for cause in self.causes + self.repetitions[:1])
        return text + _STATEMENT if self.has_statement else text


def _counted(bound: Bound, noun: str) -> str:
    return f"{bound} {noun}" if bound.constant == 1 else f"{bound} {noun}s"


class Verdict(NamedTuple):
    """The cost of a handler or timer."""

    cell: str
    name: str
    span: Span
    cost: Cost

    def __str__(self) -> str:
        verb = "" if self.cost.growth else "is "
        return f"{self.cell}.{self.name} {verb}{self.cost}"

    def as_json(self) -> dict[str, object]:
        cost, cause = self.cost, self.cost.cause
        bounds = {} if cost.growth else {"rows": cost.rows, "round_trips": cost.round_trips}
        return {
            "cell": self.cell,
            "handler": self.name,
            "growth": cost.growth.name.lower(),
            **{name: str(x) if x.constant is None else x.constant for name, x in bounds.items()},
            "line": (cause or self).span.line,
            "message": str(cost),
        }
