"""What the compiler and the runtime agree on about a filter through a join (design/storage.md).

The *partners* of a query are the keys of the other slot whose rows may pass its filter.
"""

import json
from collections.abc import Callable, Collection
from functools import cache
from typing import Any

from . import query as q
from .index_spec import FIELD, OPTIONAL_FIELD, parse_index
from .query_plan import Plan, Route

EXISTS = q.Criterion(q.KEY, q.PRESENT)
"""The column and operator of the test that the other slot has the row."""
PARTNER_STEPS = q.Step("filter"), q.Step("exists")
"""The steps of the query for the partners, which may come in any order."""

JOIN_ROWS_PER_KEY = 8
"""Reading the range of one key costs about as much as reading this many rows in a row."""


def partner_clauses(
    clauses: q.Clauses, needs_row: Callable[[q.Comparison[Any]], bool]
) -> q.Clauses | None:
    """Return the clauses that select the partners, or None if a row without one may pass."""
    known = [[x for x in clause if x != q.OPAQUE] for clause in clauses]
    if not known or not all(any(map(needs_row, clause)) for clause in known):
        return None
    return [tuple(x for x in clause if x.criterion != EXISTS) for clause in known]


def rejects_missing(comparison: q.Comparison[Any]) -> bool:
    """Return whether a comparison is false for a missing row, whose fields are `()`.

    The compiler passes `...` for an operand that it does not know.
    """
    column, op, operand = comparison
    if comparison.criterion == EXISTS:
        return True
    if not (values := _values_if_missing(column)):
        return False
    missing, operands = values[0], operand if op == q.IN else [operand]
    if op not in (q.EQUAL, q.IN):
        return missing is None
    # An operand of another type may equal a default all the same, as markup does.
    is_alike = missing is None or all(x is ... or type(x) is type(missing) for x in operands)
    return is_alike and missing not in operands


@cache
def _values_if_missing(column: str) -> list[Any]:
    """Return the value of a column for a missing row in a List, or none if that is unknown."""
    steps = parse_index(column).columns[0].steps
    match [step for step in steps if step[0] not in (FIELD, OPTIONAL_FIELD)]:
        case []:
            return [None]
        case [("default", "string" | "int" | "bool" as tag, text)] if steps[-1][0] == "default":
            return [text if tag == "string" else json.loads(text)]
        case [("default", "json", "[]"), ("items",)]:
            return [None]
    return []


def is_narrower(joined: Plan, among: Collection[str], required: Collection[q.Criterion]) -> bool:
    """Return whether each range of a plan is selected by a column of `among`, and by `required`."""
    better = joined.routes[joined.routes[0].races]
    if better.accesses is None:
        return False
    for access, clause in zip(better.accesses, joined.clauses, strict=True):
        used = {clause[at] for at in access.used}
        if not used.issuperset(required) or not any(x.column in among for x in used):
            return False
    return True


def shared_criteria(plan: Plan, route: Route) -> set[q.Criterion]:
    """Return the criteria that select each range of a route."""
    pairs = zip(route.accesses or (), plan.clauses, strict=False)
    used = [{clause[at] for at in access.used} for access, clause in pairs]
    return set.intersection(*used) if used else set()
