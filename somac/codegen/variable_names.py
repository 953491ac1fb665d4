"""The Python names of the variables of one routine, each unique in its function."""

from __future__ import annotations

from ..resolve.scopes import FunctionScope, Scopes, Var
from .name_mangling import NameAllocator, python_name

_FIRST = {"param": 0, "lambda": 0, "copy": 0, "assigned": 1}
"""Variables that the whole handler sees are named first, so that they keep their own names."""


class VariableNames:
    """Look-up by variable; `namers` has, for each function, the names that are taken in it."""

    def __init__(self, scopes: Scopes) -> None:
        self.namers: dict[FunctionScope, NameAllocator] = {}
        self._names: dict[Var, str] = {}
        self._add(scopes.function, scopes)

    def of(self, var: Var) -> str:
        """The Python name of a variable."""
        return self._names[var]

    def _add(self, function: FunctionScope, scopes: Scopes) -> None:
        captured = [self._names[var] for var in function.captures]
        namer = self.namers[function] = NameAllocator([*captured, "_"])
        for var in sorted(function.variables, key=lambda v: _FIRST.get(v.origin, 2)):
            self._names[var] = namer.fresh(python_name(var.name))
        for inner in scopes.functions.values():
            if inner.parent is function:
                self._add(inner, scopes)
