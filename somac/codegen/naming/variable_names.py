"""Allocates Python names for the variables and the temporaries of one routine."""

from collections.abc import Callable, Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.syntax.shorthands import spread_binding
from ...resolve.code.scopes import FunctionScope, Scopes, Var
from .name_mangling import NameAllocator, python_name
from .value_names import value_name

_FIRST = {"param": 0, "lambda": 0, "copy": 0, "assigned": 1}
"""Allocation order: variables visible in the whole handler go first and so keep their names."""

RULE_PARAMETERS = ("_soma_rows", "_soma_old", "_soma_partners", "_soma_probe")
"""The parameters that the methods of a rule have besides its variables."""


class VariableNames:
    """The Python name of each variable, which is unique within its function.

    The name of a temporary is unique within the whole routine, because a `:=` in a comprehension
    assigns in the function around it. `unnamed` has the variables that a shorthand introduces,
    which count as temporaries, each with the name of its value.
    """

    def __init__(self, scopes: Scopes, nodes: Sequence[n.Node]) -> None:
        self._names: dict[Var, str] = {}
        self._add(scopes.function, scopes)
        self._temporaries = NameAllocator([*self._names.values(), *RULE_PARAMETERS])
        self.unnamed = {var: name for node, name in _unnamed(nodes) if (var := scopes.var(node))}
        for var, name in self.unnamed.items():
            self._names[var] = self.temporary(name)

    def of(self, var: Var) -> str:
        """Return the Python name of a variable."""
        return self._names[var]

    def temporary(self, name: str) -> str:
        """Allocate `_name`, with a number if a variable or another temporary is called that."""
        return self._temporaries.fresh(f"_{name}")

    def avoid(self, other: VariableNames) -> None:
        """Keep later temporaries apart from the variables of another routine."""
        self._temporaries.taken.update(other._names.values())

    def checkpoint(self) -> Callable[[], None]:
        """Return a function that frees the names which are allocated from now on."""
        taken = self._temporaries.taken.copy()

        def restore() -> None:
            self._temporaries.taken = taken

        return restore

    def _add(self, function: FunctionScope, scopes: Scopes) -> None:
        captured = [self._names[var] for var in function.captures]
        namer = NameAllocator([*captured, "_"])
        for var in sorted(function.variables, key=lambda v: _FIRST.get(v.origin, 2)):
            self._names[var] = namer.fresh(python_name(var.name))
        for inner in scopes.functions.values():
            if inner.parent is function:
                self._add(inner, scopes)


def _unnamed(nodes: Sequence[n.Node]) -> Iterator[tuple[n.Node, str]]:
    """Yield the declarations that `T { ...r }` and destructuring expand to, with a name each."""
    for node in nodes:
        if binding := spread_binding(node):
            yield binding, value_name(node)
        elif isinstance(node, n.Let) and node.name.endswith(f" {n.PARTS}"):
            yield node, value_name(node.value)
        elif isinstance(node, n.For) and node.name.endswith(f" {n.PARTS}"):
            yield node, value_name(n.Method(node.iterable, n.INDEX, ()))
