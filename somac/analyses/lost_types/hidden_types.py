"""The types that an untyped value had where it came from.

on _by_sku(rows: List) { … }
_by_sku(lines)                  // `rows` at (ANY, "sku") hides String
"""

from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from ...flow.origins import OriginFinder, Role, computed_from
from ...flow.term_graph import term_graph
from ...flow.terms import Marked, Origin, Part, Path, Step, Term, item_of
from ...flow.texts import CONTENT
from ...flow.typed_paths import types_at
from ...frontend import nodes as n
from ...frontend.program import per_program
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import literal_string
from ...typecheck import model as t
from ...typecheck.model import Type
from ...typecheck.program_types import ProgramTypes

_FIELDS_IN_RECURSION = 3
"""A recursion would extend a path by each combination of the fields that it reads."""


class Hidden(NamedTuple):
    """The type that an expression in a body has at a path."""

    body: Body
    path: Path
    type: Type


class HiddenTypes:
    """Follows values through untyped code to the nearest expressions that have a type."""

    def __init__(self, types: ProgramTypes) -> None:
        self.types, self.analyses = types, types.analyses
        self.graph = term_graph(types.declarations.program)

    @per_program
    def _parts(self) -> OriginFinder:
        return OriginFinder(self._role_of_part, further_operands=self._operands)

    @per_program
    def _contents(self) -> OriginFinder:
        return OriginFinder(self._role, further_operands=self._operands)

    @per_program
    def _ways(self) -> OriginFinder:
        return OriginFinder(lambda x: self._role(x) | Role.SOURCE, further_operands=self._operands)

    def of(self, body: Body, node: n.Node, *path: str | Step) -> list[Type]:
        """Return the types that the program gives to a value, whether it keeps them or not."""
        return [found.type for found in self.traced(body, node, path)]

    def traced(self, body: Body, node: n.Node, path: Path = ()) -> list[Hidden]:
        known, is_vague = self._at(node, path)
        if is_vague:  # only then is any code evaluated
            return list(self.in_term(self.graph.term(body, node), path))
        return [Hidden(body, path, kind) for kind in known]

    def in_term(self, term: Term, path: Path = ()) -> Iterator[Hidden]:
        finder = self._contents() if path[-1:] == CONTENT else self._parts()
        for mark, inner in finder.origins(term, path):
            yield from (Hidden(mark.body, inner, kind) for kind in self._at(mark.node, inner)[0])
            if mark.builtin == "group_by" and not inner:  # it would have Int keys, if it knew
                keys = (found.type for found in self.in_term(term, (*path, Step.KEY)))
                if any(key.kind == "Int" and not key.absence for key in keys):
                    yield Hidden(mark.body, inner, t.MAP._replace(key=t.INT))

    def on_the_way(self, term: Term, path: Path) -> list[Marked]:
        """Return all expressions that a value has passed since it had a type."""
        return [origin.mark for origin in self._ways().origins(term, path)]

    def _at(self, node: n.Node, path: Path) -> tuple[list[Type], bool]:
        """Return the known types of a part of an expression, and whether it may hide others."""
        kinds = list(types_at(self.types.declarations, self.types.of(node), path))
        if path[-1:] == CONTENT:
            return kinds, any(map(t.has_untyped_part, kinds))
        return [x for x in kinds if t.is_headers(x) or not _is_vague(x)], any(map(_is_vague, kinds))

    def _role_of_part(self, origin: Origin) -> Role:
        """A path that has become too long ends in `CONTENT`, and no longer selects the part."""
        return Role.CLEAN if origin.path[-1:] == CONTENT else self._role(origin)

    def _role(self, origin: Origin) -> Role:
        mark, path = origin
        if mark.slot or not isinstance(mark.node, n.Expr):
            return Role.PASSAGE
        known, is_vague = self._at(mark.node, path)
        if path[-1:] == (Step.KEY,):  # a Map of a known item type may still hide that of its keys
            is_vague |= self._at(mark.node, path[:-1])[1]
        role = Role.SOURCE if known or mark.builtin == "group_by" else Role.CLEAN
        is_long = sum(isinstance(step, str) for step in path) > _FIELDS_IN_RECURSION
        is_endless = is_long and id(mark.body.root) in self.graph.effects.graph.recursive()
        return role | Role.PASSAGE if is_vague and not is_endless else role

    def _operands(self, origin: Origin) -> list[Term]:
        """Return the operands whose type a computed value may have, such as those of a sum."""
        mark, operands = origin.mark, computed_from(origin)
        if not operands or self.graph.effects.at(mark.body, mark.node):
            return []
        term = partial(self.graph.term, mark.body)
        match mark.node:
            case n.Call("min" | "max" | "sum", (items,)):
                return [item_of(term(items))]
            case n.Call("sum_by" | "avg_by", (rows, field)):
                return [Part(item_of(term(rows)), literal_string(field) or "")]
            case n.Call(_, args):
                return [term(arg) for arg in args if not isinstance(arg, n.Lambda | n.Str)]
            case n.Binary("+" | "-" | "*" | "/") | n.Assign():
                return list(operands)
        return []


def _is_vague(kind: Type) -> bool:
    """Return whether a type may stand for a record, or for a Map with other keys than it says."""
    if kind.kind != "Map" or kind.key or kind.is_response:
        return kind.kind == "Any"
    has_string_keys = kind.ref is not None and bool(kind.ref.args) and not kind.ref.args[0].variable
    return kind.element.dynamic or not has_string_keys
