"""The typing rules of operators."""

from itertools import pairwise

from somart.core.values.scalars import SCALARS

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from .. import model as t
from ..context import BodyContext
from ..declarations import conversion
from ..findings import UNRELATED
from ..model import Type
from .literal_arguments import check_date_shift
from .patches import suggest_spread
from .record_equality import compare_records

ORDERINGS = ("<", "<=", ">", ">=")
_ORDERED = (*(name for name in t.SCALARS if SCALARS[name].is_ordered), "List")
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
        compare_records(context, node.left, node.right, left)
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
    for item in items:
        context.condition(item)
    context.flow.merge([{}, context.flow.undo(mark)])
    return t.BOOL


def unary(context: BodyContext, node: n.Unary) -> Type:
    """Return the type of `!x` or `-x`."""
    context.infer(node.operand)
    if node.op == "!":
        context.condition(node.operand)
        return t.BOOL
    found = context.present(node.operand, f"`{node.op}`")
    if found.declared and any(member.kind not in t.NUMBERS for member in found.options):
        message = f"`{node.op}` takes a number, got {found}"
        found = context.reject(node.operand, message, conversion(found, t.INT))
    return found._replace(key_of=None)


def _default(context: BodyContext, node: n.Binary, left: Type) -> Type:
    mark = context.flow.mark()
    right = context.infer(node.right)
    suggest_spread(context, node)
    fallback = context.flow.undo(mark)
    context.flow.merge([{}, fallback])
    if fallback is None:  # as in `x ?? fail(404, …)`
        context.narrowing.set_present(node.left)
        return left.present
    if left.kind == "Unit":
        return right
    if right.kind == "Shape" and not right.fields:  # `?? map()` makes every field `()`
        right = left.present if left.kind == "Map" else t.MAP
    fits_any = right.dynamic or right.kind == "Unit" or right.name == t.RESPONSE.name
    is_label = right.kind == "String" and id(node) in context.interpolated  # "{stars ?? "none"}"
    if not (left.dynamic or fits_any or is_label or _are_related(left, right)):
        message = f"the sides of `??` have unrelated types, {left.present} and {right}"
        fix = conversion(right, left.present)
        if right.kind == "Bool" and isinstance(node.right, n.Binary):
            fix = f"to test the defaulted value, write `(… ?? …) {node.right.op} …`"
        context.trap(UNRELATED, node, left, message, fix)
    elif left.kind == "Record" and right.kind == "Shape":
        misfit = context.declarations.misfit(right, left.present)
        if misfit is None:
            context.expect(node.right, left, "default value")
            return left.present
    return t.join(left.present, right)


def _are_related(left: Type, right: Type) -> bool:
    pairs = ((a, b) for a in left.options for b in right.options)
    return any(_family(a) == _family(b) and not _mixes_numbers(a, b) for a, b in pairs)


def _mixes_numbers(a: Type, b: Type) -> bool:
    return {a.kind, b.kind} == {"Decimal", "Float"}


def _differ_strictly(a: Type, b: Type) -> bool:
    """Return whether two types of one family cannot be compared."""
    if a.format != b.format:  # a String in another form than the canonical one would be unequal
        return "DateTime" in (a.format, b.format) or bool(a.format and b.format)
    return _mixes_numbers(a, b) or a.kind == "Lambda"


def compare(context: BodyContext, node: n.Node, left: Type, right: Type) -> None:
    """Report an equality test of values that can never be equal."""
    if left.dynamic or right.dynamic or not (left.declared or right.declared):
        return
    if "Unit" in (left.kind, right.kind):
        return
    for a in left.options:
        for b in right.options:
            records = a.kind == b.kind == "Record" and context.declarations.misfit(a.present, b)
            if _family(a) != _family(b) or records or _differ_strictly(a, b):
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
        if found.declared and not _is_ordered(found):
            message = f"`{node.op}` takes numbers or Strings, got {found}"
            context.reject(side, message, "compare a number or a String, such as a field")
            return t.BOOL
    while left.kind == right.kind == "List" and not (left.parts and right.parts):
        left, right = left.element, right.element
    for pair in ((left, right), *zip(left.parts, right.parts, strict=False)):
        compare(context, node, *pair)
    return t.BOOL


def _is_ordered(found: Type) -> bool:
    if found.kind == "List":
        return all(one.dynamic or _is_ordered(one) for one in found.parts or (found.element,))
    if found.kind == "Variant":
        return True
    return all(member.kind in _ORDERED for member in found.options)


def compared_enums(op: str, left: Type, right: Type) -> list[str]:
    """Return the sum types whose variants an operator orders."""
    pending, names = [left, right], []
    if op in ORDERINGS:
        for kind in pending:
            pending += (kind.parts or [kind.element]) if kind.kind == "List" else ()
            names += [kind.name] if kind.kind == "Variant" else []
    return names


def time_function(op: str, left: Type, right: Type) -> str | None:
    """Return the function of `somart.std` that implements an operator on times, if it is one."""
    if op == "-" and left.is_time and left.format == right.format:
        return "time_between"
    is_shifted = op in ("+", "-") and left.is_time and right.kind in ("Int", "Any")
    return (
        "add_time" if is_shifted or (op == "+" and left.kind == "Int" and right.is_time) else None
    )


def arithmetic(context: BodyContext, node: n.Node, op: str, left: Type, right: Type) -> Type:
    """Return the type of `left op right` for `+ - * / %`, and report operands that do not fit."""
    if function := time_function(op, left, right):
        time = left if left.is_time else right
        if time.format == "Date" and function == "add_time":
            for operand in children(node):
                check_date_shift(context, operand)
        return t.INT if function == "time_between" else time._replace(key_of=None)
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
    kinds, inexact = {a.kind, b.kind}, a.may_be_int and b.may_be_int
    if kinds == {"Int"} and op != "/":
        return t.INT
    if kinds <= {"Int", "Float"}:
        return t.FLOAT._replace(inexact=inexact, quotient=inexact)
    if kinds <= {"Int", "Decimal"}:
        return t.DECIMAL._replace(inexact=inexact)
    if len(kinds) > 1:
        return None
    found = t.join(a, b)
    return found._replace(key_of=None, parts=(), name="" if found.format else found.name)
