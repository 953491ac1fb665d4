"""The bound of a `[bounded]` handler as data, which tests and the search assert.

`2 * len(ids) + 1` becomes `(("2", "len(ids)"), ("1",))`.
"""

import re
from fractions import Fraction

from somart.core.base.limits import ROWS_PER_PAGE

from ...frontend.program import Program
from ...plan.costs import costs_for
from ...plan.isolated_cells import plans_for
from ...plan.read_plans import roles_handler
from ...plan.verdicts import Cost
from ...resolve.annotations.scale_settings import BOUNDED
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph

_PATH = re.compile(r"(\w+)(?:\.\w+)*|len\((\w+)(?:\.\w+)*\)")


def is_declared_bounded(body: Body) -> bool:
    return body.handler is not None and BOUNDED in body.handler.annotations


def _cost(program: Program, body: Body) -> Cost:
    return costs_for(plans_for(program, body.cell)).of(body)


def may_read_much(program: Program, body: Body) -> bool:
    """Return whether a handler's reads grow with the data or its arguments, or exceed a page."""
    roles = roles_handler(program)  # it reads in the same statement
    if roles is not None and roles.root is not body.root and may_read_much(program, roles):
        return True
    cost = _cost(program, body)
    rows = cost.rows.constant
    return bool(cost.growth) or rows is None or rows > ROWS_PER_PAGE


def row_bound(program: Program, body: Body) -> tuple[tuple[str, ...], ...]:
    """Return the terms of a handler's bound, or none unless its arguments determine their value."""
    if not is_declared_bounded(body) or (cost := _cost(program, body)).causes:
        return ()
    callees = (callee for callee in call_graph(program).reachable([body]) if callee is not body)
    # A quantity has the name under which the code that uses it knows it.
    own = {*body.params}.difference(*(callee.params for callee in callees))
    for symbol in (*symbols for symbols in cost.rows.terms):
        path = _PATH.fullmatch(symbol.text)
        if symbol.open or path is None or (path[1] or path[2]) not in own:
            return ()
    terms = cost.rows.terms.items() or [((), Fraction())]
    return tuple((str(x), *(symbol.text for symbol in symbols)) for symbols, x in terms)
