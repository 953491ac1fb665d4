"""Evaluates expressions and statements symbolically. It follows `somac/codegen/lowering/`."""

import math
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from fractions import Fraction
from typing import assert_never

from somart.core.values.response_marker import STATUS

from ....frontend import nodes as n
from ....frontend.catalogue.slot_operations import HIDDEN_FIELDS, SIZE_FIELDS
from ....frontend.expansion.builtin_types import formatted_types
from ....resolve.access.rights import is_exempt
from ....resolve.code.bodies import Body
from ....resolve.code.jobs import is_step_job
from ....resolve.code.name_resolution import BuiltinCall, HandlerCall, LocalCall, VariantCall
from ....resolve.code.page_parts import guards_nothing, only_draws
from ....resolve.stored.constant_values import param_default
from ....resolve.web.error_statuses import rolls_back_on_error
from ....typecheck import infer
from ....typecheck.rules.entity_ids import ENTITY_BODIES
from ..budget import OutOfBudget
from ..limits import NODES_PER_STEP
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.values import (
    BOOL,
    INT,
    LIST,
    MAP,
    NOTHING,
    NULL,
    OTHER,
    STRING,
    UNIT,
    Value,
    choice,
)
from ..smt import terms as t
from ..smt.terms import FALSE, TRUE, Term
from .builtin_calls import Builtins
from .conversions import constant, converted
from .declared_types import with_static_type
from .evaluator import Frame
from .execution import Execution, Gap, Unmodelled
from .functions import applied
from .list_queries import ListQueries
from .loops import Loops
from .operators import Operators, first_of
from .patterns import matches
from .policy_memory import PolicyMemory
from .times import time_call

_TYPED = n.Name | n.Field | n.Method | n.Call | n.Binary
_Number = n.Int | n.Duration | n.Float | n.Percent
_Constructor = _Number | n.Bool | n.Unit | n.ListLit | n.Record | n.Lambda | n.PythonCall


def _is_error(value: Value) -> Term:
    """Return whether `?` passes a value on."""
    return t.and_(value.is_(MAP), t.not_(v.field_of(value, "error").is_(UNIT)))


def _is_response(value: Value) -> Term:
    return t.and_(value.is_(MAP), t.not_(v.field_of(value, STATUS).is_(UNIT)))


class Interpreter:
    """Runs bodies in one execution."""

    frame: Frame

    def __init__(self, context: Context, run: Execution) -> None:
        self.context, self.run = context, run
        self.ops = Operators(run, context.program)
        self.memory = self._new_memory()
        self._loops = Loops(self, self.memory)
        self._builtins = Builtins(self, self.memory, ListQueries(self, self._loops))
        self._resolution = context.resolution
        self._types = infer(context.program)
        self._trusts_types = self._types.are_enforced
        self._stack: list[Body] = []
        self._activations: list[tuple[int, bool]] = []
        self._nodes = 0
        self._has_caught = False  # whether a `try` has run
        self._early_returns = 0  # how often a `?` may have returned such a failure

    def _new_memory(self) -> PolicyMemory:
        return PolicyMemory(self)

    # --- Calls ------------------------------------------------------------------------------------

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value:
        """Run a body and return its result."""
        if not body.takes(len(args)):
            self.run.fail()
            return NOTHING
        if only_draws(self.context.program, body):
            return self.ops.opaque(TRUE, "the library `ui`", node)
        # A policy runs as the system, and may call the helper whose read it is checking.
        activation = (id(body.root), self.run.caller is None)
        if activation in self._activations:
            return self.unknown_call("recursion", node, [body])
        scopes = self._resolution.scopes(body)
        frame = Frame(body, scopes, {})
        omitted = body.handler.params[len(args) :] if body.handler else ()
        given = [*args, *(self.default(param) for param in omitted)]
        if body.handler is not None:
            given = list(map(self._converted, body.handler.params, given))
        elif self._trusts_types and body.kind in ENTITY_BODIES and given:
            names = self._types.id_types(body)  # `_id` is then in the canonical form of a key.
            is_typed = len(names) == 1 and names.issubset(formatted_types(self.context.program))
            given[-1] = replace(given[-1], declared=names.pop() if is_typed else "")
        parameters = [var for var in scopes.function.variables if var.origin == "param"]
        frame.variables.update(zip(parameters, given, strict=True))
        self._stack.append(body)
        self._activations.append(activation)
        early_returns = self._early_returns
        with self.memory.as_system() if is_exempt(body) else nullcontext():
            result = self._enter(frame, body.root)
        self._stack.pop()
        self._activations.pop()
        if self._early_returns > early_returns and self._returns_to_runtime(body, node):
            self.run.may_fail(_is_error(result))  # as `unless_failed` decides at run time
        if not self._stack:
            if rolls_back_on_error(self.context.program, body):
                self.run.may_fail(_is_response(result))
            self.memory.commit()
        return result

    def _returns_to_runtime(self, body: Body, node: n.Node) -> bool:
        """Return whether the runtime examines the result of the call that has just ended."""
        if isinstance(node, n.Emit):
            return False
        is_plain_call = body.handler is not None and isinstance(node, n.Call)
        if not (self._stack and is_plain_call):
            return True
        return is_step_job(self.context.program, self._stack[-1])

    def default(self, param: n.Param) -> Value:
        """Return the value of an omitted argument."""
        program = self.context.program
        return constant(param_default(param, program), program) or self.run.unknown()

    def unknown_call(self, what: str, node: n.Node, bodies: Sequence[Body] | None = None) -> Value:
        """Run code that is not translated, which is one of `bodies` or else any code."""
        self.run.write_anything(self.context.may_write(bodies), Gap(what, node.site))
        return self.ops.opaque(TRUE, what, node)

    def _enter(self, frame: Frame, root: n.Node) -> Value:
        outer, path = getattr(self, "frame", frame), self.run.now.path
        self.frame = frame
        last = self.value(root)
        self.frame, self.run.now.path = outer, path
        return first_of(*frame.returns, (TRUE, last))

    def _lambda(self, node: n.Lambda) -> Value:
        body, scopes, captured = self.frame.body, self.frame.scopes, dict(self.frame.variables)
        for outer, copy in scopes.functions[id(node)].copies.items():
            captured[copy] = captured.get(outer) or self.run.unknown()

        def call(argument: Value) -> Value:
            variables = {**captured, scopes.variables[id(node)]: argument}
            return self._enter(Frame(body, scopes, variables), node.body)

        return Value({OTHER: TRUE}, call=call)

    def _call(self, node: n.Call) -> Value:
        target, name, args = self._resolution.call(self.frame.body, node), node.name, node.args
        if isinstance(target, BuiltinCall):
            return self._builtins.call(target.builtin, args, node)
        values = [self.value(arg) for arg in args]
        if isinstance(target, HandlerCall):
            return self.call(target.body, values, node)
        if isinstance(target, LocalCall):
            function = self.frame.variables.get(target.var, NOTHING).call
            if function is None:
                return self.unknown_call("a call of a computed lambda", node)
            self.run.may_fail(t.boolean(len(values) != 1))
            return function(values[0] if len(values) == 1 else v.of_elements(values))
        if isinstance(target, VariantCall) and len(values) == len(target.info.decl.types):
            return v.of_variant(name, {str(at): value for at, value in enumerate(values)})
        self.run.fail()
        return NOTHING

    # --- Control flow -----------------------------------------------------------------------------

    def branch(
        self, condition: Term, then: Callable[[], Value], otherwise: Callable[[], Value]
    ) -> Value:
        """Run both branches, each under its condition, and merge their values."""
        entry = self.run.now.path
        paths = t.and_(entry, condition), t.and_(entry, t.not_(condition))
        results, ends = [], []
        for path, code in zip(paths, (then, otherwise), strict=True):
            self.run.now.path = path
            results.append(NOTHING if path is FALSE else code())
            ends.append(self.run.now.path)
        self.run.now.path = entry if tuple(ends) == paths else t.or_(*ends)
        return choice(condition, *results)

    def leave(self, result: Value) -> Value:
        """Return from the current handler or lambda."""
        self.frame.returns.append((self.run.now.path, result))
        self.run.now.path = FALSE
        return NOTHING

    def bind(self, node: n.Node, value: Value) -> None:
        """Give a value to the variable that `node` declares."""
        var = self.frame.scopes.var(node)
        if var is not None:
            self.frame.variables[var] = value

    def _block(self, statements: Sequence[n.Stmt]) -> Value:
        last = NULL
        for statement in statements:
            if self.run.now.path is not FALSE and not guards_nothing(statement):
                last = self.value(statement)
        return NOTHING if self.run.now.path is FALSE else last

    def _match(self, subject: Value, arms: Sequence[n.Arm], is_total: bool) -> Value:
        if not arms and is_total:
            self.run.fail()
            return NOTHING
        if not arms:
            self.run.may_fail(t.and_(t.boolean(is_total), t.not_(subject.is_(UNIT))))
            return NULL
        arm = arms[0]
        condition = matches(self, arm.patterns, subject)
        if (guard := arm.guard) is not None:
            condition = self._both(condition, lambda: self.ops.truthy(self.value(guard)))
        return self.branch(
            condition,
            lambda: self.value(arm.body),
            lambda: self._match(subject, arms[1:], is_total),
        )

    def _try(self, node: n.Try) -> Value:
        if guards_nothing(node):
            return self.ops.opaque(TRUE, "the checks of a button", node)
        run, variables = self.run, dict(self.frame.variables)
        before = run.begin_attempt()
        value = self.value(node.body)
        if run.now.path is not before.path:
            raise Unmodelled("a jump out of `try`", node)
        run.may_fail(t.boolean(not run.instant))  # A limit or a slot property may reject anything.
        failed = run.end_attempt(before)
        self._has_caught = True
        for var, now in self.frame.variables.items():
            if now is not variables.get(var):  # Variables are not rolled back.
                self.frame.variables[var] = choice(failed, run.unknown(), now)
        error = choice(failed, run.unknown((STRING,)), NULL)
        return v.of_map({"value": choice(failed, NULL, value), "error": error}, t.number(2))

    def _propagate(self, value: Value, raises: bool) -> Value:
        is_error = _is_error(value)
        if self.run.is_job:  # The body of a successful response is never an error.
            is_error = t.and_(is_error, self.run.fresh("Bool"))
        if raises:
            self.run.fail(is_error)
        else:
            self._early_returns += self._has_caught
            self.branch(is_error, lambda: self.leave(value), lambda: NULL)
        if not value.may_be(MAP):
            return value
        inner = value.field("value")
        is_missing = t.and_(inner.is_(UNIT), self.run.fresh("Bool"))
        return choice(t.and_(value.is_(MAP), t.not_(is_missing)), inner, value)

    # --- Expressions ------------------------------------------------------------------------------

    def value(self, node: n.Node) -> Value:
        """Evaluate an expression, a statement or a block."""
        self._nodes += 1
        self.context.evaluations.done += 1
        if self._nodes > self.run.node_budget:
            raise OutOfBudget
        if self._nodes > NODES_PER_STEP:
            raise Unmodelled(f"a step of more than {NODES_PER_STEP:,} operations", node)
        value = self._unconverted(node)
        if self._trusts_types and isinstance(node, _TYPED):
            is_converted_first = id(node) in self._types.facts.first_conversions
            value = value if is_converted_first else with_static_type(value, self._types.of(node))
        return value if isinstance(node, n.Assign) else self._converted(node, value)

    def _converted(self, node: n.Node, value: Value) -> Value:
        return converted(self.run, self.context.program, node, value)

    def _unconverted(self, node: n.Node) -> Value:
        if not isinstance(node, n.Code):
            raise Unmodelled("this construct", node)
        match node:
            case n.Name():
                return self._name(node)
            case n.Str():
                return self._string(node)
            case n.Binary():
                return self._binary(node)
            case n.Method() | n.Field():
                return self._member(node)
            case n.Call():
                return self._call(node)
            case n.Block(statements):
                return self._block(statements)
            case n.ExprStmt(value):
                return self.value(value)
            case n.If(condition, then, otherwise):
                return self.branch(
                    self.ops.truthy(self.value(condition)),
                    lambda: self.value(then),
                    lambda: NULL if otherwise is None else self.value(otherwise),
                )
            case n.Unary("!", operand):
                return v.of_bool(self.ops.negation(self.value(operand)))
            case n.Unary("-", operand):
                return self.ops.arithmetic("-", v.of_int(0), self.value(operand), node)
            case n.Match(subject, arms):
                return self._match(self.value(subject), arms, self._types.must_match(node))
            case n.Try():
                return self._try(node)
            case n.Propagate(form) if self._types.is_of_form(node):
                submitted = self.value(form).field("value")
                self.run.fail(submitted.is_(UNIT))
                return submitted
            case n.Propagate(value):
                return self._propagate(self.value(value), self._types.raises(node))
            case n.Pipe() | n.Unary() | n.ForRows() | n.Not():
                raise Unmodelled("this construct", node)
        return self._statement(node) if isinstance(node, n.Stmt) else self._construct(node)

    def _construct(self, node: _Constructor) -> Value:
        match node:
            case n.Int(amount) | n.Duration(amount):
                return v.of_int(amount)
            case n.Bool(truth):
                return v.of_bool(t.boolean(truth))
            case n.Unit():
                return NULL
            case n.Float(amount) | n.Percent(amount):
                if not math.isfinite(amount):
                    raise Unmodelled("this construct", node)
                return v.of_fraction(v.FLOAT, Fraction(amount))
            case n.ListLit(items):
                return v.of_elements([self.value(item) for item in items])
            case n.Record():
                return self._record(node)
            case n.Lambda():
                return self._lambda(node)
            case n.PythonCall():
                return self.ops.opaque(TRUE, "the result of a Python function", node)
            case _:
                assert_never(node)

    def _name(self, node: n.Name) -> Value:
        var = self.frame.scopes.var(node)
        if var is not None:
            known = self.frame.variables.get(var)
            return known or self.ops.opaque(TRUE, "a variable that may be unassigned", node)
        if node.name in self.context.unit_variants:
            return v.of_variant(node.name, {})
        return self.ops.opaque(TRUE, f"`{node.name}` as a value", node)

    def _string(self, node: n.Str) -> Value:
        parts = [
            (
                t.string(part)
                if isinstance(part, str)
                else self.ops.text(self.value(part.expr or part))
            )
            for part in self.frame.scopes.parts(node)
        ]
        return v.of_string(t.concat(*parts))

    def _record(self, node: n.Record) -> Value:
        fields = {name: self.value(value) for name, value in node.fields}
        info = self.context.program.variants.get(node.name)
        if info is None or info.decl.shape != "struct":
            return v.of_map(fields, t.number(len(fields)))
        if fields.keys() != dict(info.decl.fields).keys():
            raise Unmodelled("a variant with other fields than declared", node)
        return v.of_variant(node.name, fields)

    def _both(self, first: Term, second: Callable[[], Term]) -> Term:
        return t.and_(first, self.branch(first, lambda: v.of_bool(second()), lambda: NOTHING).truth)

    def _either(self, first: Term, second: Callable[[], Term]) -> Term:
        return t.not_(self._both(t.not_(first), lambda: t.not_(second())))

    def _binary(self, node: n.Binary) -> Value:
        op, ops, left = node.op, self.ops, self.value(node.left)
        if op == "??":
            present = left.only(*v.PRESENT)
            return self.branch(left.is_(UNIT), lambda: self.value(node.right), lambda: present)
        if op in ("&&", "||"):
            join = self._both if op == "&&" else self._either
            return v.of_bool(join(ops.truthy(left), lambda: ops.truthy(self.value(node.right))))
        right = self.value(node.right)
        if op in ("==", "!="):
            compare = ops.same if self.frame.body.kind == "guard" else ops.equal
            same = compare(left, right, node)
            return v.of_bool(same if op == "==" else t.not_(same))
        if op in ("<", "<=", ">", ">="):
            low, high = (left, right) if op[0] == "<" else (right, left)
            return v.of_bool(ops.less(low, high, len(op) == 1, node))
        return self._arithmetic(node, left, right)

    def _arithmetic(self, node: n.Binary | n.Assign, left: Value, right: Value) -> Value:
        if function := self._types.time_function(node):
            operands = [right, left]
            if function == "add_time" and right.may_be(INT):
                shift = right.number if node.op[0] == "+" else t.neg(right.number)
                operands = [left, replace(right, number=shift)]
            if time := time_call(self.run, function, operands):
                return time
            if function == "add_time" and (*left.cases, *right.cases) == (STRING, INT):
                return applied(self.run, function, [left.atom, shift], (STRING,))
            result = INT if function == "time_between" else STRING
            return self.ops.opaque(TRUE, "arithmetic on times", node, (result,))
        return self.ops.arithmetic(node.op[0], left, right, node)

    def _member(self, node: n.Method | n.Field) -> Value:
        slot = self._resolution.slot(self.frame.body, node.target)
        if slot is not None:
            return self.memory.operation(slot, node)
        target = self.value(node.target)
        if isinstance(node, n.Field):
            return self._field(target, node)
        args = [self.value(arg) for arg in node.args]
        self.run.fail(target.is_(UNIT))
        target = target.only(*v.PRESENT)
        if not all(one.cases for one in (target, *args)):
            return NOTHING
        if node.name == n.ARGUMENT and len(target.elements or ()) == args[1].number.data:
            return (target.elements or ())[int(args[0].number.data)]
        if node.name in ("get", n.INDEX) and args and tuple(target.cases) == (MAP,):
            return self.ops.entry(target, args[0], node)
        if node.name == "get" and args and (*target.cases, *args[0].cases) == (LIST, INT):
            return self.ops.item_at(target, args[0].number)
        if node.name == n.INDEX and (*target.cases, *args[0].cases) == (LIST, INT):
            at = args[0].number
            at = t.ite(t.lt(at, t.ZERO), t.add(at, target.size), at)
            self.run.fail(t.or_(t.lt(at, t.ZERO), t.le(target.size, at)))
            return self.ops.item_at(target, at)
        return self.ops.opaque(TRUE, "this method", node, (BOOL,) if node.name == "has" else v.ANY)

    def _field(self, target: Value, node: n.Field) -> Value:
        """Read a field. An entry such as `keys` wins over the Map's property."""
        found, access = self.ops.field(target, node.name, node), self._types.field_access(node)
        if access in ("failure", "response"):
            return self.run.unknown((INT,)) if node.name == "status" else self.run.unknown()
        if node.name not in HIDDEN_FIELDS or access == "property":
            return found
        if access == "entry":
            return choice(target.is_(MAP), v.field_of(target, node.name), found)
        if node.name in SIZE_FIELDS:  # without the entry, only a file has a size
            self.run.may_fail(t.or_(t.not_(target.is_(MAP)), found.is_(UNIT)))
        unknown = self.run.unknown(v.ANY, Gap(f"`.{node.name}` of this value", node.site))
        return choice(target.is_(MAP, STRING), unknown, found)

    # --- Statements -------------------------------------------------------------------------------

    def _statement(self, node: n.Stmt) -> Value:
        match node:
            case n.Let(_, value):
                self.bind(node, self.value(value))
            case n.Assign():
                self._assign(node)
            case n.Return(value):
                return self.leave(self.value(value))
            case n.Require():
                self._require(node)
            case n.Ensure(condition):
                self.run.fail(t.not_(self.ops.truthy(self.value(condition))))
            case n.Break() | n.Continue() if self.frame.breaks is not None:
                jumps = self.frame.breaks if isinstance(node, n.Break) else self.frame.continues
                jumps.append(self.run.now.path)
                self.run.now.path = FALSE
            case n.For() | n.While() | n.Each():
                return self._loops.run(node)
            case n.Emit(name, args):
                values = [self.value(arg) for arg in args]
                for receiver in self._resolution.receivers(self.frame.body.cell, name):
                    self.call(receiver, values, node)
            case n.Later():
                self.memory.later(node)
            case n.Break() | n.Continue() | n.If() | n.ExprStmt():
                raise Unmodelled("this construct", node)
            case _:
                assert_never(node)
        return NULL

    def _assign(self, node: n.Assign) -> None:
        var = self.frame.scopes.var(node)
        if var is None:
            raise Unmodelled("an assignment to an undefined variable", node)
        old = self.frame.variables.get(var) or self.run.unknown()
        update = self._resolution.update(self.frame.body, node)
        if update is not None:
            name, args = update
            new = self._builtins.update(name, [old, *map(self.value, args)], node)
        elif node.op == "=":
            new = self.value(node.value)
        else:
            new = self._arithmetic(node, old, self.value(node.value))
        new = self._converted(node, new)
        previous = self.frame.variables.get(var, old)
        self.frame.variables[var] = choice(self.run.now.path, new, previous)

    def _require(self, node: n.Require) -> None:
        self.run.fail(t.not_(self._constraint(node.constraint)))

    def _constraint(self, node: n.Constraint) -> Term:
        match node:
            case n.Not(operand):
                return t.not_(self._constraint(operand))
            case n.Name() if self.frame.scopes.var(node) is not None:
                return t.not_(self.ops.negation(self.value(node)))
        return self.ops.equal(self.value(node), v.of_bool(TRUE), node)
