"""The types of the parts that a path selects."""

from collections.abc import Iterable, Iterator

from ..typecheck import model as t
from ..typecheck.declarations import Declarations
from ..typecheck.model import Type
from .terms import Except, Path, Selector, Step


def types_at(declarations: Declarations, whole: Type, path: Path) -> Iterator[Type]:
    """Yield the types that a value has at a path, and `Any` where its type does not say."""
    for kind in (option for option in whole.options if option.kind not in ("Never", "Unit")):
        if not path or path[0] is Step.CONTENT or kind.kind == "Any":
            yield t.ANY if path and kind.kind == "Any" else kind
        else:
            for inner in _selected(declarations, kind, path[0]):
                yield from types_at(declarations, inner, path[1:])


def _selected(declarations: Declarations, kind: Type, step: Selector) -> Iterable[Type]:
    if step is Step.KEY:
        return ()
    if (fields := declarations.fields(kind)) is not None:
        if isinstance(step, Except):
            return (field for name, field in fields.items() if name not in step.names)
        return (field for name, field in fields.items() if step in (name, Step.ANY))
    if kind.ref is t.REPLY.ref and step == "headers":
        return [t.HEADERS]
    if kind.kind == "Variant" or (kind.kind == "Map" and not kind.is_response):
        return [kind.element]
    if kind.kind == "List" and not isinstance(step, str):
        is_position = isinstance(step, int) and step >= 0
        parts = (part for at, part in enumerate(kind.parts) if at == step or not is_position)
        return parts if kind.parts else [kind.element]
    return ()
