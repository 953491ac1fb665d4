"""The typing rules of operators."""

from __future__ import annotations

from itertools import pairwise

from ..frontend import nodes as n
from . import model as t
from .context import BodyContext
from .declarations import conversion
from .model import Type

ORDERINGS = ("<", "<=", ">", ">=")
_ORDERED = (*t.NUMBERS, "String", "Bytes", "List")
_CONCATENATED = ("String", "List", "Bytes")


def binary(context: BodyContext, node: n.Binary) -> Type:
    """Return the type of a binary operation."""
    if node.op in ("&&", "||"):
        return logical(context, (node.left, node.right), node.op == "&&")
    left = context.infer(node.left)
    if node.op == "??":
        return _default(context, node, left)
    context.infer(node.right)
    if node.op in ("==", "!="):
        compare(context, node, left, context.type(node.right))
        return t.BOOL
    if node.op in ORDERINGS:
        return _order(context, node)
    operands = [context.present(side, f"`{node.op}`") for side in (node.left, node.right)]
    return arithmetic(context, node, node.op, *operands)


def logical(context: BodyContext, items: tuple[n.Node, ...], proceeds_if: bool) -> Type:
    """Type the operands of `&&` or `||`, each with what the earlier ones have shown."""
    context.infer(items[0])
    mark = context.flow.mark()
    for before, item in pairwise(items):
        context.narrowing.assume(before, proceeds_if)
        context.infer(item)
    context.flow.merge([{}, context.flow.undo(mark)])
    return t.BOOL


def unary(context: BodyContext, node: n.Unary) -> Type:
    """Return the type of `!x` or `-x`."""
    context.infer(node.operand)
    found = context.present(node.operand, f"`{node.op}`")
    allowed = ("Bool", "Int") if node.op == "!" else t.NUMBERS
    if found.declared and any(member.kind not in allowed for member in found.options):
        wanted = "a Bool" if node.op == "!" else "a number"
        fix = "compare the value instead" if node.op == "!" else conversion(found, t.INT)
        found = context.reject(node.operand, f"`{node.op}` takes {wanted}, got {found}", fix)
    return t.BOOL if node.op == "!" else found


def _default(context: BodyContext, node: n.Binary, left: Type) -> Type:
    mark = context.flow.mark()
    right = context.infer(node.right)
    context.flow.merge([{}, context.flow.undo(mark)])
    if left.kind == "Unit":
        return right
    if right.kind == "Shape" and not right.fields:  # `?? map()` makes every field `()`
        right = left.present if left.kind == "Map" else t.MAP
    return t.join(left.present, right)


def compare(context: BodyContext, node: n.Node, left: Type, right: Type) -> None:
    """Report an equality test of values that can never be equal."""
    if left.dynamic or right.dynamic or not (left.declared or right.declared):
        return
    if "Unit" in (left.kind, right.kind):
        return
    for a in left.options:
        for b in right.options:
            records = a.kind == b.kind == "Record" and context.declarations.misfit(a.present, b)
            if _family(a) != _family(b) or records:
                message = f"cannot compare {left.present} and {right.present}"
                context.reject(node, message, conversion(b, a.present))
                return


def _family(kind: Type) -> str:
    if kind.kind == "Variant":
        return kind.name
    return "Int" if kind.kind in t.NUMBERS else "Map" if kind.kind in t.MAPS else kind.kind


def _order(context: BodyContext, node: n.Binary) -> Type:
    left, right = (context.present(side, f"`{node.op}`") for side in (node.left, node.right))
    for side, found in ((node.left, left), (node.right, right)):
        if found.declared and any(member.kind not in _ORDERED for member in found.options):
            message = f"`{node.op}` takes numbers or Strings, got {found}"
            context.reject(side, message, "compare a number or a String, such as a field")
            return t.BOOL
    compare(context, node, left, right)
    return t.BOOL


def arithmetic(context: BodyContext, node: n.Node, op: str, left: Type, right: Type) -> Type:
    """Return the type of `left op right` for `+ - * / %`, and report operands that do not fit."""
    results = [_result(op, a, b) for a in left.options for b in right.options]
    declared = left.declared or right.declared
    if None not in results:
        found = t.join_all(result for result in results if result is not None)
        return found if found.dynamic else found._replace(declared=declared)
    if not declared:
        return t.ANY
    number, other = (left, right) if left.kind in t.NUMBERS else (right, left)
    fix = "use two numbers" + (", two Strings or two Lists" if op == "+" else "")
    if number.kind in t.NUMBERS and other.kind == "String":
        fix = conversion(number, t.STRING) if op == "+" else conversion(other, t.INT)
    elif {left.kind, right.kind} == {"Decimal", "Float"}:
        fix = conversion(t.FLOAT, t.DECIMAL)
    return context.reject(node, f"cannot apply `{op}` to {left} and {right}", fix)


def _result(op: str, a: Type, b: Type) -> Type | None:
    """Return the result type for two operands that are not unions, or None if it fails."""
    allowed = (*t.NUMBERS, *_CONCATENATED) if op == "+" else t.NUMBERS
    if any(not side.dynamic and side.kind not in allowed for side in (a, b)):
        return None
    if a.dynamic or b.dynamic:
        return t.ANY  # not even with a String, as the other operand may be markup
    kinds = {a.kind, b.kind}
    if kinds == {"Int"}:
        return t.FLOAT if op == "/" else t.INT
    if kinds <= {"Int", "Float"}:
        return t.FLOAT
    if kinds <= {"Int", "Decimal"}:
        return t.DECIMAL
    if len(kinds) > 1:
        return None
    return t.join(a, b)._replace(key_of=None)
