"""Decides whether the patterns of a `match` cover every value of a type."""

from collections.abc import Iterator, Mapping, Sequence

from ...frontend import nodes as n
from ...frontend.base.limits import TYPE_SIZE, TYPED_DEPTH
from .. import model as t
from ..declarations import Declarations
from ..model import Type

_Row = Sequence[n.Node]
_Parts = Mapping[object, Type]
_ANYTHING = n.Wildcard()


class Coverage:
    """Splits the first column of a matrix of patterns by constructor, and recurses.

    A dynamic value is taken to have the type that its patterns suggest. A match that is too large
    to decide counts as exhaustive, so it is checked at run time.
    """

    def __init__(self, declarations: Declarations) -> None:
        self._declarations = declarations
        self._steps = 0

    def covers(self, rows: Sequence[_Row], columns: Sequence[Type], depth: int = 0) -> bool:
        """Return whether some row matches, whichever values the columns have."""
        self._steps += 1
        if not rows:
            return False
        if (
            self._steps > TYPE_SIZE
            or depth > TYPED_DEPTH
            or any(all(map(_is_open, row)) for row in rows)
        ):
            return True
        for tag, parts in self._constructors(columns[0], [row[0] for row in rows]):
            opened = ((_subpatterns(row[0], tag, parts), row[1:]) for row in rows)
            matching = [[*inner, *rest] for inner, rest in opened if inner is not None]
            if not self.covers(matching, [*parts.values(), *columns[1:]], depth + 1):
                return False
        return True

    def _constructors(self, kind: Type, patterns: _Row) -> Iterator[tuple[object, _Parts]]:
        """Yield each form that a value may have, with the types of its parts."""
        if all(map(_is_open, patterns)):
            yield None, {}
            return
        if kind.absence or kind.kind == "Unit":
            yield n.Unit(), {}
        matched = self._suggested(patterns) if kind.dynamic else kind
        for option in matched.options:
            if option.kind == "Bool":
                yield from ((n.Bool(value), {}) for value in (True, False))
            elif option.kind == "Variant":
                for name, decl in self._declarations.program.sums[option.name].items():
                    refs = (*enumerate(decl.types), *decl.fields)
                    yield name, {at: self._declarations.type(ref) for at, ref in refs}
            elif option.kind == "List":
                most = max(len(p.items) if isinstance(p, n.ListPattern) else 0 for p in patterns)
                lists = (
                    [option.parts]
                    if option.parts
                    else [(option.element,) * k for k in range(most + 2)]
                )
                for items in lists:
                    yield list, dict(enumerate(items))
            elif option.kind in t.MAPS:
                fields = self._declarations.fields(option) or {}
                named = (f for p in patterns if isinstance(p, n.MapPattern) for f, _ in p.fields)
                yield dict, {name: fields.get(name, t.ANY).when_read for name in named}
            elif option.kind != "Unit":
                yield None, {}

    def _suggested(self, patterns: _Row) -> Type:
        for pattern in patterns:
            match pattern:
                case n.VariantPattern(name) if name in self._declarations.program.variants:
                    return Type("Variant", self._declarations.program.variants[name].type_name)
                case n.LiteralPattern(n.Bool()):
                    return t.BOOL
                case n.ListPattern():
                    return t.LIST
                case n.MapPattern():
                    return t.MAP
        return t.ANY


def _is_open(pattern: n.Node) -> bool:
    return isinstance(pattern, n.Wildcard | n.Binding)


def _subpatterns(pattern: n.Node, tag: object, parts: _Parts) -> _Row | None:
    """Return the patterns for the parts of a constructor, or None if `pattern` excludes it."""
    inner: dict[object, n.Node] = {}
    match pattern:
        case n.LiteralPattern(value):
            matches = value == tag
        case n.VariantPattern(name, items=items, fields=fields):
            inner = dict((*enumerate(items), *fields))
            is_whole = pattern.rest or inner.keys() == parts.keys()
            matches = is_whole and name.rpartition(".")[2] == tag
        case n.ListPattern(items, rest):
            inner = dict(enumerate(items))
            matches = tag is list and (
                len(items) <= len(parts) if rest else len(items) == len(parts)
            )
        case n.MapPattern(fields):
            inner, matches = dict(fields), tag is dict
        case _:
            matches = _is_open(pattern)
    return [inner.get(at, _ANYTHING) for at in parts] if matches else None
