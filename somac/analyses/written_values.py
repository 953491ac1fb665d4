"""What a write stores over an existing row, for each chain of calls that leads to it."""

from functools import partial

from somart.core.model.stored_types import NORMALIZERS

from ..flow import terms as t
from ..flow.origins import OriginFinder, Role, computed_from
from ..flow.term_graph import term_graph
from ..flow.terms import ABSENT, Origin, Path, Term
from ..flow.texts import Piece
from ..frontend import nodes as n
from ..frontend.program import Program, per_program
from ..resolve.code.bodies import Body
from ..resolve.code.callgraph import CallEdge
from ..typecheck import infer

MAX_CALLS = 4
Calls = tuple[CallEdge, ...]
"""The calls that lead to a body, outermost first."""


def is_served(program: Program, body: Body) -> bool:
    """Return whether code runs on a node, other than in a migration."""
    return not body.is_test and body.root.span.source not in program.migration_files


def is_normalizer(origin: Origin) -> bool:
    """Return whether an origin only respells its argument, which is then reported too."""
    return origin.mark.builtin in (*NORMALIZERS, "to_string") and not origin.path


@per_program
def written_values(program: Program) -> WrittenValues:
    return WrittenValues(program)


class WrittenValues:
    """Follows a value to where it is made or read, or to a parameter of the outermost caller."""

    def __init__(self, program: Program) -> None:
        self._graph, self._types = term_graph(program), infer(program)
        self._finder = OriginFinder(self._role, further_operands=self._normalized)
        self._defaults: dict[int, dict[int, bool]] = {}

    def pieces(self, calls: Calls, body: Body, node: n.Node, path: Path = ()) -> list[Piece]:
        """Return all that the part at `path` of an expression may be."""
        term = self._graph.term(body, node)
        for call in reversed(calls):
            inside = partial(t.Function, self._graph.function(call.callee).parameters, term)
            term = t.Invocation(inside, [self._graph.term(call.caller, arg) for arg in call.args])
        texts = self._finder.texts(term, path, is_closed=False)
        return [piece for (piece,) in texts if piece != ABSENT]

    def _role(self, origin: Origin) -> Role:
        mark, path = origin
        # The default of `orders[id] ?? { … }` or `old?.note ?? ""` belongs to a new row.
        is_of_field = self._defaults_in(mark.body).get(id(mark.node))
        if is_of_field or (path and is_of_field is not None):
            return Role.CLEAN
        if is_normalizer(origin):
            return Role.SOURCE | Role.PASSAGE
        use = self._graph.effects.at(mark.body, mark.node)
        if (use and use.slot) or computed_from(origin) is not None:
            return Role.SOURCE
        if isinstance(mark.node, n.Unit) and not path:
            return Role.SOURCE
        given = self._types.of(mark.node)
        fields = self._types.declarations.fields(given) if given.kind == "Record" else None
        is_lacking = fields and path and isinstance(path[0], str) and path[0] not in fields
        return Role.CLEAN if is_lacking else Role.PASSAGE

    def _normalized(self, origin: Origin) -> list[Term]:
        return list(computed_from(origin) or ())[:1] if is_normalizer(origin) else []

    def _defaults_in(self, body: Body) -> dict[int, bool]:
        """Return the defaults of `??` and `?.`, each with whether it stands for a field."""
        if id(body.root) not in self._defaults:
            defaults = self._defaults[id(body.root)] = {}
            for node in self._graph.effects.resolution.nodes(body):
                match node:
                    case n.Binary("??", value, default):
                        defaults[id(default)] = isinstance(value, n.Match)
                    case n.Match(_, (n.Arm(body=n.Unit() as default), *_), sugar=True):
                        defaults[id(default)] = True
        return self._defaults[id(body.root)]
