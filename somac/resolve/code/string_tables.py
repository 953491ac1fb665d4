"""The long Maps of fixed strings in a program, such as the translations of its pages.

Analyses that follow each call into its helpers would otherwise visit every entry for every call.
"""

from collections.abc import Callable, Collection, Iterator, Mapping

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.limits import TABLE_ENTRIES
from ...frontend.program import Program, per_program
from .call_syntax import literal_string


def table_entries(program: Program, node: n.Node) -> Mapping[str, n.Expr] | None:
    """Return the values of a long Map of fixed strings by their keys, or None for other nodes."""
    return _string_tables(program).get(id(node)) if type(node) is n.MapLit else None


@per_program
def _string_tables(program: Program) -> dict[int, dict[str, n.Expr]]:
    return {
        id(node): {literal_string(key) or "": value for key, value in node.entries}
        for cell in program.cells
        for node in walk(cell)
        if type(node) is n.MapLit and len(node.args) > 2 * TABLE_ENTRIES
        if None not in map(literal_string, node.args)
    }


class LazyEntries[V](Mapping[str, V]):
    """A Mapping that computes each value once, when it is first read."""

    def __init__(self, keys: Collection[str], compute: Callable[[str], V]) -> None:
        self._keys, self._compute = keys, compute
        self._known: dict[str, V] = {}

    def __getitem__(self, key: str) -> V:
        if key not in self._known:
            if key not in self._keys:
                raise KeyError(key)
            self._known[key] = self._compute(key)
        return self._known[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._keys)

    def __len__(self) -> int:
        return len(self._keys)
