"""How much a plan reads, and its columns and conditions as a program would write them."""

import json
from enum import Enum, auto

from somart.core.model import query as q
from somart.core.model.index_spec import (
    EXPRESSION,
    FIELD,
    ITEMS,
    OPTIONAL_FIELD,
    STATE,
    Column,
    parse_index,
)
from somart.core.model.query_plan import Access, Plan, Route
from somart.core.model.row_expression import GROUP_KEY, Tree, tree_of
lazy from somart.core.storage.value_codec import decode

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import BUILTINS
from .code import text_of
from .columns import Term, is_spread
from .program_plans import Case


class Extent(Enum):
    """What the first route of a plan reads."""

    COUNT = auto()  # a number for each range
    GROUPS = auto()  # the distinct keys of a range
    FOLD = auto()  # the totals of each group in a range
    FIRST = auto()  # as many rows of each range as the query's limit
    UNTIL_FULL = auto()  # rows until enough of them have passed a test
    RANGES = auto()
    ALL = auto()


def extent_of(case: Case, plan: Plan) -> Extent:
    # The owners of a spread slot may differ about a row, so the caller gets the rows to count them.
    route, can_count = plan.routes[0], not is_spread(case.source.slot)
    can_count &= not case.needs_rows
    if can_count and plan.groups is not None:
        return Extent.GROUPS
    if plan.fold is not None:
        return Extent.FOLD
    if can_count and plan.counts_entries(route):
        return Extent.COUNT
    is_ordered = route.sorts or (plan.order == () and route.order is not None)
    if plan.goal in ("page", "exists") and (is_ordered or plan.any_order):
        is_plain = all(step.name in ("map", "drop", "take", "exists") for step in plan.tail)
        is_exact = route.exact and not (case.unplanned or route.tests_entries)
        return Extent.FIRST if is_exact and is_plain and not route.races else Extent.UNTIL_FULL
    return full_extent(plan)


def full_extent(plan: Plan) -> Extent:
    """Return what the first route of a plan reads if it never stops early."""
    route = plan.routes[0]
    is_narrowed = route.accesses and all(one.used for one in route.accesses)
    return Extent.RANGES if is_narrowed else Extent.ALL


def column_text(column: str) -> str:
    """Return a column as an expression over the fields of a row."""
    (found,) = parse_index(column).columns
    text = ""
    for name, *args in found.steps:
        if name in (FIELD, OPTIONAL_FIELD):
            text = f"{text}.{args[0]}" if text else args[0]
        elif name == EXPRESSION:
            text = _tree_text(tree_of((name, *args)))
            if q.is_searched(column):
                return f"the words of {text.removeprefix(q.SEARCH_WORDS)}"
        elif name == "key":
            text = f"key{args or ''}"
        elif name == ITEMS:
            text = f"{text or 'value'}[]"
        elif name in BUILTINS or name == STATE:
            text = f"{'get_status' if name == STATE else name}({text or 'value'})"
    direction = q.DESCENDING if found.descending else ""
    return (text or "value") + direction


def _tree_text(tree: Tree) -> str:
    if tree[0] == "path":
        return column_text(str(Column(tuple(map(tuple, tree[3])))))
    if tree[0] == "value":
        value = decode(*tree[1:])
        return "()" if value is None else json.dumps(value, ensure_ascii=False)
    parts = [_tree_text(part) for part in tree if type(part) is list]
    name, listed = tree[1] if tree[0] in ("call", "each", "cell") else tree[0], ", ".join(parts)
    if name == "if":
        return "if {} {{ {} }} else {{ {} }}".format(*parts)
    if name in ("list", "pack", GROUP_KEY):
        return f"[{listed}]" if name == "list" else listed
    if name == "entry":
        return f"{parts[0]}.{parts[1][1:-1]}"
    is_infix = len(parts) == 2 and not name.isidentifier()
    return f"({parts[0]} {name} {parts[1]})" if is_infix else f"{name}({listed})"


def selection_text(case: Case, accesses: tuple[Access, ...] | None) -> str:
    """Return " with …" for the comparisons that select ranges, or "" if there are none."""
    clauses = (
        " and ".join(_comparison_text(*clause[at]) for at in sorted(access.used))
        for access, clause in zip(accesses or (), case.clauses, strict=False)
    )
    texts = dict.fromkeys(clauses)
    return f" with {' or '.join(texts)}" if texts and all(texts) else ""


def tests_text(case: Case, route: Route) -> str:
    """Return the comparisons that the store makes on the entries of a route."""
    pairs = zip(route.accesses or (), case.clauses, strict=False)
    texts = (_comparison_text(*clause[at]) for access, clause in pairs for at in access.tested)
    return " and ".join(dict.fromkeys(texts))


def _argument(operand: Term) -> Term:
    """Return what a helper's parameter stands for, such as `caller.user`, or else the operand."""
    for var, value in operand.bound.items():
        is_parameter = var and var.origin == "param" and operand.node == n.Name(var.name)
        if is_parameter and isinstance(value, Term):
            return _argument(value)
    return operand


def _comparison_text(column: str, op: str, operand: Term) -> str:
    name, value = column_text(column), text_of(_argument(operand).node)
    if q.is_searched(column):
        return f"{name} matching {value}"
    if op == q.PREFIX:
        return f"{op}({name}, {value})"
    op = {q.PRESENT: q.UNEQUAL, q.ABSENT: q.EQUAL}.get(op, op)
    return f"{name} {op} {value}"
