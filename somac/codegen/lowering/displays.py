"""Lowers `display`, `display_cell` and `translate`, which need the declared types of values.

display(bill.due, view)     →   std.typed_display("Date", None, bill["due"], view)
translate("By {d}", "de")   →   std.typed_translate({"d": ("Date", None, d)}, "By {d}", "de")
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.expansion.wire_notes import CURRENCY, note_of
from ...frontend.syntax.text_templates import placeholder_names, templates_of
from ...resolve.stored.runtime_types import runtime_type
from ...typecheck.model import Type
from ..analysis import kinds as k
from ..python.literals import string
from ..python.py_expr import PyExpr, argument_list
from .state import Lowering


def display(lowering: Lowering, name: str, args: Sequence[n.Expr]) -> PyExpr:
    """Lower `display` or `display_cell`."""
    description = _description(lowering, args[0])
    listed = argument_list(lowering.operands(args))
    return PyExpr(f"{lowering.use('std')}.typed_{name}({description}, {listed})")


def translate(lowering: Lowering, args: Sequence[n.Expr]) -> PyExpr | None:
    """Lower `translate` if its texts are literals with interpolations."""
    texts = args[:2] if args[2:] else args[:1]
    literals = [lowering.routine.scopes.parts(x) for x in texts if isinstance(x, n.Str)]
    parts = [*literal for literal in literals]
    holes = {part.text: part.expr for part in parts if isinstance(part, n.Hole) and part.expr}
    if len(literals) < len(texts) or not holes:
        return None
    descriptions = [_description(lowering, value) for value in holes.values()]
    lowered = lowering.operands([*holes.values(), *args[len(texts) :]])
    names = placeholder_names(parts).values()
    entries = ", ".join(
        f"{string(name)}: ({description}, {value.text})"
        for name, description, value in zip(names, descriptions, lowered, strict=False)
    )
    listed = ", ".join([*map(string, templates_of(literals)), argument_list(lowered[len(holes) :])])
    return PyExpr(f"{lowering.use('std')}.typed_translate({{{entries}}}, {listed})", k.STRING)


def _description(lowering: Lowering, value: n.Expr) -> str:
    """Return two arguments: the type of a value if the runtime cannot tell it, and its currency."""
    source = _declared_source(lowering, value)
    kind = _item_type(lowering, source)
    if kind.kind != "Decimal":
        return f"{string(_told(kind))}, None"
    match _currency(lowering, source):
        case n.Str(code):
            currency = string(code)
        case n.Field(row, field):
            currency = (
                f"{lowering.use('std')}.currency_in({lowering.expr(row).text}, {string(field)})"
            )
        case None:
            currency = "None"
    return f"{string(_told(kind))}, {currency}"


def _told(kind: Type) -> str:
    """Return a type if it decides how its values are shown, and otherwise ""."""
    if kind.kind == "Map":
        key = kind.key_ref.name if kind.key_ref else ""
        return f"Map<{key or 'String'}, {_told(_innermost(kind.element)) or 'Any'}>"
    if kind.kind == "Shape":
        return "_"
    if kind.kind == "Decimal":
        return runtime_type(kind.ref) if kind.ref and kind.ref.constraints else ""
    return kind.name if kind.is_time or kind.kind == "Record" else ""


def _item_type(lowering: Lowering, value: n.Expr) -> Type:
    return _innermost(lowering.types.of(value))


def _innermost(kind: Type) -> Type:
    kind = kind.present
    while kind.kind == "List":
        kind = kind.element.present
    return kind


def _currency_note(lowering: Lowering, value: n.Expr) -> str | None:
    ref = _item_type(lowering, value).ref
    return note_of(ref, CURRENCY) if ref else None


def _declared_source(lowering: Lowering, value: n.Expr) -> n.Expr:
    """Return the amount whose currency a sum, a difference or a multiple of amounts has."""
    match value:
        case n.Unary("-", operand):
            return _declared_source(lowering, operand)
        case n.Binary("+" | "-", left, right):
            first, second = _declared_source(lowering, left), _declared_source(lowering, right)
            currency = _currency(lowering, first)
            if currency is not None and currency == _currency(lowering, second):
                return first
        case n.Binary("*", left, right):
            amount, factor = (right, left) if _is_int(lowering, left) else (left, right)
            source = _declared_source(lowering, amount)
            if _is_int(lowering, factor) and _currency(lowering, source) is not None:
                return source
    return value


def _is_int(lowering: Lowering, value: n.Expr) -> bool:
    return lowering.types.of(value).kind == "Int"


def _currency(lowering: Lowering, amount: n.Expr) -> n.Str | n.Field | None:
    """Return the code of an amount's currency, or the field of its row that has the code."""
    if (note := _currency_note(lowering, amount)) is None:
        return None
    if note.isalpha():
        return n.Str(note)
    if isinstance(amount, n.Field) and _is_path(amount.target):
        return n.Field(amount.target, note.removeprefix("."))
    return None


def _is_path(value: n.Expr) -> bool:
    """Return whether a value is a variable or a field of one, and so may be evaluated twice."""
    return _is_path(value.target) if isinstance(value, n.Field) else isinstance(value, n.Name)
