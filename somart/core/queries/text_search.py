"""The stages with which a query evaluates `text_search` (design/storage.md)."""

from collections.abc import Callable, Sequence
from functools import partial
from inspect import isawaitable, iscoroutinefunction
from itertools import repeat

from ..model import query as q
from ..model.row_fields import cell
from ..values.argument_checks import field_argument, is_function
from ..values.search_words import TextSearch
from ..values.value_types import Lambda, Value
from .search_keys import SearchKeys
from .sorting import Order, SortKey
from .stages import FilterStage, SortStage, Stage


def search_stages(query: Value, fields: Sequence[Value], column: str) -> tuple[Stage, ...]:
    """Return a filter and a sort, or no stage for a blank query.

    `column` has the words of the fields, if an index can have them.
    """
    search = TextSearch(query)
    if search.is_blank:
        return ()
    condition, keys = None, None
    if column and search.prefixes:  # the index has no symbols
        comparisons = map(q.Comparison, repeat(column), q.SEARCH_OPERATORS, _operands(search))
        condition = q.Junction("&&", (*comparisons, None))
        keys = SearchKeys(search.is_exact)
    score = _of_fields(fields, search.score)
    return (
        FilterStage(_of_fields(fields, search.matches), condition, search=keys),
        SortStage([SortKey(score, True, Order(), is_costly=not iscoroutinefunction(score.fn))]),
    )


def search_operand(query: Value, position: int) -> Value:
    """Return an operand of a search for a read plan, or `()` if its query has no words."""
    if not query or not (search := TextSearch(query)).prefixes:
        return None
    return _operands(search)[position]


def _operands(search: TextSearch) -> tuple[Value, ...]:
    """Return the operand for each of `SEARCH_OPERATORS`."""
    return max(search.prefixes, key=len), search.items, search.prefixes


def _of_fields(fields: Sequence[Value], evaluate: Callable[[list[Value]], Value]) -> Lambda:
    """Return a lambda that passes the values of a row's fields to a function."""
    readers = list(map(_reader, fields))

    async def waiting(row: Value) -> Value:
        values = []
        for read in readers:
            value = read(row)
            values.append(await value if isawaitable(value) else value)
        return evaluate(values)

    waiting_fields = [
        x for x, read in zip(fields, readers, strict=True) if iscoroutinefunction(read)
    ]
    if waiting_fields:
        return Lambda("", waiting, all(getattr(x, "batched", False) for x in waiting_fields))
    return Lambda("", lambda row: evaluate([read(row) for read in readers]))


def _reader(field: Value) -> Callable[[Value], Value]:
    if is_function(field):
        read: Callable[[Value], Value] = field.fn if type(field) is Lambda else field
        return read
    return partial(cell, field=field_argument("text_search", field))
