"""The `!` of a `require`, which the grammar applies to everything after it."""

from dataclasses import replace

from .. import nodes as n


def negates_all(negation: n.Not) -> bool:
    """Return whether the `!` of `require !a && b` covers several operands without parentheses."""
    operand = negation.operand
    return isinstance(operand, n.Binary | n.Pipe) and operand.span.end == negation.span.end


def bind_tightly(negation: n.Not) -> n.Constraint:
    """Return `!a && b` as it is parsed outside `require`."""
    if not negates_all(negation):
        return negation
    chain: list[n.Binary | n.Pipe] = []
    first = negation.operand
    while isinstance(first, n.Binary | n.Pipe) and first.span.start == negation.operand.span.start:
        chain.append(first)
        first = first.left
    assert not isinstance(first, n.Not)
    result: n.Expr = n.Unary("!", first, span=negation.span)
    for outer in reversed(chain):
        result = replace(outer, left=result)
    return result
