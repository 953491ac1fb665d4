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
    """Return the formats by template. Messages with the same words must agree on each format."""
    types, messages = infer(program), dict[str, Formats]()
    agreed: dict[tuple[str | None, ...], list[tuple[str, str | None] | None]] = {}
    templates = []
    for parts in _interpolated_messages(program):
        names, holes = placeholder_names(parts), [x for x in parts if isinstance(x, n.Hole)]
        own = [_format_of(types.of(x.expr)) if x.expr else None for x in holes]
        words = tuple(part if isinstance(part, str) else None for part in parts)
        pairs = zip(agreed.get(words, own), own, strict=True)
        agreed[words] = [a if a == b else None for a, b in pairs]
        templates.append((templates_of([parts])[0], words, [names[x.text] for x in holes]))
    for template, words, placeholders in templates:
        described = zip(placeholders, agreed[words], strict=True)
        if formats := {name: description for name, description in described if description}:
            messages[template] = formats
    return messages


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
