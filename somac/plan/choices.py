"""Finds the few Strings that an expression can be, such as a sort column from a fixed list."""

from __future__ import annotations

from ..frontend import nodes as n
from ..resolve.bodies import Body
from ..resolve.call_syntax import literal_string
from .code import Code


def string_choices(
    code: Code, body: Body, node: n.Node, tests: tuple[n.Node, ...] = ()
) -> list[str]:
    """Return all values that `node` can have while `tests` hold, or none if they are unknown."""
    branches: list[list[str]] = []
    match node:
        case n.Str() if (value := literal_string(node)) is not None:
            return [value]
        case n.Block((n.ExprStmt(result),)):
            return string_choices(code, body, result, tests)
        case n.If(test, then, otherwise) if otherwise:
            branches.append(string_choices(code, body, then, (*tests, test)))
            branches.append(string_choices(code, body, otherwise, tests))
        case n.Match(_, arms):
            results = (arm.body for arm in arms if code.types.of(arm.body).kind != "Never")
            branches = [string_choices(code, body, result, tests) for result in results]
        case n.Name() | n.Field():
            for condition in (*tests, *_required_before(body, node)):
                if allowed := _allowed(code, body, node, condition):
                    return allowed
            definition = code.definition(body, code.variable(body, node))
            return string_choices(code, body, definition, tests) if definition else []
    return list(dict.fromkeys(x for branch in branches for x in branch)) if all(branches) else []


def _required_before(body: Body, node: n.Node) -> list[n.Node]:
    statements = body.root.statements if isinstance(body.root, n.Block) else ()
    earlier = (one for one in statements if one.span.end <= node.span.start)
    return [one.constraint for one in earlier if isinstance(one, n.Require)]


def _is_same(code: Code, body: Body, left: n.Node, right: n.Node) -> bool:
    """Return whether both nodes are one variable that is never assigned, or one field of it."""
    if isinstance(left, n.Field) and isinstance(right, n.Field):
        return left.name == right.name and _is_same(code, body, left.target, right.target)
    var = code.variable(body, left) if type(left) is type(right) is n.Name else None
    return var is not None and var.writes == 1 and var is code.variable(body, right)


def _allowed(code: Code, body: Body, node: n.Node, test: n.Node) -> list[str]:
    """Return the values of `node` for which a test can hold, or none if they are unknown."""
    if isinstance(test, n.Binary) and test.op in ("&&", "||"):
        left, right = (_allowed(code, body, node, side) for side in (test.left, test.right))
        return left or right if test.op == "&&" else left and right and left + right
    values: tuple[n.Expr, ...] = ()
    if isinstance(test, n.Binary) and test.op == "==" and _is_same(code, body, node, test.left):
        values = (test.right,)
    name, args = code.builtin(body, test)
    if name == "contains" and len(args) == 2 and _is_same(code, body, node, args[1]):
        listed = code.definition(body, code.variable(body, args[0])) or args[0]
        values = listed.items if isinstance(listed, n.ListLit) else ()
    strings = [literal_string(value) or "" for value in values]
    return strings if all(strings) else []
