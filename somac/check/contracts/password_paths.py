"""Decides whether a handler can name a user and succeed without having used a password.

The runtime rejects a provider's names only in calls that have hashed or checked a password.
"""

from collections.abc import Iterable

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import CallGraph

PASSWORD_BUILTINS = ("hash_password", "check_password")

_Paths = frozenset[bool]
"""For the paths that have used no password so far, whether they have named the user."""
_NONE: _Paths = frozenset()


def may_skip_password(graph: CallGraph, entry: Body, naming: n.Node) -> bool:
    """Return whether a path through `entry` reaches the call `naming`, but no password."""
    return True in _PathWalker(graph, entry, naming, {}).returning(frozenset({False}))


class _PathWalker:
    """Follows the paths through one call of a body. `known` has the outcomes of other calls."""

    def __init__(
        self, graph: CallGraph, body: Body, naming: n.Node, known: dict[tuple[int, _Paths], _Paths]
    ) -> None:
        self._graph, self._body, self._naming, self._known = graph, body, naming, known
        self._returned: set[bool] = set()

    def returning(self, paths: _Paths) -> _Paths:
        """Return the paths that leave the body without failing."""
        key = id(self._body.root), paths
        if key not in self._known:
            self._known[key] = paths  # for a recursion
            self._known[key] = self._after(self._body.root, paths).union(self._returned)
        return self._known[key]

    def _after(self, node: n.Node, paths: _Paths) -> _Paths:
        match node:
            case _ if not paths:
                return paths
            case n.If(condition, then, otherwise):
                true, false = self._split(condition, paths)
                return self._after(then, true) | self._after(otherwise or n.Unit(), false)
            case n.Require(condition):
                return self._split(condition, paths)[0]
            case n.Binary("&&" | "||"):
                return _NONE.union(*self._split(node, paths))
            case n.Binary("??", left, right):
                paths = self._after(left, paths)
                return paths | self._after(right, paths)
            case n.Match(subject, arms):
                paths = self._after(subject, paths)
                return _NONE.union(*(self._after(arm, paths) for arm in arms))
            case n.Return(value) | n.Propagate(value):
                self._returned |= (paths := self._after(value, paths))
                return _NONE if isinstance(node, n.Return) else paths
            case n.For() | n.While() | n.Lambda() | n.Try():  # may not run, or not to its end
                return paths | self._in_order(children(node), paths)
        return self._called(node, self._in_order(children(node), paths))

    def _in_order(self, nodes: Iterable[n.Node], paths: _Paths) -> _Paths:
        for node in nodes:
            paths = self._after(node, paths)
        return paths

    def _split(self, condition: n.Node, paths: _Paths) -> tuple[_Paths, _Paths]:
        """Return the paths on which a condition is true, and those on which it is false."""
        match condition:
            case n.Bool(False):  # what loading makes of `fail(401, …)`
                return _NONE, paths
            case n.Not(operand) | n.Unary("!", operand):
                return self._split(operand, paths)[::-1]
            case n.Binary("&&", left, right):
                true, false = self._split(left, paths)
                true, later = self._split(right, true)
                return true, false | later
            case n.Binary("||", left, right):
                true, false = self._split(left, paths)
                later, false = self._split(right, false)
                return true | later, false
        paths = self._after(condition, paths)
        return paths, paths

    def _called(self, node: n.Node, paths: _Paths) -> _Paths:
        """Return the paths after a node's own operation, given those after its operands."""
        if node is self._naming and paths:
            return frozenset({True})
        is_builtin = self._graph.resolution.builtin(self._body, node) is not None
        if is_builtin and isinstance(node, n.Call) and node.name in PASSWORD_BUILTINS:
            return _NONE
        for edge in self._graph.edges_at(self._body, node):
            callee = _PathWalker(self._graph, edge.callee, self._naming, self._known)
            paths = callee.returning(paths) | (_NONE if edge.kind == "call" else paths)
        return paths
