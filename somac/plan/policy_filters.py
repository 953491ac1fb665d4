"""Reads each read policy as a filter, so that it selects ranges (design/storage.md).

`somart/core/std/query_policies.py` evaluates the filters.
"""

from __future__ import annotations

from typing import NamedTuple

from somart.core.model import query as q

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..resolve.policies import RowPolicy, restricting
from .code import Code, Source
from .columns import ColumnFinder, Path, Term, inlined_terms
from .conditions import Comparison, Condition, ConditionReader, Junction, Split, junction


class PolicyFilter(NamedTuple):
    """A condition that holds for each row that `policy` lets the caller read."""

    policy: RowPolicy
    condition: Condition


def policy_filters(code: Code, source: Source) -> tuple[PolicyFilter, ...]:
    """Return a filter for each policy that can hide rows of a source."""
    policies = restricting(code.program, source.slot[1])
    return tuple(PolicyFilter(policy, _condition(code, source, policy)) for policy in policies)


def _condition(code: Code, source: Source, policy: RowPolicy) -> Condition:
    body, is_log = policy.body, policy.slot.type.name != "Map"
    caller, key, row = code.resolution.scopes(body).function.variables[:3]
    if any(var.writes > 1 for var in (caller, key, row)):
        return None
    columns = ColumnFinder(code, source._replace(part="values"))
    key_path = ColumnFinder(code, source._replace(part="keys")).row
    # A block is neither a column nor the same for all rows.
    unindexed: Path | Term = Term(body, n.Block(()))
    term = Term(body, body.root).binding(key, key_path or unindexed)
    term = term.binding(row, unindexed if is_log else columns.row or unindexed)
    return _plannable(code, ConditionReader(columns, term).read(term))


def _plannable(code: Code, condition: Condition) -> Condition:
    """Leave to the policy itself what selects no range, or depends on how policies recurse."""
    match condition:
        case Junction(op, parts):
            return junction(op, [_plannable(code, part) for part in parts])
        case Split(test, then, otherwise):
            branches = _plannable(code, then), _plannable(code, otherwise)
            return None if _may_cycle(code, test) else Split(test, *branches)
        case Comparison(column, op, operand):
            is_range = op not in (q.UNEQUAL, q.RESIDUAL) and not q.is_state(column)
            return condition if is_range and not _may_cycle(code, operand) else None
    return condition


def _may_cycle(code: Code, operand: Term) -> bool:
    callees = (
        edge.callee
        for term in inlined_terms(code, operand)
        for node in walk(term.node)
        for edge in code.graph.edges_at(term.body, node)
    )
    return any(
        id(body.root) in code.recursive or n.While in map(type, code.resolution.nodes(body))
        for body in code.graph.reachable(callees)
    )
