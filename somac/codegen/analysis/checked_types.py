"""Decides which of the checker's types are certain at run time, so that code may rely on them.

They are certain, because conversions enforce them, unless `[serve] types` is "loose" or the
program has type errors. Tests may break them, and `[native]` handlers have others.
"""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...resolve.code.call_syntax import calls
from ...resolve.code.scopes import Var
from ...typecheck import infer
from ...typecheck.model import Type
from ..naming.routines import Routine, Routines
from .collection_types import ANY, BOOL, FLOAT, INT, LIST, NAT, NONE, STRING

WITHOUT_DETAIL = frozenset({FLOAT, STRING, BOOL})
"""The checked types to which the generator has nothing to add."""


def refined(checked: str, derived: str) -> str:
    """Return the checked type, with the sign or the items of the type that the generator derived.

    NONE is kept, because a fixpoint that started from Int could never arrive at NAT.
    """
    adds_detail = derived in (checked, NONE) or (checked, derived) == (INT, NAT)
    return derived if checked == ANY or adds_detail else checked


class CheckedTypes:
    """The checker's types as the generator names them. An uncertain type is ANY."""

    def __init__(self, routines: Routines, validated: bool) -> None:
        """`validated` says that the arguments of requests are checked against their types."""
        self.types = infer(routines.program)
        self._routines, self._validated = routines, validated
        self._enforced = validated and self.types.are_enforced
        # Markup passes for a String, but is no `str`.
        names = {call.name for routine in routines for call in calls(routine.nodes)}
        has_markup = not names.isdisjoint(("markup", "trusted_html"))
        self._provable = {INT, FLOAT, BOOL, LIST} | (set() if has_markup else {STRING})

    @property
    def assumptions(self) -> tuple[bool, bool, set[str]]:
        """All that these types depend on in the rest of the program."""
        return self._validated, self._enforced, self._provable

    def trusts(self, routine: Routine) -> bool:
        """Return whether a routine's values have their checked types."""
        return self._enforced and routine.cell.kind != "test" and not routine.native

    def of(self, routine: Routine, node: n.Node) -> str:
        """Return the type of an expression that needs no conversion.

        A value that is present only because of an earlier test may have been deleted since.
        """
        if not self.trusts(routine) or id(node) in self.types.facts.narrowed:
            return ANY
        return self._exactly(self.types.of(node))

    def parameters(self) -> Iterator[tuple[Var, str]]:
        """Yield each parameter whose arguments are checked, with its type."""
        if not self._validated:
            return
        for routine in self._routines:
            if routine.handler is not None and not routine.native:
                variables = (v for v in routine.scopes.function.variables if v.origin == "param")
                declared = self.types.declarations.accepted(routine.handler)
                if self.trusts(routine):
                    yield from zip(variables, map(self._exactly, declared), strict=True)

    def is_certain(self, checked: Type) -> bool:
        """Return whether a value of a type, unless it is `()`, has that type's Python class."""
        return not checked.inexact and checked.kind in self._provable

    def _exactly(self, checked: Type) -> str:
        return checked.kind if self.is_certain(checked) and not checked.absence else ANY
