"""Escape analysis: finds unaliased Lists and Maps, so that `xs = push(xs, a)` can append in place.

An update may be done in place if every value assigned to the variable is freshly allocated and no
escaping use can run before the update. A `return` is not an escape, because it ends the handler.
`ownership.py` finds the other updates of a loop that need only one copy.
"""

from ...frontend import nodes as n
from ...frontend.ast_walk import children
from ...frontend.catalogue.builtins import has_trait
from ...resolve.code.scopes import Var
from ..naming.routines import Routine, Routines

_WITH_OPERANDS = (n.Binary, n.Call, n.Method)


class EscapeAnalysis:
    """The escape analysis of one routine."""

    def __init__(self, routines: Routines, routine: Routine) -> None:
        self.routines = routines
        self.routine = routine
        self.escapes: dict[Var, list[n.Node]] = {}
        self.shared: set[Var] = set()  # variables that may hold an aliased value
        self._operations = 0  # around the visited node
        self.starts_empty: set[Var] = set()
        self._visit(routine.body, None)
        self._find_empty_starts()

    def allows(self, node: n.Assign) -> bool:
        """Return whether this update may be done in place."""
        var = self.routine.scopes.var(node)
        if var is None or var in self.shared or var.origin not in ("let", "assigned"):
            return False
        return all(not self._before(escape, node, var) for escape in self.escapes.get(var, ()))

    def _before(self, escape: n.Node, update: n.Assign, var: Var) -> bool:
        scopes = self.routine.scopes
        around = set(scopes.loops[id(escape)]) & set(scopes.loops[id(update)])
        if around - set(var.loops):
            return True
        return scopes.order[id(escape)] < scopes.order[id(update)]

    def _find_empty_starts(self) -> None:
        """Find variables that are assigned only by `x = push(x, a)`. These start as `[]`."""
        writes: dict[Var, list[n.Node]] = {}
        for node in self.routine.nodes:
            var = self.routine.scopes.var(node)
            if var is not None and isinstance(node, (n.Assign, n.Let, n.For, n.Binding)):
                writes.setdefault(var, []).append(node)
        for var, nodes in writes.items():
            grows = all(
                isinstance(w, n.Assign) and (self._update(w) or ("",))[0] in ("push", "append")
                for w in nodes
            )
            if var.origin == "assigned" and grows:
                self.starts_empty.add(var)

    # --- traversal: `parent` is the node that consumes a name's value -----------------------------

    def _visit(self, node: n.Node, parent: n.Node | None) -> None:
        scopes = self.routine.scopes
        if isinstance(node, n.Name):
            var = scopes.var(node)
            if var is not None and not self._is_non_escaping(node, parent):
                self.escapes.setdefault(var, []).append(node)
            return
        if isinstance(node, n.Lambda):
            function = scopes.functions.get(id(node))
            if function is None:
                return  # inside an interpolation that is treated as literal text
            self.shared.update(function.captures)
            self.shared.update(function.copies)
        if isinstance(node, _WITH_OPERANDS):
            self._operations += 1
        if isinstance(node, (n.Let, n.Assign)):
            self._record_write(node)
            if isinstance(node, n.Assign) and (update := self._update(node)) is not None:
                for argument in update[1]:
                    self._visit(argument, node)
                return
        for child in children(node):
            self._visit(child, node)
        if isinstance(node, _WITH_OPERANDS):
            self._operations -= 1

    def _record_write(self, node: n.Let | n.Assign) -> None:
        var = self.routine.scopes.var(node)
        if var is None:
            return
        if isinstance(node, n.Assign) and self._update(node) is not None:
            if self._operations:  # an earlier operand may hold the value: `xs + if … { xs = … }`
                self.shared.add(var)
        elif not self._is_allocation(node.value) or (isinstance(node, n.Assign) and node.op != "="):
            self.shared.add(var)

    def _update(self, node: n.Assign) -> tuple[str, tuple[n.Expr, ...]] | None:
        return self.routines.resolution.update(self.routine.source, node)

    def _is_allocation(self, value: n.Expr) -> bool:
        """Return whether an expression evaluates to a new, unaliased List or Map."""
        if isinstance(value, n.ListLit):
            return True
        return has_trait(self._builtin(value)[0], "fresh")

    def _is_non_escaping(self, node: n.Name, parent: n.Node | None) -> bool:
        """Return whether this use of a variable cannot create an alias of its value."""
        if isinstance(parent, n.Call):
            name, args = self._builtin(parent)
            return has_trait(name, "borrows") and (args[0] is node or name in ("print", "join"))
        if isinstance(parent, (n.Field, n.Method)):
            return parent.target is node
        if isinstance(parent, n.Binary):
            return parent.op != "??"
        return isinstance(parent, n.Hole | n.Return | n.Unary | n.If | n.While)

    def _builtin(self, node: n.Expr) -> tuple[str, tuple[n.Node, ...]]:
        """Return the name and arguments of the builtin that `node` calls.

        The name is empty for any other expression, including a handler call, which may retain its
        arguments.
        """
        if not isinstance(node, n.Call):
            return "", ()
        is_builtin = self.routines.resolution.builtin(self.routine.source, node)
        return (node.name, node.args) if is_builtin else ("", ())
