"""Selects the lowering of each statement and expression of a routine."""

from collections.abc import Callable, Sequence
from functools import cached_property
from typing import assert_never

from somart.core.model.program_spec import STRAIGHT_METHOD, in_place_method

from ...frontend import nodes as n
from ...plan.pipelines import Instance
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ...resolve.web.download_checks import granted_statements
from ...resolve.web.request_tests import outcome_reads
from ..analysis import kinds as k
from ..analysis.ownership import Ownership
from ..python.code_writer import CodeWriter, Method
from ..python.py_expr import (
    DROP,
    RETURN,
    UNIT,
    Dest,
    PyExpr,
)
from ..python.unused_variables import mark_unused
from . import (
    batched_loops,
    builtin_calls,
    calls,
    conditionals,
    constructors,
    contracts,
    failures,
    lambdas,
    loops,
    matches,
    members,
    operators,
    owned_values,
    signals,
    strings,
    variables,
)
from .files import file_read
from .query_methods import SNAPSHOT
from .state import Lowering
from .syntax import located_part
from .typed_values import converted, is_evident


class RoutineLowering(Lowering):
    """Lowers one routine: a handler, timer, guard, effect, invariant or test."""

    def inlining(self, body: Body) -> RoutineLowering:
        """Return a lowering for expressions of a helper that are evaluated in this routine."""
        inner = RoutineLowering(self.module, self.routines.of(body.root), self.out)
        return inner.hosted_by(self.host)

    def in_place_call(self, ownership: Ownership, listed: str) -> PyExpr:
        helper = ownership.routine
        position = helper.scopes.function.variables.index(ownership.var)
        names = self.routines.names.of(helper.cell)
        name = in_place_method(names.handlers[helper.name], position)
        if helper.cell is not self.home:
            name = f"soma_{names.class_name}_{name}"
            self._add_copy(name, ownership, RoutineLowering)
            return PyExpr(f"self.{name}({listed})")
        if self.is_straight and helper.is_async:
            self._add_copy(STRAIGHT_METHOD + name, ownership, type(self))
        else:
            self._add_copy(name, ownership, RoutineLowering)
        return self.method_call(helper, name, listed)

    def _add_copy(self, name: str, ownership: Ownership, lowering: type[RoutineLowering]) -> None:
        helper, module = ownership.routine, self.general_module
        assert helper.handler is not None
        methods = module.in_place_helpers.setdefault(id(self.home), {})
        if name in methods:
            return
        methods[name] = helper.handler.span, Method(name, (), ())  # it may call itself
        free_temporaries = helper.names.checkpoint()
        inner = lowering(module, helper, CodeWriter(helper.handler.span))
        inner.home = self.home
        inner.has_typed_result = False
        inner.statics = dict.fromkeys(inner.statics, self.use("Value"))
        inner.writers[ownership] = writer = inner.temp("writer")
        params = [f"{writer}: {self.use('std')}.CopyOnWrite"]
        params += module.parameters.of(helper, self.use, is_typed=False)
        inner.begin()
        inner.convert_parameters()
        if inner.is_straight:
            params.insert(0, f"{SNAPSHOT}: std.Snapshot")
        else:
            inner.key_methods.begin_handler()
        inner.block(helper.handler.body.statements, RETURN)
        mark_unused(inner.out.lines, helper)
        free_temporaries()
        methods[name] = helper.handler.span, Method(name, params, inner.out.lines, inner.in_async)

    def expr(self, node: n.Node) -> PyExpr:
        receiver = self._receivers.get(id(node))
        if receiver is None or id(node) in self.substitutes:
            return self._lowered(lambda: self._converted(node, self._unconverted(node)))
        return self._lowered(lambda: self._pipeline_part(node, receiver))

    @cached_property
    def _receivers(self) -> dict[int, n.Node]:
        """The next stage for each part of a pipeline, by its id. The last is its own receiver."""
        stages = [node for node in self.routine.nodes if isinstance(node, n.Call) and node.piped]
        return {id(stage): stage for stage in stages} | {id(x.args[0]): x for x in stages}

    def _pipeline_part(self, node: n.Node, receiver: n.Node) -> PyExpr:
        """Lower a part of a pipeline. A value of the wrong type is the error of its `receiver`."""
        outer, self.out.span = self.out.span, node.site
        ex = self.located(self._unconverted(node), node.site)
        if not ex.error:  # which becomes a `raise` on the next line
            self.out.span = outer
        typed = self._converted(node, ex)
        return typed if typed.text == ex.text else self.located(typed, receiver.site)

    def _lowered(self, lower: Callable[[], PyExpr]) -> PyExpr:
        """Return an expression that is marked with the effects of all its parts."""
        out = self.out
        before = awaits, assignments, lookups = out.awaits, out.assignments, out.lookups
        ex = lower()
        out.awaits += ex.awaits  # a substitute was lowered earlier
        out.assignments += ex.assigns
        out.lookups += ex.looks_up
        if ex.constant or before == (out.awaits, out.assignments, out.lookups):
            return ex
        return ex._replace(
            awaits=out.awaits > awaits,
            assigns=out.assignments > assignments,
            looks_up=out.lookups > lookups,
        )

    def _converted(self, node: n.Node, ex: PyExpr) -> PyExpr:
        how = self.types.conversion(node)
        if ex.error:
            return ex
        if how is not None:
            check = owned_values.partial_check(self, node)
            return converted(ex, how, self.routine.name, self.use, check)
        if (kind := self.kind(node)) not in (k.ANY, ex.kind):
            return ex._replace(kind=kind)
        return ex._replace(static=k.PYTHON_TYPES[ex.kind]) if is_evident(node, ex) else ex

    def _unconverted(self, node: n.Node) -> PyExpr:
        if id(node) in self.substitutes:
            return self.substitutes[id(node)]
        if node not in self.queries:
            ex = self.unplanned(node)
        elif isinstance(node, n.Call) and self.ownership.folds_query(node):
            with owned_values.owning(self, node):
                ex = self.queries.lower(node)
        else:
            ex = self.queries.lower(node)
        field = self._outcome_reads.get(id(node))
        return ex if field is None else failures.tested(ex, field)

    @cached_property
    def _outcome_reads(self) -> dict[int, str]:
        return outcome_reads(self.routines.program, self.routine.source)

    def unplanned(self, node: n.Node) -> PyExpr:
        assert isinstance(node, n.Expr)
        if (read := file_read(self, node)) is not None:
            return read
        if (update := owned_values.update(self, node)) is not None:
            return update
        match node:
            case n.Int() | n.Float() | n.Duration() | n.Percent() | n.Bool() | n.Unit():
                return constructors.literal(node)
            case n.Name():
                return variables.read(self, node)
            case n.Str():
                return strings.text(self, node)
            case n.Lambda():
                return lambdas.lambda_value(self, node)
            case n.Call():
                return self.call_of(node)
            case n.Field():
                return members.field(self, node)
            case n.Method():
                return members.method(self, node)
            case n.Propagate():
                return failures.propagate(self, node)
            case n.Record():
                return constructors.record(self, node)
            case n.ListLit():
                return constructors.list_literal(self, node)
            case n.Binary():
                return operators.binary(self, node)
            case n.Unary():
                return operators.unary(self, node)
            case n.Pipe():
                return members.pipe(self, node)
            case n.If():
                return conditionals.if_value(self, node)
            case n.Match():
                return matches.match_value(self, node)
            case n.Try():
                return failures.try_value(self, node)
            case n.PythonCall():
                return calls.python_call(self, node)
            case n.ForRows():
                raise AssertionError("loading expands the `for` of a rule")
            case _:
                assert_never(node)

    def deliver_expr(self, node: n.Node, dest: Dest) -> bool:
        if self.types.conversion(node) is not None or node in self.queries:
            return self.deliver(self.expr(node), dest)
        if isinstance(node, n.Match):
            return matches.deliver_match(self, node, dest)
        if isinstance(node, n.Try):
            return failures.deliver_try(self, node, dest)
        if isinstance(node, n.If) and dest.kind != "into":
            return conditionals.deliver_if(self, node, dest)
        ex = self.expr(node)
        return self.deliver(ex, dest)

    def block(self, statements: Sequence[n.Stmt], dest: Dest) -> bool:
        if not statements:
            return self.deliver(UNIT, dest)
        for statement in statements[:-1]:
            if self.statement(statement, DROP) or self._has_failed():
                return True
        return self.statement(statements[-1], dest)

    def _has_failed(self) -> bool:
        """Return whether the last line is an unconditional `raise`, making the rest unreachable."""
        last = self.out.lines[-1] if self.out.lines else None
        depth = self.out.depth
        return last is not None and last.depth == depth and last.raises

    def statement(self, node: n.Stmt, dest: Dest) -> bool:
        """Lower a statement. Return True if it diverges."""
        self.out.span = located_part(node).span
        if node is self.first_recursion:
            self.poll()
        if id(node) in granted_statements(self.routines.program):
            self.out.add(f"{self.use('std')}.end_access_check()")
        ends = self._statement(node, dest)
        if ends or isinstance(node, (n.If, n.For, n.Each, n.ExprStmt, n.Return)):
            return ends
        return self.deliver(UNIT, dest)

    def _statement(self, node: n.Stmt, dest: Dest) -> bool:
        match node:
            case n.Let():
                with batched_loops.recording_rows(self, node):
                    return variables.store(self, self.routine.scopes.var(node), node.value)
            case n.Assign():
                return variables.assign(self, node, dest)
            case n.Return():
                self.deliver_expr(node.value, RETURN)
                return True
            case n.If():
                return conditionals.deliver_if(self, node, dest)
            case n.For():
                with owned_values.owning(self, node):
                    return loops.for_loop(self, node, dest)
            case n.While():
                with owned_values.owning(self, node):
                    return loops.while_loop(self, node, dest)
            case n.Each():
                return batched_loops.each(self, node, dest)
            case n.Break() | n.Continue():
                return loops.jump(self, node, dest)
            case n.Ensure():
                return self.ensure(node, dest)
            case n.Require():
                return contracts.require(self, node, dest)
            case n.Emit():
                return signals.emit(self, node, dest)
            case n.Later():
                return signals.later(self, node, dest)
            case n.ExprStmt():
                return self.deliver_expr(node.value, dest)
            case _:
                assert_never(node)

    # --- the constructs that subclasses or collaborators refer to ---

    def begin(self) -> None:
        variables.begin(self)

    def convert_parameters(self) -> None:
        variables.convert_parameters(self)

    def compare(self, op: str, left: PyExpr, right: PyExpr, node: n.Binary) -> PyExpr:
        return operators.compare(self, op, left, right, node)

    def call_of(self, node: n.Call) -> PyExpr:
        if not self.ownership.applies_lambda(node):
            return calls.call(self, node)
        with owned_values.owning(self, node):
            return calls.call(self, node)

    def copy_call(self, copy: Instance, args: Sequence[n.Expr]) -> PyExpr:
        return calls.copy_call(self, copy, args)

    def handler_call(self, target: HandlerCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
        return calls.handler_call(self, target, name, args)

    def builtin_call(
        self, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool = False
    ) -> PyExpr:
        return builtin_calls.builtin_call(self, target, name, args, piped)

    def ensure(self, node: n.Ensure, dest: Dest) -> bool:
        return contracts.ensure(self, node, dest)
