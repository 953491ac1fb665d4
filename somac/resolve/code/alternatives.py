"""The expressions that may give a node its value."""

from ...frontend import nodes as n
from ...frontend.program import Program
from .bodies import Body
from .name_resolution import resolve


def alternatives(program: Program, body: Body, node: n.Node) -> list[n.Node]:
    """Return the expressions that may give a node its value, through branches and variables."""
    values = []
    pending = [node]
    seen = set[int]()
    for part in pending:  # grows during iteration
        if id(part) not in seen:
            seen.add(id(part))
            if sources := _sources(program, body, part):
                pending += sources
            else:
                values.append(part)
    return values


def _sources(program: Program, body: Body, node: n.Node) -> list[n.Node]:
    match node:
        case n.If(_, then, otherwise) if otherwise is not None:
            return [then, otherwise]
        case n.Match(_, arms):
            return [arm.body for arm in arms]
        case n.Block(statements):
            return list(statements[-1:])
        case n.ExprStmt(value):
            return [value]
        case n.Name():
            resolution = resolve(program)
            scopes = resolution.scopes(body)
            variable = scopes.var(node)
            if variable is not None and variable.origin == "let":
                writes = (w for w in resolution.nodes(body) if isinstance(w, n.Let | n.Assign))
                values: list[n.Node] = [w.value for w in writes if scopes.var(w) is variable]
                return values if len(values) == 1 else []
    return []
