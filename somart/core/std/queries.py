"""A pipeline over a slot as a value, which reads nothing until it is run (design/storage.md).

Generated code has a method call for each builtin. The compiler runs a query before anything can
change its result, and no program ever sees one.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from inspect import iscoroutinefunction
from typing import Any, NamedTuple

from ..base import limits
from ..errors import type_error
from ..model import query as q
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
from ..queries.aggregates import Aggregate, Grouping
from ..queries.conditions import UNUSABLE
from ..queries.execution import Fold, execution_of
from ..queries.files import waiting_for_files
from ..queries.joins import Join, join_values
from ..queries.loops import Loop
from ..queries.policies import PolicyFilter
from ..queries.sorting import Order, SortKey, applied
from ..queries.stages import (
    DropStage,
    FilterStage,
    FinalStage,
    MapStage,
    SortStage,
    Stage,
    TakeStage,
    WholeStage,
    through,
)
from ..queries.stored_folds import StoredFold
from ..queries.streams import Items, Pause, Stream, without_waiting
from ..queries.text_search import search_stages
from ..storage.index_folds import ranking_of
from ..txn.slots.file_store import has_files
from ..txn.slots.slot import Slot
from ..txn.transaction import drive
from ..values.argument_checks import is_descending, is_function, list_argument
from ..values.number_coercion import as_int
from ..values.value_types import Lambda, Value
from .containers import lists, row_queries
from .containers.higher_order import check_reducer
from .numbers.numeric import add_up
from .row_streams import Download, streamed_response
from .web.pagination import parsed_position

Condition = q.Condition[Value]

# The constructors for generated code, in which the operands of a condition have several types.
Comparison: Callable[[str, q.Operator, Value], Condition] = q.Comparison
Junction: Callable[[q.Connective, tuple[Condition, ...]], Condition] = q.Junction
Split: Callable[[Value, Condition, Condition], Condition] = q.Split

_FOLD = Step("fold")
_REVERSE = WholeStage(lists.reverse, Step("reverse"))


class SortBy(NamedTuple):
    """A field or lambda to sort by, with its `columns` if an index can have them.

    For a field that is chosen at run time, `choices` has the columns of each.
    """

    by: Value
    direction: Value
    columns: q.Columns = ()
    choices: Mapping[str, q.Columns] = frozendict()


def slot_query(source: Value, part: str, policies: Sequence[PolicyFilter] = ()) -> Value:
    """Return the query of a slot's "values", "keys" or "list"."""
    return LazyQuery(source if isinstance(source, Slot) else source.local, part, policies=policies)


def as_query(source: Value) -> Value:
    """Return a query unchanged, or the query of a List."""
    return source if type(source) is LazyQuery else LazyQuery(list_argument("a query", source), "")


def text_search(rows: Value, query: Value = None, *fields: Value) -> Value:
    """Evaluate `text_search` for a List, with lambdas that do not wait."""
    return without_waiting(text_search_async(rows, query, *fields))


async def text_search_async(rows: Value, query: Value = None, *fields: Value) -> Value:
    """Return the rows whose fields have all words of a query, the most relevant first."""
    listed = LazyQuery(list_argument("text_search", rows), "")
    return await listed.text_search(query, *fields).run_async()


class LazyQuery:
    """An immutable pipeline. Its methods have the meaning of the builtins of the same name."""

    __slots__ = ("_fold", "_part", "_policies", "_source", "_stages")

    def __init__(
        self,
        source: Any,
        part: str,
        stages: tuple[Stage, ...] = (),
        fold: Fold = Stream.rest,
        policies: Sequence[PolicyFilter] = (),
    ) -> None:
        self._source, self._part, self._stages, self._fold = source, part, stages, fold
        self._policies = policies

    def _then(self, *stages: Stage, fold: Fold = Stream.rest) -> LazyQuery:
        return LazyQuery(self._source, self._part, self._stages + stages, fold, self._policies)

    def _finally(self, finish: Callable[[Items], Value]) -> LazyQuery:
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
        stream = items._then(FinalStage(Step("search") if stops else _FOLD))._stream
        return Loop(stream, limits.QUERY_PROBE_KEYS if stops else limits.ROWS_PER_PAGE)

    def response(
        self,
        filename: Value = None,
        options: Value = None,
        *,
        builtin: str,
        fields: tuple[str, ...] = (),
        columns: tuple[str, ...] = (),
    ) -> Value:
        """Return a response that reads the items as it is sent."""
        stages = tuple(map(waiting_for_files, self._stages)) if has_files() else self._stages
        rows = LazyQuery(self._source, self._part, stages, policies=self._policies)
        download = Download(builtin, filename, options, fields, columns or fields)
        return streamed_response(rows._then(FinalStage(Step("stream")))._stream, download)

    async def _stream(self, pause: Pause | None = None) -> Stream:
        if not self._part:
            return await through(Stream(self._source), self._stages)
        execution = await execution_of(self._source, self._part, self._stages, self._policies)
        execution.pause = pause
        return execution.items()

    # --- selecting --------------------------------------------------------------------------------

    def filter(self, test: Value, condition: Condition = None) -> LazyQuery:
        return self._then(FilterStage(test, condition))

    def requiring(self, substrings: Condition) -> LazyQuery:
        """Let the store skip the rows that lack the substrings which the last filter tests."""
        return self._with_last_filter(lambda stage: stage._replace(substrings=substrings))

    def joining(self, *joins: Join) -> LazyQuery:
        """Let the query read only the partners of the rows that the last filter looks up."""
        return self._with_last_filter(lambda stage: stage._replace(joins=joins))

    def _with_last_filter(self, change: Callable[[FilterStage], FilterStage]) -> LazyQuery:
        stages = list(self._stages)
        at, last = [(at, x) for at, x in enumerate(stages) if type(x) is FilterStage][-1]
        stages[at] = change(last)
        return LazyQuery(self._source, self._part, tuple(stages), self._fold, self._policies)

    def text_search(self, query: Value, *fields: Value, column: str = "") -> LazyQuery:
        if not fields:
            raise type_error("text_search expects (list, query, field, …)")
        return self._then(*search_stages(query, fields, column))

    def candidates(self, condition: Condition) -> LazyQuery:
        """Skip the rows that an index rules out. The caller tests the others."""
        return self.filter(None, condition)

    def matching(self, test: Value, condition: Condition = None) -> LazyQuery:
        """Select the first row that passes, as a List."""
        return self._then(FilterStage(test, condition, stops=True), TakeStage(1))

    def find(self, test: Value, condition: Condition = None) -> LazyQuery:
        return self.matching(test, condition)._finally(lists.first)

    def any(self, test: Value, condition: Condition = None, found: bool = True) -> LazyQuery:
        async def exists(stream: Stream) -> bool:
            return bool(await stream.read(1)) is found

        return self._then(
            FilterStage(test, condition, True), FinalStage(Step("exists")), fold=exists
        )

    def all(self, test: Value, condition: Condition = None) -> LazyQuery:
        """Look for a counterexample, which `condition` describes."""
        return self.any(_composed(test, lambda result: not truthy(result)), condition, found=False)

    def count(self, test: Value, condition: Condition = None) -> LazyQuery:
        return self.filter(test, condition).len()

    def join(
        self, others: Value, field: str, name: str, column: str = "", is_left: bool = False
    ) -> LazyQuery:
        """Evaluate a join with a List, for which only the rows with its values of `field` count."""

        async def values() -> Value:
            is_list = type(others) is list
            return await join_values(self._source, column, others, field) if is_list else UNUSABLE

        builtin = row_queries.left_join if name == "left_join" else row_queries.inner_join
        partners = self.candidates(Comparison(column, IN, values) if column else None)
        if is_left:
            return partners._finally(lambda rows: builtin(rows, others, field))
        return partners._finally(lambda rows: builtin(others, rows, field))

    # --- ordering ---------------------------------------------------------------------------------

    def sort_by(self, order: Order, *keys: SortBy) -> LazyQuery:
        sort_keys, sorted_by = [], list[str]()
        is_indexable = is_typed = True
        for key in keys:
            columns = key.choices.get(key.by, ()) if key.choices else key.columns
            descending = is_descending("sort_by", (key.direction,))
            sort_keys.append(SortKey(key.by, descending, order))
            sorted_by += opposite(columns) if descending else columns
            is_indexable = is_indexable and bool(columns)
            is_typed = is_typed and order.is_typed(key.by)
        step = Step("sort", tuple(sorted_by) if is_indexable else (), not is_typed)
        return self._then(SortStage(sort_keys, step))

    def sort(self, direction: Value = None, columns: tuple[str, ...] = ()) -> LazyQuery:
        return self.sort_by(Order(), SortBy(lambda item: item, direction, columns))

    def extreme_by(self, order: Order, key: SortBy, optional: bool = False) -> LazyQuery:
        """Evaluate `min_by` or `max_by` with a typed key, which may be `()` if it is `optional`."""
        rows = self
        if optional:
            read = key.by if is_function(key.by) else Lambda("", partial(order.cell, field=key.by))
            condition = None
            if len(key.columns) == 1:
                condition = Comparison(undirected(key.columns[0]), PRESENT, None)
            rows = self.filter(_composed(read, lambda value: value is not None), condition)
        return rows.sort_by(order, key).first()

    def reverse(self) -> LazyQuery:
        stages = with_step(self._stages, _REVERSE, lambda stage: stage.step.name)
        return LazyQuery(self._source, self._part, stages, policies=self._policies)

    # --- mapping ----------------------------------------------------------------------------------

    def map(
        self, function: Value, column: str = "", order: q.Columns = (), direction: str = ""
    ) -> LazyQuery:
        """Map the items. If a `sort` follows, `order` and `direction` describe it."""
        items = self.sort_by(Order(), SortBy(function, direction, order)) if order else self
        return items._then(MapStage(partial(applied, function), Step("map", (column,))))

    def before_maps(self) -> LazyQuery:
        """Move the filters and sorts that follow maps before those, which must be pure."""
        stages = self._stages
        start, middle, end = late_selection([stage.step for stage in stages])
        maps = [stage for stage in stages[start:middle] if isinstance(stage, MapStage)]
        moved = [_of_unmapped(stage, maps) for stage in stages[middle:end]]
        stages = (*stages[:start], *moved, *maps, *stages[end:])
        return LazyQuery(self._source, self._part, stages, self._fold, self._policies)

    def presorted(self) -> LazyQuery:
        """Stand for a `sort` that the `map` before it has done."""
        return self._by_page(Step("map"), list)

    def select(self, *fields: Value) -> LazyQuery:
        return self._by_page(Step("map"), row_queries.select, *fields)

    def flatten(self) -> LazyQuery:
        return self._by_page(Step("flatten"), lists.flatten)

    def _by_page(self, step: Step, builtin: Callable[..., Items], *args: Value) -> LazyQuery:
        async def convert(page: Items) -> Items:
            return builtin(page, *args)

        return self._then(MapStage(convert, step))

    # --- limits -----------------------------------------------------------------------------------

    def take(self, count: Value) -> LazyQuery:
        most = as_int(count, "take")
        return self if most < 0 else self._then(TakeStage(most))

    def drop(self, count: Value, *position: Value) -> LazyQuery:
        """Evaluate `drop`, or with further arguments `drop_by_position`."""
        lists.drop([], count)  # validates the argument
        nearby = parsed_position(*position) if position else None
        return self._then(DropStage(max(count, 0), nearby))

    def slice(self, start: Value, end: Value = None) -> LazyQuery:
        lists.slice_([], start, end)  # validates the arguments
        if start < 0 and end is None:
            return self.reverse().take(-start)._finally(lists.reverse)
        if start < 0 or (end or 0) < 0:
            return self._then(WholeStage(lambda items: items[start:end]))
        return self.drop(start).take(-1 if end is None else max(end - start, 0))

    def first(self) -> LazyQuery:
        return self.take(1)._finally(lists.first)

    def last(self) -> LazyQuery:
        return self.reverse().first()

    def item(self, position: int) -> LazyQuery:
        """Evaluate `rows[position]`."""
        if position >= 0:
            return self.take(position + 1)._finally(lambda items: index(items, position))
        return self.reverse().take(-position)._finally(lambda items: index(items[::-1], position))

    # --- folds ------------------------------------------------------------------------------------

    def len(self) -> LazyQuery:
        async def count(stream: Stream) -> int:
            found = 0
            while page := await stream.read():
                found += len(page)
            return found

        return self._then(FinalStage(Step("count")), fold=count)

    def distinct(self, *field: Value, column: str = "", any_order: bool = False) -> LazyQuery:
        async def fold(stream: Stream) -> Items:
            found: dict[str, Value] = {}
            while page := await stream.read():
                for item in page:
                    found.setdefault(lists.distinct_key(item), item)
            return list(found.values())

        items = self._by_page(Step("map", (column,)), lists.distinct, *field) if field else self
        return items._then(FinalStage(Step("distinct", any_order=any_order)), fold=fold)

    def sum(self, any_order: bool = False) -> LazyQuery:
        async def fold(stream: Stream) -> Value:
            found, seen = 0, 0
            while page := await stream.read():
                found, seen = add_up(page, found, seen), seen + len(page)
            return found

        return self._then(FinalStage(Step("fold", any_order=any_order)), fold=fold)

    def reduce(self, start: Value, function: Lambda) -> LazyQuery:
        check_reducer(function)

        async def fold(stream: Stream) -> Value:
            found, waits = start, iscoroutinefunction(function.fn)
            while page := await stream.read():
                for item in page:
                    found = function.fn({"acc": found, "val": item})
                    found = await found if waits else found
            return found

        return self._then(FinalStage(_FOLD), fold=fold)

    def aggregate(self, field: Value, name: str, any_order: bool = False) -> LazyQuery:
        """Evaluate `sum_by` or `avg_by`, or `min_by` or `max_by` of an untyped field."""
        fold = partial(_aggregated, partial(Aggregate, name, name[:3], field))
        return self._then(FinalStage(Step("fold", any_order=any_order)), fold=fold)

    def agg(
        self,
        order: Order,
        *args: Value,
        column: str = "",
        any_order: bool = False,
        key_count: int = 1,
    ) -> LazyQuery:
        """Evaluate `agg`. The grouped `column` is given if all measures count rows."""
        make = partial(Grouping, order, args, key_count)
        step = Step("tally" if column else "fold", (column,), any_order=any_order)
        return self._then(FinalStage(step, make()), fold=partial(_aggregated, make))

    def in_store(
        self,
        stored: StoredFold,
        first: Value = None,
        by_measure: int | None = None,
        descending: bool = False,
    ) -> LazyQuery:
        """Let the store evaluate the last stage, of which only the `first` groups may be used."""
        if (ranking := ranking_of(by_measure, descending, first)) is not None:
            stored = stored._replace(ranking=ranking)
        last = self._stages[-1]
        assert isinstance(last, FinalStage)
        last = last._replace(step=last.step._replace(packed=stored.packed), stored=stored)
        return LazyQuery(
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


def _of_unmapped(stage: Stage, maps: Sequence[MapStage]) -> Stage:
    """Return a filter or a sort that takes the items before some maps."""

    def mapped(item: Value) -> Value:
        for mapping in maps:
            (item,) = drive(mapping.convert([item]), "a map")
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

    if isinstance(stage, FilterStage):
        return stage._replace(test=stage.test and after_maps(stage.test))
    if isinstance(stage, SortStage):
        return stage._replace(keys=list(map(sort_key, stage.keys)))
    return stage
