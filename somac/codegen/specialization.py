"""The types in the second body of a hot handler whose declared types are not certain.

    on fib(n: Int) { … }        →       if type(n) is int: return the specialized body's result

That is a handler of an older edition, of a test cell, or of a program with loose types.
"""

from __future__ import annotations

from ..frontend import nodes as n
from ..resolve.name_resolution import HandlerCall
from ..resolve.scopes import Var
from .collection_types import BOOL, FLOAT, INT, INTS, NONE, STRING, join, same
from .routines import Routine
from .type_inference import TypeInference


class SpecializedTypes(TypeInference):
    """The types within one handler, assuming that its arguments have their declared types."""

    def __init__(self, base: TypeInference, routine: Routine, assumed: dict[Var, str]) -> None:
        self.routines = base.routines
        self.checked, self.types = base.checked, base.types
        self.effects = base.effects
        self.variables = {}
        self.assumed = assumed
        self.routine = routine
        self.result = NONE
        self._known = {}
        self._applied = {}
        self._changed = True
        while self._changed:
            self._changed = False
            self._known.clear()
            self.visit(routine)
        self._known.clear()

    def _result(self, routine: Routine, kind: str) -> None:
        joined = join(self.result, kind)
        if not same(joined, self.result):
            self.result = joined
            self._changed = True

    def called(self, routine: Routine, node: n.Call) -> str:
        target = self.routines.call(routine, node)
        if isinstance(target, HandlerCall) and self.routines.of(target.body.root) is self.routine:
            kinds = [self.expr(routine, a) for a in node.args]
            if NONE in kinds or self.fits(kinds):
                return self.result
        return super().called(routine, node)

    def fits(self, kinds: list[str]) -> bool:
        """Return whether arguments of these types may be passed to the specialization unchecked."""
        wanted = list(self.assumed.values())
        return len(kinds) == len(wanted) and all(
            have == want or (want == INT and have in INTS)
            for have, want in zip(kinds, wanted, strict=True)
        )


def specialized_types(kinds: TypeInference, routine: Routine) -> SpecializedTypes | None:
    """Infer types for the specialization of a handler that loops or recurses, or return None."""
    handler = routine.handler
    if handler is None or routine.native or not handler.params or kinds.checked.trusts(routine):
        return None
    declared = {"Int": INT, "Float": FLOAT, "String": STRING, "Bool": BOOL}
    wanted = [None if p.type.optional else declared.get(p.type.name) for p in handler.params]
    variables = [v for v in routine.scopes.function.variables if v.origin == "param"]
    if None in wanted or not _is_hot(routine):
        return None
    assumed = {v: kind for v, kind in zip(variables, wanted, strict=True) if kind is not None}
    return SpecializedTypes(kinds, routine, assumed)


def _is_hot(routine: Routine) -> bool:
    return any(
        isinstance(node, n.For | n.While)
        or (isinstance(node, n.Call) and node.name == routine.name)
        for node in routine.nodes
    )
