"""The stages of a running query, and their evaluation in memory.

Each stage has the `step` that the planner sees, and the lambdas or values that carry it out.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from ..model.query import Condition, Step
from ..values.value_types import Lambda, Value
from .aggregates import Grouping
from .joins import Join
from .row_positions import RowPosition
from .search_keys import SearchKeys
from .sorting import Sorter, SortKey
from .stored_folds import StoredFold
from .streams import Filtered, Items, Mapped, Stream, Window


class FilterStage(NamedTuple):
    """Selects items. Without a `test` it only proposes rows, and for `find` it `stops` at a match.

    `substrings` is a second condition, which has only the substrings that the test requires.
    `search` is set for a `text_search`.
    """

    test: Lambda | None
    condition: Condition[Value] = None
    stops: bool = False
    substrings: Condition[Value] = None
    joins: Sequence[Join] = ()
    search: SearchKeys | None = None
    step: Step = Step("filter")


class SortStage(NamedTuple):
    """Sorts the items, and leaves ties in their order."""

    keys: list[SortKey]
    step: Step = Step("sort")


class MapStage(NamedTuple):
    """Maps or flattens each page."""

    convert: Callable[[Items], Awaitable[Items]]
    step: Step


class WholeStage(NamedTuple):
    """Reverses or slices the List of all items."""

    convert: Callable[[Items], Items]
    step: Step = Step("whole")


class DropStage(NamedTuple):
    """Skips the first items. The `position` of a row nearby may save reading them."""

    size: int
    position: RowPosition | None = None
    step: Step = Step("drop")


class TakeStage(NamedTuple):
    """Ends after the first items."""

    size: int
    step: Step = Step("take")


class FinalStage(NamedTuple):
    """Describes what consumes the items, so that index entries may replace them."""

    step: Step
    grouping: Grouping | None = None
    stored: StoredFold | None = None


Stage = FilterStage | SortStage | MapStage | WholeStage | DropStage | TakeStage | FinalStage


async def through(stream: Stream, stages: Sequence[Stage]) -> Stream:
    """Return a stream with `stages` applied in memory."""
    for at, stage in enumerate(stages):
        match stage:
            case TakeStage():
                stream = Window(stream, most=stage.size)
            case DropStage():
                stream = Window(stream, skip=stage.size)
            case MapStage():
                stream = Mapped(stream, stage.convert)
            case FilterStage() if stage.test is not None:
                stream = Filtered(stream, stage.test)
            case WholeStage():
                stream = Stream(stage.convert(await stream.rest()))
            case SortStage():
                sorter = Sorter(stage.keys, needed_items(stages[at + 1 :]))
                while page := await stream.read():
                    await sorter.add(page)
                stream = Stream(await sorter.rows())
    return stream


def needed_items(stages: Sequence[Stage]) -> int | None:
    """Return how many of their first items the stages need, or None if that is unknown."""
    skipped = 0
    for stage in stages:
        if isinstance(stage, TakeStage):
            return skipped + stage.size
        if isinstance(stage, DropStage):
            skipped += stage.size
        elif stage.step.name != "map":
            break
    return None
