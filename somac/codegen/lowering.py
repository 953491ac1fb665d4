"""Lowers the statements and expressions of one routine to lines of Python.

Lowering an expression writes the statements that must run before it and returns a `PyExpr`. Where
type inference has proven the operands' types, the result uses Python's own operators; elsewhere it
calls the runtime's `ops`. A statement's value is computed only where it is used.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import assert_never

from somart.core.errors import several_transactions
from somart.core.model.workflow_spec import BODY, is_generated
from somart.core.values.string_order import MILLISECOND_END

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.builtins import HIGHER_ORDER, PROGRESS, ROUND_PLACES, SETTING, suggest
from ..frontend.operators import COMPARISONS
from ..frontend.slot_operations import OPERATIONS
from ..frontend.source import Span
from ..plan.pipelines import Instance, pipelines_of
from ..resolve.bodies import Body
from ..resolve.call_syntax import is_inline_list
from ..resolve.each_sources import EachSources, RowSource
from ..resolve.fresh_keys import inserting_handlers
from ..resolve.html_contexts import UNWRITTEN, read_template
from ..resolve.jobs import is_unique, policy_of
from ..resolve.name_resolution import BuiltinCall, HandlerCall, LocalCall, VariantCall
from ..resolve.runtime_types import runtime_type
from ..resolve.scopes import FunctionScope, Var
from ..resolve.stored_names import stored_names
from ..typecheck.orders import KEYED
from . import type_inference as k
from .audiences import audiences_at
from .code_writer import CodeLine, CodeWriter, Method
from .collection_types import fields_of, list_of
from .continuations import Continuation, continuation_of
from .counter_increments import Increment, increments_of
from .effect_analysis import EffectAnalysis
from .escape_analysis import EscapeAnalysis
from .key_methods import KeyMethods
from .literals import float_literal, format_text, integer, string
from .name_mangling import NameAllocator
from .parameters import ParameterWriter
from .policies import is_in_condition
from .py_expr import (
    AND,
    ATOM,
    AWAIT,
    COMPARE,
    DROP,
    LOOSE,
    NOT,
    OR,
    PRODUCT,
    RETURN,
    SIGN,
    SUM,
    UNIT,
    Dest,
    Form,
    PyExpr,
    into,
)
from .queries import QueryLowering
from .record_pipelines import RecordPipeline
from .response_types import ResponseAnalysis
from .routines import Routine, Routines
from .type_inference import INTS, SpecializedTypes, TypeInference
from .typed_values import SCALARS, as_argument, as_result, converted, is_evident


@dataclass(eq=False, repr=False)
class ModuleContext:
    """The analyses and imports that all routines of a generated module share."""

    routines: Routines
    effects: EffectAnalysis
    kinds: TypeInference
    parameters: ParameterWriter
    responses: ResponseAnalysis
    imports: set[str] = field(default_factory=set)  # the runtime names used so far
    fully_listed: frozenset[str] = frozenset()  # slots that reject reserved keys
    any_key: frozenset[str] = frozenset()  # slots that have none
    annotations: set[str] = field(default_factory=set)  # of the handlers so far
    key_methods: dict[int, dict[str, Method]] = field(default_factory=dict)  # by id of the cell

    def use(self, name: str) -> str:
        """Record that the module must import this runtime name, and return the name."""
        self.imports.add(name.split(".")[0])
        return name


_NAMES = {
    "+": "add",
    "-": "sub",
    "*": "mul",
    "/": "div",
    "%": "mod",
    "==": "eq",
    "!=": "ne",
    "<": "lt",
    ">": "gt",
    "<=": "le",
    ">=": "ge",
}

_OPPOSITES = {"==": "!=", "!=": "==", "<": ">=", ">": "<=", "<=": ">", ">=": "<"}
_SMALL = 2**53  # Ints below this convert to Float exactly
_FIELD_READERS = {"entry": "entry", "property": "field", "either": "own_field"}
_BAD_PIPE = "pipe (|>) right side must be a function call"

_COUNTS = {
    "transition": (2, "transition(id, target_state) requires 2 args"),
    "get_status": (1, "get_status(id) requires 1 arg"),
    "valid_transitions": (1, "valid_transitions(id) requires 1 arg"),
    "forget": (1, ""),
    "next_id": (0, ""),
    "job_status": (1, "job_status(key) requires 1 arg"),
    "publish": (2, "publish(stream_name, data) requires 2 args"),
    "progress": (2, ""),
    "sse_progress": (1, ""),
    "delegate": (2, "delegate(cell_name, signal_name, ...args) requires at least 2 args"),
}

Binding = tuple[str, str]  # a variable name and the expression bound to it


class RoutineLowering:
    """Lowers one routine: a handler, timer, guard, effect, invariant or test."""

    def __init__(
        self,
        module: ModuleContext,
        routine: Routine,
        writer: CodeWriter,
        instance: Instance | None = None,
    ) -> None:
        self.module = module
        self.routines = module.routines
        self.effects = module.effects
        self.kinds = module.kinds
        self.types = module.kinds.types
        self.trusted = module.kinds.trusts(routine)
        self.statics = module.parameters.annotations(routine)  # the types that mypy knows
        self.routine = routine
        self.out = writer
        self.function: FunctionScope = routine.scopes.function
        self.fresh = EscapeAnalysis(self.routines, routine)
        self.increments = increments_of(self.routines, self.effects, routine)
        self._is_copy = instance is not None
        instance = instance or pipelines_of(self.routines.program).of(routine.source)
        self.queries = QueryLowering(self, instance)
        self._deferred = instance.deferred
        self.host = self  # the lowering of the method that gets the code; see `inlining`
        self.annotated: set[Var] = set()
        # comprehensions that only filter, for loop fusion
        self.filtered: dict[str, tuple[str, str]] = {}
        self.loops = 0
        self.first_recursion = self.routines.first_recursion(routine)
        self.in_async = routine.is_async
        self.continuations: dict[str, Method] = {}  # of the `each` loops of a timer, by digest
        self.substitutes: dict[int, PyExpr] = {}  # for nodes whose value is already computed
        self._synthetic: list[n.Node] = []  # kept alive, so that their ids stay unique
        self.row_readers: dict[int, str] = {}  # the `SlotRows` that record a statement's rows

    @cached_property
    def each_sources(self) -> EachSources:
        return EachSources(self.routines.graph, self.routine.source)

    @cached_property
    def key_methods(self) -> KeyMethods:
        return KeyMethods(self, self.module.key_methods.setdefault(id(self.routine.cell), {}))

    def inlining(self, body: Body) -> RoutineLowering:
        """Return a lowering for expressions of a helper that are evaluated in this routine."""
        inner = RoutineLowering(self.module, self.routines.of(body.root), self.out)
        inner.host = self.host
        return inner

    # --- names ---

    @property
    def namer(self) -> NameAllocator:
        return self.routine.names.namers[self.function]

    def py(self, var: Var) -> str:
        """Return the Python name of a variable."""
        return self.routine.names.of(var)

    def use(self, name: str) -> str:
        return self.module.use(name)

    def temp(self, hint: str) -> str:
        """Allocate a temporary whose name clashes with no variable."""
        if self.host is not self:
            return self.host.temp(hint)
        inner, outer = self.namer, self.routine.names.namers[self.routine.scopes.function]
        name = inner.fresh(f"_{hint}")
        while inner is not outer and name in outer.taken:
            name = inner.fresh(f"_{hint}")
        outer.taken.add(name)
        return name

    # --- values and destinations ---

    def kind(self, node: n.Node) -> str:
        return self.kinds.expr(self.routine, node)

    def fail(self, error: str) -> PyExpr:
        """Return an expression that raises `error`."""
        self.use(error.split("(")[0])
        return PyExpr(f"{self.use('ops')}.fail({error})", error=error)

    def type_error(self, message: str) -> PyExpr:
        return self.fail(f"type_error({string(message)})")

    def awaited(self, text: str, waits: bool, kind: str = k.ANY) -> PyExpr:
        self.out.awaits += waits
        return PyExpr(f"await {text}", kind, AWAIT, awaits=True) if waits else PyExpr(text, kind)

    def deliver(self, ex: PyExpr, dest: Dest) -> bool:
        """Emit code that sends a value to `dest`. Return True if that code diverges."""
        if ex.error:
            self.out.add(f"raise {ex.error}", raises=True)
            return True
        if dest.kind == "drop":
            if not ex.pure:
                self.out.add(ex.text)
            return False
        if ex.kind == k.UNIT and not ex.pure:
            self.out.add(ex.text)
            ex = UNIT
        if dest.kind == "return":
            is_method = self.function is self.routine.scopes.function and not self._is_copy
            annotation = self.module.parameters.types.result(self.routine) if is_method else "Value"
            self.out.add(f"return {as_result(ex, annotation, self.use)}")
            return True
        self.out.add(f"{dest.name} = {ex.text}")
        return False

    def spill(self, ex: PyExpr, hint: str) -> PyExpr:
        """Store a value in a temporary so that later statements cannot change it."""
        if ex.constant or ex.text in ("[]", "{}"):
            return ex
        if ex.kind == k.UNIT:
            self.deliver(ex, DROP)
            return UNIT
        name = self.temp(hint)
        self.out.add(f"{name}{self._dynamic(ex.kind)} = {ex.text}")
        return PyExpr(name, ex.kind, constant=True, pure=True)

    def _dynamic(self, kind: str = k.ANY) -> str:
        """Return the annotation that keeps mypy from inferring too narrow a type, or ""."""
        is_needed = self.routines.shows_types and not self.routine.native and kind not in SCALARS
        return f": {self.use('Value')}" if is_needed else ""

    def _branch_target(self) -> str:
        """Allocate a temporary that several branches assign."""
        name = self.temp("value")
        if annotation := self._dynamic():
            self.out.add(name + annotation)
        return name

    def operands(self, nodes: Sequence[n.Node]) -> list[PyExpr]:
        """Lower operands left to right, spilling those that precede one that emits statements."""
        lowered: list[tuple[list[CodeLine], PyExpr]] = []
        for node in nodes:
            with self.out.capture() as lines:
                ex = self.expr(node)
            lowered.append((lines, ex))
        last = max((i for i, (lines, _) in enumerate(lowered) if lines), default=-1)
        found: list[PyExpr] = []
        for i, (lines, ex) in enumerate(lowered):
            self.out.lines.extend(lines)
            found.append(self.spill(ex, "value") if i < last else ex)
        return found

    # --- dispatch ---

    def expr(self, node: n.Node) -> PyExpr:
        out = self.out
        before = awaits, assignments, lookups = out.awaits, out.assignments, out.lookups
        ex = self._converted(node, self._unconverted(node))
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
            return converted(ex, how, self.routine.name, self.use)
        if ex.kind == k.ANY:
            return ex._replace(kind=self.kinds.proved(self.routine, node))
        return ex._replace(static=k.PYTHON_TYPES[ex.kind]) if is_evident(node, ex) else ex

    def _convert_variable(self, var: Var | None, node: n.Param | n.Assign) -> None:
        how = self.types.conversion(node)
        if how is not None and var is not None and var.reads:
            value = converted(PyExpr(self.py(var)), how, self.routine.name, self.use)
            self.out.add(f"{self.py(var)} = {value.text}")

    def convert_parameters(self) -> None:
        """Emit the conversions of the arguments that come from a signal or a `delegate`."""
        params = self.routine.handler.params if self.routine.handler else ()
        for var, param in zip(self.statics, params, strict=True):
            self._convert_variable(var, param)

    def _unconverted(self, node: n.Node) -> PyExpr:
        if id(node) in self.substitutes:
            return self.substitutes[id(node)]
        return self.queries.lower(node) if node in self.queries else self.unplanned(node)

    def unplanned(self, node: n.Node) -> PyExpr:
        assert isinstance(node, n.Expr)
        match node:
            case n.Int() | n.Float() | n.Duration() | n.Percent() | n.Bool() | n.Unit():
                return self.literal(node)
            case n.Name():
                return self.name(node)
            case n.Str():
                return self.string(node)
            case n.Lambda():
                return self.lambda_value(node)
            case n.Call():
                return self.call(node)
            case n.Field():
                return self.field(node)
            case n.Method():
                return self.method(node)
            case n.Propagate():
                return self.propagate(node)
            case n.Record():
                return self.record(node)
            case n.ListLit():
                return self.list_literal(node)
            case n.Binary():
                return self.binary_of(node)
            case n.Unary():
                return self.unary(node)
            case n.Pipe():
                return self._invalid_pipe(node)
            case n.If():
                return self.if_value(node)
            case n.Match():
                return self.match_value(node)
            case n.Try():
                return self.try_value(node)
            case n.PythonCall():
                return self.python_call(node)
            case n.ForRows():
                raise AssertionError("loading expands the `for` of a rule")
            case _:
                assert_never(node)

    def deliver_expr(self, node: n.Node, dest: Dest) -> bool:
        if self.types.conversion(node) is not None or node in self.queries:
            return self.deliver(self.expr(node), dest)
        if isinstance(node, n.Match):
            return self.deliver_match(node, dest)
        if isinstance(node, n.Try):
            return self.deliver_try(node, dest)
        if isinstance(node, n.If) and dest.kind != "into":
            return self.deliver_if(node, dest)
        ex = self.expr(node)
        return self.deliver(ex, dest)

    def binary_of(self, node: n.Binary) -> PyExpr:
        return self.coalesce(node) if node.op == "??" else self.binary(node)

    def list_literal(self, node: n.ListLit) -> PyExpr:
        items = self.operands(node.items)
        return PyExpr(f"[{self.argument_list(items)}]", k.LIST, pure=all(i.pure for i in items))

    # --- blocks ---

    def begin(self) -> None:
        """Emit the prologue, which initializes append-only variables to empty lists."""
        for var in self.function.variables:
            if var in self.fresh.starts_empty and self.kinds.variable(var) == k.LIST:
                self.annotated.add(var)
                self.use("Value")
                self.out.add(f"{self.py(var)}: list[Value] = []")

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

    def _lowering_of(self, node: n.Stmt) -> Callable[..., bool]:
        match node:
            case n.Let():
                return self._let
            case n.Assign():
                return self._assign
            case n.Return():
                return self._return
            case n.If():
                return self._if
            case n.For():
                return self._for
            case n.While():
                return self._while
            case n.Each():
                return self._each
            case n.Break() | n.Continue():
                return self._break
            case n.Ensure():
                return self._ensure
            case n.Require():
                return self._require
            case n.Emit():
                return self._emit
            case n.Later():
                return self._later
            case n.ExprStmt():
                return self._expression
            case _:
                assert_never(node)

    def statement(self, node: n.Stmt, dest: Dest) -> bool:
        """Lower a statement. Return True if it diverges."""
        self.out.span = _error_span(node)
        if node is self.first_recursion:
            self.poll()
        ends = self._lowering_of(node)(node, dest)
        if ends or isinstance(node, n.If | n.For | n.Each | n.ExprStmt | n.Return):
            return ends
        return self.deliver(UNIT, dest)

    def _expression(self, node: n.ExprStmt, dest: Dest) -> bool:
        return self.deliver_expr(node.value, dest)

    def _return(self, node: n.Return, dest: Dest) -> bool:
        self.deliver_expr(node.value, RETURN)
        return True

    # --- variables ---

    def _let(self, node: n.Let, dest: Dest) -> bool:
        with self._recording_rows(node):
            return self._store(self.routine.scopes.var(node), node.value)

    def _store(self, var: Var | None, value: n.Expr) -> bool:
        if var is None or not var.reads:
            return self.deliver_expr(value, DROP)
        if isinstance(value, n.Match | n.Try):
            self._declare_type(var)
            return self.deliver_expr(value, into(self.py(var)))
        ex = self.expr(value)
        if ex.kind == k.UNIT and not ex.pure:
            self.out.add(ex.text)
            ex = UNIT
        if ex.error:
            return self.deliver(ex, DROP)
        self.out.add(f"{self.py(var)}{self.annotation(var, ex)} = {ex.text}")
        return False

    def _declare_type(self, var: Var) -> None:
        """Emit a type annotation for a variable that is about to be assigned in branches."""
        if var not in self.annotated and var.origin != "param":
            self.annotated.add(var)
            self.out.add(f"{self.py(var)}: {self._type(var)}")

    def _type(self, var: Var) -> str:
        kind = self.kinds.variable(var)
        text = k.PYTHON_TYPES.get(kind, "Value")
        if kind == k.MAP and self.routines.shows_types:
            text = "Value"  # to mypy, a `TypedDict` is no `dict`
        if "Value" in text:
            self.use("Value")
        return text

    def annotation(self, var: Var, ex: PyExpr) -> str:
        """Return the annotation that mypy needs on a variable's first assignment, or ""."""
        if var in self.annotated or var.origin in ("param", "lambda", "copy", "for"):
            return ""
        self.annotated.add(var)
        kind = self.kinds.variable(var)
        if self.routines.shows_types and var.writes <= 1 and ex.static and "None" not in ex.static:
            self.statics[var] = ex.static
            return ""
        if kind in (k.LIST, k.MAP) or self.routines.shows_types:
            self.statics[var] = self._type(var)
            return f": {self._type(var)}"
        if var.writes <= 1 or (ex.kind == kind and kind in k.PYTHON_TYPES):
            return ""
        if kind == k.INT and ex.kind in INTS:
            return ""
        return f": {self._type(var)}"

    def _assign(self, node: n.Assign, dest: Dest) -> bool:
        var = self.routine.scopes.var(node)
        ends = self._assignment(node, var)
        self._convert_variable(var, node)
        return ends

    def _assignment(self, node: n.Assign, var: Var | None) -> bool:
        form = self.routines.resolution.update(self.routine.source, node)
        if var is not None and form is not None:
            self._update(node, var, *form)
            return False
        if node.op == "=" and not self.routines.program.truncates(node):
            return self._store(var, node.value)
        op = node.op[0]
        value = node.value
        if op == "=" and isinstance(value, n.Binary):
            op, value = "/", value.right
        if var is None:
            right = self.expr(value)
            unknown = self.fail(f"undefined_variable({string(node.name)})")
            return self.deliver(self.after([right], unknown), DROP)
        left = PyExpr(self.py(var), self.kinds.variable(var) or k.ANY)
        right = self.expr(value)
        ex = self._quotient(left, right) if op == "/" else self._combined(op, left, right, node)
        self.out.add(ex.text if ex.level < 0 else f"{self.py(var)} = {ex.text}")
        return False

    def _quotient(self, left: PyExpr, right: PyExpr) -> PyExpr:
        """Lower the division in `x = x / e` or `x /= e`, which truncates for Ints."""
        self.use("ops")
        if left.kind in INTS and right.kind in INTS:
            return PyExpr(f"ops.trunc_div({left.text}, {right.text})", k.INT)
        return PyExpr(f"ops.assign_div({left.text}, {right.text})")

    def _combined(self, op: str, left: PyExpr, right: PyExpr, node: n.Assign) -> PyExpr:
        if function := self.types.time_function(node):
            return self._time_arithmetic(function, node, left, right)
        ex = self.arithmetic(op, left, right)
        if ex.form is not Form.HELPER and left.kind != k.LIST:
            return PyExpr(f"{left.text} {op}= {right.text}", ex.kind, -1)
        return ex

    def _update(self, node: n.Assign, var: Var, name: str, args: tuple[n.Expr, ...]) -> None:
        """Lower an update such as `x = push(x, a)`, in place if the value has no aliases."""
        kind = self.kinds.variable(var)
        in_place = self.fresh.allows(node)
        if name == "with":
            self._update_map(var, args, in_place and kind == k.MAP)
            return
        values = self.operands(args)
        if in_place and kind == k.LIST:
            if len(values) == 1:
                self.out.add(f"{self.py(var)}.append({values[0].text})")
            else:
                self.out.add(f"{self.py(var)}.extend([{self.argument_list(values)}])")
        elif kind == k.LIST:
            self.out.add(f"{self.py(var)} = [*{self.py(var)}, {self.argument_list(values)}]")
        else:
            grow = "append" if name == "append" else "push"
            text = f"{self.use('std')}.{grow}({self.py(var)}, {self.argument_list(values)})"
            self.out.add(f"{self.py(var)} = {text}")

    def _update_map(self, var: Var, args: tuple[n.Expr, ...], in_place: bool) -> None:
        key, value = self.operands(args[:2])
        if in_place:
            self.out.add(f"{self.py(var)}[{self.string_of(key).text}] = {value.text}")
        else:
            text = f"{self.use('std')}.with_({self.py(var)}, {key.text}, {value.text})"
            self.out.add(f"{self.py(var)} = {text}")

    # --- conditionals and loops -------------------------------------------------------------------

    def _if(self, node: n.If, dest: Dest, word: str = "if") -> bool:
        condition = self.truth(self.expr(node.condition))
        with self.out.suite(f"{word} {condition.text}:"):
            ends = self.block(node.then.statements, dest)
        other = node.otherwise
        if other is None:
            if dest.kind == "into":
                with self.out.suite("else:"):
                    self.deliver(UNIT, dest)
                return False
            return self.deliver(UNIT, dest)
        if isinstance(other, n.If) and not needs_statements(other.condition):
            with self.out.capture() as lines:
                self.expr(other.condition)
            if not lines:
                self.out.span = _error_span(other)
                return self._if(other, dest, "elif") and ends
        inner: Sequence[n.Stmt] = other.statements if isinstance(other, n.Block) else (other,)
        if not inner and dest.kind != "into":
            return self.deliver(UNIT, dest)
        with self.out.suite("else:"):
            return self.block(inner, dest) and ends

    def poll(self) -> None:
        """Emit a point at which the runtime can preempt a long computation.

        See design/execution.md.
        """
        with self.out.suite(f"if {self.use('preempt')}.due:"):
            self.out.add("preempt.poll()")

    def _for(self, node: n.For, dest: Dest) -> bool:
        source = self._iterable(node.iterable)
        var = self.routine.scopes.var(node)
        name = self.py(var) if var is not None and var.reads else "_"
        self._loop_type(var, source)
        stream = self.queries.stream(node)
        if stream is None:
            source = self.key_methods.loop_items(node, source)
        elif (visited := self.key_methods.loop_items(node, "__page")) != "__page":
            source += f".reading_ahead(lambda __page: {visited})"
        word = "async for" if stream and self.effects.query_waits(stream) else "for"
        result = self._loop_result(node, dest)
        with self.out.suite(f"{word} {name} in {source}:"):
            self.loops += 1
            self.poll()
            self.block(node.body.statements, result)
            self.loops -= 1
        if result is DROP:
            return self.deliver(UNIT, dest)
        return self.deliver(PyExpr(result.name), dest) if dest != result else False

    def _loop_type(self, var: Var | None, source: str) -> None:
        if var is None or (not var.reads and var.writes <= 1):
            return
        is_mixed = var.writes > 1 or (self.trusted and "[" in source)
        if is_mixed and self.kinds.variable(var) == k.ANY:
            self.out.add(f"{self.py(var)}: {self._type(var)}")

    def _loop_result(self, node: n.For, dest: Dest) -> Dest:
        """Return the destination for the value of the last iteration, or DROP if it is unused."""
        kind = self.kinds.block(self.routine, node.body)
        if dest.kind == "drop" or kind in (k.UNIT, k.NONE):
            return DROP
        name = dest.name if dest.kind == "into" else self.temp("last")
        self.use("Value")
        self.out.add(f"{name} = None" if dest.kind == "into" else f"{name}: Value = None")
        return into(name)

    def _iterable(self, node: n.Expr) -> str:
        if isinstance(node, n.Call) and node.name == "range" and len(node.args) >= 2:
            target = self.routines.call(self.routine, node)
            if isinstance(target, BuiltinCall):
                low, high, *more = self.operands(node.args)
                self.after(more, UNIT)
                if low.kind in INTS and high.kind in INTS:
                    bounds = high.text if low.text == "0" else f"{low.text}, {high.text}"
                    return f"range({bounds})"
                return f"{self.use('std')}.range({low.text}, {high.text})"
        ex = self.expr(node)
        if ex.text == "[]":  # mypy would require an item type
            return f"list[{self.use('Value')}]()"
        return ex.text if ex.kind == k.LIST else f"{self.use('ops')}.iterate({ex.text})"

    def _while(self, node: n.While, dest: Dest) -> bool:
        with self.out.capture() as lines:
            condition = self.truth(self.expr(node.condition))
        self.loops += 1
        # Python 3.11 optimizes a running `while True`, but no other `while`. It pays for the poll.
        with self.out.suite("while True:"):
            self.poll()
            if is_in_condition(self.routines, self.routine.source):
                self.out.add("self.soma_count_step()")
            self.out.replay(lines)
            if condition.text != "True":
                with self.out.suite(f"if {self.negated(condition).text}:"):
                    self.out.add("break")
            self.block(node.body.statements, DROP)
        self.loops -= 1
        return False

    def _each(self, node: n.Each, dest: Dest) -> bool:
        """Lower `each`: the handler returns a plan of the remaining steps.

        See `somart/core/values/each_steps.py`.
        """
        source = self.each_sources.source(node)
        with self._recording_rows(node):
            items = self._iterable(node.iterable)
            if id(node) in self.row_readers:
                items = self.spill(PyExpr(items), "items").text
        if source is not None and not source.keys:
            items = f"{self.row_readers[id(source.reader(self._deferred))]}.keys_of({items})"
        continuation = continuation_of(self.routine, self.each_sources, node, self.kinds.variable)
        if continuation is None:
            self._return_plan(node, items, source)
        else:
            self._call_continuation(node, items, source, continuation)
        return True

    @contextmanager
    def _recording_rows(self, statement: n.Let | n.Each) -> Iterator[None]:
        """Record the keys of the rows that `statement` reads, if an `each` iterates over them."""
        nodes = self.routine.nodes if self.routine.in_steps else ()
        sources = (self.each_sources.source(one) for one in nodes if isinstance(one, n.Each))
        of_rows = (source for source in sources if source and not source.keys)
        source = next((s for s in of_rows if s.reader(self._deferred) is statement), None)
        if source is None:
            yield
            return
        name = self.row_readers[id(statement)] = self.temp("rows")
        self.out.add(f"{name} = {self._slot_rows(source)}")
        with self.out.suite(f"with {name}.recording():"):
            yield

    def _slot_rows(self, source: RowSource) -> str:
        return f"{self.use('SlotRows')}({self.slot_path(*source.slot)})"

    def _call_continuation(
        self, node: n.Each, items: str, source: RowSource | None, continuation: Continuation
    ) -> None:
        """Build the plan in a method of its own, which the runtime can call again after a crash."""
        name, variables = f"_each_{continuation.digest}", [*map(self.py, continuation.variables)]
        self.out.add(f"return self.{name}({', '.join([items, *variables])})")
        outer, self.out = self.out, CodeWriter(node.span)
        for binding in continuation.lambdas:
            self._store(self.routine.scopes.var(binding), binding.value)
        params = [self.temp("items"), *variables]
        self._return_plan(node, params[0], source)
        typed = [f"{param}: {self.use('Value')}" for param in params]
        self.continuations[continuation.digest] = Method(name, typed, self.out.lines)
        self.out = outer

    def _return_plan(self, node: n.Each, items: str, source: RowSource | None) -> None:
        batch = self.py(self.routine.scopes.variables[id(node.step)])
        current = None if source is None else self._current_rows(source)
        step = self._part(node.step, "_step", [batch], DROP, current)
        plan = [str(node.size), string(node.loop.name), items, step]
        if node.rest is not None:
            plan.append(self._part(node.rest, "_rest", [], RETURN))
        self.out.add(f"return {self.use('ops')}.in_steps({', '.join(plan)})")

    def _current_rows(self, source: RowSource) -> tuple[str, bool]:
        """Emit a function that reads a batch of rows again and filters them.

        Return its name, and whether it is a coroutine.
        """
        shared = self.routines.shares(*source.slot)
        tests = (arg for stage in source.filters for arg in stage.args[1:])
        waits = shared or any(self.effects.of(self.routine, test).waits for test in tests)
        waits |= any(
            self.effects.single_builtin(self.routine, target, stage.name, stage.args)
            for stage in source.filters
            if isinstance(target := self.routines.call(self.routine, stage), BuiltinCall)
        )
        name, rows = self.temp("current"), self.temp("batch")
        head = f"{'async def' if waits else 'def'} {name}({rows}: {self.use('Value')}) -> Value:"
        method = ("keys" if source.keys else "values") + ("_async" if shared else "")
        with self.out.suite(head):
            found = self.awaited(f"{self._slot_rows(source)}.{method}({rows})", shared)
            for stage in source.filters:
                self.out.add(f"{rows} = {found.text}")
                self.substitutes[id(stage.args[0])] = PyExpr(rows, k.LIST, pure=True)
                found = self.call_of(stage)
                del self.substitutes[id(stage.args[0])]
            self.out.add(f"return {found.text}")
        return name, waits

    def _part(
        self,
        node: n.Lambda,
        hint: str,
        params: list[str],
        dest: Dest,
        current: tuple[str, bool] | None = None,
    ) -> str:
        """Emit part of the handler as a nested function that can be rerun, and return its name.

        `current` is the result of `_current_rows`, through which a step passes its batch.
        """
        inner = self.routine.scopes.functions[id(node)]
        waits = self.effects.of(self.routine, node.body).waits or bool(current and current[1])
        defaults = [d.replace("=", ": Value = ", 1) for d in self._defaults(inner)]
        typed = [*(f"{param}: Value" for param in params), *defaults]
        name = self.namer.fresh(hint)
        outer, self.function = self.function, inner
        self.use("Value")
        head = f"{'async def' if waits else 'def'} {name}({', '.join(typed)})"
        with self.out.suite(f"{head} -> {'None' if dest is DROP else 'Value'}:"):
            if current is not None:
                batch = self.awaited(f"{current[0]}({params[0]})", current[1])
                self.out.add(f"{params[0]} = {batch.text}")
            self.begin()
            self._lambda_body(node.body, dest)
        self.function = outer
        return name

    def _break(self, node: n.Break | n.Continue, dest: Dest) -> bool:
        word = "break" if isinstance(node, n.Break) else "continue"
        if self.loops:
            self.out.add(word)
        else:
            self.deliver(self.type_error(f"{word} outside of loop"), DROP)
        return True

    # --- contracts and signals ---

    def _ensure(self, node: n.Ensure, dest: Dest) -> bool:
        self.out.add(f"{self.use('ops')}.ensure({self.expr(node.condition).text})")
        return False

    def _require(self, node: n.Require, dest: Dest) -> bool:
        condition = self._constraint(node.constraint)
        if condition.text == "True":
            return False
        if condition.text == "False":
            return self._refuse(node)
        with self.out.suite(f"if {self.negated(condition).text}:"):
            self._refuse(node)
        return False

    def _refuse(self, node: n.Require) -> bool:
        if node.refusal is None:
            message = string(f"{node.otherwise}: constraint violated")
            return self.deliver(self.fail(f"require_failed({message})"), DROP)
        value = self.expr(node.refusal.value).text
        return self.deliver(self.fail(f"ops.refused({node.refusal.status}, {value})"), DROP)

    def _constraint(self, node: n.Constraint) -> PyExpr:
        """Lower a `require` constraint. A variable must be truthy; other operands `== true`."""
        if isinstance(node, n.Not):
            return self.negated(self._constraint(node.operand))
        var = self.routine.scopes.var(node) if isinstance(node, n.Name) else None
        if var is not None and not self.types.declarations.has.bool_conditions:
            if self.kinds.variable(var) == k.BOOL:
                return PyExpr(self.py(var), k.BOOL)
            return self.negated(PyExpr(f"{self.use('ops')}.not_({self.py(var)})", k.BOOL))
        ex = self.expr(node)
        if ex.kind == k.BOOL:
            return ex
        return PyExpr(f"{self.use('ops')}.constraint({ex.text})", k.BOOL)

    def _emit(self, node: n.Emit, dest: Dest) -> bool:
        waits = self.effects.emit(self.routine, node.name)[0]
        values, to, _ = self._with_audience(node, "emit", node.args)
        listed = "".join(f", {v.text}" for v in values) + to
        suffix = "_async" if waits else ""
        call = f"self.emit{suffix}({string(node.name)}{listed})"
        self.out.awaits += waits
        self.out.add(f"await {call}" if waits else call)
        return False

    def _with_audience(
        self, node: n.Node | None, name: str, args: Sequence[n.Expr]
    ) -> tuple[list[PyExpr], str, bool]:
        """Return a call's operands, its argument `, to=…`, and whether that names a shared row."""
        audiences = audiences_at(self.routines.program, self.routine.source, node, name, args)
        if not audiences:
            return list(self.operands(args)), "", False
        nodes = {id(x): x for x in (*args, *(row.value for row in audiences if row.value))}
        lowered = self.operands(list(nodes.values()))
        if any(row.value is arg for row in audiences for arg in args):  # it is used twice
            lowered = [self.spill(value, "argument") for value in lowered]
        values, specs, waits = dict(zip(nodes, lowered, strict=True)), [], False
        for kind, slot, value in audiences:
            row = f", {self.slot_path(*slot)}.table.name, {values[id(value)].text}" if slot else ""
            specs.append(f"{self.use('AudienceSpec')}({string(kind)}{row})")
            waits |= slot is not None and kind == "row" and self.routines.shares(*slot)
        to = ", ".join(specs)
        if name != "later":
            to = self.awaited(f"self.soma_listeners{'_async' * waits}({to})", waits).text
        return [values[id(arg)] for arg in args], f", to={to}", waits

    def _later(self, node: n.Later, dest: Dest) -> bool:
        """Lower `later` or `cancel`, which enqueue or cancel jobs (`core/txn/job_outbox.py`)."""
        options = [o.value for o in node.options if o.word in _WHEN and isinstance(o.value, n.Expr)]
        values, to, waits = self._with_audience(node, "later", [*node.args, *options])
        callee = self.routines.resolution.handler(self.routine.cell, node.name)
        if callee is None:
            return self.deliver(self.after(values, self.fail(_unknown(node))), DROP)
        path = stored_names(self.routines.program).path(callee.cell)
        args = [string(path), string(callee.name), *(v.text for v in values[: len(node.args)])]
        args += [f"{name}={value:_}" for name, value in policy_of(node, callee).items()]
        moments = [o.word for o in node.options if o.word in _WHEN]
        for word, value in zip(moments, values[len(node.args) :], strict=True):
            args.append(f"{_WHEN[word]}={value.text}")
        cancels = isinstance(node, n.Cancel)
        waits |= (cancels or is_unique(node)) and self.effects.has_scale()
        method = ("soma_cancel" if cancels else "soma_later") + ("_async" if waits else "")
        self.out.add(self.awaited(f"self.{method}({', '.join(args)}{to})", waits).text)
        return False

    # --- operators ---

    def binary(self, node: n.Binary) -> PyExpr:
        if node.op in ("&&", "||"):
            return self.logic(node)
        left, right = self.operands((node.left, node.right))
        if function := self.types.time_function(node):
            return self._time_arithmetic(function, node, left, right)
        if enums := self.types.compared_enums(node):
            order = self.queries.order_of(enums)
            return PyExpr(f"{order}.holds({left.text}, {string(node.op)}, {right.text})", k.BOOL)
        operate = self.compare if node.op in COMPARISONS else self.arithmetic
        ex = operate(node.op, left, right, node)
        if ex.form is Form.HELPER and ex.kind == k.ANY and node.op != "/":
            return ex._replace(static="Value")
        is_static = all(one.static == k.PYTHON_TYPES.get(one.kind) for one in (left, right))
        if is_static and ex.kind in SCALARS and ex.level < ATOM:
            return ex._replace(static=k.PYTHON_TYPES[ex.kind])
        return ex

    def _time_arithmetic(
        self, function: str, node: n.Binary | n.Assign, left: PyExpr, right: PyExpr
    ) -> PyExpr:
        """Shift a Date or DateTime by a duration, or subtract one from another."""
        other = node.right if isinstance(node, n.Binary) else node.value
        if function == "time_between":  # keywords keep the order of evaluation
            listed = f"end={left.text}, start={right.text}"
        elif self.types.of(other).is_time:
            listed = f"duration={left.text}, value={right.text}"
        elif node.op[0] == "-":
            listed = f"{left.text}, {self.use('ops')}.neg({right.text})"
        else:
            listed = f"{left.text}, {right.text}"
        return PyExpr(f"{self.use('std')}.{function}({listed})")

    def arithmetic(
        self, op: str, left: PyExpr, right: PyExpr, node: n.Binary | None = None
    ) -> PyExpr:
        """Apply `+`, `-`, `*`, `/` or `%` to two lowered operands."""
        kind = k.arithmetic(op, left.kind, right.kind)
        if self._native(op, left, right, node):
            level = SUM if op in "+-" else PRODUCT
            text = f"{left.at(level)} {op} {right.at(level + 1)}"
            return PyExpr(text, kind, level, pure=left.pure and right.pure)
        helper = _NAMES[op]
        if left.kind in INTS and right.kind in INTS:
            helper = {"/": "int_div", "%": "int_mod"}[op]
        return PyExpr(
            f"{self.use('ops')}.{helper}({left.text}, {right.text})", kind, form=Form.HELPER
        )

    def _native(self, op: str, left: PyExpr, right: PyExpr, node: n.Binary | None) -> bool:
        kinds = {left.kind, right.kind}
        divisor = node.right if node is not None else None
        if kinds <= INTS:
            positive = isinstance(divisor, n.Int) and divisor.value > 0
            return op in "+-*" or (op == "%" and left.kind == k.NAT and positive)
        if kinds == {k.STRING} or kinds == {k.LIST}:
            return op == "+"
        if k.FLOAT not in kinds or not kinds <= INTS | {k.FLOAT}:
            return False
        if kinds != {k.FLOAT} and not self._exact(node):
            return False
        nonzero = isinstance(divisor, n.Float | n.Int) and divisor.value != 0
        return op in "+-*" or (op == "/" and nonzero)

    def _exact(self, node: n.Binary | None) -> bool:
        """Return whether one operand is an Int literal that converts to Float exactly."""
        sides = (node.left, node.right) if node is not None else ()
        return any(isinstance(s, n.Int) and abs(s.value) < _SMALL for s in sides)

    def compare(self, op: str, left: PyExpr, right: PyExpr, node: n.Binary) -> PyExpr:
        """Compare two lowered operands."""
        kinds = {left.kind, right.kind}
        numbers = INTS | {k.FLOAT}
        same = kinds <= numbers or kinds == {k.STRING} or (kinds == {k.BOOL} and op in "== !=")
        literals = n.Str | n.Int | n.Bool
        if isinstance(node.left, literals) and isinstance(node.right, literals):
            same = False  # mypy rejects a comparison of two unequal literals
        if kinds == {k.STRING} and op not in ("==", "!="):
            # Only after the milliseconds of a DateTime does Python's order differ from ours.
            texts = (side.text for side in (left, right) if side.constant)
            same &= any(text[0] == '"' and len(text) <= MILLISECOND_END for text in texts)
        if self._unit_test(op, left, right):
            other = left if right.kind == k.UNIT else right
            value = other.at(COMPARE + 1)
            text, inverse = f"{value} is None", f"{value} is not None"
            if op == "!=":
                text, inverse = inverse, text
            return PyExpr(text, k.BOOL, COMPARE, pure=other.pure, inverse=inverse)
        if same:
            left = self._even_test(node, left)
            return self._compared(op, left, right)
        helper = _NAMES[op]
        tuples = (isinstance(s, n.ListLit) and s.is_tuple for s in (node.left, node.right))
        orders_lists = (
            self.routines.has_tuple_keys or self.types.declarations.has.typed_order or any(tuples)
        )
        has_scalar = kinds & SCALARS or (
            self.trusted and self.types.of(node.left).kind == "Decimal"
        )
        if op not in ("==", "!=") and orders_lists and not has_scalar:
            helper = f"tuple_{helper}"
        if self.routine.bare and op in ("==", "!="):
            helper = f"loose_{helper}"
        call = f"{self.use('ops')}.{helper}"
        opposite = {"eq": "ne", "ne": "eq"}.get(helper)
        inverse = f"ops.{opposite}({left.text}, {right.text})" if opposite else ""
        return PyExpr(f"{call}({left.text}, {right.text})", k.BOOL, inverse=inverse)

    def _compared(self, op: str, left: PyExpr, right: PyExpr) -> PyExpr:
        """Compare with Python's operator. Float orderings have no inverse, because of NaN."""
        if right.text in ("True", "False") and left.kind == k.BOOL:
            return left if (right.text == "True") == (op == "==") else self.negated(left)
        first, second = left.at(COMPARE + 1), right.at(COMPARE + 1)
        ordered = op in ("==", "!=") or k.FLOAT not in (left.kind, right.kind)
        inverse = f"{first} {_OPPOSITES[op]} {second}" if ordered else ""
        pure = left.pure and right.pure
        return PyExpr(f"{first} {op} {second}", k.BOOL, COMPARE, pure=pure, inverse=inverse)

    def negated(self, ex: PyExpr) -> PyExpr:
        """Return the simplest negation of a condition."""
        if ex.inverse:
            text, level = ex.inverse, ex.inverse_level
        else:
            text, level = f"not {ex.at(NOT)}", NOT
        back = ex.text if ex.kind == k.BOOL else ""
        return PyExpr(text, k.BOOL, level, pure=ex.pure, inverse=back, inverse_level=ex.level)

    def _unit_test(self, op: str, left: PyExpr, right: PyExpr) -> bool:
        """Return whether `x == ()` or `x != ()` can be lowered to a test with `is`.

        Unit is comparable with every type and equal only to itself. Numbers and strings are
        excluded because Python folds literal ones and then warns about `is`.
        """
        return (
            op in ("==", "!=")
            and "None" in (left.text, right.text)
            and all(
                ex.text == "None"
                or ex.kind in (k.ANY, k.UNIT)
                or not (ex.constant or ex.kind in INTS | {k.FLOAT, k.STRING})
                for ex in (left, right)
            )
        )

    def _even_test(self, node: n.Binary, left: PyExpr) -> PyExpr:
        """Use Python's `%` for the left side of `n % 2 == 0`, where the sign does not matter."""
        inner = node.left
        zero = isinstance(node.right, n.Int) and node.right.value == 0 and node.op in ("==", "!=")
        if not (zero and isinstance(inner, n.Binary) and inner.op == "%"):
            return left
        divisor = inner.right
        if not (isinstance(inner.left, n.Name) and isinstance(divisor, n.Int) and divisor.value):
            return left
        if self.kind(inner.left) not in INTS:
            return left
        return PyExpr(f"{self.expr(inner.left).text} % {divisor.value}", k.INT, PRODUCT, pure=True)

    def unary(self, node: n.Unary) -> PyExpr:
        operand = self.expr(node.operand)
        if node.op == "!":
            if operand.kind == k.BOOL or operand.kind in INTS:
                return self.negated(operand)
            return PyExpr(f"{self.use('ops')}.not_({operand.text})", k.BOOL)
        if operand.kind in INTS:
            return PyExpr(f"-{operand.at(SIGN)}", k.INT, SIGN, pure=operand.pure)
        return PyExpr(f"{self.use('ops')}.neg({operand.text})", self.kind(node))

    # --- truthiness -------------------------------------------------------------------------------

    def truth(self, ex: PyExpr) -> PyExpr:
        """Convert a value to a condition for Python's `if`."""
        if ex.kind == k.BOOL or ex.kind in INTS or ex.kind in (k.STRING, k.LIST):
            return ex
        return PyExpr(f"{self.use('ops')}.truthy({ex.text})", k.BOOL)

    def bool_of(self, ex: PyExpr) -> PyExpr:
        """Convert a value to a Bool by its truthiness."""
        truth = self.truth(ex)
        return truth if truth.kind == k.BOOL else PyExpr(f"bool({truth.text})", k.BOOL)

    def logic(self, node: n.Binary) -> PyExpr:
        """Lower `&&` or `||` to a short-circuiting expression of type Bool."""
        left = self.bool_of(self.expr(node.left))
        with self.out.capture() as lines:
            right = self.bool_of(self.expr(node.right))
        word, level = ("and", AND) if node.op == "&&" else ("or", OR)
        if not lines:
            text = f"{left.at(level)} {word} {right.at(level + 1)}"
            pure = left.pure and right.pure
            inverse, other = self._inverse_of_both(word, left, right)
            return PyExpr(text, k.BOOL, level, False, pure, "", inverse, other)
        name = self.temp("holds")
        self.out.add(f"{name} = {left.text}")
        with self.out.suite(f"if {name}:" if word == "and" else f"if not {name}:"):
            self.out.replay(lines)
            self.out.add(f"{name} = {right.text}")
        return PyExpr(name, k.BOOL, constant=True, pure=True)

    def _inverse_of_both(self, word: str, left: PyExpr, right: PyExpr) -> tuple[str, int]:
        """Negate `and` or `or` by De Morgan's law, if both operands have a direct inverse."""
        if not (left.inverse and right.inverse):
            return "", COMPARE
        other, level = ("or", OR) if word == "and" else ("and", AND)
        first, second = self.negated(left), self.negated(right)
        return f"{first.at(level)} {other} {second.at(level + 1)}", level

    # --- string conversion ------------------------------------------------------------------------

    def string_of(self, ex: PyExpr) -> PyExpr:
        """Return a Python expression that converts a value to a string."""
        if ex.kind == k.STRING:
            return PyExpr(ex.text, k.STRING, ex.level, form=ex.form)
        function = "str" if ex.kind in INTS else f"{self.use('ops')}.text"
        return PyExpr(f"{function}({ex.text})", k.STRING, form=Form.TO_STRING)

    def atom(self, ex: PyExpr) -> str:
        return ex.at(ATOM)

    # --- literals and names ---

    def literal(self, node: n.Node) -> PyExpr:
        if isinstance(node, n.Bool):
            return PyExpr(str(node.value), k.BOOL, constant=True, pure=True)
        if isinstance(node, n.Int | n.Duration):
            value = node.value if isinstance(node, n.Int) else node.milliseconds
            kind, level = (k.NAT, 9) if value >= 0 else (k.INT, SIGN)
            return PyExpr(integer(value), kind, level, constant=True, pure=True)
        if isinstance(node, n.Float | n.Percent):
            level = SIGN if str(node.value).startswith("-") else 9
            return PyExpr(float_literal(node.value), k.FLOAT, level, constant=True, pure=True)
        return UNIT

    def name(self, node: n.Name) -> PyExpr:
        var = self.routine.scopes.var(node)
        if var is not None:
            once = var.writes <= 1 and var.origin != "assigned"
            kind, bound = self.kinds.variable(var) or k.ANY, var.origin in ("param", "lambda")
            return PyExpr(
                self.py(var),
                kind,
                constant=once,
                pure=once or bound,
                static=self.statics.get(var, ""),
            )
        found = self.routines.resolution.bare_slot(self.routine.source, node.name)
        if found is not None:
            waits = self.routines.shares(*found)
            return self.awaited(f"{self.slot_path(*found)}.as_map()", waits, k.MAP)
        info = self.routines.program.variants.get(node.name)
        if info is None:
            return self.fail(f"undefined_variable({string(node.name)})")
        if info.decl.shape != "unit":
            message = f"variant '{node.name}' takes payload — write a constructor expression"
            return self.type_error(message)
        self.use("Variant")
        text = f"Variant({string(info.type_name)}, {string(info.decl.name)})"
        return PyExpr(text, k.VARIANT, constant=True, pure=True)

    # --- strings ---

    def string(self, node: n.Str) -> PyExpr:
        """Lower a string literal. Interpolations that do not resolve remain literal text."""
        if self.routine.native:
            return PyExpr(string(node.value), k.STRING, constant=True, pure=True)
        parts = self.routine.scopes.parts(node)
        return self._interpolate(parts, [self._interpolation_text] * len(parts))

    def markup(self, node: n.Expr) -> PyExpr:
        """Lower `markup("…")`, escaping each interpolated value for its HTML context."""
        if not isinstance(node, n.Str):
            return self.after(self.operands((node,)), self.type_error(UNWRITTEN))
        parts = self.routine.scopes.parts(node)
        template = read_template(parts)
        if template.problems:
            return self.type_error(template.problems[0].message)
        locations = [partial(self._escape_for_context, location) for location in template.contexts]
        return PyExpr(f"{self.use('std')}.markup({self._interpolate(parts, locations).text})")

    def _escape_for_context(self, context: str, ex: PyExpr) -> PyExpr:
        return ex if ex.kind in INTS else PyExpr(f"{self.use('std')}.{context}({ex.text})")

    def _interpolate(
        self, parts: Sequence[str | n.Hole], texts: Sequence[Callable[[PyExpr], PyExpr]]
    ) -> PyExpr:
        """Build a string from `parts`, converting each interpolation with its entry in `texts`."""
        interpolations = [
            part.expr for part in parts if not isinstance(part, str) and part.expr is not None
        ]
        if not interpolations:
            whole = "".join(part for part in parts if isinstance(part, str))
            return PyExpr(string(whole), k.STRING, constant=True, pure=True)
        values = iter(zip(self.operands(interpolations), texts, strict=False))
        segments: list[str | PyExpr] = []
        for part in parts:
            if isinstance(part, str):
                segments.append(part)
            else:
                value, text_of = next(values)
                segments.append(text_of(value))
        return _formatted(segments)

    def _interpolation_text(self, ex: PyExpr) -> PyExpr:
        return ex if ex.kind in INTS else self.string_of(ex)

    # --- fields and methods ---

    def field(self, node: n.Field) -> PyExpr:
        found = self.routines.slot(self.routine, node.target)
        if found is not None:
            return self.slot_operation(found, node.name, ())
        target = self.expr(node.target)
        key, access = string(node.name), self.types.field_access(node)
        if access in ("failure", "response"):
            return PyExpr(f"self.soma_{access}({target.text}, {key})", static="Value")
        if (declared := self._declared_field(node, target)) is not None:
            return declared
        if not self.trusted or target.text.isidentifier():  # mypy joins the entries of a display
            known = fields_of(target.kind).get(node.name)
            if known is not None:
                return PyExpr(f"{self.atom(target)}[{key}]", known or k.ANY, pure=target.pure)
            if target.kind == k.MAP and access == "entry" and not self.trusted:
                return PyExpr(f"{self.atom(target)}.get({key})", looks_up=True)
        if target.kind in (k.LIST, k.STRING) and node.name in ("len", "length"):
            return PyExpr(f"len({target.text})", k.NAT)
        helper = "field" if node.name in ("first", "last") else _FIELD_READERS[access]
        return PyExpr(f"{self.use('ops')}.{helper}({target.text}, {key})", static="Value")

    def _declared_field(self, node: n.Field, target: PyExpr) -> PyExpr | None:
        """Lower a required field of a value that is proved to be a record, or return None."""
        owner, python = self.types.of(node.target), self.module.parameters.types
        if (
            not self.trusted
            or owner.kind != "Record"
            or id(node.target) in self.types.facts.narrowed
        ):
            return None
        found = (self.types.declarations.fields(owner) or {}).get(node.name)
        if found is None or found.when_read.absence or found.dynamic:
            return None
        if not (isinstance(node.target, n.Name | n.Field) or target.static):
            return None
        static = {python.of(owner): python.of(found), "Value": "Value"}.get(target.static, "")
        return PyExpr(f"{self.atom(target)}[{string(node.name)}]", pure=target.pure, static=static)

    def method(self, node: n.Method) -> PyExpr:
        found = self.routines.slot(self.routine, node.target)
        if found is not None:
            increment = self.increments.get(id(node))
            if increment is not None and not found[1].type.args[-1].constraints:
                return self._increment(found, node.args[0], increment)
            return self.slot_operation(found, node.name, node.args)
        target, *args = self.operands((node.target, *node.args))
        listed = ", ".join(a.text for a in args)
        if node.name in (n.INDEX, n.ARGUMENT):
            helper = "index" if node.name == n.INDEX else "argument"
            if helper == "argument" and getattr(node.target, "name", "").endswith(n.PARTS):
                listed += ", pattern=True"
            return PyExpr(f"{self.use('ops')}.{helper}({target.text}, {listed})", static="Value")
        text = f"{self.use('ops')}.method({target.text}, {string(node.name)}, [{listed}]"
        if isinstance(node.target, n.Name):
            text += f", {string(node.target.name)}"
        return PyExpr(f"{text})")

    # --- slots ---

    def cell_path(self, cell: n.Cell) -> str:
        """Return the Python expression for a cell's instance."""
        if cell is self.host.routine.cell and cell.kind != "test":
            return "self"
        return f"self.app.{self.routines.names.of(cell).class_name}"

    def slot_path(self, cell: n.Cell, slot: n.Slot) -> str:
        return f"{self.cell_path(cell)}.{self.routines.names.of(cell).slots[slot.name]}"

    def slot_operation(
        self, found: tuple[n.Cell, n.Slot], name: str, args: Sequence[n.Expr]
    ) -> PyExpr:
        """Lower `slot.op(args)`, checking the number of arguments at compile time."""
        values = self.operands(args)
        operation = OPERATIONS.get(name)
        if operation is None:
            message = f"unknown method '{name}' on memory slot '{found[1].name}'"
            return self.after(values, self.type_error(message))
        needed = operation.arguments
        if len(values) < needed:
            return self.after(values, self.type_error(operation.missing))
        listed = [v.text for v in values[:needed]]
        if operation.name in ("set", "append"):
            listed[-1] = self._stored(found[1], values[needed - 1])
        if operation.name == "set" and isinstance(args[0], n.Unit):
            listed[0] = string("null")  # a literal `()` is intended; `set` rejects a computed one
        method, program = operation.name, self.routines.program
        if method == "set" and (handlers := inserting_handlers(program, args[0])) is not None:
            method, listed = "insert", [*listed, *map(string, handlers)]
        text = f"{self.slot_path(*found)}.{method}({', '.join(listed)})"
        ex = self.awaited(text, self.routines.shares(*found), operation.result or k.ANY)
        ex = ex._replace(static="Value", looks_up=True) if operation.name == "get" else ex
        surplus = [v for v in values[needed:] if not v.pure]
        return self.before(ex, surplus) if surplus else ex

    def _stored(self, slot: n.Slot, value: PyExpr) -> str:
        """Return a value for a slot. With an edition or constraints, it passes the slot's codec."""
        declarations = self.types.declarations
        wanted = declarations.type(slot.type).element
        proved = k.INT if value.kind in INTS else value.kind
        is_proved = (
            wanted.kind == proved and wanted.element.dynamic and not declarations.has.enforced_types
        )
        is_free = not declarations.has.checked_writes or is_proved
        if wanted.ref is None or (is_free and not declarations.is_constrained(wanted.ref)):
            return value.text
        declared = string(runtime_type(wanted.ref))
        return f"self.app.codecs.checked({value.text}, {string(slot.name)}, {declared})"

    def _increment(self, found: tuple[n.Cell, n.Slot], key: n.Expr, increment: Increment) -> PyExpr:
        parts: list[n.Expr] = [key, increment.amount]
        if increment.default is not None:
            parts.append(increment.default)
        stored_key, *values = self.operands(parts)
        listed = ", ".join([stored_key.text, *(self._stored(found[1], v) for v in values)])
        return self.awaited(f"{self.slot_path(*found)}.{increment.method}({listed})", True, k.UNIT)

    def after(self, values: Sequence[PyExpr], ex: PyExpr) -> PyExpr:
        """Evaluate `values` for their side effects, then return `ex`."""
        for value in values:
            if not (value.pure or value.constant):
                self.out.add(value.text)
        return ex

    def before(self, ex: PyExpr, values: Sequence[PyExpr]) -> PyExpr:
        """Evaluate `ex`, then `values` for their side effects, and return the result of `ex`."""
        if ex.kind == k.UNIT:
            self.out.add(ex.text)
            retained = UNIT
        else:
            retained = self.spill(ex, "result")
        return self.after(values, retained)

    # --- calls and pipes ---

    def _invalid_pipe(self, node: n.Pipe) -> PyExpr:
        if isinstance(node.right, n.Field):
            found = self.routines.slot(self.routine, node.right.target)
            if found is not None:
                return self.slot_operation(found, node.right.name, (node.left,))
        return self.after(self.operands((node.left,)), self.type_error(_BAD_PIPE))

    def call(self, node: n.Call) -> PyExpr:
        if node.piped:
            self.out.span = node.site
        return self.call_of(node)

    def call_of(self, node: n.Call) -> PyExpr:
        name, args, piped = node.name, node.args, node.piped
        if name in HIGHER_ORDER and self.routines.program.records and not self.trusted:
            fused = RecordPipeline(self).lower(node)
            if fused is not None:
                return fused
        target = self.routines.call(self.routine, node)
        if isinstance(target, BuiltinCall):
            if not target.builtin.supported:
                error = f"unsupported({string(name)}, {string(target.builtin.family)})"
                return self.after(self.operands(args), self.fail(error))
            if name in ("publish", "progress") or (isinstance(node, n.Call) and node.machine):
                return self._context_call(name, args, node)
            return self.builtin_call(target, name, args, piped)
        if isinstance(target, HandlerCall):
            return self.handler_call(target, name, args)
        if isinstance(target, LocalCall):
            return self._local_call(target, name, args, piped)
        if isinstance(target, VariantCall):
            return self._variant(target, name, args)
        near = self._suggestion(name, piped)
        error = string(name) if near is None else f"{string(name)}, {string(near)}"
        return self.after(self.operands(args), self.fail(f"undefined_function({error})"))

    def _local_call(
        self, target: LocalCall, name: str, args: Sequence[n.Expr], piped: bool
    ) -> PyExpr:
        values = self.operands(args)
        var, named = self.py(target.var), string(name)
        known = self.kinds.variable(target.var) == k.LAMBDA
        meant = "" if known else self._suggestion_argument(name, piped)
        if not values:
            return self.fail(f"ops.uncallable({var}, {named}, 0{meant})")
        var = f"ops.awaiting({var})" if self.effects.lambdas.waits else var
        if len(values) > 1:
            text = f"{self.use('ops')}.apply({var}, [{self.argument_list(values)}], {named}{meant})"
            return self.awaited(text, self.effects.lambdas.waits)
        text = f"{self.use('ops')}.call({var}, {values[0].text}, {named}{meant})"
        return self.awaited(text, self.effects.lambdas.waits)

    def _suggestion_argument(self, name: str, piped: bool) -> str:
        """Return the `meant=` argument with a suggestion for an undefined function, or ""."""
        near = self._suggestion(name, piped)
        return f", meant={string(near)}" if near is not None else ""

    def _suggestion(self, name: str, piped: bool) -> str | None:
        return None if piped else suggest(name, self.routines.program.handlers)

    def handler_call(self, target: HandlerCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
        routine = self.routines.of(target.body.root)
        values = self.operands(args)
        source = routine.source
        if not source.takes(len(values)):
            least = f", {source.least}" if source.least < len(source.params) else ""
            error = f"wrong_arity({string(name)}, {len(source.params)}, {len(values)}{least})"
            return self.after(values, self.fail(error))
        method = self.routines.names.of(routine.cell).handlers[routine.source.name]
        if routine.in_steps:
            return self._call_in_steps(routine, name, values)
        listed, kinds = self._handler_arguments(routine, values), self.kinds
        static = self.module.parameters.types.result(routine)
        if (
            isinstance(kinds, SpecializedTypes)
            and kinds.routine is routine
            and kinds.fits([v.kind for v in values])
        ):
            text = f"self.{specialized_method(method)}({listed})"
            return self.awaited(text, routine.is_async, kinds.result or k.ANY)._replace(
                static=static
            )
        text = f"{self.cell_path(routine.cell)}.{method}({listed})"
        kind = kinds.call_result(routine)
        kind = k.ANY if kind in (k.UNIT, k.NONE) else kind
        return self.awaited(text, routine.is_async, kind)._replace(static=static)

    def copy_call(self, copy: Instance, args: Sequence[n.Expr]) -> PyExpr:
        """Lower a call of a helper that takes or returns a query."""
        routine = self.routines.of(copy.body.root)
        listed = self._handler_arguments(routine, self.operands(args))
        text = f"{self.cell_path(routine.cell)}.{self.routines.copies[copy]}({listed})"
        return self.awaited(text, routine.is_async)._replace(static="Value")

    def _handler_arguments(self, callee: Routine, values: Sequence[PyExpr]) -> str:
        is_optional = (v.kind == k.ANY and not v.static and v.looks_up for v in values)
        if not (self.routines.shows_types or any(is_optional)):
            return self.argument_list(values)
        pairs = zip(values, self.module.parameters.annotations(callee).values(), strict=False)
        return ", ".join(as_argument(value, annotation, self.use) for value, annotation in pairs)

    def _call_in_steps(self, routine: Routine, name: str, values: Sequence[PyExpr]) -> PyExpr:
        """Lower a call to a handler that contains `each`.

        A test runs all steps in its own transaction. From anywhere else the call is an error.
        """
        if self.routine.source.kind not in ("assert", "property"):
            return self.after(values, self.type_error(several_transactions(name).message))
        method = self.routines.names.of(routine.cell).handlers[routine.source.name]
        text = (
            f"{self.cell_path(routine.cell)}.{method}({self._handler_arguments(routine, values)})"
        )
        if not routine.is_async:
            return PyExpr(f"{self.use('ops')}.within({text})")
        return self.awaited(f"{self.use('ops')}.within_async(await {text})", True)

    def python_call(self, node: n.PythonCall) -> PyExpr:
        """Lower the body of a handler that is implemented by a Python function."""
        own = [string(self.routine.name), string(node.target)]
        options = [f"{word}=True" for word in ("pure", "process") if getattr(node, word)]
        if node.timeout is not None:
            options.append(f"limit={node.timeout:_}")
        listed = ", ".join(["self", *own, *(v.text for v in self.operands(node.args)), *options])
        return self.awaited(f"{self.use('call_python')}({listed})", True)

    # --- variants and records ---

    def _variant(self, target: VariantCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
        decl, values = target.info.decl, self.operands(args)
        expected = len(decl.types)
        if len(values) != expected:
            noun = "argument" if expected == 1 else "arguments"
            message = f"variant '{name}' takes {expected} {noun}, got {len(values)}"
            return self.after(values, self.type_error(message))
        head = f"{self.use('Variant')}({string(target.info.type_name)}, {string(decl.name)}"
        listed = ", ".join(v.text for v in values) + ("," if len(values) == 1 else "")
        return PyExpr(f"{head}, ({listed}))", k.VARIANT)

    def record(self, node: n.Record) -> PyExpr:
        """Lower a struct variant or a record literal, which has a `_type` before edition 2028."""
        info = self.routines.program.variants.get(node.name)
        values = self.operands([value for _, value in node.fields])
        names = [name for name, _ in node.fields]
        items = [f"{string(f)}: {v.text}" for f, v in zip(names, values, strict=True)]
        if info is None or info.decl.shape != "struct":
            mark = (
                []
                if self.types.declarations.has.plain_records
                else [f'"_type": {string(node.name)}']
            )
            return PyExpr("{" + ", ".join([*mark, *items]) + "}", k.ANY)
        for name, _ in info.decl.fields:
            if name not in names:
                message = f"variant '{node.name}' missing field '{name}'"
                return self.after(values, self.type_error(message))
        fields = "{" + ", ".join(items) + "}"
        head = f"{self.use('Variant')}({string(info.type_name)}, {string(info.decl.name)}"
        return PyExpr(f"{head}, fields={fields})", k.VARIANT)

    # --- builtins ---

    def builtin_call(
        self, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool = False
    ) -> PyExpr:
        if target.builtin.convention == "context":
            return self._context_call(name, args)
        if name == SETTING.name:
            listed = self.argument_list(self.operands((args[0], *args[2:])))
            method = "assign" if args[2:] else "read"
            return PyExpr(f"self.app.settings.{method}({listed})", static="Value")
        if name == "list":
            return self._list(args)
        if name == "map" and not self._may_map(args):
            return self._map_display(args)
        if name in HIGHER_ORDER:
            return self._higher_order(target, name, args, piped)
        if name == "markup":
            return self.markup(args[0])
        if name in (*KEYED, "sort", "agg"):
            waits = self.effects.single_builtin(self.routine, target, name, args)
            kind = self.kinds.builtin(self.routine, target, name, args)
            if (typed := self.queries.ordered(name, args, waits, kind)) is not None:
                return typed
        declared = args[1] if len(args) > 1 else None
        if isinstance(declared, n.Str) and declared.type is not None:  # as in `from_json(text, T)`
            text = string(runtime_type(declared.type))
            self.substitutes[id(declared)] = PyExpr(text, k.STRING, constant=True, pure=True)
            listed = self.argument_list(self.operands(args))
            return PyExpr(
                f"{self.use('std')}.typed_{name}({listed})", target.builtin.result or k.ANY
            )
        if name == "decimal" and isinstance(args[0], n.Float) and args[0].digits:
            self.substitutes[id(args[0])] = PyExpr(string(args[0].digits), k.STRING, pure=True)
        values = self.operands(args)
        if name == "len" and values[0].kind in (k.STRING, k.LIST, k.MAP):
            return PyExpr(f"len({values[0].text})", k.NAT, form=Form.LENGTH)
        if name == "to_string" and len(values) == 1:
            return self.string_of(values[0])
        kind = self.kinds.builtin(self.routine, target, name, args)
        listed = ", ".join(v.text for v in values)
        name = "round_places" if target.builtin is ROUND_PLACES else name
        return self.awaited(
            f"{self.use('std')}.{std_name(name)}({listed})",
            target.builtin.convention == "async",
            kind,
        )

    def _list(self, args: tuple[n.Expr, ...]) -> PyExpr:
        """Lower `list(…)`. A List as first argument is extended, unless it is written inline."""
        values = self.operands(args)
        listed = ", ".join(v.text for v in values)
        written = args and is_inline_list(args[0])
        if len(args) < 2 or written or values[0].kind not in (k.ANY, k.NONE, k.LIST):
            return PyExpr(f"[{listed}]", k.LIST)
        if values[0].kind == k.LIST:
            return PyExpr(f"[*{listed}]", k.LIST)
        return PyExpr(f"{self.use('std')}.list({listed})", k.LIST)

    def _may_map(self, args: Sequence[n.Expr]) -> bool:
        """Return whether `map(…)` may be the higher-order builtin or has an odd argument count."""
        if not args or len(args) % 2:
            return bool(args)
        if self.kind(args[0]) not in (k.ANY, k.NONE, k.LIST):
            return False
        return self.kind(args[1]) in (k.ANY, k.NONE, k.LAMBDA)

    def _map_display(self, args: Sequence[n.Expr]) -> PyExpr:
        values = self.operands(args)
        keys = [self.string_of(v).text for v in values[::2]]
        if len(set(keys)) < len(keys):
            listed = ", ".join(v.text for v in values)
            return PyExpr(f"{self.use('std')}.map({listed})", k.MAP)
        items = [f"{key}: {v.text}" for key, v in zip(keys, values[1::2], strict=True)]
        return PyExpr("{" + ", ".join(items) + "}", k.MAP)

    def _higher_order(
        self, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool
    ) -> PyExpr:
        waits = self.effects.single_builtin(self.routine, target, name, args)
        kind = self.kinds.builtin(self.routine, target, name, args)
        literal = [a for a in args[1:] if isinstance(a, n.Lambda)]
        if name != "reduce" and len(args) == 2 and literal and not waits:
            inline = self._comprehension(name, args[0], literal[0], piped)
            if inline is not None:
                return inline
        values = self.operands(args)
        if waits and len(args) > 1 and not literal:
            values[-1] = PyExpr(f"{self.use('ops')}.awaiting({values[-1].text})")
        listed = ", ".join(v.text for v in values)
        if name != "map" and not (values and values[0].kind == k.LIST and literal):
            listed += self._suggestion_argument(name, piped)
        suffix = "_async" if waits else ""
        return self.awaited(f"{self.use('std')}.{name}{suffix}({listed})", waits, kind)

    def _comprehension(
        self, name: str, items: n.Expr, body: n.Lambda, piped: bool
    ) -> PyExpr | None:
        """Lower a higher-order builtin to a comprehension if its lambda is one expression.

        An operand that may not be a List is checked at run time. For `map` it must be a proven
        List, because `map` builds a Map from other operands.
        """
        proven = self.kind(items) == k.LIST
        if not proven and (name == "map" or self.kind(items) not in (k.ANY, k.NONE)):
            return None
        if isinstance(body.body, n.Block) or needs_statements(body.body):
            return None
        inner = self.routine.scopes.functions[id(body)]
        if inner.copies or any(isinstance(i, n.Lambda) for i in walk(body.body)):
            return None  # a nested lambda must capture the item of its own iteration
        if name not in ("map", "filter") and self.routines.graph.returns(self.routine.source, body):
            return None  # each level of the recursion would pass through a C function
        source = self.expr(items)
        if source.assigns:  # Python forbids `:=` in a comprehension's iterable
            source = self.spill(source, "items")
        with self.out.capture() as lines:
            outer, self.function = self.function, inner
            value = self.expr(body.body)
            self.function = outer
        if lines or value.awaits:
            return self._mapped(name, source, body, piped)
        over = source.at(1)
        if over == "[]":  # mypy would require an item type
            over = f"list[{self.use('Value')}]()"
        if not proven:
            meant = self._suggestion_argument(name, piped)
            over = f"{self.use('std')}.items({string(name)}, {source.text}{meant})"
        param = self.py(self.routine.scopes.variables[id(body)])
        return self._generated(name, param, over, value, self.kind(items))

    def _generated(self, name: str, param: str, over: str, value: PyExpr, kind: str) -> PyExpr:
        """Return the comprehension or generator expression for a higher-order builtin."""
        loop = f"for {param} in {self.use('preempt')}.paced({over})"
        before = self.filtered.get(over)
        if before is not None and before[0] == param:
            loop = before[1]  # the filter is pure, so fuse the loops
        if name == "map":
            if value.text == param and before is None:
                return PyExpr(f"list({over})", kind if kind == k.LIST else k.LIST)
            return PyExpr(f"[{value.text} {loop}]", list_of(value.kind))
        condition = self.truth(value)
        if name == "filter":
            loop = f"{loop} if {condition.at(1)}"
            if condition.pure:
                self.filtered[f"[{param} {loop}]"] = (param, loop)
            return PyExpr(f"[{param} {loop}]", kind if kind == k.LIST else k.LIST)
        if name == "find":
            return PyExpr(f"next(({param} {loop} if {condition.at(1)}), None)")
        if name == "count":
            return PyExpr(f"sum(1 {loop} if {condition.at(1)})", k.NAT)
        return PyExpr(f"{name}({condition.text} {loop})", k.BOOL)

    def _mapped(self, name: str, source: PyExpr, body: n.Lambda, piped: bool) -> PyExpr:
        source = self.spill(source, "items")
        meant = (
            "" if name == "map" or source.kind == k.LIST else self._suggestion_argument(name, piped)
        )
        kind = {"map": k.LIST, "filter": k.LIST, "count": k.NAT, "find": k.ANY}.get(name, k.BOOL)
        called = f"{self.use('std')}.{name}"
        return PyExpr(f"{called}({source.text}, {self.expr(body).text}{meant})", kind)

    # --- cell operations --------------------------------------------------------------------------

    def _context_call(
        self, name: str, args: tuple[n.Expr, ...], event: n.Node | None = None
    ) -> PyExpr:
        values, to, _ = self._with_audience(event, name, args)
        needed, message = _COUNTS[name]
        if len(values) < needed:
            return self.after(values, self.type_error(message))
        machine = None
        if name in ("get_status", "valid_transitions"):
            machine = self.routines.resolution.named_machine(self.routine.cell, args)
            needed += machine is not None
        retained = values if name == "delegate" else values[:needed]
        waits = self.effects.context(self.routine, name, args)[0]
        listed = ", ".join(v.text for v in retained) + to
        if isinstance(event, n.Call) and event.machine:
            listed += f", {string(event.machine)}"
        kinds = {"get_status": k.STRING, "valid_transitions": k.LIST, "next_id": k.INT}
        owner = self.cell_object(machine.name if machine else None)
        method = f"{owner}.{name}{'_async' if waits else ''}"
        if name == "next_id" and self.routine.source.handler is not None:
            names = stored_names(self.routines.program)
            home = names.counter(self.routine.source)
            listed = "" if home == names.path(self.routine.cell) else string(home)
        if name in PROGRESS:  # the prefix leaves these names to the program's handlers
            method = f"{self.cell_path(self.routine.cell)}.soma_{name}"
        elif name in ("job_status", "forget"):
            method = f"{owner}.soma_{name}{'_async' if waits else ''}"
        ex = self.awaited(f"{method}({listed})", waits, kinds.get(name, k.ANY))
        if name in ("publish", "progress"):
            ex = PyExpr(ex.text, k.UNIT)
        return self.before(ex, values[needed:]) if len(retained) < len(values) else ex

    def cell_object(self, machine: str | None = None) -> str:
        """Return the instance for cell operations. Test cells use the state machine's cell."""
        if self.routine.cell.kind != "test":
            return "self"
        owner = self.routines.resolution.machine_cell(self.routine.cell, machine)
        return self.cell_path(owner) if owner is not None else "self"

    def argument_list(self, values: Sequence[PyExpr]) -> str:
        return ", ".join(v.text for v in values)

    # --- if ---

    def if_value(self, node: n.If) -> PyExpr:
        """Lower `if` to a conditional expression if both branches allow it, else to statements."""
        condition = self.truth(self.expr(node.condition))
        kind = self.kind(node) or k.ANY
        branches = self._single(node.then), self._single(node.otherwise)
        assert node.otherwise is not None
        if branches[0] is None or branches[1] is None:
            name = self._branch_target()
            self._if_suites(condition, node, into(name))
            return PyExpr(name, kind, constant=True, pure=True)
        with self.out.capture() as first:
            then = self.expr(branches[0])
        with self.out.capture() as second:
            other = self.expr(branches[1])
        unit = any(v.kind == k.UNIT and not v.pure for v in (then, other))
        if not (first or second or unit):
            text = f"{then.at(OR)} if {condition.at(OR)} else {other.text}"
            return PyExpr(text, kind, LOOSE)
        name = self._branch_target()
        for head, lines, value in (
            (f"if {condition.text}:", first, then),
            ("else:", second, other),
        ):
            with self.out.suite(head):
                self.out.replay(lines)
                self.deliver(value, into(name))
        return PyExpr(name, kind, constant=True, pure=True)

    def _single(self, block: n.Block | n.If | None) -> n.Expr | None:
        """Return the expression of a branch that consists of exactly one, or None."""
        if not isinstance(block, n.Block):
            return None
        if len(block.statements) == 1 and isinstance(block.statements[0], n.ExprStmt):
            return block.statements[0].value
        return None

    def deliver_if(self, node: n.If, dest: Dest) -> bool:
        return self._if_suites(self.truth(self.expr(node.condition)), node, dest)

    def _if_suites(self, condition: PyExpr, node: n.If, dest: Dest) -> bool:
        assert node.otherwise is not None
        with self.out.suite(f"if {condition.text}:"):
            ends = self.block(node.then.statements, dest)
        with self.out.suite("else:"):
            if isinstance(node.otherwise, n.If):
                return self.deliver_if(node.otherwise, dest) and ends
            return self.block(node.otherwise.statements, dest) and ends

    # --- ?? ---

    def coalesce(self, node: n.Binary) -> PyExpr:
        """Lower `a ?? b`, which evaluates `b` only if `a` is `()`."""
        left = self.expr(node.left)
        # A key that the checker takes to be present may have been deleted in ways it cannot see.
        is_assumed = self.trusted and isinstance(node.left, n.Name | n.Method)
        if left.kind not in (k.ANY, k.NONE, k.UNIT) and not is_assumed:
            return left
        kind = self.kind(node) or k.ANY
        stable = left.constant and left.pure
        name = left.text if stable else self.temp("value")
        with self.out.capture() as lines:
            right = self.expr(node.right)
        if not lines and (right.kind != k.UNIT or right.pure):
            first = left.text if stable else f"({name} := {left.text})"
            self.out.assignments += not stable
            text = f"{name} if {first} is not None else {right.at(OR)}"
            return PyExpr(text, kind, LOOSE)
        name = self.temp("value") if stable else name
        self.out.add(f"{name}{self._dynamic()} = {left.text}")
        with self.out.suite(f"if {name} is None:"):
            self.out.replay(lines)
            self.deliver(right, into(name))
        return PyExpr(name, kind, constant=True, pure=True)

    # --- try and ? ---

    def try_value(self, node: n.Try) -> PyExpr:
        name = self.temp("outcome")
        self.deliver_try(node, into(name))
        return PyExpr(name, k.MAP, constant=True, pure=True)

    def deliver_try(self, node: n.Try, dest: Dest) -> bool:
        """Lower `try`. A body that may write gets a savepoint and is rolled back on failure."""
        if dest.kind == "drop":
            dest = into(self.temp("outcome"))
        mark = ""
        if self.effects.of(self.routine, node.body)[1]:
            mark = self.temp("mark")
            self.out.add(f"{mark} = {self._savepoints()}.savepoint()")
        error = self.temp("error")
        self.use("FAILURES")
        self.use("ops")
        with self.out.suite("try:"):
            value = self.expr(node.body)
            if mark and self.routine.cell.kind == "test" and self.routines.enforces_rules:
                value = PyExpr(f"{self.use('enforced_rules')}.checked({value.text})")
            if value.kind == k.UNIT and not value.pure:
                self.deliver(value, DROP)
                value = PyExpr("None")
            outcome = PyExpr(f"ops.succeeded({value.text})", k.MAP)
            self.deliver(value if value.error else outcome, dest)
        with self.out.suite(f"except FAILURES as {error}:"):
            if mark:
                self.out.add(f"{self._savepoints()}.rollback({mark})")
            failed = "self.soma_caught" if self._tracks_failures() else "ops.failed"
            if self.routine.cell.kind == "test" and self.types.reads_failures:
                failed = "self.soma_caught_in_test"
            called = (call.name for call in walk(node.body) if isinstance(call, n.Call))
            if any(is_generated(name) and name.endswith(BODY) for name in called):
                failed = "self.soma_caught_in_run"
            self.deliver(PyExpr(f"{failed}({error})", k.MAP), dest)
        return dest.kind == "return"

    def _tracks_failures(self) -> bool:
        is_needed = self.routines.passes_failures or self.types.reads_failures
        return is_needed and not self.routine.source.is_test

    def _savepoints(self) -> str:
        return "self"

    def propagate(self, node: n.Propagate) -> PyExpr:
        """Lower `e?`, which returns early from the handler if `e` is a failed result."""
        value = self.expr(node.value)
        name = self.temp("outcome")
        self.out.add(f"{name} = {value.text}")
        with self.out.suite(f"if {self.use('ops')}.propagates({name}):"):
            # A result type with a field `error` declares the failure to be data.
            declarations = self.types.declarations
            fields = declarations.fields(declarations.result(self.routine.source)) or {}
            fails = self._tracks_failures() and "error" not in fields
            if self.types.raises(node):
                self.out.add(f"raise self.soma_error_of({name})")
            else:
                self.deliver(PyExpr(f"self.soma_passed_on({name})" if fails else name), RETURN)
        return PyExpr(f"ops.unwrap({name})")

    # --- lambdas ---

    def lambda_value(self, node: n.Lambda) -> PyExpr:
        """Lower a lambda to `Lambda("x", lambda x: …)`, or to a `def` if it needs statements."""
        inner = self.routine.scopes.functions[id(node)]
        waits = self.effects.of(self.routine, node.body)[0]
        param = self.py(self.routine.scopes.variables[id(node)])
        defaults = self._defaults(inner)
        head = f"{self.use('Lambda')}({string(node.param)}, "
        outer, self.function = self.function, inner
        loops, self.loops = self.loops, 0
        body = None if waits or defaults else self._lambda_expression(node.body)
        if body is not None:
            ex = PyExpr(f"{head}lambda {param}: {body.at(OR)})", k.LAMBDA)
        else:
            name = self.routine.names.namers[outer].fresh("_step")
            typed = [f"{param}: Value", *(d.replace("=", ": Value = ", 1) for d in defaults)]
            self.use("Value")
            word = "async def" if waits else "def"
            with self.out.suite(f"{word} {name}({', '.join(typed)}) -> Value:"):
                self._lambda_body(node.body)
            options = self.key_methods.lambda_options(node) if waits else ""
            ex = PyExpr(f"{head}{name}{options})", k.LAMBDA)
        self.function, self.loops = outer, loops
        return ex

    def _lambda_expression(self, body: n.Expr | n.Block) -> PyExpr | None:
        if isinstance(body, n.Block):
            if len(body.statements) != 1:
                return None
            only = body.statements[0]
            if not isinstance(only, n.ExprStmt | n.Return):
                return None
            body = only.value
        if needs_statements(body):
            return None
        with self.out.capture() as lines:
            ex = self.expr(body)
        return None if lines or ex.level == AWAIT else ex

    def _lambda_body(self, body: n.Expr | n.Block, dest: Dest = RETURN) -> None:
        if isinstance(body, n.Block):
            self.block(body.statements, dest)
        else:
            self.deliver_expr(body, dest)

    def _defaults(self, inner: FunctionScope) -> list[str]:
        """Return default arguments that capture by value the variables that may change later."""
        found = [
            "{0}={0}".format(self.py(var))
            for var in inner.captures
            if var.function is self.function and (var.writes > 1 or var.loops)
        ]
        copies = [f"{self.py(copy)}={self.py(outer)}" for outer, copy in inner.copies.items()]
        return [*found, *copies]

    # --- `match`: patterns become the tests and bindings of an if chain ---

    def match_value(self, node: n.Match) -> PyExpr:
        name = self._branch_target()
        self.deliver_match(node, into(name))
        return PyExpr(name, self.kind(node) or k.ANY, constant=True, pure=True)

    def deliver_match(self, node: n.Match, dest: Dest) -> bool:
        subject = self.expr(node.subject)
        named = subject.text.isidentifier()  # Python warns about `5 is True`
        named = named and (subject.static == "Value" or not self._dynamic(subject.kind))
        if not (named and subject.constant and subject.level == ATOM):
            if subject.kind == k.UNIT:
                subject = self.spill(subject, "subject")
            else:
                name = self.temp("subject")
                typed = (
                    f": {self.use('Value')}"
                    if subject.kind == k.MAP
                    else self._dynamic(subject.kind)
                )
                self.out.add(f"{name}{typed} = {subject.text}")
                subject = PyExpr(name, subject.kind, constant=True, pure=True)
        arms = list(node.arms)
        if self.types.must_match(node):
            arms.append(self._failing_arm(node, subject))
        return self._arms(arms, subject, dest, chained=False)

    def _failing_arm(self, node: n.Match, subject: PyExpr) -> n.Arm:
        """Return the last arm of an exhaustive `match`, for a value of another type or version."""
        failure, program = n.Unit(span=node.span), self.routines.program
        self._synthetic.append(failure)
        ex = self.fail(f"ops.no_arm({subject.text})")
        if not program.has.total_matches:
            names = (
                p.name for arm in node.arms for p in arm.patterns if isinstance(p, n.VariantPattern)
            )
            owner = next(
                (program.variants[x].type_name for x in names if x in program.variants), ""
            )
            only = "" if program.has.checked_sums else f", {string(owner)}"
            ex = PyExpr(f"ops.unmatched({subject.text}{only})", k.UNIT)
        self.substitutes[id(failure)] = ex
        return n.Arm((n.Wildcard(),), None, failure, span=node.span)

    def _arms(self, arms: Sequence[n.Arm], subject: PyExpr, dest: Dest, chained: bool) -> bool:
        """Lower the remaining arms. `chained` means that they continue an open `if` chain."""
        if not arms:
            return self._no_arm(dest, chained)
        arm, rest = arms[0], arms[1:]
        self.out.span = arm.span
        tests = [self._tests(p, subject.text, subject.kind) for p in arm.patterns]
        bound = [self._bindings(p, subject.text) for p in arm.patterns]
        if any(bound) and (len(arm.patterns) > 1 or arm.guard is not None):
            return self._flagged_arm(arm, tests, bound, rest, subject, dest, chained)
        condition = self._either(tests)
        if arm.guard is not None and needs_statements(arm.guard):
            return self._flagged_arm(arm, tests, bound, rest, subject, dest, chained)
        guard = self._plain_guard(arm)
        if guard is not None:
            if guard[1]:
                return self._flagged_arm(arm, tests, bound, rest, subject, dest, chained)
            condition = f"{condition} and {guard[0]}" if condition else guard[0]
        if not condition:
            return self._last_arm(arm, bound[0], dest, chained)
        with self.out.suite(f"{'elif' if chained else 'if'} {condition}:"):
            ends = self._body(arm, bound[0], dest)
        return self._arms(rest, subject, dest, chained=True) and ends

    def _no_arm(self, dest: Dest, chained: bool) -> bool:
        if dest.kind == "drop":
            return False
        if not chained or dest.kind == "return":
            return self.deliver(UNIT, dest)
        with self.out.suite("else:"):
            return self.deliver(UNIT, dest)

    def _last_arm(self, arm: n.Arm, bound: Sequence[Binding], dest: Dest, chained: bool) -> bool:
        if not chained:
            return self._body(arm, bound, dest)
        with self.out.suite("else:"):
            return self._body(arm, bound, dest)

    def _body(self, arm: n.Arm, bound: Sequence[Binding], dest: Dest) -> bool:
        self._bind(bound)
        if isinstance(arm.body, n.Block):
            return self.block(arm.body.statements, dest)
        self.out.span = arm.body.span
        return self.deliver_expr(arm.body, dest)

    def _plain_guard(self, arm: n.Arm) -> tuple[str, bool] | None:
        """Return the guard's Python condition and whether it needs statements, or None."""
        if arm.guard is None:
            return None
        with self.out.capture() as lines:
            text = self.truth(self.expr(arm.guard)).at(4)
        return text, bool(lines)

    def _flagged_arm(
        self,
        arm: n.Arm,
        tests: Sequence[list[str]],
        bound: Sequence[list[Binding]],
        rest: Sequence[n.Arm],
        subject: PyExpr,
        dest: Dest,
        chained: bool,
    ) -> bool:
        """Lower an arm that does not fit one condition, using a flag to record that it matched."""
        if chained:
            with self.out.suite("else:"):
                return self._flagged_arm(arm, tests, bound, rest, subject, dest, False)
        if len(tests) == 1 and not tests[0] and arm.guard is not None:
            self._bind(bound[0])
            return self._conditional_arm(
                self.truth(self.expr(arm.guard)).text, arm, rest, subject, dest
            )
        flag = self.temp("taken")
        self.out.add(f"{flag} = False")
        for i, (test, names) in enumerate(zip(tests, bound, strict=True)):
            with self.out.suite(f"{'elif' if i else 'if'} {self._either([test]) or 'True'}:"):
                self._bind(names)
                if len(tests) == 1 and arm.guard is not None:
                    self.out.add(f"{flag} = {self.bool_of(self.expr(arm.guard)).text}")
                else:
                    self.out.add(f"{flag} = True")
        if len(tests) > 1 and arm.guard is not None:
            with self.out.suite(f"if {flag}:"):
                self.out.add(f"{flag} = {self.bool_of(self.expr(arm.guard)).text}")
        return self._conditional_arm(flag, arm, rest, subject, dest)

    def _bind(self, bound: Sequence[Binding]) -> None:
        for name, value in bound:
            self.out.add(f"{name} = {value}")

    def _conditional_arm(
        self, condition: str, arm: n.Arm, rest: Sequence[n.Arm], subject: PyExpr, dest: Dest
    ) -> bool:
        """Emit the arm's body under `condition`, and the remaining arms under `else`."""
        with self.out.suite(f"if {condition}:"):
            ends = self._body(arm, (), dest)
        with self.out.suite("else:"):
            return self._arms(rest, subject, dest, chained=False) and ends

    def _either(self, tests: Sequence[list[str]]) -> str:
        """Return the condition that any of the patterns matches, or "" if one is irrefutable."""
        if any(not test for test in tests):
            return ""
        joined = [" and ".join(test) for test in tests]
        if len(joined) == 1:
            return joined[0]
        options = (
            f"({text})" if test[1:] else text for test, text in zip(tests, joined, strict=True)
        )
        return f"({' or '.join(options)})"

    # --- patterns ---

    def _tests(
        self, pattern: n.Pattern, context: str, kind: str = k.ANY, entered: str = ""
    ) -> list[str]:
        """Return the tests, in order, that the value at `context` must pass to match `pattern`.

        `entered` is the same place once it is known to exist: `m["k"]` for `m.get("k")`.
        """
        entered = entered or context
        if isinstance(pattern, n.LiteralPattern):
            return [self._literal_test(pattern.value, context, kind)]
        if isinstance(pattern, n.RangePattern):
            if kind in INTS or kind == k.FLOAT:
                return [f"{pattern.low} <= {context} <= {pattern.high}"]
            return [f"{self.use('ops')}.in_range({context}, {pattern.low}, {pattern.high})"]
        if isinstance(pattern, n.PrefixPattern):
            return [
                f"isinstance({context}, str)",
                f"{entered}.startswith({string(pattern.prefix)})",
            ]
        if isinstance(pattern, n.MapPattern):
            tests = [f"isinstance({context}, dict)"]
            for name, inner in pattern.fields:
                key = string(name)
                tests += self._tests(inner, f"{entered}.get({key})", entered=f"{entered}[{key}]")
            return tests
        if isinstance(pattern, n.ListPattern):
            size = f"len({entered}) {'==' if pattern.rest is None else '>='} {len(pattern.items)}"
            tests = [f"isinstance({context}, list)", size]
            for i, inner in enumerate(pattern.items):
                tests += self._tests(inner, f"{entered}[{i}]")
            return tests
        if isinstance(pattern, n.VariantPattern):
            isinstance_test = f"isinstance({context}, {self.use('Variant')})"
            return [isinstance_test, *self._variant_tests(pattern, entered)]
        if isinstance(pattern, n.Wildcard | n.Binding):
            return []
        assert_never(pattern)

    def _literal_test(self, value: n.Node, context: str, kind: str) -> str:
        if isinstance(value, n.Str):
            return f"{context} == {string(value.value)}"
        if isinstance(value, n.Unit):
            return f"{context} is None"
        if isinstance(value, n.Bool):
            return f"{context} is {value.value}"
        if isinstance(value, n.Float | n.Percent):
            text = float_literal(value.value)
        else:
            text = integer(value.value if isinstance(value, n.Int) else self._ms(value))
        if kind in INTS or kind == k.FLOAT:
            return f"{context} == {text}"
        return f"{self.use('ops')}.matches({context}, {text})"

    def _ms(self, value: n.Node) -> int:
        return value.milliseconds if isinstance(value, n.Duration) else 0

    def _variant_tests(self, pattern: n.VariantPattern, context: str) -> list[str]:
        """Return the tests of a variant pattern that follow the `isinstance` check."""
        tests = []
        if pattern.type_name is not None:
            tests.append(f"{context}.type_name == {string(pattern.type_name)}")
        tests.append(f"{context}.name == {string(pattern.name.rpartition('.')[2])}")
        if pattern.shape == "tuple":
            tests.append(f"{context}.items is not None")
            tests.append(f"len({context}.items) == {len(pattern.items)}")
            for i, inner in enumerate(pattern.items):
                tests += self._tests(inner, f"{context}.items[{i}]")
        elif pattern.shape == "struct":
            tests.append(f"{context}.fields is not None")
            if not pattern.rest:
                tests.append(f"len({context}.fields) == {len(pattern.fields)}")
            for name, inner in pattern.fields:
                tests.append(f"{string(name)} in {context}.fields")
                tests += self._tests(inner, f"{context}.fields[{string(name)}]")
        else:
            tests.append(f"{context}.items is None and {context}.fields is None")
        return tests

    def _bindings(self, pattern: n.Pattern, context: str, entered: str = "") -> list[Binding]:
        """Return the bindings of a pattern, omitting variables that are never read."""
        entered = entered or context
        if isinstance(pattern, n.Binding | n.PrefixPattern):
            var = self.routine.scopes.var(pattern)
            if var is None or not var.reads:
                return []
            if isinstance(pattern, n.Binding):
                return [(self.py(var), context)]
            return [(self.py(var), f"{entered}[{len(pattern.prefix)}:]")]
        found: list[Binding] = []
        if isinstance(pattern, n.MapPattern):
            for name, inner in pattern.fields:
                key = string(name)
                found += self._bindings(inner, f"{entered}.get({key})", f"{entered}[{key}]")
        elif isinstance(pattern, n.ListPattern):
            for i, inner in enumerate(pattern.items):
                found += self._bindings(inner, f"{entered}[{i}]")
            if pattern.rest is not None:
                found += self._bindings(pattern.rest, f"{entered}[{len(pattern.items)}:]")
        elif isinstance(pattern, n.VariantPattern):
            for i, inner in enumerate(pattern.items):
                found += self._bindings(inner, f"{entered}.items[{i}]")
            for name, inner in pattern.fields:
                found += self._bindings(inner, f"{entered}.fields[{string(name)}]")
        elif not isinstance(pattern, n.Wildcard | n.LiteralPattern | n.RangePattern):
            assert_never(pattern)
        return found


def _unknown(node: n.Later) -> str:
    return f"undefined_function({string(node.name)})"


_WHEN = {"in": "after", "at": "at", "by": "by", "fair": "fair", "unique": "unique"}
"""The runtime keyword for each `later` option whose value is computed at run time."""


def _error_span(node: n.Stmt) -> Span:
    """Return the span at which a statement's errors are reported: its value or condition."""
    value: n.Node = node
    if isinstance(node, n.Let | n.Assign | n.Return | n.ExprStmt):
        value = node.value
    elif isinstance(node, n.If | n.While | n.Ensure):
        value = node.condition
    elif isinstance(node, n.For | n.Each):
        value = node.iterable
    return value.span


def _formatted(segments: Sequence[str | PyExpr]) -> PyExpr:
    """Return an f-string if possible, otherwise a call to `"".join`.

    Python 3.11 allows neither the enclosing quote nor a backslash in a replacement field.
    """
    fields = " ".join(part.text for part in segments if isinstance(part, PyExpr))
    is_readable = '"' not in fields or not ("[" in fields or "lambda" in fields)
    if is_readable and not set(fields) & set("'\\#{}!:\n"):
        body = "".join(
            format_text(part) if isinstance(part, str) else "{" + part.text.replace('"', "'") + "}"
            for part in segments
        )
        return PyExpr(f'f"{body}"', k.STRING)
    items = ", ".join(_joined_item(part) for part in segments if part)
    return PyExpr(f'"".join([{items}])', k.STRING)


def _joined_item(part: str | PyExpr) -> str:
    if isinstance(part, str):
        return string(part)
    return part.text if part.form is Form.TO_STRING else f"str({part.text})"


def needs_statements(node: n.Node) -> bool:
    """Return whether an expression must be lowered to statements, without lowering it."""
    return any(
        isinstance(inner, n.Match | n.Try | n.Propagate)
        or (isinstance(inner, n.Block) and len(inner.statements) != 1)
        for inner in walk(node)
    )


def specialized_method(method: str) -> str:
    """Return the name of a handler's specialization for arguments of the declared types."""
    return f"_{method.strip('_')}_checked"


def std_name(name: str) -> str:
    """Return a builtin's name in `somart.std`."""
    return f"{name}_" if name in ("with",) else name
