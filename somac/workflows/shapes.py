"""Lists the parts of a variable that its stored type leaves open, for a deploy to compare.

    let lines = push([], { cents: 1 })

is stored as `List`. Its shape says that the items are Maps, and that their `cents` is an Int.
"""

from collections.abc import Iterator, Mapping

from somart.core.model.workflow_spec import ITEMS, RECORD, SEPARATOR, VARIANT

from ..frontend import nodes as n
from ..typecheck import model as t
from ..typecheck.declarations import Declarations
from .syntax import ANY, LIST, MAP, item_of


def shape_of(declarations: Declarations, stored: n.TypeRef, kind: t.Type) -> dict[str, str]:
    """Return a variable's entry in `StepSpec.shapes`."""
    while stored.name in (LIST.name, MAP.name):
        stored = item_of(stored)
    if stored.name != ANY.name or kind.dynamic:
        return {}
    return dict(_paths(declarations, kind.optional(), "", ()))


def _paths(
    declarations: Declarations, kind: t.Type, path: str, entered: tuple[str, ...]
) -> Iterator[tuple[str, str]]:
    text, parts = _described(declarations, kind.present)
    may_lack = kind.absence or kind.omissible or text == ANY.name
    yield path, f"{text}?" if may_lack else text
    if kind.kind in ("Record", "Variant"):
        if kind.name in entered:
            return
        entered = (*entered, kind.name)
    for name, part in parts.items():
        yield from _paths(declarations, part, path + SEPARATOR + name, entered)


def _payload(declarations: Declarations, variant: n.VariantDecl) -> t.Type:
    fields = variant.fields or enumerate(variant.types)
    return t.Type("Shape", fields={str(name): declarations.type(ref) for name, ref in fields})


def _described(declarations: Declarations, kind: t.Type) -> tuple[str, Mapping[str, t.Type]]:
    """Return the type of a value itself, and those of its parts."""
    match kind.kind:
        case "List" | "Map":
            return kind.kind, {ITEMS: kind.element}
        case "Shape":
            return MAP.name, kind.fields or {}
        case "Record":
            defaulted, fields = declarations.defaulted(kind.name), declarations.fields(kind) or {}
            return RECORD, {
                name: x.optional() if name in defaulted else x for name, x in fields.items()
            }
        case "Variant":
            variants = declarations.program.variants.values()
            own = [info.decl for info in variants if info.type_name == kind.name]
            payloads = {x.name: _payload(declarations, x) for x in own if x.fields or x.types}
            return "".join(VARIANT + variant.name for variant in own), payloads
    is_exact = kind.kind in t.SCALARS and not kind.inexact
    return (kind.format or kind.kind) if is_exact else ANY.name, {}
