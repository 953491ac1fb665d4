"""Allocates Python names for the variables of one routine, unique within each function."""

from __future__ import annotations

from collections.abc import Callable

from ...resolve.code.scopes import FunctionScope, Scopes, Var
from .name_mangling import NameAllocator, python_name

_FIRST = {"param": 0, "lambda": 0, "copy": 0, "assigned": 1}
"""Allocation order: variables visible in the whole handler go first and so keep their names."""


class VariableNames:
    """The Python name of each variable. `namers` holds the name allocator of each function."""

    def __init__(self, scopes: Scopes) -> None:
        self.namers: dict[FunctionScope, NameAllocator] = {}
        self._names: dict[Var, str] = {}
        self._add(scopes.function, scopes)

    def of(self, var: Var) -> str:
        """Return the Python name of a variable."""
        return self._names[var]

    def checkpoint(self) -> Callable[[], None]:
        """Return a function that frees the names which are allocated from now on."""
        before = {namer: namer.taken.copy() for namer in self.namers.values()}

        def restore() -> None:
            for namer, taken in before.items():
                namer.taken = taken

        return restore

    def _add(self, function: FunctionScope, scopes: Scopes) -> None:
        captured = [self._names[var] for var in function.captures]
        namer = self.namers[function] = NameAllocator([*captured, "_"])
        for var in sorted(function.variables, key=lambda v: _FIRST.get(v.origin, 2)):
            self._names[var] = namer.fresh(python_name(var.name))
        for inner in scopes.functions.values():
            if inner.parent is function:
                self._add(inner, scopes)
