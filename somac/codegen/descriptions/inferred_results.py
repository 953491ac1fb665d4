"""Describes the inferred result of a handler, for OpenAPI and the client."""

from ...frontend import nodes as n
from ...frontend.program import Program
from ...frontend.syntax.printer import type_text
from ...resolve.code.bodies import Body
from ...typecheck import infer
from ...typecheck import model as t
from ...typecheck.layouts import Layouts
from ...typecheck.model import Type


def inferred_type(program: Program, body: Body) -> n.TypeRef | None:
    """Return the nearest type that could be declared for a result, or None if that is `Any`."""
    found = _declarable(_successful(program, body))
    if found.name != "Any":
        return found
    result = infer(program).result(body)  # a response is a Map to a caller in Python
    is_map = all(option.kind in t.MAPS for option in result.options) and not result.absence
    return n.TypeRef("Map") if is_map else None


def inferred_shape(program: Program, body: Body) -> object:
    """Return the structure of a result that contains undeclared records, or else None.

    A shape is the text of a type, a dict with the shape of each field, `("List", shape)`,
    `("Map", shape)` or `("?", shape)`.
    """
    found = _shape(infer(program).declarations.layouts, _successful(program, body))
    return None if isinstance(found, str) else found


def shapes_of(program: Program, node: n.Node) -> list[object]:
    """Return the shape of each type that an expression may have."""
    kind = infer(program).of(node)
    return [shape_of(program, option.optional(kind.absence)) for option in kind.options]


def shape_of(program: Program, kind: Type) -> object:
    """Return the shape of a type."""
    return _shape(infer(program).declarations.layouts, kind)


def _successful(program: Program, body: Body) -> Type:
    """Return the type of a result, with each `response(…)` replaced by its body or left out."""
    result = infer(program).result(body)
    bodies: list[Type] = []
    for option in result.options:
        if option.is_response:
            bodies += option.parts
        else:
            bodies.append(option)
    return t.join_all(bodies).optional(result.absence)


def _declarable(kind: Type) -> n.TypeRef:
    name, args = kind.format or kind.kind, tuple[n.TypeRef, ...]()
    if kind.kind in ("Record", "Variant"):
        name = kind.name
    elif kind.kind == "List" or all(one.kind in t.MAPS for one in kind.options):
        name, item = "List" if kind.kind == "List" else "Map", _declarable(kind.element)
        if item.name != "Any":
            args = (item,) if name == "List" else (_declarable(kind.key or t.STRING), item)
    elif kind.kind not in t.SCALARS:
        return n.TypeRef("Any")
    return n.TypeRef(name, args, bool(kind.when_read.absence))


def _shape(layouts: Layouts, kind: Type) -> object:
    found: object
    if kind.fields:
        found = {
            layouts.field(kind, name)[0]: _shape(layouts, field)
            for name, field in kind.fields.items()
        }
    elif kind.item is not None and not isinstance(item := _shape(layouts, kind.item), str):
        found = kind.kind, item
    else:
        return type_text(_declarable(kind))
    return ("?", found) if kind.when_read.absence else found
