"""The types that an untyped value had where it came from.

on _by_sku(rows: List) { … }
_by_sku(lines)                  // `rows` at [*].sku hides String
"""

from collections.abc import Iterable, Iterator

from ...frontend import nodes as n
from ...resolve.code.call_syntax import literal_string
from .. import model as t
from ..model import Type
from ..origins import DEEP, EACH, Part, Path, ValueOrigins
from ..program_types import ProgramTypes


class HiddenTypes:
    """Follows values through untyped code to the nearest expressions that have a type."""

    def __init__(self, types: ProgramTypes) -> None:
        self._types = types
        self.origins = ValueOrigins(types.signatures.graph)

    def of(self, *parts: Part | None) -> list[Type]:
        """Return the types that the program gives to a value, whether it keeps them or not."""
        return [*kinds for _, kinds in self.traced(parts)]

    def traced(self, parts: Iterable[Part | None]) -> Iterator[tuple[Part, list[Type]]]:
        """Yield each origin up to the typed ones, with the types that it is known to have."""
        pending, seen = list(parts), set()
        for part in pending:  # grows during iteration
            if part is None or part.key in seen:
                continue
            seen.add(part.key)
            kinds = list(self._at(self._types.of(part.node), part.path))
            is_deep = part.path[-1:] == (DEEP,)
            if any(map(t.has_untyped_part if is_deep else _is_vague, kinds)):
                pending += self.origins.of(part)
            known = [x for x in kinds if is_deep or t.is_headers(x) or not _is_vague(x)]
            yield part, known + self._int_groups(part)

    def _at(self, whole: Type, path: Path) -> Iterator[Type]:
        """Yield the types that a value has at a path, and `Any` where its type does not say."""
        for kind in (option for option in whole.options if option.kind not in ("Never", "Unit")):
            if not path or path[0] == DEEP or kind.kind == "Any":
                yield t.ANY if path and kind.kind == "Any" else kind
                continue
            step, rest = path[0], path[1:]
            inner: Iterable[Type] = ()
            if (fields := self._types.declarations.fields(kind)) is not None:
                inner = (field for name, field in fields.items() if step in (name, EACH))
            elif kind.ref is t.REPLY.ref and step == "headers":
                inner = [t.HEADERS]
            elif kind.kind == "Variant" or (kind.kind == "Map" and not kind.is_response):
                inner = [kind.element]
            elif kind.kind == "List" and step == EACH:
                inner = kind.parts or [kind.element]
            yield from (*self._at(field, rest) for field in inner)

    def _int_groups(self, part: Part) -> list[Type]:
        """Return the type with Int keys that `group_by` would have, if it knew its rows."""
        match part:
            case Part(node=n.Call("group_by", (rows, by)), path=()):
                key = part.of(rows, EACH, literal_string(by) or EACH)
                keys = self.of(part.of(by.body) if isinstance(by, n.Lambda) else key)
                return [
                    t.MAP._replace(key=t.INT) for x in keys if x.kind == "Int" and not x.absence
                ]
        return []


def _is_vague(kind: Type) -> bool:
    """Return whether a type may stand for a record, or for a Map with other keys than it says."""
    if kind.kind != "Map" or kind.key or kind.is_response:
        return kind.kind == "Any"
    has_string_keys = kind.ref is not None and bool(kind.ref.args) and not kind.ref.args[0].variable
    return kind.element.dynamic or not has_string_keys
