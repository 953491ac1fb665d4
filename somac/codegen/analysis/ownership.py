"""Ownership analysis: finds the updates of a variable that may be in place after a first copy.

    for x in xs { acc = { items: push(acc.items, x), total: acc.total + x } }

Here `acc.items` flows through `push` back to its own path, and nothing in the loop keeps an alias
of it or of `acc`. What happens before and after the loop does not matter, because the first update
makes a copy (`somart/core/std/containers/copy_on_write.py`).

A region is a loop, a builtin that applies a lambda, or a helper that is given the variable.

    let ids = groups[key] ?? []
    groups = { ...groups, "{key}": push(ids, x) }

A local variable such as `ids` is a holder: a name for the value at one path. So is the traced
variable, for the empty path. An update makes the holders of its value stale, and none may be read
until it has been assigned again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from types import EllipsisType
from typing import NamedTuple

lazy from somart.core.std.containers.copy_on_write import Shape

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import BUILTINS, HIGHER_ORDER, has_trait
from ...frontend.syntax.shorthands import spread_binding
from ...plan.pipelines import Instance, pipelines_of
from ...resolve.access.policies import BYPASS, PER_USER
from ...resolve.code.call_syntax import literal_string
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import is_outside
from ...resolve.code.name_resolution import HandlerCall
from ...resolve.code.scopes import Var
from ...typecheck import infer
from ...typecheck.conversions import Action
from ...typecheck.model import Type
from ...typecheck.rules.orders import KEYED
from ..naming.routines import Routine, Routines
from .kinds import BOOL, FLOAT, INT, LIST, MAP, STRING


class Computed(NamedTuple):
    """A key that depends only on variables, so it has one value throughout a statement."""

    expr: n.Node
    variables: tuple[Var | None, ...]


Key = str | int | Computed | EllipsisType | None
Path = tuple[Key, ...]
"""The keys that lead from a variable to a part of its value. None stands for any key.

A last `...` stands for all the copies below a path, whose items a type check may convert.
"""

Retention = Sequence[Path]
"""The parts of a value of which its consumer may keep an alias."""
WHOLE: Retention = ((),)
ITEMS: Retention = ((None,),)
NOTHING: Retention = ()

Stale = frozenset[tuple[Var, Path]]
"""Each holder with the paths that have been updated since it got its value."""

_MAX_CALL_DEPTH = 8
_MAX_SUMMARY_KEYS = 200  # a recursion into the parts of a value finds ever longer paths
_MAX_SHAPE_DEPTH = 4  # records may be recursive
_MAPS = (MAP, "Record", "Shape")
_SCALARS = (BOOL, FLOAT, INT, STRING)
_DECLARATIONS = (n.Let, n.For, n.Binding, n.PrefixPattern, n.Lambda)
_KEY_PARTS = (n.Name, n.Field, n.Str, n.Hole, n.Int, n.Binary, n.Method, n.Call)
_STATIC_ANNOTATIONS = frozenset({"bounded", "deterministic", "scan", "single_shard", PER_USER})
_PATH_PRESERVING = (Action.CHECK, Action.COMPLETE, Action.WIDEN)


class Check(NamedTuple):
    """The last arguments of `CopyOnWrite.checked`, which skips the items that have not changed."""

    shape: Shape
    in_place: bool


@dataclass(eq=False, repr=False)
class Ownership:
    """What a region of `routine` does with `var`. Keys are node ids."""

    routine: Routine
    var: Var
    holders: dict[Var, Path] = field(default_factory=dict)
    updates: dict[int, str | Ownership] = field(default_factory=dict)
    """For each update, the method of `CopyOnWrite`, or the helper that performs it."""
    checks: dict[int, Check] = field(default_factory=dict)
    updated: set[Path] = field(default_factory=set)
    retained: set[Path] = field(default_factory=set)
    sees_old_value: bool = False
    is_returned: bool = False
    """Whether the result of a helper may have parts of the variable, each at its own path."""

    @property
    def is_exclusive(self) -> bool:
        """Whether no code can tell that the updates are in place."""
        copied = [path for path in self.updated if ... not in path]  # a check makes no copies
        return not self.sees_old_value and not any(
            _contains(alias, path) for alias in self.retained for path in copied
        )

    @property
    def is_too_large(self) -> bool:
        """Whether the analysis of a helper has given up."""
        return sum(map(len, self.updated | self.retained)) > _MAX_SUMMARY_KEYS

    def absorb(self, trace: Ownership) -> bool:
        """Take over a new trace of a helper. Return whether its callers would see a change."""
        before = self.updated, self.retained, self.sees_old_value, self.is_returned
        self.holders, self.updates, self.checks = trace.holders, trace.updates, trace.checks
        # Callers cannot compare their keys with those that the helper computes.
        variables = trace.routine.scopes.all_variables
        self.updated = self.updated | {_forgetting(x, variables) for x in trace.updated}
        self.retained = self.retained | {_forgetting(x, variables) for x in trace.retained}
        self.sees_old_value |= trace.sees_old_value
        self.is_returned |= trace.is_returned
        return before != (self.updated, self.retained, self.sees_old_value, self.is_returned)


def _overlap(first: Path, second: Path) -> bool:
    """Return whether one path may be a prefix of the other."""
    pairs = zip(first, second, strict=False)
    return not any(type(a) is type(b) and isinstance(a, str | int) and a != b for a, b in pairs)


def _contains(outer: Path, inner: Path) -> bool:
    """Return whether `outer` may be a prefix of `inner`."""
    return (len(outer) <= len(inner) or ... in inner) and _overlap(outer, inner)


def _forgetting(path: Path, variables: Collection[Var | None]) -> Path:
    """Return a path with any key in place of those that depend on some variables."""
    return tuple(
        None if isinstance(key, Computed) and any(x in variables for x in key.variables) else key
        for key in path
    )


def _is_constant(path: Path) -> bool:
    """Return whether a path leads to the same part as long as its variables are in scope."""
    variables = (*key.variables for key in path if isinstance(key, Computed))
    return None not in path and all(
        x and x.writes == 1 and x.origin != "assigned" for x in variables
    )


def _declared_in(routine: Routine, root: n.Node) -> set[Var | None]:
    declared = {routine.scopes.var(x) for x in walk(root) if isinstance(x, _DECLARATIONS)}
    for node in walk(root):
        if (function := routine.scopes.functions.get(id(node))) is not None:
            declared.update(function.variables)
    return declared


class HelperSummaries:
    """What helpers do with their parameters. One cell's calls and copies share these results.

    Recursive helpers start as doing nothing, and are traced until no summary grows.
    """

    def __init__(self, routines: Routines) -> None:
        self._routines = routines
        self._summaries: dict[Var, Ownership] = {}
        self._unsettled: list[Ownership] = []
        self._tracing: list[Ownership] = []
        self._has_cycle = False

    def of(self, helper: Routine, position: int) -> Ownership | None:
        """Return what a helper does with a parameter, or None if that is unknown."""
        var = helper.scopes.function.variables[position]
        if var not in self._summaries:
            if len(self._tracing) == _MAX_CALL_DEPTH:
                return None
            self._summaries[var] = summary = Ownership(helper, var)
            self._unsettled.append(summary)
            self._trace(summary)
            if not self._tracing:
                self._settle()
        summary = self._summaries[var]
        self._has_cycle |= summary in self._tracing
        return None if summary.is_too_large else summary

    def _settle(self) -> None:
        has_grown = self._has_cycle
        while has_grown:
            has_grown = False
            for summary in self._unsettled:
                has_grown |= not summary.is_too_large and self._trace(summary)
        self._unsettled.clear()
        self._has_cycle = False

    def _trace(self, summary: Ownership) -> bool:
        instance = pipelines_of(self._routines.program).of(summary.routine.source)
        analysis = OwnershipAnalysis(self._routines, instance, self)
        self._tracing.append(summary)
        trace = analysis.trace(summary.var, [summary.routine.body], result=())
        self._tracing.pop()
        return summary.absorb(trace)


class OwnershipAnalysis:
    """Analyses the regions of one routine."""

    def __init__(self, routines: Routines, instance: Instance, helpers: HelperSummaries) -> None:
        self.routines = routines
        self.routine = routines.of(instance.body.root)
        self.types = infer(routines.program)
        self._instance = instance
        self._helpers = helpers

    def of_region(self, region: n.For | n.While | n.Call, owned: set[Var]) -> list[Ownership]:
        """Return the variables that a region updates or checks, and has to itself.

        `owned` are the holders of the regions around it. No variable is a holder twice.
        """
        starts: list[tuple[Var, Sequence[n.Node], Path | None]] = []
        if isinstance(region, n.Call) and region.name == "reduce":
            starts.append(self.accumulator(region))
        starts += ((var, [region], None) for var in self._outer_variables(region))
        ownerships = []
        for var, code, result in starts:
            if var not in owned:
                trace = self.trace(var, code, result, owned)
                if trace.is_exclusive and (trace.updates or trace.checks):
                    ownerships.append(trace)
                    owned = owned | trace.holders.keys()
        return ownerships

    def trace(
        self, var: Var, code: Sequence[n.Node], result: Path | None, owned: Collection[Var] = ()
    ) -> Ownership:
        """Trace a variable through some code, whose value goes to the path `result`, if any."""
        trace = _Tracer(self, var, result, owned).run(code)
        if trace.is_exclusive or len(trace.holders) == 1:
            return trace
        # A local variable may be meant as a copy, which the other updates need not suffer from.
        return _Tracer(self, var, result, self.routine.scopes.all_variables).run(code)

    def _outer_variables(self, region: n.Node) -> list[Var]:
        """Return the variables from outside a region that it may update or check."""
        scopes, users = self.routine.scopes, list[n.Node]()
        for node in walk(region):
            if isinstance(node, n.Assign) and self.may_be_collection(node.value):
                users.append(node)
            elif self.checked_shape(node):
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

    def may_be_collection(self, value: n.Expr) -> bool:
        """Return whether the type of an expression allows a List or Map."""
        return self.types.of(value).kind not in _SCALARS

    @cached_property
    def lists(self) -> set[Var | None]:
        """The variables that start as a List, whatever type their later values have."""
        lets = (node for node in self.routine.nodes if isinstance(node, n.Let))
        return {self.routine.scopes.var(x) for x in lets if self.types.of(x.value).kind == LIST}

    @cached_property
    def _attempts(self) -> list[n.Try]:
        return [node for node in self.routine.nodes if isinstance(node, n.Try)]

    def accumulator(self, call: n.Call) -> tuple[Var, Sequence[n.Node], Path]:
        """Return a variable of a `reduce`, the code of a step, and the path of the accumulator."""
        step, variables = call.args[-1], self.routine.scopes.variables
        assert isinstance(step, n.Lambda)
        if len(step.params) == 1:
            return variables[id(step)], [step.body], ("acc",)
        assert isinstance(step.body, n.Block)
        declaration, *statements = step.body.statements
        return variables[id(declaration)], statements, ()

    def of_helper(self, call: n.Call, position: int) -> Ownership | None:
        """Return what the handler of a call does with an argument, or None if that is unknown."""
        target = self.routines.call(self.routine, call)
        if not isinstance(target, HandlerCall) or self.is_query(call):
            return None
        helper = self.routines.of(target.body.root)
        is_opaque = helper.in_steps or is_outside(helper.source)
        if is_opaque or not helper.source.takes(len(call.args)):
            return None
        summary = self._helpers.of(helper, position)
        if summary and summary.updated and not (summary.is_exclusive and self._can_copy(helper)):
            return None
        return summary

    def of_recursion(self, call: n.Call) -> Ownership | None:
        """Return the accumulator of the recursive helper that a call starts, if it has one."""
        target = self.routines.call(self.routine, call)
        if not isinstance(target, HandlerCall):
            return None
        positions = (at for at, x in enumerate(call.args) if self.may_be_collection(x))
        for summary in filter(None, (self.of_helper(call, at) for at in positions)):
            is_accumulator = summary.updated and summary.is_returned
            if is_accumulator and self.routines.first_recursion(summary.routine):
                return summary
        return None

    def _can_copy(self, helper: Routine) -> bool:
        """Return whether a helper can be a plain method of this routine's cell."""
        if helper.handler is None or isinstance(helper.handler, n.ScenarioHelper):
            return False
        if helper.handler.returns == n.TypeRef(BOOL):
            return False  # the runtime may wrap it, to end the cycles in a policy's condition
        dynamic = set(helper.handler.annotations) - _STATIC_ANNOTATIONS
        if helper.cell is self.routine.cell:
            return dynamic <= {BYPASS}  # the runtime gives a copy the rights of its original
        # Slots, signals and jobs belong to the cell of the code that uses them.
        is_pure = not (helper.is_async or effects_of(self.routines.program).summary(helper.source))
        return is_pure and not dynamic and self.routine.cell.kind != "test"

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
        return isinstance(call.args[-1], n.Lambda)

    def applied_lambdas(self, call: n.Call) -> set[int]:
        """Return the ids of the inline lambdas that a builtin is done with when it returns."""
        if self.builtin(call) in KEYED:
            return {id(key) for key in call.args[1:] if isinstance(key, n.Lambda)}
        return {id(call.args[-1])} if self.applies_lambda(call) else set()

    def folds_query(self, node: n.Node) -> bool:
        """Return whether a node is a `reduce` with an inline lambda over the rows of a query."""
        match node:
            case n.Call("reduce", (_, _, n.Lambda())):
                return id(node) in self._instance.stages
        return False

    def checked_shape(self, node: n.Node) -> Shape:
        """Return the Lists and Maps in a node's value whose items are checked one by one."""
        how = self.types.conversion(node)
        if how is None or how.action is not Action.CHECK or how.first or how.always_fails:
            return None
        return self._shape(how.wanted, _MAX_SHAPE_DEPTH)

    def _shape(self, wanted: Type | None, depth: int) -> Shape:
        if wanted is None or wanted.ref is None or wanted.ref.constraints or not depth:
            return None
        if wanted.ref.name in (LIST, MAP) and not wanted.parts:
            return (self._shape(wanted.item, depth - 1) if wanted.ref.name == MAP else None,)
        declarations = self.types.declarations
        if wanted.kind != "Record" or declarations.is_patch(wanted):
            return None
        fields = declarations.fields(wanted) or {}
        shapes = {name: self._shape(fields[name], depth - 1) for name in fields}
        return {name: shape for name, shape in shapes.items() if shape} or None


class _Tracer:
    """Follows one variable through a region, in the order of evaluation.

    `result` is the path to which the function's result goes, or None in a loop. The `excluded`
    variables do not become holders.
    """

    def __init__(
        self, analysis: OwnershipAnalysis, var: Var, result: Path | None, excluded: Collection[Var]
    ) -> None:
        self.ownership = Ownership(analysis.routine, var, {var: ()})
        self._analysis = analysis
        self._types = analysis.types
        self._scopes = analysis.routine.scopes
        self._holders = self.ownership.holders
        self._result = result
        self._excluded = excluded
        self._attempts = 0  # how many of the region's `try` blocks enclose the current statement
        self._updated: list[Path] = []  # in the order of the trace
        self._stale: Stale = frozenset()
        self._stale_at_jumps: Stale = frozenset()  # at any `break` or `continue` of this loop
        self._target: Path | None = None  # where the expression around this statement goes

    def run(self, code: Sequence[n.Node]) -> Ownership:
        """Trace the statements of the region."""
        match code:
            case [n.For() as loop] if self._result is None:
                self._loop(loop)  # its items are computed before the first copy is made
            case _:
                self._statements(code, is_result=True)
        if self._result is None:  # the variable outlives the region
            self._check_fresh(self.ownership.var, ())
        self.ownership.updated = set(self._updated)
        return self.ownership

    # --- statements ---

    def _statements(self, nodes: Sequence[n.Node], is_result: bool = False) -> None:
        for node in nodes:
            self._statement(node, is_result and node is nodes[-1])

    def _statement(self, node: n.Node, is_result: bool = False) -> None:
        match node:
            case n.Return():
                self._return(node.value)
            case n.Require(refusal=n.Refusal()) if self._result is None:
                self.use(node.constraint)
                self._use_at_exit(node)
            case n.Assign() | n.Let():
                self._assignment(node)
            case n.For():
                self.use(node.iterable)
                self._loop(node)
            case n.While():
                self._loop(node)
            case _ if is_result and self._result is not None and not _has_assignment(node):
                if self._flow(node, self._result):
                    self.ownership.is_returned = True
            case n.Block():
                self._statements(node.statements, is_result)
            case n.ExprStmt():
                self._statement(node.value, is_result)
            case n.If() | n.Match() if self._is_transparent(node):
                if is_result and self._result is not None:
                    self._record_check(node)
                for branch in self._branches(node):
                    self._statement(branch, is_result)
            case n.Try() if self._can_enter(node):
                before = self._stale
                self._attempts += 1
                self._statement(node.body)
                self._attempts -= 1
                self._stale |= before  # it may fail before it assigns the variable
            case _:
                self.use(node)

    def _return(self, value: n.Expr) -> None:
        if self._attempts:  # the value may fail, and then the code after the `try` runs
            self.use(value)
            return
        if self._result is None:
            self._use_at_exit(value)
        else:
            self._statement(value, is_result=True)
        self._stale = frozenset()

    def _use_at_exit(self, node: n.Node) -> None:
        """Trace a value that leaves the region. No update follows, so an alias does no harm."""
        retained = set(self.ownership.retained)
        self.use(node)
        # A `try` goes on with the variable, and undoes the updates of a failed assignment.
        if not self._analysis.outlives_failure(self.ownership.var, node):
            self.ownership.retained = retained

    def _loop(self, loop: n.For | n.While) -> None:
        """Trace iterations until they make no further holder stale."""
        outer_jumps, self._stale_at_jumps = self._stale_at_jumps, frozenset()
        before = None
        while self._stale != before:
            before = self._stale
            if isinstance(loop, n.While):
                self.use(loop.condition, NOTHING)
            self._statement(loop.body)
            stale = self._stale | self._stale_at_jumps
            # The next iteration declares these again, so keys from them will be other keys.
            local = _declared_in(self._analysis.routine, loop) if stale else set()
            self._stale = before | {
                (x, _forgetting(at, local)) for x, at in stale if x not in local
            }
        self._stale_at_jumps = outer_jumps

    def _can_enter(self, attempt: n.Try) -> bool:
        """Return whether all updates in a `try` are assignments, which a failure undoes."""
        is_outer = self.ownership.var not in _declared_in(self._analysis.routine, attempt)
        is_in_loop = self._result is None and self._target is None
        return is_in_loop and is_outer and self._is_transparent(attempt)

    def _assignment(self, node: n.Assign | n.Let) -> None:
        var, value = self._scopes.var(node), node.value
        operator = node.op if isinstance(node, n.Assign) else "="
        if isinstance(value, n.Try) and operator == "=" and var not in self._holders:
            self._statement(value)
            return
        path = self._assigned_path(var, node)
        if var is None or path is None or _has_assignment(value) or not self._is_transparent(node):
            self.use(node)
            return
        first_update = len(self._updated)
        if isinstance(node, n.Assign) and self._analysis.bypasses_handler(node):
            self.ownership.retained.add(path)
        elif operator == "=":
            if not self._flow(value, path) and var not in self._holders:
                return
        elif operator == "+=" and (self._is_list(value) or var in self._analysis.lists):
            self._check_fresh(var, path)
            self.use(value)
            self._record_update(node, "add", [path])
        else:
            self.use(node)
        self._record_flow_check(node, path, first_update)
        self._hold(var, path)

    def _assigned_path(self, var: Var | None, node: n.Assign | n.Let) -> Path | None:
        """Return the path to which a statement's value flows, or None if it must not update."""
        root = self.ownership.var
        if var in self._holders:
            path = self._holders[var]
        elif isinstance(node, n.Let) and self._analysis.may_be_collection(node.value):
            if (origin := self._origin(node.value)) is None or not self._can_hold(var, origin):
                return None
            path = origin
        else:
            return None
        if self._target is not None:  # the operands around it may hold any other part
            return path if path[: len(self._target)] == self._target else None
        # Only an assignment to the variable itself is undone if it fails.
        return path if var is root or not self._analysis.outlives_failure(root, node) else None

    def _can_hold(self, var: Var | None, path: Path) -> bool:
        return var not in self._excluded and _is_constant(path)

    def _hold(self, var: Var, path: Path) -> None:
        """Record that a variable has got the current value at a path."""
        self._holders[var] = path
        self._stale = frozenset(pair for pair in self._stale if pair[0] is not var)

    def _branches(self, node: n.If | n.Match) -> Iterator[n.Node]:
        """Trace the conditions, yield each branch in its turn, and join what they make stale."""
        arms: list[tuple[n.Node | None, n.Node]]
        if isinstance(node, n.If):
            self.use(node.condition, NOTHING)
            has_default = node.otherwise is None
            arms = [(None, branch) for branch in (node.then, node.otherwise) if branch]
        else:
            self._match_subject(node)
            has_default = True
            arms = [(arm.guard, arm.body) for arm in node.arms]
        before = self._stale
        after = before if has_default else frozenset()
        for guard, body in arms:
            self._stale = before
            if guard is not None:
                self.use(guard, NOTHING)
            yield body
            after |= self._stale
        self._stale = after

    def _match_subject(self, node: n.Match) -> None:
        """Make holders of the names that stand for the whole subject, as that of `x?.a` does."""
        path = self._path(node.subject)
        patterns = [*arm.patterns for arm in node.arms]
        names = [self._scopes.variables[id(x)] for x in patterns if isinstance(x, n.Binding)]
        is_flat = all(isinstance(x, n.Binding | n.Wildcard | n.LiteralPattern) for x in patterns)
        if path is None or not is_flat or not self._is_transparent(node.subject):
            self.use(node.subject)
        elif all(self._can_hold(var, path) for var in names):
            self.use(node.subject, NOTHING)
            for var in names:
                self._hold(var, path)
        else:
            self.use(node.subject)

    # --- values that are stored in a holder ---

    def _flow(self, node: n.Node, path: Path) -> bool:
        """Trace a value that goes to `path`. Return whether any of it may come from there."""
        if not self._is_transparent(node):
            self.use(node)
            return False
        if self._path(node) == path and None not in path:
            self.use(node, NOTHING)
            return True
        first_update = len(self._updated)
        if comes_back := self._flow_through(node, path):
            self._record_flow_check(node, path, first_update)
        return comes_back

    def _flow_through(self, node: n.Node, path: Path) -> bool:
        if (binding := spread_binding(node)) is not None and self._is_transparent(binding):
            return self._flow(binding.value, path)
        match node:
            case n.ExprStmt():
                return self._flow(node.value, path)
            case n.Return():
                self._return(node.value)
                return False
            case n.Block(statements=(*earlier, last)):
                outer, self._target = self._target, path
                self._statements(earlier)
                self._target = outer
                return self._flow(last, path)
            case n.If() | n.Match():
                flows = [self._flow(branch, path) for branch in self._branches(node)]
                return any(flows)
            case n.Binary("??"):
                comes_back = self._flow(node.left, path)
                self.use(node.right)
                return comes_back
            case n.Binary("+") if self._is_list(node.right) or self._is_list(node.left):
                return self._update(node, "add", node.left, [node.right], path)
            case n.Record() if node.name not in self._analysis.routines.program.variants:
                return self._flow_into_parts(node.fields, path)
            case n.ListLit():
                return self._flow_into_parts(enumerate(node.items), path)
            case n.Call(args=(_, *_)) if not self._types.has_invalid_operand(node.args):
                return self._flow_through_call(node, path)
        self.use(node)
        return False

    def _flow_into_parts(self, parts: Iterable[tuple[Key, n.Node]], path: Path) -> bool:
        comes_back = False
        for key, value in parts:
            comes_back |= self._flow(value, (*path, key))
        return comes_back

    def _flow_through_call(self, call: n.Call, path: Path) -> bool:
        name, (base, *others) = self._analysis.builtin(call), call.args
        if not name:
            return self._flow_through_helper(call, path)
        if isinstance(call, n.MapLit):
            return self._flow_into_parts(self._entries(call.args, is_same_map=False), path)
        if isinstance(call, n.Update):
            is_update = self._flow_into_base(base, others[::2], path)
            entries = self._entries(others, self._is_same_map(base, path))
            has_parts = self._flow_into_parts(entries, path)
            if is_update:
                self._record_update(call, "with_entries", [path])
            return is_update or has_parts
        if isinstance(call, n.Merge):
            return self._update(call, "merge", base, others, path)
        if others and name in ("push", "without"):
            return self._update(call, name, base, others, path)
        if name == "reduce" and self._analysis.applies_lambda(call):
            return self._flow_through_reduce(call, path)
        self.use(call)
        return False

    def _flow_into_base(self, base: n.Expr, keys: Sequence[n.Expr], path: Path) -> bool:
        """Trace the Map of a spread, whose entries may be stale if `keys` replace them."""
        if self._path(base) != path or self._types.conversion(base):
            return self._flow(base, path)
        replaced = set(filter(_is_constant, ((*path, self._key(key)) for key in keys)))
        before = self._stale
        self._stale = frozenset(pair for pair in before if pair[1][: len(path) + 1] not in replaced)
        comes_back = self._flow(base, path)
        self._stale = before
        return comes_back

    def _is_same_map(self, base: n.Expr, path: Path) -> bool:
        """Return whether a spread of this base fails if the value at `path` is a List."""
        match base:
            case n.Binary("??"):
                return self._is_same_map(base.left, path)
            case n.Update() if self._analysis.builtin(base):
                return self._is_same_map(base.base, path)
        return self._path(base) == path

    def _entries(self, pairs: Sequence[n.Expr], is_same_map: bool) -> Iterator[tuple[Key, n.Node]]:
        """Trace each key in its turn, and yield it with its value."""
        for node, value in zip(pairs[::2], pairs[1::2], strict=True):
            self.use(node)  # it becomes text only after the later values have been computed
            key = self._key(node)
            # A new Map may be filled from a List, where 0 and -1 can be one item.
            yield key if is_same_map or not isinstance(key, Computed) else None, value

    def _update(
        self, node: n.Node, method: str, base: n.Expr, others: Sequence[n.Expr], path: Path
    ) -> bool:
        comes_back = self._flow(base, path)
        for operand in others:
            self.use(operand)
        if comes_back:
            self._record_update(node, method, [path])
        return comes_back

    def _flow_through_reduce(self, call: n.Call, path: Path) -> bool:
        items, start, step = call.args
        var, code, inner = self._analysis.accumulator(call)
        if inner or self._origin(start) != path or not self._can_hold(var, path):
            self.use(call)
            return False
        self.use(items)  # the steps must not update the List that they iterate over
        self._flow(start, path)
        self._trace_copies(step)
        outer = self._result, self._target, self._attempts, self.ownership.is_returned
        self._result, self._target, self._attempts = path, path, 0
        local = _declared_in(self._analysis.routine, step)
        for _ in range(2):  # the second step sees the updates of the first
            before, first_update = self._stale, len(self._updated)
            self._hold(var, path)
            self._statements(code, is_result=True)
            self._stale = before
            self._invalidate({_forgetting(x, local) for x in self._updated[first_update:]})
        self._result, self._target, self._attempts, self.ownership.is_returned = outer
        return True

    def _flow_through_helper(self, call: n.Call, path: Path) -> bool:
        candidates = [at for at, x in enumerate(call.args) if self._origin(x) == path]
        # In `_add(_size(xs), xs)`, only the second argument is sure to be `xs`.
        candidates.sort(key=lambda at: isinstance(call.args[at], n.Call))
        helper = self._analysis.of_helper(call, candidates[0]) if candidates else None
        if helper is None:
            self.use(call)
            return False
        for position, argument in enumerate(call.args):
            if position == candidates[0]:
                self._flow(argument, path)
            elif helper.updated or position < candidates[0]:  # an update may precede its use
                self.use(argument)
            else:
                self.use(argument, self._retention(call, position, argument, WHOLE))
        self.ownership.retained.update((*path, *inner) for inner in helper.retained)
        if helper.updated:
            self._record_update(call, helper, [(*path, *inner) for inner in helper.updated])
        return helper.is_returned

    def _record_update(self, node: n.Node, how: str | Ownership, paths: list[Path]) -> None:
        self.ownership.updates[id(node)] = how
        self._invalidate(paths)

    def _invalidate(self, paths: Collection[Path]) -> None:
        self._updated += paths
        holders = self._holders.items()
        self._stale |= {(var, x) for var, held in holders for x in paths if _contains(held, x)}

    def _check_fresh(self, var: Var, path: Path) -> None:
        """Note a read of a holder at a path, which must not see an update."""
        if any(holder is var and _overlap(path, updated) for holder, updated in self._stale):
            self.ownership.sees_old_value = True

    def _record_check(self, node: n.Node, in_place: bool = False) -> bool:
        if shape := self._analysis.checked_shape(node):
            self.ownership.checks[id(node)] = Check(shape, in_place)
        return bool(shape)

    def _record_flow_check(self, node: n.Node, path: Path, first_update: int) -> None:
        """Let the check of a value that has just been updated convert it in place."""
        if len(self._updated) == first_update:
            self._record_check(node)
        elif self._record_check(node, in_place=True):
            self._invalidate([(*path, ...)])

    def _is_transparent(self, node: n.Node) -> bool:
        """Return whether a node is evaluated at once, and no conversion moves its parts."""
        how = self._types.conversion(node)
        keeps_paths = how is None or (how.action in _PATH_PRESERVING and how.first is None)
        return keeps_paths and not self._analysis.is_query(node)

    def _is_list(self, node: n.Expr) -> bool:
        if isinstance(node, n.ListLit) or self._types.of(node).kind == LIST:
            return True
        return isinstance(node, n.Name) and self._scopes.var(node) in self._analysis.lists

    # --- other uses ---

    def use(self, node: n.Node, retention: Retention = WHOLE) -> None:
        """Trace code that does not update in place, and whose consumer has this `retention`."""
        if (path := self._path(node)) is not None:
            self._read(node, path, retention)
        elif isinstance(node, n.Lambda):
            for inner in walk(node):
                self._capture(self._scopes.var(inner))
            self._trace_copies(node)
        elif isinstance(node, n.Call) and (applied := self._analysis.applied_lambdas(node)):
            self.use(node.args[0], ITEMS)
            for operand in node.args[1:]:
                if isinstance(operand, n.Lambda) and id(operand) in applied:
                    self._trace_copies(operand)
                    self.use(operand.body)
                else:
                    self.use(operand)
        elif isinstance(node, n.Match) and not self._analysis.is_query(node):
            for branch in self._branches(node):
                self.use(branch)
        else:
            var = self._scopes.var(node)
            if isinstance(node, n.Assign) and node.op != "=" and var in self._holders:
                self._check_fresh(var, self._holders[var])
                self.ownership.retained.add((*self._holders[var], None))
            if isinstance(node, n.Break | n.Continue):
                self._stale_at_jumps |= self._stale
            for position, child in enumerate(children(node)):
                self.use(child, self._retention(node, position, child, retention))

    def _capture(self, var: Var | None) -> None:
        if var in self._holders:
            self._check_fresh(var, self._holders[var])
            self.ownership.retained.add(self._holders[var])

    def _trace_copies(self, node: n.Node) -> None:
        """A lambda that assigns to a holder starts with an alias of it."""
        for inner in walk(node):
            if (function := self._scopes.functions.get(id(inner))) is not None:
                for var in function.copies:
                    self._capture(var)

    def _read(self, node: n.Node, path: Path, retention: Retention) -> None:
        self._record_check(node)
        if not self._is_transparent(node) and retention != NOTHING:
            retention = WHOLE
        self.ownership.retained.update((*path, *inner) for inner in retention)
        while isinstance(node, n.Field | n.Method):
            if isinstance(node, n.Method):
                self.use(node.args[0], NOTHING)
            node = node.target
        self._check_fresh(self._scopes.variables[id(node)], path)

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
            is_summary = (
                name in BUILTINS and name not in HIGHER_ORDER and BUILTINS[name].result in _SCALARS
            )
            return NOTHING if is_summary else ITEMS
        helper = self._analysis.of_helper(call, position)
        is_reader = helper is not None and not helper.updated and not helper.is_returned
        return tuple(helper.retained) if helper and is_reader else WHOLE

    # --- paths ---

    def _path(self, node: n.Node) -> Path | None:
        """Return the path of an expression such as `acc.items[key]`, or None for another."""
        match node:
            case n.Name():
                var = self._scopes.var(node)
                return None if var is None else self._holders.get(var)
            case n.Field(target, name) if self._reads_entry(node):
                outer = self._path(target)
                return None if outer is None else (*outer, name)
            case n.Method(target, n.INDEX | "get", (key,)) | n.Method(target, n.ARGUMENT, (key, _)):
                outer = self._path(target)
                return None if outer is None else (*outer, self._key(key))
        return None

    def _reads_entry(self, node: n.Field) -> bool:
        """Return whether `x.name` is no property, such as the `last` of a List."""
        if node.name in ("first", "last"):
            return self._types.are_enforced and self._types.of(node.target).kind in _MAPS
        return self._types.field_access(node) == "entry"

    def _origin(self, node: n.Node) -> Path | None:
        """Guess the path of which an expression computes a new value."""
        sources: Iterable[n.Node]
        match node:
            case n.Binary("??" | "+"):
                sources = [node.left]
            case n.Call("reduce", (_, start, _)):
                sources = [start]
            case n.MapLit(args=pairs):
                keys = map(self._key, pairs[::2])
                return self._common_parent(zip(keys, pairs[1::2], strict=True))
            case n.Record():
                return self._common_parent(node.fields)
            case n.ListLit():
                return self._common_parent(enumerate(node.items))
            case n.Call() if name := self._analysis.builtin(node):
                sources = node.args[:1] if has_trait(name, "updates") else ()
            case n.Call() | n.If() | n.Match() | n.Arm() | n.Block() | n.ExprStmt() | n.Let():
                sources = children(node)
            case _:
                return self._path(node)
        origins = (path for path in map(self._origin, sources) if path is not None)
        return min(origins, key=len, default=None)

    def _common_parent(self, parts: Iterable[tuple[Key, n.Node]]) -> Path | None:
        """Guess the origin of a literal from a part that keeps its key."""
        origins = ((key, self._origin(value)) for key, value in parts)
        return next((path[:-1] for key, path in origins if path and path[-1] == key), None)

    def _key(self, node: n.Expr) -> Key:
        parts = list(walk(node))
        variables = tuple(self._scopes.var(x) for x in parts if isinstance(x, n.Name))
        if (
            not all(map(self._is_pure, parts))
            or None in variables
            or self.ownership.var in variables
        ):
            return None
        if isinstance(node, n.Int) and node.value >= 0:
            return node.value
        if isinstance(node, n.Str):
            match self._scopes.parts(node):
                case (n.Hole(expr=inner),) if inner is not None:  # `"{k}"` is the key `k`
                    return Computed(inner, variables)
        return literal_string(node) or Computed(node, variables)

    def _is_pure(self, node: n.Node) -> bool:
        """Return whether the value of a node depends only on its children."""
        if isinstance(node, n.Call):
            name = self._analysis.builtin(node)
            if not (name in BUILTINS and BUILTINS[name].runs_in_index):
                return False
        return isinstance(node, _KEY_PARTS) and not self._types.conversion(node)


def _has_assignment(node: n.Node) -> bool:
    """Return whether an expression assigns, which may change a variable or a key midway."""
    outside_lambdas = walk(node, lambda inner: not isinstance(inner, n.Lambda))
    return any(isinstance(inner, n.Assign) for inner in outside_lambdas)
