"""Runs a handler for an arbitrary caller, and finds where a denial can become observable."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

from ..frontend import nodes as n
from ..frontend.builtins import HIGHER_ORDER, Effect
from ..frontend.program import sections
from ..resolve.bodies import Body
from ..resolve.effects import Operation, combined, effects_of
from ..resolve.name_resolution import BuiltinCall
from ..resolve.policies import RowPolicy, bypasses, followed_slot, policies_of
from ..resolve.routes import ERROR_HANDLER
from . import terms as t
from . import values as v
from .access_memory import AccessMemory, HiddenItem
from .access_run import AccessRun, under
from .builtin_calls import Builtins
from .callers import request_to
from .context import Context
from .execution import Checkpoint, Gap, Unmodelled
from .interpreter import Interpreter
from .list_queries import ListQueries
from .loops import Iteration, Loops
from .row_checks import RowCheck, parts_of, row_checks
from .state import BEFORE
from .terms import TRUE, Term
from .values import NULL, Value

_SELECTIONS = ("filter", "find", "any", "all", "count")
_OUTPUT = Effect.IRREVOCABLE | Effect.NETWORK | Effect.WRITE_STREAM
"""The effects that are observable even if the call is rejected."""


def policies_in(context: Context, operations: Iterable[Operation]) -> list[RowPolicy]:
    """Return the policies that can deny these operations, or those of their jobs."""
    program, pending, seen = context.program, list(operations), set()
    for one in pending:  # The list grows during iteration.
        if one.effects & Effect.ENQUEUE and id(one.node) not in seen:
            seen.add(id(one.node))
            pending += operations_of(context, _job_bodies(context, one.body, one.node))
    return [x for x in policies_of(program) if any(_applies(x, one) for one in pending)]


def operations_of(context: Context, bodies: Iterable[Body]) -> list[Operation]:
    """Return the operations of some bodies and of all that they call."""
    return effects_of(context.program).in_bodies(context.graph.reachable(bodies))


def _applies(policy: RowPolicy, operation: Operation) -> bool:
    cell, reads = policy.body.cell, "read" in policy.operations and not policy.is_open
    slots = [operation.slot[1] if operation.slot else None]
    if operation.effects & Effect.STATE:
        slots = [followed_slot(cell, one) for one in sections(cell, n.Machine)]
    writes = operation.effects & Effect.WRITE_DATA and policy.operations != ("read",)
    return bool(reads or writes) and any(slot is policy.slot for slot in slots)


def _job_bodies(context: Context, body: Body, node: n.Node) -> list[Body]:
    """Return the handler that a `later` enqueues, and then its callbacks."""
    assert isinstance(node, n.Later)
    callee = context.resolution.handler(body.cell, node.name)
    for call in context.jobs:
        if callee and call.callee and call.callee.root is callee.root:
            return [one for one in (callee, call.done, call.failed) if one]
    return []


class AccessInterpreter(Interpreter):
    """Runs one external call. It raises Unmodelled rather than skip an access."""

    run: AccessRun
    memory: AccessMemory

    def __init__(self, context: Context, run: AccessRun) -> None:
        super().__init__(context, run)
        self.memory = AccessMemory(self)
        self._loops = _Loops(self, self.memory)
        self._builtins = Builtins(self, self.memory, _Queries(self, self._loops))
        self._effects = effects_of(context.program)
        self._inputs: Sequence[Value] = ()
        self._checks: dict[int, RowCheck] = {}
        self._begun: dict[int, tuple[int, bool]] = {}
        self._tracked: set[int] = set()
        """The nodes whose value may still have hidden rows, because a filter can follow."""
        self._applied: set[int] = set()
        """The lambdas that the model runs wherever the program does."""

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value:
        if not self._stack and body.handler is not None:
            self._inputs = args
            request = request_to(self.run, self.context.program, body.handler)
            fields = {name: request.field(name) for name in ("user", "roles", "claims")}
            if ERROR_HANDLER in body.handler.annotations:  # It is anonymous, whatever its request.
                fields = {"user": NULL}
            rest = self.run.unknown((v.MAP,))
            self.memory.caller = v.of_map(fields, rest.size, rest)
        is_exempt = bypasses(body) or body.kind == "invariant"
        with self.memory.as_system() if is_exempt else nullcontext():
            return super().call(body, args, node)

    def unknown_call(self, what: str, node: n.Node, bodies: Sequence[Body] | None = None) -> Value:
        if bodies is None or self._is_restricted(operations_of(self.context, bodies)):
            raise Unmodelled(what, node)
        self.run.expose()
        return super().unknown_call(what, node, bodies)

    def _is_restricted(self, operations: Iterable[Operation]) -> bool:
        return bool(self.memory.caller and policies_in(self.context, operations))

    def _parts(self, root: n.Node) -> Iterator[n.Node]:
        return parts_of(self._effects, self.frame.body, root)

    def _within(self, node: n.Node) -> list[Operation]:
        return self._effects.within(self.frame.body, self._parts(node))

    def _block(self, statements: Sequence[n.Stmt]) -> Value:
        checks = row_checks(self._effects, self.frame.body, statements)
        self._checks |= {id(one.first): one for one in checks}
        return super()._block(statements)

    def value(self, node: n.Node) -> Value:
        if check := self._checks.get(id(node)):
            self._begun[id(check.condition)] = len(self.run.now.pending), check.outcome
        value = super().value(node)
        if begun := self._begun.pop(id(node), None):
            self.run.settle(begun[0], t.eq(self.ops.truthy(value), t.boolean(begun[1])))
        return value

    def _unconverted(self, node: n.Node) -> Value:
        if isinstance(node, n.Int | n.Bool | n.Duration):  # As a default, it precedes any frame.
            return super()._unconverted(node)
        operation = self._effects.at(self.frame.body, node)
        if isinstance(node, n.Each):
            raise Unmodelled("`each` under policies", node)
        if operation and self._is_opaque(operation) and self._is_restricted([operation]):
            raise Unmodelled(f"this use of `{operation.name}` under policies", node)
        if isinstance(node, n.Let) and not self._is_assigned(node.name):
            self._tracked.add(id(node.value))
        value = super()._unconverted(node)
        if operation and operation.effects & _OUTPUT:
            self.run.expose()
        if id(node) not in self._tracked or self._types.conversion(node):
            self._reveal(value)
        return value

    def _is_opaque(self, operation: Operation) -> bool:
        """Return whether a read gets an arbitrary result without passing through the memory."""
        if operation.name == "get_status" and operation.effects & Effect.READ_STATE:
            named = self._resolution.named_machine(self.frame.body.cell, operation.args)
            return len(operation.args) != (2 if named else 1)
        return isinstance(operation.node, n.Name) or bool(operation.effects & Effect.READ_STATE)

    # --- Listings ---------------------------------------------------------------------------------

    def _is_assigned(self, name: str) -> bool:
        nodes = self._resolution.nodes(self.frame.body)
        return sum(isinstance(x, n.Assign | n.Let) and x.name == name for x in nodes) > 1

    def _reveal(self, value: Value) -> None:
        """Require that the filters so far have removed all hidden rows from a listing."""
        if hidden := self.memory.listings.get(value):
            self.run.forbid(hidden.denials)

    def _call(self, node: n.Node, name: str, args: Sequence[n.Expr]) -> Value:
        target = self._resolution.call(self.frame.body, node, name, args)
        builtin = target.builtin.name if isinstance(target, BuiltinCall) else ""
        arity = 3 if builtin == "reduce" else 2
        if builtin in HIGHER_ORDER and len(args) == arity and isinstance(args[-1], n.Lambda):
            self._applied.add(id(args[-1]))
            if builtin in _SELECTIONS and combined(self._within(args[-1])) in Effect.REPEATABLE:
                self._tracked.add(id(args[0]))
        return super()._call(node, name, args)

    def _lambda(self, node: n.Lambda) -> Value:
        if id(node) not in self._applied:  # A builtin may call it without the model doing so.
            operations = self._within(node)
            if policies_in(self.context, operations) or combined(operations) & _OUTPUT:
                raise Unmodelled("this lambda under policies", node)
            names = {x.name for x in self._parts(node) if isinstance(x, n.Name)}
            for var, value in self.frame.variables.items():
                if var.name in names:
                    self._reveal(value)
        return super()._lambda(node)

    # --- Errors and jobs --------------------------------------------------------------------------

    def _require(self, node: n.Require) -> None:
        run, fails = self.run, t.not_(self._constraint(node.constraint))

        def refuse(error: n.Node) -> Value:
            self.value(error)
            run.forbid(one for one in run.now.pending if one.hides and not run.enforces)
            return NULL

        if (refusal := node.refusal) is not None and self._may_quote_rows(refusal.value):
            self.branch(fails, lambda: refuse(refusal.value), lambda: NULL)
        run.fail(fails)

    def _may_quote_rows(self, error: n.Node) -> bool:
        used = filter(None, map(self.frame.scopes.var, self._parts(error)))
        values = (self.frame.variables.get(var) for var in used)
        return bool(self._within(error)) or not all(x and self._is_input(x) for x in values)

    def _is_input(self, value: Value) -> bool:
        """Return whether a value depends only on the request."""
        terms = t.subterms([*value.cases.values(), value.number, value.truth, value.atom])
        is_derived = not any(t.has_role(x, "column") or t.has_role(x, "unknown") for x in terms)
        return value in self._inputs or (is_derived and set(value.cases) <= set(v.SCALARS))

    def _statement(self, node: n.Stmt) -> Value:
        result = super()._statement(node)
        if type(node) is n.Later and self.run.alive is not t.FALSE:
            bodies = _job_bodies(self.context, self.frame.body, node)
            jobs = (w.value for w in reversed(self.run.now.writes) if w.table.kind == "jobs")
            job = next(jobs, None)
            for body in bodies:
                if not bypasses(body) and self._is_restricted(operations_of(self.context, [body])):
                    assert job is not None
                    args = [job.field(name) for name in bodies[0].params]
                    self._run_job(body, args + [self.run.unknown()] * (body is not bodies[0]), node)
        return result

    def _run_job(self, body: Body, args: list[Value], node: n.Node) -> None:
        """Run a job or a callback for the same caller, in any later state."""
        run, before, was_job = self.run, self.run.now, self.run.is_job
        state = BEFORE.arbitrary(self.context.tables.by_name, run.new_name())
        assumed = (*before.assumed, Checkpoint(TRUE, state, origin=state))
        run.now = replace(before, state=state, origin=state, assumed=assumed, pending=())
        run.is_job, run.jobs = True, (*run.jobs, body.name)
        fits = len(args) == len(body.params)
        self.call(body, args if fits else [run.unknown() for _ in body.params], node)
        run.expose()
        before.attempts, before.assumed = run.now.attempts, run.now.assumed
        run.now, run.is_job = before, was_job


class _Loops(Loops):
    _run: AccessRun

    def _summarize(self, one: Iteration[Any, Any], gap: Gap) -> Value:
        self._run.include(one)
        return super()._summarize(one, gap)


class _Queries(ListQueries):
    _code: AccessInterpreter
    _run: AccessRun

    def select(self, name: str, items: Value, test: Callable[[Value], Term], node: n.Node) -> Value:
        run, listings = self._run, self._code.memory.listings
        if (hidden := listings.get(items)) is None:
            return super().select(name, items, test, node)
        before = run.now  # The denials inside the test are recorded when all items are visited.
        run.now = replace(before, path=TRUE, failed=t.FALSE)
        passes = test(hidden.item)
        failed, run.now = run.now.failed, before
        matters = {"filter": t.FALSE, "all": t.not_(passes)}.get(name, passes)
        run.forbid(hidden.denials, t.or_(failed, matters))
        result = super().select(name, items, test, node)
        if name == "filter" and tuple(result.cases) == (v.LIST,):
            listings[result] = HiddenItem(hidden.item, under(passes, hidden.denials))
        elif name == "filter":
            run.forbid(hidden.denials, passes)
        return result

    def _visit(
        self, items: Value, start: Value | None, step: Callable[[Value, Value], Value], node: n.Node
    ) -> Iteration[None, Value] | None:
        if (one := super()._visit(items, start, step, node)) is not None:
            self._run.include(one)
        return one
