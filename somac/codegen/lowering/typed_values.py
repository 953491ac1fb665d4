"""Lowers what the type checker asks for: conversions, and values for annotated destinations."""

from collections.abc import Callable

from ...frontend import nodes as n
from ...typecheck.conversions import Action, Conversion
from ..analysis import kinds as k
from ..analysis.ownership import Check
from ..python.literals import literal
from ..python.py_expr import Form, PyExpr

SCALARS = frozenset({*k.INTS, k.FLOAT, k.STRING, k.BOOL})

Use = Callable[[str], str]
"""Imports a name of the runtime into the generated module, and returns it."""


def converted(
    ex: PyExpr, how: Conversion, handler: str, use: Use, check: tuple[str, Check] | None = None
) -> PyExpr:
    """Return an expression that applies a conversion to `ex`, in the handler of that name.

    `check` names a `CopyOnWrite` that limits a check to the items which have changed.
    """
    if how.first is not None:
        ex = converted(ex, how.first, handler, use)
    function, args = how.runtime_call(handler)
    owner, _, name = function.partition(".")
    owner = "self.app.codecs" if owner == "codecs" else use(owner)
    callee = f"{use('std')}.miscalled({owner}.{name})" if how.always_fails else f"{owner}.{name}"
    listed = ", ".join([ex.text, *map(literal, args)])
    text = f"{callee}({listed})"
    if check is not None:
        writer, (shape, in_place) = check
        option = ", in_place=True" if in_place else ""
        text = f"{writer}.checked({callee}, {listed}, {literal(shape)}{option})"
    if how.action is Action.CONDITION:
        return PyExpr(text, k.BOOL, static="bool")
    return PyExpr(text, static="Value")


def as_result(ex: PyExpr, annotation: str, use: Use) -> str:
    """Return a value in a form that strict mypy accepts as the result of a method.

    mypy follows neither Soma's structural records nor its narrowing, so other values are cast.
    """
    accepted = (annotation, *annotation.rsplit(" | ", 1))
    is_accepted = annotation == "Value" or ex.static in accepted
    is_accepted = is_accepted or (ex.text == "None" and "None" in accepted)
    return ex.text if is_accepted else f"{use('ops')}.typed({ex.text})"


def as_argument(ex: PyExpr, annotation: str, use: Use) -> str:
    """Return a value in a form that mypy accepts as an argument, which may also be `Any`."""
    if ex.kind in SCALARS:
        ex = ex._replace(static=k.PYTHON_TYPES[ex.kind])
    return ex.text if ex.static == "Value" else as_result(ex, annotation, use)


def is_evident(node: n.Node, ex: PyExpr) -> bool:
    """Return whether mypy sees the proved scalar type of an expression, whatever is inside it."""
    return ex.kind in SCALARS and (isinstance(node, n.Literal) or ex.form is Form.LENGTH)
