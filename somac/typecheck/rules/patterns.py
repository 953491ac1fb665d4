"""The typing rules of `match` patterns."""

from typing import assert_never

from ...frontend import nodes as n
from .. import model as t
from ..context import BodyContext
from ..model import Type
from .operators import compare


def bind(context: BodyContext, pattern: n.Pattern, subject: Type) -> None:
    """Give the variables of a pattern their types, and report a pattern that can never match."""
    match pattern:
        case n.Binding():
            _declare(context, pattern, subject)
        case n.PrefixPattern():
            _can_match(context, pattern, subject, Type("String"))
            _declare(context, pattern, t.STRING)
        case n.LiteralPattern(value):
            _can_match(
                context, pattern, subject, Type(n.SCALAR_LITERAL_TYPES.get(type(value), "Unit"))
            )
        case n.RangePattern():
            _can_match(context, pattern, subject, Type("Int"))
        case n.MapPattern(fields):
            _can_match(context, pattern, subject, Type("Map"))
            for name, inner in fields:
                bind(context, inner, context.field(subject.present, name, inner))
        case n.VariantPattern():
            _variant(context, pattern, subject)
        case n.ListPattern(items, rest):
            _can_match(context, pattern, subject, Type("List"))
            item = subject.element if subject.kind == "List" else t.ANY
            parts = dict(enumerate(subject.parts if subject.kind == "List" else ()))
            if parts and rest is None and len(parts) != len(items):
                message = f"a pattern of {len(items)} values cannot match {subject}"
                context.reject(pattern, message, f"write {len(parts)} patterns")
            for at, inner in enumerate(items):
                bind(context, inner, parts.get(at, item))
            if rest is not None:
                bind(context, rest, t.list_of(item))
        case n.Wildcard():
            pass
        case _:
            assert_never(pattern)


def _declare(context: BodyContext, pattern: n.Node, kind: Type) -> None:
    context.facts.types[id(pattern)] = kind
    if (var := context.scopes.var(pattern)) is not None:
        context.flow.set(var, kind)


def _can_match(context: BodyContext, pattern: n.Node, subject: Type, matched: Type) -> None:
    if not subject.members:  # `match` is how the members of a union are told apart
        compare(context, pattern, subject, matched)


def _variant(context: BodyContext, pattern: n.VariantPattern, subject: Type) -> None:
    info = context.resolution.program.variants.get(pattern.name)
    if info is not None:
        _can_match(context, pattern, subject, Type("Variant", info.type_name))
    items = dict(enumerate(info.decl.types if info else ()))
    fields = dict(info.decl.fields if info else ())
    for at, inner in enumerate(pattern.items):
        bind(context, inner, context.declarations.type(items.get(at)))
    for name, inner in pattern.fields:
        bind(context, inner, context.declarations.type(fields.get(name)))


def matches_unit(pattern: n.Node) -> bool:
    """Return whether a pattern is `()`."""
    return isinstance(pattern, n.LiteralPattern) and isinstance(pattern.value, n.Unit)
