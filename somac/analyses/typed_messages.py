"""Finds the messages that contain amounts or times, which a page shows in its own notation.

A message reaches a page as finished text. The page matches it with these templates.
"""

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.expansion.wire_notes import CURRENCY, note_of
from ..frontend.program import Program
from ..frontend.syntax.text_templates import placeholder_names, templates_of
from ..resolve.code.name_resolution import resolve
from ..resolve.stored.runtime_types import runtime_type
from ..typecheck import infer
from ..typecheck.model import Type
from .stated_languages import own_bodies

Formats = dict[str, tuple[str, str | None]]
"""The declared type and the currency of each placeholder whose notation is local."""


def typed_messages(program: Program) -> dict[str, Formats]:
    """Return the formats by template. Messages of one template must agree on a placeholder."""
    types, messages = infer(program), dict[str, Formats]()
    for parts in _interpolated_messages(program):
        names = placeholder_names(parts)
        holes = (part for part in parts if isinstance(part, n.Hole))
        described = ((names[x.text], x.expr and _format_of(types.of(x.expr))) for x in holes)
        formats = {name: description for name, description in described if description}
        (template,) = templates_of([parts])
        earlier = messages.get(template, formats)
        messages[template] = {name: x for name, x in formats.items() if earlier.get(name) == x}
    return {template: formats for template, formats in messages.items() if formats}


def _interpolated_messages(program: Program) -> Iterator[tuple[str | n.Hole, ...]]:
    resolution = resolve(program)
    for body in own_bodies(program):
        for node in resolution.nodes(body):
            match node:
                case n.Refusal(_, n.Str() as text) | n.Call("with_error", (_, n.Str() as text, *_)):
                    parts = tuple(resolution.scopes(body).parts(text))
                    if any(isinstance(part, n.Hole) for part in parts):
                        yield parts


def _format_of(kind: Type) -> tuple[str, str | None] | None:
    kind = kind.present
    if kind.format in ("Date", "DateTime"):
        return kind.format, None
    if kind.kind not in ("Decimal", "Float"):
        return None
    currency = note_of(kind.ref, CURRENCY) if kind.ref else None
    declared = runtime_type(kind.ref) if kind.ref and kind.ref.constraints else "Decimal"
    return declared, currency if currency and currency.isalpha() else None
