"""Completes the paths of routes with their cell's `prefix` and the constants that they name."""

import re
from dataclasses import replace

from .. import nodes as n
from ..expansion.constants import ConstantScope

PREFIX = "prefix"
PLACEHOLDER = re.compile(r"\{(\w+)\}")


def with_full_paths(cell: n.Cell, scope: ConstantScope) -> n.Cell:
    """Return the cell with the paths at which its routes are served."""
    if not any(isinstance(one, n.Handler) and one.routes for one in cell.sections):
        return cell
    written, header = dict(cell.options).get(PREFIX, ""), n.Unit(span=cell.name_span)
    prefix = _expanded(f"{{{written}}}" if scope.has(written) else written, header, scope)
    if prefix and (prefix[0] != "/" or prefix[-1] == "/"):
        message = f"invalid prefix '{written}' of cell '{cell.name}'"
        fix = 'write a string or a constant that begins but does not end with `/`: "/api/v1"'
        scope.constants.report("E400", message, header, fix)

    def completed(route: n.Route) -> n.Route:
        path = _expanded(route.path, route, scope)
        # A path without its leading slash stays as it is, so that `check` reports it.
        return replace(route, path=prefix + path if path[:1] in ("", "/") else path)

    def with_routes(handler: n.Handler) -> n.Handler:
        routes = tuple(map(completed, handler.routes))
        return handler if routes == handler.routes else replace(handler, routes=routes)

    sections = (
        with_routes(part) if isinstance(part, n.Handler) else part for part in cell.sections
    )
    return replace(cell, sections=tuple(sections))


def _expanded(path: str, node: n.Node, scope: ConstantScope) -> str:
    """Replace each `{CONSTANT}`. No path variable can have the name of a constant."""

    def value(match: re.Match[str]) -> str:
        if not scope.has(match[1]):
            return match[0]
        text = _text(scope.substitute(n.Name(match[1], span=node.span)))
        if text is None:
            message = f"constant '{match[1]}' cannot be part of a path"
            scope.constants.report("E025", message, node, "write its value as a string literal")
        return text or ""

    return PLACEHOLDER.sub(value, path)


def _text(value: n.Node | str | None) -> str | None:
    """Return the text of a literal, including the literals interpolated into it, or None."""
    if isinstance(value, n.Str):
        parts = [_text(one.expr if isinstance(one, n.Hole) else one) for one in value.parts]
        return None if None in parts else "".join(filter(None, parts))
    if isinstance(value, n.Int):
        return str(value.value)
    return value if isinstance(value, str) else None
