"""Decides which of the checker's types are certain at run time, so that code may rely on them.

They are certain, because conversions enforce them, unless the program has type errors. Tests may
break them.
"""

from collections import defaultdict

from ...frontend import nodes as n
from ...frontend.program import tracked
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.scopes import Var
from ...typecheck import ProgramTypes, infer
from ...typecheck.conversions import Action
from ...typecheck.model import MAPS, Type
from ...typecheck.refinements import Refinements
from ..naming.routines import Routine, Routines
from . import kinds as k


@tracked
def _refinements(types: ProgramTypes, body: Body) -> Refinements:
    return Refinements(types, body)


class CheckedTypes:
    """The checker's types as the kinds of `kinds.py`. An uncertain type is ANY."""

    def __init__(self, routines: Routines) -> None:
        self.routines = routines
        self.types = infer(routines.program)
        self._enforced = self.types.are_enforced
        # Markup passes for a String, but is no `str`.
        names = {call.name for routine in routines for call in calls(routine.nodes)}
        self._has_markup = not names.isdisjoint(("markup", "trusted_html"))
        self._variables: dict[Routine, dict[Var, str]] = {}

    @property
    def assumptions(self) -> tuple[bool, bool]:
        """All that these types depend on in the rest of the program."""
        return self._enforced, self._has_markup

    def trusts(self, routine: Routine) -> bool:
        """Return whether a routine's values have their checked types."""
        return self._enforced and routine.cell.kind != "test"

    def of(self, routine: Routine, node: n.Node) -> str:
        """Return the kind of an expression after its conversion."""
        if (conversion := self.types.conversion(node)) is not None:
            return k.BOOL if conversion.action is Action.CONDITION else k.ANY
        # A value that is present only because of an earlier test may have been deleted since.
        if not self.trusts(routine) or id(node) in self.types.facts.narrowed:
            return k.ANY
        return self._kind(self.types.of(node), self._is_refined(routine, node))

    def variable(self, routine: Routine, var: Var) -> str:
        """Return the kind that covers all values of a variable."""
        if not self.trusts(routine):
            return k.ANY
        if routine not in self._variables:
            self._variables[routine] = self._kinds_of_variables(routine)
        return self._variables[routine].get(var, k.ANY)

    def is_certain(self, checked: Type) -> bool:
        """Return whether a value of a type, unless it is `()`, has that type's Python class."""
        if checked.kind == "String":
            return not self._has_markup
        return not checked.inexact and checked.kind in ("Int", "Float", "Bool", "List", "Lambda")

    def _is_refined(self, routine: Routine, node: n.Node) -> bool:
        return _refinements(self.types, routine.source).holds(node)

    def _kind(self, checked: Type, is_refined: bool = False) -> str:
        if checked.absence:
            return k.ANY
        if is_refined and checked.kind in ("Int", "String"):
            return k.NAT if checked.kind == "Int" else k.STRING
        if is_refined and all(option.kind in MAPS for option in checked.options):
            return k.MAP
        return checked.kind if self.is_certain(checked) else k.ANY

    def _kinds_of_variables(self, routine: Routine) -> dict[Var, str]:
        scopes = routine.scopes
        written = defaultdict[Var, list[str]](list)
        parameters = [var for var in scopes.function.variables if var.origin == "param"]
        declared = self.types.declarations.accepted(routine.handler) if routine.handler else ()
        for var, checked in zip(parameters, declared, strict=False):
            written[var].append(self._kind(checked))
        for var in parameters[len(declared) :]:
            written[var].append(k.ANY)
        for node in routine.nodes:
            if not isinstance(node, (n.Name, n.Call)) and (target := scopes.var(node)) is not None:
                written[target].append(self._assigned_by(routine, node))
        for function in scopes.functions.values():
            for outer, copy in function.copies.items():
                written[copy] += written[outer]
        return {var: k.common(kinds) for var, kinds in written.items()}

    def _assigned_by(self, routine: Routine, node: n.Node) -> str:
        """Return the kind of the value that a statement, lambda or pattern gives its variable."""
        if self.types.conversion(node) is not None:
            return k.ANY
        assigned = self.types.facts.assigned.get(id(node))
        match node:
            case n.Let() | n.Assign(op="="):
                return self.of(routine, node.value)
            case n.Assign() if assigned and self.of(routine, node.value) != k.ANY:
                return self._kind(assigned, self._is_refined(routine, node))
            case n.For() if assigned:
                return self._kind(assigned, self._is_refined(routine, node.iterable))
        return k.ANY
