"""The state of one routine's lowering, and the operations that every construct's lowering uses."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Self

from somart.core.values.each_steps import Loop

from ...frontend import nodes as n
from ...frontend.source import Span
from ...plan.pipelines import Instance, pipelines_of
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import BuiltinCall, FoundSlot, HandlerCall
from ...resolve.code.scopes import FunctionScope, Var
from ...resolve.data_flow.each_sources import EachSources
from ...resolve.stored.backfills import backfills_of
from ..analysis import kinds as k
from ..analysis.counter_increments import increments_of
from ..analysis.escape_analysis import EscapeAnalysis
from ..analysis.kinds import INTS
from ..analysis.ownership import HelperSummaries, Ownership, OwnershipAnalysis
from ..naming.routines import Routine
from ..naming.value_names import value_name
from ..python.code_writer import CodeLine, CodeWriter, Method
from ..python.literals import string
from ..python.py_expr import (
    AWAIT,
    DROP,
    NOT,
    UNIT,
    Dest,
    Form,
    PyExpr,
)
from ..python.stage_marks import marked
from .context import ModuleContext
from .key_methods import KeyMethods
from .queries import QueryLowering
from .rehearsals import RehearsedLoop
from .typed_values import SCALARS, as_result


def is_own_temporary(node: n.Node, value: PyExpr) -> bool:
    """Return whether the branches of `node` left its value in a temporary that nothing else reads.

    The code that takes this value may use and assign the temporary instead of a copy.
    """
    match node:
        case n.If() | n.Match(arms=(_, _, *_)) | n.Try() | n.Binary("&&" | "||"):
            return value.text.isidentifier()
    return False


class Lowering(ABC):
    """What the functions of this package lower into. `RoutineLowering` selects them for a node."""

    is_straight = False

    def __init__(
        self,
        module: ModuleContext,
        routine: Routine,
        writer: CodeWriter,
        instance: Instance | None = None,
    ) -> None:
        self.module = self.general_module = module  # straight-line code has a `module` of its own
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
        self.has_typed_result = instance is None
        self.copy_name = "" if instance is None else self.routines.copies.get(instance, "")
        instance = instance or pipelines_of(self.routines.program).of(routine.source)
        self.queries = QueryLowering(self, instance)
        self._instance = instance
        self.writers: dict[Ownership, str] = {}  # the names of the `CopyOnWrite`s in use
        self.deferred = instance.deferred
        self.host: Lowering = self  # the lowering of the method that gets the code; see `inlining`
        self.home = routine.cell  # the cell whose class gets the method
        self.annotated: set[Var] = set()
        self.aliases: dict[Var, str] = {}  # the code that stands for the variable of a shorthand
        # comprehensions that only filter, for loop fusion
        self.filtered: dict[str, tuple[str, str]] = {}
        self.loops = 0
        self.first_recursion = self.routines.first_recursion(routine)
        self.in_async = routine.is_async
        self.continuations: dict[Loop, Method] = {}
        self.substitutes: dict[int, PyExpr] = {}  # for nodes whose value is already computed
        self.synthetic: list[n.Node] = []  # kept alive, so that their ids stay unique
        self.row_readers: dict[int, str] = {}  # the `SlotRows` that record a statement's rows

    @cached_property
    def each_sources(self) -> EachSources:
        return EachSources(self.routines.graph, self.routine.source)

    @cached_property
    def ownership(self) -> OwnershipAnalysis:
        summaries = self.module.helper_summaries
        helpers = summaries.setdefault(id(self.home), HelperSummaries(self.routines))
        return OwnershipAnalysis(self.routines, self._instance, helpers)

    @cached_property
    def key_methods(self) -> KeyMethods:
        return KeyMethods(self, self.module.key_methods.setdefault(id(self.routine.cell), {}))

    def hosted_by(self, host: Lowering) -> Self:
        """Prepare this lowering to emit its code into the method of `host`, and return it."""
        self.host = host
        host.routine.names.avoid(self.routine.names)
        self.aliases = {var: self.temp(name) for var, name in self.routine.names.unnamed.items()}
        return self

    def py(self, var: Var) -> str:
        """Return the Python name of a variable."""
        return self.aliases.get(var) or self.routine.names.of(var)

    def std_function(self, name: str, operands: Iterable[n.Node]) -> str:
        """Return the function of `std` to call with these operands."""
        function = f"{self.use('std')}.{name}"
        return (
            f"std.miscalled({function})" if self.types.has_invalid_operand(operands) else function
        )

    def use(self, name: str) -> str:
        return self.module.use(name)

    def temp(self, hint: str) -> str:
        """Allocate a temporary whose name clashes with no variable."""
        return self.host.routine.names.temporary(hint)

    def temp_for(self, source: n.Node) -> str:
        """Allocate a temporary for the value of `source`, and name it after that."""
        return self.temp(value_name(source))

    def kind(self, node: n.Node) -> str:
        return self.kinds.of(self.routine, node)

    def variable_kind(self, var: Var) -> str:
        return self.kinds.variable(self.routine, var)

    def fail(self, error: str) -> PyExpr:
        """Return an expression that raises `error`."""
        self.use(error.split("(")[0])
        return PyExpr(f"{self.use('ops')}.fail({error})", error=error)

    def type_error(self, message: str) -> PyExpr:
        return self.fail(f"type_error({string(message)})")

    def awaited(self, text: str, waits: bool, kind: str = k.ANY) -> PyExpr:
        self.out.awaits += waits
        return PyExpr(f"await {text}", kind, AWAIT, awaits=True) if waits else PyExpr(text, kind)

    def located(self, ex: PyExpr, span: Span) -> PyExpr:
        """Return an expression whose errors are reported at `span`, and not at its statement."""
        if "(" not in ex.text:  # only a call can fail
            return ex
        return ex._replace(text=marked(ex.text, span, self.routines.program.sources))

    def on_own_line(self, code: str, span: Span) -> str:
        """Keep the line of a branch that has become part of an expression, for Python's tools."""
        if span.shares_line(self.out.span):
            return code
        return marked(code, span, self.routines.program.sources)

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
            is_method = self.function is self.routine.scopes.function and self.has_typed_result
            annotation = self.module.parameters.types.result(self.routine) if is_method else "Value"
            self.out.add(f"return {as_result(ex, annotation, self.use)}")
            return True
        self.out.add(f"{dest.name} = {ex.text}")
        return False

    def spill(self, ex: PyExpr, source: n.Node) -> PyExpr:
        """Store the value of `source` in a temporary, so that later statements cannot change it."""
        if ex.constant or ex.text in ("[]", "{}"):
            return ex
        if ex.kind == k.UNIT:
            self.deliver(ex, DROP)
            return UNIT
        name = self.temp_for(source)
        self.out.add(f"{name}{self.dynamic_annotation(ex.kind)} = {ex.text}")
        return PyExpr(name, ex.kind, constant=True, pure=True)

    def dynamic_annotation(self, kind: str = k.ANY) -> str:
        """Return the annotation that keeps mypy from inferring too narrow a type, or ""."""
        is_needed = kind not in SCALARS
        return f": {self.use('Value')}" if is_needed else ""

    def branch_target(self, source: n.If | n.Match) -> str:
        """Allocate the temporary that the branches of `source` assign."""
        name = self.temp_for(source)
        if annotation := self.dynamic_annotation():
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
        values: list[PyExpr] = []
        for i, (lines, ex) in enumerate(lowered):
            self.out.lines.extend(lines)
            values.append(self.spill(ex, nodes[i]) if i < last else ex)
        return values

    def after(self, values: Sequence[PyExpr], ex: PyExpr) -> PyExpr:
        """Evaluate `values` for their side effects, then return `ex`."""
        for value in values:
            if value.pure or value.constant:
                continue
            if value.text.startswith(("[", "{")):  # linters reject a literal as a statement
                self.spill(value, n.Call("unused", ()))
            else:
                self.out.add(value.text)
        return ex

    def before(self, ex: PyExpr, values: Sequence[PyExpr], operation: str) -> PyExpr:
        """Evaluate the call of `operation`, then `values` for their effects. Return its result."""
        if ex.kind == k.UNIT:
            self.out.add(ex.text)
            retained = UNIT
        else:
            retained = self.spill(ex, n.Call(operation, ()))
        return self.after(values, retained)

    def poll(self) -> None:
        """Emit a point at which the runtime can preempt a long computation.

        See design/execution.md.
        """
        with self.out.suite(f"if {self.use('preempt')}.due:"):
            self.out.add("preempt.poll()")

    def truth(self, ex: PyExpr) -> PyExpr:
        """Convert a value to a condition for Python's `if`."""
        if ex.kind == k.BOOL or ex.kind in INTS or ex.kind in (k.STRING, k.LIST):
            return ex
        return PyExpr(f"{self.use('ops')}.truthy({ex.text})", k.BOOL)

    def bool_of(self, ex: PyExpr) -> PyExpr:
        """Convert a value to a Bool by its truthiness."""
        truth = self.truth(ex)
        return truth if truth.kind == k.BOOL else PyExpr(f"bool({truth.text})", k.BOOL)

    def negated(self, ex: PyExpr) -> PyExpr:
        """Return the simplest negation of a condition."""
        if ex.inverse:
            text, level = ex.inverse, ex.inverse_level
        else:
            text, level = f"not {ex.at(NOT)}", NOT
        back = ex.text if ex.kind == k.BOOL else ""
        return PyExpr(text, k.BOOL, level, pure=ex.pure, inverse=back, inverse_level=ex.level)

    def string_of(self, ex: PyExpr) -> PyExpr:
        """Return a Python expression that converts a value to a string."""
        if ex.kind == k.STRING:
            return PyExpr(ex.text, k.STRING, ex.level, form=ex.form)
        function = "str" if ex.kind in INTS else f"{self.use('ops')}.text"
        return PyExpr(f"{function}({ex.text})", k.STRING, form=Form.TO_STRING)

    def cell_path(self, cell: n.Cell) -> str:
        """Return the Python expression for a cell's instance."""
        if cell is self.host.home and cell.kind != "test":
            return "self"
        return f"self.app.{self.routines.names.of(cell).class_name}"

    @property
    def is_in_migration_file(self) -> bool:
        return self.routine.source.root.span.source in self.routines.program.migration_files

    def slot_path(self, cell: n.Cell, slot: n.Slot) -> str:
        if used := backfills_of(self.routines.program).snapshots.get(id(slot)):
            return f'self.soma_backfill({string(used.local_name)}, "snapshot")'
        return f"{self.cell_path(cell)}.{self.routines.names.of(cell).slots[slot.name]}"

    def cell_object(self, machine: str | None = None) -> str:
        """Return the instance for cell operations. Test cells use the state machine's cell."""
        if self.routine.cell.kind != "test":
            return "self"
        owner = self.routines.resolution.machine_cell(self.routine.cell, machine)
        return self.cell_path(owner) if owner is not None else "self"

    # --- the reads that straight-line code lowers differently ---

    def method_call(self, callee: Routine, method: str, listed: str) -> PyExpr:
        """Return a call of the method of a handler, or of a copy of one."""
        text = f"{self.cell_path(callee.cell)}.{method}({listed})"
        return self.awaited(text, callee.is_async)

    def parameter_types(self, callee: Routine) -> Iterable[str]:
        """Return the annotations of the parameters of the method that `method_call` calls."""
        return self.module.parameters.annotations(callee).values()

    def slot_call(self, slot: FoundSlot, method: str, listed: str, kind: str) -> PyExpr:
        text = f"{self.slot_path(*slot)}.{method}({listed})"
        return self.awaited(text, self.routines.shares(*slot), kind)

    def status_call(self, cell: str, listed: str, waits: bool) -> PyExpr:
        text = f"{cell}.get_status{'_async' if waits else ''}({listed})"
        return self.awaited(text, waits, k.STRING)

    def read_ahead(self, loop: n.For, items: str, rehearsal: RehearsedLoop | None) -> str:
        """Return what a loop iterates over, so that its iterations share round trips."""
        return self.key_methods.loop_items(loop, items, rehearsal)

    # --- nested code, and what tests lower differently ---

    @abstractmethod
    def inlining(self, body: Body) -> Lowering:
        """Return a lowering for expressions of a helper that are evaluated in this routine."""

    @abstractmethod
    def in_place_call(self, ownership: Ownership, listed: str) -> PyExpr:
        """Return a call of the copy of a helper that updates a parameter in place."""

    @abstractmethod
    def expr(self, node: n.Node) -> PyExpr:
        """Emit the statements that an expression needs, and return its value."""

    @abstractmethod
    def unplanned(self, node: n.Node) -> PyExpr:
        """Lower an expression as if it were no part of a query."""

    @abstractmethod
    def deliver_expr(self, node: n.Node, dest: Dest) -> bool:
        """Emit code that sends the value of `node` to `dest`. Return True if it diverges."""

    @abstractmethod
    def block(self, statements: Sequence[n.Stmt], dest: Dest) -> bool:
        """Emit statements, sending the last value to `dest`. Return True if they diverge."""

    @abstractmethod
    def begin(self) -> None:
        """Emit the prologue of the current function."""

    @abstractmethod
    def call_of(self, node: n.Call) -> PyExpr:
        """Lower a call of anything."""

    @abstractmethod
    def handler_call(self, target: HandlerCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
        """Lower a call of a handler."""

    @abstractmethod
    def builtin_call(
        self, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool = False
    ) -> PyExpr:
        """Lower a call of a builtin."""

    @abstractmethod
    def copy_call(self, copy: Instance, args: Sequence[n.Expr]) -> PyExpr:
        """Lower a call of a helper that takes or returns a query."""

    @abstractmethod
    def compare(self, op: str, left: PyExpr, right: PyExpr, node: n.Binary) -> PyExpr:
        """Compare two lowered operands."""
