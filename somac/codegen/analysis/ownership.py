"""Ownership analysis: finds the updates of a variable that may be in place after a first copy.

    for x in xs { acc = { items: push(acc.items, x), total: acc.total + x } }

Here `acc.items` flows through `push` back to its own path, and nothing in the loop keeps an alias
of it or of `acc`. What happens before and after the loop does not matter, because the first update
makes a copy (`somart/core/std/containers/copy_on_write.py`).

A region is a loop, a builtin that applies a lambda, or a helper that is given the variable.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import BUILTINS, HIGHER_ORDER, has_trait
from ...frontend.syntax.shorthands import spread_binding
from ...plan.pipelines import Instance, pipelines_of
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import is_outside
from ...resolve.code.name_resolution import HandlerCall
from ...resolve.code.scopes import Var
from ...typecheck import infer
from ...typecheck.conversions import Action
from ..naming.routines import Routine, Routines
from .collection_types import BOOL, FLOAT, INT, LIST, MAP, STRING


class Computed(NamedTuple):
    """A key that depends only on variables, so it has one value throughout a statement."""

    expr: n.Node
    variables: tuple[Var | None, ...]


Key = str | Computed | None
Path = tuple[Key, ...]
"""The keys that lead from a variable to a part of its value. None stands for any key."""

Retention = Sequence[Path]
"""The parts of a value of which its consumer may keep an alias."""
WHOLE: Retention = ((),)
ITEMS: Retention = ((None,),)
NOTHING: Retention = ()

_MAX_CALL_DEPTH = 4
_SCALARS = (BOOL, FLOAT, INT, STRING)
_DECLARATIONS = (n.Let, n.For, n.Binding, n.PrefixPattern, n.Lambda)
_KEY_PARTS = (n.Name, n.Field, n.Str, n.Hole, n.Int, n.Binary)
_STATIC_ANNOTATIONS = frozenset({"bounded", "deterministic", "scan", "single_shard"})
_PATH_PRESERVING = (Action.CHECK, Action.COMPLETE, Action.WIDEN)


@dataclass(eq=False, repr=False)
class Ownership:
    """What a region of `routine` does with `var`, at a `depth` of calls. Keys are node ids."""

    routine: Routine
    var: Var
    depth: int
    updates: dict[int, str | Ownership] = field(default_factory=dict)
    """For each update, the method of `CopyOnWrite`, or the helper that performs it."""
    checks: set[int] = field(default_factory=set)
    """The type checks that may skip the items which have not changed."""
    updated: list[Path] = field(default_factory=list)
    retained: list[Path] = field(default_factory=list)
    sees_old_value: bool = False

    @property
    def is_exclusive(self) -> bool:
        """Whether no code can tell that the updates are in place."""
        return not self.sees_old_value and not any(
            len(alias) <= len(path) and _overlap(alias, path)
            for alias in self.retained
            for path in self.updated
        )


def _overlap(first: Path, second: Path) -> bool:
    """Return whether one path may be a prefix of the other."""
    pairs = zip(first, second, strict=False)
    return all(a == b or not isinstance(a, str) or not isinstance(b, str) for a, b in pairs)


def _declared_in(routine: Routine, root: n.Node) -> set[Var | None]:
    declared = {routine.scopes.var(x) for x in walk(root) if isinstance(x, _DECLARATIONS)}
    for node in walk(root):
        if (function := routine.scopes.functions.get(id(node))) is not None:
            declared.update(function.variables)
    return declared


class OwnershipAnalysis:
    """Analyses the regions of one routine, which is `depth` calls away from an outer region."""

    def __init__(self, routines: Routines, instance: Instance, depth: int = 0) -> None:
        self.routines = routines
        self.routine = routines.of(instance.body.root)
        self.types = infer(routines.program)
        self.depth = depth
        self._instance = instance
        self._helpers: dict[tuple[Routine, int, bool, int], Ownership] = {}

    def of_region(self, region: n.For | n.While | n.Call) -> list[Ownership]:
        """Return the variables that a region updates or checks, and has to itself."""
        tracers = []
        if isinstance(region, n.Call) and region.name == "reduce":
            tracers.append(self._trace_accumulator(region.args[-1]))
        for var in self._outer_variables(region):
            tracer = _Tracer(self, var)
            tracer.statement(region.body if isinstance(region, n.For) else region)
            tracers.append(tracer)
        traced = (tracer.ownership for tracer in tracers)
        return [x for x in traced if x.is_exclusive and (x.updates or x.checks)]

    def _outer_variables(self, region: n.Node) -> list[Var]:
        """Return the variables from outside a region that it may update or check."""
        scopes, users = self.routine.scopes, list[n.Node]()
        for node in walk(region):
            if isinstance(node, n.Assign) and self._may_be_collection(node.value):
                users.append(node)
            elif self.checks_items(node):
                users += walk(node)
        if not users:
            return []
        declared = _declared_in(self.routine, region)
        used = dict.fromkeys(map(scopes.var, users))
        return [var for var in used if var is not None and var not in declared]

    def outlives_failure(self, var: Var, inner: n.Node) -> bool:
        """Return whether the code after a `try` can read a variable, if `inner` fails."""
        around = (x for x in self._attempts if any(node is inner for node in walk(x)))
        return any(var not in _declared_in(self.routine, attempt) for attempt in around)

    def needs_old_value(self, node: n.Assign) -> bool:
        """Return whether a variable must keep its value if the new one fails its type check."""
        var, is_checked = self.routine.scopes.var(node), self.types.conversion(node) is not None
        return is_checked and var is not None and self.outlives_failure(var, node)

    def _may_be_collection(self, value: n.Expr) -> bool:
        return self.types.of(value).kind not in _SCALARS

    @cached_property
    def _attempts(self) -> list[n.Try]:
        return [node for node in self.routine.nodes if isinstance(node, n.Try)]

    def _trace_accumulator(self, step: n.Expr) -> _Tracer:
        """Trace the lambda of a `reduce`, whose result is its next accumulator."""
        assert isinstance(step, n.Lambda)
        variables = self.routine.scopes.variables
        if len(step.params) == 1:
            tracer = _Tracer(self, variables[id(step)], result=("acc",))
            tracer.statement(step.body, is_result=True)
        else:
            assert isinstance(step.body, n.Block)
            accumulator, *statements = step.body.statements
            tracer = _Tracer(self, variables[id(accumulator)], result=())
            tracer.statements(statements, is_result=True)
        return tracer

    def of_helper(self, call: n.Call, position: int, is_stored: bool) -> Ownership | None:
        """Return what the handler of a call does with an argument, or None if that is unknown.

        `is_stored` says that the result replaces the argument.
        """
        target = self.routines.call(self.routine, call)
        is_too_deep = self.depth == _MAX_CALL_DEPTH  # which also ends a recursion
        if not isinstance(target, HandlerCall) or self.is_query(call) or is_too_deep:
            return None
        helper = self.routines.of(target.body.root)
        is_opaque = helper.native or helper.in_steps or is_outside(helper.source)
        if is_opaque or not helper.source.takes(len(call.args)):
            return None
        if (key := (helper, position, is_stored, self.depth)) not in self._helpers:
            instance = pipelines_of(self.routines.program).of(helper.source)
            analysis = OwnershipAnalysis(self.routines, instance, self.depth + 1)
            analysis._helpers = self._helpers
            params = [var for var in helper.scopes.function.variables if var.origin == "param"]
            tracer = _Tracer(analysis, params[position], result=() if is_stored else None)
            tracer.statement(helper.body, is_result=True)
            self._helpers[key] = tracer.ownership
        return self._helpers[key]

    def can_copy(self, helper: Routine) -> bool:
        """Return whether a helper can be a plain method of this routine's cell."""
        if helper.handler is None or not _STATIC_ANNOTATIONS.issuperset(helper.handler.annotations):
            return False  # the runtime would not wrap the copy
        if helper.cell is self.routine.cell:
            return True
        # Slots, signals and jobs belong to the cell of the code that uses them.
        is_pure = not effects_of(self.routines.program).summary(helper.source)
        return is_pure and self.routine.cell.kind != "test"

    def is_query(self, node: n.Node) -> bool:
        """Return whether a node is part of a query, which may use its operands later."""
        plan = self._instance
        return any(id(node) in ids for ids in (plan.deferred, plan.stages, plan.runs, plan.calls))

    def builtin(self, node: n.Node) -> str:
        """Return the name of the builtin that a node calls at once, or ""."""
        if not isinstance(node, n.Call) or self.is_query(node):
            return ""
        return node.name if self.routines.resolution.builtin(self.routine.source, node) else ""

    def bypasses_handler(self, node: n.Assign) -> bool:
        """Return whether `xs = push(xs, x)` means the builtin although a handler has its name."""
        is_update = self.routines.resolution.update(self.routine.source, node) is not None
        return is_update and not self.builtin(node.value)

    def applies_lambda(self, call: n.Call) -> bool:
        """Return whether a call is done with its inline lambda when it returns."""
        name = call.name
        if name not in HIGHER_ORDER or not self.builtin(call):
            return False
        if len(call.args) != (3 if name == "reduce" else 2):
            return False
        # With another first argument, `map` makes the lambda the value of an entry.
        maps_list = name != "map" or self.types.of(call.args[0]).kind == LIST
        return maps_list and isinstance(call.args[-1], n.Lambda)

    def checks_items(self, node: n.Node) -> bool:
        """Return whether a node's value is checked against a type that only concerns each item."""
        how = self.types.conversion(node)
        if how is None or how.action is not Action.CHECK or how.first or how.always_fails:
            return False
        wanted = how.wanted.ref
        return wanted is not None and wanted.name in (LIST, MAP) and not wanted.constraints


class _Tracer:
    """Follows one variable through a region, in the order of evaluation.

    `result` is the path of the variable to which the function's result goes, if it does.
    """

    def __init__(self, analysis: OwnershipAnalysis, var: Var, result: Path | None = None) -> None:
        self.ownership = Ownership(analysis.routine, var, analysis.depth)
        self._analysis, self._types, self._scopes = (
            analysis,
            analysis.types,
            analysis.routine.scopes,
        )
        self._result = result
        self._is_loop = result is None and not analysis.depth
        self._attempts = 0  # how many of the region's `try` blocks enclose the current statement
        self._pending: list[Path] = []  # updated by the current statement, and not yet assigned

    # --- statements, during which no operand of an enclosing expression holds the variable ---

    def statements(self, nodes: Sequence[n.Stmt], is_result: bool) -> None:
        for node in nodes:
            self.statement(node, is_result and node is nodes[-1])

    def statement(self, node: n.Node, is_result: bool = False) -> None:
        match node:
            case n.Block():
                self.statements(node.statements, is_result)
            case n.ExprStmt():
                self.statement(node.value, is_result)
            case n.If() | n.Match() if self._is_transparent(node) and not spread_binding(node):
                if is_result and self._result is not None:
                    self._record_check(node)
                for branch in self._branches(node):
                    self.statement(branch, is_result)
            case n.For():
                self.use(node.iterable)
                self.statement(node.body)
            case n.While():
                self.use(node.condition, NOTHING)
                self.statement(node.body)
            case n.Try() if self._can_enter(node):
                self._attempts += 1
                self.statement(node.body)
                self._attempts -= 1
            case n.Return() if self._is_loop and not self._attempts:
                pass  # no update follows
            case n.Return():
                self.statement(node.value, is_result=True)
            case n.Assign() | n.Let() if self._scopes.var(node) is self.ownership.var:
                self._assignment(node)
            case n.Let(value=n.Try()) | n.Assign(op="=", value=n.Try()) if self._is_loop:
                self.statement(node.value)
            case _ if is_result and self._result is not None and not _has_assignment(node):
                self._flow(node, self._result)
                self._pending = []
            case _:
                self.use(node)

    def _can_enter(self, attempt: n.Try) -> bool:
        """Return whether all updates in a `try` are assignments, which a failure undoes."""
        is_outer = self.ownership.var not in _declared_in(self._analysis.routine, attempt)
        return self._is_loop and is_outer and self._is_transparent(attempt)

    def _assignment(self, node: n.Assign | n.Let) -> None:
        operator = node.op if isinstance(node, n.Assign) else "="
        if _has_assignment(node.value) or not self._is_transparent(node):
            self.use(node)
        elif isinstance(node, n.Assign) and self._analysis.bypasses_handler(node):
            self.ownership.retained.append(())
        elif operator == "=":
            self._flow(node.value, ())
        elif operator == "+=" and self._is_list(node.value):
            self.use(node.value)
            self._record_update(node, "add", [()])
        else:
            self.use(node)
        self._record_check(node)
        self._pending = []

    def _branches(self, node: n.If | n.Match) -> Iterator[n.Node]:
        """Trace the conditions, and yield each branch in its turn."""
        if isinstance(node, n.If):
            self.use(node.condition, NOTHING)
            yield from filter(None, (node.then, node.otherwise))
            return
        self.use(node.subject)
        for arm in node.arms:
            if arm.guard is not None:
                self.use(arm.guard, NOTHING)
            yield arm.body

    # --- values that are stored in the variable ---

    def _flow(self, node: n.Node, path: Path) -> bool:
        """Trace a value that goes to `path`. Return whether it may come from there."""
        if not self._is_transparent(node):
            self.use(node)
            return False
        source = self._path(node)
        if source == path and None not in path:
            self.use(node, NOTHING)
            return True
        if comes_back := self._flow_through(node, path):
            self._record_check(node)
        return comes_back

    def _flow_through(self, node: n.Node, path: Path) -> bool:
        if (binding := spread_binding(node)) is not None and self._is_transparent(binding):
            return self._flow(binding.value, path)
        match node:
            case n.ExprStmt():
                return self._flow(node.value, path)
            case n.Block(statements=(*earlier, last)):
                for statement in earlier:
                    self.use(statement)
                return self._flow(last, path)
            case n.If() | n.Match():
                return self._flow_through_branches(node, path)
            case n.Binary("??"):
                comes_back = self._flow(node.left, path)
                self.use(node.right)
                return comes_back
            case n.Binary("+") if self._is_list(node.right):
                return self._update(node, "add", node.left, [node.right], path)
            case n.Record() if node.name not in self._analysis.routines.program.variants:
                for name, value in node.fields:
                    self._flow(value, (*path, name))
                return False
            case n.Call(args=(_, *_)) if not self._types.has_invalid_operand(node.args):
                return self._flow_through_call(node, path)
        self.use(node)
        return False

    def _flow_through_branches(self, node: n.If | n.Match, path: Path) -> bool:
        comes_back, before, after = False, self._pending, [*self._pending]
        for branch in self._branches(node):
            self._pending = [*before]
            comes_back |= self._flow(branch, path)
            after += self._pending[len(before) :]
            self._pending = before
        self._pending = after
        return comes_back

    def _flow_through_call(self, call: n.Call, path: Path) -> bool:
        name, (base, *others) = self._analysis.builtin(call), call.args
        if name and isinstance(call, n.MapLit):
            self._flow_into_entries(call.args, path)
            return False
        if name and isinstance(call, n.Update):
            comes_back = self._flow(base, path)
            self._flow_into_entries(others, path)
            if comes_back:
                self._record_update(call, "with_", [path])
            return comes_back
        if others and (name in ("push", "without") or (name and isinstance(call, n.Merge))):
            return self._update(call, name, base, others, path)
        for position, argument in enumerate(call.args):
            if self._origin(argument) == path and (helper := self._updater(call, position)):
                return self._flow_through_helper(call, argument, helper, path)
        self.use(call)
        return False

    def _flow_into_entries(self, pairs: Sequence[n.Expr], path: Path) -> None:
        for key, value in zip(pairs[::2], pairs[1::2], strict=True):
            self.use(key, NOTHING)
            self._flow(value, (*path, self._key(key)))

    def _update(
        self, node: n.Node, method: str, base: n.Expr, others: Sequence[n.Expr], path: Path
    ) -> bool:
        comes_back = self._flow(base, path)
        for operand in others:
            self.use(operand)
        if comes_back:
            self._record_update(node, method, [path])
        return comes_back

    def _updater(self, call: n.Call, position: int) -> Ownership | None:
        """Return the helper of a call, if a copy of it can update an argument in place."""
        helper = self._analysis.of_helper(call, position, is_stored=True)
        if helper is None or not helper.updates or not helper.is_exclusive:
            return None
        return helper if self._analysis.can_copy(helper.routine) else None

    def _flow_through_helper(
        self, call: n.Call, passed: n.Expr, helper: Ownership, path: Path
    ) -> bool:
        for argument in call.args:
            if argument is passed:
                self._flow(argument, path)
            else:
                self.use(argument)
        self.ownership.retained += [(*path, *inner) for inner in helper.retained]
        self._record_update(call, helper, [(*path, *inner) for inner in helper.updated])
        return True

    def _record_update(self, node: n.Node, how: str | Ownership, paths: list[Path]) -> None:
        self.ownership.updates[id(node)] = how
        self.ownership.updated += paths
        self._pending += paths

    def _record_check(self, node: n.Node) -> None:
        if self._analysis.checks_items(node):
            self.ownership.checks.add(id(node))

    def _is_transparent(self, node: n.Node) -> bool:
        """Return whether a node is evaluated at once, and no conversion moves its parts."""
        how = self._types.conversion(node)
        keeps_paths = how is None or (how.action in _PATH_PRESERVING and how.first is None)
        return keeps_paths and not self._analysis.is_query(node)

    def _is_list(self, node: n.Expr) -> bool:
        return isinstance(node, n.ListLit) or self._types.of(node).kind == LIST

    # --- other uses ---

    def use(self, node: n.Node, retention: Retention = WHOLE) -> None:
        """Trace code that does not update in place, and whose consumer has this `retention`."""
        if (path := self._path(node)) is not None:
            self._read(node, path, retention)
        elif isinstance(node, n.Lambda):
            if any(self._scopes.var(inner) is self.ownership.var for inner in walk(node)):
                self.ownership.retained.append(())
            self._trace_copies(node)
        elif isinstance(node, n.Call) and self._analysis.applies_lambda(node):
            *operands, function = node.args
            assert isinstance(function, n.Lambda)
            self.use(operands[0], ITEMS)
            for start in operands[1:]:
                self.use(start)
            self._trace_copies(function)
            self.use(function.body)
        else:
            if isinstance(node, n.Assign) and self._scopes.var(node) is self.ownership.var:
                self.ownership.retained += ITEMS if node.op != "=" else NOTHING
            if self._pending and isinstance(node, n.Break | n.Continue):
                self.ownership.sees_old_value = True
            for position, child in enumerate(children(node)):
                self.use(child, self._retention(node, position, child, retention))

    def _trace_copies(self, node: n.Lambda) -> None:
        """A lambda that assigns to the variable starts with an alias of it."""
        for inner in walk(node):
            function = self._scopes.functions.get(id(inner))
            if function is not None and self.ownership.var in function.copies:
                self.ownership.retained.append(())

    def _read(self, node: n.Node, path: Path, retention: Retention) -> None:
        self._record_check(node)
        if not self._is_transparent(node) and retention != NOTHING:
            retention = WHOLE
        self.ownership.retained += [(*path, *inner) for inner in retention]
        self.ownership.sees_old_value |= any(_overlap(path, other) for other in self._pending)
        while isinstance(node, n.Field | n.Method):
            if isinstance(node, n.Method):
                self.use(node.args[0], NOTHING)
            node = node.target

    def _retention(self, node: n.Node, position: int, child: n.Node, outer: Retention) -> Retention:
        """Return what a node may keep of its child, if `outer` is kept of the node itself."""
        if not self._is_transparent(node) and outer != NOTHING:
            outer = WHOLE
        match node:
            case _ if self._analysis.is_query(node):
                return WHOLE
            case n.Binary("??"):
                return outer
            case n.Binary("+") | n.Field():
                return ITEMS
            case n.Method() if child is node.target:
                return NOTHING if node.name == "has" else ITEMS
            case n.Binary() | n.Unary() | n.Hole():
                return NOTHING
            case n.Call() if position < len(node.args) and self._origin(child) is not None:
                return self._argument_retention(node, position)
        return WHOLE

    def _argument_retention(self, call: n.Call, position: int) -> Retention:
        name = self._analysis.builtin(call)
        if position == 0 and has_trait(name, "borrows"):
            is_summary = name not in HIGHER_ORDER and BUILTINS[name].result in _SCALARS
            return NOTHING if is_summary else ITEMS
        helper = self._analysis.of_helper(call, position, is_stored=False)
        return WHOLE if helper is None or helper.updates else helper.retained

    # --- paths ---

    def _path(self, node: n.Node) -> Path | None:
        """Return the path of an expression such as `acc.items[key]`, or None for another."""
        match node:
            case n.Name():
                return () if self._scopes.var(node) is self.ownership.var else None
            case n.Field(target, name) if name not in ("first", "last"):
                outer = self._path(target) if self._types.field_access(node) == "entry" else None
                return None if outer is None else (*outer, name)
            case n.Method(target, n.INDEX | "get", (key,)):
                outer = self._path(target)
                return None if outer is None else (*outer, self._key(key))
        return None

    def _origin(self, node: n.Node) -> Path | None:
        """Return the path of an expression, without its default or the calls that follow it."""
        match node:
            case n.Binary("??"):
                return self._origin(node.left)
            case n.Call(args=(first, *_)):
                return self._origin(first)
        return self._path(node)

    def _key(self, node: n.Expr) -> Key:
        parts = list(walk(node))
        variables = tuple(self._scopes.var(x) for x in parts if isinstance(x, n.Name))
        is_stable = all(isinstance(x, _KEY_PARTS) and not self._types.conversion(x) for x in parts)
        if not is_stable or None in variables or self.ownership.var in variables:
            return None
        if isinstance(node, n.Str):
            match self._scopes.parts(node):
                case (n.Hole(expr=inner),) if inner is not None:  # `"{k}"` is the key `k`
                    return Computed(inner, variables)
        return literal_string(node) or Computed(node, variables)


def _has_assignment(node: n.Node) -> bool:
    """Return whether an expression assigns, which may change a variable or a key midway."""
    return any(isinstance(inner, n.Assign) for inner in walk(node))
