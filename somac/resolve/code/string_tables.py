"""The long Maps of fixed strings in a program, such as the translations of its pages.

Analyses that follow each call into its helpers would otherwise visit every entry for every call.
"""

from collections.abc import Callable, Collection, Iterator, Mapping

from ...frontend import nodes as n
from ...frontend.base.limits import TABLE_ENTRIES
from .call_syntax import literal_string


def table_entries(node: n.Node) -> Mapping[str, n.Expr] | None:
    """Return the values of a long Map of fixed strings by their keys, or None for other nodes."""
    if type(node) is not n.MapLit or len(node.args) <= 2 * TABLE_ENTRIES:
        return None
    if node.cached_table is None:
        is_fixed = None not in map(literal_string, node.args)
        entries = {literal_string(key): value for key, value in node.entries} if is_fixed else {}
        object.__setattr__(node, "cached_table", entries)
    return node.cached_table or None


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
