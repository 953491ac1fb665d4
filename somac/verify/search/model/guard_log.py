"""Instrumentation that records the conditions which a call evaluates, with their operands.

It rewrites the generated Python, so that the compiler's analyses see the program as written:

    if a < b and self.users.has(key): …
    if log.branch(1, log.compare(2, lt, a, b) and self.users.has(log.lookup(3, self.users, key))): …
"""

import ast
import itertools
import operator
from collections.abc import Callable, Iterator
from types import ModuleType
from typing import Any, NamedTuple

from somart.core.model.program_spec import STRAIGHT_METHOD

BRANCH = "branch"
COMPARISON = "compare"
LOOKUP = "lookup"
_LOG = "soma_guard_log"
_OPERATORS = "soma_operators"
_COMPARISONS = {
    ast.Eq: "eq",
    ast.NotEq: "ne",
    ast.Lt: "lt",
    ast.LtE: "le",
    ast.Gt: "gt",
    ast.GtE: "ge",
}
_TESTS = {("std", "contains"), *(("ops", name) for name in _COMPARISONS.values())}


class Guard(NamedTuple):
    """An evaluated condition. A lookup has its slot on the left and its key on the right."""

    kind: str
    outcome: bool = False
    left: Any = None
    right: Any = None


class GuardLog:
    """The latest evaluation of each condition since `guards` was cleared, oldest first."""

    def __init__(self) -> None:
        self.guards: dict[int, tuple[str, bool, Any, Any]] = {}
        """The fields of a `Guard` by the number of its condition. Plain tuples are faster."""
        self._sites = itertools.count()

    def instrumented(self, module: ModuleType, python: str) -> ast.Module:
        """Return the code of a generated module with handlers that write to this log."""
        vars(module).update({_LOG: self, _OPERATORS: operator})
        tree = ast.parse(python)
        rewriter = _Rewriter(self._sites)
        for cell in (node for node in tree.body if isinstance(node, ast.ClassDef)):
            for method in cell.body:
                is_method = isinstance(method, ast.FunctionDef | ast.AsyncFunctionDef)
                if is_method and not vars(method)["name"].startswith(
                    ("soma_keys", STRAIGHT_METHOD)
                ):
                    vars(method)["body"] = list(map(rewriter.visit, vars(method)["body"]))
        return tree

    def branches(self) -> frozenset[int]:
        """Return the number of each `if` in `guards` whose block has run."""
        guards = self.guards.items()
        return frozenset(site for site, (kind, taken, _, _) in guards if kind == BRANCH and taken)

    def branch(self, site: int, test: Any) -> Any:
        """Record the outcome of an `if`, and return its test unchanged."""
        self.guards[site] = BRANCH, bool(test), None, None
        return test

    def compare(self, site: int, test: Callable[[Any, Any], Any], left: Any, right: Any) -> Any:
        """Evaluate and record a comparison."""
        outcome = test(left, right)
        self.guards.pop(site, None)  # Insert it anew, so that it comes last.
        self.guards[site] = COMPARISON, outcome, left, right
        return outcome

    def lookup(self, site: int, slot: Any, key: Any) -> Any:
        """Record that `key` is looked up in a slot, and return the key."""
        self.guards.pop(site, None)
        self.guards[site] = LOOKUP, False, slot, key
        return key


class _Rewriter(ast.NodeTransformer):
    """Wraps each condition in a call of the log, with a number from `sites` that identifies it."""

    def __init__(self, sites: Iterator[int]) -> None:
        self._sites = sites

    def _logged(self, node: ast.expr, kind: str, *args: ast.expr) -> ast.expr:
        """Return a call of the log at the position of `node`, which errors are reported for."""
        site = ast.copy_location(ast.Constant(next(self._sites)), node)
        return ast.copy_location(ast.Call(_member(_LOG, kind, node), [site, *args], []), node)

    def visit_If(self, node: ast.If | ast.IfExp) -> ast.AST:
        self.generic_visit(node)
        node.test = self._logged(node.test, BRANCH, node.test)
        return node

    def visit_IfExp(self, node: ast.IfExp) -> ast.AST:
        return self.visit_If(node)

    def visit_Compare(self, node: ast.Compare) -> ast.AST:
        self.generic_visit(node)
        if len(node.ops) > 1 or (name := _COMPARISONS.get(type(node.ops[0]))) is None:
            return node
        test = _member(_OPERATORS, name, node)
        return self._logged(node, COMPARISON, test, node.left, *node.comparators)

    def visit_Call(self, node: ast.Call) -> ast.AST:
        self.generic_visit(node)
        if node.keywords or any(isinstance(arg, ast.Starred) for arg in node.args):
            return node
        match node.func, node.args:
            case ast.Attribute(ast.Name(module), name), [_, _] if (module, name) in _TESTS:
                return self._logged(node, COMPARISON, node.func, *node.args)
            case ast.Attribute(ast.Attribute() as slot, "get" | "has" | "delete"), [key]:
                if _is_path(slot):
                    node.args = [self._logged(key, LOOKUP, slot, key)]
        return node


def _member(owner: str, name: str, origin: ast.expr) -> ast.expr:
    """Return the expression `owner.name`, with the source position of `origin`."""
    value = ast.copy_location(ast.Name(owner, ast.Load()), origin)
    return ast.copy_location(ast.Attribute(value, name, ast.Load()), origin)


def _is_path(node: ast.expr) -> bool:
    """Return whether `node` only reads attributes, so that it can be evaluated twice."""
    return _is_path(node.value) if isinstance(node, ast.Attribute) else isinstance(node, ast.Name)
