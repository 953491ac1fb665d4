"""Finds the messages that contain amounts or times, which a page shows in its own notation.

A message reaches a page as finished text. The page matches it with these templates.
"""

from collections.abc import Iterator
from itertools import starmap

from somart.core.model.catalogues import FRACTION

from ..frontend import nodes as n
from ..frontend.expansion.wire_notes import CURRENCY, note_of
from ..frontend.program import Program
from ..frontend.syntax.text_templates import placeholder_names, templates_of
from ..resolve.code.name_resolution import resolve
from ..resolve.stored.runtime_types import runtime_type
from ..typecheck import infer
from ..typecheck.model import Type
from .stated_languages import own_bodies

Format = tuple[str, str | None]
Formats = dict[str, Format]
"""The declared type and the currency of each placeholder whose notation is local."""
_INTEGER = "Int", None


def typed_messages(program: Program) -> dict[str, Formats]:
    """Return the formats by template. Messages with the same words share them."""
    types, messages = infer(program), dict[str, Formats]()
    agreed: dict[tuple[str | None, ...], list[Format | None]] = {}
    templates = []
    for parts in _interpolated_messages(program):
        names, holes = placeholder_names(parts), [x for x in parts if isinstance(x, n.Hole)]
        own = [_format_of(types.of(x.expr)) if x.expr else None for x in holes]
        words = tuple(part if isinstance(part, str) else None for part in parts)
        pairs = zip(agreed.get(words, own), own, strict=True)
        agreed[words] = [*starmap(_shared, pairs)]
        templates.append((templates_of([parts])[0], words, [names[x.text] for x in holes]))
    for template, words, placeholders in templates:
        described = zip(placeholders, agreed[words], strict=True)
        if formats := {name: own for name, own in described if own and own != _INTEGER}:
            messages[template] = formats
    return messages


def _shared(first: Format | None, second: Format | None) -> Format | None:
    """Return the format for a value that may have either of two."""
    if first == second:
        return first
    are_numbers = all(own and not own[0].startswith("Date") for own in (first, second))
    return (FRACTION, None) if are_numbers else None


def _interpolated_messages(program: Program) -> Iterator[tuple[str | n.Hole, ...]]:
    resolution = resolve(program)
    for body in own_bodies(program):
        for node in resolution.nodes(body):
            for message in (value for value in _messages_in(node) if isinstance(value, n.Str)):
                parts = tuple(resolution.scopes(body).parts(message))
                if any(isinstance(part, n.Hole) for part in parts):
                    yield parts


def _messages_in(node: n.Node) -> list[n.Expr]:
    match node:
        case n.Call("response", (n.Int(status), n.MapLit() as body, *_)) if status >= 400:
            return [value for _, value in body.entries]
        case n.Call("response", (n.Int(status), message, *_)) if status >= 400:
            return [message]
        case n.Refusal(_, n.MapLit() as body):
            return [value for _, value in body.entries]
        case n.Refusal(_, message) | n.Call("with_error", (_, message, *_)):
            return [message]
    return []


def _format_of(kind: Type) -> Format | None:
    kind = kind.present
    if kind.format in ("Date", "DateTime"):
        return kind.format, None
    if kind.kind not in ("Decimal", "Float"):
        return _INTEGER if kind.kind == "Int" else None
    currency = note_of(kind.ref, CURRENCY) if kind.ref else None
    declared = runtime_type(kind.ref) if kind.ref and kind.ref.constraints else "Decimal"
    return declared, currency if currency and currency.isalpha() else None
