"""Lowers operators.

count + 1               →       count + 1           if `count` is proved to be an Int
                                ops.add(count, 1)   otherwise
name ?? "guest"         →       name if name is not None else "guest"
"""

from somart.core.values.string_order import MILLISECOND_END

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.catalogue.operators import COMPARISONS
from ..analysis import kinds as k
from ..analysis.kinds import INTS
from ..python.literals import string
from ..python.py_expr import (
    AND,
    ATOM,
    COMPARE,
    LOOSE,
    OR,
    PRODUCT,
    SIGN,
    SUM,
    Form,
    PyExpr,
    into,
)
from .state import Lowering, is_own_temporary
from .typed_values import SCALARS

_NAMES = {
    "+": "add",
    "-": "sub",
    "*": "mul",
    "/": "div",
    "%": "mod",
    "==": "eq",
    "!=": "ne",
    "<": "lt",
    ">": "gt",
    "<=": "le",
    ">=": "ge",
}
_OPPOSITES = {"==": "!=", "!=": "==", "<": ">=", ">": "<=", "<=": ">", ">=": "<"}
_SMALL = 2**53  # Ints below this convert to Float exactly


def binary(lowering: Lowering, node: n.Binary) -> PyExpr:
    if node.op == "??":
        return _coalesce(lowering, node)
    if node.op in ("&&", "||"):
        return _logic(lowering, node)
    left, right = lowering.operands((node.left, node.right))
    if function := lowering.types.time_function(node):
        return time_arithmetic(lowering, function, node, left, right)
    if enums := lowering.types.compared_enums(node):
        order = lowering.queries.order_of(enums)
        return PyExpr(f"{order}.holds({left.text}, {string(node.op)}, {right.text})", k.BOOL)
    if node.op in COMPARISONS:
        ex = lowering.compare(node.op, left, right, node)
    else:
        ex = arithmetic(lowering, node.op, left, right, node)
    if ex.form is Form.HELPER and lowering.kind(node) == k.ANY and node.op != "/":
        return ex._replace(static="Value")
    is_static = all(side.static == k.PYTHON_TYPES.get(side.kind) for side in (left, right))
    if is_static and ex.kind in SCALARS and ex.level < ATOM:
        return ex._replace(static=k.PYTHON_TYPES[ex.kind])
    return ex


def time_arithmetic(
    lowering: Lowering, function: str, node: n.Binary | n.Assign, left: PyExpr, right: PyExpr
) -> PyExpr:
    """Shift a Date or DateTime by a duration, or subtract one from another."""
    other = node.right if isinstance(node, n.Binary) else node.value
    if function == "time_between":  # keywords keep the order of evaluation
        listed = f"end={left.text}, start={right.text}"
    elif lowering.types.of(other).is_time:
        listed = f"duration={left.text}, value={right.text}"
    elif node.op[0] == "-":
        listed = f"{left.text}, {lowering.use('ops')}.neg({right.text})"
    else:
        listed = f"{left.text}, {right.text}"
    return PyExpr(f"{lowering.std_function(function, children(node))}({listed})")


def arithmetic(
    lowering: Lowering, op: str, left: PyExpr, right: PyExpr, node: n.Binary | None = None
) -> PyExpr:
    """Apply `+`, `-`, `*`, `/` or `%` to two lowered operands."""
    if _suits_python(op, left, right, node):
        kind = k.FLOAT if k.FLOAT in (left.kind, right.kind) else k.common([left.kind, right.kind])
        level = SUM if op in "+-" else PRODUCT
        text = f"{left.at(level)} {op} {right.at(level + 1)}"
        return PyExpr(text, k.INT if kind == k.NAT else kind, level, pure=left.pure and right.pure)
    helper = _NAMES[op]
    if left.kind in INTS and right.kind in INTS:
        helper = {"/": "int_div", "%": "int_mod"}[op]
    return PyExpr(f"{lowering.use('ops')}.{helper}({left.text}, {right.text})", form=Form.HELPER)


def _suits_python(op: str, left: PyExpr, right: PyExpr, node: n.Binary | None) -> bool:
    kinds = {left.kind, right.kind}
    divisor = node.right if node is not None else None
    if kinds <= INTS:
        positive = isinstance(divisor, n.Int) and divisor.value > 0
        return op in "+-*" or (op == "%" and left.kind == k.NAT and positive)
    if kinds == {k.STRING} or kinds == {k.LIST}:
        return op == "+"
    if k.FLOAT not in kinds or not kinds <= INTS | {k.FLOAT}:
        return False
    if kinds != {k.FLOAT} and not _exact(node):
        return False
    nonzero = isinstance(divisor, n.Float | n.Int) and divisor.value != 0
    return op in "+-*" or (op == "/" and nonzero)


def _exact(node: n.Binary | None) -> bool:
    """Return whether one operand is an Int literal that converts to Float exactly."""
    sides = (node.left, node.right) if node is not None else ()
    return any(isinstance(s, n.Int) and abs(s.value) < _SMALL for s in sides)


def compare(lowering: Lowering, op: str, left: PyExpr, right: PyExpr, node: n.Binary) -> PyExpr:
    """Compare two lowered operands."""
    kinds = {left.kind, right.kind}
    numbers = INTS | {k.FLOAT}
    same = kinds <= numbers or kinds == {k.STRING} or (kinds == {k.BOOL} and op in "== !=")
    literals = n.Str | n.Int | n.Bool
    if isinstance(node.left, literals) and isinstance(node.right, literals):
        same = False  # mypy rejects a comparison of two unequal literals
    if kinds == {k.STRING} and op not in ("==", "!="):
        # Only after the milliseconds of a DateTime does Python's order differ from ours.
        texts = (side.text for side in (left, right) if side.constant)
        same &= any(text[0] == '"' and len(text) <= MILLISECOND_END for text in texts)
    if _unit_test(op, left, right):
        other = left if right.kind == k.UNIT else right
        value = other.at(COMPARE + 1)
        text, inverse = f"{value} is None", f"{value} is not None"
        if op == "!=":
            text, inverse = inverse, text
        return PyExpr(text, k.BOOL, COMPARE, pure=other.pure, inverse=inverse)
    if same:
        left = _even_test(lowering, node, left)
        return compared(lowering, op, left, right)
    helper = _NAMES[op]
    has_scalar = kinds & SCALARS or (
        lowering.trusted and lowering.types.of(node.left).kind == "Decimal"
    )
    if op not in ("==", "!=") and not has_scalar:
        helper = f"tuple_{helper}"
    if lowering.routine.bare and op in ("==", "!="):
        helper = f"loose_{helper}"
    call = f"{lowering.use('ops')}.{helper}"
    opposite = {"eq": "ne", "ne": "eq"}.get(helper)
    inverse = f"ops.{opposite}({left.text}, {right.text})" if opposite else ""
    return PyExpr(f"{call}({left.text}, {right.text})", k.BOOL, inverse=inverse)


def compared(lowering: Lowering, op: str, left: PyExpr, right: PyExpr) -> PyExpr:
    """Compare with Python's operator. Float orderings have no inverse, because of NaN."""
    if right.text in ("True", "False") and left.kind == k.BOOL:
        return left if (right.text == "True") == (op == "==") else lowering.negated(left)
    first, second = left.at(COMPARE + 1), right.at(COMPARE + 1)
    ordered = op in ("==", "!=") or k.FLOAT not in (left.kind, right.kind)
    inverse = f"{first} {_OPPOSITES[op]} {second}" if ordered else ""
    pure = left.pure and right.pure
    return PyExpr(f"{first} {op} {second}", k.BOOL, COMPARE, pure=pure, inverse=inverse)


def _unit_test(op: str, left: PyExpr, right: PyExpr) -> bool:
    """Return whether `x == ()` or `x != ()` can be lowered to a test with `is`.

    Unit is comparable with every type and equal only to itself. Numbers and strings are
    excluded because Python folds literal ones and then warns about `is`.
    """
    return (
        op in ("==", "!=")
        and "None" in (left.text, right.text)
        and all(
            ex.text == "None"
            or ex.kind in (k.ANY, k.UNIT)
            or not (ex.constant or ex.kind in INTS | {k.FLOAT, k.STRING})
            for ex in (left, right)
        )
    )


def _even_test(lowering: Lowering, node: n.Binary, left: PyExpr) -> PyExpr:
    """Use Python's `%` for the left side of `n % 2 == 0`, where the sign does not matter."""
    inner = node.left
    zero = isinstance(node.right, n.Int) and node.right.value == 0 and node.op in ("==", "!=")
    if not (zero and isinstance(inner, n.Binary) and inner.op == "%"):
        return left
    divisor = inner.right
    if not (isinstance(inner.left, n.Name) and isinstance(divisor, n.Int) and divisor.value):
        return left
    if lowering.kind(inner.left) not in INTS:
        return left
    return PyExpr(f"{lowering.expr(inner.left).text} % {divisor.value}", k.INT, PRODUCT, pure=True)


def unary(lowering: Lowering, node: n.Unary) -> PyExpr:
    operand = lowering.expr(node.operand)
    if node.op == "!":
        if operand.kind == k.BOOL or operand.kind in INTS:
            return lowering.negated(operand)
        return PyExpr(f"{lowering.use('ops')}.not_({operand.text})", k.BOOL)
    if operand.kind in INTS:
        return PyExpr(f"-{operand.at(SIGN)}", k.INT, SIGN, pure=operand.pure)
    return PyExpr(f"{lowering.use('ops')}.neg({operand.text})", lowering.kind(node))


def _logic(lowering: Lowering, node: n.Binary) -> PyExpr:
    """Lower `&&` or `||` to a short-circuiting expression of type Bool."""
    left = lowering.bool_of(lowering.expr(node.left))
    with lowering.out.capture() as lines:
        right = lowering.bool_of(lowering.expr(node.right))
    word, level = ("and", AND) if node.op == "&&" else ("or", OR)
    if not lines:
        text = f"{left.at(level)} {word} {right.at(level + 1)}"
        pure = left.pure and right.pure
        inverse, other = _inverse_of_both(lowering, word, left, right)
        return PyExpr(text, k.BOOL, level, False, pure, "", inverse, other)
    name = left.text
    if not is_own_temporary(node.left, left):
        name = lowering.temp_for(node)
        lowering.out.add(f"{name} = {left.text}")
    with lowering.out.suite(f"if {name}:" if word == "and" else f"if not {name}:"):
        lowering.out.replay(lines)
        lowering.out.add(f"{name} = {right.text}")
    return PyExpr(name, k.BOOL, constant=True, pure=True)


def _inverse_of_both(lowering: Lowering, word: str, left: PyExpr, right: PyExpr) -> tuple[str, int]:
    """Negate `and` or `or` by De Morgan's law, if both operands have a direct inverse."""
    if not (left.inverse and right.inverse):
        return "", COMPARE
    other, level = ("or", OR) if word == "and" else ("and", AND)
    first, second = lowering.negated(left), lowering.negated(right)
    return f"{first.at(level)} {other} {second.at(level + 1)}", level


def _coalesce(lowering: Lowering, node: n.Binary) -> PyExpr:
    """Lower `a ?? b`, which evaluates `b` only if `a` is `()`."""
    left = lowering.expr(node.left)
    # A key that the checker takes to be present may have been deleted in ways it cannot see.
    is_assumed = lowering.trusted and isinstance(node.left, n.Name | n.Method)
    if left.kind not in (k.ANY, k.UNIT) and not is_assumed:
        return left
    kind = lowering.kind(node)
    stable = left.constant and left.pure
    name = left.text if stable else lowering.temp_for(node)
    with lowering.out.capture() as lines:
        right = lowering.expr(node.right)
    if not lines and (right.kind != k.UNIT or right.pure):
        first = left.text if stable else f"({name} := {left.text})"
        lowering.out.assignments += not stable
        text = f"{name} if {first} is not None else {right.at(OR)}"
        return PyExpr(text, kind, LOOSE)
    if not is_own_temporary(node.left, left):
        name = lowering.temp_for(node) if stable else name
        lowering.out.add(f"{name}{lowering.dynamic_annotation()} = {left.text}")
    with lowering.out.suite(f"if {name} is None:"):
        lowering.out.replay(lines)
        lowering.deliver(right, into(name))
    return PyExpr(name, kind, constant=True, pure=True)
