"""A pipeline over a slot as a value, which reads nothing until it is run (design/storage.md).

Generated code has a method call for each builtin. The compiler runs a query before anything can
change its result, and no program ever sees one.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from inspect import iscoroutinefunction
from typing import Any

from ..base import limits
from ..errors import type_error
from ..model.query import (
    IN,
    PRESENT,
    Step,
    late_selection,
    opposite,
    undirected,
    with_step,
)
from ..ops import index, truthy
from ..queries.aggregates import Aggregate, Grouping, StoredFold
from ..queries.conditions import UNUSABLE, Condition
from ..queries.execution import Fold, Stage, execution_of, through
from ..queries.files import waiting_for_files
from ..queries.joins import join_values
from ..queries.loops import Loop
from ..queries.policies import PolicyFilter
from ..queries.sorting import Order, SortKey, applied
from ..queries.streams import Items, Pause, Stream, without_waiting
from ..queries.text_search import search_stages
from ..txn.slots.file_store import has_files
from ..txn.slots.slot import Slot
from ..txn.transaction import drive
from ..values.argument_checks import is_descending, is_function, list_argument
from ..values.number_coercion import as_int
from ..values.value_types import Lambda, Value
from .containers import lists, row_queries
from .numbers.numeric import add_up
from .row_streams import streamed_response

_FILTER, _TAKE, _FOLD = Step("filter"), Step("take"), Step("fold")
_REVERSE = Stage(Step("reverse"), lists.reverse)


def query(source: Value, part: str = "", *policies: PolicyFilter) -> Value:
    """Return the query of a slot's "values", "keys" or "list", or continue a query or a List."""
    if part:
        return Query(source if isinstance(source, Slot) else source.local, part, policies=policies)
    return source if type(source) is Query else Query(list_argument("a query", source), "")


def text_search(rows: Value, query: Value = None, *fields: Value) -> Value:
    """Evaluate `text_search` for a List, with lambdas that do not wait."""
    return without_waiting(text_search_async(rows, query, *fields))


async def text_search_async(rows: Value, query: Value = None, *fields: Value) -> Value:
    """Return the rows whose fields have all words of a query, the most relevant first."""
    listed = Query(list_argument("text_search", rows), "")
    return await listed.text_search(query, *fields).run_async()


class Query:
    """An immutable pipeline. Its methods have the meaning of the builtins of the same name."""

    __slots__ = ("_fold", "_part", "_policies", "_source", "_stages")

    def __init__(
        self,
        source: Any,
        part: str,
        stages: tuple[Stage, ...] = (),
        fold: Fold = Stream.rest,
        policies: tuple[PolicyFilter, ...] = (),
    ) -> None:
        self._source, self._part, self._stages, self._fold = source, part, stages, fold
        self._policies = policies

    def _then(self, *stages: Stage, fold: Fold = Stream.rest) -> Query:
        return Query(self._source, self._part, self._stages + stages, fold, self._policies)

    def _finally(self, finish: Callable[[Items], Value]) -> Query:
        async def fold(stream: Stream) -> Value:
            return finish(await stream.rest())

        return self._then(fold=fold)

    # --- running ----------------------------------------------------------------------------------

    async def run_async(self) -> Value:
        """Return the result."""
        if not self._part:
            return await self._fold(await self._stream())
        execution = await execution_of(self._source, self._part, self._stages, self._policies)
        return await execution.result(self._fold)

    def run(self) -> Value:
        """Return the result of a query that does not wait."""
        return without_waiting(self.run_async())

    def loop(self, test: Value = None, condition: Condition = None, stops: bool = False) -> Loop:
        """Return the items for a `for` that writes nothing. If it `stops`, it may leave early."""
        items = self if test is None else self.filter(test, condition)
        stream = items._then(Stage(Step("search") if stops else _FOLD))._stream
        return Loop(stream, limits.QUERY_PROBE_KEYS if stops else limits.ROWS_PER_PAGE)

    def response(
        self, filename: Value = None, *, builtin: str, fields: tuple[str, ...] = ()
    ) -> Value:
        """Return a response that reads the items as it is sent."""
        stages = tuple(map(waiting_for_files, self._stages)) if has_files() else self._stages
        rows = Query(self._source, self._part, stages, policies=self._policies)
        return streamed_response(
            builtin, rows._then(Stage(Step("search")))._stream, filename, fields
        )

    async def _stream(self, pause: Pause | None = None) -> Stream:
        if not self._part:
            return await through(Stream(self._source), self._stages)
        execution = await execution_of(self._source, self._part, self._stages, self._policies)
        execution.pause = pause
        return execution.items()

    # --- selecting --------------------------------------------------------------------------------

    def filter(self, test: Value, condition: Condition = None) -> Query:
        return self._then(Stage(_FILTER, test, condition))

    def requiring(self, substrings: Condition) -> Query:
        """Let the store skip the rows that lack the substrings which the last filter tests."""
        stages = list(self._stages)
        at = max(at for at, stage in enumerate(stages) if stage.step == _FILTER)
        stages[at] = stages[at]._replace(substrings=substrings)
        return Query(self._source, self._part, tuple(stages), self._fold, self._policies)

    def text_search(self, query: Value, *fields: Value, column: str = "") -> Query:
        if not fields:
            raise type_error("text_search expects (list, query, field, …)")
        return self._then(*search_stages(query, fields, column))

    def candidates(self, condition: Condition) -> Query:
        """Skip the rows that an index rules out. The caller tests the others."""
        return self.filter(None, condition)

    def filter_by(self, *args: Value, condition: Condition = None) -> Query:
        return self.filter(Lambda("", lambda row: row_queries.filter_by([row], *args)), condition)

    def count_by(self, *args: Value, condition: Condition = None) -> Query:
        return self.filter_by(*args, condition=condition).len()

    def matching(self, test: Value, condition: Condition = None) -> Query:
        """Select the first row that passes, as a List."""
        return self._then(Stage(_FILTER, test, condition, stops=True), Stage(_TAKE, 1))

    def find(self, test: Value, condition: Condition = None) -> Query:
        return self.matching(test, condition)._finally(lists.first)

    def any(self, test: Value, condition: Condition = None, found: bool = True) -> Query:
        async def exists(stream: Stream) -> bool:
            return bool(await stream.read(1)) is found

        return self._then(Stage(_FILTER, test, condition, True), Stage(Step("exists")), fold=exists)

    def all(self, test: Value, condition: Condition = None) -> Query:
        """Look for a counterexample, which `condition` describes."""
        return self.any(_composed(test, lambda result: not truthy(result)), condition, found=False)

    def count(self, test: Value, condition: Condition = None) -> Query:
        return self.filter(test, condition).len()

    def join(
        self, others: Value, field: str, name: str, column: str = "", is_left: bool = False
    ) -> Query:
        """Evaluate a join with a List, for which only the rows with its values of `field` count."""

        async def values() -> Value:
            is_list = type(others) is list
            return await join_values(self._source, column, others, field) if is_list else UNUSABLE

        builtin = row_queries.left_join if name == "left_join" else row_queries.inner_join
        partners = self.candidates((column, IN, values) if column else None)
        if is_left:
            return partners._finally(lambda rows: builtin(rows, others, field))
        return partners._finally(lambda rows: builtin(others, rows, field))

    # --- ordering ---------------------------------------------------------------------------------

    def sort_by(self, order: Order, *keys: tuple[Value, ...]) -> Query:
        """Sort by keys: each a field or lambda, its direction, and its columns if it has any.

        For a field that is chosen at run time, a Map has the columns of each choice.
        """
        sort_keys, sorted_by = [], list[str]()
        is_indexable = is_typed = True
        for by, direction, *given in keys:
            columns = given[0].get(by, ()) if given and type(given[0]) is dict else given
            descending = is_descending("sort_by", (direction,))
            sort_keys.append(SortKey(by, descending, order))
            sorted_by += opposite(columns) if descending else columns
            is_indexable, is_typed = is_indexable and bool(columns), is_typed and order.is_typed(by)
        step = Step("sort", tuple(sorted_by) if is_indexable else (), not is_typed)
        return self._then(Stage(step, sort_keys))

    def sort(self, direction: Value = None, columns: tuple[str, ...] = ()) -> Query:
        return self.sort_by(Order(), (lambda item: item, direction, *columns))

    def extreme_by(self, order: Order, key: tuple[Value, ...], optional: bool = False) -> Query:
        """Evaluate `min_by` or `max_by` with a typed key, which may be `()` if it is `optional`."""
        rows = self
        if optional:
            read = key[0] if is_function(key[0]) else Lambda("", partial(order.cell, field=key[0]))
            condition = (undirected(key[2]), PRESENT, None) if len(key) == 3 else None
            rows = self.filter(_composed(read, lambda value: value is not None), condition)
        return rows.sort_by(order, key).first()

    def reverse(self) -> Query:
        stages = with_step(self._stages, _REVERSE, lambda stage: stage.step.name)
        return Query(self._source, self._part, stages, policies=self._policies)

    # --- mapping ----------------------------------------------------------------------------------

    def map(self, function: Value, column: str = "", order: tuple[str, ...] = ()) -> Query:
        """Map the items. If a `sort` follows, `order` is its direction and its column."""
        items = self.sort_by(Order(), (function, *order)) if order else self
        return items._then(Stage(Step("map", (column,)), partial(applied, function)))

    def pluck(self, field: Value, column: str = "", order: tuple[str, ...] = ()) -> Query:
        items = self.sort_by(Order({field: ""}), (field, *order)) if order else self
        return items._by_page(Step("map", (column,)), row_queries.pluck, field)

    def before_maps(self) -> Query:
        """Move the filters and sorts that follow maps before those, which must be pure."""
        stages = self._stages
        start, middle, end = late_selection([stage.step for stage in stages])
        maps = stages[start:middle]
        moved = [_of_unmapped(stage, maps) for stage in stages[middle:end]]
        stages = (*stages[:start], *moved, *maps, *stages[end:])
        return Query(self._source, self._part, stages, self._fold, self._policies)

    def presorted(self) -> Query:
        """Stand for a `sort` that the `map` or `pluck` before it has done."""
        return self._by_page(Step("map"), list)

    def select(self, *fields: Value) -> Query:
        return self._by_page(Step("map"), row_queries.select, *fields)

    def flatten(self) -> Query:
        return self._by_page(Step("flatten"), lists.flatten)

    def _by_page(self, step: Step, builtin: Callable[..., Items], *args: Value) -> Query:
        async def convert(page: Items) -> Items:
            return builtin(page, *args)

        return self._then(Stage(step, convert))

    # --- limits -----------------------------------------------------------------------------------

    def take(self, count: Value, name: str = "take") -> Query:
        most = as_int(count, name)
        return self if most < 0 else self._then(Stage(_TAKE, most))

    def top(self, count: Value) -> Query:
        return self.take(count, "top")

    def bottom(self, count: Value) -> Query:
        return self.reverse().take(count, "bottom")._finally(lists.reverse)

    def drop(self, count: Value) -> Query:
        lists.drop([], count)  # validates the argument
        return self._then(Stage(Step("drop"), max(count, 0)))

    def slice(self, start: Value, end: Value = None) -> Query:
        lists.slice_([], start, end)  # validates the arguments
        if start < 0 and end is None:
            return self.bottom(-start)
        if start < 0 or (end or 0) < 0:
            return self._then(Stage(Step("whole"), lambda items: items[start:end]))
        return self.drop(start).take(-1 if end is None else max(end - start, 0))

    def first(self) -> Query:
        return self.take(1)._finally(lists.first)

    def last(self) -> Query:
        return self.reverse().first()

    def nth(self, position: Value) -> Query:
        lists.nth([], position)  # validates the argument
        return self.drop(position).take(int(position >= 0))._finally(lists.first)

    def item(self, position: int) -> Query:
        """Evaluate `rows[position]`."""
        if position >= 0:
            return self.take(position + 1)._finally(lambda items: index(items, position))
        return self.reverse().take(-position)._finally(lambda items: index(items[::-1], position))

    # --- folds ------------------------------------------------------------------------------------

    def len(self) -> Query:
        async def count(stream: Stream) -> int:
            found = 0
            while page := await stream.read():
                found += len(page)
            return found

        return self._then(Stage(Step("count")), fold=count)

    def distinct(self, *field: Value, column: str = "", any_order: bool = False) -> Query:
        async def fold(stream: Stream) -> Items:
            found: dict[str, Value] = {}
            while page := await stream.read():
                for item in page:
                    found.setdefault(lists.distinct_key(item), item)
            return list(found.values())

        items = self._by_page(Step("map", (column,)), lists.distinct, *field) if field else self
        return items._then(Stage(Step("distinct", any_order=any_order)), fold=fold)

    def sum(self, any_order: bool = False) -> Query:
        async def fold(stream: Stream) -> Value:
            found, seen = 0, 0
            while page := await stream.read():
                found, seen = add_up(page, found, seen), seen + len(page)
            return found

        return self._then(Stage(Step("fold", any_order=any_order)), fold=fold)

    def reduce(self, start: Value, function: Lambda) -> Query:
        async def fold(stream: Stream) -> Value:
            found, waits = start, iscoroutinefunction(function.fn)
            while page := await stream.read():
                for item in page:
                    found = function.fn({"acc": found, "val": item})
                    found = await found if waits else found
            return found

        return self._then(Stage(_FOLD), fold=fold)

    def aggregate(self, field: Value, name: str, any_order: bool = False) -> Query:
        """Evaluate `sum_by` or `avg_by`, or `min_by` or `max_by` of an untyped field."""
        fold = partial(_aggregated, partial(Aggregate, name, name[:3], field))
        return self._then(Stage(Step("fold", any_order=any_order)), fold=fold)

    def agg(
        self,
        order: Order,
        *args: Value,
        column: str = "",
        any_order: bool = False,
        key_count: int = 1,
    ) -> Query:
        """Evaluate `agg`. The grouped `column` is given if all measures count rows."""
        make = partial(Grouping, order, args, key_count)
        step = Step("tally" if column else "fold", (column,), any_order=any_order)
        return self._then(Stage(step, make()), fold=partial(_aggregated, make))

    def in_store(self, *description: Any) -> Query:
        """Let the store evaluate the last stage, as a `StoredFold` describes it."""
        stored, last = StoredFold(*description), self._stages[-1]
        last = last._replace(step=last.step._replace(packed=stored.packed), stored=stored)
        return Query(
            self._source, self._part, (*self._stages[:-1], last), self._fold, self._policies
        )


async def _aggregated(make: Callable[[], Aggregate | Grouping], stream: Stream) -> Value:
    aggregate, seen = make(), 0
    while page := await stream.read():
        await aggregate.feed(page, seen)
        seen += len(page)
    return aggregate.result()


def _composed(function: Lambda, then: Callable[[Value], Value]) -> Lambda:
    async def waiting(item: Value) -> Value:
        return then(await function.fn(item))

    if iscoroutinefunction(function.fn):
        return Lambda(function.param, waiting, function.batched)
    return Lambda(function.param, lambda item: then(function.fn(item)))


def _of_unmapped(stage: Stage, maps: tuple[Stage, ...]) -> Stage:
    """Return a filter or a sort that takes the items before some maps."""

    def mapped(item: Value) -> Value:
        for one in maps:
            (item,) = drive(one.argument([item]), "a map")
        return item

    def after_maps(function: Lambda) -> Lambda:
        async def waiting(item: Value) -> Value:
            return await function.fn(mapped(item))

        if iscoroutinefunction(function.fn):
            return Lambda(function.param, waiting, function.batched)
        return Lambda(function.param, lambda item: function.fn(mapped(item)))

    def sort_key(key: SortKey) -> SortKey:
        read = key.by if is_function(key.by) else Lambda("", partial(key.order.cell, field=key.by))
        return key._replace(by=after_maps(read))

    if stage.step.name == "filter":
        return stage._replace(argument=stage.argument and after_maps(stage.argument))
    return stage._replace(argument=list(map(sort_key, stage.argument)))
