"""Tells a policy's comparisons with the caller from those that admit a share of the slot.

In `p.visibility == Public || p.author == caller.user`, the second alternative selects the rows of
one caller, and the first a share of all rows. They compare different columns, so each would need
an index of its own (design/storage.md).
"""

from collections.abc import Callable, Iterable
from functools import reduce

from somart.core.model import query as q
from somart.core.model.query import Comparison, Junction, Split

from ..frontend.ast_walk import walk
from ..resolve.access.policies import RowPolicy
from .code import Code
from .columns import Term, inlined_terms
from .conditions import Condition, parts_of


def is_personal(code: Code, policy: RowPolicy, comparison: Comparison[Term]) -> bool:
    """Return whether a comparison of a policy selects rows by a key that depends on the caller."""
    column, op, operand = comparison
    if op not in (q.EQUAL, q.IN, q.PREFIX) or column.endswith((":Bool", ":Variant")):
        return False
    caller = code.resolution.scopes(policy.body).function.variables[0]
    return any(
        code.variable(term.body, node) is caller
        for term in inlined_terms(code, operand)
        for node in walk(term.node)
    )


def alternatives_of(
    conditions: Iterable[Condition], is_of_caller: Callable[[Comparison[Term]], bool]
) -> q.Alternatives:
    """Return the columns that only some alternatives in the readings of one policy compare."""
    columns: dict[str, None] = {}
    are_personal = True
    for part in (*parts_of(condition) for condition in conditions):
        if not (isinstance(part, Junction) and part.op == "||"):
            continue
        clauses = [clause for clause in _possible_clauses(part) if clause]
        compared = [{x.column for x in clause} for clause in clauses]
        differing = {x for own in compared for x in own if not all(x in y for y in compared)}
        if differing:
            columns |= dict.fromkeys(sorted(differing))
            for clause in clauses:
                are_personal &= any(x.column in differing and is_of_caller(x) for x in clause)
    if are_personal:
        return q.Alternatives(personal=tuple(columns))
    return q.Alternatives(common=tuple(columns))


def _possible_clauses(condition: Condition) -> q.Clauses:
    """Return the clauses of a condition for all outcomes of its tests, with only comparisons."""
    match condition:
        case Comparison():
            return [(condition,)]
        case Junction("&&", parts):
            clauses = reduce(q.both, map(_possible_clauses, parts))
            return [tuple(x for x in clause if x is not q.OPAQUE) for clause in clauses]
        case Junction(_, parts):
            return [*_possible_clauses(part) for part in parts]
        case Split(_, then, otherwise):
            return _possible_clauses(then) + _possible_clauses(otherwise)
    return q.NEVER if condition is False else q.ALWAYS
